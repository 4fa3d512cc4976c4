//! What a failure needed: the plan's faults, requests and settings in plain words.

use starling_harness::plan::Cause;

use crate::plan::{Action, ClusterPlan, Level, NEVER_MS, Operation, Settings, StoreFault};

use super::focus::Focus;
use super::names::{Names, Written};

/// The most requests that are listed one by one.
const REQUESTS_MAX: usize = 12;

pub(super) fn words_of(what: &StoreFault) -> String {
    match what.cause() {
        Cause::Common(kind) => kind.words(&|node| node.to_string()),
        Cause::Own { words, .. } => words,
    }
}

/// The requests of the plan: all if they are few, else those of the key and a count. Then the
/// followed writes that the oracle has made itself.
pub(super) fn requests(names: &Names<'_>, focus: &Focus) -> Vec<String> {
    let plan = names.plan;
    let key = focus.key;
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
        let target = if matches!(op.action, Action::List { .. }) { "the tag of " } else { "" };
        format!("{} asks {}: {action} {target}{}{level}", op.client, op.node, op.key)
    }));
    for dot in &focus.dots {
        if let Some(write) = names.written(*dot)
            && let (Written::Other(_), Some(key)) = (write.what, write.key)
        {
            told.push(format!("the oracle writes {} to {}", names.write(*dot), names.key(key)));
        }
    }
    told
}

/// The seed, and the settings in which the cluster differs from a node with default settings.
pub(super) fn settings(plan: &ClusterPlan) -> Vec<String> {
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
    add(siblings != Settings::default().siblings_max, format!("at most {siblings} siblings"));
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
