//! Quorums: which replicas must answer a request, and how many of them.
//!
//! ```text
//! a request's level ──▶ its needs, by datacenter ──▶ a tally of the replies: are they enough?
//! Level                 datacenters                  tally
//! ```
//!
//! Sources: DeCandia et al., "Dynamo" (2007), section 4.5; Riak's get and put cores.

mod attempt;
mod datacenters;
mod setting;
mod tally;

use std::fmt;

pub use self::attempt::{AfterAttempt, RingDrift, WriteAttempt};
pub use self::tally::{ReadAnswer, ReadTally, TallyState, WriteTally};

/// Consistency level: which replicas must answer, and how many of them. The ring
/// [says](super::ring::RingRecord::read_needs) what that means for a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash)]
pub enum Level {
    /// One replica here.
    One,
    /// More than half of the replicas here: N/2 + 1.
    Quorum,
    /// Every replica here.
    All,
    /// This number of replicas here.
    Count(u8),
    /// More than half of the replicas of each datacenter.
    Each,
    /// More than half of all replicas, wherever they are.
    Global,
}

/// A level that no request can reach.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("must be one, quorum, all, each, global or a number from 1 to {n}")]
pub struct LevelError {
    /// Number of replicas of each key.
    pub n: u8,
}

impl Level {
    /// Parses `one`, `quorum` (or `local`), `all`, `each`, `global` or a number.
    pub fn parse(text: &str) -> Option<Self> {
        match text {
            "one" => Some(Self::One),
            "quorum" | "local" => Some(Self::Quorum),
            "all" => Some(Self::All),
            "each" => Some(Self::Each),
            "global" => Some(Self::Global),
            number => number.parse().ok().map(Self::Count),
        }
    }

    /// The level as one byte, for messages.
    pub fn to_byte(self) -> u8 {
        match self {
            Self::One => 1,
            Self::Global => u8::MAX - 3,
            Self::Each => u8::MAX - 2,
            Self::Quorum => u8::MAX - 1,
            Self::All => u8::MAX,
            Self::Count(count) => count,
        }
    }

    /// The level that [`to_byte`](Self::to_byte) wrote.
    pub fn of_byte(byte: u8) -> Self {
        match byte {
            255 => Self::All,
            254 => Self::Quorum,
            253 => Self::Each,
            252 => Self::Global,
            count => Self::Count(count),
        }
    }

    /// Number of replicas that must answer if `n` may.
    ///
    /// # Errors
    /// [`LevelError`] for a number outside 1..=n.
    pub fn of(self, n: u8) -> Result<u8, LevelError> {
        match self {
            Self::One => Ok(1),
            Self::Quorum | Self::Each | Self::Global => Ok(n / 2 + 1),
            Self::All => Ok(n),
            Self::Count(count) if (1..=n).contains(&count) => Ok(count),
            Self::Count(_) => Err(LevelError { n }),
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One => f.write_str("one"),
            Self::Quorum => f.write_str("quorum"),
            Self::All => f.write_str("all"),
            Self::Each => f.write_str("each"),
            Self::Global => f.write_str("global"),
            Self::Count(count) => write!(f, "{count}"),
        }
    }
}

/// A set of home replicas of a partition. Each replica has a *slot*: its place in
/// [`RingRecord::replicas`](super::ring::RingRecord::replicas).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Slots(u16);

impl Slots {
    /// True if `slot` is in the set.
    pub fn contains(self, slot: usize) -> bool {
        self.0 & 1 << slot != 0
    }

    /// Adds `slot`.
    pub fn insert(&mut self, slot: usize) {
        self.0 |= 1 << slot;
    }

    /// Removes `slot`.
    pub fn remove(&mut self, slot: usize) {
        self.0 &= !(1 << slot);
    }

    /// Number of replicas in the set.
    pub fn len(self) -> u8 {
        self.0.count_ones() as u8
    }

    /// True if there is none.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The replicas that are in both sets.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The replicas that are in one of the sets or in both.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The slots, ascending.
    pub fn iter(self) -> impl Iterator<Item = usize> {
        (0..u16::BITS as usize).filter(move |slot| self.contains(*slot))
    }
}

impl FromIterator<usize> for Slots {
    fn from_iter<I: IntoIterator<Item = usize>>(slots: I) -> Self {
        let mut set = Self::default();
        slots.into_iter().for_each(|slot| set.insert(slot));
        set
    }
}

/// One condition of a request: so many replies of these replicas. A request has several if N
/// changes, or if several datacenters have to answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Need {
    /// The replicas that count.
    pub of: Slots,
    /// Number of replies.
    pub required: u8,
}

/// Number of replies that all of `needs` ask for, for people. A need that is a part of another one
/// is left out.
pub fn required(needs: &[Need]) -> u8 {
    let is_part =
        |need: &Need| needs.iter().any(|other| other != need && need.of.and(other.of) == need.of);
    needs.iter().filter(|need| !is_part(need)).map(|need| need.required).sum()
}

/// The replicas that count for any of `needs`.
fn counted(needs: &[Need]) -> Slots {
    needs.iter().fold(Slots::default(), |all, need| all.or(need.of))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_mean_numbers() {
        let table =
            [("one", 3, Ok(1)), ("quorum", 3, Ok(2)), ("quorum", 4, Ok(3)), ("all", 5, Ok(5))];
        for (text, n, want) in table {
            assert_eq!(Level::parse(text).unwrap().of(n), want, "{text} of {n}");
        }
        assert_eq!(Level::parse("4").unwrap().of(3), Err(LevelError { n: 3 }));
        assert_eq!(Level::parse("0").unwrap().of(3), Err(LevelError { n: 3 }));
        assert_eq!(Level::parse("most"), None);
    }
}
