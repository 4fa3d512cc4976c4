//! How services refer to each other: dependencies, and names in DNS.

use std::collections::BTreeSet;

use super::layout::unknown;
use super::{Service, Stage};
use crate::file::node::Node;
use crate::file::placeholders::Layout;
use crate::file::{Context, Read, faults};

pub(super) fn needs(layout: &Layout, node: &Node) -> Read<Vec<(usize, Stage)>> {
    let listed = node.items_of("depends_on").iter().filter(|item| !item.is_map());
    let mapped =
        node.entries_of("depends_on").iter().map(|(key, value)| (key, value.get("condition")));
    let need = |(name, condition): (&Node, Option<&Node>)| {
        let stage = match condition.map(Node::text) {
            Some("service_healthy") => Stage::Healthy,
            Some("service_completed_successfully") => Stage::Completed,
            Some(_) | None => Stage::Started,
        };
        Ok((layout.find(name.text()).ok_or_else(|| unknown(layout, name, name.text()))?, stage))
    };
    listed.map(|name| (name, None)).chain(mapped).map(need).collect()
}

/// Checks and applies what concerns several services.
pub(in crate::file) fn connect(
    context: &Context<'_>,
    services: &mut [Service],
    nodes: &[(Node, Node)],
) -> Read<()> {
    refuse_circles(services, nodes)?;
    for (at, (key, node)) in nodes.iter().enumerate() {
        services[at].aliases = aliases(key.text(), node, nodes);
        if services[at].runs_once
            || services.iter().any(|other| other.needs.contains(&(at, Stage::Completed)))
        {
            (services[at].runs_once, services[at].faults) = (true, faults::Chosen::default());
        }
        let is_awaited = services.iter().flat_map(|one| &one.needs).any(|need| need.0 == at);
        if services[at].runs_once && !services[at].needs.is_empty() && !is_awaited {
            context.warn(key.problem(format!(
                "note: `{}` ends before the first fault. If it has tests, give it `script: true`",
                key.text()
            )));
        }
    }
    super::mocks::connect(context, services, nodes)
}

fn refuse_circles(services: &[Service], nodes: &[(Node, Node)]) -> Read<()> {
    let mut waiting: Vec<usize> = (0..services.len()).collect();
    let blocker = |at: usize, waiting: &[usize]| {
        services[at].needs.iter().map(|need| need.0).find(|other| waiting.contains(other))
    };
    while let Some(free) = waiting.iter().position(|at| blocker(*at, &waiting).is_none()) {
        waiting.remove(free);
    }
    let mut chain = std::iter::successors(waiting.first().copied(), |at| blocker(*at, &waiting));
    if let Some(at) = chain.nth(services.len()) {
        let text = format!("`{}` depends on itself, in a circle", services[at].name);
        return nodes[at].1.need("depends_on")?.refuse(text);
    }
    Ok(())
}

/// The other names of the service `name`.
fn aliases(name: &str, node: &Node, all: &[(Node, Node)]) -> Vec<String> {
    let own = ["container_name", "hostname"].into_iter().filter_map(|key| node.get(key));
    let own = own.chain(
        node.entries_of("networks").iter().flat_map(|(_, network)| network.items_of("aliases")),
    );
    let links = all.iter().flat_map(|(_, other)| other.items_of("links"));
    let linked = links.filter_map(|link| link.text().strip_prefix(name)?.strip_prefix(':'));
    let is_new = |alias: &&str| *alias != name && !alias.contains(char::is_whitespace);
    Vec::from_iter(BTreeSet::from_iter(
        own.map(Node::text).chain(linked).filter(is_new).map(str::to_owned),
    ))
}
