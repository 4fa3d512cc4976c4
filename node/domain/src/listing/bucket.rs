//! Listing a whole bucket, one partition after the other.
//!
//! Stores keep keys in the order of their tokens, and a token is a hash of bucket and name. So the
//! keys of a bucket lie between those of all others, on all nodes. The listing has that order too:
//!
//! ```text
//! partition 0   b/x  c/1  b/k  a/7  …        listed: x k
//! partition 1   a/2  b/m  …                  listed: m
//! ```
//!
//! A replica reads a limited number of bytes of its partition, other buckets included. Its census
//! lets it skip most of those. It answers with what it found and a [`Cursor`] behind the last key
//! that it read. So a page may be empty although the bucket has more keys.
//!
//! A cursor is a place on the ring. It names no node and no partition, so it stays valid while
//! nodes come and go. A key that exists during the whole listing is listed exactly once (property
//! test).
//!
//! The empty bucket name stands for all buckets. The name in a cursor is then `bucket 0x00 name`.

use std::ops::Bound;
use std::sync::Arc;

use super::super::codec::{DecodeError, Decoder, Encode};
use super::super::key::{Key, Token};
use super::super::object::Object;
use super::super::policy::Policy;
use super::super::quorum::ReadAnswer;
use super::super::ring::NodeIndex;
use super::answers;

/// Stands for all buckets in a listing. No bucket has this name.
pub const ALL_BUCKETS: &str = "";

/// Name of the cursor that ends a partition in a listing of all buckets. It is no key's raw form.
const END: &str = "/";

/// Where a page begins: behind the key of this token and name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cursor {
    /// Token of the key.
    pub token: Token,
    /// Name of the key. Empty: the page begins with the first key of the token.
    pub name: String,
}

impl Cursor {
    /// Before all keys with this token.
    pub fn before(token: Token) -> Self {
        Self { token, name: String::new() }
    }

    /// Behind all keys with this token. `None`: no token is higher.
    pub fn behind(token: Token) -> Option<Self> {
        token.0.checked_add(1).map(|next| Self::before(Token(next)))
    }

    /// Skips keys of this token that lack `prefix`. `None`: no key with it follows.
    ///
    /// The name in the result may be no key's.
    pub fn skip_to(self, prefix: &str) -> Option<Self> {
        if self.name.starts_with(prefix) {
            return Some(self);
        }
        if self.name.as_str() > prefix {
            return Self::behind(self.token);
        }
        let mut before = prefix.to_owned();
        let lower = before.pop().and_then(|last| ('\0'..last).next_back());
        before.extend(lower.into_iter().flat_map(|lower| [lower, char::MAX]));
        Some(Self { token: self.token, name: self.name.max(before) })
    }

    /// The cursor for a client that may see only names with `prefix`. No key with the prefix lies
    /// between the two.
    pub fn shown(self, prefix: &str) -> Option<Self> {
        match self.name.starts_with(prefix) {
            true => Some(self),
            false if self.name.as_str() < prefix => Some(Self::before(self.token)),
            false => Self::behind(self.token),
        }
    }

    /// The cursor behind `key`, in a listing of `bucket` that includes it.
    pub fn at(bucket: &str, key: &Key) -> Self {
        let name = if bucket == ALL_BUCKETS { key.raw() } else { key.name().as_bytes() };
        Self { token: key.token(), name: String::from_utf8_lossy(name).into() }
    }

    /// Formats the cursor for a client that lists `bucket`.
    pub fn to_text(&self, bucket: &str) -> String {
        format!("{bucket}/{}/{}", self.token, self.name)
    }

    /// Reads the [text](Self::to_text) of a cursor. `None`: it does not belong to a listing of
    /// `bucket`.
    pub fn parse(bucket: &str, text: &str) -> Option<Self> {
        let (token, name) = text.strip_prefix(bucket)?.strip_prefix('/')?.split_once('/')?;
        let token = Token(u64::from_str_radix(token, 16).ok()?);
        let key = match name.split_once('\0') {
            Some((of_key, name)) if bucket == ALL_BUCKETS => Key::new(of_key, name),
            Some(_) | None => Key::new(bucket, name),
        };
        let is_valid = name.is_empty() || key.is_ok_and(|key| key.token() == token);
        is_valid.then(|| Self { token, name: name.to_owned() })
    }
}

/// Request for the next keys of a bucket in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketListing {
    /// Name of the bucket.
    pub bucket: String,
    /// Where the page begins.
    pub from: Cursor,
    /// Last token of the partition.
    pub last: Token,
    /// Most entries of the page.
    pub entries: u32,
    /// Most bytes that a replica reads for the page. The last entry may exceed it.
    pub bytes: u32,
}

/// One replica's answer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BucketPage {
    /// Keys of the bucket and their objects, in order.
    pub entries: Vec<(Key, Arc<Object>)>,
    /// Where the replica stopped. `None`: at the end of the partition.
    pub next: Option<Cursor>,
}

/// The pages of several replicas, merged.
#[derive(Debug, PartialEq, Eq)]
pub struct MergedPage {
    /// For each key the merged object and the replicas that lack part of it, in order.
    pub entries: Vec<(Key, ReadAnswer)>,
    /// Where the next page begins. `None`: in the next partition.
    pub next: Option<Cursor>,
}

impl BucketListing {
    /// Bound of the first key to read. It lies behind the keys of the same token that belong to
    /// buckets before this one.
    pub fn start(&self) -> Bound<Key> {
        let raw = match self.is_of_all() && !self.from.name.is_empty() {
            true => self.from.name.clone().into_bytes(),
            false => [self.bucket.as_bytes(), b"\0", self.from.name.as_bytes()].concat(),
        };
        Bound::Excluded(Key::bound(self.from.token, raw.into()))
    }

    /// The cursor behind `key`, which may belong to another bucket. Its name stays out of the
    /// cursor: the client may have no right to see it.
    fn cursor_behind(&self, key: &Key) -> Option<Cursor> {
        let token = key.token();
        if self.lists(key) {
            return Some(Cursor::at(&self.bucket, key));
        }
        if key.bucket() < self.bucket.as_str() {
            return Some(Cursor::before(token));
        }
        Cursor::behind(token).filter(|next| next.token <= self.last)
    }

    fn holds(&self, key: &Key) -> bool {
        self.lists(key) && !self.is_before(key, &self.from) && key.token() <= self.last
    }

    fn is_of_all(&self) -> bool {
        self.bucket == ALL_BUCKETS
    }

    /// True if the listing includes the bucket of `key`.
    fn lists(&self, key: &Key) -> bool {
        self.is_of_all() || key.bucket() == self.bucket
    }

    /// The name that `key` has in a cursor.
    fn name_of<'a>(&self, key: &'a Key) -> &'a [u8] {
        if self.is_of_all() { key.raw() } else { key.name().as_bytes() }
    }

    fn is_before(&self, key: &Key, cursor: &Cursor) -> bool {
        (key.token(), self.name_of(key)) <= (cursor.token, cursor.name.as_bytes())
    }

    /// Marks a replica's page of all buckets as such: it always ends with a cursor that has a name.
    pub fn mark(&self, mut page: BucketPage) -> BucketPage {
        if self.is_of_all() && page.next.is_none() {
            page.next = Some(Cursor { token: self.last, name: END.to_owned() });
        }
        page
    }

    /// Merges the pages of the replicas under the bucket's policy. The merged page ends where the
    /// shortest one does.
    pub fn merge(&self, policy: Policy, pages: &[(NodeIndex, BucketPage)]) -> MergedPage {
        self.merge_by(|_| policy, pages)
    }

    /// Like [`merge`](Self::merge), with a policy for each key.
    pub fn merge_by(
        &self,
        policy: impl Fn(&Key) -> Policy,
        pages: &[(NodeIndex, BucketPage)],
    ) -> MergedPage {
        let next = pages.iter().filter_map(|(_, page)| page.next.as_ref()).min().cloned();
        let is_covered = |key: &Key| {
            self.holds(key) && next.as_ref().is_none_or(|next| self.is_before(key, next))
        };
        let entries = pages.iter().map(|(node, page)| (*node, &*page.entries));
        let entries = answers(policy, &entries.collect::<Vec<_>>(), is_covered);
        MergedPage { entries, next }
    }
}

impl BucketPage {
    /// Undoes [`BucketListing::mark`]. `None`: the page has no mark, and must not count.
    pub fn unmark(self) -> Option<Self> {
        let next = self.next.filter(|next| !next.name.is_empty())?;
        Some(Self { entries: self.entries, next: (next.name != END).then_some(next) })
    }

    /// Adds what a replica has read next, in order. Returns false if the page is full.
    pub fn take(&mut self, listing: &BucketListing, read: Vec<(Key, Arc<Object>)>) -> bool {
        for (key, object) in read {
            self.next = listing.cursor_behind(&key);
            if listing.lists(&key) {
                self.entries.push((key, object));
            }
            if self.entries.len() >= listing.entries.max(1) as usize {
                return false;
            }
        }
        true
    }
}

impl Cursor {
    fn encode(&self, out: &mut impl Encode) {
        out.put_u64(self.token.0);
        out.put_block(self.name.as_bytes());
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self { token: Token(from.u64("token")?), name: from.str("name")?.to_owned() })
    }
}

impl BucketListing {
    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl Encode) {
        out.put_block(self.bucket.as_bytes());
        self.from.encode(out);
        out.put_u64(self.last.0);
        out.put_varint(self.entries.into());
        out.put_varint(self.bytes.into());
    }

    /// Reads a request from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if [`encode`](Self::encode) cannot have written these bytes.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            bucket: from.str("bucket")?.to_owned(),
            from: Cursor::decode(from)?,
            last: Token(from.u64("last token")?),
            entries: from.varint_u32("size of a page")?,
            bytes: from.varint_u32("size of a page")?,
        })
    }
}

impl BucketPage {
    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl Encode) {
        out.put_u8(self.next.is_some().into());
        if let Some(next) = &self.next {
            next.encode(out);
        }
        super::encode_entries(&self.entries, out);
    }

    /// Reads a page from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if [`encode`](Self::encode) cannot have written these bytes.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let next = match from.u8("next")? {
            0 => None,
            1 => Some(Cursor::decode(from)?),
            _ => return Err(DecodeError::Invalid("next")),
        };
        Ok(Self { next, entries: super::decode_entries(from)? })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::super::tests::object;
    use super::*;
    use crate::ring::{PartitionId, partition_of, token_range};

    const PARTITIONS: u32 = 4;

    type Replica = BTreeMap<Key, Arc<Object>>;

    /// Reads a page as a replica does, `step` keys at a time, and `steps` times at most.
    fn page(
        replica: &Replica,
        listing: &BucketListing,
        (step, steps): (usize, usize),
    ) -> BucketPage {
        let mut page = BucketPage::default();
        let mut from = listing.start();
        for _ in 0..steps {
            let rest = replica.range((from.clone(), Bound::Unbounded));
            let rest = rest.filter(|(key, _)| key.token() <= listing.last).take(step);
            let read: Vec<_> = rest.map(|(key, object)| (key.clone(), object.clone())).collect();
            let Some((end, _)) = read.last() else {
                page.next = None;
                break;
            };
            from = Bound::Excluded(end.clone());
            if !page.take(listing, read) {
                break;
            }
        }
        page
    }

    fn replicas() -> impl Strategy<Value = Vec<Replica>> {
        let entry = ("[abc]", "(\\{t\\})?[a-z]{1,2}", 0..3_u64, 1..3_u64);
        let replica = prop::collection::vec(entry, 0..40).prop_map(|entries| {
            let entry = |(bucket, name, node, count): (String, String, u64, u64)| {
                (Key::new(&bucket, &name).unwrap(), object(node, count))
            };
            entries.into_iter().map(entry).collect::<Replica>()
        });
        prop::collection::vec(replica, 1..4)
    }

    proptest! {
        #[test]
        fn every_key_of_a_bucket_is_listed_once(
            replicas in replicas(), entries in 1..5_u32, limits in (1..4_usize, 1..4_usize),
            bucket in prop::sample::select(vec!["b", ALL_BUCKETS]),
        ) {
            let mut listed = Vec::new();
            let mut next = Some(Cursor::before(Token(0)));
            while let Some(from) = next {
                let partition: PartitionId = partition_of(from.token, PARTITIONS);
                let (_, last) = token_range(partition, PARTITIONS);
                // A client gets the cursor as text.
                let from = Cursor::parse(bucket, &from.to_text(bucket)).unwrap();
                let bucket = bucket.to_owned();
                let listing = BucketListing { bucket, from: from.clone(), last, entries, bytes: 0 };
                let pages = replicas.iter().enumerate().map(|(at, replica)| {
                    // The replicas do not stop at the same key.
                    let page = listing.mark(page(replica, &listing, (limits.0 + at, limits.1)));
                    let page = if listing.is_of_all() { page.unmark().unwrap() } else { page };
                    (NodeIndex(at as u16), page)
                });
                let merged = listing.merge(Policy::Siblings, &pages.collect::<Vec<_>>());
                listed.extend(merged.entries.into_iter().map(|(key, answer)| (key, answer.object)));
                next = merged.next.or_else(|| Cursor::behind(last));
                prop_assert!(next.as_ref().is_none_or(|next| *next > from), "no progress");
            }
            let mut wanted: BTreeMap<Key, Object> = BTreeMap::new();
            let is_listed = |key: &Key| [key.bucket(), ALL_BUCKETS].contains(&bucket);
            for (key, object) in replicas.iter().flatten().filter(|(key, _)| is_listed(key)) {
                wanted.entry(key.clone()).or_default().merge(object);
            }
            let wanted = wanted.into_iter().map(|(key, object)| (key, Some(Arc::new(object))));
            prop_assert_eq!(listed, wanted.collect::<Vec<_>>());
        }
    }

    #[test]
    fn page_of_an_earlier_release_does_not_count_for_all_buckets() {
        for next in [None, Cursor::behind(Token(7))] {
            assert_eq!(BucketPage { entries: Vec::new(), next }.unmark(), None);
        }
    }

    #[test]
    fn cursor_of_another_listing_is_refused() {
        let token = Key::new("b", "k").unwrap().token();
        let cursor = Cursor { token, name: "k".to_owned() };
        let text = cursor.to_text("b");
        assert_eq!(Cursor::parse("b", &text), Some(cursor));
        for wrong in ["", "b", "b/", "b/7", "b/x/", "b/0000000000000007/k", "{t}a"] {
            assert_eq!(Cursor::parse("b", wrong), None, "{wrong}");
        }
        assert_eq!(Cursor::parse("c", &text), None);
    }

    #[test]
    fn cursor_of_a_prefix_skips_no_key_and_shows_no_other_name() {
        let names = ["", "\0", "a", "a\0", "a\0b", "aa", "ab", "b", "b\u{10ffff}z", "c", "ca", "é"];
        for (prefix, name) in names.iter().flat_map(|prefix| names.map(|name| (*prefix, name))) {
            let cursor = Cursor { token: Token(5), name: name.to_owned() };
            let left = |from: &Cursor| {
                let is_left = |key: &&str| (Token(5), *key) > (from.token, &*from.name);
                names.into_iter().filter(|key| key.starts_with(prefix)).filter(is_left).count()
            };
            let skipped = cursor.clone().skip_to(prefix).unwrap();
            let shown = cursor.clone().shown(prefix).unwrap();
            assert_eq!([left(&skipped), left(&shown)], [left(&cursor); 2], "{prefix:?} {name:?}");
            assert!(skipped >= cursor);
            assert!(shown.name.is_empty() || shown.name.starts_with(prefix), "{shown:?}");
        }
    }
}
