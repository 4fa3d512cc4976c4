//! What clients were promised, by `node/docs/consistency.md` and its reference.
//!
//! Writes and renewals are numbers here. A version is a set of them, and has no dots or stamps.

use std::collections::BTreeSet;

use starling::domain::causality::Dot;

/// A true time that is known only within bounds, in Unix milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) earliest_ms: u64,
    pub(super) latest_ms: u64,
}

/// The requests that a copy or a token has seen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Known {
    pub(super) writes: BTreeSet<usize>,
    pub(super) renewals: BTreeSet<usize>,
}

/// When a value expires.
#[derive(Clone, Copy)]
pub(super) struct Expiry {
    /// What the node has stored.
    pub(super) at_ms: u64,
    /// What its client may expect.
    pub(super) window: Window,
}

pub(super) struct Write {
    pub(super) dot: Dot,
    /// The number of its value, which a retry shares; `None`: it is a delete.
    pub(super) value: Option<usize>,
    /// The writes that it replaces.
    pub(super) seen: BTreeSet<usize>,
    /// Its place among concurrent writes.
    pub(super) order: Window,
    pub(super) expiry: Option<Expiry>,
}

pub(super) struct Renewal {
    /// The writes that it gives its expiry.
    pub(super) of: BTreeSet<usize>,
    /// The renewals that it has read.
    pub(super) seen: BTreeSet<usize>,
    pub(super) order: Window,
    pub(super) expiry: Expiry,
}

/// All requests for one key.
#[derive(Default)]
pub(super) struct Promises {
    pub(super) writes: Vec<Write>,
    pub(super) renewals: Vec<Renewal>,
    /// The writes that a collected object had replaced. No copy may have them again.
    pub(super) buried: BTreeSet<usize>,
}

impl Window {
    pub(super) const fn later_by(self, ms: u64) -> Self {
        Self { earliest_ms: self.earliest_ms + ms, latest_ms: self.latest_ms + ms }
    }

    pub(super) const fn is_before(self, other: Self) -> bool {
        self.latest_ms < other.earliest_ms
    }

    /// The order of a request at this time, which must also come after those with `orders`.
    pub(super) fn after(mut self, orders: impl Iterator<Item = Self>) -> Self {
        for order in orders {
            self.latest_ms = self.latest_ms.max(order.latest_ms + 1);
        }
        self
    }
}

impl Known {
    pub(super) fn join(&mut self, other: &Self) {
        self.writes.extend(&other.writes);
        self.renewals.extend(&other.renewals);
    }
}

impl Promises {
    /// The number of the last write with this dot.
    pub(super) fn write_with(&self, dot: Dot) -> Option<usize> {
        self.writes.iter().rposition(|write| write.dot == dot)
    }

    /// The `known` writes that no other one of them has replaced.
    pub(super) fn siblings(&self, known: &Known) -> BTreeSet<usize> {
        let mut left = known.writes.clone();
        for write in &known.writes {
            left.retain(|other| !self.writes[*write].seen.contains(other));
        }
        left
    }

    /// Those of them that may be the last write: no other one is clearly later.
    pub(super) fn winners(&self, known: &Known) -> BTreeSet<usize> {
        let order = |write: &usize| self.writes[*write].order;
        let mut left = self.siblings(known);
        left.retain(|write| !known.writes.iter().any(|other| order(write).is_before(order(other))));
        left
    }

    /// The expiries that `write` may have: that of its latest `known` renewal, or else its own.
    pub(super) fn expiries(&self, write: usize, known: &Known) -> Vec<Option<Expiry>> {
        let mut own = known.renewals.clone();
        own.retain(|renewal| self.renewals[*renewal].of.contains(&write));
        if own.is_empty() {
            return vec![self.writes[write].expiry];
        }
        let mut expiries = Vec::new();
        for number in &own {
            let renewal = &self.renewals[*number];
            let is_later = |other: &usize| {
                let other = &self.renewals[*other];
                other.seen.contains(number) || renewal.order.is_before(other.order)
            };
            if !own.iter().any(is_later) {
                expiries.push(Some(renewal.expiry));
            }
        }
        expiries
    }

    /// The bounds of the time at which `write` expires, if its stored expiry is `at_ms`.
    pub(super) fn end_of(&self, write: usize, known: &Known, at_ms: u64) -> Window {
        let mut end = Window { earliest_ms: u64::MAX, latest_ms: 0 };
        for expiry in self.expiries(write, known).into_iter().flatten() {
            if expiry.at_ms == at_ms {
                end.earliest_ms = end.earliest_ms.min(expiry.window.earliest_ms);
                end.latest_ms = end.latest_ms.max(expiry.window.latest_ms);
            }
        }
        end
    }
}
