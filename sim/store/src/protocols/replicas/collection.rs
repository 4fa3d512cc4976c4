//! Collects the key once it is deleted or has expired. n1 drives the rounds.

use std::collections::BTreeMap;
use std::time::Duration;

use starling::domain::key::Key;
use starling::domain::ring::NodeIndex;
use starling::domain::tombstones::message::{Process, Survey};
use starling::domain::tombstones::{Candidate, Proof, Round, quiet};

use super::super::name;
use super::cluster::{Cluster, IN_FLIGHT_MS, KEY, Version};
use super::promises::Window;
use crate::oracle::{Check, Invariant};

/// No value is collected before it has expired.
const NOT_EARLY: Check = Check::safety(Invariant::LostWrite, "collected-when-dead");

/// A key of which nothing is shown any more is collected after the quiet time.
const COLLECTED: Check = Check::liveness(Invariant::Convergence, "dead-key-collected");

/// The longest request, the 10 s that the quiet time adds to it, and a second for the surveys.
const COLLECTED_WITHIN_MS: u64 = IN_FLIGHT_MS + 11_000;

const DRIVER: usize = 0;

impl Cluster {
    /// True if the copy of `node` is collectable by its own clock.
    fn is_dead_at(&self, node: usize) -> bool {
        let object = &self.nodes[node].copy.object;
        let now_ms = self.local_time(node).wall_ms;
        !object.is_empty() && object.collectable_at_ms().is_some_and(|at_ms| at_ms <= now_ms)
    }

    pub(super) fn begin_round(&mut self) {
        if self.round.is_some() || !self.is_dead_at(DRIVER) {
            return;
        }
        let home: Vec<NodeIndex> = self.replicas().map(|node| NodeIndex(node as u16)).collect();
        let key = Key::new("b", "k").expect("the key is valid");
        let digest = self.nodes[DRIVER].copy.object.digest();
        let candidate = Candidate { partition: 0, key, digest, home: home.clone() };
        let mut round = Round::new(vec![candidate], home);
        if round.first(&self.survey(digest)) {
            self.journal.note(KEY, "all replicas confirm the first survey".to_owned());
            self.round = Some(round);
        }
    }

    /// Tries the second survey, whenever all replicas would respond.
    pub(super) fn go_on_with_round(&mut self) {
        if self.round.is_none() || !self.replicas().all(|node| self.reaches(DRIVER, node)) {
            return;
        }
        let Some(mut round) = self.round.take() else { return };
        let Some(digest) = round.candidates().first().map(|one| one.digest) else { return };
        match round.second(&self.survey(digest), quiet(Duration::from_millis(IN_FLIGHT_MS))) {
            Proof::TooEarly => self.round = Some(round),
            Proof::Collect(keys) if !keys.is_empty() => self.collect(digest),
            Proof::Collect(_) | Proof::Void => {}
        }
    }

    fn survey(&mut self, digest: u64) -> BTreeMap<NodeIndex, Survey> {
        let mut answers = BTreeMap::new();
        for number in self.replicas() {
            if !self.reaches(DRIVER, number) {
                continue;
            }
            let is_held =
                self.is_dead_at(number) && self.nodes[number].copy.object.digest() == digest;
            let node = &mut self.nodes[number];
            let ran_ms = node.running.ran().as_millis() as u64;
            let survey = Survey {
                process: Process { node: node.minter.node(), generation: 1 },
                generation: node.generation,
                began_ms: ran_ms,
                ended_ms: ran_ms,
                hinted: Vec::new(),
                held: if is_held { vec![0] } else { Vec::new() },
            };
            node.generation += 1;
            node.synced = node.copy.clone();
            answers.insert(NodeIndex(number as u16), survey);
        }
        answers
    }

    /// Removes the copies with this digest. A replica may miss that.
    fn collect(&mut self, digest: u64) {
        for node in self.replicas() {
            if self.nodes[node].copy.object.digest() != digest
                || node != DRIVER && self.die.chance(15)
            {
                continue;
            }
            let version = std::mem::take(&mut self.nodes[node].copy);
            self.journal.note(KEY, format!("{} collects {}", name(node), self.describe(&version)));
            let is_dead = self.has_ended(&version, |end| end.earliest_ms);
            self.journal.check(NOT_EARLY, KEY, is_dead, || {
                format!("{} collects a value that has not expired", name(node))
            });
            let held = self.held(&version);
            self.promises.buried.extend(version.known.writes.difference(&held));
        }
    }

    /// True if each value of `version` has expired, by this `bound` of its end.
    fn has_ended(&self, version: &Version, bound: fn(Window) -> u64) -> bool {
        version.object.siblings().iter().all(|sibling| {
            let Some(write) = self.promises.write_with(sibling.dot) else { return false };
            let Some(at_ms) = sibling.expires_at_ms else {
                return self.promises.writes[write].value.is_none();
            };
            let end = self.promises.end_of(write, &version.known, at_ms);
            bound(end) <= self.now_ms()
        })
    }

    /// The replicas are equal. One round must collect their key if it is dead, and only then.
    pub(super) fn check_collection(&mut self) {
        let version = &self.nodes[DRIVER].copy;
        let is_dead = !version.object.is_empty() && self.has_ended(version, |end| end.latest_ms);
        self.round = None;
        self.begin_round();
        if self.round.is_some() {
            self.run_for(COLLECTED_WITHIN_MS);
        }
        if !is_dead {
            return;
        }
        let is_collected = self.nodes[DRIVER].copy.object.is_empty();
        self.journal.check(COLLECTED, KEY, is_collected, || {
            format!("a dead key is not collected within {COLLECTED_WITHIN_MS} ms")
        });
    }
}
