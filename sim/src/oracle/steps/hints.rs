//! Point 9: a hint is dropped only when all of it is where it should be.
//!
//! **Accuses** a node that drops a hint
//!
//! 1. that has grown since it was last sent;
//! 2. that its owner has not taken since it was sent;
//! 3. that was to go to several home replicas, and fewer nodes have taken it.
//!
//! **Excuses** nothing. Where datacenters or N change, 2 and 3 are not judged.

use std::collections::{BTreeMap, BTreeSet};

use super::{accuse, name};
use crate::history::{Did, HintChange, KeyIndex};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::oracle::Ledger;

/// A hint that was sent.
#[derive(Default)]
struct Sent {
    has_grown: bool,
    taken_by: BTreeSet<NodeNo>,
}

pub(super) fn check(evidence: &Observed, found: &mut Ledger) {
    let mut sent: BTreeMap<(NodeNo, KeyIndex, NodeNo), Sent> = BTreeMap::new();
    for step in &evidence.steps {
        let node = step.node;
        if step.what == Did::Start {
            sent.retain(|(holder, ..), _| *holder != node);
        } else if let Did::SendHint { key, owner } = step.what {
            sent.insert((node, key, owner), Sent::default());
        } else if let Did::GrowHint { key, owner } = step.what {
            if let Some(sent) = sent.get_mut(&(node, key, owner)) {
                sent.has_grown = true;
            }
        } else if let Did::TakeHint(key) = step.what {
            for (_, sent) in sent.iter_mut().filter(|((_, of, _), _)| *of == key) {
                sent.taken_by.insert(node);
            }
        } else if let Did::EndHint { key, owner, how } = step.what {
            let Some(sent) = sent.remove(&(node, key, owner)) else { continue };
            if let Some(why) = wrong(evidence, key, (owner, how), &sent) {
                let key = name(evidence, key);
                let words = format!("dropped its hint of key {key} for {owner}, {why}");
                found.push(accuse(9, step, &words));
            }
        }
    }
}

/// Why the hint must not be dropped.
fn wrong(
    evidence: &Observed,
    key: KeyIndex,
    (owner, how): (NodeNo, HintChange),
    sent: &Sent,
) -> Option<String> {
    if sent.has_grown {
        return Some("though it had grown since it was sent".to_owned());
    }
    if evidence.rules.n_changes || evidence.datacenters.windows(2).any(|pair| pair[0] != pair[1]) {
        return None;
    }
    let homes = evidence.history.keys.get(key.0 as usize).map_or(0, |info| info.homes.len());
    let needed = match how {
        HintChange::Stored => 0,
        HintChange::Delivered if sent.taken_by.contains(&owner) => 0,
        HintChange::Delivered => return Some(format!("and {owner} has not taken it")),
        HintChange::Expired => homes.saturating_sub(1),
        HintChange::Reresolved => homes,
    };
    let taken = sent.taken_by.len();
    (taken < needed).then(|| format!("and {taken} of {needed} home replicas had taken it"))
}
