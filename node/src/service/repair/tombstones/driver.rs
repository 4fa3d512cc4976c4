//! The task of the driver. It asks all members about some keys, waits, asks again, and tells the
//! home replicas what to remove.
//!
//! No constant limits its rate. It sends the surveys of several rounds at once, and goes on for as
//! long as keys are due and the owners confirm them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rand::Rng as _;

use super::answering::Answering;
use super::finder::Finder;
use super::{Options, TombstoneCollection, lock};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::knob;
use crate::domain::ring::{NodeIndex, RingNumber};
use crate::domain::tombstones::message::{Answer, KEYS_MAX, Question, Survey};
use crate::domain::tombstones::waiting::WaitingRounds;
use crate::domain::tombstones::{Candidate, Proof, Round, TICK, entries_for};
use crate::rpc::message::{CollectTombstones, RequestHead};
use crate::runtime::time::{self, Instant};
use crate::runtime::{mutant, rare, rng, task};
use crate::service::base::worker::listed;
use crate::service::cluster::View;
use crate::service::cluster::calls;

/// The most rounds whose questions are under way at once. Over a WAN, that decides the rate.
const BATCH_ROUNDS_MAX: usize = 16;
/// The most batches of one kind in a row, so that first and second surveys take turns.
const TURN_BATCHES: usize = 8;
/// A driver is busy with so many keys in rounds: some 500 a second.
const BUSY_KEYS: usize = 32_768;
/// A busy driver works so many times as often. Clients notice short bursts less.
const BUSY_FACTOR: u32 = 16;
/// The driver pauses after a batch of which less than one key in so many was confirmed.
const CONFIRMED_SHARE: usize = 4;
/// Times that a home replica is told to remove keys, if it does not answer.
const TELLS: u32 = 5;

/// State of the driver, for [`Worker::status`](crate::service::base::worker::Worker::status).
#[derive(Default)]
pub(super) struct DriverStatus {
    /// Keys that were removed here since the last time that none was left.
    pub(super) removed: u64,
    /// Keys that are in rounds.
    pub(super) under_way: usize,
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
    finder: Finder,
    rounds: WaitingRounds,
    /// The rounds in the next batch.
    batch_rounds: usize,
    removals: Vec<Removal>,
}

impl Driver {
    pub(super) fn new(
        answering: Arc<Answering>,
        status: Arc<Mutex<DriverStatus>>,
        options: Options,
    ) -> Self {
        Self {
            finder: Finder::new(answering.replica.clone()),
            answering,
            status,
            options,
            request_ids: AtomicU64::new(rng::fork("forgetting-request-id").next_u64()),
            rounds: WaitingRounds::default(),
            batch_rounds: 1,
            removals: Vec::new(),
        }
    }

    /// Collects until the task is aborted.
    pub(super) async fn run(mut self) {
        let search_every = TombstoneCollection::search_every(self.options.quiet);
        let partitions = self.answering.replica.partitions().clone();
        let (mut pause, mut next_scan_at) = (search_every, Instant::default());
        loop {
            time::sleep(pause).await;
            partitions.candidates().set_time(time::wall_clock_ms());
            if time::now() >= next_scan_at {
                next_scan_at = time::now() + search_every;
                self.tell().await;
                self.scan_in_background();
            }
            pause = self.take_turn(search_every).await;
            self.update_status();
        }
    }

    /// Has the next partition with a few unlisted keys scanned, at the pace of anti-entropy.
    fn scan_in_background(&self) {
        if !self.may_survey() {
            return;
        }
        let partitions = self.answering.replica.partitions();
        // The candidates must not be locked when a partition is: a write locks them the other way.
        let more = partitions.candidates().take_more();
        if let Some(partition) = more {
            partitions.scan_again(partition);
        }
    }

    /// Nothing can be proven while an owner is down.
    fn may_survey(&self) -> bool {
        let view = self.answering.cluster.view();
        view.owners().into_iter().all(|node| view.is_live(node))
            && !mutant("tombstones-are-never-collected")
    }

    /// Finishes rounds and begins new ones. Returns the pause before the next turn.
    async fn take_turn(&mut self, search_every: Duration) -> Duration {
        let mut finished = 0;
        while finished < TURN_BATCHES && self.finish_rounds().await {
            finished += 1;
        }
        if !self.may_survey() {
            return search_every;
        }
        if self.finder.is_done() {
            self.finder.begin_pass();
        }
        let (mut begun, mut is_blocked) = (0, false);
        while begun < TURN_BATCHES && !self.finder.is_done() && !is_blocked {
            is_blocked = !self.begin_rounds().await;
            begun += 1;
        }
        if finished == TURN_BATCHES || (begun == TURN_BATCHES && !is_blocked) {
            Duration::ZERO
        } else if self.rounds.keys() >= BUSY_KEYS && !is_blocked {
            search_every / BUSY_FACTOR
        } else {
            search_every
        }
    }

    /// Asks the second question of a batch of rounds. False: none has waited long enough, or an
    /// owner is down.
    async fn finish_rounds(&mut self) -> bool {
        let view = self.answering.cluster.view();
        let ring = view.ring().number();
        let mut rounds = Vec::new();
        while rounds.len() < self.batch_rounds
            && self.may_survey()
            && let Some((round, began_in)) = self.rounds.pop(time::now())
        {
            if began_in == ring {
                rounds.push(round);
            } else {
                // Another ring may have other home replicas.
                self.wait_for("a new try: the ring has changed".to_owned());
                self.finder.put_back(round.candidates());
                task::yield_now().await;
            }
        }
        if rounds.is_empty() {
            return false;
        }
        let answers = self.ask_all(ring, &mut rounds).await;
        let mut proven = Vec::new();
        for (mut round, answers) in rounds.into_iter().zip(answers) {
            // The first answers stay valid, and a new round would wait for the whole time again.
            if answers.len() < round.owners().len() && !mutant("missing-answer-voids-a-round") {
                self.wait_for(obstacle(&view, &round, &answers));
                self.rounds.push(round, ring, time::now() + TICK * 5);
                continue;
            }
            let proof = round.second(&answers, self.options.quiet);
            self.finder.put_back(&round.take_rejected());
            match proof {
                Proof::Collect(candidates) => {
                    note_hinted(&candidates, &answers);
                    proven.extend(candidates);
                }
                Proof::TooEarly => self.rounds.push(round, ring, time::now() + TICK * 5),
                Proof::Void => {
                    self.wait_for("a new try: a member was restarted".to_owned());
                    self.finder.put_back(round.candidates());
                }
            }
        }
        if !proven.is_empty() {
            self.remove(&proven).await;
        }
        true
    }

    /// Has the home replicas remove the keys that are `proven` to be unneeded.
    async fn remove(&mut self, proven: &[Candidate]) {
        rare::pause(event::RareLateCollection::NAME).await;
        for candidates in proven.chunks(KEYS_MAX) {
            let homes: BTreeSet<NodeIndex> =
                candidates.iter().flat_map(|c| c.home.iter().copied()).collect();
            for home in homes {
                let entries = entries_for(candidates, home);
                self.removals.push(Removal { home, entries, tells: TELLS });
            }
        }
        self.tell().await;
    }

    /// Begins a batch of rounds. False: something stands in the way of further ones.
    async fn begin_rounds(&mut self) -> bool {
        if self.rounds.is_full() {
            self.wait_for("earlier rounds, which take all the memory for them".to_owned());
            return false;
        }
        let round_keys = knob::COLLECTION_KEYS.or(KEYS_MAX);
        let found = self.finder.find(self.batch_rounds * round_keys, &self.rounds).await;
        let view = self.answering.cluster.view();
        let (ring, quiet) = (view.ring().number(), self.options.quiet);
        let mut candidates = Vec::new();
        for (key, digest) in found {
            let partition = view.partition_of(&key);
            let home = view.homes(partition).iter().map(|home| home.node).collect();
            candidates.push(Candidate { partition: partition.0, key, digest, home });
        }
        let rounds = candidates.chunks(round_keys);
        let mut rounds: Vec<Round> =
            rounds.map(|keys| Round::new(keys.to_vec(), view.owners())).collect();
        let answers = self.ask_all(ring, &mut rounds).await;
        let mut confirmed = 0;
        for (mut round, answers) in rounds.into_iter().zip(answers) {
            let goes_on = round.first(&answers);
            event::CollectionBegun { goes_on, keys: round.candidates().len() }.note();
            self.finder.put_back(&round.take_rejected());
            if goes_on {
                confirmed += round.candidates().len();
                self.wait_for(format!(
                    "requests that may still be under way: {} s",
                    quiet.as_secs()
                ));
                // The running time of an owner is up to one tick behind.
                self.rounds.push(round, ring, time::now() + quiet + 2 * TICK);
            } else {
                self.wait_for(obstacle(&view, &round, &answers));
                self.finder.put_back(round.candidates());
            }
        }
        confirmed * CONFIRMED_SHARE >= candidates.len()
    }

    fn wait_for(&self, what: String) {
        lock(&self.status).waits_for = Some(what);
    }

    fn update_status(&self) {
        let under_way = self.rounds.keys();
        let dead = under_way as u64 + self.finder.waiting_keys();
        self.answering.replica.partitions().backlog().record(time::now(), dead, self.options.quiet);
        let mut status = lock(&self.status);
        if dead == 0 {
            *status = DriverStatus::default();
        }
        status.under_way = under_way;
    }

    /// Sends the surveys of a batch. The next batch is larger if this one was full, and smaller if
    /// an owner or its link could not take it.
    async fn ask_all(
        &mut self,
        ring: RingNumber,
        rounds: &mut [Round],
    ) -> Vec<BTreeMap<NodeIndex, Survey>> {
        let answers =
            calls::all(rounds.iter_mut().map(|round| self.ask(ring, round)).collect()).await;
        let keys: usize = rounds.iter().map(|round| round.candidates().len()).sum();
        if rounds.iter().zip(&answers).any(|(round, answers)| answers.len() < round.owners().len())
        {
            self.batch_rounds = self.batch_rounds.div_ceil(2);
        } else if keys >= self.batch_rounds * knob::COLLECTION_KEYS.or(KEYS_MAX) {
            self.batch_rounds = (self.batch_rounds + 1).min(BATCH_ROUNDS_MAX);
        }
        answers
    }

    /// Asks all members about `round`. Members that do not answer are missing in the result.
    async fn ask(&self, ring: RingNumber, round: &mut Round) -> BTreeMap<NodeIndex, Survey> {
        let mut answers = self.survey(ring, round, round.owners()).await;
        let again = round.narrow(&mut answers);
        answers.extend(self.survey(ring, round, &again).await);
        answers
    }

    async fn survey(
        &self,
        ring: RingNumber,
        round: &Round,
        owners: &[NodeIndex],
    ) -> BTreeMap<NodeIndex, Survey> {
        let asked = owners.iter().map(|owner| async {
            let answer = self.call(*owner, ring, round.question(*owner)).await;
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
        let view = self.answering.cluster.view();
        let (me, ring) = (view.me(), view.ring().number());
        let removals = std::mem::take(&mut self.removals);
        let answers = removals.iter().map(|removal| {
            self.call(removal.home, ring, Question::Collect { entries: removal.entries.clone() })
        });
        let answers = calls::all(answers.collect()).await;
        for (mut removal, answer) in removals.into_iter().zip(answers) {
            removal.tells -= 1;
            if me == Some(removal.home) {
                self.note_own_removal(&view, &removal, answer.as_ref());
            }
            match answer {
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

    /// Counts what this node has removed. If that was not all, the keys are looked at again.
    fn note_own_removal(&self, view: &View, removal: &Removal, answer: Option<&Answer>) {
        let partitions = self.answering.replica.partitions();
        let count = match answer {
            Some(Answer::Collected(count)) => u64::from(*count),
            None if removal.tells > 0 => return,
            Some(Answer::Survey(_)) | None => 0,
        };
        lock(&self.status).removed += count;
        if count == removal.entries.len() as u64 {
            partitions.backlog().settle(count);
            return;
        }
        for (key, _) in &removal.entries {
            partitions.candidates().put_back(view.partition_of(key).0, key.clone(), 0);
        }
    }

    async fn call(&self, node: NodeIndex, ring: RingNumber, question: Question) -> Option<Answer> {
        let head = RequestHead {
            request_id: self.request_ids.fetch_add(1, Ordering::Relaxed),
            deadline: time::now() + self.options.ask_timeout,
        };
        let view = self.answering.cluster.view();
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

/// Names what stands in the way of a round that cannot go on with these `answers`.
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
    "hints or anti-entropy: the replicas do not hold the same yet".to_owned()
}
