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
use crate::rpc::message::RequestHead;
use crate::runtime::{mutant, time};
use crate::service::cluster::View;
use crate::service::coordinator::{Coordinator, Wanted};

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
        if !wanted.sloppy || mutant("replacement-skips-the-fallbacks") {
            return self.read(head, key, Wanted { sloppy: false, ..wanted }).await;
        }
        let view = self.cluster.view();
        let fallbacks = view.fallbacks(view.partition_of(key), view.read_in());
        let ask = async |node: NodeIndex| match view.peer(node) {
            Some(peer) => self.fetch_hinted(peer, head, key).await,
            None => Ok::<_, CallError>(self.replica.hinted(key)),
        };
        let mut waiting: FuturesUnordered<_> = fallbacks.iter().map(|node| ask(*node)).collect();
        let mut hints = Hints { objects: Vec::new(), silent: fallbacks.len() };

        // Wait for all fallbacks, but only briefly for those that home replicas can make up for.
        let dispensable = spare_homes(&view, key, wanted.level);
        let slow_at = time::now() + self.timeouts.slow_read;
        while !waiting.is_empty() {
            tokio::select! {
                biased;
                Some(reply) = waiting.next() => hints.take(key, reply),
                () = time::sleep_until(slow_at), if hints.silent <= dispensable => break,
            }
        }
        if mutant("replacement-gives-a-slow-fallback-up") {
            waiting.clear();
        }

        // A home replica may be slower still. So each late reply begins another read.
        let mut reads = FuturesUnordered::new();
        reads.push(self.read_homes(head, key, wanted, hints.silent));
        let mut found = loop {
            tokio::select! {
                biased;
                Some(read) = reads.next() => {
                    let is_last = reads.is_empty() && waiting.is_empty();
                    if read.is_ok() || is_last {
                        break read?;
                    }
                }
                Some(reply) = waiting.next() => {
                    hints.take(key, reply);
                    reads.push(self.read_homes(head, key, wanted, hints.silent));
                }
            }
        };

        let policy = self.replica.policy(key.bucket());
        for hint in hints.objects {
            Arc::make_mut(found.get_or_insert_default()).merge_under(policy, &hint);
        }
        Ok(found)
    }

    /// A strict read with one more home replica for each of the `silent` fallbacks.
    async fn read_homes(
        &self,
        head: RequestHead,
        key: &Key,
        wanted: Wanted,
        silent: usize,
    ) -> Result<Option<Arc<Object>>, Refusal> {
        let copies = self.cluster.view().copies();
        let required = wanted.level.of(copies).unwrap_or(copies);
        let level = match u8::try_from(usize::from(required) + silent) {
            Ok(_) if silent == 0 => wanted.level,
            Ok(count) if count <= copies => Level::Count(count),
            too_many => return Err(self.unmet(head.deadline, too_many.unwrap_or(u8::MAX), 0, 0)),
        };
        self.read(head, key, Wanted { level, sloppy: false, ..wanted }).await
    }
}

/// What the fallbacks of a key have replied.
struct Hints {
    objects: Vec<Arc<Object>>,
    /// The number of fallbacks without a reply.
    silent: usize,
}

impl Hints {
    /// Adds the reply of one fallback. One whose call has failed stays silent.
    fn take(&mut self, key: &Key, reply: Result<Option<Arc<Object>>, CallError>) {
        match reply {
            Ok(hint) => {
                self.objects.extend(hint);
                self.silent -= 1;
            }
            Err(error) => tracing::debug!(%key, %error, "a fallback does not reply"),
        }
    }
}

/// The number of live home replicas of `key` beyond those that a read at `level` needs.
fn spare_homes(view: &View, key: &Key, level: Level) -> usize {
    let copies = view.copies();
    let required = level.of(copies).unwrap_or(copies);
    let homes = view.homes(view.partition_of(key));
    let near = &homes[view.ring().homes_part(view.read_in())];
    let down = near.iter().filter(|home| !view.is_live(home.node)).count();
    usize::from(copies - required).saturating_sub(down)
}
