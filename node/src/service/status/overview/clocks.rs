//! Finds the members whose wall clock is off. The request for a report connects to each member, and
//! a connection tells its peer's clock.

use super::{Finding, Node};
use crate::domain::clocks::{self, Interval};
use crate::rpc::local_time;
use crate::service::cluster::Cluster;

/// One finding for each of `nodes` whose clock differs from at least half of all.
pub(super) fn findings(cluster: &Cluster, nodes: &[Node]) -> Vec<Finding> {
    let now = local_time();
    let own = Interval::exactly(now.wall_ms);
    let clock_of = |name| cluster.peer_called(name).map_or(Some(own), |peer| peer.clock()?.at(now));
    let there = nodes.iter().filter(|node| !node.is_away());
    let (names, all): (Vec<&str>, Vec<Interval>) =
        there.filter_map(|node| Some((&*node.name, clock_of(&node.name)?))).unzip();
    let finding = |(name, clock): (&str, &Interval)| {
        let offset_ms = clocks::offset_ms(*clock, &all)?;
        let way = if offset_ms > 0 { "ahead of" } else { "behind" };
        let offset = rounded(offset_ms.unsigned_abs());
        Some(Finding {
            what: format!("The clock of {name} is {offset} {way} the others"),
            since: None,
            todo: "Correct it, and check its time service. Values expire by a majority of their \
                   replicas' clocks, so a second fault can shift their expiry."
                .to_owned(),
        })
    };
    names.into_iter().zip(&all).filter_map(finding).collect()
}

fn rounded(ms: u64) -> String {
    let units = [(86_400_000, "days"), (3_600_000, "hours"), (60_000, "minutes")];
    let unit = units.into_iter().find(|(unit_ms, _)| ms >= unit_ms / 2 * 3);
    let (unit_ms, name) = unit.unwrap_or((1_000, "s"));
    format!("{} {name}", (ms + unit_ms / 2) / unit_ms)
}
