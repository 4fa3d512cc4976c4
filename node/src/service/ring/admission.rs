//! Asks for the [admission](crate::domain::ring::admission) of this node's data directory.
//!
//! The proposal that admits a voter also ends a *fork*: two different rings with one number. Votes
//! cannot prevent one if all nodes that knew a ring are away while the others are founded again or
//! run on disk images. Each connection names the rings of its two ends, so the fork shows when they
//! meet.

use std::sync::Arc;
use std::time::Duration;

use rand::RngExt as _;

use super::RingKeeper;
use crate::domain::causality::NodeId;
use crate::domain::event;
use crate::domain::membership::Health;
use crate::domain::ring::NodeIndex;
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
        Seat { node: view.me(), directory: engine.identity().node, admission }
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

    /// Asks whenever this directory needs an admission, and ends forks. Never returns.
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
                self.ask_for_admission(&view, pause == LOOK_EVERY).await;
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

    /// Asks once. A node that is no voter proposes a ring only if it `has_waited` in vain: a vote
    /// that its proposer has given up blocks each inquiry.
    async fn ask_for_admission(&self, view: &View, has_waited: bool) {
        let ring = view.ring().record();
        if self.seat(view).is_voter(ring) {
            return self.propose_renewal(view).await;
        }
        let voters: Vec<NodeIndex> = ring.voters.iter().map(|voter| voter.node).collect();
        let answers = self.ask(view, &voters, admission::inquiry(ring)).await;
        if admission::is_newest(ring, answers) {
            let _unchanged = self.acceptor.lock().await;
            if let Err(error) = self.admit().await {
                tracing::warn!(%error, "cannot write the admission: trying again");
            }
        } else if has_waited {
            self.propose_renewal(view).await;
        }
    }

    /// Proposes the ring of `view` again under the next number, with the present directories.
    async fn propose_renewal(&self, view: &View) {
        let next = admission::renewal(view.ring().record(), |name| self.directory_of(name));
        if let Err(error) = self.decide(next).await {
            tracing::debug!(%error, "cannot renew the ring: trying again");
        }
    }
}
