//! Counts the votes of one round, and the helpers of one recovery.

use crate::quorum::{Level, Need, Slots};
use crate::ring::{DatacenterId, RingRecord};
use starling_runtime::mutant;

/// The majorities that each round needs: of all replicas, before and after a change of N.
pub fn majorities(record: &RingRecord, datacenter: Option<DatacenterId>) -> Vec<Need> {
    if mutant("register-counts-one-datacenter") {
        return record.write_needs(Level::Quorum, datacenter);
    }
    let mut needs = record.write_needs(Level::Global, datacenter);
    if mutant("register-counts-only-the-new-majority") {
        needs.truncate(1);
    }
    needs
}

/// True if `slots` hold all `majorities`.
pub fn is_quorum(majorities: &[Need], slots: Slots) -> bool {
    majorities.iter().all(|need| need.of.and(slots).len() >= need.required)
}

/// True if a replica that lost its votes has them back, after it has copied `copied`.
///
/// The `voters` among those must share a replica with every majority. Or it has copied all
/// `others`: then no more is to be found, as in a new cluster.
pub fn is_recovered(majorities: &[Need], others: Slots, copied: Slots, voters: Slots) -> bool {
    let meets_all = |need: &Need| {
        let spare = need.of.len() - need.required;
        need.of.and(voters).len() > spare.saturating_sub(mutant("recovery-asks-too-few").into())
    };
    others.and(copied) == others || majorities.iter().all(meets_all)
}

/// How a replica responded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// It voted.
    Vote,
    /// It would vote, but has helped a recovery since the proposer last heard of it.
    Stale,
    /// It cannot be reached, or does not vote.
    Absent,
}

/// The state of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// More responses are needed.
    Waiting,
    /// It has its majorities.
    Won,
    /// It would have them if it began again now.
    Repeat,
    /// Too many replicas are absent.
    Failed,
}

/// The responses of one round.
#[derive(Debug)]
pub struct Tally<'a> {
    majorities: &'a [Need],
    voted: Slots,
    stale: Slots,
    /// The replicas that are not absent.
    possible: Slots,
}

impl<'a> Tally<'a> {
    /// A round without responses.
    pub fn new(majorities: &'a [Need]) -> Self {
        let possible = majorities.iter().fold(Slots::default(), |all, need| all.or(need.of));
        Self { majorities, voted: Slots::default(), stale: Slots::default(), possible }
    }

    /// The replicas that have voted.
    pub const fn voted(&self) -> Slots {
        self.voted
    }

    /// True if the round is won once those of `expected` vote that have not responded.
    pub fn may_win(&self, expected: Slots) -> bool {
        let present = expected.and(self.possible);
        let current = present.iter().filter(|slot| !self.stale.contains(*slot));
        is_quorum(self.majorities, self.voted.or(current.collect()))
    }

    /// Counts the response of the replica in `slot`.
    pub fn count(&mut self, slot: usize, response: Response) -> Progress {
        match response {
            Response::Vote => self.voted.insert(slot),
            Response::Stale => self.stale.insert(slot),
            Response::Absent => self.possible.remove(slot),
        }
        if is_quorum(self.majorities, self.voted) {
            Progress::Won
        } else if is_quorum(self.majorities, self.voted.or(self.stale)) {
            Progress::Repeat
        } else if is_quorum(self.majorities, self.possible) {
            Progress::Waiting
        } else {
            Progress::Failed
        }
    }
}
