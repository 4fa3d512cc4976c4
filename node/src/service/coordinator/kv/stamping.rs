//! The time of a write. It is taken once, before the write changes anything.
//!
//! A node whose clock is slow would store a value that has expired already, in place of the old
//! one. So a write first hears the clocks of as many nodes as must ack it, up to a majority.
//!
//! Where the last write wins, a wrong clock may have left a timestamp from the future. A write by
//! the right time would lose to it. So each node tells its highest timestamp with its clock. While
//! that of a replica is in the future, a write first reads the key, and is stamped above it.

use std::sync::Arc;

use futures_util::StreamExt;

use super::write::Wanted;
use crate::domain::clocks::MajorityTime;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::policy::Policy;
use crate::domain::quorum::Level;
use crate::domain::refusal::Refusal;
use crate::domain::ring::{Home, NodeIndex};
use crate::rpc::message::{Fetch, Fetched, RequestHead};
use crate::rpc::{CallError, Peer};
use crate::runtime::{mutant, time};
use crate::service::cluster::calls;
use crate::service::cluster::{Electorate, Homes};
use crate::service::coordinator::Coordinator;
use crate::service::replica::{Intent, Stamping};

impl Coordinator {
    /// The time for a write of `key` that has an expiry, or whose timestamp counts.
    ///
    /// # Errors
    /// [`Refusal`]: too few nodes respond for the write to get its acks.
    pub(crate) async fn write_time(
        &self,
        head: RequestHead,
        key: &Key,
        wanted: Wanted,
    ) -> Result<MajorityTime, Refusal> {
        let give_up_at = time::now() + self.timeouts.unreachable;
        loop {
            self.cluster.await_clocks(key, Electorate::Local, head.deadline).await;
            if let Some(time) = self.cluster.witnessed_time(key, self.clocks_needed(key, wanted)) {
                return Ok(time);
            }
            let (view, now) = (self.cluster.view(), time::now());
            // As long as the write itself would wait for them.
            let may_respond = |(node, peer): (NodeIndex, &Peer)| {
                !view.is_down(node)
                    && (now < give_up_at || peer.is_usable() && peer.ask_for_clock())
            };
            if now >= head.deadline || !view.witnesses(key).any(may_respond) {
                return Err(self.unmet(head.deadline, self.acks_needed(wanted.level), 0, 0));
            }
            time::sleep(self.timeouts.retry_pause / 2).await;
        }
    }

    /// The number of other nodes that this one must hear for the write, up to a majority.
    fn clocks_needed(&self, key: &Key, wanted: Wanted) -> u8 {
        let (view, others) =
            (self.cluster.view(), self.acks_needed(wanted.level).saturating_sub(1));
        if mutant("write-waits-for-no-clock") {
            0
        } else if self.own_replica(key.token()).is_some() {
            others.min(view.copies() / 2)
        } else {
            // It forwards the write, unless it can ack it alone as a fallback.
            (others > 0 || !wanted.sloppy || !view.is_owner()).into()
        }
    }

    /// What decides the timestamp of `intent`, which this node is about to mint.
    pub(in crate::service::coordinator) async fn stamping(
        &self,
        head: RequestHead,
        key: &Key,
        intent: &Intent,
        wanted: Wanted,
    ) -> Result<Stamping, Refusal> {
        match self.replica.policy(key.bucket()) {
            Policy::Siblings => Ok(Stamping::at(self.cluster.time(key).stamp_ms)),
            Policy::LastWrite if mutant("last-write-goes-by-the-own-clock") => {
                Ok(Stamping::at(time::wall_clock_ms()))
            }
            Policy::LastWrite => Box::pin(self.lww_stamping(head, key, intent, wanted)).await,
        }
    }

    async fn lww_stamping(
        &self,
        head: RequestHead,
        key: &Key,
        intent: &Intent,
        wanted: Wanted,
    ) -> Result<Stamping, Refusal> {
        let time = self.write_time(head, key, wanted).await?;
        let own_ms = self.replica.highest_stamp_with(key).await;
        let view = self.cluster.view();
        let homes = match wanted.level {
            Level::Each | Level::Global => view.homes(view.partition_of(key)),
            Level::One | Level::Quorum | Level::All | Level::Count(_) => view.homes_here(key),
        };
        let told = homes.iter().filter_map(|home| view.peer(home.node)).map(Peer::highest_stamp_ms);
        let mut stamping = Stamping::at(time.stamp_ms);
        if time.is_future(told.fold(own_ms.max(intent.newest_ms), u64::max))
            && !mutant("future-timestamp-is-not-read")
        {
            event::TimestampsRead { key: key.token() }.note();
            self.metrics.lww_reads.increment();
            let rival = self.read_rival(head, key, &homes, wanted).await;
            let told = view.witnesses(key).map(|(_, peer)| peer.highest_stamp_ms());
            stamping.known_ms = told.fold(own_ms.max(rival.newest_ms()), u64::max);
            stamping.rival = Some(Arc::new(rival));
        }
        Ok(stamping)
    }

    /// The latest write of `key` at W of its `homes`, or at a majority if that is more. It takes
    /// what has come after a while, since the write may get its acks without them.
    async fn read_rival(
        &self,
        head: RequestHead,
        key: &Key,
        homes: &Homes,
        wanted: Wanted,
    ) -> Object {
        let (view, now) = (self.cluster.view(), time::now());
        let (acks, majority) = (usize::from(self.acks_needed(wanted.level)), homes.len() / 2 + 1);
        let mut deadline = now + head.deadline.since(now) / 2;
        let live = homes.iter().filter(|home| view.is_live(home.node)).count();
        if acks < majority || wanted.sloppy && live < acks {
            deadline = deadline.min(now + self.timeouts.slow_read);
        } else if wanted.sloppy {
            let nodes = homes.iter().map(|home| home.node);
            deadline = deadline.min(calls::deadline(&view, nodes, self.timeouts.slow_ack));
        }
        let (head, partition) = (RequestHead { deadline, ..head }, view.partition_of(key));
        let fetch = |&Home { replica, .. }: &Home| async move {
            let request = Fetch { replica, key: key.clone(), known: None };
            self.ask_holder(head, partition, &request).await.1
        };
        let asked = homes.iter().filter(|home| !view.is_down(home.node));
        let mut replies = calls::fan_out(asked.map(fetch).collect());
        let mut rival = self.replica.hinted(key).as_deref().cloned().unwrap_or_default();
        let (mut missing, mut unverified) = (acks.max(majority), 0);
        while missing > 0
            && let Ok(Some(reply)) = time::timeout_at(deadline, replies.next()).await
        {
            missing -= usize::from(reply.is_ok());
            unverified +=
                usize::from(matches!(reply, Err(CallError::Refused(Refusal::Unverified { .. }))));
            if unverified >= missing {
                // Such copies tell nothing, but they ack.
                deadline = deadline.min(time::now() + self.timeouts.slow_read);
            }
            if let Ok(Fetched::Object(object)) = reply {
                rival.merge_under(Policy::LastWrite, &object);
            }
        }
        rival
    }
}
