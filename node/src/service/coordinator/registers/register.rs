//! Runs a command on a [register](crate::domain::register).
//!
//! ```text
//! read        any node asks a majority. If their copies agree, that is the response.    round
//! all else    goes to the key's proposer: its first home replica that responds.       forward
//!             That one queues the commands of a key, and proposes them together.     proposer
//! ```
//!
//! Any node may propose, so a wrong choice costs time alone. A command goes to a second proposer
//! only if the first has certainly not run it, or if it cannot take effect twice.

mod forward;
mod proposer;
mod round;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::{StreamExt, stream};

use crate::domain::clocks::MajorityTime;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::quorum::{Level, ReadAnswer};
use crate::domain::refusal::Refusal;
use crate::domain::register::command::{Action, Command, Outcome, has_expired};
use crate::domain::register::tally::majorities;
use crate::domain::ring::NodeIndex;
use crate::rpc::message::RequestHead;
use crate::rpc::message::register::{Moment, Propose};
use crate::runtime::sync::lock;
use crate::runtime::time::{self, Instant};
use crate::runtime::{mutant, rare};
use crate::service::cluster::Electorate;
use crate::service::coordinator::Coordinator;

/// Time for which a proposer that was slow gets no commands.
const SLOW_FOR: Duration = Duration::from_secs(2);

/// The registers that one listing reads at once.
const READS_MAX: usize = 64;

/// The expired registers whose tombstones are written at once. They share syncs, as the writes of
/// clients do.
const EXPIRIES_MAX: usize = 128;

/// The state of this node as a proposer.
#[derive(Default)]
pub(in crate::service::coordinator) struct Proposing {
    queues: proposer::Queues,
    leads: proposer::Leads,
    /// What each acceptor has told of itself last.
    moments: Mutex<BTreeMap<NodeIndex, Moment>>,
    /// Proposers that are passed over, and until when.
    slow: Mutex<BTreeMap<NodeIndex, Instant>>,
    /// When each node was last pinged because a command waits for it.
    pinged: Mutex<BTreeMap<NodeIndex, Instant>>,
    /// The highest floor that this node has brought to the majorities, and when.
    raised: Mutex<Option<(u64, Instant)>>,
}

impl Proposing {
    /// The number of registers that have a queue of commands.
    pub(in crate::service::coordinator) fn queued_keys(&self) -> usize {
        self.queues.lock().map_or(0, |queues| queues.len())
    }
}

impl Proposing {
    /// Notes that the majorities have `floor` now. Returns since when they are known to have it.
    pub(in crate::service::coordinator) fn in_force_since(&self, floor: u64) -> Instant {
        let mut raised = lock(&self.raised);
        raised.take_if(|(known, _)| *known < floor);
        raised.get_or_insert((floor, time::now())).1
    }
}

/// True if a proposer has kept a command for `timeout` and not decided it. One that decides late
/// keeps its keys: a second proposer would compete with it, and make both slow from then on.
fn is_slow(outcome: &Outcome, took: Duration, timeout: Duration) -> bool {
    let is_undecided = matches!(outcome, Outcome::Unavailable | Outcome::Unknown);
    took >= timeout && (is_undecided || mutant("busy-proposer-is-passed-over"))
}

impl Coordinator {
    /// Runs `command` on the register `key`, by the deadline of `head`.
    pub(crate) async fn run_command(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        command: Command,
    ) -> Outcome {
        self.run_with_ttl(head, key, command, None).await
    }

    /// Runs a command whose expiry is `ttl` from now. The proposer counts it again, by the clocks
    /// of the replicas.
    pub(crate) async fn run_with_ttl(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        command: Command,
        ttl: Option<Duration>,
    ) -> Outcome {
        let is_read = command.action == Action::Read;
        if is_read { &self.metrics.reads } else { &self.metrics.writes }.increment();
        self.hot_keys.note(key, is_read);
        let outcome = self.decide(head, key, command, ttl).await;
        if matches!(outcome, Outcome::Unavailable | Outcome::Unknown) {
            self.metrics.quorum_unmet.increment();
        }
        outcome
    }

    /// The votes that a command needs, for people.
    pub(crate) fn majority(&self) -> u8 {
        let view = self.cluster.view();
        let needs = majorities(view.ring().record(), view.datacenter());
        needs.iter().map(|need| need.required).max().unwrap_or(1)
    }

    async fn decide(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        command: Command,
        ttl: Option<Duration>,
    ) -> Outcome {
        let give_up_at = (time::now() + self.timeouts.unreachable).min(head.deadline);
        if command.action == Action::Read {
            let read = self.round(head, key, None).await;
            match read {
                Ok(won) if !self.may_have_expired(key, &won.state) => {
                    return Outcome::Read(won.state);
                }
                Ok(_) if mutant("expiry-of-a-register-is-not-written") => {
                    return Outcome::Read(Arc::default());
                }
                Err(round::Lost::NoMajority) if time::now() >= give_up_at => {
                    return Outcome::Unavailable;
                }
                Ok(_) | Err(_) => event::RegisterUnsettled { key: key.token() }.note(),
            }
        }
        let ttl_ms = ttl.map(|ttl| ttl.as_millis() as u64);
        Box::pin(self.route(head, &Propose { key: key.clone(), command, ttl_ms }, give_up_at)).await
    }

    /// The time at the replicas of the register `key`; `None`: too few of their clocks are known.
    pub(crate) fn register_time(&self, key: &Key) -> Option<MajorityTime> {
        if mutant("expiry-goes-by-the-own-clock") || mutant("expiry-of-a-register-is-not-written") {
            return Some(MajorityTime::of_one(time::wall_clock_ms()));
        }
        self.cluster.majority_time(key, Electorate::Global)
    }

    /// True unless a majority of the clocks say that the value of `register` has time left.
    fn may_have_expired(&self, key: &Key, register: &Object) -> bool {
        let is_over = |time: MajorityTime| has_expired(register, time.latest_ms.max(time.now_ms));
        register.expires() && self.register_time(key).is_none_or(is_over)
    }

    /// Sends `request` to one proposer after the other. None is tried after `give_up_at`, plus the
    /// time that the links add to the wait for a silent one.
    async fn route(
        self: &Arc<Self>,
        head: RequestHead,
        request: &Propose,
        give_up_at: Instant,
    ) -> Outcome {
        let (proposers, timeout) = self.proposers(&request.key);
        let mut links = timeout.saturating_sub(self.timeouts.slow_ack);
        if mutant("remote-proposer-has-no-successor") {
            links = Duration::ZERO;
        }
        let give_up_at = (give_up_at + links).min(head.deadline);
        let mut is_unknown = false;
        for proposer in proposers {
            let began = time::now();
            let outcome = self.propose_at(proposer, (head, timeout), request).await;
            if let Some(node) = proposer
                && is_slow(&outcome, time::now().since(began), timeout)
            {
                event::ProposerSlow { key: request.key.token() }.note();
                lock(&self.proposing.slow).insert(node, time::now() + SLOW_FOR);
            }
            match outcome {
                // This may be the work of the command itself at another proposer.
                Outcome::Unmet(_) if is_unknown && !mutant("lost-command-gets-412") => break,
                Outcome::Read(_) | Outcome::Written(_) | Outcome::Unmet(_) => return outcome,
                Outcome::Unknown => is_unknown = request.command.action != Action::Read,
                Outcome::Unavailable => {}
            }
            if is_unknown && !request.command.is_repeatable() || time::now() >= give_up_at {
                break;
            }
        }
        if is_unknown && !mutant("lost-command-gets-412") {
            Outcome::Unknown
        } else {
            Outcome::Unavailable
        }
    }

    /// The proposers of `key`, in their order; `None` is this node. And the time after which
    /// one is slow.
    fn proposers(&self, key: &Key) -> (Vec<Option<NodeIndex>>, Duration) {
        let (view, now) = (self.cluster.view(), time::now());
        let homes = view.homes(view.partition_of(key));
        let nodes = homes.iter().map(|home| home.node);
        let slow = lock(&self.proposing.slow);
        let responds = |node: &NodeIndex| {
            // Only evidence that competing proposers cannot cause: they make each other slow.
            let is_sick = view.gathers_slowly(*node);
            let is_over = |until: &Instant| *until <= now && !mutant("slow-proposer-stays-slow");
            view.is_live(*node) && !is_sick && slow.get(node).is_none_or(is_over)
        };
        let is_rival = rare::path(event::RareRivalProposer::NAME) || mutant("all-nodes-propose");
        let is_other = |node: &NodeIndex| Some(*node) != view.me() && !is_rival;
        let proposers: Vec<_> =
            nodes.take_while(is_other).filter(responds).map(Some).chain([None]).collect();
        if proposers.len() == 1 {
            return (proposers, Duration::ZERO);
        }
        (proposers, self.proposer_timeout(&view, key))
    }

    /// Reads the register `key`, for a listing, a restore or an operator.
    pub(crate) async fn read_register(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
    ) -> Result<Arc<Object>, Refusal> {
        match self.decide(head, key, Command::READ, None).await {
            Outcome::Read(object) => Ok(object),
            Outcome::Written(_) | Outcome::Unmet(_) | Outcome::Unavailable | Outcome::Unknown => {
                Err(self.no_majority())
            }
        }
    }

    pub(in crate::service::coordinator) fn no_majority(&self) -> Refusal {
        Refusal::QuorumUnmet { required: self.majority(), received: 0, hinted: 0 }
    }

    /// The head and the level with which a listing of `bucket` finds its keys. Registers need the
    /// other half of the time for their reads.
    pub(crate) fn finding(
        &self,
        bucket: &str,
        head: RequestHead,
        level: Level,
    ) -> (RequestHead, Level) {
        if !self.replica.is_linearizable(bucket) {
            return (head, level);
        }
        let deadline = time::now() + head.deadline.since(time::now()) / 2;
        (RequestHead { deadline, ..head }, Level::Global)
    }

    /// Replaces each register of a page by a read of it. Pages may hold proposals that lost.
    ///
    /// The page is cut before a register that cannot be read. Then this returns its last key.
    pub(crate) async fn confirm_registers(
        self: &Arc<Self>,
        head: RequestHead,
        entries: &mut Vec<(Key, ReadAnswer)>,
    ) -> Result<Option<Key>, Refusal> {
        if !self.replica.has_registers() || mutant("listing-shows-unchosen-proposals") {
            return Ok(None);
        }
        let places = (0..).zip(entries.iter().map(|(key, _)| key));
        let registers = places.filter(|(_, key)| self.replica.is_linearizable(key.bucket()));
        let registers: Vec<(usize, Key)> = registers.map(|(at, key)| (at, key.clone())).collect();
        let read =
            |(at, key): (usize, Key)| async move { (at, self.read_register(head, &key).await) };
        let mut reads = stream::iter(registers).map(read).buffered(READS_MAX);
        while let Some((at, read)) = reads.next().await {
            match read {
                Ok(object) => entries[at].1.object = Some(object),
                Err(refusal) => {
                    entries.truncate(at);
                    return entries.last().map(|(key, _)| Some(key.clone())).ok_or(refusal);
                }
            }
        }
        Ok(None)
    }

    /// Writes the tombstones of expired `keys`, so that they can be collected.
    pub(in crate::service) async fn expire(self: &Arc<Self>, keys: impl IntoIterator<Item = Key>) {
        let read = |key: Key| async move {
            let deadline = time::now() + self.timeouts.copies;
            let head = RequestHead { request_id: key.token().0, deadline };
            self.read_register(head, &key).await
        };
        let mut reads = stream::iter(keys).map(read).buffer_unordered(EXPIRIES_MAX);
        while let Some(read) = reads.next().await {
            if read.is_err() {
                // The next search finds the others again.
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proposer_is_passed_over_only_if_the_wait_for_it_was_long_and_in_vain() {
        for (outcome, took_ms, expected) in [
            (Outcome::Unknown, 300, true),
            (Outcome::Unavailable, 300, true),
            (Outcome::Unavailable, 299, false),
            (Outcome::Read(Arc::default()), 3_000, false),
        ] {
            let [took, timeout] = [took_ms, 300].map(Duration::from_millis);
            assert_eq!(is_slow(&outcome, took, timeout), expected, "{outcome:?} after {took:?}");
        }
    }
}
