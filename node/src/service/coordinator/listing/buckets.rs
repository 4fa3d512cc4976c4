//! Lists the keys of a bucket, in the order of the ring.
//!
//! A page may cover many partitions. It ends when it is full, or after [`PAGE_TIME`]. If a
//! partition cannot be read, the page ends before it, and only a page that begins there fails.
//!
//! Most partitions have nothing of a small bucket. So the emptier they turn out to be, the more of
//! them are asked at once.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;

use crate::domain::key::{Key, Token};
use crate::domain::listing::bucket::{BucketListing, Cursor, MergedPage};
use crate::domain::quorum::{Level, ReadAnswer};
use crate::domain::refusal::Refusal;
use crate::rpc::message::RequestHead;
use crate::runtime::{mutant, time};
use crate::service::coordinator::{Coordinator, Counted};

/// The most partitions that one request asks at once.
pub(super) const WINDOW_MAX: usize = 32;

/// Time after which a page asks no further partition.
const PAGE_TIME: Duration = Duration::from_millis(500);

/// The fewest entries that a replica is asked for if a prefix may drop most of them.
const FILTERED_ENTRIES_MIN: usize = 256;

/// A page that is being filled.
struct Filling<'a> {
    bucket: &'a str,
    prefix: &'a str,
    entries: Vec<(Key, ReadAnswer)>,
    entries_max: usize,
    bytes_left: usize,
    /// Where it goes on; `None`: the bucket has ended.
    next: Option<Cursor>,
}

impl Coordinator {
    /// Returns the keys of a bucket that follow `from`, from R home replicas of each partition:
    /// at most `entries`, and about `bytes`. There may be fewer, or none, although more follow.
    ///
    /// # Errors
    /// As [`list`](Self::list), if the first partition cannot be read.
    pub async fn list_bucket(
        &self,
        head: RequestHead,
        (bucket, from): (&str, Cursor),
        (entries, bytes): (usize, usize),
        level: Level,
    ) -> Result<MergedPage, Refusal> {
        self.list_prefix(head, (bucket, "", from), (entries, bytes), (level, Counted::Verified))
            .await
    }

    /// [`list_bucket`](Self::list_bucket) for the names that begin with `prefix`. The cursor shows
    /// no other name.
    pub(crate) async fn list_prefix(
        &self,
        head: RequestHead,
        (bucket, prefix, from): (&str, &str, Cursor),
        (entries, bytes): (usize, usize),
        (level, counted): (Level, Counted),
    ) -> Result<MergedPage, Refusal> {
        self.metrics.listings.increment();
        let policy = self.replica.policies().enter(bucket)?;
        let page_from =
            || self.page_from(head, (bucket, prefix, &from), (entries, bytes), (level, counted));
        let page = self.read_partitions(head, level, page_from).await?;
        self.replica.policies().confirm(bucket, policy)?;
        Ok(page)
    }

    /// Fills one page, partition by partition.
    async fn page_from(
        &self,
        head: RequestHead,
        (bucket, prefix, from): (&str, &str, &Cursor),
        (entries_max, bytes_left): (usize, usize),
        (level, counted): (Level, Counted),
    ) -> Result<MergedPage, Refusal> {
        let stop_at = time::now() + PAGE_TIME;
        let next = from.clone().skip_to(prefix);
        let mut page =
            Filling { bucket, prefix, entries: Vec::new(), entries_max, bytes_left, next };
        // The client must get further, or it would ask for the same page for ever.
        let has_moved = |page: &Filling<'_>| page.shown_next().is_none_or(|next| next > *from);
        let mut window = 1;
        while !page.is_full() && (time::now() < stop_at || !has_moved(&page)) {
            window = match self.fill(head, &mut page, window, (level, counted)).await {
                Ok(window) => window,
                Err(_) if has_moved(&page) => break,
                Err(refusal) => return Err(refusal),
            };
        }
        Ok(MergedPage { next: page.shown_next(), entries: page.entries })
    }

    /// Asks `window` partitions at once, and adds their keys in order. Returns the next window.
    async fn fill(
        &self,
        head: RequestHead,
        page: &mut Filling<'_>,
        window: usize,
        level: (Level, Counted),
    ) -> Result<usize, Refusal> {
        let view = self.cluster.view();
        let last_of = |token: Token| view.ring().token_range(view.ring().partition_of(token)).1;
        let listings = page.listings(window, last_of);
        let mut asked = FuturesOrdered::new();
        for listing in &listings {
            asked.push_back(self.list_partition(head, listing, level));
        }
        let before = page.entries.len();
        for listing in &listings {
            let Some(part) = asked.next().await.transpose()? else { break };
            let has_more = part.next.is_some();
            page.add(part, listing.last);
            if has_more || page.is_full() {
                return Ok(1);
            }
        }
        let wanted = page.entries_max - page.entries.len();
        let needed = (wanted * window).checked_div(page.entries.len() - before);
        Ok(needed.unwrap_or(WINDOW_MAX).clamp(1, WINDOW_MAX.min(4 * window)))
    }
}

impl Filling<'_> {
    fn is_full(&self) -> bool {
        self.next.is_none() || self.entries.len() >= self.entries_max || self.bytes_left == 0
    }

    fn shown_next(&self) -> Option<Cursor> {
        self.next.clone()?.shown(self.prefix)
    }

    /// The requests for the next `window` partitions. They share the bytes that are left.
    fn listings(&self, window: usize, last_of: impl Fn(Token) -> Token) -> Vec<BucketListing> {
        let least = if self.prefix.is_empty() { 0 } else { FILTERED_ENTRIES_MIN };
        let entries = (self.entries_max - self.entries.len()).max(least) as u32;
        let bytes = self.bytes_left.div_ceil(window) as u32;
        let starts =
            std::iter::successors(self.next.clone(), |from| Cursor::behind(last_of(from.token)));
        let listing = |from: Cursor| {
            let (bucket, last) = (self.bucket.to_owned(), last_of(from.token));
            BucketListing { bucket, from, last, entries, bytes }
        };
        starts.take(window).map(listing).collect()
    }

    /// Adds the page of the partition that ends with the token `last`.
    fn add(&mut self, part: MergedPage, last: Token) {
        self.next = part.next.or_else(|| Cursor::behind(last));
        self.next = self.next.take().and_then(|next| next.skip_to(self.prefix));
        let wanted = |(key, _): &(Key, ReadAnswer)| key.name().starts_with(self.prefix);
        let mut entries = part.entries.into_iter().filter(wanted);
        for entry in entries.by_ref().take(self.entries_max - self.entries.len()) {
            let bytes = entry.1.object.as_ref().map_or(0, |object| object.size_bytes());
            self.bytes_left = self.bytes_left.saturating_sub(bytes);
            self.entries.push(entry);
        }
        if let (Some(_), Some((key, _))) = (entries.next(), self.entries.last())
            && !mutant("cut-page-skips-keys")
        {
            self.next = Some(Cursor { token: key.token(), name: key.name().to_owned() });
        }
    }
}
