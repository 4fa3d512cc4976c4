//! One round: surveys all owners twice about some keys, and decides which ones may be collected.
//!
//! ```text
//! Round::new ── survey ──▶ first(answers) ── wait ──▶ survey ──▶ second(answers) ──▶ collect
//!                                             ▲                        │
//!                                             └──────── too early ─────┘
//! ```
//!
//! The service sends the surveys. This module decides what the answers prove:
//!
//! - A key stays in the round only if every home replica holds it as the driver does, and no owner
//!   keeps a hint for it. This must be so in both surveys.
//! - Every owner must have run for the quiet time, from the end of its first answer to the
//!   beginning of its second one.
//! - The generation of every owner's folder must have risen in between. So a copy of the folder
//!   from before the first survey can be told from it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::message::{HINTS_ONLY, KEYS_MAX, Process, Question, Survey};
use crate::key::Key;
use crate::ring::NodeIndex;
use starling_runtime::mutant;

/// Key that may be collected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// Number of its partition.
    pub partition: u32,
    /// The key.
    pub key: Key,
    /// Digest of the object that the driver holds.
    pub digest: u64,
    /// Home replicas of the key.
    pub home: Vec<NodeIndex>,
}

/// Answers of the owners. An owner that did not answer is missing.
type Answers = BTreeMap<NodeIndex, Survey>;

/// State of a round.
#[derive(Clone, Debug)]
pub struct Round {
    /// Keys that all answers so far allow to collect.
    pub(super) candidates: Vec<Candidate>,
    /// Keys that an answer did not confirm.
    rejected: Vec<Candidate>,
    owners: Vec<NodeIndex>,
    /// In the present survey, these owners are told the keys of these partitions for their hints.
    narrowed: BTreeSet<(NodeIndex, u32)>,
    /// Answers to the first survey.
    first: BTreeMap<NodeIndex, FirstAnswer>,
}

/// What a round remembers of an owner's first answer.
#[derive(Clone, Copy, Debug)]
struct FirstAnswer {
    process: Process,
    generation: u64,
    /// Running time of the process at the end of its answer.
    ended_ms: u64,
}

/// Result of the second survey.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Proof {
    /// The home replicas of these keys may remove them.
    Collect(Vec<Candidate>),
    /// An owner has not run for long enough, or has not raised its generation yet. Survey again.
    TooEarly,
    /// An owner did not answer, or was restarted. The round is over.
    Void,
}

impl Round {
    /// Begins a round. `owners`: all owners in the ring.
    ///
    /// # Panics
    /// If there are more than [`KEYS_MAX`] candidates.
    pub fn new(candidates: Vec<Candidate>, owners: Vec<NodeIndex>) -> Self {
        assert!(candidates.len() <= KEYS_MAX, "{} candidates", candidates.len());
        Self {
            candidates,
            rejected: Vec::new(),
            owners,
            narrowed: BTreeSet::new(),
            first: BTreeMap::new(),
        }
    }

    /// Owners to ask.
    pub fn owners(&self) -> &[NodeIndex] {
        &self.owners
    }

    /// Keys that may still be collected.
    pub fn candidates(&self) -> &[Candidate] {
        &self.candidates
    }

    /// Takes the keys that have dropped out of the round.
    pub fn take_rejected(&mut self) -> Vec<Candidate> {
        std::mem::take(&mut self.rejected)
    }

    /// The survey for `owner`.
    pub fn question(&self, owner: NodeIndex) -> Question {
        let partitions: BTreeSet<u32> = self.candidates.iter().map(|c| c.partition).collect();
        let mut entries = Vec::new();
        for candidate in &self.candidates {
            if let Some(digest) = self.digest_for(candidate, owner) {
                entries.push((candidate.key.clone(), digest));
            }
        }
        Question::Survey { partitions: partitions.into_iter().collect(), entries }
    }

    /// Takes out the `answers` that name a partition with hints whose keys the owner was not told.
    /// Returns those owners. Their next question has the keys.
    pub fn narrow(&mut self, answers: &mut Answers) -> Vec<NodeIndex> {
        let mut again = BTreeSet::new();
        for (owner, answer) in answers.iter() {
            for Candidate { partition, home, .. } in &self.candidates {
                if answer.hinted.contains(partition)
                    && !home.contains(owner)
                    && !mutant("hinted-tombstone-is-collected")
                    && !mutant("fallback-hint-blocks-its-partition")
                {
                    self.narrowed.insert((*owner, *partition));
                    again.insert(*owner);
                }
            }
        }
        answers.retain(|owner, _| !again.contains(owner));
        again.into_iter().collect()
    }

    /// The digest with which `owner` is asked about `candidate`. `None`: it is not told that key.
    fn digest_for(&self, candidate: &Candidate, owner: NodeIndex) -> Option<u64> {
        if candidate.home.contains(&owner) {
            return Some(candidate.digest);
        }
        self.narrowed.contains(&(owner, candidate.partition)).then_some(HINTS_ONLY)
    }

    /// Takes the answers to the first survey. Returns false if the round is over: an owner did not
    /// answer, or no key can be collected.
    pub fn first(&mut self, answers: &Answers) -> bool {
        if !self.is_answered(answers) {
            return false;
        }
        self.keep_confirmed(answers);
        let remembered = |(from, answer): (&NodeIndex, &Survey)| {
            let Survey { process, generation, ended_ms, .. } = *answer;
            (*from, FirstAnswer { process, generation, ended_ms })
        };
        self.first = answers.iter().map(remembered).collect();
        !self.candidates.is_empty()
    }

    /// Takes the answers to the second survey. `quiet`: the time that every owner must have run
    /// since the first one.
    pub fn second(&mut self, answers: &Answers, quiet: Duration) -> Proof {
        let mut is_too_early = false;
        for owner in &self.owners {
            let (Some(first), Some(second)) = (self.first.get(owner), answers.get(owner)) else {
                return Proof::Void;
            };
            if first.process != second.process {
                return Proof::Void;
            }
            let ran_ms = second.began_ms.saturating_sub(first.ended_ms);
            is_too_early |= u128::from(ran_ms) < quiet.as_millis();
            is_too_early |= second.generation <= first.generation;
        }
        self.keep_confirmed(answers);
        if is_too_early {
            return Proof::TooEarly;
        }
        Proof::Collect(std::mem::take(&mut self.candidates))
    }

    fn is_answered(&self, answers: &Answers) -> bool {
        self.owners.iter().all(|owner| answers.contains_key(owner))
    }

    /// Drops the candidates that an owner was told and does not confirm, or whose partition it
    /// names for its hints.
    fn keep_confirmed(&mut self, answers: &Answers) {
        let mut confirmed = vec![true; self.candidates.len()];
        for (from, answer) in answers {
            let held: BTreeSet<u32> = answer.held.iter().copied().collect();
            // Index in the entries that this owner was asked about.
            let mut index = 0;
            for (candidate, confirmed) in self.candidates.iter().zip(&mut confirmed) {
                if self.digest_for(candidate, *from).is_some() {
                    *confirmed &=
                        held.contains(&index) || mutant("tombstone-is-collected-too-early");
                    index += 1;
                }
                *confirmed &= !answer.hinted.contains(&candidate.partition)
                    || mutant("hinted-tombstone-is-collected");
            }
        }
        self.narrowed.clear();
        let mut confirmed = confirmed.into_iter();
        self.rejected.extend(self.candidates.extract_if(.., |_| confirmed.next() != Some(true)));
    }
}

/// Keys and digests of the candidates of which `owner` is a home replica.
pub fn entries_for(candidates: &[Candidate], owner: NodeIndex) -> Vec<(Key, u64)> {
    let own = candidates.iter().filter(|candidate| candidate.home.contains(&owner));
    own.map(|candidate| (candidate.key.clone(), candidate.digest)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::NodeId;

    const QUIET: Duration = Duration::from_secs(10);

    /// Key n lives in partition n, at nodes n, n + 1 and n + 2 of four.
    fn candidate(n: u16) -> Candidate {
        let home = (n..n + 3).map(|at| NodeIndex(at % 4)).collect();
        let key = Key::new("b", &format!("k{n}")).unwrap();
        Candidate { partition: u32::from(n), key, digest: u64::from(n), home }
    }

    fn round() -> Round {
        Round::new(vec![candidate(0), candidate(1)], (0..4).map(NodeIndex).collect())
    }

    /// Answers that confirm everything, at this running time.
    fn answers(round: &Round, ran_ms: u64) -> Answers {
        let answer = |owner: &NodeIndex| {
            let Question::Survey { entries, .. } = round.question(*owner) else { panic!() };
            let process = Process { node: NodeId(owner.0.into()), generation: 1 };
            let held = (0..entries.len() as u32).collect();
            let began_ms = ran_ms;
            let ended_ms = ran_ms + 100;
            let generation = 1 + ran_ms / 100;
            let hinted = Vec::new();
            (*owner, Survey { process, generation, began_ms, ended_ms, hinted, held })
        };
        round.owners().iter().map(answer).collect()
    }

    #[test]
    fn home_replicas_are_asked_about_their_keys_and_all_about_hints() {
        let round = round();
        let keys = |node: u16| match round.question(NodeIndex(node)) {
            Question::Survey { partitions, entries } => (partitions, entries.len()),
            Question::Collect { .. } => panic!(),
        };
        assert_eq!((keys(0), keys(1)), ((vec![0, 1], 1), (vec![0, 1], 2)));
        assert_eq!((keys(2), keys(3)), ((vec![0, 1], 2), (vec![0, 1], 1)));
    }

    #[test]
    fn keys_confirmed_twice_with_a_quiet_time_between_are_collected() {
        let mut round = round();
        assert!(round.first(&answers(&round, 1000)));
        assert_eq!(round.second(&answers(&round, 11_099), QUIET), Proof::TooEarly);
        let all = vec![candidate(0), candidate(1)];
        assert_eq!(round.second(&answers(&round, 11_100), QUIET), Proof::Collect(all));
    }

    type Change = fn(&mut Answers);

    #[test]
    fn key_is_kept_if_either_survey_finds_an_obstacle() {
        let table: [(&str, Change, Option<Vec<u16>>); 6] = [
            ("nothing", |_| {}, Some(vec![0, 1])),
            (
                "a home does not hold key 0",
                |a| a.get_mut(&NodeIndex(0)).unwrap().held.clear(),
                Some(vec![1]),
            ),
            (
                "a home of both holds the second alone",
                |a| a.get_mut(&NodeIndex(1)).unwrap().held = vec![1],
                Some(vec![1]),
            ),
            (
                "a fallback of key 0 keeps a hint",
                |a| a.get_mut(&NodeIndex(3)).unwrap().hinted = vec![0],
                Some(vec![1]),
            ),
            (
                "hints for both",
                |a| a.get_mut(&NodeIndex(3)).unwrap().hinted = vec![0, 1],
                Some(vec![]),
            ),
            ("an owner does not answer", |a| drop(a.remove(&NodeIndex(3))), None),
        ];
        for (name, change, left) in table {
            let expected = left.clone().map(|left| left.into_iter().map(candidate).collect());
            let mut first = round();
            let mut changed = answers(&first, 0);
            change(&mut changed);
            let continues = first.first(&changed);
            assert_eq!(continues, left.as_ref().is_some_and(|left| !left.is_empty()), "{name}");
            if continues {
                let proven = first.second(&answers(&first, 20_000), QUIET);
                assert_eq!(proven, expected.clone().map_or(Proof::Void, Proof::Collect), "{name}");
            }
            let mut second = round();
            assert!(second.first(&answers(&second, 0)));
            let mut changed = answers(&second, 20_000);
            change(&mut changed);
            let proven = second.second(&changed, QUIET);
            assert_eq!(proven, expected.map_or(Proof::Void, Proof::Collect), "{name}, later");
        }
    }

    #[test]
    fn a_fallback_with_hints_is_asked_about_each_key_of_that_partition() {
        let (fallback, neighbour) = (NodeIndex(3), Candidate { digest: 9, ..candidate(0) });
        let all = vec![candidate(0), neighbour.clone(), candidate(1)];
        let table = [
            ("hints for other keys", vec![], vec![0, 1, 2], all.clone()),
            ("a hint for the first", vec![], vec![1, 2], vec![neighbour, candidate(1)]),
            ("an older version", vec![0], vec![2], vec![candidate(1)]),
        ];
        for (name, hinted, held, left) in table {
            let mut round = Round::new(all.clone(), (0..4).map(NodeIndex).collect());
            let usual = round.question(fallback);
            let mut first = answers(&round, 0);
            assert_eq!(round.narrow(&mut first), []);
            first.get_mut(&fallback).unwrap().hinted = vec![0];
            assert_eq!(round.narrow(&mut first), [fallback]);
            assert!(!round.clone().first(&first), "its first answer no longer counts");
            let Question::Survey { entries, .. } = round.question(fallback) else { panic!() };
            assert_eq!((entries[1].1, entries[2].1), (HINTS_ONLY, 1));
            first.insert(fallback, Survey { hinted, held, ..answers(&round, 0)[&fallback] });
            assert!(round.first(&first));
            assert_eq!(round.candidates(), left, "{name}");
            let (Question::Survey { entries: before, .. }, Question::Survey { entries, .. }) =
                (usual, round.question(fallback))
            else {
                panic!()
            };
            assert_eq!(entries, before, "each survey begins with partitions");
        }
    }

    #[test]
    fn nothing_is_collected_before_every_generation_has_risen() {
        let mut round = round();
        assert!(round.first(&answers(&round, 1000)));
        let mut later = answers(&round, 20_000);
        later.get_mut(&NodeIndex(3)).unwrap().generation = 11;
        assert_eq!(round.second(&later, QUIET), Proof::TooEarly);
        later.get_mut(&NodeIndex(3)).unwrap().generation = 12;
        assert_eq!(round.second(&later, QUIET), Proof::Collect(vec![candidate(0), candidate(1)]));
    }

    #[test]
    fn paused_owner_is_too_early_and_restarted_owner_voids_the_round() {
        let mut paused = round();
        assert!(paused.first(&answers(&paused, 0)));
        let mut later = answers(&paused, 20_000);
        later.get_mut(&NodeIndex(3)).unwrap().began_ms = 400;
        assert_eq!(paused.second(&later, QUIET), Proof::TooEarly);
        for change in [|p: &mut Process| p.generation = 2, |p: &mut Process| p.node = NodeId(9)] {
            let mut other = round();
            assert!(other.first(&answers(&other, 0)));
            let mut later = answers(&other, 20_000);
            change(&mut later.get_mut(&NodeIndex(3)).unwrap().process);
            assert_eq!(other.second(&later, QUIET), Proof::Void);
        }
    }
}
