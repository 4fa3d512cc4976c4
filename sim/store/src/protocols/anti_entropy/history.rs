//! How each replica came to its copy of a key, for the story of a failure.

use std::sync::Arc;

use starling::domain::causality::{Actor, Dot};
use starling::domain::key::Key;
use starling::domain::object::Object;

use super::super::journal::Topic;
use super::super::name;
use super::cluster::Cluster;
use crate::oracle::Check;

/// The number of changes that are told of each replica.
const TOLD_MAX: usize = 4;

/// What has happened to one copy.
pub(super) struct Change {
    pub(super) key: Key,
    pub(super) cause: Cause,
    pub(super) after: Option<Arc<Object>>,
}

pub(super) enum Cause {
    /// The object of a client's write was merged.
    Write(Arc<Object>),
    /// An object from an exchange was merged.
    Exchange(Arc<Object>),
    /// The key was collected, or its unverified copy was reconciled.
    Replacement,
}

impl Cluster {
    /// Counts a case of `check`. It fails if there are `wrong` keys, and tells of the first one.
    pub(super) fn check_keys(
        &mut self,
        check: Check,
        partition: u32,
        wrong: &[Key],
        why: impl FnOnce() -> String,
    ) {
        self.journal.check(check, Topic::Partition(partition), wrong.is_empty(), why);
        if let Some(key) = wrong.first() {
            self.tell_history(key);
        }
    }

    /// If the last check is the failure of the run, adds what `key` should hold, and the last
    /// changes of each of its copies.
    pub(super) fn tell_history(&mut self, key: &Key) {
        if !self.journal.has_just_failed() {
            return;
        }
        let partition = self.partition_of(key);
        let written = words(self.written[partition as usize].get(key));
        let mut lines =
            vec![format!("All writes of {key}, merged in their order, give {written}.")];
        for home in &self.homes[partition as usize] {
            let replica = &self.nodes[*home].replicas[&partition];
            let changes = Vec::from_iter(replica.changes.iter().filter(|one| one.key == *key));
            for change in &changes[changes.len().saturating_sub(TOLD_MAX)..] {
                let does = match &change.cause {
                    Cause::Write(object) => format!("merges {} from a write", words(Some(object))),
                    Cause::Exchange(object) => {
                        format!("merges {} from an exchange", words(Some(object)))
                    }
                    Cause::Replacement => "collects or reconciles it".to_owned(),
                };
                let after = words(change.after.as_ref());
                lines.push(format!("{} {does}, and then has {after}", name(*home)));
            }
            lines.push(format!("{} now has {}", name(*home), words(replica.data.get(key))));
        }
        self.journal.add_proof(lines);
    }
}

/// The dots of the siblings, and the highest dots that the object has seen: `[n2:1] (seen n1:3
/// n2:1)`. `n1.2:3` is the third write of n1 in epoch 2.
fn words(object: Option<&Arc<Object>>) -> String {
    let Some(object) = object else { return "nothing".to_owned() };
    let context = object.context();
    let siblings = Vec::from_iter(object.siblings().iter().map(|sibling| dot_words(sibling.dot)));
    let highest = |actor: Actor| dot_words(Dot { actor, counter: context.highest(actor) });
    let seen = Vec::from_iter(context.actors().map(highest));
    format!("[{}] (seen {})", siblings.join(" "), seen.join(" "))
}

fn dot_words(Dot { actor, counter }: Dot) -> String {
    if actor.epoch == 1 {
        format!("n{}:{counter}", actor.node.0)
    } else {
        format!("n{}.{}:{counter}", actor.node.0, actor.epoch)
    }
}
