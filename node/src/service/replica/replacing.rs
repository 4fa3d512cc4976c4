//! Replaces or removes what this copy holds, without a new write: tombstones that are collected,
//! objects of an unverified copy, and data that moved to another node.

use std::ops::Bound;
use std::sync::Arc;

use super::commit::{Change, Origin};
use super::partitions::up_to;
use super::{Replica, lock};
use crate::domain::event;
use crate::domain::key::{Key, Token};
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::runtime::mutant;

impl Replica {
    /// Collects the object under `key` if it still has `digest` and the copy is verified. True if
    /// it was removed. The removal is soon durable; a crash before brings the object back.
    ///
    /// # Errors
    /// [`Refusal`]; nothing changed.
    pub async fn collect(&self, key: &Key, digest: u64) -> Result<bool, Refusal> {
        let is_collected = self.replace(key, digest, true, Arc::new(Object::new())).await?;
        if is_collected {
            lock(&self.collected).add(key.token(), digest);
        }
        Ok(is_collected)
    }

    /// Puts `object` (empty: nothing) in the place of what an unverified copy holds under `key`, if
    /// that still has `digest`. True if it had.
    ///
    /// # Errors
    /// [`Refusal`]; nothing changed.
    pub(crate) async fn replace_unverified(
        &self,
        key: &Key,
        digest: u64,
        object: Arc<Object>,
    ) -> Result<bool, Refusal> {
        self.replace(key, digest, false, object).await
    }

    async fn replace(
        &self,
        key: &Key,
        digest: u64,
        if_verified: bool,
        mut object: Arc<Object>,
    ) -> Result<bool, Refusal> {
        self.engine.room().await;
        let mut reusable_from = self.lock(key).await;
        let copy = self.engine.local_copy(key).await?;
        if copy.is_verified() != if_verified {
            return Ok(false);
        }
        let is_any = if_verified && mutant("collection-removes-newer-writes");
        let is_wanted = |before: &Arc<Object>| before.digest() == digest || is_any;
        let Some(before) = copy.into_unchecked().filter(is_wanted) else {
            return Ok(false);
        };
        // Other replicas prune all that they hold. An object that is not pruned here would never
        // become equal to theirs.
        if self.prune(key, &mut object) {
            event::ReconciledObjectPruned { key: key.token() }.note();
        }
        self.note_own_actors(key, &mut reusable_from, Some(&before), &object);
        let change = Change {
            before: Some(&before),
            after: &object,
            origin: Origin::Exchange,
            written_since: None,
        };
        // A caller that needs this to be durable waits for a barrier.
        drop(self.commit(key, change)?);
        Ok(true)
    }

    /// Removes about `page_bytes` of the data between two tokens, which this node gave away.
    /// Returns the number of bytes; 0: nothing is left.
    ///
    /// # Errors
    /// [`Refusal`]; the rest is still there.
    pub async fn remove_page(
        &self,
        (first, last): (Token, Token),
        page_bytes: usize,
    ) -> Result<usize, Refusal> {
        let from = Bound::Included(Key::lowest(first));
        let entries = self.engine.scan(from, up_to(last), page_bytes).await?;
        let nothing = Object::new();
        let mut bytes = 0;
        for (key, object) in &entries {
            self.engine.room().await;
            let (before, after) = (Some(&**object), &nothing);
            let change = Change { before, after, origin: Origin::Removal, written_since: None };
            drop(self.commit(key, change)?);
            bytes += key.size_bytes() + object.size_bytes();
        }
        Ok(bytes)
    }
}
