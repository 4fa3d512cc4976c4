//! Finds the partitions in which linearizable buckets lack their majority.
//!
//! That majority is of all datacenters, whatever the default quorums are, and counts only replicas
//! that vote. A report says how many partitions of a node do not count, but not which ones.

use super::{Finding, Node};
use crate::domain::quorum::Slots;
use crate::domain::register::tally::{is_quorum, majorities};
use crate::domain::ring::{PartitionId, Ring};
use crate::service::base::worker::listed;

/// The finding, if the nodes that are away leave too few voters. Without such a node, votes come
/// back by themselves, and the finding about unverified data says so.
pub(super) fn finding(ring: &Ring, nodes: &[Node]) -> Option<Finding> {
    let names = |is_meant: fn(&Node) -> bool| -> Vec<&str> {
        let meant = nodes.iter().filter(|node| node.holds_data && is_meant(node));
        meant.map(|node| &*node.name).collect()
    };
    let away = names(Node::is_away);
    let recovering = names(|node| node.report().is_some_and(|report| report.unverified > 0));
    let needs = majorities(ring.record(), None);
    let short = |absent: &[&str]| {
        let absent: Vec<_> = absent.iter().filter_map(|name| ring.index_of(name)).collect();
        let is_short = |partition: &u32| {
            let homes = ring.homes(PartitionId(*partition)).iter();
            let voters = homes.filter(|home| !absent.contains(&home.node));
            !is_quorum(&needs, voters.filter_map(|home| ring.slot(home.replica)).collect::<Slots>())
        };
        (0..ring.partitions()).filter(is_short).count()
    };
    let (certain, possible) = (short(&away), short(&[&*away, &*recovering].concat()));
    if away.is_empty() || possible == 0 {
        return None;
    }
    let verb = |names: &[&str]| if names.len() == 1 { "does" } else { "do" };
    let mut cause = format!("{} {} not answer", listed(&away), verb(&away));
    if possible > certain {
        cause += &format!(" and {} {} not vote yet", listed(&recovering), verb(&recovering));
    }
    let (have, up_to) = if possible > certain { ("may have", "up to ") } else { ("have", "") };
    Some(Finding {
        what: format!("Linearizable buckets {have} lost their majority, since {cause}"),
        since: nodes
            .iter()
            .filter(|node| away.contains(&&*node.name))
            .filter_map(|n| n.since)
            .max(),
        todo: format!(
            "Start the nodes that are down. Until then their requests fail in {up_to}{possible} of \
             {} partitions, and so does a backup.",
            ring.partitions()
        ),
    })
}
