//! Decides which acked writes a read cannot miss: those with acks + R > N.
//!
//! The three numbers are those of one datacenter, or of all if a request has the level `global`.
//! Nothing is promised across datacenters unless a request has `each` or `global`.
//!
//! A replica that knows of its loss answers no read until it has compared its data with every home
//! replica that is up. So its ack still counts, unless one was unreachable. Example with W = 2 of
//! 3: a and b acked the write, a lost its disk, and b is down. Then a can compare only with c. But
//! if all replicas of a datacenter lost data and are cut off from the others, none may answer.
//!
//! A read is exempt if faults have [undone](super::undone) all acks, or silently those in the
//! overlap. Hinted, undone and lost acks exempt nothing once the write has reached more than N − R
//! home replicas that stay in place and never lose data.
//!
//! Exemption `fallback`: A sloppy read counted a fallback's reply, or the overlap needs a sloppy
//! write's hinted ack. A sloppy DELETE or `*` looks for hints, so it is exempt only if a hint may
//! have been lost or the ring has changed. At a node of 0.1.2, it counts as a sloppy read.
//!
//! Exemption `sloppy-at-removed-node`: A sloppy read with R=1 took its reply from a node that had
//! not learned of its removal. The contacted node is not a storage node throughout. Only strict
//! reads confirm the ring.
//!
//! Exemption `source-unreachable`: A replica lost the write, and another home replica that may
//! have it was unreachable between that and the read. A replica recovers from live ones only.

use std::collections::BTreeSet;

use super::bits::Bits;
use super::disaster;
use super::old_ring::have_other_rings;
use super::undone::{Acks, Loss};
use super::{KeyView, effective_until};
use crate::evidence::Evidence;
use crate::evidence::{Disturbance, Effect, Fault, Operation};
use crate::machine::{Machine, NodeNo};

/// A promise of the store about one case.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Promise {
    /// Why it is not checked; `None`: it is.
    pub(crate) exemption: Option<&'static str>,
}

/// The attempts that one read is promised.
#[derive(Debug, Default)]
pub(crate) struct Due {
    /// Those without an exemption.
    pub(crate) known: Bits,
    /// The one that began last. The read is counted by it, as the easiest one to miss.
    pub(crate) newest: Option<(usize, Promise)>,
    /// The same among those that surely replaced another.
    pub(crate) newest_replacing: Option<(usize, Promise)>,
}

impl Due {
    /// What the final read is promised: every acked write.
    pub(crate) fn after_healing(view: &KeyView<'_>) -> Self {
        Self::new(view, |op, acks| {
            op.is_acked().then(|| Promise { exemption: acks.lost_for_good() })
        })
    }

    fn new(view: &KeyView<'_>, promise: impl Fn(&Operation, &Acks) -> Option<Promise>) -> Self {
        let mut due = Self::default();
        for (at, attempt) in view.attempts.iter().enumerate() {
            let Some(promise) = promise(attempt.op, &attempt.acks) else { continue };
            if promise.exemption.is_none() {
                due.known.insert(at);
            }
            due.newest = Some((at, promise));
            if attempt.seen.must.last().is_some() {
                due.newest_replacing = due.newest;
            }
        }
        due
    }
}

/// The replies that a read asked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replies<'a> {
    evidence: &'a Evidence,
    op: &'a Operation,
    /// R.
    need: u8,
    /// The number of datacenters with R replies each; `None`: R in all.
    each: Option<u8>,
    is_global: bool,
    /// Why they may not all be from home replicas.
    exemption: Option<&'static str>,
    /// True if all fallbacks were asked too.
    has_hints: bool,
}

impl<'a> Replies<'a> {
    /// Those of a GET or a listing.
    pub(crate) fn of_read(evidence: &'a Evidence, op: &'a Operation) -> Self {
        let local = Self::before_write(evidence, op, op.asked.need);
        Self { each: op.asked.each, is_global: evidence.is_global(op), ..local }
    }

    /// Those of the local read with which a write begins.
    pub(crate) fn before_write(evidence: &'a Evidence, op: &'a Operation, need: u8) -> Self {
        // Release 0.1.2 does not ask all fallbacks.
        let is_old = evidence.data.ran_last_release(op.node, op.start_ns, effective_until(op));
        let has_hints =
            op.searches_fallbacks() && evidence.data.fallback_replies.is_some() && !is_old;
        let may_count_others = op.asked.sloppy && !has_hints;
        let exemption = if may_count_others { sloppiness(evidence, op, need) } else { None };
        Self { evidence, op, need, each: None, is_global: false, exemption, has_hints }
    }

    /// The attempts of `view` that they are promised.
    pub(crate) fn due(self, view: &KeyView<'_>) -> Due {
        Due::new(view, |write, acks| self.promise(view, write, acks))
    }

    /// The promise that one of them knows `write`; `None`: the quorums need not overlap.
    pub(crate) fn promise(
        self,
        view: &KeyView<'_>,
        write: &Operation,
        acks: &Acks,
    ) -> Option<Promise> {
        if !write.is_acked() || write.end_ns > self.op.start_ns {
            return None;
        }
        let overlap = Some(self.overlap(write, acks)).filter(|overlap| *overlap > 0)?;
        if self.would_fail_for_a_loss(write, acks) {
            return Some(Promise { exemption: self.exemption });
        }
        let disaster = disaster::exemption_of_read(self.evidence, write, self.op);
        let exemption =
            self.exemption.or(disaster).or_else(|| match overlap.saturating_sub(acks.hinted) {
                _ if have_other_rings(self.evidence, self.op, write) => Some("ring-unheard"),
                _ if self.meet_an_intact_copy(acks) => None,
                0 if self.meet_a_hint(acks) => None,
                0 => Some("fallback"),
                homes => self.lost(view, write, acks, homes.into()),
            });
        Some(Promise { exemption })
    }

    /// True if so many intact home replicas had the write before the read began, that one of them
    /// has replied. Then it does not matter what became of the acks.
    fn meet_an_intact_copy(self, acks: &Acks) -> bool {
        let Self { evidence, op, need, .. } = self;
        let intact = acks.intact.iter().filter(|(node, since_ns)| {
            *since_ns < op.start_ns && (self.is_global || evidence.are_near(op.node, *node))
        });
        !evidence.rules.n_changes && intact.count() + usize::from(need) > op.asked.n.into()
    }

    /// True if the write is on the only replica, which has lost nothing but to damaged tables, and
    /// no operator has accepted that. The replica must then refuse a read that would miss it.
    fn would_fail_for_a_loss(self, write: &Operation, acks: &Acks) -> bool {
        let Self { evidence, op, .. } = self;
        let end_ns = effective_until(op);
        let is_replaced = |d: &Disturbance| {
            matches!(d.fault.what, Effect::RolledBack | Effect::SilentLoss) && d.start_ns <= end_ns
        };
        let is_sole_copy = op.asked.n == 1
            && !evidence.data.changes_ring
            && evidence.datacenters.windows(2).all(|pair| pair[0] == pair[1]);
        // Release 0.1.2 goes on with what is left, and keeps no record of the loss.
        let homes = &evidence.history.keys[op.key.0 as usize].homes;
        let was_old = |home: &NodeNo| evidence.data.ran_last_release(*home, write.start_ns, end_ns);
        is_sole_copy
            && acks.hinted == 0
            && evidence.rules.sync_always
            && evidence.data.fallback_replies.is_some()
            && !homes.iter().any(was_old)
            && evidence.data.losses_accepted_ns.is_some_and(|at_ns| end_ns < at_ns)
            && !evidence.disturbances.iter().any(is_replaced)
    }

    /// True if each hint of the write is with a node that was asked, or on its home replica.
    fn meet_a_hint(self, acks: &Acks) -> bool {
        let is_undone = !acks.losses(effective_until(self.op)).is_empty();
        self.has_hints && !is_undone && self.evidence.rings.seen.is_empty()
    }

    /// The least number of replicas that both acked `write` and replied.
    fn overlap(self, write: &Operation, acks: &Acks) -> u8 {
        let Self { evidence, op, need, each, .. } = self;
        if self.is_global || evidence.is_global(write) {
            let replies = need * each.unwrap_or(1);
            return (acks.received + replies).saturating_sub(op.asked.n.max(write.asked.n));
        }
        if each.or(write.asked.each).is_none() && !evidence.are_near(write.node, op.node) {
            return 0;
        }
        if evidence.rules.n_changes {
            // R and W are numbers of different rings. The levels of such plans always overlap.
            return 1;
        }
        let local = if write.asked.each.is_some() { write.asked.need } else { acks.received };
        (local + need).saturating_sub(op.asked.n)
    }

    /// The exemption, if all of `overlap` home replicas may reply without `write`.
    fn lost(
        self,
        view: &KeyView<'_>,
        write: &Operation,
        acks: &Acks,
        overlap: usize,
    ) -> Option<&'static str> {
        let (evidence, end_ns) = (self.evidence, effective_until(self.op));
        let losses = acks.losses(end_ns);
        let home_acks = usize::from(acks.received.saturating_sub(acks.hinted));
        let last_of_all = losses.get(home_acks.saturating_sub(1));

        let last_silent = losses.iter().filter(|loss| loss.is_silent).nth(overlap - 1);
        if let Some(loss) = last_of_all.or(last_silent) {
            return Some(loss.reason);
        }
        if losses.len() < overlap {
            return None;
        }
        // A replica that moved since may have lost the write at any of its nodes.
        let from_ns = write.start_ns.saturating_sub(evidence.rules.recovery_ns);
        let holders = evidence.holders(view.key, write.node, from_ns, end_ns);
        let may_have_moved = acks.hinted > 0
            || evidence.rules.n_changes
            || holders.iter().any(|nodes| nodes.len() > 1);
        let homes: BTreeSet<NodeNo> = holders.into_iter().flatten().collect();
        let (near, far): (Vec<NodeNo>, Vec<NodeNo>) =
            homes.iter().partition(|home| evidence.are_near(self.op.node, **home));
        let is_unverified = |home: &NodeNo| {
            let since = view.copies.distrusted_ns(*home, write).filter(|since| *since <= end_ns);
            since.is_some_and(|since| are_cut_off(evidence, *home, &far, (since, end_ns)))
        };
        if !near.is_empty() && near.iter().all(is_unverified) {
            return None;
        }
        // The procedure after a disaster waits for all replicas.
        let ended_ns = evidence.disaster.as_ref().map(|span| span.end);
        let recovered_ns = ended_ns.filter(|at_ns| *at_ns < self.op.start_ns).unwrap_or(0);
        let stays_lost = |loss: &&Loss| {
            let mut others = homes.iter().filter(|other| **other != loss.node);
            // One that has lost the write too is not missed, unless a replica has moved to it.
            let is_missed = |other: &NodeNo| {
                (may_have_moved || losses.iter().all(|own| own.node != *other))
                    && was_away(evidence, *other, loss.at_ns.max(recovered_ns), end_ns)
            };
            loss.is_silent || others.any(is_missed)
        };
        (losses.iter().filter(stays_lost).count() >= overlap).then_some("source-unreachable")
    }
}

/// The exemption, if a sloppy read of `need` replicas may have counted a node that is no home.
fn sloppiness(evidence: &Evidence, op: &Operation, need: u8) -> Option<&'static str> {
    let end_ns = effective_until(op);
    let notes = evidence.data.fallback_replies.as_ref();
    if notes.is_none_or(|notes| !notes.during(op, end_ns).is_empty()) {
        return Some("fallback");
    }
    // Storage nodes that stay know of a removal before it takes effect. Proxies may not.
    let stays = || evidence.rings.seen.iter().all(|ring| ring.owners.contains(&op.node));
    // Where N changes, the history has the R of the highest N, and the read may have had less.
    let may_ask_one = need == 1 || evidence.rules.n_changes;
    let unaware = evidence.removed_unawares(op.start_ns, end_ns);
    let replies = evidence.data.lone_replies.during(op, end_ns);
    let rests_on_one = replies.iter().any(|(_, replica)| unaware.contains(replica));
    (may_ask_one && rests_on_one && !stays()).then_some("sloppy-at-removed-node")
}

/// True if `home` could exchange nothing with any node of `far` in this time, and one of these was
/// up. So it had to wait for that one.
fn are_cut_off(
    evidence: &Evidence,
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
fn was_away(evidence: &Evidence, node: NodeNo, from_ns: u64, to_ns: u64) -> bool {
    let node = Machine::Node(node);
    let has_broken_link =
        |fault: Fault| fault.broken_link().is_some_and(|(from, to)| from == node || to == node);
    let mut then = evidence.disturbances.iter().filter(|d| d.overlaps(from_ns, to_ns));
    then.any(|d| d.fault.silences(node) || has_broken_link(d.fault))
}
