//! The checks of what only some queues promise: exactly once, order, and one consumer at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Op, Response};
use crate::models::{Insertions, violate};
use crate::system::describe::check::{Call, Checked, Outcome};

/// A dequeue that has got a message, and the ack that its client has then sent, by their places.
struct Delivery {
    place: usize,
    ack: Option<usize>,
}

/// A message of a single enqueue. Copies from several cannot be told apart.
struct Message {
    enqueue: usize,
    /// In the order of their starts.
    deliveries: Vec<Delivery>,
}

pub(super) struct Messages<'a> {
    history: &'a [Call<Op, Response>],
    all: BTreeMap<u64, Message>,
}

impl<'a> Messages<'a> {
    pub(super) fn new(enqueued: &Insertions<'a, Op, Response>) -> Self {
        let (history, mut all) = (enqueued.history, BTreeMap::new());
        for (place, call) in history.iter().enumerate() {
            if let Outcome::Ok(Response::Message(Some(value))) = call.outcome
                && let [enqueue] = Vec::from_iter(enqueued.attempts(value))[..]
            {
                let message =
                    all.entry(value).or_insert(Message { enqueue, deliveries: Vec::new() });
                message.deliveries.push(Delivery { place, ack: None });
            } else if let Op::Ack { value, .. } = call.op
                && let Some(message) = all.get_mut(&value)
                && let Some(own) = message
                    .deliveries
                    .iter_mut()
                    .rfind(|one| history[one.place].client == call.client)
            {
                own.ack.get_or_insert(place);
            }
        }
        Self { history, all }
    }

    pub(super) fn check_once(&self, has_acks: bool, checked: &mut Checked) {
        let history = self.history;
        let removal = |one: &Delivery| match has_acks {
            true => one.ack.filter(|at| history[*at].outcome == Outcome::Ok(Response::Done)),
            false => Some(one.place),
        };
        for (value, Message { deliveries, .. }) in &self.all {
            let Some((first, removed)) =
                deliveries.iter().find_map(|one| Some((one, removal(one)?)))
            else {
                continue;
            };
            let is_second = |one: &&Delivery| {
                one.place != first.place
                    && (removal(one).is_some()
                        || history[one.place].from_ns > history[removed].to_ns)
            };
            if let Some(second) = deliveries.iter().find(is_second) {
                violate(checked, format!("{value} is consumed twice"), calls([first, second]));
            }
        }
    }

    pub(super) fn check_exclusive(&self, lease: Duration, checked: &mut Checked) {
        let lease_ns = u64::try_from(lease.as_nanos() / 10 * 9).unwrap_or(u64::MAX);
        for (value, Message { deliveries, .. }) in &self.all {
            let mut held = Vec::new();
            for one in deliveries {
                let Call { from_ns, to_ns, .. } = self.history[one.place];
                let until_ns = one
                    .ack
                    .map_or(to_ns, |at| self.history[at].from_ns)
                    .min(from_ns.saturating_add(lease_ns));
                if until_ns < to_ns {
                    *checked.exempt.entry("expired-in-transit").or_default() += 1;
                } else {
                    held.push((to_ns, until_ns, one));
                }
            }
            held.sort_by_key(|one| one.0);
            if let Some(pair) = held.windows(2).find(|pair| pair[1].0 < pair[0].1) {
                violate(
                    checked,
                    format!("two consumers hold {value} at once"),
                    calls([pair[0].2, pair[1].2]),
                );
            }
        }
    }

    pub(super) fn check_order(&self, has_acks: bool, checked: &mut Checked) {
        let history = self.history;
        let is_unknown = |call: &&Call<Op, Response>| {
            has_acks
                && call.outcome == Outcome::Unknown
                && matches!(call.op, Op::Dequeue | Op::Drain { .. })
        };
        let mut unknown = history.iter().filter(is_unknown);
        for (at_ns, value, proof) in self.overtaken() {
            // Its first delivery may have got lost on the way.
            if unknown.next().is_some_and(|call| call.from_ns <= at_ns) {
                *checked.exempt.entry("unknown-dequeue").or_default() += 1;
            } else {
                violate(checked, format!("{value} is overtaken by a later message"), proof);
            }
        }
    }

    /// The messages that nobody has got when a later one arrives: that time, the value, the proof.
    fn overtaken(&self) -> Vec<(u64, u64, [usize; 4])> {
        let (history, mut all) = (self.history, Vec::from_iter(&self.all));
        all.sort_by_key(|(_, message)| message.enqueue);
        // The first arrival of any message from each place on.
        let mut firsts = vec![(u64::MAX, 0, 0); all.len() + 1];
        for (at, (_, Message { enqueue, deliveries })) in all.iter().enumerate().rev() {
            let own = deliveries.iter().map(|one| (history[one.place].to_ns, *enqueue, one.place));
            firsts[at] = own.fold(firsts[at + 1], Ord::min);
        }
        let mut found = Vec::new();
        for (value, Message { enqueue, deliveries }) in &all {
            let (call, own) = (&history[*enqueue], deliveries[0].place);
            let (at_ns, other, its) =
                firsts[all.partition_point(|one| history[one.1.enqueue].from_ns <= call.to_ns)];
            if call.outcome != Outcome::Unknown && at_ns < history[own].from_ns {
                found.push((at_ns, **value, [*enqueue, other, its, own]));
            }
        }
        found.sort_unstable();
        found
    }
}

fn calls(deliveries: [&Delivery; 2]) -> impl Iterator<Item = usize> {
    deliveries.into_iter().flat_map(|one| [Some(one.place), one.ack]).flatten()
}
