//! Settings that say which values replicas keep: concurrent ones, and the contexts of old ones.
//!
//! Each bucket has a policy for concurrent values. [`Policy::Siblings`] keeps all of them until a
//! client resolves the conflict. [`Policy::LastWrite`] keeps one ([`lww`](super::object::lww)). The
//! bounds on causal contexts ([`Pruning`]) are one setting for all buckets.
//!
//! All nodes must have the same settings. Replicas with different ones would undo each other's
//! merges, lose values, and never become equal. So nodes compare the [digest](Policies::digest) of
//! all settings before they exchange data. Buckets that get their policy later are in the
//! [catalog](super::catalog).

use std::collections::BTreeSet;

use super::key::murmur3;
use super::object::pruning::Pruning;

/// How a bucket treats concurrent values.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Hash, Default)]
pub enum Policy {
    /// Keeps all of them, as siblings.
    #[default]
    Siblings,
    /// Keeps the one with the highest stamp.
    LastWrite,
}

/// Policy of every bucket, and the bounds on causal contexts. The same on every node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Policies {
    /// Buckets where the last write wins. All others keep siblings.
    last_write: BTreeSet<String>,
    /// Buckets whose keys are registers.
    linearizable: BTreeSet<String>,
    pruning: Pruning,
}

impl Policies {
    /// Creates policies where the last write wins in the given buckets, and in no other.
    pub fn new(last_write: impl IntoIterator<Item = String>) -> Self {
        Self { last_write: last_write.into_iter().collect(), ..Self::default() }
    }

    /// Makes the keys of these buckets registers.
    pub fn with_linearizable(self, linearizable: BTreeSet<String>) -> Self {
        Self { linearizable, ..self }
    }

    /// The buckets whose keys are registers. Those merge by their own rule, under any [`Policy`].
    pub fn linearizable(&self) -> &BTreeSet<String> {
        &self.linearizable
    }

    /// The buckets where the last write wins.
    pub(crate) fn last_write(&self) -> &BTreeSet<String> {
        &self.last_write
    }

    /// Sets the bounds on causal contexts.
    pub fn with_pruning(self, pruning: Pruning) -> Self {
        Self { pruning, ..self }
    }

    /// Bounds on causal contexts.
    pub fn pruning(&self) -> Pruning {
        self.pruning
    }

    /// Policy of `bucket`.
    pub fn of(&self, bucket: &str) -> Policy {
        match self.last_write.contains(bucket) {
            true => Policy::LastWrite,
            false => Policy::Siblings,
        }
    }

    /// Hash of all settings; 0 if all have their defaults.
    pub fn digest(&self) -> u64 {
        let mut names = Vec::new();
        for name in &self.last_write {
            names.extend_from_slice(name.as_bytes());
            names.push(0);
        }
        if self.pruning != Pruning::default() {
            // No bucket has an empty name, so this zero cannot belong to the list of names.
            names.push(0);
            names.extend_from_slice(&(self.pruning.actors_max as u64).to_le_bytes());
            names.extend_from_slice(&self.pruning.age_s.to_le_bytes());
        }
        for name in &self.linearizable {
            // No bucket has a slash in its name.
            names.push(b'/');
            names.extend_from_slice(name.as_bytes());
        }
        if names.is_empty() { 0 } else { murmur3(&names).0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policies(names: &[&str]) -> Policies {
        Policies::new(names.iter().map(|name| (*name).to_owned()))
    }

    #[test]
    fn buckets_keep_siblings_by_default() {
        let some = policies(&["a", "b"]);
        assert_eq!(some.of("a"), Policy::LastWrite);
        assert_eq!(some.of("c"), Policy::Siblings);
    }

    #[test]
    fn different_policies_have_different_digests() {
        assert_eq!(policies(&[]).digest(), 0);
        assert_eq!(policies(&["a", "b"]).digest(), policies(&["b", "a"]).digest());
        let all =
            [&[][..], &["a"], &["b"], &["ab"], &["a", "b"]].map(|names| policies(names).digest());
        assert_eq!(all.iter().collect::<BTreeSet<_>>().len(), all.len());
        let linearizable = policies(&[]).with_linearizable(["a".to_owned()].into());
        assert!(!all.contains(&linearizable.digest()));
        let pruned = |actors_max, age_s| {
            policies(&["a"]).with_pruning(Pruning { actors_max, age_s }).digest()
        };
        assert_eq!(pruned(50, 86_400), policies(&["a"]).digest());
        assert_eq!(BTreeSet::from([pruned(50, 86_400), pruned(50, 1), pruned(2, 1)]).len(), 3);
    }
}
