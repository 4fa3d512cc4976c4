//! What happened to nodes and rings, for a failure that concerns no key.

use super::Event;
use super::names::Names;
use super::step::{Step, Tone, shorten};
use super::words::words;
use crate::events::{node, world};

/// What several nodes do within this time is one step in the story of a cluster.
const TOGETHER_NS: u64 = 1_000_000_000;

/// The changes of nodes and rings from the first request on.
pub(super) fn cluster(names: &Names<'_>) -> Vec<Step> {
    const KINDS: [&str; 19] = [
        node::FolderUnverified::NAME,
        node::GivenUp::NAME,
        node::IdentityRenewed::NAME,
        node::LogStalled::NAME,
        node::MemberDown::NAME,
        node::MemberUp::NAME,
        node::NameContested::NAME,
        node::NameWanted::NAME,
        node::OldHintsDropped::NAME,
        world::Panic::NAME,
        world::PowerLoss::NAME,
        world::ProcessExit::NAME,
        world::ProcessKill::NAME,
        world::ProcessStart::NAME,
        node::RemovedFromRing::NAME,
        node::ReserveMissing::NAME,
        node::RingAdopted::NAME,
        node::RingClosed::NAME,
        node::TableLost::NAME,
    ];
    // What happens before the first request is the cluster's start. It is the same in all runs.
    let ops = &names.record.evidence.history.ops;
    let from_ns = ops.first().map_or(0, |op| op.start_ns);
    let told = |event: &&Event| {
        event.at_ns >= from_ns && names.is_node(event.machine) && KINDS.contains(&&*event.kind)
    };
    let step = |event: &Event| Step {
        at_ns: event.at_ns,
        who: names.machine(event.machine),
        text: words(names, event),
        tone: Tone::Plain,
    };
    let mut all: Vec<Step> = names.record.events.iter().filter(told).map(step).collect();
    all.sort_by_key(|step| step.at_ns);
    let mut steps: Vec<Step> = Vec::new();
    for step in all {
        match steps.last_mut() {
            // Nodes often notice the same thing one after the other.
            Some(last) if last.text == step.text && step.at_ns - last.at_ns < TOGETHER_NS => {
                last.who = format!("{} {}", last.who, step.who);
            }
            _ => steps.push(step),
        }
    }
    shorten(steps)
}
