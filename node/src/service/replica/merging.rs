//! Merges what other nodes send: copies of clients' writes, read repairs, hints and exchanges.

use std::sync::Arc;

use super::commit::{Change, Origin};
use super::displaced::merged_across_policies;
use super::{Replica, lock};
use crate::domain::event;
use crate::domain::key::{Key, Token};
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::runtime::{mutant, time};
use crate::storage::Ticket;

impl Replica {
    /// Merges `object`, which a client's write, a read repair or a hint brings, into this copy. The
    /// ticket resolves once the merge is durable. An object that was collected here a moment ago is
    /// not merged: nothing needs it any more.
    ///
    /// In an unverified copy the object is [kept apart](crate::storage::Engine::written_since) too:
    /// its sender may be the only other node that has it.
    ///
    /// # Errors
    /// [`Refusal`]; nothing changed.
    pub async fn store(&self, key: &Key, object: Arc<Object>) -> Result<Ticket, Refusal> {
        if self.was_just_collected(key, &object)
            || object.siblings().len() > 2 && mutant("copy-is-acked-unstored")
        {
            return Ok(self.engine.barrier());
        }
        self.partitions.writable(key.token()).await;
        let (_, ticket) = self.merge(key, object, Origin::Write(time::now())).await?;
        // A merge that changes nothing is confirmed once what was there is durable.
        let ticket = ticket.unwrap_or_else(|| self.engine.barrier());
        if event::ARE_READ {
            event::TicketTaken { key: event::Word(key.word()), batch: ticket.batch() }.note();
        }
        Ok(ticket)
    }

    /// Merges `object`, which an exchange brings, into this copy, and returns what the key holds
    /// now. An object that was collected here a moment ago is not merged, and returned as it came.
    ///
    /// # Errors
    /// [`Refusal`]; nothing changed.
    pub(crate) async fn merge_exchanged(
        &self,
        key: &Key,
        object: Arc<Object>,
    ) -> Result<Arc<Object>, Refusal> {
        if self.was_just_collected(key, &object) {
            return Ok(object);
        }
        Ok(self.merge(key, object, Origin::Exchange).await?.0)
    }

    /// True if all home replicas collect this object now, this one included. A read or an exchange
    /// may have found it at another replica before.
    fn was_just_collected(&self, key: &Key, object: &Object) -> bool {
        let was_collected = lock(&self.collected).contains(key.token(), object.digest())
            && !self.is_unverified(key.token());
        if was_collected {
            event::ObjectNotTakenBack { key: key.token() }.note();
        }
        was_collected
    }

    /// Returns the merged object, and a ticket if it changed the copy.
    async fn merge(
        &self,
        key: &Key,
        object: Arc<Object>,
        origin: Origin,
    ) -> Result<(Arc<Object>, Option<Ticket>), Refusal> {
        self.when_there_is_room(|| self.merge_once(key, object.clone(), origin)).await
    }

    async fn merge_once(
        &self,
        key: &Key,
        object: Arc<Object>,
        origin: Origin,
    ) -> Result<(Arc<Object>, Option<Ticket>), Refusal> {
        let other = mutant("merge-takes-another-lock").then(|| Key::lowest(Token(0)));
        let mut reusable_from = self.lock(other.as_ref().unwrap_or(key)).await;
        let copy = self.engine.local_copy(key).await?;
        let is_kept_apart = !copy.is_verified() && matches!(origin, Origin::Write(_));
        let written_since = is_kept_apart.then(|| object.clone());
        let before = copy.into_unchecked();
        let policy = self.policies.of(key.bucket());
        let received = event::ARE_READ.then(|| object_word(key, &object));
        let (mut state, mut object) = (before.clone(), object);
        if let Some(held) = &before
            && let Some(next) = merged_across_policies(policy, held, &object)
        {
            self.keep_displaced(key, Some(held), &next).await?;
            self.keep_displaced(key, Some(&object), &next).await?;
            (state, object) = (state.filter(|held| policy.fits(held)), next);
        }
        let policy = policy.merge_rule();
        let merged = match state.filter(|_| !mutant("copy-overwrites")) {
            // Several siblings may come from a fallback, which merges hints without the policy.
            None if object.siblings().len() <= 1 => {
                let mut object = object;
                self.prune(key, &mut object);
                object
            }
            state => {
                let mut state = state.unwrap_or_default();
                let changed = Arc::make_mut(&mut state).merge_under(policy, &object);
                if !self.prune(key, &mut state) && !changed && written_since.is_none() {
                    return Ok((state, None));
                }
                state
            }
        };
        let before = before.as_deref();
        self.note_own_actors(key, &mut reusable_from, before, &merged);
        let change = Change { before, after: &merged, origin, written_since };
        let ticket = self.commit(key, change)?;
        if let Some(object) = received {
            event::ObjectMerged { key: event::Word(key.word()), object }.note();
        }
        if is_kept_apart {
            event::CopyKeptApart { key: key.token() }.note();
        }
        Ok((merged, Some(ticket)))
    }
}

/// What stands for `object` in events. With it, a report finds the message behind a merge.
pub(in crate::service) fn object_word(key: &Key, object: &Object) -> event::Hash {
    event::Hash(key.word() ^ object.digest())
}
