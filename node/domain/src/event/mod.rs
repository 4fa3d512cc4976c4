//! The events of a node: what the flight recorder keeps, and what the simulator's checks read.
//!
//! Each is declared once, in the file of its subject: see [`starling_events::events`]. A node emits
//! one with `event::HintKept { key, batch }.note()`. Names, fields and their order are part of
//! `/debug/events` and of the digests of runs, so they never change.

pub mod connections;
pub mod copies;
pub mod hints;
pub mod members;
pub mod rare;
pub mod registers;
pub mod repair;
pub mod ring;
pub mod storage;
pub mod witness;

pub use starling_events::{Kind, Meaning, Role};
pub use {connections::*, copies::*, hints::*, members::*, rare::*};
pub use {registers::*, repair::*, ring::*, storage::*, witness::*};

use starling_events::{events, fields};
use starling_runtime::event;

use crate::key::{Token, murmur3};
use crate::ring::{NodeIndex, ReplicaId, RingNumber};

/// True if the simulator reads events. Only then is it worth the work to gather what they say.
pub const ARE_READ: bool = event::ARE_READ;

/// All events.
pub const ALL: [&[Kind]; 10] = [
    connections::ALL,
    copies::ALL,
    hints::ALL,
    members::ALL,
    rare::ALL,
    registers::ALL,
    repair::ALL,
    ring::ALL,
    storage::ALL,
    witness::ALL,
];

/// The [word](crate::key::Key::word) of a key, which tells it from others with the same token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Word(pub u64);

/// A write: the word of its dot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Write(pub u64);

/// A digest, a random id, or the word of something else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hash(pub u64);

/// A member, or the owner of a hint: the first word of its name's murmur3.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member(pub u64);

impl Member {
    /// The member with this name.
    pub fn named(name: &str) -> Self {
        Self(murmur3(name.as_bytes()).0)
    }
}

fields! {
    Token: Key, |token| token.0, |n| Token(n);
    Word: Key, |word| word.0, |n| Word(n);
    Write: Write, |write| write.0, |n| Write(n);
    Hash: Hash, |hash| hash.0, |n| Hash(n);
    Member: Member, |member| member.0, |n| Member(n);
    NodeIndex: Index, |node| node.0.into(), |n| NodeIndex(n as _);
    ReplicaId: Number, |replica| replica.0.into(), |n| ReplicaId(n as _);
    RingNumber: Ring, |ring| ring.word(), |n| RingNumber::of_word(n);
}
