//! Where the replicas of a key may have been during a request.

use std::collections::{BTreeMap, BTreeSet};

use crate::evidence::Evidence;
use crate::evidence::{Operation, Ring, RingTaken};
use crate::machine::NodeNo;
use crate::plan::Level;

/// The longest time for which reachable nodes use a ring after another node has the next one.
const RING_LAG_NS: u64 = 5_000_000_000;

/// The replicas of one key.
pub(in crate::oracle) struct Placement {
    /// The datacenters that may have had replicas, in order.
    pub(in crate::oracle) sites: Vec<Site>,
    /// The nodes that may have held data or hints, in datacenters without replicas too.
    pub(super) owners: BTreeSet<NodeNo>,
    /// Those of them that neither joined nor left.
    pub(super) stayers: BTreeSet<NodeNo>,
    /// True if the ring was being changed.
    pub(super) is_changing: bool,
}

/// The replicas of one key in one datacenter.
#[derive(Clone, Default)]
pub(in crate::oracle) struct Site {
    pub(in crate::oracle) datacenter: u32,
    /// For each replica, the nodes that may have held it: several while it moves. In runs without
    /// ring changes, the primary is first.
    pub(in crate::oracle) replicas: Vec<BTreeSet<NodeNo>>,
    /// The nodes that were fallbacks all the time.
    pub(super) fallbacks: BTreeSet<NodeNo>,
    /// The nodes that may have held any data.
    pub(super) owners: BTreeSet<NodeNo>,
    /// The replication factors that may have applied.
    pub(in crate::oracle) factors: BTreeSet<u32>,
}

impl Placement {
    pub(in crate::oracle) fn of(evidence: &Evidence, op: &Operation) -> Self {
        let rings = rings_met(evidence, op);
        let is_changing = rings.len() > 1 || rings.iter().any(|ring| !ring.is_closed);
        let key = op.key.0 as usize;
        let mut sites = BTreeMap::new();
        for ring in rings {
            let replicas = ring.holders[key].iter().map(Vec::as_slice);
            add_ring(evidence, &mut sites, replicas, &ring.owners);
        }
        if let Some(info) = evidence.history.keys.get(key).filter(|_| rings.is_empty()) {
            add_ring(evidence, &mut sites, info.homes.chunks(1), &info.fallbacks);
        }
        let stays = |node: &NodeNo| rings.iter().all(|ring| ring.owners.contains(node));
        for site in sites.values_mut() {
            let is_fallback = |node: &NodeNo| {
                stays(node) && !site.replicas.iter().any(|holders| holders.contains(node))
            };
            site.fallbacks = site.owners.iter().copied().filter(is_fallback).collect();
            let most = site.replicas.len() as u32;
            site.factors.insert(most);
            if evidence.rules.n_changes && is_changing {
                let layout = evidence.network.layout.as_ref();
                match layout.and_then(|layout| layout.factors.get(&site.datacenter)) {
                    Some(planned) => site.factors.extend(planned.range(..most)),
                    None => site.factors.extend(0..most),
                }
            }
        }
        let listed = rings.iter().flat_map(|ring| &ring.owners);
        let owners: BTreeSet<NodeNo> =
            sites.values().flat_map(|site| &site.owners).chain(listed).copied().collect();
        let stayers = owners.iter().copied().filter(stays).collect();
        Self { sites: sites.into_values().collect(), owners, stayers, is_changing }
    }

    /// The datacenters whose replicas may count for `op`.
    pub(in crate::oracle) fn needed(&self, evidence: &Evidence, op: &Operation) -> Vec<&Site> {
        if op.asked.each.is_some() || evidence.is_global(op) {
            return self.sites.iter().collect();
        }
        self.serving(datacenter(evidence, op.node))
    }

    /// The datacenters that may serve local requests in `datacenter`: that one, or the first with
    /// replicas while it has none.
    pub(in crate::oracle) fn serving(&self, datacenter: u32) -> Vec<&Site> {
        let mut sites: Vec<&Site> = self.sites.iter().collect();
        sites.sort_by_key(|site| site.datacenter != datacenter);
        if let Some(sure) = sites.iter().position(|site| !site.factors.contains(&0)) {
            sites.truncate(sure + 1);
        }
        sites
    }
}

impl Site {
    /// The number of healthy replicas with which all `quorums` are met, whichever they are.
    pub(super) fn enough(&self, quorums: &[(usize, usize)]) -> usize {
        quorums.iter().map(|(need, n)| need + self.replicas.len() - n).max().unwrap_or(0)
    }
}

/// The numbers of replies that `op` may have needed from `site`, each with its replication factor.
pub(in crate::oracle) fn quorums(
    evidence: &Evidence,
    op: &Operation,
    site: &Site,
) -> Vec<(usize, usize)> {
    if !evidence.rules.n_changes {
        return vec![(op.asked.need.into(), site.replicas.len())];
    }
    // `Asked` has the numbers of the highest factor. Only final reads and `each` name a level.
    let levels = match &evidence.network.layout {
        None => vec![Level::One, Level::All],
        Some(_) if op.asked.each.is_some() => vec![Level::Each],
        Some(layout) if !op.is_read() => vec![layout.write_level],
        Some(layout) if layout.read_level.count(op.asked.n.into()) == u32::from(op.asked.need) => {
            vec![layout.read_level]
        }
        Some(_) => vec![Level::All],
    };
    counts(&levels, site)
}

/// The same for these `levels`.
pub(super) fn counts(levels: &[Level], site: &Site) -> Vec<(usize, usize)> {
    let of = |n: u32| levels.iter().map(move |level| (level.count(n).min(n) as usize, n as usize));
    site.factors.range(1..).copied().flat_map(of).collect()
}

pub(super) fn datacenter(evidence: &Evidence, node: NodeNo) -> u32 {
    evidence.datacenters.get(node.index()).copied().unwrap_or(1)
}

fn add_ring<'a>(
    evidence: &Evidence,
    sites: &mut BTreeMap<u32, Site>,
    replicas: impl Iterator<Item = &'a [NodeNo]>,
    owners: &[NodeNo],
) {
    let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
    for holders in replicas {
        let Some(at) = holders.first().map(|node| datacenter(evidence, *node)) else { continue };
        let site = sites.entry(at).or_insert_with(|| Site { datacenter: at, ..Site::default() });
        let count = counts.entry(at).or_default();
        if *count == site.replicas.len() {
            site.replicas.push(BTreeSet::new());
        }
        site.replicas[*count].extend(holders);
        site.owners.extend(holders);
        *count += 1;
    }
    for owner in owners {
        if let Some(site) = sites.get_mut(&datacenter(evidence, *owner)) {
            site.owners.insert(*owner);
        }
    }
}

/// The rings from the last closed one that the contacted node had in good time, up to the newest
/// that any node had. The harness may miss a short-lived ring; the next one then stands for it.
fn rings_met<'a>(evidence: &'a Evidence, op: &Operation) -> &'a [Ring] {
    let newest = |is_such: &dyn Fn(&&RingTaken) -> bool| {
        evidence.rings.taken.iter().filter(is_such).map(|taken| taken.number).max().unwrap_or(0)
    };
    let from = newest(&|taken| taken.node == op.node && taken.at_ns + RING_LAG_NS <= op.start_ns);
    let from = from.min(evidence.ring_of(op.node, op.start_ns));
    let to = newest(&|taken| taken.at_ns <= op.end_ns);
    let seen = &evidence.rings.seen;
    let first = seen.iter().rposition(|ring| ring.is_closed && ring.number <= from).unwrap_or(0);
    let end = seen.iter().position(|ring| ring.number >= to).map_or(seen.len(), |last| last + 1);
    &seen[first..end]
}
