//! Finds the values that a DELETE without a context, or a write with `*`, must replace.
//!
//! A strict write is on W home replicas, so a strict read finds it. A sloppy write may be on any W
//! storage nodes. So a sloppy request also asks all fallbacks for their hints, and needs one more
//! home replica for each that does not reply. Then fewer than W nodes were left out.
//!
//! The fallbacks come first: a hint that is delivered meanwhile is then on its home replica.

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;

use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::quorum::Level;
use crate::domain::refusal::Refusal;
use crate::domain::ring::NodeIndex;
use crate::rpc::CallError;
use crate::rpc::message::{FetchHinted, RequestHead};
use crate::runtime::{mutant, time};
use crate::service::coordinator::{Coordinator, Wanted};

/// What the fallbacks of a key have replied.
#[derive(Default)]
struct Hints {
    objects: Vec<Arc<Object>>,
    /// The number of fallbacks without a reply.
    silent: usize,
}

impl Coordinator {
    /// Reads `key` from so many nodes that it has every write whose W overlaps with `wanted`.
    ///
    /// # Errors
    /// [`Refusal::QuorumUnmet`] and [`Refusal::DeadlineExceeded`].
    pub(super) async fn read_to_replace(
        &self,
        head: RequestHead,
        key: &Key,
        wanted: Wanted,
    ) -> Result<Option<Arc<Object>>, Refusal> {
        let strict = Wanted { sloppy: false, ..wanted };
        if !wanted.sloppy || mutant("replacement-skips-the-fallbacks") {
            return self.read(head, key, strict).await;
        }
        let copies = self.cluster.view().copies();
        let required = wanted.level.of(copies).unwrap_or(copies);
        let hints = self.hints_of_fallbacks(head, key, (copies - required).into()).await;
        let with_spares = usize::from(required) + hints.silent;
        let level = match u8::try_from(with_spares) {
            Ok(_) if hints.silent == 0 => wanted.level,
            Ok(count) if count <= copies => Level::Count(count),
            too_many => return Err(self.unmet(head.deadline, too_many.unwrap_or(u8::MAX), 0, 0)),
        };
        let mut found = self.read(head, key, Wanted { level, ..strict }).await?;
        let policy = self.replica.policy(key.bucket());
        for hint in hints.objects {
            Arc::make_mut(found.get_or_insert_default()).merge_under(policy, &hint);
        }
        Ok(found)
    }

    /// Asks all fallbacks of `key`. `spare` home replicas can make up for as many of them.
    async fn hints_of_fallbacks(&self, head: RequestHead, key: &Key, spare: usize) -> Hints {
        let view = self.cluster.view();
        let fallbacks = view.fallbacks(view.partition_of(key), view.read_in());
        let homes = view.homes(view.partition_of(key));
        let near = &homes[view.ring().homes_part(view.read_in())];
        let down_homes = near.iter().filter(|home| !view.is_live(home.node)).count();
        let dispensable = spare.saturating_sub(down_homes);

        let ask = async |node: NodeIndex| match view.peer(node) {
            Some(peer) => {
                let request = FetchHinted { key: key.clone() };
                peer.call_with_retry(head, &request, self.timeouts.retry()).await
            }
            None => Ok::<_, CallError>(self.replica.hinted(key)),
        };
        let mut waiting: FuturesUnordered<_> = fallbacks.iter().map(|node| ask(*node)).collect();
        let mut hints = Hints { objects: Vec::new(), silent: fallbacks.len() };
        let slow_at = time::now() + self.timeouts.slow_read;
        loop {
            let reply = tokio::select! {
                biased;
                reply = waiting.next() => reply,
                () = time::sleep_until(slow_at), if hints.silent <= dispensable => None,
            };
            match reply {
                Some(Ok(hint)) => {
                    hints.objects.extend(hint);
                    hints.silent -= 1;
                }
                Some(Err(error)) => tracing::debug!(%key, %error, "a fallback does not reply"),
                None => return hints,
            }
        }
    }
}
