//! Decides which acked writes a strict read cannot miss: those with home acks + R > N.
//!
//! **Excuses** the ack of a home replica whose disk was damaged or rolled back since, but only if
//! another home replica was out of its reach from then until the read ended. Otherwise the ack
//! counts: such a replica answers no read until it has compared its data with every home replica
//! that is up. It counts also if no replica of the datacenter could have done that: all had lost
//! data, and were cut off from the other datacenters. Then no read there may be answered.
//!
//! **Excuses** a read of one replica while a removed node has not heard of its removal: it answers
//! from what it held. It cannot help to answer a read of more replicas, since others refuse it.
//!
//! **Excuses** a read in another datacenter than the write, unless one of them asked all
//! datacenters.
//!
//! Example with W = 2 of 3: a and b acked the write, a lost its disk, and b is away. Then a can
//! compare only with c, which never had the write.

use std::collections::BTreeSet;

use super::knowledge::{Attempt, KeyView, Reading};
use crate::history::{Disturbance, Effect, Fault, Target};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;

/// True if a replica that answered `reading` must know `attempt`, which was acked before it began.
pub(super) fn meets(
    evidence: &Observed,
    view: &KeyView<'_>,
    attempt: &Attempt<'_>,
    reading: &Reading<'_>,
) -> bool {
    let asked = reading.op.asked;
    let (start_ns, end_ns) = (reading.op.start_ns, reading.op.end_ns);
    let is_near = evidence.are_near(attempt.op.node, reading.op.node);
    if !is_near && attempt.op.asked.each.is_none() && asked.each.is_none() {
        return false;
    }
    let node = reading.op.node;
    let replies = Replies { node, need: asked.need, n: asked.n, start_ns, end_ns };
    replies.know(evidence, view, attempt)
}

/// A moment at which a node lost some of what it had stored, and knew it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Loss {
    node: NodeNo,
    at_ns: u64,
}

impl Loss {
    /// All of a run.
    pub(super) fn all(evidence: &Observed) -> Vec<Self> {
        let loss = |d: &Disturbance| {
            let Target::Machine(Machine::Node(node)) = d.fault.at else { return None };
            match d.fault.what {
                Effect::Damaged => Some(Self { node, at_ns: d.start_ns }),
                Effect::RolledBack => Some(Self { node, at_ns: d.end_ns }),
                Effect::Down
                | Effect::PowerLoss
                | Effect::SilentLoss
                | Effect::Paused
                | Effect::Isolated
                | Effect::DiskTrouble
                | Effect::ClockWrong
                | Effect::LinkCut
                | Effect::LinkBad
                | Effect::LinkRough
                | Effect::DatagramsRough => None,
            }
        };
        evidence.disturbances.iter().filter_map(loss).collect()
    }
}

/// What a strict read asked for.
#[derive(Clone, Copy, Debug)]
pub(super) struct Replies {
    /// The node that the client asked.
    pub(super) node: NodeNo,
    /// R.
    pub(super) need: u8,
    /// N.
    pub(super) n: u8,
    /// When the client asked.
    pub(super) start_ns: u64,
    /// When all of them had come.
    pub(super) end_ns: u64,
}

impl Replies {
    /// True if one of them must know `attempt`, which was acked before the read began.
    pub(super) fn know(
        self,
        evidence: &Observed,
        view: &KeyView<'_>,
        attempt: &Attempt<'_>,
    ) -> bool {
        let Self { node, need, n, start_ns, end_ns } = self;
        let mut removed = evidence.rings.removed.iter();
        let is_apart = removed.any(|node| node.from_ns <= end_ns && node.heard_ns >= start_ns);
        if need == 1 && is_apart {
            return false;
        }
        // Where N changes, both are the numbers of different rings. Each read meets each write.
        let need = if evidence.rules.n_changes { n } else { need };
        if attempt.home_acks + need <= n {
            return false;
        }
        let since_write = |loss: &&Loss| loss.at_ns >= attempt.op.start_ns;
        let losses: Vec<Loss> = view.losses.iter().filter(since_write).copied().collect();
        if losses.is_empty() {
            return true;
        }
        let lost_data_at =
            |home| losses.iter().filter(|loss| loss.node == home).map(|loss| loss.at_ns).min();
        // A replica that moved since may have lost the write at any of its nodes.
        let from_ns = attempt.op.start_ns.saturating_sub(evidence.rules.recovery_ns);
        let homes: BTreeSet<NodeNo> = evidence
            .holders(view.key, attempt.op.node, from_ns, end_ns)
            .into_iter()
            .flatten()
            .collect();
        let (near, far): (Vec<NodeNo>, Vec<NodeNo>) =
            homes.iter().partition(|home| evidence.are_near(node, **home));
        let is_unverified = |home: &NodeNo| {
            let since = lost_data_at(*home);
            since.is_some_and(|since| are_cut_off(evidence, *home, &far, (since, end_ns)))
        };
        if near.iter().all(is_unverified) {
            return true;
        }
        let alone = |home: &&NodeNo| {
            let since = lost_data_at(**home);
            since.is_some_and(|since| {
                let mut others = homes.iter().filter(|other| other != home);
                others.any(|other| was_away(evidence, *other, since, end_ns))
            })
        };
        let lost = u8::try_from(homes.iter().filter(alone).count()).unwrap_or(u8::MAX);
        attempt.home_acks.saturating_sub(lost) + need > n
    }
}

/// True if `home` could exchange nothing with any node of `far` in this time, and one of these was
/// up. So it had to wait for that one.
fn are_cut_off(
    evidence: &Observed,
    home: NodeNo,
    far: &[NodeNo],
    (from_ns, to_ns): (u64, u64),
) -> bool {
    let is_cut = |other: &NodeNo| {
        let links = [Effect::LinkCut.on_link(home, *other), Effect::LinkCut.on_link(*other, home)];
        let mut cuts = evidence.disturbances.iter().filter(|d| links.contains(&d.fault));
        cuts.any(|cut| cut.start_ns <= from_ns && cut.end_ns >= to_ns)
    };
    let was_up = |other: &NodeNo| {
        let mut then = evidence.disturbances.iter().filter(|d| d.overlaps(from_ns, to_ns));
        !then.any(|d| d.fault.silences(Machine::Node(*other)))
    };
    far.iter().all(is_cut) && far.iter().any(was_up)
}

/// True if other nodes may have taken `node` for down at some time from `from_ns` to `to_ns`.
fn was_away(evidence: &Observed, node: NodeNo, from_ns: u64, to_ns: u64) -> bool {
    let node = Machine::Node(node);
    let has_broken_link =
        |fault: Fault| fault.broken_link().is_some_and(|(from, to)| from == node || to == node);
    let mut then = evidence.disturbances.iter().filter(|d| d.overlaps(from_ns, to_ns));
    then.any(|d| d.fault.silences(node) || has_broken_link(d.fault))
}
