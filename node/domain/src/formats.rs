//! Format levels: which encodings a node can read.
//!
//! A node writes a new format only once all members can read it, so each process announces its
//! level in gossip. Nodes of level 0 drop a datagram with an unknown field. The level is therefore
//! a part of the process nonce, which they store and relay unchanged:
//!
//! ```text
//! marker (24 bits) | level (4 bits) | random (36 bits)
//! ```
//!
//! The nonce of a level 0 process is all random. One in 2^24 has the marker by chance.

/// The newest format that a process can read. It reads all earlier ones too.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
#[doc(hidden)]
pub struct FormatLevel(pub u64);

/// What is known about the members' ability to read a format.
#[derive(Clone, PartialEq, Eq, Debug)]
#[doc(hidden)]
pub enum Support {
    /// All members can read it.
    All,
    /// A member runs an earlier release.
    Partial,
    /// This owner was never heard of, so its release is unknown.
    Unknown(String),
}

const MARKER: u64 = 0xf0_57a2;
const LEVEL_BITS: u32 = 4;
const LEVEL_MASK: u64 = (1 << LEVEL_BITS) - 1;
const RANDOM_BITS: u32 = 36;

impl FormatLevel {
    /// Siblings may carry the stamp of a [renewal](super::object::renewal).
    #[doc(hidden)]
    pub const RENEWALS: Self = Self(1);
    /// Peers may send the requests of `rpc::message::extension`.
    #[doc(hidden)]
    pub const EXTENSIONS: Self = Self(2);
    /// A ring may have a [catalog](super::catalog) of bucket policies, and commands for registers
    /// carry their sender's clock.
    #[doc(hidden)]
    pub const CATALOG: Self = Self(3);
    /// Gossip and handshakes may carry the [id of the cluster](super::membership::ClusterId).
    #[doc(hidden)]
    pub const CLUSTER_ID: Self = Self(4);
    /// A notice in gossip may have its sender's seeds and configured cluster id.
    #[doc(hidden)]
    pub const DEPLOYMENTS: Self = Self(5);
    /// The level of this program.
    #[doc(hidden)]
    pub const CURRENT: Self = Self::DEPLOYMENTS;

    /// Returns a process nonce that announces this level.
    #[doc(hidden)]
    pub fn nonce(self, random: u64) -> u64 {
        if self.0 == 0 {
            return random;
        }
        let head = (MARKER << LEVEL_BITS) | (self.0 & LEVEL_MASK);
        (head << RANDOM_BITS) | (random >> (u64::BITS - RANDOM_BITS))
    }

    /// Returns the level that a process nonce announces.
    #[doc(hidden)]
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
        assert_eq!(FormatLevel::RENEWALS.nonce(u64::MAX), 0xf057_a21f_ffff_ffff);
    }
}
