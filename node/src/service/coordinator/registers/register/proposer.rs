//! The proposer: one task for each busy key, which proposes all waiting commands together.
//!
//! A proposer whose proposal was chosen *leads* the key: its next one needs no prepare. It keeps
//! only the name of that proposal, and takes the value from its own copy.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use lru::LruCache;
use tokio::sync::oneshot;

use super::round::{Lost, Won};
use super::{Coordinator, lock};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::knob;
use crate::domain::object::Object;
use crate::domain::register::command::{self, Attempt, Command, Fate, Outcome};
use crate::domain::register::{Ballot, Proposal};
use crate::rpc::message::RequestHead;
use crate::rpc::message::register::Propose;
use crate::runtime::{mutant, task, time};
use crate::service::cluster::Electorate;
use crate::service::coordinator::kv::forward::ID_STEP;

/// The most commands that wait for one key.
const QUEUE_MAX: usize = 4096;
/// The most keys that this node leads. Each takes about 100 bytes.
const LEADS_MAX: usize = 1 << 18;
/// The bounds of the time that a backoff counts in: that of the attempt before it.
const BACKOFF_UNIT: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(250)];

/// The commands that wait, for each key that has a task.
pub(super) type Queues = Mutex<BTreeMap<Key, Vec<Waiting>>>;

/// The last proposal of each ballot that may go on, and the fence of the ring that chose it.
pub(super) struct Leads(Mutex<LruCache<Proposal, u32>>);

impl Default for Leads {
    fn default() -> Self {
        Self(Mutex::new(LruCache::unbounded()))
    }
}

impl Leads {
    /// Beyond `most` leads, forgets the one that was used longest ago. Its ballot does not tell
    /// that: ballots can be ahead of the clocks.
    fn keep(&self, proposal: Proposal, fence: u32, most: usize) {
        let mut leads = lock(&self.0);
        leads.put(proposal, fence);
        if leads.len() > most {
            leads.pop_lru();
        }
    }

    fn take(&self, proposal: &Proposal) -> Option<u32> {
        lock(&self.0).pop(proposal)
    }
}

/// A command, and who waits for it.
pub(super) struct Waiting {
    head: RequestHead,
    command: Command,
    ttl_ms: Option<u64>,
    respond: oneshot::Sender<Outcome>,
}

/// Commands that are proposed together.
struct Batch {
    /// `None`: it has its response.
    commands: Vec<Option<Waiting>>,
    /// The proposals with writes that got no majority.
    attempts: Vec<Attempt>,
    /// The highest round that an acceptor has named.
    round: u64,
}

impl Batch {
    /// True if it writes a value with an expiry.
    fn expires(&self) -> bool {
        self.commands.iter().flatten().any(|waiting| waiting.command.action.expires())
    }

    /// Lets each TTL count from `from_ms`.
    fn count_ttls(&mut self, from_ms: u64) {
        for Waiting { command, ttl_ms, .. } in self.commands.iter_mut().flatten() {
            if let Some(ttl_ms) = *ttl_ms {
                command.action.move_expiry(from_ms.saturating_add(ttl_ms));
            }
        }
    }

    /// Fails the commands that `is_over` selects. It is told whether a command may have written.
    fn give_up(&mut self, is_over: impl Fn(&Waiting, bool) -> bool) {
        for (place, command) in self.commands.iter_mut().enumerate() {
            let is_unknown = self.attempts.iter().any(|attempt| attempt.has_written(place));
            if let Some(over) = command.take_if(|waiting| is_over(waiting, is_unknown)) {
                let outcome = if is_unknown { Outcome::Unknown } else { Outcome::Unavailable };
                // An error says that the client has gone.
                over.respond.send(outcome).ok();
            }
        }
    }
}

impl Coordinator {
    /// Runs a command with this node as the proposer.
    pub(super) async fn propose(
        self: &Arc<Self>,
        head: RequestHead,
        Propose { key, command, ttl_ms }: Propose,
    ) -> Outcome {
        let (respond, response) = oneshot::channel();
        let waiting = Waiting { head, command, ttl_ms, respond };
        {
            let mut queues = lock(&self.proposing.queues);
            match queues.get_mut(&key) {
                Some(queue) if queue.len() >= QUEUE_MAX => return Outcome::Unavailable,
                Some(queue) => queue.push(waiting),
                None => {
                    queues.insert(key.clone(), vec![waiting]);
                    task::spawn(self.clone().drain(key));
                }
            }
        }
        let outcome = time::timeout_at(head.deadline, response).await;
        outcome.ok().and_then(Result::ok).unwrap_or(Outcome::Unknown)
    }

    async fn drain(self: Arc<Self>, key: Key) {
        loop {
            let commands = {
                let mut queues = lock(&self.proposing.queues);
                let take = |queue: &mut Vec<Waiting>| match queue.len() {
                    9.. if mutant("long-queue-is-proposed-one-by-one") => vec![queue.remove(0)],
                    _ => std::mem::take(queue),
                };
                let commands = queues.get_mut(&key).map(take).unwrap_or_default();
                if commands.is_empty() {
                    queues.remove(&key);
                    return;
                }
                commands.into_iter().map(Some).collect()
            };
            self.settle(&key, Batch { commands, attempts: Vec::new(), round: 0 }).await;
        }
    }

    /// Proposes `batch` until each of its commands has a response.
    async fn settle(self: &Arc<Self>, key: &Key, mut batch: Batch) {
        let (mut refusals, mut give_up_at) = (0, time::now() + self.timeouts.unreachable);
        loop {
            let began = time::now();
            batch.give_up(|waiting, _| {
                waiting.head.deadline <= began || waiting.respond.is_closed()
            });
            let heads = batch.commands.iter().flatten().map(|waiting| waiting.head);
            let Some(head) = heads.max_by_key(|head| head.deadline) else { return };
            match self.attempt_batch(head, key, &mut batch).await {
                Ok(()) => return,
                Err(Lost::Refused(round)) => {
                    event::BallotRefused { key: key.token(), refusals }.note();
                    self.metrics.ballots_refused.increment();
                    batch.round = batch.round.max(round);
                    let unit = time::now().since(began).clamp(BACKOFF_UNIT[0], BACKOFF_UNIT[1]);
                    // The first refusal may come from a proposer that is long gone.
                    let most = unit * 2 * refusals.min(4);
                    time::sleep(most / 256 * (self.ballot_id() >> 56) as u32).await;
                    (refusals, give_up_at) =
                        (refusals + 1, time::now() + self.timeouts.unreachable);
                }
                Err(Lost::NoMajority) if time::now() + self.timeouts.retry_pause >= give_up_at => {
                    batch.give_up(|_, _| true);
                }
                Err(Lost::NoMajority) => time::sleep(self.timeouts.retry_pause).await,
            }
        }
    }

    /// One proposal, after a prepare unless this node leads the key.
    async fn attempt_batch(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        batch: &mut Batch,
    ) -> Result<(), Lost> {
        let own = self.replica.read(key).await.ok().and_then(|copy| copy.into_unchecked());
        let own = own.unwrap_or_default();
        // The votes of a prepare bring clocks that are newer than the commands.
        let lacks_clocks = self.may_have_expired(key, &own)
            || batch.expires() && self.register_time(key).is_none();
        let (base, proposal) = if self.take_lead(key, &own) && !lacks_clocks {
            let last = own.register().accepted;
            (own, Proposal { number: last.number + 1, ..last })
        } else {
            let seen = batch.round.max(own.register().promised.round).max(self.replica.floor());
            // ETags follow the ballots, and never fall again.
            let now_ms = self.cluster.learn_time(key, head.deadline).await.now_ms;
            let ballot = Ballot::above(seen, now_ms, self.ballot_id());
            batch.round = ballot.round;
            let promise = Arc::new(Object::promise(ballot));
            (self.round(head, key, Some(&promise)).await?.state, Proposal { ballot, number: 0 })
        };
        let mut now_ms = time::wall_clock_ms();
        if base.expires() || batch.expires() {
            self.cluster.await_clocks(key, Electorate::Global, head.deadline).await;
            let time = self.register_time(key).ok_or(Lost::NoMajority)?;
            let is_own = mutant("ttl-counts-from-a-slow-clock");
            batch.count_ttls(if is_own { now_ms } else { time.latest_ms });
            now_ms = time.certain_ms;
        }
        let (offer, outcomes) = prepare_offer(key, &base, proposal, batch, now_ms);
        let Won { fence, .. } = self.round(head, key, Some(&offer)).await?;
        self.proposing.leads.keep(offer.register().accepted, fence, knob::SHORTCUTS.or(LEADS_MAX));
        for (waiting, outcome) in batch.commands.drain(..).zip(outcomes) {
            // An error says that the client has gone.
            waiting.zip(outcome).map(|(waiting, outcome)| waiting.respond.send(outcome).ok());
        }
        Ok(())
    }

    /// True if `own` is this node's last proposal, and its ballot may go on. That is true once.
    fn take_lead(&self, key: &Key, own: &Object) -> bool {
        let register = own.register();
        let fence = self.proposing.leads.take(&register.accepted);
        fence == Some(self.cluster.view().ring().record().fence())
            && register.promised == register.accepted.ballot
            && register.promised.round > self.replica.floor()
            // A prepare that fails leaves no doubt about the outcome.
            && self.has_lease(key, register.promised)
    }

    fn ballot_id(&self) -> u64 {
        self.write_ids.fetch_add(ID_STEP, Ordering::Relaxed)
    }
}

/// Returns what to propose on top of `base`, and the outcomes once that is chosen.
fn prepare_offer(
    key: &Key,
    base: &Arc<Object>,
    proposal: Proposal,
    batch: &mut Batch,
    now_ms: u64,
) -> (Arc<Object>, Vec<Option<Outcome>>) {
    match command::fate(base, &batch.attempts) {
        Fate::Applied(attempt) => {
            event::OwnWriteFound { key: key.token() }.note();
            return (Arc::new(base.proposed(proposal)), attempt.outcomes.clone());
        }
        Fate::Forgotten => {
            event::OwnWriteForgotten { key: key.token() }.note();
            batch.give_up(|_, may_have_written| may_have_written);
            batch.attempts.clear();
        }
        Fate::Lost => {}
    }
    let commands = batch.commands.iter().map(|waiting| Some(&waiting.as_ref()?.command));
    let (offer, attempt) = command::apply(base, proposal, commands, now_ms);
    if attempt.writer.is_some() {
        batch.attempts.push(attempt.clone());
    } else if proposal.number > 0 {
        // The acceptors confirm what they have, and need not sync.
        return (base.clone(), attempt.outcomes);
    }
    (Arc::new(offer), attempt.outcomes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::domain::register::command::{Action, Condition};

    #[test]
    fn unused_leads_make_room_however_high_their_ballots_are() {
        let leads = Leads::default();
        let proposal = |round| Proposal { ballot: Ballot { round, id: 1 }, number: 0 };
        for round in [900, 1, 2] {
            leads.keep(proposal(round), 7, 2);
        }
        assert_eq!(leads.take(&proposal(900)), None);
        assert_eq!(leads.take(&proposal(1)), Some(7));
        assert_eq!(leads.take(&proposal(2)), Some(7));
        assert_eq!(leads.take(&proposal(2)), None);
    }

    #[test]
    fn a_write_is_never_proposed_twice_however_many_others_build_on_it() {
        let key = Key::new("cas", "k").unwrap();
        let put =
            Command { condition: Condition::default(), action: Action::Put("1".into(), None) };
        let proposal = |round| Proposal { ballot: Ballot { round, id: round }, number: 0 };
        for (others, is_known) in [(0, true), (3, true), (4, false)] {
            let (respond, mut response) = oneshot::channel();
            let head = RequestHead { request_id: 1, deadline: time::now() };
            let commands =
                vec![Some(Waiting { head, command: put.clone(), ttl_ms: None, respond })];
            let mut batch = Batch { commands, attempts: Vec::new(), round: 0 };
            let (mut base, first) =
                prepare_offer(&key, &Arc::default(), proposal(1), &mut batch, 0);
            for round in 2..2 + others {
                base = command::apply(&base, proposal(round), [Some(&put)].into_iter(), 0).0.into();
            }
            let (offer, outcomes) = prepare_offer(&key, &base, proposal(9), &mut batch, 0);
            assert_eq!(offer.version(), base.version());
            assert_eq!(outcomes, if is_known { first } else { vec![None] });
            assert_eq!(response.try_recv().ok(), (!is_known).then_some(Outcome::Unknown));
        }
    }
}
