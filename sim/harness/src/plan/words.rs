//! Faults in plain words, for reports.

use super::FaultKind;
use crate::machine::NodeNo;
use crate::page::list;

impl FaultKind {
    /// What it does, in words. `name` gives the name of a node.
    pub fn words(&self, name: &dyn Fn(NodeNo) -> String) -> String {
        let all = |nodes: &[NodeNo]| list(&nodes.iter().copied().map(name).collect::<Vec<_>>());
        let are = |nodes: &[NodeNo]| {
            format!("{} {}", all(nodes), if nodes.len() == 1 { "is" } else { "are" })
        };
        match self {
            FaultKind::Partition { side } => format!("{} cut off from the other nodes", are(side)),
            FaultKind::OneWay { from, to } => {
                format!("nothing passes from {} to {}", all(from), all(to))
            }
            FaultKind::Isolate { node, clients: true } => {
                format!("{node} is cut off from all nodes and clients", node = name(*node))
            }
            FaultKind::Isolate { node, .. } => {
                format!("{node} is cut off from the other nodes", node = name(*node))
            }
            FaultKind::ZoneSplit { zone } => format!("zone {zone} is cut off from the others"),
            FaultKind::SlowLink { from, to, extra_ms } => {
                format!(
                    "packets from {from} to {to} take {extra_ms} ms longer, or twice that",
                    from = name(*from),
                    to = name(*to)
                )
            }
            FaultKind::LossyLink { from, to, loss_ppm } => {
                format!(
                    "{} of the packets from {from} to {to} are lost",
                    percent(*loss_ppm),
                    from = name(*from),
                    to = name(*to)
                )
            }
            FaultKind::FlappingLink { from, to, period_ms } => {
                format!(
                    "the link of {from} and {to} breaks every {period_ms} ms",
                    from = name(*from),
                    to = name(*to)
                )
            }
            FaultKind::LossyDatagrams { loss_ppm, .. } => {
                format!("{} of the datagrams between nodes are lost", percent(*loss_ppm))
            }
            FaultKind::RollingRestart { nodes, .. } => {
                format!("{} restart one after the other", all(nodes))
            }
            FaultKind::FullRestart { order, .. } => {
                format!("all nodes are killed at once; {} start in this order", all(order))
            }
            FaultKind::Away { node } => {
                format!("{node} is killed, and stays away for long", node = name(*node))
            }
            FaultKind::RolledBackDisk { node, .. } => {
                format!("{node} comes back with an older copy of its disk", node = name(*node))
            }
            FaultKind::WipedDisk { node } => {
                format!("{node} is killed, and its disk is emptied", node = name(*node))
            }
            FaultKind::CrashMinority { nodes } => format!("{} killed", are(nodes)),
            FaultKind::PauseMany { nodes } => format!("{} paused", are(nodes)),
            FaultKind::Crash { node } => format!("{node} is killed", node = name(*node)),
            FaultKind::PowerLoss { nodes } => match nodes.as_slice() {
                [node] => format!("{node} loses its power", node = name(*node)),
                nodes => format!("{} lose their power", all(nodes)),
            },
            FaultKind::Pause { node } => format!("{node} is paused", node = name(*node)),
            FaultKind::LongPause { node } => {
                format!("{node} is paused for a long time", node = name(*node))
            }
            FaultKind::HoursPass { hours } => format!("all clocks jump {hours} hours ahead"),
            FaultKind::ClockDrift { node, ppm } => {
                let how = if *ppm < 0 { "slow" } else { "fast" };
                let error = percent(ppm.unsigned_abs() as u32);
                format!("the clock of {node} runs {error} too {how}", node = name(*node))
            }
            FaultKind::ClockStep { node, ms } => {
                format!("the clock of {node} jumps by {ms} ms", node = name(*node))
            }
            FaultKind::SlowDisk { node, factor } => {
                format!("the disk of {node} is {factor} times slower", node = name(*node))
            }
            FaultKind::FailingFsync { node, count } => {
                format!("{count} syncs of the disk of {node} fail", node = name(*node))
            }
            FaultKind::FailingReads { node, count } => {
                format!("{count} reads of the disk of {node} fail", node = name(*node))
            }
            FaultKind::FailingWrites { node, count } => {
                format!("{count} writes to the disk of {node} fail", node = name(*node))
            }
            FaultKind::DiskFull { node, room_bytes } => {
                format!(
                    "the disk of {node} is full after {room_bytes} more bytes",
                    node = name(*node)
                )
            }
        }
    }
}

fn percent(ppm: u32) -> String {
    format!("{:.1} %", f64::from(ppm) / 10_000.0)
}
