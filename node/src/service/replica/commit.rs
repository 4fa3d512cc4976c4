//! The one step that changes this node's copy: data and hash tree together, under the lock of the
//! partition.

use std::sync::Arc;

use super::Replica;
use super::partitions::Access;
use crate::domain::event;
use crate::domain::hash::WordHash;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::runtime::time::Instant;
use crate::storage::{Ticket, Urgency, Write};

/// One change of this node's copy of a key.
pub(super) struct Change<'a> {
    /// The present object of the copy, read under the key's lock.
    pub(super) before: Option<&'a Object>,
    /// The object that takes its place. Empty: the key is removed.
    pub(super) after: &'a Object,
    pub(super) origin: Origin,
    /// For an unverified copy: the write alone, which the engine
    /// [keeps apart](crate::storage::Engine::written_since).
    pub(super) written_since: Option<Arc<Object>>,
}

/// The source of a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    /// A write. Other replicas may be about to hear of it, so they differ for a moment. A caller
    /// waits until it is durable.
    Write(Instant),
    /// An exchange between replicas. No caller waits until it is durable: after a crash, the next
    /// exchange brings it again.
    Exchange,
    /// The data moved to another node.
    Removal,
}

impl Replica {
    /// Replaces what this copy holds of `key`, in the engine and in the anti-entropy tree in one
    /// step. All changes of the copy come through here. The caller holds the key's lock.
    ///
    /// # Errors
    /// [`Refusal`]; nothing changed.
    pub(super) fn commit(&self, key: &Key, change: Change<'_>) -> Result<Ticket, Refusal> {
        let Change { before, after, origin, written_since } = change;
        let (urgency, recent_at, access) = match origin {
            Origin::Write(at) => (Urgency::Now, Some(at), Access::Held),
            Origin::Exchange => (Urgency::Soon, None, Access::Copied),
            Origin::Removal => (Urgency::Soon, None, Access::Released),
        };
        self.note_stamp(key, after);
        let _allowed = match after.is_empty() {
            true => None,
            false => Some(self.policies.allow_store(key.bucket())?),
        };
        self.engine.claim_space(key, before, after)?;
        let tree = self.partitions.change(key, before, after, recent_at, access)?;
        let ticket = self.engine.write(Write { key, object: after, urgency, written_since })?;
        if after.is_register() {
            self.voting.note_change(key, after.register(), &ticket);
        }
        tree.apply();
        self.partitions.watches().wake(key);
        note_siblings(key, before, after);
        Ok(ticket)
    }
}

/// Tells the simulator which siblings the copy had and has now. So it can follow every write
/// through the cluster, and see when a copy lacks what it had before.
fn note_siblings(key: &Key, before: Option<&Object>, after: &Object) {
    if !event::ARE_READ {
        return;
    }
    event::CopyDigested {
        digest: event::Hash(after.digest()),
        context: event::Hash(after.context().hashed(WordHash::default()).finish()),
    }
    .note();
    let word = key.word();
    event::CopyChanged { key: event::Word(word), siblings: after.siblings().len() }.note();
    for sibling in after.siblings() {
        event::SiblingHeld { key: event::Word(word), write: event::Write(sibling.dot.word()) }
            .note();
    }
    let had = before.map_or(&[][..], Object::siblings);
    for sibling in had.iter().filter(|sibling| after.sibling(sibling.dot).is_none()) {
        event::SiblingDropped { key: event::Word(word), write: event::Write(sibling.dot.word()) }
            .note();
    }
}
