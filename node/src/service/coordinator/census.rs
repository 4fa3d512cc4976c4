//! Counts the keys and bytes of each bucket.
//!
//! R home replicas of each partition send their [census](crate::domain::listing::census). If they
//! agree about a bucket and none of its values can have expired, that is the count. Otherwise the
//! bucket is listed in that partition. When half of the request's time is used, the highest census
//! stands in for such a listing, and the bucket is marked as an estimate.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::Semaphore;

use super::buckets::WINDOW_MAX;
use super::{Coordinator, ScanError};
use crate::domain::access::rights::{Right, Rights};
use crate::domain::formats::FormatLevel;
use crate::domain::key::Token;
use crate::domain::listing::bucket::{BucketListing, Cursor, MergedPage};
use crate::domain::listing::census::{Usage, visible_bytes};
use crate::domain::quorum::Level;
use crate::domain::ring::PartitionId;
use crate::rpc::message::RequestHead;
use crate::rpc::message::extension::GetCensus;
use crate::runtime::mutant;
use crate::runtime::time::{self, Instant};

/// The bytes of one page of a listing that counts.
const PAGE_BYTES: u32 = 256 << 10;

/// Partitions whose census is requested at once. The default ring takes four round trips.
const CENSUSES_MAX: usize = 256;

/// The buckets and keys that are counted.
pub(crate) struct Scope<'a> {
    /// Only keys that these rights may read.
    pub(crate) rights: &'a Rights,
    /// Only buckets whose names come after this one.
    pub(crate) after: &'a str,
    /// Only the first so many buckets that have a key.
    pub(crate) limit: usize,
}

/// What a bucket holds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Totals {
    pub(crate) keys: u64,
    pub(crate) bytes: u64,
    /// True if the time did not suffice to count all of it exactly.
    pub(crate) is_estimate: bool,
}

/// One count.
struct Count<'a> {
    coordinator: &'a Coordinator,
    head: RequestHead,
    level: Level,
    scope: &'a Scope<'a>,
    /// From then on, nothing is listed for which there is an estimate.
    hurry_at: Instant,
    found: Mutex<BTreeMap<String, Totals>>,
    /// Places for listings, whose pages are much larger than a census.
    listings: Semaphore,
}

impl Coordinator {
    /// Returns the totals of the buckets in `scope`, by name.
    pub(crate) async fn count_buckets(
        &self,
        head: RequestHead,
        scope: &Scope<'_>,
        level: Level,
    ) -> Result<BTreeMap<String, Totals>, ScanError> {
        let view = self.cluster.view();
        for node in view.owners() {
            let known = view.peer(node).filter(|peer| peer.is_usable()).and_then(|p| p.level());
            if known.is_some_and(|known| known < FormatLevel::EXTENSIONS) {
                return Err(ScanError::EarlierRelease(view.name(node).to_owned()));
            }
        }
        self.confirm_ring(head, None, level).await.map_err(ScanError::Refused)?;
        let hurry_at = time::now() + head.deadline.since(time::now()) / 2;
        let (found, listings) = (Mutex::default(), Semaphore::new(WINDOW_MAX));
        let count = Count { coordinator: self, head, level, scope, hurry_at, found, listings };
        let ranges =
            (0..view.ring().partitions()).map(|at| view.ring().token_range(PartitionId(at)));
        let partitions =
            stream::iter(ranges.collect::<Vec<_>>()).map(|range| count.partition(range));
        partitions.buffer_unordered(CENSUSES_MAX).try_collect::<()>().await?;
        Ok(count.found.into_inner().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Count<'_> {
    async fn partition(&self, (first, last): (Token, Token)) -> Result<(), ScanError> {
        let Self { coordinator, head, level, scope, .. } = *self;
        let request = |replica| GetCensus { replica, token: last };
        let ask = || coordinator.pages(head, last, level, request, |_, census| Some(census));
        let replies = coordinator.repeat_if_resized(ask).await.map_err(ScanError::Refused)?;
        let replicas = replies.len();
        let mut buckets: BTreeMap<Box<str>, Vec<Usage>> = BTreeMap::new();
        for (_, census) in replies {
            let Some(census) = census else {
                let _place = self.listings.acquire().await;
                return self.scan(first, last).await;
            };
            for usage in census.into_iter().filter(|usage| scope.wants(&usage.bucket)) {
                buckets.entry(usage.bucket.clone()).or_default().push(usage);
            }
        }
        let now_ms = time::wall_clock_ms();
        for (bucket, usages) in &buckets {
            let Some(most) = usages.iter().max_by_key(|usage| usage.keys) else { continue };
            let agree = usages.len() == replicas && usages.iter().all(|u| u.digest == most.digest);
            let may_have_expired = most.expires_at_ms.is_some_and(|at_ms| at_ms <= now_ms)
                && !mutant("expired-keys-are-counted");
            let is_exact = agree && !may_have_expired;
            // The census of a bucket also counts the keys that a prefix of a token excludes.
            let sees_all = scope.rights.cover(Right::Read, bucket, "");
            let suffices =
                || most.keys == 0 || sees_all && (is_exact || time::now() >= self.hurry_at);
            let _place = if suffices() { None } else { Some(self.listings.acquire().await) };
            if suffices() {
                self.add(
                    bucket,
                    Totals { keys: most.keys, bytes: most.bytes, is_estimate: !is_exact },
                );
            } else {
                self.list(bucket, first, last).await?;
            }
        }
        Ok(())
    }

    /// Counts one bucket of a partition by listing it.
    async fn list(&self, bucket: &str, first: Token, last: Token) -> Result<(), ScanError> {
        let mut next = Some(Cursor::before(first));
        while let Some(from) = next {
            let bucket = bucket.to_owned();
            let listing =
                BucketListing { bucket, from, last, entries: u32::MAX, bytes: PAGE_BYTES };
            let page = self.coordinator.list_partition(self.head, &listing, self.level).await;
            next = self.add_page(page.map_err(ScanError::Refused)?)?;
        }
        Ok(())
    }

    /// Counts all buckets of a partition by listing them.
    async fn scan(&self, first: Token, last: Token) -> Result<(), ScanError> {
        let mut next = Some(Cursor::before(first));
        while let Some(from) = next {
            let page =
                self.coordinator.scan(self.head, from, last, PAGE_BYTES as usize, self.level);
            next = self.add_page(page.await?)?;
        }
        Ok(())
    }

    /// Counts the keys of `page`. Returns where the next one begins.
    fn add_page(&self, page: MergedPage) -> Result<Option<Cursor>, ScanError> {
        if time::now() >= self.head.deadline {
            return Err(ScanError::Refused(self.coordinator.unmet(self.head.deadline, 1, 0, 0)));
        }
        let now_ms = time::wall_clock_ms();
        for (key, answer) in &page.entries {
            let bytes = answer.object.as_ref().map_or(0, |o| visible_bytes(key, o, now_ms));
            let (bucket, scope) = (key.bucket(), self.scope);
            if bytes > 0
                && bucket > scope.after
                && scope.rights.cover(Right::Read, bucket, key.name())
            {
                self.add(bucket, Totals { keys: 1, bytes, is_estimate: false });
            }
        }
        Ok(page.next)
    }

    fn add(&self, bucket: &str, part: Totals) {
        if part.keys == 0 {
            return;
        }
        let mut found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        let totals = found.entry(bucket.to_owned()).or_default();
        totals.keys += part.keys;
        totals.bytes += part.bytes;
        totals.is_estimate |= part.is_estimate;
        if found.len() > self.scope.limit {
            found.pop_last();
        }
    }
}

impl Scope<'_> {
    fn wants(&self, bucket: &str) -> bool {
        bucket > self.after && self.rights.read_any_of(bucket)
    }
}
