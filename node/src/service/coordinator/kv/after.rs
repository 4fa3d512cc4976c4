//! GET with the context of a client: the answer covers every write that the client has seen.
//!
//! Most reads do so by themselves: then one comparison is all that this costs. Otherwise a replica
//! lags behind, and others are asked until the answer covers the context:
//!
//! ```text
//! R replies ─▶ home replicas near here ─▶ hints ─▶ pause ─▶ all home replicas ─▶ hints ─▶ pause …
//!                                    └──▶ watch a home replica near here
//! ```
//!
//! A write from another datacenter is usually on its way here, and arrives before any reply from
//! there. The watch ends the read at that moment.
//!
//! # Writes that no node remembers
//!
//! A context may name writes that are gone for good: the key was deleted and its tombstone
//! collected, or old actors were [pruned](crate::domain::object::pruning). No replica will ever
//! cover it. A write that is only late looks the same to one replica, but some node still has it.
//! So the answer is what there is, once every node that can have the write has said that it does
//! not. While one of them is away, no node can tell, and the client gets [`Refusal::Behind`].
//!
//! The order matters. A hint is removed after its home replica has the write. So the home replicas
//! must be asked after the hints: the other way round, a write could slip past both.

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;

use super::read::{NoReply, Question, Source};
use crate::domain::causality::CausalContext;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::policy::Policy;
use crate::domain::refusal::Refusal;
use crate::domain::ring::Home;
use crate::rpc::message::RequestHead;
use crate::runtime::{mutant, time};
use crate::service::cluster::calls;
use crate::service::coordinator::{Coordinator, Wanted};

/// The longest pause before the replicas are asked again, in times of the first one.
const PAUSE_FACTOR_MAX: u32 = 16;
/// Time for which a replica keeps a watch, even if the read has ended.
const WATCH_FOR: Duration = Duration::from_secs(1);

/// What an answer must cover.
#[derive(Debug, Default)]
pub struct After {
    /// The writes that the client has seen.
    pub seen: CausalContext,
    /// What a home replica had for the key a moment ago. It becomes a part of the answer.
    pub news: Option<Arc<Object>>,
}

/// The replies so far, merged.
#[derive(Clone)]
struct Found<'a> {
    object: Option<Arc<Object>>,
    seen: &'a CausalContext,
    policy: Policy,
}

impl Found<'_> {
    fn add(&mut self, reply: &Object) {
        let mut object = self.object.take().unwrap_or_default();
        Arc::make_mut(&mut object).merge_under(self.policy, reply);
        self.object = Some(object);
    }

    fn is_enough(&self) -> bool {
        let known = self.object.as_ref().map(|object| object.context());
        known.map_or(self.seen.is_empty(), |known| known.covers(self.seen))
            || mutant("reads-ignore-after")
    }
}

impl Coordinator {
    /// Reads `key` from R replicas, and from others until the answer covers `after`.
    ///
    /// # Errors
    /// [`Refusal::Behind`], and those of [`read`](Self::read).
    pub async fn read_after(
        &self,
        head: RequestHead,
        key: &Key,
        wanted: Wanted,
        after: &After,
    ) -> Result<Option<Arc<Object>>, Refusal> {
        let object = self.read(head, key, wanted).await?;
        let policy = self.replica.policy(key.bucket());
        let mut found = Found { object, seen: &after.seen, policy };
        if let Some(news) = &after.news {
            found.add(news);
        }
        if !found.is_enough() {
            event::ReadBehind { key: key.token() }.note();
            self.catch_up(head, key, &mut found).await?;
        }
        Ok(found.object)
    }

    /// Asks for `key` until the replies are enough, or no node knows more.
    async fn catch_up(
        &self,
        head: RequestHead,
        key: &Key,
        found: &mut Found<'_>,
    ) -> Result<(), Refusal> {
        // Other datacenters are asked only if the replicas near here cannot help.
        let view = self.cluster.view();
        self.ask_each(head, key, &view.homes_here(key), false, found).await;
        if found.is_enough() {
            return Ok(());
        }
        let watches = view.has_far_replicas() && !mutant("read-after-waits-for-the-wan");
        let so_far = found.clone();
        *found = tokio::select! {
            biased;
            searched = self.search(head, key, found) => return searched,
            arrived = self.await_arrival(head, key, so_far), if watches => arrived,
        };
        Ok(())
    }

    /// Watches a home replica near here until `found` is enough.
    async fn await_arrival<'a>(
        &self,
        head: RequestHead,
        key: &Key,
        mut found: Found<'a>,
    ) -> Found<'a> {
        let mut known =
            found.object.as_ref().map(|object| object.context().clone()).unwrap_or_default();
        while !found.is_enough() {
            let news = self.news(head.request_id, key, &known, WATCH_FOR).await;
            known.join(news.context());
            found.add(&news);
        }
        found
    }

    /// Asks all owners for hints and then all home replicas, in rounds.
    async fn search(
        &self,
        head: RequestHead,
        key: &Key,
        found: &mut Found<'_>,
    ) -> Result<(), Refusal> {
        let first_pause = self.timeouts.retry_pause;
        let mut pause = first_pause;
        loop {
            let view = self.cluster.view();
            // While N grows, new replicas refuse reads. Each acked write is on the others too.
            let readable = view.ring().record().read_slots();
            let is_read = |home: &Home| {
                view.ring().slot(home.replica).is_some_and(|slot| readable.contains(slot))
            };
            let homes: Vec<Home> =
                view.homes(view.partition_of(key)).iter().copied().filter(is_read).collect();
            let keeps_hints = |node| Home { node, ..homes[0] };
            let others: Vec<Home> = view.owners().into_iter().map(keeps_hints).collect();
            let has_asked_for_hints = self.ask_each(head, key, &others, true, found).await;
            if found.is_enough() {
                return Ok(());
            }
            if time::now() + pause >= head.deadline {
                return Err(Refusal::Behind);
            }
            time::sleep(pause).await;
            pause = (2 * pause).min(PAUSE_FACTOR_MAX * first_pause);
            let all_answered = self.ask_each(head, key, &homes, false, found).await;
            if found.is_enough() {
                return Ok(());
            }
            if all_answered && has_asked_for_hints {
                event::SeenWritesForgotten { key: key.token() }.note();
                if event::ARE_READ && homes.len() < view.ring().n() {
                    event::FillingReplicaPassedOver { key: key.token() }.note();
                }
                return Ok(());
            }
        }
    }

    /// Asks all `homes` at once for what they hold, or for their hints, until the replies are
    /// enough. True if each has answered.
    async fn ask_each(
        &self,
        head: RequestHead,
        key: &Key,
        homes: &[Home],
        for_hints: bool,
        found: &mut Found<'_>,
    ) -> bool {
        let view = &self.cluster.view();
        let ask = |home: Home| async move {
            // A silent replica must not hold up the next round: the others may know more then.
            let deadline = calls::deadline(view, [home.node], self.timeouts.slow_ack);
            let head = RequestHead { deadline: deadline.min(head.deadline), ..head };
            let source = Source { slot: 0, home, is_fallback: for_hints };
            self.ask_source(source, &Question { head, key, own: None, leaf: None }).await
        };
        let mut replies = calls::fan_out(homes.iter().copied().map(ask).collect());
        let mut all_answered = true;
        while let Some((_, reply)) = replies.next().await {
            match reply {
                Ok(Some(object)) => found.add(&object),
                Ok(None) | Err(NoReply::NoHint) => {}
                Err(NoReply::Failed(_)) => all_answered = false,
            }
            if found.is_enough() {
                break;
            }
        }
        all_answered
    }
}
