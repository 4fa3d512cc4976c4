//! The copies of a write that are still pending when its response is ready, or its client is gone.
//!
//! They go on in a task, of which there are
//! [`BACKGROUND_MAX`](crate::service::coordinator::BACKGROUND_MAX) at most. At that limit this node
//! keeps a hint for each pending copy instead. A node without data keeps no hints: it delays the
//! response, so that the limit on requests in flight sheds load.

use std::mem::take;
use std::sync::Arc;

use futures_util::FutureExt;

use super::copies::Copies;
use super::far::FarSending;
use super::sending::Sending;
use crate::domain::event;
use crate::runtime::time::{self, Instant};
use crate::runtime::{mutant, rare, task};
use crate::service::repair::hints;

/// The copies of a write whose coordinator waits for acks.
///
/// A request is dropped when its client closes the connection. The write is in the local log by
/// then, so its copies must go on: otherwise replicas differ until anti-entropy runs.
pub(super) struct Pending {
    pub(super) sender: Arc<Copies>,
    pub(super) near: Sending,
    pub(super) far: FarSending,
}

impl Pending {
    /// Hands the copies to [`Copies::finish`].
    pub(super) async fn finish(mut self, deadline: Instant) {
        self.sender.finish(take(&mut self.near), take(&mut self.far), deadline).await;
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        if self.near.is_empty() && self.far.is_empty() {
            return;
        }
        let (sender, near, far) = (self.sender.clone(), take(&mut self.near), take(&mut self.far));
        task::spawn_if_running(async move {
            if !mutant("disconnect-drops-pending-copies") {
                sender.finish(near, far, time::now()).await;
            }
        });
    }
}

impl Copies {
    /// Takes over the pending copies. Returns by `deadline`, and at once below the limit.
    pub(super) async fn finish(&self, mut near: Sending, mut far: FarSending, deadline: Instant) {
        if near.is_empty() && far.is_empty() {
            return;
        }
        far.drop_hedges();
        self.note_answered();
        let keeps_hints = || self.coordinator.cluster.view().is_owner();
        let is_full = rare::path(event::RareBackgroundFull::NAME) && keeps_hints();
        if !is_full && let Some(permit) = self.coordinator.background_permit() {
            task::spawn(async move {
                drain(&mut near, &mut far).await;
                drop(permit);
            });
        } else if !keeps_hints() {
            let _late = Box::pin(time::timeout_at(deadline, drain(&mut near, &mut far))).await;
        } else if !mutant("pending-copies-are-dropped") {
            // One poll sends the requests that have not left yet.
            let _pending = drain(&mut near, &mut far).now_or_never();
            self.hint_pending(&near, &far);
        }
    }

    /// Keeps a hint for each pending copy. None counts as an ack, so nothing waits for the disk.
    fn hint_pending(&self, near: &Sending, far: &FarSending) {
        let Self { coordinator, key, object, .. } = self;
        let view = coordinator.cluster.view();
        let holders = near.pending().filter_map(|home| view.holder(view.partition_of(key), home));
        let datacenters = far.pending().filter(|at| !view.ring().homes_part(*at).is_empty());
        let owners = holders.map(|node| Arc::from(view.name(node)));
        for owner in owners.chain(datacenters.map(|at| view.hint_owner(at))) {
            let (replica, metrics) = (&coordinator.replica, &coordinator.metrics);
            if let Err(refusal) = hints::keep(replica, metrics, &owner, key, object.clone()) {
                tracing::debug!(%key, %owner, %refusal, "hint was not kept here");
            }
        }
    }
}

/// Drives all copies to their end. A slow local replica does not hold up remote datacenters.
async fn drain(near: &mut Sending, far: &mut FarSending) {
    let near = async { while near.next().await.is_some() {} };
    let far = async { while far.next().await.is_some() {} };
    futures_util::future::join(near, far).await;
}
