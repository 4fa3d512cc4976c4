//! The names of the services, and their numbers of replicas.

use starling_harness::internal::check_name;

use crate::file::node::Node;
use crate::file::placeholders::Layout;
use crate::file::shape::choices;
use crate::file::{Problem, Read, images};

const REPLICAS_MAX: u16 = 100;

/// The limit of DNS.
const NAME_BYTES_MAX: usize = 253;

/// All machines can run 512 programs at once, and clients need some.
const MACHINES_MAX: u16 = 250;

/// Reads the names of the services, and their numbers of replicas.
pub(in crate::file) fn layout(services: &Node) -> Read<Layout> {
    let (mut layout, mut machines) = (Layout(Vec::new()), 0);
    for (key, node) in services.entries() {
        let (name, others) = (key.text(), layout.0.iter().map(|(name, _)| name.as_str()));
        if name.len() > NAME_BYTES_MAX {
            return key.refuse(format!("the name of a service may have {NAME_BYTES_MAX} letters"));
        }
        check_name(name, others)
            .map_err(|why| key.problem(format!("the service `{name}` {why}")))?;
        let mut counts = counts(node);
        let count = counts.next().map_or(Ok(1), |count| count.number(1..=REPLICAS_MAX))?;
        machines += count;
        if let Some(second) = counts.find(|other| other.text() != count.to_string()) {
            return second.refuse("the number of replicas is there twice");
        } else if machines > MACHINES_MAX {
            return key.refuse(format!("all services together may have {MACHINES_MAX} replicas"));
        } else if node.get("command").or(node.get("entrypoint")).is_none()
            && !images::has_image(node)
        {
            return key.refuse(format!(
                "the service `{name}` needs a `command`, an `image` or a `build`"
            ));
        }
        layout.0.push((name.to_owned(), count));
    }
    if layout.0.is_empty() { services.refuse("`services` needs a service") } else { Ok(layout) }
}

/// The keys that give the number of its replicas.
pub(in crate::file) fn counts(node: &Node) -> impl Iterator<Item = &Node> {
    let deployed = node.get("deploy").and_then(|deploy| deploy.get("replicas"));
    [node.get("replicas"), node.get("scale"), deployed].into_iter().flatten()
}

pub(in crate::file) fn failing_max(node: &Node) -> Read<u16> {
    node.number(1..=MACHINES_MAX)
}

pub(in crate::file) fn unknown(layout: &Layout, node: &Node, name: &str) -> Problem {
    let advice = choices(name, layout.0.iter().map(|(name, _)| name.as_str()));
    node.problem(format!("there is no service `{name}`. {advice}"))
}
