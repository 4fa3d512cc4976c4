//! Format levels: which encodings a node can read.
//!
//! Each process announces its level in gossip and in handshakes, as a part of its nonce. A node
//! sends a newer format only to peers of that level, and refuses peers below
//! [`FormatLevel::OLDEST`].
//!
//! ```text
//! marker (24 bits) | level (4 bits) | random (36 bits)
//! ```
//!
//! The nonce of a level 0 process is all random. One in 2^24 has the marker by chance.

/// The newest format that a process can read. It reads all earlier ones too.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FormatLevel(pub u64);

const MARKER: u64 = 0xf0_57a2;
const LEVEL_BITS: u32 = 4;
const LEVEL_MASK: u64 = (1 << LEVEL_BITS) - 1;
const RANDOM_BITS: u32 = 36;

impl FormatLevel {
    /// The requests for a report and for watermarks have tags of their own.
    pub const REPORT_TAGS: Self = Self(6);
    /// Connections carry notices of the sender's log and ring.
    pub const NOTICES: Self = Self(7);
    /// The level of this program.
    pub const CURRENT: Self = Self::NOTICES;
    /// The level of the oldest release from which an upgrade is rolling.
    pub const OLDEST: Self = Self(5);
    /// The version of that release.
    pub const OLDEST_RELEASE: &str = "0.1.2";

    /// Returns a process nonce that announces this level.
    pub fn nonce(self, random: u64) -> u64 {
        if self.0 == 0 {
            return random;
        }
        let head = (MARKER << LEVEL_BITS) | (self.0 & LEVEL_MASK);
        (head << RANDOM_BITS) | (random >> (u64::BITS - RANDOM_BITS))
    }

    /// Returns the level that a process nonce announces.
    pub fn of_nonce(nonce: u64) -> Self {
        let head = nonce >> RANDOM_BITS;
        Self(if head >> LEVEL_BITS == MARKER { head & LEVEL_MASK } else { 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nonce_carries_the_level() {
        for random in [0, 0x1234_5678_9abc_def0, u64::MAX] {
            for level in (0..=LEVEL_MASK).map(FormatLevel) {
                assert_eq!(FormatLevel::of_nonce(level.nonce(random)), level);
            }
        }
        assert_eq!(FormatLevel(1).nonce(u64::MAX), 0xf057_a21f_ffff_ffff);
    }
}
