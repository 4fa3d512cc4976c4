//! The buckets of one partition: what each holds, and roughly where.
//!
//! A replica keeps a census in memory beside the hash tree of each partition. It lets a listing
//! skip the keys of other buckets, and gives the size of a bucket without a scan.
//!
//! A partition is cut into 64 slices of tokens. A bucket has one bit for each slice in which it
//! ever had a key. The bits are cleared when the bucket is empty or the census is built again.
//!
//! A census has at most [`BUCKETS_MAX`] buckets. Further ones are found only by a scan.

use super::super::anti_entropy::PartitionRange;
use super::super::codec::{DecodeError, Decoder, Encode};
use super::super::key::{Key, Token};
use super::super::object::Object;
use crate::knob;
use starling_runtime::mutant;

/// The most buckets in the census of a partition. Each takes about 100 bytes.
pub const BUCKETS_MAX: usize = 512;

/// The level of the hash tree whose nodes are the slices.
const SLICE_LEVEL: u8 = 6;

/// To read fewer keys than this costs less than to begin another scan behind them.
const GAP_KEYS: u64 = 64;

/// What one object adds to the hash tree and to the census.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footprint {
    /// The digest of the object.
    pub digest: u64,
    /// The bytes of its name and values; 0: it has no value.
    pub bytes: u64,
    /// When its first value expires, in Unix milliseconds; `None`: none does.
    pub expires_at_ms: Option<u64>,
}

impl Footprint {
    /// The footprint of `object`, whose expired values still count.
    pub fn of(key: &Key, object: &Object) -> Self {
        let expiries = object.siblings().iter().filter_map(|sibling| sibling.expires_at_ms);
        let bytes = visible_bytes(key, object, 0);
        Self { digest: object.digest(), bytes, expires_at_ms: expiries.min() }
    }

    /// The footprint of an object of which only the digest is known.
    pub(crate) const fn of_digest(digest: u64) -> Self {
        Self { digest, bytes: 0, expires_at_ms: None }
    }
}

/// The bytes of the key's name and of its values at `now_ms`; 0: it has no value.
pub fn visible_bytes(key: &Key, object: &Object, now_ms: u64) -> u64 {
    let values = object.siblings().iter().filter_map(|sibling| sibling.visible(now_ms));
    let bytes = values.map(|value| value.len()).reduce(|sum, bytes| sum + bytes);
    bytes.map_or(0, |bytes| (bytes + key.name().len()) as u64)
}

/// What one replica holds of a bucket in one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// The name of the bucket.
    pub bucket: Box<str>,
    /// Equal on replicas that have the same objects of the bucket.
    pub digest: u64,
    /// The keys with a value, expired or not.
    pub keys: u64,
    /// The bytes of their names and values.
    pub bytes: u64,
    /// No value expires before this time, in Unix milliseconds; `None`: none ever does.
    pub expires_at_ms: Option<u64>,
}

#[derive(Clone, Debug, Default)]
struct Row {
    usage: Usage,
    /// Objects, tombstones included.
    objects: u64,
    /// Those of them with a value that expires.
    expiring: u64,
    slices: u64,
}

/// The census of one partition.
#[derive(Clone, Debug, Default)]
pub struct Census {
    /// Sorted by bucket.
    rows: Vec<Row>,
    /// True once a bucket found no room. No row is added after that, so each row stays exact.
    is_partial: bool,
}

impl Census {
    /// Replaces the object of `key`. The digests must cover the key too.
    pub(crate) fn change(
        &mut self,
        range: &PartitionRange,
        key: &Key,
        (old, new): (Option<Footprint>, Option<Footprint>),
    ) {
        let bucket = key.bucket();
        let at = match self.find(bucket) {
            Ok(at) => at,
            Err(_) if new.is_none() => return,
            Err(_)
                if self.is_partial || self.rows.len() == knob::CENSUS_BUCKETS.or(BUCKETS_MAX) =>
            {
                self.is_partial = true;
                return;
            }
            Err(at) => {
                let usage = Usage { bucket: bucket.into(), ..Usage::default() };
                self.rows.insert(at, Row { usage, ..Row::default() });
                at
            }
        };
        let row = &mut self.rows[at];
        if let Some(old) = old {
            row.remove(old);
        }
        if let Some(new) = new {
            let is_forgotten = row.slices != 0 && mutant("census-misses-a-slice");
            row.slices |= u64::from(!is_forgotten) << range.node_of(key.token(), SLICE_LEVEL);
            row.add(new);
        }
        if row.objects == 0 {
            self.rows.remove(at);
        }
    }

    fn find(&self, bucket: &str) -> Result<usize, usize> {
        self.rows.binary_search_by(|row| (*row.usage.bucket).cmp(bucket))
    }

    /// The first and last token of each range that may have keys of `bucket`, in order. The
    /// partition has `keys` keys in all.
    pub(crate) fn ranges(
        &self,
        range: &PartitionRange,
        bucket: &str,
        keys: u64,
    ) -> Vec<(Token, Token)> {
        let unknown = if self.is_partial { u64::MAX } else { 0 };
        let mut slices = self.find(bucket).map_or(unknown, |at| self.rows[at].slices);
        let mut runs: Vec<(u32, u32)> = Vec::new();
        while slices != 0 {
            let first = slices.trailing_zeros();
            let end = first + (slices >> first).trailing_ones();
            match runs.last_mut() {
                Some((_, before))
                    if (u64::from(first - *before) * keys) >> SLICE_LEVEL < GAP_KEYS =>
                {
                    *before = end
                }
                Some(_) | None => runs.push((first, end)),
            }
            slices &= u64::MAX.checked_shl(end).unwrap_or(0);
        }
        runs.into_iter().map(|(first, end)| range.tokens_of(SLICE_LEVEL, first, end - 1)).collect()
    }

    /// All buckets, by name; `None`: there are too many.
    pub fn usage(&self) -> Option<Vec<Usage>> {
        (!self.is_partial).then(|| self.rows.iter().map(|row| row.usage.clone()).collect())
    }
}

impl Row {
    fn add(&mut self, object: Footprint) {
        let usage = &mut self.usage;
        self.objects += 1;
        usage.digest ^= object.digest;
        usage.keys += u64::from(object.bytes > 0);
        usage.bytes += object.bytes;
        if let Some(at_ms) = object.expires_at_ms {
            self.expiring += 1;
            usage.expires_at_ms = Some(usage.expires_at_ms.map_or(at_ms, |first| first.min(at_ms)));
        }
    }

    /// Saturates, since damage can bring back an object that was not counted. The census is built
    /// again soon after.
    fn remove(&mut self, object: Footprint) {
        let usage = &mut self.usage;
        self.objects = self.objects.saturating_sub(1);
        usage.digest ^= object.digest;
        usage.keys = usage.keys.saturating_sub(u64::from(object.bytes > 0));
        usage.bytes = usage.bytes.saturating_sub(object.bytes);
        self.expiring = self.expiring.saturating_sub(object.expires_at_ms.is_some().into());
        if self.expiring == 0 {
            usage.expires_at_ms = None;
        }
    }
}

impl Usage {
    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl Encode) {
        out.put_block(self.bucket.as_bytes());
        out.put_u64(self.digest);
        out.put_varint(self.keys);
        out.put_varint(self.bytes);
        out.put_varint(self.expires_at_ms.map_or(0, |at_ms| at_ms.max(1)));
    }

    /// Reads one from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if [`encode`](Self::encode) cannot have written these bytes.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            bucket: from.str("bucket")?.into(),
            digest: from.u64("digest")?,
            keys: from.varint("keys")?,
            bytes: from.varint("bytes")?,
            expires_at_ms: Some(from.varint("expiry")?).filter(|at_ms| *at_ms > 0),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all() -> PartitionRange {
        PartitionRange::new(Token(0), Token(u64::MAX))
    }

    fn value(bytes: u64, expires_at_ms: Option<u64>) -> Option<Footprint> {
        Some(Footprint { digest: bytes, bytes, expires_at_ms })
    }

    fn covers(census: &Census, key: &Key) -> bool {
        let ranges = census.ranges(&all(), key.bucket(), 1 << 20);
        ranges.iter().any(|(first, last)| (*first..=*last).contains(&key.token()))
    }

    #[test]
    fn counts_follow_writes_deletes_and_collection() {
        let (a, b) = (Key::new("cart", "a").unwrap(), Key::new("cart", "b").unwrap());
        let mut census = Census::default();
        let mut change = |key, old, new| {
            census.change(&all(), key, (old, new));
            let usage = census.usage().unwrap();
            usage.first().map(|usage| (usage.keys, usage.bytes, usage.expires_at_ms))
        };
        assert_eq!(change(&a, None, value(10, None)), Some((1, 10, None)));
        assert_eq!(change(&b, None, value(5, Some(99))), Some((2, 15, Some(99))));
        assert_eq!(change(&b, value(5, Some(99)), value(7, None)), Some((2, 17, None)));
        assert_eq!(change(&a, value(10, None), value(0, None)), Some((1, 7, None)));
        assert_eq!(change(&b, value(7, None), None), Some((0, 0, None)));
        assert_eq!(change(&a, value(0, None), None), None);
    }

    #[test]
    fn ranges_cover_each_key_of_a_bucket_and_little_else() {
        let mut census = Census::default();
        for (bucket, count) in [("small", 2), ("half", 40), ("large", 1_000)] {
            let keys = (0..count).map(|at| Key::new(bucket, &at.to_string()).unwrap());
            keys.clone().for_each(|key| census.change(&all(), &key, (None, value(1, None))));
            assert!(keys.clone().all(|key| covers(&census, &key)), "{bucket}");
        }
        let small = census.ranges(&all(), "small", 1 << 20);
        assert_eq!(small.iter().map(|(first, last)| last.0 - first.0 + 1).sum::<u64>(), 2 << 58);
        assert_eq!(census.ranges(&all(), "half", 40).len(), 1, "small gaps are read");
        assert_eq!(census.ranges(&all(), "large", 1 << 20), [all().tokens()]);
        assert_eq!(census.ranges(&all(), "none", 1 << 20), []);
    }

    #[test]
    fn bucket_that_found_no_room_is_never_skipped() {
        let key = |bucket: usize, name| Key::new(&bucket.to_string(), name).unwrap();
        let mut census = Census::default();
        for bucket in 0..=BUCKETS_MAX {
            census.change(&all(), &key(bucket, "a"), (None, value(1, None)));
        }
        census.change(&all(), &key(0, "a"), (value(1, None), None));
        census.change(&all(), &key(BUCKETS_MAX, "b"), (None, value(1, None)));
        assert!(covers(&census, &key(BUCKETS_MAX, "a")));
        assert_eq!(census.usage(), None);
    }
}
