//! Objects that are [registers](crate::register).
//!
//! Such an object has at most one sibling. The epoch of its dot is the *version* of the value, and
//! the context holds that dot alone. So tokens, watches and collection watermarks work on versions.

use std::sync::LazyLock;

use super::{Content, Object, Sibling};
use crate::causality::{Actor, Dot, NodeId};
use crate::hash::WordHash;
use crate::register::{Ballot, Proposal, Register, Writer};

/// The node id in the dots of registers. No process has it.
const VERSIONS: NodeId = NodeId(1);

/// The actor that stands for `version`.
pub const fn actor_of(version: u64) -> Actor {
    Actor { node: VERSIONS, epoch: version }
}

/// The version that `actor` stands for; `None`: it is a process.
pub fn version_of(actor: Actor) -> Option<u64> {
    (actor.node == VERSIONS).then_some(actor.epoch)
}

impl Object {
    /// A register that has promised `ballot`, and accepted nothing.
    pub fn promise(ballot: Ballot) -> Self {
        let register = Register { promised: ballot, ..Register::default() };
        Self { register: Some(Box::new(register)), ..Self::new() }
    }

    /// True if it is a register.
    pub fn is_register(&self) -> bool {
        self.register.is_some()
    }

    /// The acceptor's state. Other objects have promised and accepted nothing.
    pub fn register(&self) -> &Register {
        static NOTHING: LazyLock<Register> = LazyLock::new(Register::default);
        self.register.as_deref().unwrap_or(&NOTHING)
    }

    /// The version of a register's value or tombstone; 0: it has neither.
    pub fn version(&self) -> u64 {
        let version = self.siblings.first().and_then(|sibling| version_of(sibling.dot.actor));
        version.unwrap_or(0)
    }

    /// A register's value, expired or not.
    pub fn register_value(&self) -> Option<&Sibling> {
        self.siblings.first().filter(|sibling| sibling.content != Content::Tombstone)
    }

    /// The round up to which a replica must refuse ballots once this register is collected.
    pub fn floor(&self) -> u64 {
        self.register().promised.round.max(self.version())
    }

    /// The value of this register under the name `proposal`.
    #[must_use]
    pub fn proposed(&self, proposal: Proposal) -> Self {
        let writers = self.register().writers.clone();
        let register = Register { promised: proposal.ballot, accepted: proposal, writers };
        Self { register: Some(Box::new(register)), ..self.clone() }
    }

    /// Writes the next version of a proposal.
    pub(crate) fn overwrite(
        &mut self,
        content: Content,
        written_at_ms: u64,
        expires_at_ms: Option<u64>,
    ) -> Writer {
        // The round is above the floor, so versions also rise across a collection.
        let version = self.version().saturating_add(1).max(self.register().promised.round);
        let dot = Dot { actor: actor_of(version), counter: 1 };
        self.context = std::iter::once(dot).collect();
        self.siblings = vec![Sibling { dot, content, written_at_ms, expires_at_ms }];
        self.register.get_or_insert_default().note_write(version)
    }

    /// Merges to the higher promise and the higher proposal. True if `self` changed.
    pub(super) fn merge_register(&mut self, other: &Object) -> bool {
        let Some(theirs) = other.register.as_deref() else { return false };
        let promised = theirs.promised.max(self.register().promised);
        let is_newer = !self.is_register() || theirs.accepted > self.register().accepted;
        if is_newer {
            self.clone_from(other);
        }
        let own = self.register.get_or_insert_default();
        std::mem::replace(&mut own.promised, promised) != promised || is_newer
    }

    /// Adds the acceptor's state to a hash. Without one, the hash stays as it is.
    pub(super) fn hash_register(&self, hash: WordHash) -> WordHash {
        let Some(Register { promised, accepted, .. }) = self.register.as_deref() else {
            return hash;
        };
        let Proposal { ballot, number } = *accepted;
        let words = [promised.round, promised.id, ballot.round, ballot.id, number];
        words.into_iter().fold(hash, WordHash::with)
    }
}
