//! The task of the driver. It asks all members about some keys, waits, asks again, and tells the
//! home replicas what to remove.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use rand::RngCore;

use super::answering::Answering;
use super::{Options, TombstoneCollection, lock};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::knob;
use crate::domain::ring::{NodeIndex, RingNumber};
use crate::domain::tombstones::message::{Answer, KEYS_MAX, Question, Survey};
use crate::domain::tombstones::{Candidate, Proof, Round, TICK, entries_for};
use crate::rpc::message::{CollectTombstones, RequestHead};
use crate::runtime::time::{self, Instant};
use crate::runtime::{mutant, rare, rng};
use crate::service::calls;
use crate::service::cluster::View;
use crate::service::worker::listed;

/// Rounds that wait for their second question at the same time.
const ROUNDS_MAX: usize = 64;
/// Rounds that begin at the same time.
const BEGIN_MAX: usize = 8;
/// Times that a home replica is told to remove keys, if it does not answer.
const TELLS: u32 = 5;

/// State of the driver, for [`Worker::status`](crate::service::worker::Worker::status).
#[derive(Default)]
pub(super) struct DriverStatus {
    /// Keys that were removed here since the last time that none was left.
    pub(super) removed: u64,
    /// Reason why the latest round has to wait.
    pub(super) waits_for: Option<String>,
}

/// Keys that a home replica is to remove, and has not confirmed.
struct Removal {
    home: NodeIndex,
    entries: Vec<(Key, u64)>,
    /// Times that it will still be told.
    tells: u32,
}

/// The task that drives rounds.
pub(super) struct Driver {
    answering: Arc<Answering>,
    status: Arc<Mutex<DriverStatus>>,
    options: Options,
    request_ids: AtomicU64,
    /// Rounds with answers to their first question, oldest first: when each asks again, and the
    /// ring in which it began. Another ring may have other home replicas.
    rounds: VecDeque<(Instant, RingNumber, Round)>,
    removals: Vec<Removal>,
    /// The last candidate that was in a round.
    last: Option<(u32, Key)>,
}

impl Driver {
    pub(super) fn new(
        answering: Arc<Answering>,
        status: Arc<Mutex<DriverStatus>>,
        options: Options,
    ) -> Self {
        Self {
            answering,
            status,
            options,
            request_ids: AtomicU64::new(rng::fork("forgetting-request-id").next_u64()),
            rounds: VecDeque::new(),
            removals: Vec::new(),
            last: None,
        }
    }

    /// Collects until the task is aborted.
    pub(super) async fn run(mut self) {
        let search_every = TombstoneCollection::search_every(self.options.quiet);
        loop {
            time::sleep(search_every).await;
            self.tell().await;
            self.finish_rounds().await;
            self.begin_rounds().await;
        }
    }

    /// Asks the second question of each round that has waited long enough.
    async fn finish_rounds(&mut self) {
        while self.rounds.front().is_some_and(|(again_at, ..)| *again_at <= time::now()) {
            let Some((_, ring, mut round)) = self.rounds.pop_front() else { return };
            if self.answering.cluster.view().ring().number() != ring {
                self.wait_for("a new try: the ring has changed".to_owned());
                continue;
            }
            let answers = self.ask(&round).await;
            match round.second(&answers, self.options.quiet) {
                Proof::Collect(candidates) => {
                    note_hinted(&candidates, &answers);
                    rare::pause(event::RareLateCollection::NAME).await;
                    let homes: BTreeSet<NodeIndex> =
                        candidates.iter().flat_map(|c| c.home.iter().copied()).collect();
                    self.removals.extend(homes.into_iter().map(|home| {
                        let entries = entries_for(&candidates, home);
                        Removal { home, entries, tells: TELLS }
                    }));
                    self.tell().await;
                }
                Proof::TooEarly => {
                    self.rounds.push_back((time::now() + TICK * 5, ring, round));
                    // The rounds behind it began later.
                    return;
                }
                Proof::Void => {
                    self.wait_for("a new try: a member was restarted or did not answer".to_owned());
                }
            }
        }
    }

    /// Begins rounds about candidates that are in no round.
    async fn begin_rounds(&mut self) {
        let cluster = self.answering.cluster.clone();
        let view = cluster.view();
        let partitions = self.answering.replica.partitions().clone();
        partitions.candidates().set_time(time::wall_clock_ms());
        // The candidates must not be locked when a partition is: a write locks them the other way.
        let more = partitions.candidates().take_more();
        if let Some(partition) = more {
            partitions.scan_again(partition);
        }
        if partitions.candidates().is_empty() {
            *lock(&self.status) = DriverStatus::default();
            return;
        }
        let owners = view.owners();
        if owners.iter().any(|node| !view.is_live(*node))
            || mutant("tombstones-are-never-collected")
        {
            return;
        }
        for _ in 0..BEGIN_MAX {
            if self.rounds.len() == ROUNDS_MAX {
                return;
            }
            let candidates = self.candidates().await;
            if candidates.is_empty() {
                return;
            }
            let mut round = Round::new(candidates, owners.clone());
            let answers = self.ask(&round).await;
            let goes_on = round.first(&answers);
            event::CollectionBegun { goes_on, keys: round.candidates().len() }.note();
            if !goes_on {
                self.wait_for(obstacle(&view, &round, &answers));
                return;
            }
            let quiet = self.options.quiet;
            self.wait_for(format!("requests that may still be under way: {} s", quiet.as_secs()));
            self.rounds.push_back((time::now() + quiet, view.ring().number(), round));
        }
    }

    fn wait_for(&self, what: String) {
        lock(&self.status).waits_for = Some(what);
    }

    /// The next candidates that are in no round.
    async fn candidates(&mut self) -> Vec<Candidate> {
        let view = self.answering.cluster.view();
        let replica = &self.answering.replica;
        let partitions = replica.partitions();
        let under_way: BTreeSet<&Key> = self
            .rounds
            .iter()
            .flat_map(|(_, _, round)| round.candidates())
            .map(|candidate| &candidate.key)
            .collect();
        let now_ms = time::wall_clock_ms();
        let due = partitions.candidates().due(
            now_ms,
            self.last.as_ref(),
            knob::COLLECTION_KEYS.or(KEYS_MAX) + under_way.len(),
        );
        let mut candidates = Vec::new();
        let mut last = None;
        for (partition, key) in due {
            if candidates.len() == knob::COLLECTION_KEYS.or(KEYS_MAX) {
                break;
            }
            last = Some((partition, key.clone()));
            if under_way.contains(&key) {
                continue;
            }
            let Ok(copy) = replica.engine().local_copy(&key).await else { break };
            let verified = copy.is_verified();
            match copy.into_unchecked().filter(|object| object.collectable_at_ms().is_some()) {
                // It was written again after a scan had seen it.
                None => partitions.candidates().remove(partition, &key),
                Some(_) if !verified => {}
                // A node with a slower clock would show a copy that missed its collection.
                Some(object) if object.is_register() && object.register_value().is_some() => {
                    replica.note_expired(key);
                }
                Some(object) => {
                    let home =
                        view.homes(view.partition_of(&key)).iter().map(|home| home.node).collect();
                    candidates.push(Candidate { partition, key, digest: object.digest(), home });
                }
            }
        }
        self.last = last;
        candidates
    }

    /// Asks all members about `round`. Members that do not answer are missing in the result.
    async fn ask(&self, round: &Round) -> BTreeMap<NodeIndex, Survey> {
        let asked = round.owners().iter().map(|owner| async {
            let answer = self.call(*owner, round.question(*owner)).await;
            match answer {
                Some(Answer::Survey(survey)) => Some((*owner, survey)),
                Some(Answer::Collected(_)) | None => None,
            }
        });
        calls::all(asked.collect()).await.into_iter().flatten().collect()
    }

    /// Tells home replicas what to remove. The proof does not expire: a replica that gets the same
    /// object later gets it from one of them.
    async fn tell(&mut self) {
        let me = self.answering.cluster.view().me();
        let removals = std::mem::take(&mut self.removals);
        let answers = removals.iter().map(|removal| {
            self.call(removal.home, Question::Collect { entries: removal.entries.clone() })
        });
        let answers = calls::all(answers.collect()).await;
        for (mut removal, answer) in removals.into_iter().zip(answers) {
            removal.tells -= 1;
            match answer {
                Some(Answer::Collected(count)) if me == Some(removal.home) => {
                    lock(&self.status).removed += u64::from(count);
                }
                Some(_) => {}
                // A replica that is never told gives the object back to the others in an exchange.
                // Then another round removes it.
                None if removal.tells > 0 => {
                    event::CollectionRepeated { home: removal.home }.note();
                    self.removals.push(removal);
                }
                None => {}
            }
        }
    }

    async fn call(&self, node: NodeIndex, question: Question) -> Option<Answer> {
        let head = RequestHead {
            request_id: self.request_ids.fetch_add(1, Ordering::Relaxed),
            deadline: time::now() + self.options.ask_timeout,
        };
        let view = self.answering.cluster.view();
        let ring = view.ring().number();
        if view.me() == Some(node) {
            return self.answering.clone().answer(head, ring, question).await.ok();
        }
        let peer = view.peer(node)?;
        calls::call(peer, head, &CollectTombstones { ring, question }).await.ok()
    }
}

/// Tells the simulator of keys that must not be collected: an owner keeps a hint for their
/// partition.
fn note_hinted(candidates: &[Candidate], answers: &BTreeMap<NodeIndex, Survey>) {
    if !event::ARE_READ {
        return;
    }
    for Candidate { key, partition, .. } in candidates {
        if answers.values().any(|answer| answer.hinted.contains(partition)) {
            event::HintedCollected { key: key.token() }.note();
        }
    }
}

/// Names what stands in the way of a round that ended with its first `answers`.
fn obstacle(view: &View, round: &Round, answers: &BTreeMap<NodeIndex, Survey>) -> String {
    let names = |nodes: Vec<&NodeIndex>| {
        let names: Vec<&str> = nodes.into_iter().map(|node| view.name(*node)).collect();
        listed(&names)
    };
    let silent: Vec<_> = round.owners().iter().filter(|node| !answers.contains_key(node)).collect();
    if !silent.is_empty() {
        return format!("an answer of {}", names(silent));
    }
    let hinting = answers.iter().filter(|(_, answer)| !answer.hinted.is_empty());
    let hinting: Vec<_> = hinting.map(|(node, _)| node).collect();
    if !hinting.is_empty() {
        return format!("hints that {} must deliver first", names(hinting));
    }
    "anti-entropy: the replicas do not hold the same yet".to_owned()
}
