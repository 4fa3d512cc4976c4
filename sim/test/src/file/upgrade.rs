//! The keys `upgrade` and `zero_downtime` of a service.

use super::compose::merge;
use super::faults::{DEPLOYS, RELEASES};
use super::node::Node;
use super::service::Service;
use super::{Context, Read, images};

/// A service has only one key of each pair.
const RIVALS: [[&str; 2]; 2] = [["image", "build"], ["ready", "healthcheck"]];

/// The keys of the next version: those of `upgrade` on top of those of `service`.
pub(super) fn next_version(service: &Node, upgrade: &Node) -> Read<Node> {
    if upgrade.entries().is_empty() {
        return upgrade.refuse(
            "`upgrade` needs what changes, such as an `image`, a `command` or a `migration`",
        );
    } else if images::has_image(upgrade) && !images::has_image(service) {
        return upgrade.refuse("only a service with an image can be upgraded to another one");
    } else if let Some(key) =
        upgrade.items_of("migration").iter().find_map(|item| item.get("per_replica"))
    {
        return key.refuse("a `migration` runs once, on a machine of its own. Let `command` change the disk of a replica");
    }
    let mut below = service.clone();
    below.take("upgrade");
    for [own, other] in RIVALS.into_iter().flat_map(|[one, other]| [[one, other], [other, one]]) {
        upgrade.get(own).and_then(|_| below.take(other));
    }
    Ok(merge::service(below, upgrade.clone()))
}

/// Fits the faults to the services that have a next version, and says what no seed would test.
pub(super) fn connect(context: &Context<'_>, services: &mut [Service]) -> Read<()> {
    let root = &context.root;
    refuse_releases(root, services.iter().any(|one| one.next.is_some()))?;
    for (service, (_, node)) in services.iter_mut().zip(root.entries_of("services")) {
        refuse_releases(node, service.next.is_some())?;
        service.faults.kinds.retain(|kind| service.next.is_some() || !RELEASES.contains(kind));
        let demand = node.get("zero_downtime").filter(|_| service.has_zero_downtime);
        if let Some(key) = demand.filter(|_| root.get("workload").is_none()) {
            return key.refuse(
                "`zero_downtime` is about the requests of a `workload`, and there is none",
            );
        } else if let Some(key) = node.get("upgrade").or(demand).filter(|_| service.runs_once) {
            return key.refuse("a service that runs once is never deployed. Make its command the `migration` of another one");
        }
        for (key, kinds) in [(node.get("upgrade"), &RELEASES[..]), (demand, &DEPLOYS)] {
            if let Some(key) =
                key.filter(|_| !kinds.iter().any(|kind| service.faults.kinds.contains(kind)))
            {
                context.warn(key.problem(format!(
                    "warning: no seed tests this, since the faults of `{}` lack `deploys`",
                    service.name
                )));
            }
        }
    }
    Ok(())
}

fn refuse_releases(node: &Node, has_next: bool) -> Read<()> {
    match node
        .items_of("faults")
        .iter()
        .find(|item| RELEASES.iter().any(|kind| kind.name() == item.text()))
    {
        Some(item) if !has_next => item
            .refuse(format!("the fault `{}` needs a service with the key `upgrade`", item.text())),
        Some(_) | None => Ok(()),
    }
}
