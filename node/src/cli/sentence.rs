//! The first line of `starling status`: "All is well", or the worst thing, since when, and what to
//! do. The page of each node begins with the same sentence.

use std::time::Duration;

use starling_api::overview::{Finding, Overview};

use super::status::duration;

/// How the cluster is; `None`: unknown.
pub(super) fn sentence(overview: &Overview) -> Option<String> {
    if overview.node.is_empty() {
        // The node has sent no overview.
        return None;
    }
    let Some((worst, others)) = overview.findings.split_first() else {
        return Some("All is well.".to_owned());
    };
    let what = |finding: &Finding| match finding.since_ms {
        None => finding.what.clone(),
        Some(ms) => format!("{}, for {}", finding.what, duration(Duration::from_millis(ms))),
    };
    let mut text = format!("{}. {}", what(worst), worst.todo);
    if !others.is_empty() {
        let others: Vec<String> = others.iter().map(what).collect();
        text += &format!(" Besides: {}.", others.join("; "));
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sentence_says_the_worst_thing_and_what_to_do() {
        let sentence = |body: &str| sentence(&serde_json::from_str(body).unwrap());
        assert_eq!(sentence("{}"), None);
        assert_eq!(sentence(r#"{"node":"n1","findings":[]}"#).unwrap(), "All is well.");
        let two = r#"{"node":"n1","findings":[{"what":"n3 is down","since_ms":12000,"todo":"Start it again."},
            {"what":"n1 does not hear n2","since_ms":null,"todo":"Look at the network."}]}"#;
        assert_eq!(
            sentence(two).unwrap(),
            "n3 is down, for 12 s. Start it again. Besides: n1 does not hear n2."
        );
    }
}
