//! Keeps the values that were written under an outdated bucket policy, and that a register cannot
//! take.

use std::sync::Arc;

use super::{Replica, lock};
use crate::domain::anti_entropy::digest;
use crate::domain::catalog::BucketPolicy;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;

impl Replica {
    /// Quarantines `old` durably, if `next` [displaces](Object::is_displaced_by) a value of it. The
    /// caller holds the key's lock, and commits `next` afterwards.
    ///
    /// # Errors
    /// [`Refusal::Storage`]; `old` must stay where it is.
    pub(super) async fn keep_displaced(
        &self,
        key: &Key,
        old: Option<&Arc<Object>>,
        next: &Object,
    ) -> Result<(), Refusal> {
        let Some(old) = old.filter(|old| old.is_displaced_by(next)) else { return Ok(()) };
        Box::pin(self.quarantine_once(vec![(key, old.clone())])).await
    }

    /// Quarantines in one step what the merges of `objects` are going to displace. Otherwise each
    /// of them would wait for a sync of its own.
    pub(in crate::service) async fn prepare_merges(
        &self,
        objects: &[(Key, Arc<Object>)],
    ) -> Result<(), Refusal> {
        let mut displaced = Vec::new();
        for (key, object) in objects.iter().filter(|(key, _)| self.is_linearizable(key.bucket())) {
            let Some(held) = self.engine.local_copy(key).await?.into_unchecked() else { continue };
            if let Some(next) = merged_across_policies(BucketPolicy::Linearizable, &held, object) {
                let old = [held, object.clone()].into_iter();
                displaced
                    .extend(old.filter(|old| old.is_displaced_by(&next)).map(|old| (key, old)));
            }
        }
        self.quarantine_once(displaced).await
    }

    async fn quarantine_once(&self, mut all: Vec<(&Key, Arc<Object>)>) -> Result<(), Refusal> {
        // Each other replica may send it too.
        all.retain(|(key, old)| !lock(&self.displaced).contains(key.token(), digest(key, old)));
        let entries = all
            .iter()
            .map(|(key, old)| ((*key).clone(), Arc::new(old.without_register())))
            .collect();
        let reason = |error| format!("cannot write to the quarantine: {error}");
        let kept = self.engine.quarantine(entries).await;
        kept.map_err(|error| Refusal::Storage { reason: reason(error) })?;
        for (key, old) in all {
            lock(&self.displaced).add(key.token(), digest(key, &old));
        }
        Ok(())
    }
}

/// The merge of two objects; `None`: both were written under the same policy.
pub(super) fn merged_across_policies(
    policy: BucketPolicy,
    held: &Arc<Object>,
    object: &Arc<Object>,
) -> Option<Arc<Object>> {
    if held.is_register() == object.is_register() && !held.is_adopted() && !object.is_adopted() {
        return None;
    }
    let mut next = policy.fitted(held.clone());
    Arc::make_mut(&mut next).merge_under(policy.merge_rule(), &policy.fitted(object.clone()));
    Some(next)
}
