//! What nodes have sent, beside what their storage held at that time.

use crate::evidence::KeyIndex;
use crate::machine::NodeNo;

/// One thing that a node stored or sent. `first` and `last` are tokens. A `sibling` stands for a
/// key and a dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fact {
    /// It wrote or read its ring file. The holdings follow.
    RingFile,
    /// That file lets it serve `replica` of the partitions in `mask`, counted from `from`.
    Holdings { replica: u32, from: u32, mask: u64 },
    /// It responded to a read as the holder of this replica.
    Responded { replica: u32, partition: u32 },
    /// Its engine marked a range as unverified, or found it so.
    Unverified { first: u64, last: u64 },
    /// It sent a copy of a key with this token that counts in a read.
    Served(u64),
    /// Its copy of a key gained or lost a sibling.
    Sibling { key: KeyIndex, sibling: u64, is_held: bool },
    /// It sent a sibling of an unverified copy.
    Offered { sibling: u64, to: NodeNo },
    /// It voted on a register. `is_settled`: its accepted proposal has the promised ballot.
    Voted { round: u64, replica: u32, is_settled: bool },
    /// It took a round for won, under the ring with this digest.
    Won { round: u64, ring: u64, is_read: bool },
}
