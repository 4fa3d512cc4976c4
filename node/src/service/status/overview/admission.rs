//! The finding about nodes whose data directories wait to be
//! [admitted](crate::domain::ring::admission).

use starling_text::shell;

use super::{Finding, Node};
use crate::service::base::worker::listed;

/// The finding, if any of the `nodes` waits. `missing`: the members that a new era would need.
pub(super) fn finding(nodes: &[Node], missing: &[String]) -> Option<Finding> {
    let mut waiting = Vec::new();
    for node in nodes {
        if node.report().is_some_and(|report| report.awaits_admission) {
            waiting.push(&*node.name);
        }
    }
    let what = match waiting[..] {
        [] => return None,
        [one] => format!("{one} has a new or old data directory, and is not admitted yet"),
        _ => format!(
            "{} have new or old data directories, and are not admitted yet",
            listed(&waiting)
        ),
    };
    let mut todo = "Such a node routes requests, and serves none of its replicas. ".to_owned();
    if missing.is_empty() {
        todo += "This ends by itself within seconds, if the nodes reach each other.";
    } else {
        let names: Vec<&str> = missing.iter().map(String::as_str).collect();
        todo += &format!(
            "Start {}, which may know a later ring. If that cannot be done soon, go on with \
             `starling cluster commit --without {}`.",
            listed(&names),
            shell::quote(&names.join(","))
        );
    }
    Some(Finding { what, since: None, todo })
}

#[cfg(test)]
mod tests {
    use super::super::{Answer, Report};
    use super::*;

    fn node(name: &str, awaits_admission: bool) -> Node {
        let report = Report { awaits_admission, ..Report::default() };
        Node { name: name.into(), answer: Answer::Report(Box::new(report)), ..Node::default() }
    }

    #[test]
    fn the_command_is_printed_only_if_a_node_is_missing() {
        let missing = ["n3".to_owned(), "n 4".to_owned()];
        assert_eq!(finding(&[node("n1", false)], &missing), None);
        let nodes = [node("n1", true), node("n2", false)];
        let stuck = finding(&nodes, &missing).unwrap();
        assert!(stuck.what.starts_with("n1 has a new or old"), "{stuck:?}");
        assert!(stuck.todo.contains("cluster commit --without 'n3,n 4'`"), "{stuck:?}");
        assert!(!finding(&nodes, &[]).unwrap().todo.contains("--without"));
    }
}
