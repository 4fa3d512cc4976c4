//! Reads out of the trace what nodes noted of each other, of hints, and of copies.
//!
//! An event names a member by the first word of its name's murmur3, and a key by its token. Events
//! about nodes or keys that the plan does not have are left out, and so are a node's beliefs about
//! itself.

use std::collections::{BTreeMap, BTreeSet};

use starling::domain::key::Token;
use starling_world::trace::{Event, Trace};

use super::removals::Discards;
use crate::events::{match_event, node, world};
use crate::evidence::{
    Belief, Cleared, Ending, Health, Held, HintChange, HintNote, Kept, KeyIndex, KeyInfo, Process,
    Pruned, RingTaken, Words,
};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

/// What nodes noted.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    pub(crate) processes: Vec<Process>,
    pub(crate) beliefs: Vec<Belief>,
    pub(crate) steps: Vec<HintNote>,
    pub(crate) collected: Vec<(KeyIndex, u64)>,
    pub(crate) unsalvaged: Vec<(KeyIndex, NodeNo, u64)>,
    pub(crate) pruned: Vec<Pruned>,
    pub(crate) minted: Vec<(KeyIndex, u64)>,
    pub(crate) kept: Vec<Kept>,
    pub(crate) rings: Vec<RingTaken>,
    pub(crate) held: Vec<Held>,
    pub(crate) cleared: Vec<Cleared>,
    pub(crate) discards: Discards,
    /// When a write was found whose coordinator was lost.
    pub(crate) found: Vec<(KeyIndex, u64)>,
}

impl Claims {
    /// Reads the trace of a run of `plan` with these `keys`.
    pub(crate) fn read(plan: &ClusterPlan, keys: &[KeyInfo], trace: &Trace) -> Self {
        let words = Words::of(plan, keys);
        let (mut claims, mut actors) = (Self::default(), Actors::default());
        for event in trace.events() {
            let number = event.process.machine.number();
            // Nodes are the first machines that a run adds. The harness is number 0.
            if number == 0 || number as usize > plan.nodes.len() {
                continue;
            }
            actors.take(event);
            claims.take(&words, NodeNo(number), event);
        }
        claims.minted = actors.minted(&words);
        claims.pruned = actors.pruned(&words);
        claims
    }

    fn take(&mut self, words: &Words, node: NodeNo, event: &Event) {
        let at_ns = event.at_ns;
        let keys = |token: Token| words.sharing.get(&token.0).into_iter().flatten().copied();
        match_event!(event.packed(), {
            node::TombstoneCollected { key } => {
                self.collected.extend(keys(key).map(|key| (key, at_ns)));
            },
            node::ObjectUnsalvaged { key } => {
                self.unsalvaged.extend(keys(key).map(|key| (key, node, at_ns)));
            },
            node::LostWriteFound { key } => self.found.extend(keys(key).map(|key| (key, at_ns))),
            node::RingAdopted { ring, digest } => {
                self.rings.push(RingTaken { node, number: ring.word(), digest: digest.0, at_ns });
            },
            node::CopyKept { key } | node::HintKept { key } => {
                let hinted = event.kind == node::HintKept::NAME;
                self.kept.extend(keys(key).map(|key| Kept { key, node, at_ns, hinted }));
            },
            node::ReplicaHeld { partition, replica } => {
                let (partition, replica) = (partition.into(), replica.0.into());
                let (to_ns, is_given) = (None, false);
                self.held.push(Held { partition, replica, node, from_ns: at_ns, to_ns, is_given });
            },
            node::ReplicaLeft { partition, replica } => {
                let left = (partition.into(), replica.0.into());
                self.release(node, at_ns, true, |held| (held.partition, held.replica) == left);
            },
            node::PartitionRemoval { partition } => {
                self.cleared.push(Cleared { partition: partition.into(), node, at_ns });
            },
            node::RemovedFromRing => {
                self.discards.insert((node, at_ns));
            },
            world::ProcessStart => {
                self.processes.push(Process { node, start_ns: at_ns, end: None });
            },
            world::ProcessExit => self.end(node, at_ns, Ending::Exit),
            world::ProcessKill | world::PowerLoss => self.end(node, at_ns, Ending::Killed),
            _ => {},
        });
        if let Some((member, state)) = health(event)
            && let Some(&subject) = words.nodes.get(&member.0).filter(|subject| **subject != node)
        {
            self.beliefs.push(Belief { observer: node, subject, at_ns, state });
        }
        if let Some((key, owner, what)) = hint_change(event)
            && let (Some(&key), Some(&owner)) = (words.keys.get(&key.0), words.nodes.get(&owner.0))
        {
            self.steps.push(HintNote { at_ns, holder: node, owner, key, what });
        }
    }

    /// Notes that the node holds these replicas no more.
    fn release(&mut self, node: NodeNo, at_ns: u64, is_given: bool, which: impl Fn(&Held) -> bool) {
        let held = self.held.iter_mut().filter(|held| held.node == node && held.to_ns.is_none());
        for held in held.filter(|held| which(held)) {
            (held.to_ns, held.is_given) = (Some(at_ns), is_given);
        }
    }

    /// Ends the node's process, if there is one.
    fn end(&mut self, node: NodeNo, at_ns: u64, how: Ending) {
        self.release(node, at_ns, false, |_| true);
        let last = self.processes.iter_mut().rev().find(|process| process.node == node);
        if let Some(process) = last {
            process.end.get_or_insert((at_ns, how));
        }
    }
}

/// When actors minted dots and were dropped, by the key's token and the actor's word.
#[derive(Default)]
struct Actors {
    minted_ns: BTreeMap<(u64, u64), Vec<u64>>,
    dropped_ns: BTreeMap<(u64, u64), Vec<u64>>,
}

impl Actors {
    fn take(&mut self, event: &Event) {
        let times = match_event!(event.packed(), {
            node::MintedUnder { key, actor } => self.minted_ns.entry((key.0, actor.0)),
            node::VectorPruned { key, actor } => self.dropped_ns.entry((key.0, actor.0)),
            _ => return,
        });
        times.or_default().push(event.at_ns);
    }

    /// When dots were minted for keys from whose contexts an actor was dropped.
    fn minted(&self, words: &Words) -> Vec<(KeyIndex, u64)> {
        let pruned: BTreeSet<u64> = self.dropped_ns.keys().map(|(token, _)| *token).collect();
        let mut minted = Vec::new();
        for ((token, _), at_ns) in
            self.minted_ns.iter().filter(|(place, _)| pruned.contains(&place.0))
        {
            for key in words.sharing.get(token).into_iter().flatten() {
                minted.extend(at_ns.iter().map(|at_ns| (*key, *at_ns)));
            }
        }
        minted.sort_unstable_by_key(|(key, at_ns)| (*at_ns, *key));
        minted
    }

    fn pruned(self, words: &Words) -> Vec<Pruned> {
        let mut pruned = Vec::new();
        for (place, dropped_ns) in self.dropped_ns {
            let minted_ns = self.minted_ns.get(&place).cloned().unwrap_or_default();
            let of_token = words.sharing.get(&place.0).into_iter().flatten();
            pruned.extend(of_token.map(|key| Pruned {
                key: *key,
                dropped_ns: dropped_ns.clone(),
                minted_ns: minted_ns.clone(),
            }));
        }
        pruned
    }
}

pub(crate) fn health(event: &Event) -> Option<(node::Member, Health)> {
    Some(match_event!(event.packed(), {
        node::MemberUp { member } => (member, Health::Up),
        node::MemberSuspect { member } => (member, Health::Suspect),
        node::MemberUnreachable { member } => (member, Health::Unreachable),
        node::MemberDown { member } => (member, Health::Down),
        node::MemberStopped { member } => (member, Health::Stopped),
        _ => return None,
    }))
}

fn hint_change(event: &Event) -> Option<(Token, node::Member, HintChange)> {
    Some(match_event!(event.packed(), {
        node::HintStored { key, owner } => (key, owner, HintChange::Stored),
        node::HintDelivered { key, owner } => (key, owner, HintChange::Delivered),
        node::HintExpired { key, owner } => (key, owner, HintChange::Expired),
        node::HintReresolved { key, owner } => (key, owner, HintChange::Reresolved),
        _ => return None,
    }))
}
