//! Lists keys of one partition: merges a page from each of R home replicas
//! ([`domain::listing`](crate::domain::listing)).
//!
//! `buckets` puts the pages of many partitions together.
//!
//! Only home replicas are asked, so a listing is always strict: hints are not in it until they are
//! handed over. A home replica whose copy is unverified does not count. Stale replicas are repaired
//! afterwards, for [`REPAIRS_MAX`] keys of a page at the most: anti-entropy repairs the others.

use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use crate::domain::key::{Key, Token};
use crate::domain::listing::bucket::{ALL_BUCKETS, BucketListing, BucketPage, Cursor, MergedPage};
use crate::domain::listing::{self, Listing, Merged};
use crate::domain::quorum::{Level, Need, ReadAnswer, ReadTally, TallyState};
use crate::domain::refusal::Refusal;
use crate::domain::ring::{Home, NodeIndex, ReplicaId};
use crate::rpc::local_time;
use crate::rpc::message::{List, ListBucket, RequestHead};
use crate::runtime::{mutant, time};
use crate::service::cluster::bulk::PeerRequest;
use crate::service::coordinator::kv::read::Source;
use crate::service::coordinator::{Coordinator, Counted};
use crate::service::replica::requests::AnsweredHere;

/// Keys of an answer that are repaired.
const REPAIRS_MAX: usize = 64;

/// Keys of a page of all buckets. It bounds the memory of a page of very small values.
const SCAN_ENTRIES: u32 = 4_096;

/// What a page of all buckets must hold of the linearizable ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Registers {
    /// Every key with a chosen value. That takes a majority of replicas that vote. Without such
    /// buckets, it takes [complete](Counted::Complete) copies.
    All,
    /// What the replicas of its read level have.
    Found,
}

/// A page of all buckets.
pub(crate) struct Scanned {
    pub(crate) page: MergedPage,
    /// At least every ETag that the page's replicas know of its part of the ring, also of keys that
    /// are deleted or collected. 0: there is none.
    pub(crate) etag_floor: u64,
}

impl Coordinator {
    /// Returns the next page of `listing`, from R home replicas.
    ///
    /// # Errors
    /// [`Refusal::QuorumUnmet`] and [`Refusal::DeadlineExceeded`].
    pub async fn list(
        &self,
        head: RequestHead,
        listing: &Listing,
        level: Level,
    ) -> Result<Merged, Refusal> {
        self.list_tag(head, listing, (level, Counted::Verified)).await
    }

    /// [`list`](Self::list), from the copies that are counted.
    pub(crate) async fn list_tag(
        &self,
        head: RequestHead,
        listing: &Listing,
        level: (Level, Counted),
    ) -> Result<Merged, Refusal> {
        self.metrics.listings.increment();
        let (policies, bucket) = (self.replica.policies(), listing.prefix.bucket());
        let policy = policies.enter(bucket)?;
        let listed = self.fenced(|| self.list_once(head, listing, level)).await;
        policies.confirm(bucket, policy).and(listed)
    }

    async fn list_once(
        &self,
        head: RequestHead,
        listing: &Listing,
        (level, counted): (Level, Counted),
    ) -> Result<Merged, Refusal> {
        let began = local_time();
        let token = listing.prefix.token();
        let request = |replica| List { replica, listing: listing.clone() };
        let pages = self.pages(head, token, (level, counted), request, |_, page| Some(page));
        let pages = self.confirmed(head, Some(token), level, pages).await?;
        let policy = self.replica.policy(listing.prefix.bucket());
        let merged = listing::merge(listing, policy, &pages);
        if !local_time().may_have_slept_since(began) {
            self.repair_some(head, &merged.entries);
        }
        self.learn_time_of_page(head, &merged.entries).await;
        Ok(merged)
    }

    pub(super) async fn list_partition(
        &self,
        head: RequestHead,
        listing: &BucketListing,
        level: (Level, Counted),
    ) -> Result<MergedPage, Refusal> {
        let request = |replica| ListBucket { replica, listing: listing.clone() };
        let pages = || self.pages(head, listing.last, level, request, |_, page| Some(page));
        let pages = self.fenced(pages).await?;
        let policy = self.replica.policy(&listing.bucket);
        let merged = listing.merge(policy, &pages);
        self.repair_some(head, &merged.entries);
        self.learn_time_of_page(head, &merged.entries).await;
        Ok(merged)
    }

    /// Returns about `bytes` of the keys of all buckets after `from`, from R home replicas of its
    /// partition. The page has no `next` if it reaches the token `end`.
    ///
    /// It does not confirm the ring: an export with `r=one` must work on the last surviving node.
    pub(crate) async fn scan(
        &self,
        head: RequestHead,
        from: Cursor,
        end: Token,
        bytes: usize,
        (level, registers): (Level, Registers),
    ) -> Result<Scanned, Refusal> {
        self.metrics.listings.increment();
        let view = self.cluster.view();
        let last = view.ring().token_range(view.ring().partition_of(from.token)).1.min(end);
        let bucket = ALL_BUCKETS.to_owned();
        let listing =
            BucketListing { bucket, from, last, entries: SCAN_ENTRIES, bytes: bytes as u32 };
        let has_registers = self.replica.has_registers();
        let needs_voters = has_registers && registers == Registers::All;
        let counted =
            if registers == Registers::All { Counted::Complete } else { Counted::Verified };
        let etag_floor = AtomicU64::new(0);
        let ask = |replica| {
            let (request, etag_floor) =
                (ListBucket { replica, listing: listing.clone() }, &etag_floor);
            async move {
                let (node, page) = match needs_voters {
                    true => self.reply_of_voter(head, last, request).await,
                    false => self.counted_reply(head, (last, counted), request).await,
                };
                let Some((from, found)) = node.zip(page.as_ref()).filter(|_| has_registers) else {
                    return (node, page);
                };
                // Asked last: the floor covers what was collected before the page was read.
                let Some(floor) = self.floor_of(head, from).await else { return (node, None) };
                let floor = if mutant("export-omits-the-floor") { 0 } else { floor };
                let objects = found.entries.iter().map(|(_, object)| object);
                let floors = objects.filter(|object| object.is_register()).map(|one| one.floor());
                etag_floor.fetch_max(floors.fold(floor, u64::max), Ordering::Relaxed);
                (node, page)
            }
        };
        let levels = [level, if needs_voters { Level::Global } else { level }];
        let accept = |_, page: BucketPage| page.unmark();
        let pages = self.fenced(|| self.gather(head, last, &levels, ask, accept)).await?;
        let MergedPage { entries, next } =
            listing.merge_by(|key| self.replica.policy(key.bucket()), &pages);
        self.repair_some(head, &entries);
        self.learn_time_of_page(head, &entries).await;
        let next = next.or_else(|| Cursor::behind(last).filter(|_| last < end));
        Ok(Scanned { page: MergedPage { entries, next }, etag_floor: etag_floor.into_inner() })
    }

    /// Gets the clocks that say which `entries` have expired. They are all of one partition.
    async fn learn_time_of_page(&self, head: RequestHead, entries: &[(Key, ReadAnswer)]) {
        let expires = |answer: &ReadAnswer| answer.object.as_ref().is_some_and(|one| one.expires());
        if let Some((key, _)) = entries.iter().find(|(_, answer)| expires(answer))
            && !mutant("listing-asks-for-no-clock")
        {
            self.cluster.learn_time(key, head.deadline).await;
        }
    }

    /// Repairs stale replicas of the first [`REPAIRS_MAX`] keys that need it.
    fn repair_some(&self, head: RequestHead, entries: &[(Key, ReadAnswer)]) {
        if time::now() >= head.deadline {
            // After a pause of this process the pages may be old, and hold values whose tombstones
            // were collected since.
            return;
        }
        let stale = entries.iter().filter(|(_, answer)| !answer.stale.is_empty());
        for (key, answer) in stale.take(REPAIRS_MAX) {
            self.repair(head.request_id, key, answer);
        }
    }

    /// Returns the pages of enough home replicas of the partition of `token`. `request` makes the
    /// question for one. `accept` returns the page of a node if it counts.
    pub(super) async fn pages<C: PeerRequest + AnsweredHere>(
        &self,
        head: RequestHead,
        token: Token,
        (level, counted): (Level, Counted),
        request: impl Fn(ReplicaId) -> C,
        accept: impl Fn(NodeIndex, C::Reply) -> Option<C::Reply>,
    ) -> Result<Vec<(NodeIndex, C::Reply)>, Refusal> {
        let ask = |replica| self.counted_reply(head, (token, counted), request(replica));
        self.gather(head, token, &[level], ask, accept).await
    }

    /// Like [`pages`](Self::pages), for all of `levels`. `ask` gets the page of one replica, and
    /// says which node it asked.
    pub(in crate::service::coordinator) async fn gather<
        R,
        F: Future<Output = (Option<NodeIndex>, Option<R>)>,
    >(
        &self,
        head: RequestHead,
        token: Token,
        levels: &[Level],
        ask: impl Fn(ReplicaId) -> F,
        accept: impl Fn(NodeIndex, R) -> Option<R>,
    ) -> Result<Vec<(NodeIndex, R)>, Refusal> {
        let view = self.cluster.view();
        let needs_of = |level: &Level| view.ring().record().read_needs(*level, view.datacenter());
        let needs = joined(levels.iter().flat_map(needs_of));
        // It counts the pages, which are gathered beside it.
        let mut tally = ReadTally::new(needs);
        let partition = view.ring().partition_of(token);
        let held = self.replica.partitions().held(token);
        let slot = held.and_then(|held| view.ring().slot(held)).filter(|slot| tally.wants(*slot));
        let held = held.filter(|_| slot.is_some());
        // The last source is asked first.
        let mut sources = self.sources(partition, tally.counted(), held, false);
        if let (Some(replica), Some(slot), Some(node)) = (held, slot, view.me()) {
            sources.push(Source { slot, home: Home { node, replica }, is_fallback: false });
        }
        let accept = |node, page: Option<R>| accept(node, page?);
        let page_of = |Source { slot, home, .. }| {
            ask(home.replica).map(move |(node, page)| (slot, node.unwrap_or(home.node), page))
        };
        let mut pages = Vec::new();
        let mut waiting = FuturesUnordered::new();
        let mut ask_more_at = time::now() + self.timeouts.slow_read;
        loop {
            while let Some(at) = sources.iter().rposition(|source| tally.wants(source.slot)) {
                let source = sources.remove(at);
                tally.ask(source.slot);
                waiting.push(page_of(source));
            }
            match tally.state() {
                TallyState::Met => break,
                TallyState::Failed => {
                    let (required, received) = (tally.required(), tally.received());
                    return Err(self.unmet(head.deadline, required, received, 0));
                }
                TallyState::Waiting => {}
            }
            tokio::select! {
                biased;
                Some((slot, node, page)) = waiting.next() => match accept(node, page) {
                    // A node counts once, though a replica may have moved to it meanwhile.
                    Some(page) if !tally.has_replied(node) => {
                        tally.reply(slot, node, None);
                        pages.push((node, page));
                    }
                    Some(_) | None => tally.fail(slot),
                },
                () = time::sleep_until(ask_more_at), if !sources.is_empty() => {
                    ask_more_at = time::now() + self.timeouts.slow_read;
                    if let Some(at) = sources.iter().rposition(|source| tally.lacks(source.slot)) && !mutant("listing-waits-for-a-slow-replica") {
                        let source = sources.remove(at);
                        tally.ask(source.slot);
                        waiting.push(page_of(source));
                    }
                }
            }
        }
        // Sorted, so that the answer does not depend on which replica was faster.
        pages.sort_by_key(|(node, _)| *node);
        Ok(pages)
    }

    /// Asks one home replica for its page. Returns the node that was asked, and the page. `None`:
    /// it has none that counts.
    pub(in crate::service::coordinator) async fn reply_of<C: PeerRequest + AnsweredHere>(
        &self,
        head: RequestHead,
        token: Token,
        request: C,
    ) -> (Option<NodeIndex>, Option<C::Reply>) {
        let partition = self.cluster.view().ring().partition_of(token);
        let (node, page) = self.ask_holder(head, partition, &request).await;
        if let Err(error) = &page {
            let request_id = head.request_id;
            tracing::debug!(request_id, ?node, %error, "no page that counts");
        }
        (node, page.ok())
    }
}

/// Of several needs for the same replicas, keeps the highest.
fn joined(all: impl Iterator<Item = Need>) -> Vec<Need> {
    let mut needs: Vec<Need> = Vec::new();
    for need in all {
        match needs.iter_mut().find(|other| other.of == need.of) {
            Some(same) => same.required = same.required.max(need.required),
            None => needs.push(need),
        }
    }
    needs
}
