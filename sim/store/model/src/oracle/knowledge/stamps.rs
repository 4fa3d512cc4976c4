//! Bounds on the timestamps of a key's writes, which decide the winner in an LWW bucket.
//!
//! A timestamp is a hybrid logical clock: at least the [time](super::majority_time) at the
//! coordinator during the request, and at most that or one tick above every earlier timestamp of
//! the key. So a write can lose to an earlier one only within the skew of those times.
//!
//! Nodes tell where and when they minted a write, and its timestamp. That narrows the bounds only
//! if it lies within them. Without these events, any node may have minted the write at any time of
//! the request.

use super::clocks::{Clocks, Span, TICK_NS};
use super::effective_until;
use super::majority_time::MajorityTime;
use crate::evidence::Evidence;
use crate::evidence::{KeyIndex, Kind, Operation, ValueId};
use crate::machine::NodeNo;

/// The writes that nodes minted for one key.
#[derive(Debug)]
pub(crate) struct Stamps<'a> {
    clocks: Clocks<'a>,
    /// In order of time; `None`: unknown.
    mints: Option<Vec<Mint>>,
    /// The number of the key's write requests.
    attempts: usize,
}

#[derive(Debug)]
struct Mint {
    at_ns: u64,
    /// `None`: a delete.
    value: Option<ValueId>,
    stamp: Span,
    node: NodeNo,
    /// By how much the reported timestamp lies outside of its bounds; `None`: there is no report.
    error_ns: Option<i128>,
}

impl<'a> Stamps<'a> {
    pub(crate) fn new(
        evidence: &'a Evidence,
        time: &MajorityTime<'_>,
        (key, ops): (KeyIndex, &[&Operation]),
        attempts: usize,
    ) -> Self {
        let is_lww = evidence.history.keys.get(key.0 as usize).is_some_and(|key| key.last_write);
        let clocks = Clocks::new(evidence);
        let mut max_ns = i128::MIN;
        let mut reports = evidence.data.spread.get(&key).into_iter().flatten();
        let mints = evidence.writes.iter().filter(|write| write.key == key).map(|write| {
            let kind = write.value.map_or(Kind::Delete, |value| Kind::Put { value });
            let requests =
                ops.iter().filter(|op| op.kind == kind && effective_until(op) >= write.at_ns);
            let from_ns = || requests.map(|op| op.start_ns).fold(write.at_ns, u64::min);
            let wall = match is_lww {
                true => time.of_key((key, write.node), from_ns(), write.at_ns),
                false => clocks.of(write.node).read(write.at_ns, write.at_ns),
            };
            max_ns = wall.max_ns.max(max_ns + TICK_NS);
            let reported = reports.next().and_then(|report| report.stamp_ns);
            let error_ns = reported.map(|ns| ns - ns.min(max_ns).max(wall.min_ns));
            let stamp = match reported {
                Some(ns) if (wall.min_ns..=max_ns).contains(&ns) => Span { min_ns: ns, max_ns: ns },
                Some(_) | None => Span { max_ns, ..wall },
            };
            Mint { at_ns: write.at_ns, value: write.value, stamp, node: write.node, error_ns }
        });
        Self { clocks, mints: (!evidence.writes.is_empty()).then(|| mints.collect()), attempts }
    }

    /// The lowest timestamp that `write` can have.
    pub(crate) fn lowest(&self, write: &Operation) -> i128 {
        let minted = self.mints_of(write, u64::MAX).map(|mint| mint.stamp.min_ns).min();
        minted.unwrap_or_else(|| self.clocks.read(write.start_ns, effective_until(write)).min_ns)
    }

    /// The highest timestamp that `write` can have at `at_ns`; `None`: it is not minted by then.
    pub(crate) fn highest(&self, write: &Operation, at_ns: u64) -> Option<i128> {
        if self.mints.is_some() {
            return self.mints_of(write, at_ns).map(|mint| mint.stamp.max_ns).max();
        }
        let wall = self.clocks.read(0, effective_until(write).min(at_ns));
        Some(wall.max_ns + TICK_NS * self.attempts as i128)
    }

    /// Each reported timestamp's distance from its bounds, with the node and the time of its mint.
    pub(crate) fn errors(&self) -> impl Iterator<Item = (i128, NodeNo, u64)> {
        let mints = self.mints.iter().flatten();
        mints.filter_map(|mint| Some((mint.error_ns?, mint.node, mint.at_ns)))
    }

    /// The node that has minted `write`; `None`: it is not known.
    pub(crate) fn coordinator(&self, write: &Operation) -> Option<NodeNo> {
        let mut nodes = self.mints_of(write, u64::MAX).map(|mint| mint.node);
        nodes.next().filter(|first| nodes.all(|node| node == *first))
    }

    /// The latest time until `at_ns` at which `write` can have been minted; `None`: it was not.
    pub(crate) fn minted_by(&self, write: &Operation, at_ns: u64) -> Option<u64> {
        match self.mints {
            Some(_) => self.mints_of(write, at_ns).next_back().map(|mint| mint.at_ns),
            None => Some(at_ns),
        }
    }

    /// The mints until `at_ns` that may be that of `write`.
    fn mints_of(&self, write: &Operation, at_ns: u64) -> impl DoubleEndedIterator<Item = &Mint> {
        let value = match write.kind {
            Kind::Put { value } => Some(value),
            Kind::Delete | Kind::Get => None,
        };
        let mints = self.mints.as_deref().unwrap_or_default();
        let mints = &mints[mints.partition_point(|mint| mint.at_ns < write.start_ns)..];
        let until_ns = effective_until(write).min(at_ns);
        let mints = &mints[..mints.partition_point(|mint| mint.at_ns <= until_ns)];
        mints.iter().filter(move |mint| mint.value == value)
    }
}
