//! What a failure needed: the plan's faults, requests and settings in plain words.

use crate::history::KeyIndex;
use crate::machine::NodeNo;
use crate::plan::{Action, At, Damage, Fault, FaultKind, Kept, Level, NEVER_MS, Operation, Plan};

use super::names::{Names, list, seconds};
use super::record::Event;

/// The most requests that are listed one by one.
const REQUESTS_MAX: usize = 12;

/// What a fault does, in words.
pub fn fault(what: &FaultKind) -> String {
    match what {
        FaultKind::Partition { side } => format!("{} cut off from the other nodes", are(side)),
        FaultKind::OneWay { from, to } => {
            format!("nothing passes from {} to {}", all(from), all(to))
        }
        FaultKind::Isolate { node, clients: true } => {
            format!("{node} is cut off from all nodes and clients")
        }
        FaultKind::Isolate { node, .. } => format!("{node} is cut off from the other nodes"),
        FaultKind::ZoneSplit { zone } => format!("zone {zone} is cut off from the others"),
        FaultKind::SlowLink { from, to, extra_ms } => {
            format!("packets from {from} to {to} take {extra_ms} ms longer, or twice that")
        }
        FaultKind::LossyLink { from, to, loss_ppm } => {
            format!("{} of the packets from {from} to {to} are lost", percent(*loss_ppm))
        }
        FaultKind::FlappingLink { from, to, period_ms } => {
            format!("the link of {from} and {to} breaks every {period_ms} ms")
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
        FaultKind::Away { node } => format!("{node} is killed, and stays away for long"),
        FaultKind::RolledBackDisk { node, .. } => {
            format!("{node} comes back with an older copy of its disk")
        }
        FaultKind::WipedDisk { node } => format!("{node} is killed, and its disk is emptied"),
        FaultKind::CrashMinority { nodes } => format!("{} killed", are(nodes)),
        FaultKind::PauseMany { nodes } => format!("{} paused", are(nodes)),
        FaultKind::Crash { node } => format!("{node} is killed"),
        FaultKind::PowerLoss { nodes } => match nodes.as_slice() {
            [node] => format!("{node} loses its power"),
            nodes => format!("{} lose their power", all(nodes)),
        },
        FaultKind::Pause { node } => format!("{node} is paused"),
        FaultKind::LongPause { node } => format!("{node} is paused for a long time"),
        FaultKind::HoursPass { hours } => format!("all clocks jump {hours} hours ahead"),
        FaultKind::ClockDrift { node, ppm } => {
            let how = if *ppm < 0 { "slow" } else { "fast" };
            let error = percent(ppm.unsigned_abs() as u32);
            format!("the clock of {node} runs {error} too {how}")
        }
        FaultKind::ClockStep { node, ms } => format!("the clock of {node} jumps by {ms} ms"),
        FaultKind::SlowDisk { node, factor } => {
            format!("the disk of {node} is {factor} times slower")
        }
        FaultKind::FailingFsync { node, count } => {
            format!("{count} syncs of the disk of {node} fail")
        }
        FaultKind::DamagedTable { node, how } => format!("a table of {node} {}", damage(*how)),
        FaultKind::FailingReads { node, count } => {
            format!("{count} reads of the disk of {node} fail")
        }
        FaultKind::FailingWrites { node, count } => {
            format!("{count} writes to the disk of {node} fail")
        }
        FaultKind::DamagedFile { node, file, how } => {
            let file = match file {
                Kept::Log => "a segment of the log",
                Kept::Manifest => "the manifest",
                Kept::Identity => "the identity file",
            };
            format!("{node} is killed, and {file} {}", damage(*how))
        }
        FaultKind::Snapshot { node, power_after_us: None } => {
            format!("an operator takes a snapshot of {node}")
        }
        FaultKind::Snapshot { node, .. } => {
            format!("{node} loses its power while it makes a snapshot")
        }
        FaultKind::RestoredSnapshot { node } => {
            format!("{node} comes back with a snapshot as its data folder")
        }
        FaultKind::ClusterRestore { .. } => "the whole cluster is restored from backups".to_owned(),
        FaultKind::CopiedFolder { node, .. } => {
            format!("a second process starts on a copy of the folder of {node}")
        }
        FaultKind::DiskFull { node, room_bytes } => {
            format!("the disk of {node} is full after {room_bytes} more bytes")
        }
    }
}

/// When a fault began, in words.
pub(super) fn begins(names: &Names<'_>, fault: &Fault) -> String {
    let is_begin = |event: &&Event| event.kind == "fault_begins" && event.a == u64::from(fault.id);
    let begun = names.record.events.iter().find(is_begin);
    let at =
        begun.map_or_else(|| "never".to_owned(), |event| format!("at {}", seconds(event.at_ns)));
    match &fault.at {
        At::Ms(_) => at,
        At::On(trigger) => {
            let event = trigger.event.name().replace('_', " ");
            let after = match trigger.after_us {
                0 => "right after".to_owned(),
                us => format!("{us} µs after"),
            };
            format!("{at}, {after} \"{event}\" number {} of {}", trigger.count, trigger.machine)
        }
    }
}

/// The requests of the plan: all if they are few, else those of the key and a count.
pub(super) fn requests(names: &Names<'_>, key: Option<KeyIndex>) -> Vec<String> {
    let plan = names.plan;
    let all = &plan.operations;
    let of_key = |op: &&Operation| key.is_some_and(|key| op.key == names.key(key));
    let mut told = Vec::new();
    let chosen: Vec<&Operation> = if all.len() <= REQUESTS_MAX {
        all.iter().collect()
    } else {
        let (count, clients) = (all.len(), plan.clients.len());
        let touching = all.iter().filter(of_key).count();
        let about = key
            .map_or(String::new(), |key| format!("; {touching} of them touch {}", names.key(key)));
        told.push(format!("{count} requests of {clients} clients{about}"));
        if touching <= REQUESTS_MAX { all.iter().filter(of_key).collect() } else { Vec::new() }
    };
    told.extend(chosen.into_iter().map(|op| {
        let action = if op.is_renewal() { "patch" } else { op.action.name() }.replace('_', " ");
        let level = op.level.map_or(String::new(), |level| format!(", level {level}"));
        if op.action == Action::Ask {
            return format!("{} asks {} for {}", op.client, op.node, op.key);
        }
        let target = if matches!(op.action, Action::List { .. }) { "the tag of " } else { "" };
        format!("{} asks {}: {action} {target}{}{level}", op.client, op.node, op.key)
    }));
    told
}

/// The seed, and the settings in which the cluster differs from a node with default settings.
pub(super) fn settings(plan: &Plan) -> Vec<String> {
    let known = starling::config::Config::new("", "", Vec::new());
    let settings = &plan.settings;
    let mut told = Vec::new();
    let mut add = |is_told: bool, text: String| {
        if is_told {
            told.push(text);
        }
    };
    let (nodes, proxies) = (plan.nodes.len(), plan.nodes.iter().filter(|n| n.proxy).count());
    let spares = plan.nodes.iter().filter(|node| node.spare).count();
    add(true, format!("seed {}", plan.seed));
    if plan.operations.iter().any(|op| op.action == Action::Ask) {
        add(true, format!("{nodes} servers"));
        return told;
    }
    add(true, format!("{nodes} nodes, N is {}", settings.replicas));
    add(proxies > 0, format!("proxies among the nodes: {proxies}"));
    add(spares > 0, format!("spares among the nodes: {spares}"));
    add(plan.datacenters() > 1, format!("{} datacenters", plan.datacenters()));
    add(settings.read_quorum != Level::Quorum, format!("R is {}", settings.read_quorum));
    add(settings.write_quorum != Level::Quorum, format!("W is {}", settings.write_quorum));
    add(!settings.sync_always, "sync: interval (a write is acked before its fsync)".to_owned());
    add(settings.tls, "connections are encrypted".to_owned());
    let wins = settings.last_write.join(", ");
    add(!settings.last_write.is_empty(), format!("the last write wins in {wins}"));
    let siblings = settings.siblings_max;
    add(siblings as usize != known.limits.siblings, format!("at most {siblings} siblings"));
    add(settings.engine.is_some(), "tiny memtables and tables".to_owned());
    if let Some(ms) = settings.anti_entropy_ms {
        let every = format!("anti-entropy every {} s", ms / 1_000);
        add(true, if ms == NEVER_MS { "no anti-entropy in this run".to_owned() } else { every });
    }
    if let Some(seconds) = settings.hint_age_s {
        add(true, format!("hints may be dropped after {seconds} s"));
    }
    if let Some((actors, seconds)) = settings.pruning {
        add(true, format!("contexts keep {actors} actors that are older than {seconds} s"));
    }
    if let Some(ms) = settings.gossip_interval_ms {
        add(true, format!("gossip every {ms} ms"));
    }
    add(settings.is_tight(), "limits so tight that nodes refuse valid requests".to_owned());
    add(!plan.changes.is_empty(), format!("changes of the ring: {}", plan.changes.len()));
    add(plan.founding.is_some(), "nodes find each other by gossip first".to_owned());
    told
}

fn damage(how: Damage) -> &'static str {
    match how {
        Damage::Rot => "gets a flipped bit",
        Damage::Worn => "gets many flipped bits",
        Damage::Cut => "loses its end",
        Damage::Gone => "is gone",
    }
}

fn all(nodes: &[NodeNo]) -> String {
    list(&nodes.iter().map(NodeNo::to_string).collect::<Vec<_>>())
}

fn are(nodes: &[NodeNo]) -> String {
    format!("{} {}", all(nodes), if nodes.len() == 1 { "is" } else { "are" })
}

fn percent(ppm: u32) -> String {
    format!("{:.1} %", f64::from(ppm) / 10_000.0)
}
