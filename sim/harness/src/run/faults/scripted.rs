//! The faults that a scripted test begins and ends. No plan has them.
//!
//! They add to those of the plan, so the end of one never repairs what another still breaks.

use std::collections::BTreeMap;
use std::time::Duration;

use starling_world::link;

use super::Faults;
use crate::effect::{self, Disturbance, Effect};
use crate::machine::{Machine, NodeNo};
use crate::run::{Death, lock};

/// The place under which a script keeps nodes down.
const PLACE: usize = usize::MAX;

/// No run is longer, so a longer delay makes no difference.
const DELAY_MAX: Duration = Duration::from_secs(3_600);

/// What is wrong with one direction of a link.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LinkFault {
    Cut,
    Delay(Duration),
}

/// The active faults of a script, each with its start.
#[derive(Default)]
pub(super) struct Scripted {
    links: BTreeMap<(Machine, Machine, LinkFault), u64>,
    paused: BTreeMap<NodeNo, u64>,
}

impl Faults {
    /// Begins `fault` on each link from a first machine to a second one.
    pub(crate) fn break_links(&self, links: &[(Machine, Machine)], fault: LinkFault) {
        for (from, to) in links.iter().copied() {
            lock(&self.state)
                .scripted
                .links
                .entry((from, to, fault))
                .or_insert_with(starling_world::now);
        }
        self.set_links();
    }

    /// Ends the script's faults on the links that `is_repaired` picks.
    pub(crate) fn repair_links(&self, is_repaired: impl Fn((Machine, Machine)) -> bool) {
        let broken = std::mem::take(&mut lock(&self.state).scripted.links);
        for ((from, to, fault), start_ns) in broken {
            if is_repaired((from, to)) {
                let effect =
                    if fault == LinkFault::Cut { Effect::LinkCut } else { Effect::LinkBad };
                self.log_since(effect.on_link(from, to), start_ns);
            } else {
                lock(&self.state).scripted.links.insert((from, to, fault), start_ns);
            }
        }
        self.set_links();
    }

    /// Adds the script's faults to links that have just been set. Of two delays, the longer counts.
    pub(super) fn worsen_as_scripted(&self) {
        let id = |machine| match machine {
            Machine::Node(node) => self.cluster.node_machine(node),
            Machine::Client(client) => self.cluster.client_machine(client),
        };
        let mut delays = BTreeMap::new();
        let broken = lock(&self.state).scripted.links.clone();
        for (from, to, fault) in broken.into_keys() {
            match fault {
                LinkFault::Cut => link::block(id(from), id(to), true),
                LinkFault::Delay(extra) => delays.extend([((from, to), extra.min(DELAY_MAX))]),
            }
        }
        for ((from, to), extra) in delays {
            link::update(id(from), id(to), |spec| {
                spec.delay_min += extra;
                spec.delay_max += extra;
            });
        }
    }

    /// Keeps `node` down. One whose process is dead can still lose its power.
    pub(crate) fn stop_node(&self, node: NodeNo, death: Death) {
        if lock(&self.state).held.contains_key(&(PLACE, node)) {
            self.cluster.hold_down(node, death);
            self.cluster.release(node);
        } else {
            self.take_down(PLACE, node, death);
        }
        self.resume_node(node);
    }

    /// Starts `node` if only the script keeps it down.
    pub(crate) fn start_node(&self, node: NodeNo) {
        self.bring_up(PLACE, node);
    }

    pub(crate) fn pause_node(&self, node: NodeNo) {
        lock(&self.state).scripted.paused.entry(node).or_insert_with(starling_world::now);
        self.set_pause(node);
    }

    pub(crate) fn resume_node(&self, node: NodeNo) {
        let Some(start_ns) = lock(&self.state).scripted.paused.remove(&node) else { return };
        self.log_since(Effect::Paused.on(node), start_ns);
        self.set_pause(node);
    }

    pub(super) fn is_paused_by_script(&self, node: NodeNo) -> bool {
        lock(&self.state).scripted.paused.contains_key(&node)
    }

    /// Ends all faults of the script.
    pub(crate) fn end_scripted(&self) {
        self.repair_links(|_| true);
        for node in self.cluster.stage().node_numbers() {
            self.resume_node(node);
            self.start_node(node);
        }
    }

    /// True if no fault of the plan has been active within the last `time`.
    pub(crate) fn is_calm_for(&self, time: Duration) -> bool {
        let (state, now_ns) = (lock(&self.state), starling_world::now());
        let mut ends_ns = state.record.ended.iter().map(|(_, _, end_ns)| end_ns);
        state.active.is_empty()
            && ends_ns.all(|end_ns| Duration::from_nanos(now_ns - end_ns) >= time)
    }

    fn log_since(&self, fault: effect::Fault, start_ns: u64) {
        self.log(Disturbance { fault, start_ns, end_ns: starling_world::now() });
    }
}
