//! Carries out the steps of exchanges, and passes their messages as bytes.

use std::sync::Arc;
use std::time::Duration;

use starling::domain::anti_entropy::answering;
use starling::domain::anti_entropy::exchange::{Exchange, ExchangeError, Step};
use starling::domain::anti_entropy::message::{Answer, Ask, HASHES_MAX, Root, Verdict};
use starling::domain::anti_entropy::schedule::{Batch, Ended, Outcome};
use starling::domain::anti_entropy::verification::{self, PeerCopy, Reconciled};
use starling::domain::codec::Decoder;
use starling::domain::key::Key;
use starling::domain::knob;
use starling::domain::object::Object;
use starling::domain::policy::Policy;
use starling::domain::ring::NodeIndex;

use super::super::journal::Topic;
use super::super::name;
use super::cluster::{Cluster, Event};
use super::replica::Data;
use crate::oracle::{Check, Invariant};

/// After an exchange that skips nothing, each verified side has all that the other had before.
const EXCHANGE_COMPLETE: Check = Check::safety(Invariant::Convergence, "exchange-complete");

/// Each message can be read and fits its question, and an exchange needs few for each key. It
/// sends only objects that differ.
const EXCHANGE_MESSAGES: Check = Check::safety(Invariant::Convergence, "exchange-messages");

pub(super) const ASK_TIMEOUT: Duration = Duration::from_secs(5);

/// A message, with the task that waits for the answer.
pub(super) struct Message {
    session: Session,
    task: Task,
    body: Body,
}

enum Body {
    Ask(Vec<u8>),
    Answer(Vec<u8>),
    Timeout,
}

#[derive(Clone, Copy)]
struct Session {
    node: usize,
    process: u64,
    with: usize,
    resets: u64,
    thorough: bool,
}

enum Task {
    Roots(Vec<Start>),
    Exchange(Start, Box<Exchange>),
}

/// A partition as its comparison began.
struct Start {
    partition: u32,
    /// The data of both sides, if both were verified.
    data: Option<[Data; 2]>,
    /// The cluster's epoch, which rises when data is lost or collected.
    epoch: u64,
}

impl Cluster {
    pub(super) fn begin_session(&mut self, node: usize, batch: Batch) {
        let (own, with) = (&mut self.nodes[node], usize::from(batch.with.0));
        own.sessions.insert(with, batch.partitions.len());
        let (process, resets) = (own.process, own.schedule.resets());
        let session = Session { node, process, with, resets, thorough: batch.thorough };
        for partition in &batch.partitions {
            *self.comparisons.entry((*partition, node.min(with), node.max(with))).or_default() += 1;
        }
        self.ask_roots(session, &batch.partitions);
    }

    fn ask_roots(&mut self, session: Session, partitions: &[u32]) {
        let (mut roots, mut starts) = (Vec::new(), Vec::new());
        for &partition in partitions {
            let sides = [session.node, session.with].map(|at| &self.nodes[at].replicas[&partition]);
            let Some(tree) = sides[0].tree.tree() else {
                self.end(session, partition, Outcome::Failed);
                continue;
            };
            let with = NodeIndex(session.with as u16);
            let waits = self.nodes[session.node].schedule.waits_for(partition, with);
            roots.push(Root { partition, bits: tree.depth(), root: tree.root(), waits });
            let are_verified = sides.iter().all(|side| !side.is_unverified());
            let data = are_verified.then(|| sides.map(|side| side.data.clone()));
            starts.push(Start { partition, data, epoch: self.epoch });
        }
        if !roots.is_empty() {
            self.ask(session, Task::Roots(starts), &Ask::Roots { roots });
        }
    }

    fn ask(&mut self, session: Session, task: Task, ask: &Ask) {
        let mut bytes = Vec::new();
        ask.encode(&mut bytes);
        self.send(Message { session, task, body: Body::Ask(bytes) });
    }

    fn send(&mut self, mut message: Message) {
        let Session { node, with, .. } = message.session;
        let mut delay = if self.are_near(node, with) { self.near_delay } else { self.far_delay };
        delay = delay * self.die.within(50, 100) as u32 / 100;
        if self.die.chance(self.loss_percent) {
            (message.body, delay) = (Body::Timeout, ASK_TIMEOUT);
        } else if matches!(message.task, Task::Exchange(..)) {
            self.note_busy(delay);
        }
        self.timeline.add(self.journal.now() + delay, Event::Arrival(Box::new(message)));
    }

    pub(super) fn receive(&mut self, Message { session, task, body }: Message) {
        if self.nodes[session.node].process != session.process {
            return;
        }
        let read = match body {
            Body::Ask(bytes) if self.nodes[session.with].is_up => {
                Ask::decode(&mut Decoder::new(&bytes)).map(|ask| {
                    let mut bytes = Vec::new();
                    self.answer(session.with, ask).encode(&mut bytes);
                    self.send(Message { session, task, body: Body::Answer(bytes) });
                })
            }
            Body::Answer(bytes) => Answer::decode(&mut Decoder::new(&bytes))
                .map(|answer| self.answered(session, task, answer)),
            Body::Ask(_) | Body::Timeout => return self.answered(session, task, Answer::NotReady),
        };
        self.journal.check(EXCHANGE_MESSAGES, Topic::General, read.is_ok(), || {
            format!("a message cannot be read: {read:?}")
        });
    }

    fn answer(&mut self, node: usize, ask: Ask) -> Answer {
        let now = self.journal.now();
        match ask {
            Ask::Roots { roots } => {
                let (own, mut room) = (&self.nodes[node], knob::EXCHANGE_HASHES.or(HASHES_MAX / 4));
                let compare = |root: Root| {
                    if root.waits && own.schedule.gets_from_far(root.partition) {
                        return Verdict::NotReady;
                    }
                    answering::root(own.replicas[&root.partition].tree.tree(), root, &mut room)
                };
                Answer::Roots(roots.into_iter().map(compare).collect())
            }
            Ask::Nodes { partition, level, to, parents } => {
                let tree = self.replica(node, partition).tree.tree();
                answering::nodes(tree, level, to, &parents).map_or(Answer::NotReady, Answer::Nodes)
            }
            Ask::Keys { partition, thorough, region, entries } => {
                self.replica(node, partition).compare_keys(&region, &entries, thorough, now)
            }
            Ask::Objects { partition, put, get } => self.replica(node, partition).trade(&put, &get),
        }
    }

    fn answered(&mut self, session: Session, task: Task, answer: Answer) {
        match (task, answer) {
            (Task::Roots(starts), Answer::Roots(verdicts)) => {
                for (start, verdict) in starts.into_iter().zip(verdicts) {
                    self.begin_exchange(session, start, &verdict);
                }
            }
            (Task::Roots(starts), _) => {
                starts.iter().for_each(|start| self.end(session, start.partition, Outcome::Failed));
            }
            (Task::Exchange(start, mut exchange), answer) => {
                let partition = start.partition;
                let tree = &self.replica(session.node, partition).tree;
                let result = exchange.answered(tree.range(), tree.tree(), answer);
                let asks = exchange.summary().asks as usize;
                let is_sane = result != Err(ExchangeError::UnexpectedAnswer)
                    && asks <= 1_000 + 6 * self.written[partition as usize].keys().len();
                self.journal.check(EXCHANGE_MESSAGES, Topic::Partition(partition), is_sane, || {
                    format!("question {asks} about partition {partition} ends with {result:?}")
                });
                match result {
                    Ok(()) => self.go_on(session, start, exchange),
                    Err(_) => self.end(session, partition, Outcome::Failed),
                }
            }
        }
    }

    fn begin_exchange(&mut self, session: Session, start: Start, verdict: &Verdict) {
        let partition = start.partition;
        let tree = self.replica(session.node, partition).tree.tree();
        match (verdict, Exchange::begin(partition, tree, verdict, session.thorough)) {
            (Verdict::Equal, _) => self.end(session, partition, Outcome::Equal),
            (_, Ok(Some(exchange))) => self.go_on(session, start, Box::new(exchange)),
            (Verdict::Differs { .. }, Ok(None)) => self.ask_roots(session, &[partition]),
            _ => self.end(session, partition, Outcome::Failed),
        }
    }

    /// Takes the steps of `exchange` up to its next question.
    fn go_on(&mut self, session: Session, start: Start, mut exchange: Box<Exchange>) {
        let now = self.journal.now();
        while !self.journal.has_failed() {
            self.journal.advance(now);
            let replica = self.replica(session.node, start.partition);
            match exchange.step() {
                Step::Ask(mut ask) => {
                    // As the node does: what was listed may have been collected since.
                    if let Ask::Objects { put, .. } = &mut ask
                        && !replica.is_unverified()
                    {
                        let held = |key: &Key| Some((key.clone(), replica.data.get(key)?.clone()));
                        *put = put.iter().filter_map(|(key, _)| held(key)).collect();
                    }
                    return self.ask(session, Task::Exchange(start, exchange), &ask);
                }
                Step::List(region) => {
                    let (held, has_more) = replica.list(&region, now);
                    exchange.listed(held, has_more);
                }
                Step::Merge(objects) => {
                    let merged =
                        objects.iter().filter_map(|(key, new)| replica.merge(key, new, None));
                    exchange.merged(merged.collect());
                }
                Step::Reconcile(keys) => keys.iter().for_each(|key| self.reconcile(session, key)),
                Step::Done => return self.finish(session, &start, &exchange),
            }
        }
    }

    /// Decides on a key that only an unverified copy may have.
    fn reconcile(&mut self, session: Session, key: &Key) {
        let partition = self.partition_of(key);
        let mut others = Vec::new();
        for home in self.live_homes(partition).into_iter().filter(|home| *home != session.node) {
            let other = self.replica(home, partition);
            let unverified = other.is_unverified();
            let object =
                other.data.get(key).filter(|_| !unverified).map(|held| Object::clone(held));
            others.push(PeerCopy { unverified, object });
        }
        let replica = self.replica(session.node, partition);
        let Some(own) = replica.data.get(key).filter(|_| replica.is_unverified()).cloned() else {
            return;
        };
        let Reconciled { keep, send } =
            verification::reconcile_under(&self.collected, Policy::Siblings, &own, &others, None);
        let keep = (!keep.is_empty()).then(|| Arc::new(keep));
        self.replica(session.node, partition).set(key, keep);
        if !send.is_empty() {
            self.replica(session.with, partition).merge(key, &Arc::new(send), None);
        }
    }

    fn finish(&mut self, session: Session, start: &Start, exchange: &Exchange) {
        let (partition, summary) = (start.partition, exchange.summary());
        let (topic, own, other) =
            (Topic::Partition(partition), name(session.node), name(session.with));
        let line = format!(
            "{own} has exchanged partition {partition} with {other}: {} sent, {} received, {} skipped",
            summary.sent, summary.received, summary.skipped
        );
        self.journal.note(topic, line);
        if summary.skipped > 0 {
            return self.end(session, partition, Outcome::Partial);
        }
        if let Some([mine, theirs]) = start.data.as_ref().filter(|_| start.epoch == self.epoch) {
            let changed = mine.lacks(&self.replica(session.node, partition).data).count()
                + theirs.lacks(&self.replica(session.with, partition).data).count();
            let moved = (summary.sent + summary.received) as usize;
            let is_thrifty = moved <= 3 * changed;
            self.journal.check(EXCHANGE_MESSAGES, topic, is_thrifty, || {
                format!("{own} and {other} move {moved} objects, and only {changed} differ")
            });
            if !is_thrifty && let Some(key) = mine.differences(theirs).first() {
                self.tell_history(key);
            }
            for (node, before) in [(session.node, theirs), (session.with, mine)] {
                let data = &self.replica(node, partition).data;
                let lacking = Vec::from_iter(data.lacks(before).cloned());
                self.check_keys(EXCHANGE_COMPLETE, partition, &lacking, || {
                    let count = lacking.len();
                    format!("{own} is done with {other}, and {} lacks {count} keys", name(node))
                });
            }
        }
        self.end(session, partition, Outcome::Equal);
    }

    fn end(&mut self, session: Session, partition: u32, outcome: Outcome) {
        let Session { node, with, resets, thorough, .. } = session;
        if outcome == Outcome::Failed {
            let line =
                format!("{} cannot compare partition {partition} with {}", name(node), name(with));
            self.journal.note(Topic::Partition(partition), line);
        }
        let (own, now) = (&mut self.nodes[node], self.journal.now());
        let ended = Ended { partition, with: NodeIndex(with as u16), resets, thorough, outcome };
        own.schedule.finished(now, ended);
        own.sessions.entry(with).and_modify(|left| *left -= 1);
        own.sessions.retain(|_, left| *left > 0);
        self.wake(node, now);
    }
}
