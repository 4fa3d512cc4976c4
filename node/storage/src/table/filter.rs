//! The Bloom filter of a table. It says "this key is certainly not there" or "it may be there".
//!
//! Each key sets a few bits. A key with an unset bit is not there. The filter uses ten bits a key
//! and sets seven: 0.8 % of the absent keys look present (a test measures it). See Bloom 1970.
//!
//! **Hashes.** Two hashes give all bits: bit number i of a key is h1 + i h2 modulo the number of
//! bits (Kirsch & Mitzenmacher, "Less Hashing, Same Performance", 2006, section 3). A key's token
//! is a hash already. But keys with the same `{tag}` share a token, so the CRC-32 of the name is
//! mixed in, with the finaliser of murmur3:
//!
//! ```text
//! h1 = fmix64(token ^ crc32(bucket 0x00 name) * 0x9e3779b97f4a7c15)
//! h2 = fmix64(h1 + 0x9e3779b97f4a7c15) | 1
//! ```
//!
//! **Folding.** The writer only knows an upper bound of the number of keys, so the filter may be
//! too large. At the end it is folded: the OR of its two halves is the filter of half the size.

use starling_domain::hash::{GOLDEN, fmix64};
use starling_domain::key::Key;
use starling_runtime::mutant;

const BITS_PER_KEY: u64 = 10;
/// Bits that a key sets: ln 2 * [`BITS_PER_KEY`], rounded, gives the fewest false positives.
const PROBES: u8 = 7;
/// Half of all bits are set, so this many probes exclude seven of eight absent keys.
const FIRST_PROBES: u8 = 3;
/// No writer uses more probes than this, so a filter with more is damaged.
const PROBES_MAX: u8 = 32;
/// The size is a multiple of this, so that it can be halved a few times.
const GRAIN_BYTES: u64 = 16;

/// The two hashes of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hashes {
    h1: u64,
    h2: u64,
}

impl Hashes {
    pub(super) fn new(key: &Key) -> Self {
        let name = u64::from(crc32fast::hash(key.raw()));
        let h1 = fmix64(key.token().0 ^ name.wrapping_mul(GOLDEN));
        Self { h1, h2: fmix64(h1.wrapping_add(GOLDEN)) | 1 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Filter {
    probes: u8,
    bits: Box<[u8]>,
}

impl Filter {
    /// Creates an empty filter for at most `keys_max` keys.
    pub(super) fn new(keys_max: u64) -> Self {
        let bytes = (keys_max.max(1).saturating_mul(BITS_PER_KEY) / 8 + 1)
            .next_multiple_of(GRAIN_BYTES) as usize;
        Self { probes: PROBES, bits: vec![0; bytes].into() }
    }

    pub(super) fn insert(&mut self, hashes: Hashes) {
        let len = self.bits.len() as u64 * 8;
        for bit in probes(hashes, len, self.probes) {
            self.bits[(bit / 8) as usize] |= 1 << (bit % 8);
        }
    }

    /// False if no key with these hashes was inserted.
    pub(super) fn may_hold(&self, hashes: Hashes) -> bool {
        let len = self.bits.len() as u64 * 8;
        probes(hashes, len, self.probes)
            .all(|bit| self.bits[(bit / 8) as usize] >> (bit % 8) & 1 == 1)
    }

    /// Loads the first bits that [`may_hold`](Self::may_hold) tests into the processor's cache. No
    /// branch depends on them, so the cache misses of many filters overlap.
    pub(super) fn prefetch(&self, hashes: Hashes) {
        let bits = probes(hashes, self.bits.len() as u64 * 8, FIRST_PROBES);
        std::hint::black_box(bits.fold(0, |all, bit| all | self.bits[(bit / 8) as usize]));
    }

    /// Halves the filter while that leaves ten bits for each of the `keys` that were inserted.
    pub(super) fn fold(&mut self, keys: u64) {
        while self.bits.len().is_multiple_of(2)
            && self.bits.len() as u64 * 4 >= keys.max(1).saturating_mul(BITS_PER_KEY)
        {
            let (low, high) = self.bits.split_at(self.bits.len() / 2);
            self.bits = low
                .iter()
                .zip(high)
                .map(|(a, b)| if mutant("folded-filter-misses-keys") { *a } else { a | b })
                .collect();
        }
    }

    /// Size in memory, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bits.len()
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        out.push(self.probes);
        out.extend_from_slice(&self.bits);
    }

    /// Decodes a section; `None` if it is invalid or has no filter.
    pub(super) fn decode(section: &[u8]) -> Option<Self> {
        let (&probes, bits) = section.split_first()?;
        let valid = (1..=PROBES_MAX).contains(&probes) && !bits.is_empty();
        valid.then(|| Self { probes, bits: bits.into() })
    }
}

/// Returns the bits of a key in a filter of `len` bits.
fn probes(hashes: Hashes, len: u64, count: u8) -> impl Iterator<Item = u64> {
    let mut at = hashes.h1 % len;
    let step = hashes.h2 % len;
    (0..count).map(move |_| {
        let bit = at;
        at = if at >= len - step { at - (len - step) } else { at + step };
        bit
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hashes(n: u64, name: &str) -> Hashes {
        Hashes::new(&Key::new("bucket", &name.replace('#', &n.to_string())).unwrap())
    }

    /// Returns the false positives per thousand in a filter made for `keys_max` that holds `keys`.
    fn per_mille(keys: u64, keys_max: u64, name: &str) -> f64 {
        let mut filter = Filter::new(keys_max);
        (0..keys).for_each(|n| filter.insert(hashes(n, name)));
        filter.fold(keys);
        assert!(
            (0..keys).all(|n| filter.may_hold(hashes(n, name))),
            "a key that is there must pass"
        );
        let asked = 100_000;
        let wrong = (keys..keys + asked).filter(|n| filter.may_hold(hashes(*n, name))).count();
        wrong as f64 * 1000.0 / asked as f64
    }

    #[test]
    fn false_positives_stay_below_15_per_mille() {
        for name in
            ["key-#", "{one tag}-#", "a long name that is the same for all of them, but for #"]
        {
            for (keys, keys_max) in
                [(20_000, 20_000), (20_000, 39_000), (20_000, 200_000), (777, 777)]
            {
                let rate = per_mille(keys, keys_max, name);
                assert!(rate < 15.0, "{name}: {rate} of 1000, {keys} keys, room for {keys_max}");
            }
        }
        // If almost no key passed, the filter would be larger than it should be.
        assert!(per_mille(20_000, 20_000, "key-#") > 2.0);
    }

    #[test]
    fn folding_leaves_ten_to_twenty_bits_a_key() {
        for (keys, keys_max) in [(1000, 1000), (1000, 1999), (1000, 5000), (1, 1), (1, 1000)] {
            let mut filter = Filter::new(keys_max);
            filter.fold(keys);
            let bits = filter.bytes() as u64 * 8;
            assert!(bits >= keys * 10, "{bits} bits for {keys}");
            let folds_at_most = GRAIN_BYTES.trailing_zeros();
            let bound = (keys * 20 + 256).max(((keys_max * 10) >> folds_at_most) + 16);
            assert!(bits <= bound, "{bits} bits for {keys} of {keys_max}");
        }
    }

    #[test]
    fn filter_round_trips_and_junk_is_refused() {
        let mut filter = Filter::new(5);
        (0..5).for_each(|n| filter.insert(hashes(n, "#")));
        let mut section = Vec::new();
        filter.encode(&mut section);
        assert_eq!(Filter::decode(&section), Some(filter));
        for bad in [&b""[..], b"\x07", b"\x00abc", b"\xffabc"] {
            assert_eq!(Filter::decode(bad), None);
        }
    }
}
