//! Which partition a node compares with which other replica, and when. Also decides when an
//! unverified copy counts as verified again.
//!
//! Every partition has to be compared with each of its other home replicas, about once a period.
//! So there is one *comparison* for each home partition of this node and each other home replica:
//!
//! ```text
//! comparisons  (7, node 1)  (7, node 2)  (9, node 1)  (9, node 2)
//! next          ─▶ a batch: all that are due with one node, such as 7 and 9 with node 1
//! finished      ─▶ due again after three quarters of a period, or soon if it failed
//! ```
//!
//! - One of the two nodes begins, so that no work is done twice. Both compute which one, from the
//!   partition and the two indexes.
//! - Three quarters of a period leave a quarter for retries. So each comparison is made at least
//!   once a period while both nodes are live.
//! - A comparison with a node that is down stays due, and comes first when that node is back.
//! - Incomplete copies come first, then those that an operator asked for, then the one that is due
//!   longest. A copy is incomplete if it may lack writes that another one has: it is unverified, or
//!   N changes.
//! - An operator's repair covers every write from before the request. So its exchanges are
//!   thorough, and begin after the request.
//!
//! # Verifying a copy
//!
//! This node exchanges an unverified partition with every other home replica, whichever side would
//! begin otherwise. The copy is verified after exchanges with all home replicas that are live, and
//! with at least one:
//!
//! - The other side may be unverified too: it sends what it keeps in exchanges of its own. So a new
//!   cluster, where every copy is unverified, does not deadlock. Its nodes compare empty
//!   partitions, one request for each other node, and are verified.
//! - If no other home replica is live, nothing is verified. A wiped node that is cut off would else
//!   answer that its keys do not exist. This costs a new cluster its reads (not its writes) until a
//!   second home replica is there, which a quorum needs anyway.
//! - A partition without other home replicas (N=1) is verifiable at once: no exchange could repair
//!   it. If it has lost data, the node first waits for an operator to accept that.
//! - An exchange that began before the last loss of data does not count
//!   ([`resets`](Schedule::resets)).
//!
//! # Filling copies
//!
//! While N changes, every copy is [filled](Schedule::fill), verified or not. That ends when it was
//! compared with all other home replicas, so it waits for those that are down.
//!
//! # Several datacenters
//!
//! What is missing in a whole datacenter crosses the wide link once. There the replicas of a
//! partition have an order. The [first](Place::First) one compares its incomplete copy with other
//! datacenters, while the others wait for it. Then they get the data from it, and have hardly
//! anything left to ask elsewhere:
//!
//! ```text
//! other datacenter ──▶ first replica here ──▶ the others here
//! ```
//!
//! No node waits for a replica that is down, or that gets nothing from elsewhere. Until one
//! remote replica has sent its data, no other one is asked, or the same data could come twice.
//!
//! A [receiver](Place::Receiver) in a new datacenter asks for what it lacks. So the replicas that
//! have the data do not send it as well: it answers them once it is complete.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::message::ROOTS_MAX;
use super::partition_tree::RECENT;
use crate::knob;
use crate::ring::{NodeIndex, RingNumber};
use starling_runtime::mutant;
use starling_runtime::time::Instant;

/// Wait after a first failure. It doubles with each further one.
const RETRY_MIN: Duration = Duration::from_millis(250);
/// Longest wait after a failure if a copy may be incomplete.
const RETRY_INCOMPLETE_MAX: Duration = Duration::from_secs(2);

/// After 8 failures in a row, which take about 10 s, nothing waits for a comparison any more.
const FAILURES_MAX: u32 = 8;

/// Why a comparison is made next, the most urgent reason first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// One side may lack writes that the other one has, and they were not compared since: the
    /// partition is unverified here, or is to be filled.
    Incomplete,
    /// An operator asked for it.
    Requested,
    /// It is made once a period.
    Periodic,
}

/// Where the other side of a comparison is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// In this datacenter.
    Near,
    /// In this datacenter. It gets what is missing here from other datacenters before this node
    /// does.
    First,
    /// In another datacenter.
    Far,
    /// In another datacenter, where N rises. It is being filled, and has nothing that is missing
    /// here.
    Receiver,
}

impl Place {
    fn is_far(self) -> bool {
        matches!(self, Place::Far | Place::Receiver)
    }
}

/// One partition, compared again and again with one other home replica.
#[derive(Clone, Debug)]
struct Comparison {
    place: Place,
    reason: Reason,
    /// This node begins the periodic comparisons.
    begins_here: bool,
    due_at: Instant,
    running: bool,
    /// An operator asked for it while it was running. That exchange may miss earlier writes.
    is_requested_again: bool,
    /// Failures in a row.
    failures: u32,
    /// The other side is unverified too, and has sent all that it may send in this exchange.
    is_withheld: bool,
    /// When the first exchange since the last success got no response.
    broken_at: Option<Instant>,
    /// End of the last exchange that succeeded.
    done_at: Option<Instant>,
}

impl Comparison {
    /// True if it may bring what is missing here, and is not hopeless.
    fn is_promising(&self) -> bool {
        self.reason == Reason::Incomplete && (self.running || self.failures < FAILURES_MAX)
    }

    /// Notes that nothing is missing here.
    fn complete(&mut self) {
        if self.reason == Reason::Incomplete {
            self.reason = Reason::Periodic;
        }
    }

    /// True if this node has to begin the next comparison.
    fn is_ours(&self) -> bool {
        self.begins_here || self.reason != Reason::Periodic
    }
}

/// An index of the comparisons that this node has to begin and that do not run. A node has
/// thousands of comparisons, and looks for the next one many times a second.
#[derive(Clone, Debug, Default)]
struct Queues(BTreeMap<(u16, Reason), BTreeSet<(Instant, u32)>>);

impl Queues {
    fn of(comparisons: &BTreeMap<(u32, u16), Comparison>) -> Self {
        let mut queues = Self::default();
        comparisons.iter().for_each(|(key, comparison)| queues.add(*key, comparison));
        queues
    }

    fn add(&mut self, (partition, with): (u32, u16), comparison: &Comparison) {
        if !comparison.running && comparison.is_ours() {
            let queue = self.0.entry((with, comparison.reason)).or_default();
            queue.insert((comparison.due_at, partition));
        }
    }

    /// Removes a comparison. To be called before it changes.
    fn remove(&mut self, (partition, with): (u32, u16), comparison: &Comparison) {
        if let Some(queue) = self.0.get_mut(&(with, comparison.reason)) {
            queue.remove(&(comparison.due_at, partition));
        }
    }

    fn has_incomplete(&self) -> bool {
        self.0.iter().any(|((_, reason), queue)| *reason == Reason::Incomplete && !queue.is_empty())
    }
}

/// Result of an exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Both sides hold the same now.
    Equal,
    /// Both sides hold the same, except for recent writes that were skipped. Compared again soon.
    Partial,
    /// The exchange ended early.
    Failed,
}

/// An exchange that has ended.
#[derive(Clone, Copy, Debug)]
pub struct Ended {
    /// The partition.
    pub partition: u32,
    /// The other side.
    pub with: NodeIndex,
    /// [`Schedule::resets`] when the exchange began.
    pub resets: u64,
    /// True if no recent write was skipped, and everything received is durable.
    pub thorough: bool,
    /// Its result.
    pub outcome: Outcome,
}

/// Partitions to compare with one other replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The other side.
    pub with: NodeIndex,
    /// The exchanges must be thorough: a copy may be incomplete, or an operator has asked for them.
    pub thorough: bool,
    /// At most `ROOTS_MAX` partitions, in the order in which to exchange them.
    pub partitions: Vec<u32>,
}

/// Decides which comparisons to make next.
#[derive(Clone, Debug)]
pub struct Schedule {
    period: Duration,
    /// By partition and index of the other node.
    comparisons: BTreeMap<(u32, u16), Comparison>,
    /// Follows each change of `comparisons`.
    queues: Queues,
    /// True if a comparison is with another datacenter.
    has_far: bool,
    /// All nodes in `comparisons`.
    others: BTreeSet<u16>,
    unverified: BTreeSet<u32>,
    /// The ring in which copies are filled; `None`: N does not change.
    filling: Option<RingNumber>,
    resets: u64,
}

impl Schedule {
    /// Creates an empty schedule.
    pub fn new(period: Duration) -> Self {
        let (comparisons, others) = Default::default();
        Self {
            period,
            comparisons,
            queues: Queues::default(),
            has_far: false,
            others,
            unverified: BTreeSet::new(),
            filling: None,
            resets: 0,
        }
    }

    /// Sets the comparisons of node `me`: the partitions that it holds, each with the other home
    /// replicas and where they are. Comparisons that were there before keep their state. The first
    /// of the new ones are spread over a period.
    pub fn set_partitions(
        &mut self,
        now: Instant,
        me: NodeIndex,
        homes: Vec<(u32, Vec<(NodeIndex, Place)>)>,
    ) {
        let period = self.period;
        let mut comparisons = BTreeMap::new();
        for (partition, others) in homes {
            for (other, place) in others.into_iter().filter(|(other, _)| *other != me) {
                if let Some(known) = self.comparisons.remove(&(partition, other.0)) {
                    comparisons.insert((partition, other.0), Comparison { place, ..known });
                    continue;
                }
                let is_filled = self.filling.is_some() && place != Place::Receiver;
                let is_incomplete = self.unverified.contains(&partition) || is_filled;
                let even = (u32::from(me.0) + u32::from(other.0) + partition).is_multiple_of(2);
                // The factor scatters neighbouring partitions over the period.
                let at = partition.wrapping_mul(0x9e37_79b9).wrapping_add(u32::from(other.0) << 28);
                let share = f64::from(at) / f64::from(u32::MAX);
                let wait =
                    if is_incomplete { Duration::ZERO } else { (period * 3 / 4).mul_f64(share) };
                let comparison = Comparison {
                    place,
                    reason: if is_incomplete { Reason::Incomplete } else { Reason::Periodic },
                    begins_here: (me < other) == even,
                    due_at: now + wait,
                    running: false,
                    is_requested_again: false,
                    failures: 0,
                    is_withheld: false,
                    broken_at: None,
                    done_at: None,
                };
                comparisons.insert((partition, other.0), comparison);
            }
        }
        self.others = comparisons.keys().map(|(_, other)| *other).collect();
        self.has_far = comparisons.values().any(|comparison| comparison.place.is_far());
        self.queues = Queues::of(&comparisons);
        self.comparisons = comparisons;
    }

    /// Sets which partitions are unverified: exactly these. `lost_more`: more data was lost since
    /// the last call, so that earlier exchanges do not count.
    pub fn mark_unverified(&mut self, now: Instant, unverified: &BTreeSet<u32>, lost_more: bool) {
        self.resets += u64::from(lost_more);
        if *unverified == self.unverified && !lost_more {
            return;
        }
        for ((partition, _), comparison) in &mut self.comparisons {
            let is_unverified = unverified.contains(partition);
            let was_unverified = self.unverified.contains(partition);
            if is_unverified && (!was_unverified || lost_more) {
                comparison.reason = Reason::Incomplete;
                comparison.due_at = now;
                comparison.failures = 0;
            } else if was_unverified && !is_unverified && self.filling.is_none() {
                comparison.complete();
            }
        }
        self.queues = Queues::of(&self.comparisons);
        self.unverified.clone_from(unverified);
    }

    /// Number of times after which earlier exchanges do not count: data was lost, or N began to
    /// change. An exchange keeps the number from its beginning, and gives it back in [`Ended`].
    pub fn resets(&self) -> u64 {
        self.resets
    }

    /// Requests a comparison with all other home replicas now, for an operator. `None`: of all
    /// partitions.
    pub fn request(&mut self, now: Instant, partition: Option<u32>) {
        for ((number, _), comparison) in &mut self.comparisons {
            if partition.is_some_and(|requested| requested != *number) {
                continue;
            }
            comparison.due_at = comparison.due_at.min(now);
            comparison.reason = comparison.reason.min(Reason::Requested);
            comparison.is_requested_again = comparison.running;
        }
        self.queues = Queues::of(&self.comparisons);
    }

    /// Begins to fill the copies in `ring`, in which N changes: each is compared with all others,
    /// whenever that was last done. `None`: N does not change.
    pub fn fill(&mut self, now: Instant, ring: Option<RingNumber>) {
        if self.filling == ring {
            return;
        }
        self.filling = ring;
        self.resets += u64::from(ring.is_some());
        for ((partition, _), comparison) in &mut self.comparisons {
            if ring.is_some() && comparison.place != Place::Receiver {
                comparison.reason = Reason::Incomplete;
                comparison.due_at = comparison.due_at.min(now);
            } else if !self.unverified.contains(partition) {
                comparison.complete();
            }
        }
        self.queues = Queues::of(&self.comparisons);
    }

    /// True if every copy of `homes` was filled in `ring`. `homes` as in
    /// [`set_partitions`](Self::set_partitions).
    pub fn is_filled(
        &self,
        ring: RingNumber,
        me: NodeIndex,
        homes: &[(u32, Vec<(NodeIndex, Place)>)],
    ) -> bool {
        let is_done = |partition: u32, other: &NodeIndex| {
            let comparison = self.comparisons.get(&(partition, other.0));
            comparison.is_some_and(|comparison| comparison.reason != Reason::Incomplete)
        };
        let mut others = homes.iter().flat_map(|(partition, others)| {
            let others = others.iter().map(|(other, _)| other).filter(|other| **other != me);
            others.map(|other| is_done(*partition, other))
        });
        self.filling == Some(ring) && others.all(|is_done| is_done)
    }

    /// Returns the most urgent partitions to compare now; `None`: nothing is due. `is_ready`: true
    /// for nodes that are live and have time.
    pub fn next(&mut self, now: Instant, is_ready: impl Fn(NodeIndex) -> bool) -> Option<Batch> {
        let waiting = self.waiting(&is_ready);
        let (comparisons, waiting) = (&self.comparisons, &waiting);
        let due = self.queues.0.iter().map(|(&(with, reason), queue)| {
            let is_free = move |(_, partition): &(Instant, u32)| {
                let waits = reason == Reason::Incomplete
                    && waiting.contains(partition)
                    && comparisons.get(&(*partition, with)).is_some_and(|c| c.place.is_far());
                !waits
            };
            (with, reason, queue.range(..=(now, u32::MAX)).copied().filter(is_free))
        });
        let firsts =
            due.clone().filter_map(|(with, reason, mut due)| Some((reason, due.next()?, with)));
        let (reason, _, with) = firsts.filter(|(.., with)| is_ready(NodeIndex(*with))).min()?;
        let mut thorough = reason != Reason::Periodic;
        if reason == Reason::Requested && mutant("requested-repair-skips-recent-writes") {
            thorough = false;
        }

        let alike = due.filter(|(other, why, _)| *other == with && *why == reason);
        let mut partitions: Vec<u32> =
            alike.flat_map(|(.., due)| due).map(|(_, partition)| partition).collect();
        partitions.sort_unstable();
        partitions.truncate(knob::PARTITIONS.or(ROOTS_MAX));
        for key in partitions.iter().map(|partition| (*partition, with)) {
            if let Some(comparison) = self.comparisons.get_mut(&key) {
                self.queues.remove(key, comparison);
                comparison.running = true;
            }
        }
        // With each node the exchanges start at another partition. So after the loss of a disk each
        // node sends a different part, and most of the rest is equal by the time it is compared.
        let place = self.others.iter().position(|other| *other == with).unwrap_or(0);
        let start = partitions.len() * place / self.others.len();
        partitions.rotate_left(start);
        Some(Batch { with: NodeIndex(with), thorough, partitions })
    }

    /// The partitions that are not compared with another datacenter now, if they are incomplete.
    /// They get from this one what they can, or are being compared elsewhere.
    fn waiting(&self, is_ready: impl Fn(NodeIndex) -> bool) -> BTreeSet<u32> {
        if !self.has_far || !self.queues.has_incomplete() {
            return BTreeSet::new();
        }
        let running = self.comparisons.iter().filter(|(_, comparison)| comparison.running);
        let busy: BTreeSet<u16> = running.map(|((_, with), _)| *with).collect();
        let is_open = |partition: u32, with: u16, comparison: &Comparison| {
            let is_live = busy.contains(&with) || is_ready(NodeIndex(with));
            match comparison.place {
                Place::Near => is_live && comparison.is_promising() && !comparison.is_withheld,
                // It says itself when there is no sense in waiting.
                Place::First => is_live && comparison.reason == Reason::Incomplete,
                Place::Far | Place::Receiver => comparison.running && !self.has_got_most(partition),
            }
        };
        let open = self.comparisons.iter().filter(|((at, with), open)| is_open(*at, *with, open));
        open.map(|((partition, _), _)| *partition).collect()
    }

    /// True if this unverified copy has the data of another datacenter. Further remote replicas
    /// seldom have more, so they are asked at once.
    fn has_got_most(&self, partition: u32) -> bool {
        let is_source = |comparison: &Comparison| {
            matches!(comparison.place, Place::First | Place::Far)
                && comparison.reason != Reason::Incomplete
        };
        self.unverified.contains(&partition)
            && self.comparisons_of(partition).any(|(_, comparison)| is_source(comparison))
    }

    /// True if the node `with` is to complete its copy of `partition` before it is compared with
    /// this one.
    pub fn waits_for(&self, partition: u32, with: NodeIndex) -> bool {
        let comparison = self.comparisons.get(&(partition, with.0));
        comparison.is_some_and(|comparison| match comparison.place {
            Place::First => comparison.reason == Reason::Incomplete,
            Place::Receiver => true,
            Place::Near | Place::Far => false,
        })
    }

    /// True while this node gets what it lacks of `partition` from other datacenters, or does not
    /// know yet that it will.
    pub fn gets_from_far(&self, partition: u32) -> bool {
        let is_known = self.comparisons_of(partition).next().is_some();
        let mut comparisons = self.comparisons_of(partition);
        !is_known || comparisons.any(|(_, c)| c.place == Place::Far && c.is_promising())
    }

    /// Notes that `with` holds keys of `partition` back until its own exchange. That one may wait
    /// for this node to get the data of other datacenters, so this node must not wait in turn.
    pub fn note_withheld(&mut self, partition: u32, with: NodeIndex) {
        if let Some(comparison) = self.comparisons.get_mut(&(partition, with.0)) {
            comparison.is_withheld = !mutant("unverified-copies-wait-for-each-other");
        }
    }

    /// Notes that a request of the exchange of `partition` got no response from `with`.
    pub fn note_broken(&mut self, now: Instant, partition: u32, with: NodeIndex) {
        if let Some(comparison) = self.comparisons.get_mut(&(partition, with.0)) {
            comparison.broken_at.get_or_insert(now);
        }
    }

    /// The other side of each such exchange that has not succeeded since, and when it broke.
    pub fn broken(&self) -> impl Iterator<Item = (NodeIndex, Instant)> + '_ {
        let ours = self.comparisons.iter().filter(|(_, comparison)| comparison.is_ours());
        ours.filter_map(|((_, with), comparison)| Some((NodeIndex(*with), comparison.broken_at?)))
    }

    /// Records the end of an exchange.
    pub fn finished(&mut self, now: Instant, ended: Ended) {
        let key = (ended.partition, ended.with.0);
        let Some(mut comparison) = self.comparisons.get(&key).cloned() else { return };
        self.queues.remove(key, &comparison);
        self.reschedule(&mut comparison, now, ended);
        self.queues.add(key, &comparison);
        self.comparisons.insert(key, comparison);
    }

    fn reschedule(&self, comparison: &mut Comparison, now: Instant, ended: Ended) {
        comparison.running = false;
        let is_requested_again = std::mem::take(&mut comparison.is_requested_again);
        let pause = match ended.outcome {
            Outcome::Equal if mutant("repair-period-is-tripled") => self.period * 9 / 4,
            Outcome::Equal => self.period * 3 / 4,
            Outcome::Partial => (self.period * 3 / 4).min(RECENT * 2),
            Outcome::Failed => {
                let longest = match comparison.reason {
                    Reason::Incomplete => RETRY_INCOMPLETE_MAX,
                    Reason::Periodic | Reason::Requested => (self.period / 8).max(RETRY_MIN),
                };
                comparison.due_at =
                    now + (RETRY_MIN * (1 << comparison.failures.min(8))).min(longest);
                comparison.failures += 1;
                return;
            }
        };
        comparison.failures = 0;
        comparison.is_withheld = false;
        comparison.broken_at = None;
        comparison.done_at = Some(now);
        let completes = ended.thorough && ended.resets == self.resets;
        if comparison.reason == Reason::Incomplete && !completes {
            // The exchange began before the copy was incomplete, or skipped recent writes.
            comparison.due_at = now + RETRY_MIN;
            return;
        }
        if is_requested_again {
            comparison.reason = Reason::Requested;
            comparison.due_at = now;
            return;
        }
        comparison.reason = Reason::Periodic;
        comparison.due_at = now + pause;
    }

    /// True if `partition` has no other home replica.
    pub fn is_sole_copy(&self, partition: u32) -> bool {
        self.comparisons_of(partition).next().is_none()
    }

    /// Unverified partitions that count as verified now, given which nodes are live.
    pub fn verifiable(&self, is_live: impl Fn(NodeIndex) -> bool) -> Vec<u32> {
        let is_verifiable = |partition: &u32| {
            let is_open = |comparison: &Comparison| comparison.reason == Reason::Incomplete;
            let has_others = !self.is_sole_copy(*partition);
            let has_exchanged =
                self.comparisons_of(*partition).any(|(_, comparison)| !is_open(comparison));
            let must_wait = self
                .comparisons_of(*partition)
                .any(|(with, comparison)| is_open(comparison) && is_live(with));
            !has_others || (has_exchanged && (!must_wait || mutant("one-exchange-verifies-a-copy")))
        };
        self.unverified.iter().copied().filter(is_verifiable).collect()
    }

    /// End of the last successful exchange of `partition` with each other home replica; `None`:
    /// there was none since the start.
    pub fn done_at(
        &self,
        partition: u32,
    ) -> impl Iterator<Item = (NodeIndex, Option<Instant>)> + '_ {
        self.comparisons_of(partition).map(|(with, comparison)| (with, comparison.done_at))
    }

    fn comparisons_of(&self, partition: u32) -> impl Iterator<Item = (NodeIndex, &Comparison)> {
        let comparisons = self.comparisons.range((partition, 0)..=(partition, u16::MAX));
        comparisons.map(|((_, with), comparison)| (NodeIndex(*with), comparison))
    }

    /// True while a partition that is incomplete or was requested is being compared, or still has
    /// to be with a live node. Periodic comparisons do not count, since they may never pause.
    pub fn is_busy(&self, is_live: impl Fn(NodeIndex) -> bool) -> bool {
        self.comparisons.iter().any(|((_, with), comparison)| {
            if comparison.reason == Reason::Periodic {
                return comparison.running && mutant("repair-waits-for-periodic-work");
            }
            comparison.running || is_live(NodeIndex(*with))
        })
    }

    /// Number of comparisons that this node begins: first those that are done and not due again,
    /// then all.
    pub fn progress(&self, now: Instant) -> (usize, usize) {
        let ours = self.comparisons.values().filter(|comparison| comparison.is_ours());
        let is_done =
            |comparison: &&Comparison| comparison.done_at.is_some() && comparison.due_at > now;
        (ours.clone().filter(is_done).count(), ours.count())
    }

    /// Time at which the next comparison is due, whether or not its other side is live.
    pub fn due_at(&self) -> Option<Instant> {
        self.queues.0.values().filter_map(BTreeSet::first).map(|(due_at, _)| *due_at).min()
    }
}
