//! Fast hash of a few numbers, for the digests that replicas compare and every write changes.
//!
//! A digest covers about a dozen numbers, and each write computes several digests. murmur3, which
//! places keys on the ring, needs its input as one piece of bytes and is slower here. This hash
//! takes one 64-bit word after another: it multiplies to 128 bits and XORs the two halves (Wang,
//! "wyhash", 2019). The last step of murmur3 ends it.
//!
//! The result is the same on every machine and in every release, since nodes of different releases
//! compare digests. It does not protect against an attacker who chooses the words.

/// Fractional part of the golden ratio: a number without a pattern.
pub const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;
/// Fractional part of pi. A factor has to be odd, or the lowest bits would be lost.
const FACTOR: u64 = 0x243f_6a88_85a3_08d3;

/// Hash of a sequence of words, built up word by word.
#[derive(Clone, Copy, Debug)]
pub struct WordHash(u64);

impl Default for WordHash {
    /// The hash of no words.
    fn default() -> Self {
        Self(GOLDEN)
    }
}

impl WordHash {
    /// Adds `word`. For a list, add its length too, or two lists in a row could be mixed up.
    #[must_use]
    pub fn with(self, word: u64) -> Self {
        let product = u128::from(self.0 ^ word) * u128::from(FACTOR);
        // Without the sum a hash of zero would stay zero whatever follows.
        Self((product as u64 ^ (product >> 64) as u64).wrapping_add(GOLDEN))
    }

    /// Adds the length of `bytes`, then `bytes`.
    #[must_use]
    pub fn with_bytes(self, bytes: &[u8]) -> Self {
        let mut words = self.with(bytes.len() as u64);
        let (full, rest) = bytes.as_chunks::<8>();
        for chunk in full {
            words = words.with(u64::from_le_bytes(*chunk));
        }
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        words.with(u64::from_le_bytes(last))
    }

    /// Returns 64 bits, each of which depends on every bit of every word.
    #[must_use]
    pub fn finish(self) -> u64 {
        fmix64(self.0)
    }
}

/// Mixes the bits of `x`: the last step of murmur3 x64 128.
pub fn fmix64(mut x: u64) -> u64 {
    x ^= x >> 33;
    x = x.wrapping_mul(0xff51_afd7_ed55_8ccd);
    x ^= x >> 33;
    x = x.wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    x ^ (x >> 33)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn of(words: &[u64]) -> u64 {
        words.iter().fold(WordHash::default(), |hash, word| hash.with(*word)).finish()
    }

    #[test]
    fn hash_is_the_same_in_every_release() {
        // Computed in Python from the constants above.
        assert_eq!(of(&[]), 0x9ca0_66f1_a4ab_2eea);
        assert_eq!(of(&[1, 2, 3]), 0x6832_3b8f_66e2_0090);
        assert_eq!(WordHash::default().with_bytes(b"bucket\0key").finish(), 0xca82_dfa7_62b5_0fda);
    }

    #[test]
    fn each_input_bit_changes_about_half_of_the_hash() {
        for len in 1..=12 {
            let words: Vec<u64> = (0..len).map(|n| n % 3).collect();
            let before = of(&words);
            for bit in 0..64 * words.len() {
                let mut other = words.clone();
                other[bit / 64] ^= 1 << (bit % 64);
                let changed = (before ^ of(&other)).count_ones();
                assert!((10..=54).contains(&changed), "bit {bit} of {len} words: {changed} bits");
            }
        }
    }

    #[test]
    fn small_numbers_spread_evenly_without_collision() {
        let mut all = BTreeSet::new();
        let mut in_low_bits = [0u32; 256];
        for a in 0..64 {
            for b in 0..64 {
                for c in 0..64 {
                    let hash = of(&[a, b << 12, c]);
                    assert!(all.insert(hash), "{a} {b} {c}");
                    in_low_bits[hash as usize % 256] += 1;
                }
            }
        }
        // 1,024 each on average, and at most six standard deviations from that.
        assert!(in_low_bits.iter().all(|count| (832..=1216).contains(count)), "{in_low_bits:?}");
    }

    #[test]
    fn length_of_bytes_changes_the_hash() {
        let of = |bytes: &[u8]| WordHash::default().with_bytes(bytes).finish();
        let zeros = [0; 40];
        let hashes: BTreeSet<u64> = (0..=40).map(|len| of(&zeros[..len])).collect();
        assert_eq!(hashes.len(), 41);
        assert_ne!(of(b"12345678a"), of(b"12345678b"));
    }
}
