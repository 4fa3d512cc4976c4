//! Evidence that a process of a node may end, for a reason that the manual names.
//!
//! It comes from the events of that one process. So it excuses no other node, and no later process.

use starling_world::process::{MachineId, ProcessId};
use starling_world::{machine, trace};

use crate::events::{ProcessEnding, match_event, node, world};

/// The 5 s for which a start waits for its own name, by the fastest clock.
const NAME_AWAITED_NS: u64 = 4_500_000_000;
/// The 35 s after which a lookup times out, by the same clock.
const LOOKUP_TIMEOUT_NS: u64 = 31_500_000_000;

/// How the last words begin if a process has never served.
pub const CANNOT_START: &str = "it cannot start";

/// Why a process ends by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// It got a signal.
    AskedToStop,
    /// Another live process has its name.
    NameTaken,
    /// An operator has declared it lost.
    GivenUp,
    /// It refuses its directory, and names a file.
    Damaged,
    /// It has no address to listen at, or to advertise.
    NoAddress,
    /// Its start fails for another reason.
    CannotStart,
}

impl Exit {
    /// Records this for the calling process, and returns its last `words`.
    pub fn with(self, words: String) -> String {
        trace::add(ProcessEnding { why: self as u64 }.pack());
        words
    }
}

/// One process of a node.
#[derive(Clone, Copy)]
pub(crate) struct Process(ProcessId);

impl Process {
    /// The process that runs on `machine`, or else the one that ran last.
    pub(crate) fn latest(machine: MachineId) -> Self {
        Self(ProcessId { machine, epoch: machine::epoch(machine) })
    }

    /// True if it has ended, or is about to, for this reason.
    pub(crate) fn ended(self, why: Exit) -> bool {
        let ending = ProcessEnding { why: why as u64 }.pack();
        trace::events_of(self.0, ending.name).iter().any(|event| event.packed() == ending)
    }

    /// The cluster id that it took last.
    pub(crate) fn cluster_id(self) -> Option<u64> {
        let last = trace::events_of(self.0, node::ClusterIdTaken::NAME).pop()?;
        match_event!(last.packed(), {
            node::ClusterIdTaken { id } => Some(id.0),
            _ => None,
        })
    }

    /// True if it has asked for its admission to the ring, and has none.
    pub(crate) fn awaits_admission(self) -> bool {
        let last_ns = |kind| trace::events_of(self.0, kind).last().map(|event| event.at_ns);
        last_ns(node::AdmissionAwaited::NAME) > last_ns(node::Admitted::NAME)
    }

    /// True if it has learned that the cluster gave its node up.
    pub(crate) fn was_given_up(self) -> bool {
        !trace::events_of(self.0, node::GivenUp::NAME).is_empty()
    }

    /// True if a DNS fault hit one of its lookups, long enough ago for a start to give up.
    pub(crate) fn has_waited_for_dns(self) -> bool {
        let ago_ns = |kind| {
            trace::events_of(self.0, kind).first().map_or(0, |e| starling_world::now() - e.at_ns)
        };
        ago_ns(world::LookupFailed::NAME) >= NAME_AWAITED_NS
            || ago_ns(world::LookupDelayed::NAME) >= LOOKUP_TIMEOUT_NS
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use starling_world::{Config, time};

    use super::*;

    const CONFIG: Config = Config { seed: 1, wall_start_ms: 0, keep_trace: trace::Keep::All };
    const MOMENT: Duration = Duration::from_millis(10);

    /// Runs a process that notes one event and ends.
    async fn noting(machine: MachineId, kind: &'static str) -> Process {
        machine::start(machine, move || async move { trace::emit(kind, 0, 0) });
        time::sleep(MOMENT).await;
        Process::latest(machine)
    }

    fn two_machines() -> [MachineId; 2] {
        [1, 2].map(|number| machine::add(&format!("n{number}"), [10, 0, 0, number]))
    }

    #[test]
    fn only_the_process_that_was_given_up_may_stop() {
        starling_world::run(CONFIG, async {
            let [one, other] = two_machines();
            let given_up = noting(one, node::GivenUp::NAME).await;
            assert!(!noting(other, "idle").await.was_given_up());
            assert!(!noting(one, "idle").await.was_given_up());
            assert!(given_up.was_given_up());
        });
    }

    #[test]
    fn dns_explains_only_the_exit_of_a_process_that_has_waited_for_it() {
        for (kind, wait_ms) in
            [(world::LookupFailed::NAME, 4_500), (world::LookupDelayed::NAME, 31_500)]
        {
            starling_world::run(CONFIG, async move {
                let [one, other] = two_machines();
                let bystander = noting(other, "idle").await;
                let hit = noting(one, kind).await;
                time::sleep(Duration::from_millis(wait_ms) - 2 * MOMENT).await;
                assert!(!hit.has_waited_for_dns(), "{kind}");
                time::sleep(2 * MOMENT).await;
                assert!(hit.has_waited_for_dns(), "{kind}");
                assert!(!bystander.has_waited_for_dns());
                assert!(!noting(one, "idle").await.has_waited_for_dns());
            });
        }
    }
}
