//! What each context token of a key covers, as far as clients can tell.
//!
//! The store hands out opaque tokens. This much of their meaning is its contract
//! (node/docs/consistency.md), and no code of the node is used here:
//!
//! - An *attempt* is a PUT or DELETE request that may have been executed. It makes at most one
//!   write.
//! - A write replaces what the token in its request covers, and nothing else. A PUT without a token
//!   replaces the deletes that its coordinator knows.
//! - A replica that knows a write also knows what that write replaced. If it knows a write and does
//!   not show it, it knows another write that replaced it. Each such chain ends in a write that is
//!   shown. So this holds, and the whole oracle rests on it:
//!
//! ```text
//! what a reply knows  =  the writes shown, and what their requests' tokens covered
//! ```
//!
//! - The token of an acked write covers that write and what its request's token covered.
//! - A write that replaces all that is there ([`Asked::reads`](crate::evidence::Asked::reads))
//!   takes the token of a read that its node does first. The token surely covers
//!   each write that was acked before and that the read cannot miss ([`meeting`]), but no
//!   delete that a node has collected. It may cover whatever began before the request ended; a
//!   request without an answer never ended.
//! - A write that is refused for too many siblings gets a token of all that its coordinator knows.
//!   The answer shows none of it. So the token surely covers nothing, and may cover all that had
//!   begun.
//! - A PATCH is no attempt: it adds no write and replaces none. Its token has the same bounds as
//!   that of a refused write.
//! - Where the last write wins, a reply shows one write, and the others that it knows were replaced
//!   without a token. So its token may cover each write whose timestamp may be lower
//!   ([`stamps`]).
//!
//! # Two bounds
//!
//! Clients cannot always tell which write a reply shows. A retry puts equal bytes under two writes,
//! all tombstones look alike, and an attempt without an answer may take effect later or never. So
//! each set of writes has two bounds: [`Known::must`] is surely in it, [`Known::may`] can be in it.
//! A check that accuses because a write *was* covered uses `must`. A check that accuses because a
//! write was *not* covered uses `may`. Neither accuses a store that is right.
//!
//! For one item shown (a value, or "deleted"), the candidates are the attempts of that item that
//! began before the reply ended. At least one of them is live in the reply. So `may` gains all
//! candidates and what they may have seen. `must` gains what every candidate must have seen, and
//! the candidate itself if there is only one.
//!
//! Two things are known without being shown, and `may` gains them:
//!
//! - a value with a time to live, its own or that of a PATCH, from when it may have expired;
//! - what a delete had seen, from when nodes noted that they collected the key
//!   ([`Evidence::collected`]).
//!
//! Cost: one pass over the events of a key in order of time, each a few unions of bit sets.

pub(super) mod bits;
pub(super) mod clocks;
pub(super) mod disaster;
pub(super) mod majority_time;
pub(super) mod meeting;
pub(super) mod old_image;
pub(super) mod old_ring;
pub(super) mod pruned;
pub(super) mod stamps;
pub(super) mod undone;

use std::collections::BTreeMap;

use crate::evidence::Evidence;
use crate::evidence::{Got, History, KeyIndex, Kind, OpId, Operation, Outcome, ValueId};
use bits::Bits;
use clocks::{Clocks, Span};
use majority_time::MajorityTime;
use meeting::{Due, Replies};
use pruned::Replaced;
use stamps::Stamps;
use undone::{Acks, Copies};

/// What a reader can tell apart.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Item {
    /// A value, by its bytes.
    Value(ValueId),
    /// A tombstone. All deletes of a key look alike.
    Deleted,
}

/// A set of a key's attempts, between two bounds.
#[derive(Clone, Debug, Default)]
pub(super) struct Known {
    /// Surely in the set.
    pub(super) must: Bits,
    /// Everything that can be in the set.
    pub(super) may: Bits,
}

/// A write request that was not refused.
#[derive(Debug)]
pub(super) struct Attempt<'a> {
    pub(super) op: &'a Operation,
    pub(super) item: Item,
    /// What the token of its request covered.
    pub(super) seen: Known,
    /// Its acks, and the faults that may have undone them.
    pub(super) acks: Acks,
    /// The lowest timestamp that it can have.
    pub(super) stamp_min_ns: i128,
    /// True if it was acked and no fault may have undone the ack.
    pub(super) acked: bool,
    /// Home replicas that acked it and did not silently lose it; 0 if it was not acked.
    pub(super) home_acks: u8,
    /// Home replicas that have it once hints are delivered. Each fallback's ack stands for one of
    /// them.
    pub(super) copies: u8,
    /// When replicas dropped its actor from the context. From then on they may show it again.
    pub(super) dropped_ns: Vec<u64>,
    /// The first write that replaced it. Drops before that excuse nothing.
    pub(super) replaced: Option<Replaced>,
}

/// An answered GET.
#[derive(Debug)]
pub(super) struct Reading<'a> {
    pub(super) op: &'a Operation,
    pub(super) got: &'a Got,
    /// What it showed, each item once.
    pub(super) items: Vec<Item>,
    /// The number of attempts that began before it ended.
    pub(super) horizon: usize,
    /// What its token covers.
    pub(super) token: Known,
    /// The attempts that it must know.
    pub(super) due: Due,
}

/// A write that was refused because the key has too many siblings.
#[derive(Debug)]
pub(super) struct SiblingRefusal<'a> {
    pub(super) op: &'a Operation,
    /// What the token of its request covered.
    pub(super) seen: Known,
    /// The number of attempts that began before it ended.
    pub(super) horizon: usize,
}

/// All that clients can know of one key.
#[derive(Debug)]
pub(super) struct KeyView<'a> {
    pub(super) key: KeyIndex,
    /// True if the last of concurrent writes wins.
    pub(super) last_write: bool,
    pub(super) clocks: Clocks<'a>,
    pub(super) time: &'a MajorityTime<'a>,
    /// Each request, with the latest time by which its node may hide values. Empty: no clock has a
    /// fault, or no value a TTL.
    judged_by: Vec<(&'a Operation, i128)>,
    pub(super) stamps: Stamps<'a>,
    pub(super) copies: Copies<'a>,
    /// The attempts, in order of their start.
    pub(super) attempts: Vec<Attempt<'a>>,
    /// The answered GETs, in order of their end.
    pub(super) readings: Vec<Reading<'a>>,
    /// The refusals for too many siblings, in order of their end.
    pub(super) refusals: Vec<SiblingRefusal<'a>>,
    /// The read after healing, an index into `readings`.
    pub(super) last: Option<usize>,
    /// The PATCH requests, refused ones included.
    pub(super) renewals: Vec<&'a Operation>,
    /// When each attempt begins, in order, and its operation.
    begins: Vec<(u64, OpId)>,
    /// Attempts that may be known without being shown, each with the time from which on.
    hidden: Vec<(u64, usize)>,
    by_item: BTreeMap<Item, Vec<usize>>,
    by_op: BTreeMap<OpId, Place>,
}

/// The list that an operation is in, and its index there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Place {
    Attempt(usize),
    Reading(usize),
    SiblingRefusal(usize),
}

impl<'a> KeyView<'a> {
    /// Works through the operations of `key`. The history must be well formed.
    pub(super) fn new(
        evidence: &'a Evidence,
        time: &'a MajorityTime<'a>,
        key: KeyIndex,
        ops: &[&'a Operation],
    ) -> Self {
        let events = events(&evidence.history, ops);
        let begins = events.iter().filter_map(|event| match event {
            Event::Begins(op, _) => Some((op.start_ns, op.id)),
            Event::Answered(..) | Event::Refused(_) => None,
        });
        let matters = time.has_clock_fault && ops.iter().any(|op| op.asked.ttl_ns.is_some());
        let judged_by = |op: &&'a Operation| (*op, time.read(op, op.end_ns).max_ns);
        let mut view = KeyView {
            time,
            judged_by: ops.iter().filter(|_| matters).map(judged_by).collect(),
            key,
            last_write: evidence.history.keys.get(key.0 as usize).is_some_and(|k| k.last_write),
            clocks: Clocks::new(evidence),
            stamps: Stamps::new(evidence, time, (key, ops), begins.clone().count()),
            copies: Copies::new(evidence, key),
            attempts: Vec::new(),
            readings: Vec::new(),
            refusals: Vec::new(),
            last: None,
            renewals: ops.iter().copied().filter(|op| op.is_renewal()).collect(),
            begins: begins.collect(),
            hidden: Vec::new(),
            by_item: BTreeMap::new(),
            by_op: BTreeMap::new(),
        };
        for event in events {
            match event {
                Event::Begins(op, item) => view.begin(evidence, op, item),
                Event::Answered(op, got) => view.answer(evidence, op, got),
                Event::Refused(op) => view.refuse(evidence, op),
            }
        }
        let last = evidence.finals.iter().find(|f| f.key == key).map(|f| f.read);
        for at in 0..view.attempts.len() {
            view.attempts[at].replaced = pruned::replaced(evidence, &view, at);
        }
        view.last = last.and_then(|read| match view.by_op.get(&read) {
            Some(Place::Reading(at)) => Some(*at),
            Some(Place::Attempt(_) | Place::SiblingRefusal(_)) | None => None,
        });
        if let Some(last) = view.last {
            view.readings[last].due = Due::after_healing(&view);
        }
        view
    }

    /// The PATCH requests that may have renewed the value of `write`.
    pub(super) fn renewals_of(&self, write: &Operation) -> impl Iterator<Item = &'a Operation> {
        self.renewals.iter().copied().filter(move |renewal| {
            let is_open = matches!(renewal.outcome, Outcome::Unknown { .. });
            write.kind != Kind::Delete
                && (is_open || (renewal.is_acked() && renewal.end_ns >= write.start_ns))
        })
    }

    /// The expiry that `op` sets if its node takes it by `until_ns`; `None`: it has no TTL.
    pub(super) fn expiry(&self, op: &Operation, until_ns: u64) -> Option<Span> {
        let ttl_ns = i128::from(op.asked.ttl_ns?);
        let Span { min_ns, max_ns } = self.time.read(op, until_ns);
        let min_ns = min_ns.max(self.time.witnessed_ns(op, until_ns).unwrap_or(min_ns));
        Some(Span { min_ns: min_ns + ttl_ns, max_ns: max_ns + ttl_ns })
    }

    /// The latest time until `at_ns` at which the contacted node can have taken the write or
    /// renewal `op`; `None`: it has had no effect by then.
    pub(super) fn taken_by(&self, evidence: &Evidence, op: &Operation, at_ns: u64) -> Option<u64> {
        if op.start_ns > at_ns {
            None
        } else if has_response(op) {
            Some(op.end_ns.min(at_ns))
        } else if op.is_renewal() {
            evidence
                .data
                .renewals
                .as_ref()
                .map_or(Some(at_ns), |notes| Some(notes.during(op, at_ns).last()?.0))
        } else {
            self.stamps.minted_by(op, at_ns)
        }
    }

    /// True if, at `at_ns`, the attempt `winner` may have a higher timestamp than `loser`.
    pub(super) fn may_outrank(
        &self,
        winner: &Attempt<'_>,
        loser: &Attempt<'_>,
        at_ns: u64,
    ) -> bool {
        self.stamps.highest(winner.op, at_ns) >= Some(loser.stamp_min_ns)
    }

    /// The exemption, if the attempt `at` may lose to a write that had ended before it began.
    pub(super) fn skew_exemption(&self, at: usize) -> Option<&'static str> {
        let write = &self.attempts[at];
        let may_win = |(other, earlier): (usize, &Attempt<'_>)| {
            effective_until(earlier.op) < write.op.start_ns
                && !write.seen.must.contains(other)
                && self.may_outrank(earlier, write, u64::MAX)
        };
        (self.last_write && self.attempts[..at].iter().enumerate().any(may_win))
            .then_some("clock-skew")
    }

    /// True if pruning excuses that the attempt `at` is shown again at `at_ns`.
    pub(super) fn is_pruned(&self, at: usize, at_ns: u64) -> bool {
        let Attempt { dropped_ns, replaced, .. } = &self.attempts[at];
        let replaced = replaced.filter(|replaced| replaced.acked_ns <= at_ns);
        let counts = |dropped_ns: &u64| replaced.is_none_or(|by| *dropped_ns > by.minted_ns);
        dropped_ns.iter().any(|dropped_ns| *dropped_ns <= at_ns && counts(dropped_ns))
    }

    /// The attempts that a reply with this horizon may mean when it shows `item`.
    pub(super) fn candidates(&self, item: Item, horizon: usize) -> &[usize] {
        let all = self.by_item.get(&item).map_or(&[][..], Vec::as_slice);
        &all[..all.partition_point(|&at| at < horizon)]
    }

    /// What every one of `candidates` must have seen. It was replaced, whichever of them is shown.
    pub(super) fn seen_by_all(&self, candidates: &[usize]) -> Bits {
        let mut each = candidates.iter().map(|&at| &self.attempts[at].seen.must);
        let mut common = each.next().cloned().unwrap_or_default();
        each.for_each(|seen| common.keep(seen));
        common
    }

    /// A few of the operations that may have written `items`, for the story of a violation.
    pub(super) fn writers(&self, items: &[Item], horizon: usize) -> impl Iterator<Item = OpId> {
        let of = move |&item| self.candidates(item, horizon).iter().take(2);
        items.iter().flat_map(of).take(6).map(|&at| self.attempts[at].op.id)
    }

    fn begin(&mut self, evidence: &Evidence, op: &'a Operation, item: Item) {
        let at = self.attempts.len();
        let seen = self.seen(evidence, op);
        let acks = self.copies.acks(op);
        // `each` needs this number of acks from every datacenter.
        let local =
            if op.asked.each.is_some() { op.asked.need.min(acks.received) } else { acks.received };
        let silent = acks.losses(u64::MAX).iter().filter(|loss| loss.is_silent).count();
        self.attempts.push(Attempt {
            op,
            item,
            seen,
            stamp_min_ns: self.stamps.lowest(op),
            acked: acks.copies() > 0,
            home_acks: local.saturating_sub(acks.hinted).saturating_sub(silent as u8),
            copies: acks.copies(),
            acks,
            dropped_ns: pruned::dropped_ns(evidence, op),
            replaced: None,
        });
        self.by_item.entry(item).or_default().push(at);
        let lifetimes = self.renewals_of(op).chain([op]);
        let hidden_ns = lifetimes.filter_map(|op| self.hidden_from(evidence, op, item)).min();
        self.hidden.extend(hidden_ns.map(|from_ns| (from_ns, at)));
        if item != Item::Deleted && hidden_ns.is_some() {
            // A key whose values have all expired looks like a deleted one.
            self.by_item.entry(Item::Deleted).or_default().push(at);
        }
        self.by_op.insert(op.id, Place::Attempt(at));
    }

    /// From when on a write may be known and not shown, though nothing replaced it; `None`: never.
    fn hidden_from(&self, evidence: &Evidence, op: &Operation, item: Item) -> Option<u64> {
        if let Some(expiry) = self.expiry(op, effective_until(op)) {
            // Replicas collect it by their own clocks, and a request hides it by its node's view.
            let replicas = evidence.data.replicas.filter(|_| self.time.has_clock_fault);
            let majority = replicas.map_or(1, |replicas| replicas / 2 + 1);
            let hides_from = |(other, latest_ns): &(&Operation, i128)| {
                let past_ns = u64::try_from(latest_ns - expiry.min_ns).ok()?;
                let from_ns = other.end_ns.saturating_sub(past_ns).max(other.start_ns);
                (other.end_ns >= op.start_ns).then_some(from_ns.max(op.start_ns))
            };
            let collected_ns = self.clocks.may_reach(expiry.min_ns, op.start_ns, majority);
            return Some(self.judged_by.iter().filter_map(hides_from).fold(collected_ns, u64::min));
        }
        let notes =
            evidence.collected.iter().filter(|(key, at)| *key == op.key && *at >= op.start_ns);
        notes.map(|(_, at)| *at).min().filter(|_| item == Item::Deleted)
    }

    fn answer(&mut self, evidence: &Evidence, op: &'a Operation, got: &'a Got) {
        let horizon = self.attempts.len();
        let mut items = items(got);
        // A listing passes over a key that is deleted or that it knows nothing of.
        if got.passed_over && !self.candidates(Item::Deleted, horizon).is_empty() {
            items.push(Item::Deleted);
        }
        let token = self.knows(&items, horizon, op.end_ns);
        self.by_op.insert(op.id, Place::Reading(self.readings.len()));
        let due = Replies::of_read(evidence, op).due(self);
        self.readings.push(Reading { op, got, items, horizon, token, due });
    }

    fn refuse(&mut self, evidence: &Evidence, op: &'a Operation) {
        let seen = self.seen(evidence, op);
        self.by_op.insert(op.id, Place::SiblingRefusal(self.refusals.len()));
        self.refusals.push(SiblingRefusal { op, seen, horizon: self.attempts.len() });
    }

    /// What a home replica that shows `got` after all requests knows.
    pub(super) fn known_by(&self, got: &Got) -> Known {
        self.knows(&items(got), self.attempts.len(), u64::MAX)
    }

    /// What a reply knows that shows `items` at `at_ns`, when `horizon` attempts had begun.
    pub(super) fn knows(&self, items: &[Item], horizon: usize, at_ns: u64) -> Known {
        let mut token = Known::default();
        let hidden = self.hidden.iter().filter(|(from_ns, at)| *from_ns <= at_ns && *at < horizon);
        let mut live: Vec<usize> = hidden.map(|(_, at)| *at).collect();
        for &item in items {
            let candidates = self.candidates(item, horizon);
            token.must.add(&self.seen_by_all(candidates));
            if let &[only] = candidates {
                token.must.insert(only);
            }
            // A value looks like a tombstone only once it is hidden.
            live.extend(candidates.iter().filter(|&&at| self.attempts[at].item == item));
        }
        live.iter().for_each(|&at| token.may.insert(at));
        if self.last_write {
            let stamps =
                live.iter().filter_map(|&at| self.stamps.highest(self.attempts[at].op, at_ns));
            let highest = stamps.max();
            let losers = (0..horizon).filter(|&at| Some(self.attempts[at].stamp_min_ns) <= highest);
            losers.for_each(|at| token.may.insert(at));
        } else {
            live.iter().for_each(|&at| token.may.add(&self.may_replace(at)));
        }
        token
    }

    /// All that the attempt `at` may have replaced: what its token covers or, without a token, each
    /// delete that its coordinator knew with all that the delete had seen.
    pub(super) fn may_replace(&self, at: usize) -> Bits {
        let Attempt { op, seen, .. } = &self.attempts[at];
        let mut may = seen.may.clone();
        if op.context_from.is_none() && op.asked.reads.is_none() {
            let end_ns = effective_until(op);
            let is_tombstone =
                |other: &&usize| **other != at && self.attempts[**other].item == Item::Deleted;
            let known = |delete: &&usize| self.attempts[**delete].op.start_ns <= end_ns;
            let deletes = self.by_item.get(&Item::Deleted).into_iter().flatten();
            for &delete in deletes.take_while(known).filter(is_tombstone) {
                may.insert(delete);
                may.add(&self.attempts[delete].seen.may);
            }
        }
        may
    }

    /// What the write `op` covers, which begins or is refused now.
    fn seen(&self, evidence: &Evidence, op: &Operation) -> Known {
        match (op.context_from, op.asked.reads) {
            (Some(from), _) => self.token(from),
            (None, Some(need)) => self.all_there(evidence, op, need),
            (None, None) => Known::default(),
        }
    }

    /// What a write covers that first reads from `need` replicas.
    fn all_there(&self, evidence: &Evidence, op: &Operation, need: u8) -> Known {
        let end_ns = effective_until(op);
        let mut known = Known::default();
        let begun = self.begins.iter().enumerate().take_while(|(_, begins)| begins.0 <= end_ns);
        begun.filter(|(_, begins)| begins.1 != op.id).for_each(|(at, _)| known.may.insert(at));
        let due = Replies::before_write(evidence, op, need).due(self);
        for (at, earlier) in self.attempts.iter().enumerate() {
            if due.known.contains(at) {
                // The replicas that reply may have collected a tombstone that another still holds.
                let is_hidden = |hidden: &(u64, usize)| hidden.1 == at && hidden.0 <= end_ns;
                if earlier.item != Item::Deleted || !self.hidden.iter().any(is_hidden) {
                    known.must.insert(at);
                }
                known.must.add(&earlier.seen.must);
            }
        }
        known
    }

    /// What the token that `op` returned covers.
    pub(super) fn token(&self, op: OpId) -> Known {
        match self.by_op.get(&op) {
            Some(&Place::Reading(at)) => self.readings[at].token.clone(),
            Some(&Place::Attempt(at)) => {
                let mut known = self.attempts[at].seen.clone();
                known.may = self.may_replace(at);
                known.must.insert(at);
                known.may.insert(at);
                if self.last_write {
                    let end_ns = self.attempts[at].op.end_ns;
                    let horizon = self.begins.partition_point(|begins| begins.0 <= end_ns);
                    (0..horizon).for_each(|at| known.may.insert(at));
                }
                known
            }
            Some(&Place::SiblingRefusal(at)) => {
                let mut known = Known::default();
                (0..self.refusals[at].horizon).for_each(|attempt| known.may.insert(attempt));
                known
            }
            None => {
                let mut known = Known::default();
                if let Some(renewal) = self.renewals.iter().find(|renewal| renewal.id == op) {
                    let horizon = self.begins.partition_point(|begins| begins.0 <= renewal.end_ns);
                    (0..horizon).for_each(|attempt| known.may.insert(attempt));
                }
                known
            }
        }
    }
}

/// What a reply shows, each item once. A 404 with a token shows that the key is deleted.
fn items(got: &Got) -> Vec<Item> {
    let mut items: Vec<Item> = got.values.iter().map(|&v| Item::Value(v)).collect();
    if got.deleted_shown || (got.values.is_empty() && got.strange.is_empty() && got.context) {
        items.push(Item::Deleted);
    }
    items.sort_unstable();
    items.dedup();
    items
}

/// The latest time at which `op` can take effect.
pub(super) fn effective_until(op: &Operation) -> u64 {
    if matches!(op.outcome, Outcome::Unknown { .. }) { u64::MAX } else { op.end_ns }
}

/// False if the connection broke or the client gave up.
fn has_response(op: &Operation) -> bool {
    !matches!(op.outcome, Outcome::Unknown { status: None, .. })
}

enum Event<'a> {
    Begins(&'a Operation, Item),
    Answered(&'a Operation, &'a Got),
    /// A refusal for too many siblings, which returns a token.
    Refused(&'a Operation),
}

/// The starts of attempts, the ends of answered reads, and the refusals that return a token, in
/// order of time.
///
/// At one instant, starts come first: a reply that ends then may show them. A start whose token
/// came at that very instant comes after the token's source.
fn events<'a>(history: &History, ops: &[&'a Operation]) -> Vec<Event<'a>> {
    let mut events = Vec::with_capacity(ops.len());
    for &op in ops {
        let source = op.context_from.and_then(|from| history.ops.get(from.0 as usize));
        let turn = if source.is_some_and(|s| s.end_ns >= op.start_ns) { 2 } else { 0 };
        match (&op.kind, &op.outcome) {
            (Kind::Put { .. } | Kind::Delete, Outcome::Refused { status: Some(409) }) => {
                events.push((op.end_ns, 1, op.id, Event::Refused(op)));
            }
            (_, Outcome::Refused { .. } | Outcome::NextPage)
            | (Kind::Get, Outcome::Unknown { .. }) => {}
            (_, Outcome::Got(got)) => {
                events.push((op.end_ns, 1, op.id, Event::Answered(op, got)));
            }
            (Kind::Get, Outcome::Acked { .. }) => {}
            (Kind::Put { value }, Outcome::Acked { .. } | Outcome::Unknown { .. }) => {
                let begins = Event::Begins(op, Item::Value(*value));
                events.push((op.start_ns, turn, op.id, begins));
            }
            (Kind::Delete, Outcome::Acked { .. } | Outcome::Unknown { .. }) => {
                events.push((op.start_ns, turn, op.id, Event::Begins(op, Item::Deleted)));
            }
        }
    }
    events.sort_by_key(|&(time, turn, id, _)| (time, turn, id));
    events.into_iter().map(|(_, _, _, event)| event).collect()
}
