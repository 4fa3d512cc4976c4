//! Reads pages of listings from this node's copy.

use std::ops::Bound;
use std::sync::Arc;

use super::Replica;
use super::partitions::up_to;
use crate::domain::anti_entropy::partition_tree::PartitionTree;
use crate::domain::key::{Key, Token};
use crate::domain::knob;
use crate::domain::listing::bucket::{ALL_BUCKETS, BucketListing, BucketPage};
use crate::domain::listing::census::Usage;
use crate::domain::listing::{Listing, Page};
use crate::domain::object::Object;
use crate::domain::recovery::Duty;
use crate::domain::refusal::Refusal;
use crate::runtime::mutant;
use crate::storage::TokenRange;

/// Bytes that a listing reads at a time.
const LIST_STEP_BYTES: usize = 64 << 10;

impl Replica {
    /// The keys that `listing` asks for; `None`: the copy is unverified. Each key is as it was at
    /// some moment of the call, so what was acked before it began is there.
    ///
    /// # Errors
    /// [`Refusal::Storage`].
    pub async fn list(&self, listing: &Listing) -> Result<Option<Page>, Refusal> {
        let token = listing.prefix.token();
        let (mut low, mut high) = listing.bounds();
        let mut page = Page::default();
        let entries_max = listing.entries.max(1) as usize;
        let mut left = listing.bytes.max(1) as usize;
        while page.entries.len() < entries_max && left > 0 {
            // Small steps: what is read past the limit is thrown away.
            let step = left.min(knob::PAGE_BYTES.or(LIST_STEP_BYTES));
            let entries = match listing.reverse {
                false => self.engine.scan(low.clone(), high.clone(), step).await?,
                true => self.engine.scan_back(low.clone(), high.clone(), step).await?,
            };
            let Some((last, _)) = entries.last() else { break };
            match listing.reverse {
                false => low = Bound::Excluded(last.clone()),
                true => high = Bound::Excluded(last.clone()),
            }
            let bytes = entries.iter().map(weight).sum();
            left = left.saturating_sub(bytes);
            page.entries.extend(entries);
            // Backwards, a short step need not be the last one.
            if bytes < step && !listing.reverse {
                break;
            }
        }
        page.more = page.entries.len() >= entries_max || left == 0;
        if mutant("full-page-says-it-is-the-last") {
            page.more = false;
        }
        page.entries.truncate(entries_max);
        self.make_readable(&mut page.entries);
        // Asked last: what a scan leaves out for damage is unverified by then.
        let counts = !self.is_unverified(token) || mutant("unverified-copy-is-listed");
        Ok(self.may_list(listing.prefix.bucket(), token, counts).then_some(page))
    }

    /// The keys of a bucket in one partition that `listing` asks for; `None`: the copy is
    /// unverified. Each key is as it was at some moment of the call.
    ///
    /// # Errors
    /// [`Refusal::Storage`].
    pub async fn list_bucket(
        &self,
        listing: &BucketListing,
    ) -> Result<Option<BucketPage>, Refusal> {
        let (first, last) = (listing.from.token, listing.last);
        let ranges = |tree: &PartitionTree| tree.ranges_of(&listing.bucket);
        let ranges = self.partitions.with_tree_of(&self.engine, last, ranges);
        let ranges = ranges.filter(|_| listing.bucket != ALL_BUCKETS);
        let mut page =
            self.read_ranges(listing, ranges.unwrap_or_else(|| vec![(first, last)])).await?;
        self.make_readable(&mut page.entries);
        // Asked last: what a scan leaves out for damage is unverified by then.
        let is_verified = self.is_verified(TokenRange { first, last });
        Ok(self.may_list(&listing.bucket, last, is_verified).then_some(page))
    }

    /// In a merge of pages, a register would hide the plain values of its key.
    fn make_readable(&self, entries: &mut [(Key, Arc<Object>)]) {
        for (key, held) in entries.iter_mut().filter(|(_, held)| held.is_register()) {
            *held = self.readable(key, held.clone()).unwrap_or_default();
        }
    }

    /// Reads the page of `listing` from those ranges of tokens that may have its keys.
    async fn read_ranges(
        &self,
        listing: &BucketListing,
        ranges: Vec<(Token, Token)>,
    ) -> Result<BucketPage, Refusal> {
        let mut page = BucketPage::default();
        let mut left = listing.bytes.max(1) as usize;
        for (first, last) in ranges.into_iter().filter(|(_, last)| *last >= listing.from.token) {
            let mut from = match first > listing.from.token {
                true => Bound::Included(Key::lowest(first)),
                false => listing.start(),
            };
            let to = up_to(last.min(listing.last));
            loop {
                let step = left.min(knob::PAGE_BYTES.or(LIST_STEP_BYTES));
                let read = self.engine.scan(from, to.clone(), step).await?;
                let Some((last, _)) = read.last() else { break };
                from = Bound::Excluded(last.clone());
                let bytes: usize = read.iter().map(weight).sum();
                left = left.saturating_sub(bytes);
                if !page.take(listing, read) || left == 0 {
                    return Ok(page);
                }
                if bytes < step {
                    break;
                }
            }
        }
        Ok(BucketPage { next: None, ..page })
    }

    /// What each bucket holds in the partition of `token`; `None`: only a scan can tell.
    pub(super) fn census(&self, token: Token) -> Option<Vec<Usage>> {
        let look = |tree: &PartitionTree| Some((tree.range().tokens(), tree.census()?.usage()?));
        let ((first, last), usage) = self.partitions.with_tree_of(&self.engine, token, look)?;
        self.may(Duty::Serve, token, self.is_verified(TokenRange { first, last })).then_some(usage)
    }

    pub(super) fn is_verified(&self, range: TokenRange) -> bool {
        self.engine.is_verified(range)
    }
}

fn weight((key, object): &(Key, Arc<Object>)) -> usize {
    key.size_bytes() + object.size_bytes()
}
