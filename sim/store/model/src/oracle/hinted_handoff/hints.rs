//! Point 9: a hint is dropped only when all of it is where it should be.
//!
//! **Accuses** a node that drops a hint
//!
//! 1. that has grown since it was last sent;
//! 2. that its owner has not taken since it was sent;
//! 3. that was to go to several home replicas, and fewer nodes have taken it than the holder's
//!    datacenter has;
//! 4. that is for a remote datacenter, and no remote node has stored the key since it was sent.
//!
//! **Excuses** nothing.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::Concern;
use crate::evidence::Evidence;
use crate::evidence::{HintChange, KeyIndex, Note, Noted};
use crate::machine::NodeNo;
use crate::oracle::steps::placement::{Placement, datacenter};
use crate::oracle::steps::{Times, report, require};
use crate::oracle::{Check, Invariant, Ledger};

/// A hint is dropped only when its recipients have all of it.
const DELIVERED: Check = Check::safety(Invariant::HintedHandoff, "deliver-before-drop");

/// A hint that was sent.
#[derive(Default)]
struct Sent {
    at_ns: u64,
    has_grown: bool,
    taken_by: BTreeSet<NodeNo>,
}

pub(crate) fn check(evidence: &Evidence, found: &mut Ledger) {
    remote(evidence, found);
    let mut sent: BTreeMap<(NodeNo, KeyIndex, NodeNo), Sent> = BTreeMap::new();
    for step in &evidence.notes {
        let node = step.node;
        if step.what == Noted::Started {
            sent.retain(|(holder, ..), _| *holder != node);
        } else if let Noted::LocalHintSent { key, owner } = step.what {
            sent.insert((node, key, owner), Sent { at_ns: step.at_ns, ..Sent::default() });
        } else if let Noted::LocalHintGrown { key, owner } = step.what {
            if let Some(sent) = sent.get_mut(&(node, key, owner)) {
                sent.has_grown = true;
            }
        } else if let Noted::HintTaken(key) = step.what {
            for (_, sent) in sent.iter_mut().filter(|((_, of, _), _)| *of == key) {
                sent.taken_by.insert(node);
            }
        } else if let Noted::LocalHintEnded { key, owner, how } = step.what {
            let Some(sent) = sent.remove(&(node, key, owner)) else { continue };
            found.count(DELIVERED, None);
            if let Some(why) = wrong(evidence, (step, key), (owner, how), &sent) {
                let name = evidence.history.key_name(key);
                let words = format!("dropped its hint of key {name} for {owner}, {why}");
                let concern = Concern::Hints { holder: Some(node), owner };
                report(found, DELIVERED, step, &words).concerns(concern).about(key);
            }
        }
    }
}

/// Why the hint must not be dropped.
fn wrong(
    evidence: &Evidence,
    (step, key): (&Note, KeyIndex),
    (owner, how): (NodeNo, HintChange),
    sent: &Sent,
) -> Option<String> {
    if sent.has_grown {
        return Some("though it had grown since it was sent".to_owned());
    }
    let homes = || Placement::of(evidence, key, step.node, (sent.at_ns, sent.at_ns)).local_min;
    let needed = match how {
        HintChange::Stored => 0,
        HintChange::Delivered if sent.taken_by.contains(&owner) => 0,
        HintChange::Delivered => return Some(format!("and {owner} has not taken it")),
        HintChange::Expired => homes().saturating_sub(1),
        HintChange::Reresolved => homes(),
    };
    let taken = sent.taken_by.len();
    (taken < needed).then(|| format!("and {taken} of {needed} home replicas had taken it"))
}

/// Applies rule 4.
fn remote(evidence: &Evidence, found: &mut Ledger) {
    let datacenters: BTreeSet<_> = evidence.datacenters.iter().copied().map(Some).collect();
    if datacenters.len() < 2 {
        return;
    }
    let kept = evidence.kept.iter().flatten();
    let kept = Times::new(kept.map(|k| ((k.key, datacenter(evidence, k.node)), k.at_ns)));
    let mut sent_ns = BTreeMap::new();
    for note in &evidence.notes {
        if let Noted::RemoteHintSent { key, owner } = note.what {
            sent_ns.insert((note.node, key, owner), note.at_ns);
        } else if let Noted::RemoteHintDelivered { key, owner } = note.what {
            let from_ns = sent_ns.remove(&(note.node, key, owner)).unwrap_or(note.at_ns);
            let mut others =
                datacenters.iter().filter(|at| **at != datacenter(evidence, note.node));
            let is_taken = others.any(|at| kept.has((key, *at), (from_ns, note.at_ns)));
            let words = "dropped a hint for a remote datacenter that no node there had taken";
            require(found, DELIVERED, is_taken, note, words);
        }
    }
}
