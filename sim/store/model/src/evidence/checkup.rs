//! Evidence about the *checkup*: one short load, which runs before the faults and after healing.

use std::collections::BTreeMap;
use std::fmt;

use super::Concern;
use crate::machine::NodeNo;

/// A healed cluster may take so many times the time, the packets and the syncs of a new one.
const FACTOR: u64 = 2;

/// What a batch may take beyond that: it may wait for a few syncs of other work.
const EXTRA_NS: u64 = 5_000_000;

/// A node that served a single request may have got it by chance.
const SERVED_MIN: u32 = 2;

/// Both runs of the load.
#[derive(Clone, Debug, Default)]
pub struct Checkup {
    pub before: Readings,
    /// The best of each reading among all attempts. Errors are those of all attempts.
    pub after: Readings,
    /// False if the ring has changed. Other nodes then do other work for the same keys.
    pub has_same_ring: bool,
}

/// What one run of the load shows.
#[derive(Clone, Debug, Default)]
pub struct Readings {
    pub batches: BTreeMap<Batch, Handling>,
    /// The batches with a request that failed, and their responses.
    pub errors: Vec<(Batch, String)>,
    /// These three count all nodes, with their background work.
    pub hints: u64,
    pub packets: u64,
    /// Those of logs, for single writes. Flushes and compactions depend on the data.
    pub syncs: u64,
}

/// The requests of one kind that one node gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Batch {
    pub node: NodeNo,
    pub work: Work,
}

/// A kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    Reads,
    Writes,
    RegisterDeletes,
}

/// How the cluster has handled a batch.
#[derive(Clone, Debug, Default)]
pub struct Handling {
    pub took_ns: u64,
    /// For how many requests each node was the replica that was read, the coordinator or the
    /// proposer.
    pub served: BTreeMap<NodeNo, u32>,
}

/// One way in which a healed cluster is worse than a new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Symptom {
    Error {
        batch: Batch,
        response: String,
    },
    Slow {
        batch: Batch,
        before_ns: u64,
        after_ns: u64,
    },
    /// `peer` had served so many requests of the batch, and now gets none.
    Avoided {
        batch: Batch,
        peer: NodeNo,
        served: u32,
    },
    More {
        what: &'static str,
        before: u64,
        after: u64,
    },
}

impl Readings {
    /// Adds the readings of a further `attempt`.
    pub fn keep_best(&mut self, attempt: Self) {
        for (batch, new) in attempt.batches {
            let known = self.batches.entry(batch).or_insert_with(|| new.clone());
            known.took_ns = known.took_ns.min(new.took_ns);
            known.served.extend(new.served);
        }
        self.errors.extend(attempt.errors);
        self.hints = self.hints.min(attempt.hints);
        self.packets = self.packets.min(attempt.packets);
        self.syncs = self.syncs.min(attempt.syncs);
    }
}

impl Checkup {
    /// All ways in which the healed cluster is worse.
    pub fn symptoms(&self) -> Vec<Symptom> {
        let Self { before, after, .. } = self;
        let mut symptoms = Vec::new();
        for (batch, response) in before.errors.iter().chain(&after.errors) {
            symptoms.push(Symptom::Error { batch: *batch, response: response.clone() });
        }
        let mut limit = |what, before: u64, after: u64| {
            if after > FACTOR * before {
                symptoms.push(Symptom::More { what, before, after });
            }
        };
        limit("hints", before.hints, after.hints);
        if !self.has_same_ring {
            return symptoms;
        }
        limit("packets", before.packets, after.packets);
        limit("syncs of logs", before.syncs, after.syncs);
        for (&batch, old) in &before.batches {
            let Some(new) = after.batches.get(&batch) else { continue };
            if new.took_ns > FACTOR * old.took_ns + EXTRA_NS {
                symptoms.push(Symptom::Slow {
                    batch,
                    before_ns: old.took_ns,
                    after_ns: new.took_ns,
                });
            }
            for (&peer, &served) in &old.served {
                if served >= SERVED_MIN && !new.served.contains_key(&peer) {
                    symptoms.push(Symptom::Avoided { batch, peer, served });
                }
            }
        }
        symptoms
    }
}

impl Symptom {
    pub(crate) const fn concern(&self) -> Concern {
        match self {
            Self::Error { batch, .. } | Self::Slow { batch, .. } => Concern::Node(batch.node),
            Self::Avoided { batch, peer, .. } => {
                Concern::Member { observer: batch.node, member: *peer }
            }
            Self::More { .. } => Concern::General,
        }
    }
}

impl fmt::Display for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let work = match self.work {
            Work::Reads => "reads",
            Work::Writes => "writes",
            Work::RegisterDeletes => "linearizable deletes",
        };
        write!(f, "the {work} at {}", self.node)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BATCH: Batch = Batch { node: NodeNo(1), work: Work::Reads };

    fn usual() -> Readings {
        let served = BTreeMap::from([(NodeNo(2), 2), (NodeNo(3), 1)]);
        let batches = BTreeMap::from([(BATCH, Handling { took_ns: 1_000_000, served })]);
        Readings { batches, errors: Vec::new(), hints: 0, packets: 100, syncs: 10 }
    }

    fn handling(readings: &mut Readings) -> &mut Handling {
        readings.batches.get_mut(&BATCH).unwrap()
    }

    #[test]
    fn each_reading_has_its_edge_and_only_an_error_outlasts_a_good_attempt() {
        struct Case {
            change: fn(&mut Readings),
            is_symptom: bool,
        }
        let case = |change, is_symptom| Case { change, is_symptom };
        let cases = [
            case(|after| after.packets = 200, false),
            case(|after| after.packets = 201, true),
            case(|after| after.syncs = 20, false),
            case(|after| after.syncs = 21, true),
            case(|after| after.hints = 1, true),
            case(|after| handling(after).took_ns = 7_000_000, false),
            case(|after| handling(after).took_ns = 7_000_001, true),
            case(|after| _ = handling(after).served.remove(&NodeNo(3)), false),
            case(|after| _ = handling(after).served.remove(&NodeNo(2)), true),
            case(|after| after.errors.push((BATCH, "503".into())), true),
        ];
        for (number, Case { change, is_symptom }) in cases.into_iter().enumerate() {
            let mut checkup = Checkup { before: usual(), after: usual(), has_same_ring: true };
            change(&mut checkup.after);
            assert_eq!(checkup.symptoms().len(), usize::from(is_symptom), "case {number}");
            checkup.after.keep_best(usual());
            assert_eq!(checkup.symptoms().len(), checkup.after.errors.len(), "case {number}");
        }
    }

    #[test]
    fn another_ring_may_take_other_work_and_no_hints() {
        let after = Readings { hints: 1, packets: 1_000, ..Readings::default() };
        let checkup = Checkup { before: usual(), after, has_same_ring: false };
        assert_eq!(checkup.symptoms(), [Symptom::More { what: "hints", before: 0, after: 1 }]);
    }
}
