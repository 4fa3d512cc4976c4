//! Counts the keys and bytes of each bucket.
//!
//! R home replicas of each partition send their [census](crate::domain::listing::census). If they
//! agree about a bucket and none of its values can have expired, that is the count. Otherwise the
//! bucket is listed in that partition. When half of the request's time is used, the highest census
//! stands in for such a listing, and the bucket is marked as an estimate.
//!
//! A linearizable bucket is counted at a majority of replicas that vote. If that fails within half
//! of the time, it is shown as an estimate, even without keys.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use futures_util::future::join;
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::buckets::WINDOW_MAX;
use super::complete::Counted;
use crate::domain::access::rights::{Right, Rights};
use crate::domain::key::{Key, Token};
use crate::domain::knob;
use crate::domain::listing::bucket::{BucketListing, Cursor};
use crate::domain::listing::census::{Usage, visible_bytes};
use crate::domain::quorum::{Level, ReadAnswer};
use crate::domain::refusal::Refusal;
use crate::domain::ring::{NodeIndex, PartitionId};
use crate::rpc::message::RequestHead;
use crate::rpc::message::census::GetCensus;
use crate::runtime::mutant;
use crate::runtime::sync::lock;
use crate::runtime::time::{self, Instant};
use crate::service::coordinator::{Coordinator, Registers};

/// The bytes of one page of a listing that counts.
const PAGE_BYTES: u32 = 256 << 10;

/// Partitions whose census is requested at once. The default ring takes one round trip.
const CENSUSES_MAX: usize = 1024;

/// The requests for a census that all counts together have open at a replica: one for objects and
/// one for registers in each such partition. That leaves half of a connection's calls to others.
pub(in crate::service::coordinator) const CENSUS_CALLS_MAX: usize = 2 * CENSUSES_MAX;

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

/// What each replica says of a partition; `None`: only a scan can tell.
type Censuses = [(NodeIndex, Option<Vec<Usage>>)];

/// The keys and bytes that stand in for each linearizable bucket of a partition, if no majority
/// confirms a count.
type Estimates = BTreeMap<String, (u64, u64)>;

/// One count.
struct Count<'a> {
    coordinator: &'a Arc<Coordinator>,
    head: RequestHead,
    level: Level,
    scope: &'a Scope<'a>,
    /// The linearizable buckets of the scope.
    registers: Vec<String>,
    /// From then on, nothing is listed for which there is an estimate.
    hurry_at: Instant,
    found: Mutex<BTreeMap<String, Totals>>,
    /// Places for listings, whose pages are much larger than a census.
    listings: Semaphore,
}

impl Coordinator {
    /// Returns the totals of the buckets in `scope`, by name.
    pub(crate) async fn count_buckets(
        self: &Arc<Self>,
        head: RequestHead,
        scope: &Scope<'_>,
        level: Level,
    ) -> Result<BTreeMap<String, Totals>, Refusal> {
        self.read_partitions(head, level, || self.count_once(head, scope, level)).await
    }

    async fn count_once(
        self: &Arc<Self>,
        head: RequestHead,
        scope: &Scope<'_>,
        level: Level,
    ) -> Result<BTreeMap<String, Totals>, Refusal> {
        let view = self.cluster.view();
        let hurry_at = time::now() + head.deadline.since(time::now()) / 2;
        let (found, listings) = (Mutex::default(), Semaphore::new(WINDOW_MAX));
        let mut registers = self.linearizable_buckets();
        registers.retain(|bucket| scope.wants(bucket));
        let count =
            Count { coordinator: self, head, level, scope, registers, hurry_at, found, listings };
        let ranges =
            (0..view.ring().partitions()).map(|at| view.ring().token_range(PartitionId(at)));
        let partitions =
            stream::iter(ranges.collect::<Vec<_>>()).map(|range| count.partition(range));
        let at_once = if mutant("censuses-take-four-round-trips") { 256 } else { CENSUSES_MAX };
        partitions.buffer_unordered(at_once).try_collect::<()>().await?;
        Ok(count.found.into_inner().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Count<'_> {
    async fn partition(&self, range: (Token, Token)) -> Result<(), Refusal> {
        let (estimates, uncounted) = join(self.objects(range), self.registers(range)).await;
        let estimates = estimates?;
        for bucket in uncounted {
            let (keys, bytes) = estimates.get(bucket).copied().unwrap_or_default();
            self.add(bucket, Totals { keys, bytes, is_estimate: true });
        }
        Ok(())
    }

    /// Counts the buckets of a partition that are not linearizable, and estimates the others.
    async fn objects(&self, (first, last): (Token, Token)) -> Result<Estimates, Refusal> {
        let Self { coordinator, head, level, scope, .. } = *self;
        let request = |replica| GetCensus { replica, token: last };
        let ask = || {
            coordinator
                .pages(head, last, (level, Counted::Verified), request, |_, census| Some(census))
        };
        let place = self.place_for_call(head).await?;
        let censuses = coordinator.fenced(ask).await?;
        drop(place);
        let Some(buckets) = by_bucket(&censuses) else {
            let _place = self.listings.acquire().await;
            return self.scan(first, last).await;
        };
        let mut estimates = Estimates::new();
        for (bucket, usages) in buckets {
            if self.is_linearizable(bucket) && self.sees_all(bucket) {
                let most = usages.iter().map(|usage| (usage.keys, usage.bytes)).max();
                estimates.insert(bucket.to_owned(), most.unwrap_or_default());
            }
            if !scope.wants(bucket) || self.is_linearizable(bucket) {
                continue;
            }
            let totals = totals(&usages, censuses.len(), self.now_ms(last));
            let suffices = || {
                let may_stand = !totals.is_estimate || time::now() >= self.hurry_at;
                totals.keys == 0 || self.sees_all(bucket) && may_stand
            };
            let _place = if suffices() { None } else { Some(self.listings.acquire().await) };
            if !suffices() {
                self.add(bucket, self.list(bucket, (first, last), (head, level)).await?);
            } else if totals.keys > 0 {
                self.add(bucket, totals);
            }
        }
        Ok(estimates)
    }

    /// Counts the linearizable buckets of a partition. Returns those for which that has failed.
    async fn registers(&self, (first, last): (Token, Token)) -> Vec<&str> {
        let mut uncounted: Vec<&str> = self.registers.iter().map(String::as_str).collect();
        if uncounted.is_empty() {
            return uncounted;
        }
        let (coordinator, head) =
            (self.coordinator, RequestHead { deadline: self.hurry_at, ..self.head });
        let ask =
            |replica| coordinator.reply_of_voter(head, last, GetCensus { replica, token: last });
        let ask =
            || coordinator.gather(head, last, &[Level::Global], ask, |_, census| Some(census));
        let Ok(place) = self.place_for_call(head).await else { return uncounted };
        let Ok(censuses) = coordinator.fenced(ask).await else { return uncounted };
        drop(place);
        let buckets = by_bucket(&censuses);
        for bucket in std::mem::take(&mut uncounted) {
            let usages = buckets.as_ref().map(|all| all.get(bucket).map_or(&[][..], Vec::as_slice));
            let counted =
                match usages.map(|usages| totals(usages, censuses.len(), self.now_ms(last))) {
                    Some(Totals { keys: 0, .. }) => continue,
                    Some(totals) if !totals.is_estimate && self.sees_all(bucket) => Ok(totals),
                    Some(_) | None => {
                        let _place = time::timeout_at(head.deadline, self.listings.acquire()).await;
                        self.list(bucket, (first, last), (head, Level::Global)).await
                    }
                };
            match counted {
                Ok(totals) => self.add(bucket, totals),
                Err(_) => uncounted.push(bucket),
            }
        }
        uncounted
    }

    /// Waits for one of the [`CENSUS_CALLS_MAX`] places, until the deadline of `head`.
    async fn place_for_call(&self, head: RequestHead) -> Result<SemaphorePermit<'_>, Refusal> {
        match time::timeout_at(head.deadline, self.coordinator.census_calls.acquire()).await {
            Ok(Ok(place)) => Ok(place),
            Ok(Err(_)) | Err(time::Elapsed) => Err(Refusal::Overloaded { retry_after_ms: 1_000 }),
        }
    }

    /// Counts one bucket of a partition by listing it.
    async fn list(
        &self,
        bucket: &str,
        (first, last): (Token, Token),
        (head, level): (RequestHead, Level),
    ) -> Result<Totals, Refusal> {
        let (mut next, mut totals) = (Some(Cursor::before(first)), Totals::default());
        while let Some(from) = next {
            let listing = BucketListing {
                bucket: bucket.to_owned(),
                from,
                last,
                entries: u32::MAX,
                bytes: PAGE_BYTES,
            };
            let page =
                self.coordinator.list_partition(head, &listing, (level, Counted::Verified)).await;
            let mut page = page?;
            let cut = self.coordinator.confirm_registers(head, &mut page.entries).await;
            let cut = cut?;
            for (_, bytes) in self.visible(&page.entries, head)? {
                (totals.keys, totals.bytes) = (totals.keys + 1, totals.bytes + bytes);
            }
            next = cut.map(|key| Cursor::at(bucket, &key)).or(page.next);
        }
        Ok(totals)
    }

    /// Like [`objects`](Self::objects), by listing all buckets of a partition.
    async fn scan(&self, first: Token, last: Token) -> Result<Estimates, Refusal> {
        let mut estimates = Estimates::new();
        let mut next = Some(Cursor::before(first));
        while let Some(from) = next {
            let (bytes, level) =
                (knob::LISTING_BYTES.or(PAGE_BYTES as usize), (self.level, Registers::Found));
            let page = self.coordinator.scan(self.head, from, last, bytes, level).await?.page;
            for (key, bytes) in self.visible(&page.entries, self.head)? {
                if !self.is_linearizable(key.bucket()) {
                    self.add(key.bucket(), Totals { keys: 1, bytes, is_estimate: false });
                } else if !mutant("estimate-needs-a-census") {
                    let estimate = estimates.entry(key.bucket().to_owned()).or_default();
                    *estimate = (estimate.0 + 1, estimate.1 + bytes);
                }
            }
            next = page.next;
        }
        Ok(estimates)
    }

    /// The keys of a page that count, with their bytes. Fails after the deadline of `head`.
    fn visible<'k>(
        &self,
        entries: &'k [(Key, ReadAnswer)],
        head: RequestHead,
    ) -> Result<Vec<(&'k Key, u64)>, Refusal> {
        if time::now() >= head.deadline {
            return Err(self.coordinator.unmet(head.deadline, 1, 0, 0));
        }
        let (cluster, scope) = (&self.coordinator.cluster, self.scope);
        let counted = entries.iter().filter_map(|(key, answer)| {
            let object = answer.object.as_ref()?;
            let bytes = visible_bytes(key, object, cluster.now_ms(key, object));
            let may_read = scope.rights.cover(Right::Read, key.bucket(), key.name());
            (bytes > 0 && key.bucket() > scope.after && may_read).then_some((key, bytes))
        });
        Ok(counted.collect())
    }

    /// The time by which values expire in the partition of `token`.
    fn now_ms(&self, token: Token) -> u64 {
        self.coordinator.cluster.time(&Key::lowest(token)).now_ms
    }

    /// False if the census of `bucket` also counts keys that a prefix of the token excludes.
    fn sees_all(&self, bucket: &str) -> bool {
        self.scope.rights.cover(Right::Read, bucket, "")
    }

    fn is_linearizable(&self, bucket: &str) -> bool {
        self.registers.binary_search_by(|name| name.as_str().cmp(bucket)).is_ok()
    }

    fn add(&self, bucket: &str, part: Totals) {
        if part.keys == 0 && !part.is_estimate {
            return;
        }
        let mut found = lock(&self.found);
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

/// What the replicas hold of each bucket; `None`: one of them has no census.
fn by_bucket(censuses: &Censuses) -> Option<BTreeMap<&str, Vec<&Usage>>> {
    let mut buckets: BTreeMap<&str, Vec<&Usage>> = BTreeMap::new();
    for (_, census) in censuses {
        for usage in census.as_ref()? {
            buckets.entry(&usage.bucket).or_default().push(usage);
        }
    }
    Some(buckets)
}

/// The highest census of a bucket. It is exact if all `replicas` agree and nothing has expired.
fn totals(usages: &[&Usage], replicas: usize, now_ms: u64) -> Totals {
    let Some(most) = usages.iter().max_by_key(|usage| usage.keys) else { return Totals::default() };
    let agree = usages.len() == replicas && usages.iter().all(|usage| usage.digest == most.digest);
    let may_have_expired = most.expires_at_ms.is_some_and(|at_ms| at_ms <= now_ms)
        && !mutant("expired-keys-are-counted");
    Totals { keys: most.keys, bytes: most.bytes, is_estimate: !agree || may_have_expired }
}
