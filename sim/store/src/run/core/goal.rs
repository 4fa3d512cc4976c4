//! States that nodes must reach by themselves. The harness looks into them, and sends no request.

use std::collections::BTreeSet;

use super::super::cluster::{Cluster, Hinted};

use super::{are_near, begin, goes_on};
use crate::evidence::core::{Awaited, Missed, Missing, Wait};
use crate::evidence::{Concern, Health, HintsLeft};
use crate::machine::NodeNo;

/// One hint.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Hint {
    holder: NodeNo,
    owner: NodeNo,
    token: u64,
}

/// A state of some nodes.
pub(super) enum Goal {
    /// Each sees all others as up.
    AllUp,
    /// Each hint for another one has gone that the first look found. A later one has not had its
    /// time: a node outside may still spread an old hint.
    NoHints(Option<BTreeSet<Hint>>),
    /// The owner of the write at this place has it, or may have given its replica away.
    Arrived(usize, Missed),
    /// Each of these keys has been equal on these replicas.
    Equal(Vec<(String, Vec<NodeNo>)>),
}

impl Goal {
    pub(super) const fn awaited(&self) -> Awaited {
        match self {
            Self::AllUp => Awaited::Reunion,
            Self::NoHints(_) => Awaited::Hints,
            Self::Arrived(at, _) => Awaited::Handoff(*at),
            Self::Equal(_) => Awaited::Repair,
        }
    }

    /// Waits until `nodes` have reached it, or it is too late.
    pub(super) async fn wait(mut self, cluster: &Cluster, nodes: &[NodeNo], bound_ns: u64) -> Wait {
        let mut wait = begin(self.awaited(), nodes, bound_ns);
        loop {
            let at_ns = starling_world::now();
            let Err(missing) = self.look(cluster, nodes).await else { return wait };
            if !goes_on(&mut wait, at_ns, missing).await {
                return wait;
            }
        }
    }

    /// Says what is missing.
    pub(super) async fn look(
        &mut self,
        cluster: &Cluster,
        nodes: &[NodeNo],
    ) -> Result<(), Missing> {
        match self {
            Self::AllUp => {
                for node in nodes {
                    let mut up = cluster.view(*node).await?.members;
                    up.retain(|member| member.health == Health::Up);
                    let is_missing =
                        |other: &&NodeNo| up.iter().all(|member| member.name != other.to_string());
                    if let Some(other) = nodes.iter().find(is_missing) {
                        let text = format!("{node} does not see {other} as up");
                        let concern = Concern::Member { observer: *node, member: *other };
                        return Err(Missing { text, key: None, concern });
                    }
                }
            }
            Self::NoHints(awaited) => {
                let mut left = BTreeSet::new();
                for (HintsLeft { holder, owner, .. }, tokens) in hints(cluster, nodes).await? {
                    left.extend(tokens.into_iter().map(|token| Hint { holder, owner, token }));
                }
                if let Some(awaited) = awaited {
                    left.retain(|hint| awaited.contains(hint));
                }
                let left = awaited.insert(left);
                if let Some(Hint { holder, owner, .. }) = left.first() {
                    let is_same_pair =
                        |hint: &&Hint| hint.holder == *holder && hint.owner == *owner;
                    let count = left.iter().filter(is_same_pair).count();
                    let text = format!("{holder} has {count} hints for {owner}, which is up");
                    let concern = Concern::Hints { holder: Some(*holder), owner: *owner };
                    return Err(Missing { text, key: None, concern });
                }
            }
            Self::Arrived(_, Missed { key, owner, .. }) => {
                let lacks = cluster.copies(*owner, vec![key.clone()]).await? == [None];
                let ring = cluster.ring_of([key.clone()].into(), *owner, 0).await?;
                if lacks && ring.is_none_or(|ring| ring.holders[0].contains(&vec![*owner])) {
                    return Err(format!(
                        "{owner} lacks {key}, which was written while it was away"
                    )
                    .into());
                }
            }
            Self::Equal(keys) => {
                while let Some((key, homes)) = keys.last() {
                    let mut first = None;
                    for home in homes {
                        let copy = cluster.copies(*home, vec![key.clone()]).await?;
                        if *first.get_or_insert_with(|| copy.clone()) != copy {
                            let text = format!("{} and {home} differ in {key}", homes[0]);
                            return Err(Missing { key: Some(key.clone()), ..text.into() });
                        }
                    }
                    keys.pop();
                }
            }
        }
        Ok(())
    }
}

/// The time in which `nodes` must deliver the hints that they have for each other.
pub(super) async fn hints_ns(cluster: &Cluster, nodes: &[NodeNo]) -> u64 {
    let hints = hints(cluster, nodes).await.unwrap_or_default();
    let rows: Vec<HintsLeft> = hints.into_iter().map(|(row, _)| row).collect();
    let of_holder =
        |node: &NodeNo| rows.iter().filter(|row| row.holder == *node).map(|row| row.count).sum();
    crate::run::budget::hints_ns(&cluster.plan, nodes.iter().map(of_holder).max().unwrap_or(0))
}

/// The hints that `nodes` have for each other. Those for a remote datacenter are for all its nodes.
pub(super) async fn hints(cluster: &Cluster, nodes: &[NodeNo]) -> Result<Vec<Hinted>, String> {
    let mut left = Vec::new();
    for node in nodes {
        left.extend(cluster.hinted_keys(*node).await?);
    }
    left.retain(|(row, _)| {
        let is_needed = |node: &NodeNo| match are_near(cluster, row.holder, row.owner) {
            true => *node == row.owner,
            false => are_near(cluster, *node, row.owner),
        };
        let mut needed = cluster.plan.node_numbers().into_iter().filter(is_needed);
        row.count > 0 && needed.all(|node| nodes.contains(&node))
    });
    Ok(left)
}
