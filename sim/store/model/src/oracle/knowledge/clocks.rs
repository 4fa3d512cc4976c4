//! Bounds on what the wall clocks of nodes read, from the drifts and steps that the world injected.
//!
//! Without that evidence, clocks are within 50 ms of the true time, or anywhere if one had a fault.

use crate::evidence::Effect;
use crate::evidence::Evidence;
use crate::evidence::data::Clock;
use crate::machine::NodeNo;

/// Nodes read their clocks in whole milliseconds.
pub(crate) const TICK_NS: i128 = 1_000_000;

/// The error of an unknown clock without a fault. It drifts by less than a thousandth.
const UNKNOWN_ERROR_NS: i128 = 50_000_000;

/// The bounds of a wall clock time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Span {
    pub(crate) min_ns: i128,
    pub(crate) max_ns: i128,
}

/// The clocks of some nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clocks<'a> {
    /// Empty: the true time stands in for them.
    known: &'a [Clock],
    error_ns: i128,
}

impl<'a> Clocks<'a> {
    /// The clocks of all nodes.
    pub(crate) fn new(evidence: &'a Evidence) -> Self {
        let known = &evidence.data.clocks[..];
        let error_ns = if !known.is_empty() {
            TICK_NS
        } else if evidence.disturbances.iter().any(|d| d.fault.what == Effect::ClockWrong) {
            u64::MAX.into()
        } else {
            UNKNOWN_ERROR_NS
        };
        Self { known, error_ns }
    }

    /// Of the clocks of all nodes, that of `node`.
    pub(crate) fn of(self, node: NodeNo) -> Self {
        Self {
            known: self.known.get(node.index()).map_or(self.known, std::slice::from_ref),
            ..self
        }
    }

    /// What any of them may read between these times.
    pub(crate) fn read(self, from_ns: u64, to_ns: u64) -> Span {
        let readings = self.known.iter().flat_map(|clock| clock.readings(from_ns, to_ns));
        let widest = readings.reduce(|all, one| (all.0.min(one.0), all.1.max(one.1)));
        let (min_ns, max_ns) = widest.unwrap_or((from_ns.into(), to_ns.into()));
        Span { min_ns: min_ns - self.error_ns, max_ns: max_ns + self.error_ns }
    }

    /// The first time from `from_ns` on at which `count` of them may have read `wall_ns` or more.
    pub(crate) fn may_reach(self, wall_ns: i128, from_ns: u64, count: usize) -> u64 {
        let correct = [Clock::default()];
        let clocks = if self.known.is_empty() { &correct } else { self.known };
        let times =
            clocks.iter().filter_map(|clock| clock.reaches(wall_ns - self.error_ns, from_ns));
        let mut times: Vec<u64> = times.collect();
        times.sort_unstable();
        times.get(count.min(clocks.len()) - 1).copied().unwrap_or(u64::MAX)
    }
}
