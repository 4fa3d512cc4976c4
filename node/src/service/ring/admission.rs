//! Proposes the ring that [admits](crate::domain::ring::admission) this node's data directory.
//!
//! The same proposal ends a *fork*: two different rings with one number. Votes cannot prevent one
//! if all nodes that knew a ring are away while the others are founded again or run on disk images.
//! Each connection names the rings of its two ends, so the fork shows when they meet.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::RngExt as _;

use super::RingKeeper;
use crate::domain::causality::NodeId;
use crate::domain::event;
use crate::domain::membership::Health;
use crate::domain::ring::admission::{self, Admission, Seat};
use crate::runtime::{mutant, rng, time};
use crate::service::cluster::View;

/// Time between two looks while nothing is due, and the longest pause between two proposals.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The first pause after a proposal that has failed.
const PAUSE_MIN: Duration = Duration::from_millis(20);
/// The longest pause before the proposal that ends a fork. If both sides decide at once, the next
/// number forks too.
const FORK_PAUSE_MAX: Duration = Duration::from_secs(4);
/// The longest time for which a start waits until it serves its replicas. The node then routes
/// requests without them.
const START_WAITS: Duration = Duration::from_secs(1);

impl RingKeeper {
    /// This node's part in the ring of `view`.
    pub(super) fn seat(&self, view: &View) -> Seat {
        let engine = self.replica.engine();
        let mut admission = engine.admission();
        if engine.directory().findings().is_some() {
            // Evidence counts at once, however slow the disk is.
            admission = Admission::AwaitedWithOldId;
        }
        let holds_up_a_replica = self.holds_up_a_replica.load(Ordering::Relaxed);
        Seat { node: view.me(), directory: engine.identity().node, admission, holds_up_a_replica }
    }

    /// True if this directory [may deny](Seat::may_deny) a replica. If not, it asks to be admitted.
    pub(super) fn try_to_deny(&self) -> bool {
        let may_deny = self.seat(&self.view()).may_deny();
        if !may_deny && !self.holds_up_a_replica.swap(true, Ordering::Relaxed) {
            self.cluster.note_change();
        }
        may_deny
    }

    /// True while this node's directory needs an admission, and has none.
    pub(crate) fn awaits_admission(&self) -> bool {
        let view = self.view();
        let seat = self.seat(&view);
        seat.admission != Admission::Granted
            && seat.is_waiting(view.ring().record(), &self.replica.partitions().holdings())
    }

    /// Gives a start a moment to be admitted, so that its first requests find its replicas.
    pub(crate) async fn let_admission_come(&self) {
        let give_up_at = time::now() + START_WAITS;
        let partitions = self.replica.partitions();
        while self.replica.engine().directory().findings().is_none()
            && partitions.all_claimed().next().is_some()
            && time::now() < give_up_at
        {
            time::sleep(PAUSE_MIN / 2).await;
        }
    }

    /// The id of the directory that the member called `name` has, if it is up.
    pub(super) fn directory_of(&self, name: &str) -> Option<NodeId> {
        self.gossip.live(name).map(|info| info.node)
    }

    /// The members that keep a new era from beginning by itself. Each is away, and may have a later
    /// ring: it stores data, or it is a spare node that may have joined since.
    pub(crate) fn awaited_members(&self) -> Vec<String> {
        let view = self.view();
        let mut awaited = Vec::new();
        for node in view.owners() {
            if !view.is_live(node) {
                awaited.push(view.name(node).to_owned());
            }
        }
        for member in self.gossip.members() {
            let is_spare =
                member.info.vnodes > 0 && view.ring().index_of(&member.info.name).is_none();
            if is_spare && member.health != Health::Up {
                awaited.push(member.info.name.to_string());
            }
        }
        awaited
    }

    /// Proposes a ring whenever this directory needs one, or a fork has shown. Never returns.
    pub(super) async fn seek_admission(self: Arc<Self>) {
        let mut dice = rng::fork("admission");
        let mut pause = PAUSE_MIN;
        let mut has_asked = false;
        loop {
            let view = self.view();
            if self.must_ask(&view) {
                if !has_asked && self.awaits_admission() {
                    event::AdmissionAwaited.note();
                    tracing::info!("the data directory is new or old: asking to be admitted");
                }
                has_asked = true;
                self.propose_renewal(&view).await;
                // After a restore, many nodes ask at once.
                time::sleep(dice.random_range(pause / 2..=pause)).await;
                pause = LOOK_EVERY.min(2 * pause);
                continue;
            }
            pause = PAUSE_MIN;
            has_asked = false;
            if let Some(member) = self.cluster.forked_member()
                && view.is_owner()
                && !mutant("forked-rings-stay")
            {
                let number = view.ring().number();
                event::RingForked { ring: number }.note();
                tracing::warn!(
                    %number,
                    member,
                    "another node has a different ring with this number: one will replace the other"
                );
                time::sleep(dice.random_range(Duration::ZERO..=FORK_PAUSE_MAX)).await;
                self.propose_renewal(&view).await;
            }
            // Late or not: the next look tells.
            let _changed = time::timeout(LOOK_EVERY, self.cluster.changed()).await;
        }
    }

    fn must_ask(&self, view: &View) -> bool {
        let seat = self.seat(view);
        // The steps of a recovery would withdraw the admission again.
        if self.replica.engine().directory().findings().is_some() {
            return false;
        }
        // Most nodes need not look at their holdings.
        if seat.has_vote(view.ring().record()) {
            return false;
        }
        seat.must_ask(view.ring().record(), &self.replica.partitions().holdings())
    }

    /// Proposes the ring of `view` again under the next number, with the present directories.
    async fn propose_renewal(&self, view: &View) {
        let next = admission::renewal(view.ring().record(), |name| self.directory_of(name));
        if let Err(error) = self.decide(next).await {
            tracing::debug!(%error, "cannot renew the ring: trying again");
        }
    }
}
