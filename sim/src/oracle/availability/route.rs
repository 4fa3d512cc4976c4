//! Whether a request had a working route through the cluster, and how long that takes.
//!
//! ```text
//! read   client ─▶ contacted node ─▶ R home replicas
//! write  client ─▶ contacted node ─▶ coordinator ─▶ W home replicas, or fallbacks if sloppy
//!                                         └─ WAN ─▶ relay ─▶ the same in a remote datacenter
//! ```
//!
//! The coordinator and the relay are the first home replica that is not known to be silent. A write
//! is never forwarded twice, so it may fail with that one node. A PATCH and a write with `*` read
//! first. While a replica moves, it needs both of its nodes and their link.

use std::collections::BTreeSet;

use super::Exemption;
use super::health::Health;
use super::placement::{Placement, Site, datacenter};
use crate::history::{Kind, Operation};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::network::Incident;
use crate::plan::Level;

const MS: u64 = 1_000_000;

/// The longest time that a request spends inside busy nodes.
const SERVICE_NS: u64 = 200 * MS;

/// What an unhealthy replica costs a read: 50 ms for it, and 50 ms for its fallback. This and the
/// next two bounds allow for a clock that is a tenth too slow.
const HEDGE_NS: u64 = 115 * MS;

/// The time until a write turns from a slow home replica to another node: 300 ms.
const SLOW_ACK_NS: u64 = 350 * MS;

/// What an unhealthy fallback costs a write: 1.5 s.
const SLOW_FALLBACK_NS: u64 = 1_700 * MS;

/// What a node allows for a first connection over a WAN: 2.4 s.
const WAN_CONNECT_NS: u64 = 2_700 * MS;

/// The time for which a replica has no holder after a call of its hand-over failed.
const HAND_OVER_RETRY_NS: u64 = 2_000 * MS;

/// The pause before a node calls a replica again.
const PAUSE_NS: u64 = 25 * MS;

/// The most reads for one page of a listing, which passes over deleted keys.
const LISTING_ROUNDS: u64 = 8;

/// Link crossings of a new connection between nodes: TCP, TLS and the handshake.
const CONNECT: u64 = 6;

/// Link crossings of a client's request on a new connection: TCP, TLS and HTTP.
pub(super) const CLIENT: u64 = 6;

/// Link crossings of a hand-over that a request may wait for.
const HAND_OVER: u64 = 14;

/// The longest time of a route, without the work inside nodes.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::oracle) struct Cost {
    /// The time on links and in timeouts.
    pub(in crate::oracle) ns: u64,
    /// The number of unhealthy nodes that the request has to do without.
    pub(in crate::oracle) detours: u64,
}

/// What one datacenter contributes to a quorum.
struct Replies {
    /// The number of replicas that must respond.
    count: usize,
    cost: Cost,
    /// Why there are no more.
    why: Exemption,
}

struct Route<'a> {
    evidence: &'a Observed,
    health: Health<'a>,
    op: &'a Operation,
    placement: Placement,
}

/// The cost of the route of `op`, or why it may have had none.
pub(in crate::oracle) fn cost(health: Health<'_>, op: &Operation) -> Result<Cost, Exemption> {
    let evidence = health.evidence;
    if evidence.rules.tight && evidence.network.layout.is_none() {
        return Err("limit-reached");
    }
    health.contact(op)?;
    let mut cost = Cost::of(CLIENT * health.delay_ns(op.client.into(), op.node.into()));
    if op.asked.flaw.is_some() {
        return Ok(cost);
    }
    let route = Route { evidence, health, op, placement: Placement::of(evidence, op) };
    if let Some(need) = op.asked.reads {
        cost = cost.then(route.read_before_write(need)?);
    }
    cost = cost.then(if op.is_read() { route.read()? } else { route.write()? });
    if route.is_behind() {
        cost = cost.then(route.catch_up().map_err(|_| "after-unreachable")?);
    }
    Ok(cost)
}

/// The numbers of replies that `op` may have needed from `site`, each with its replication factor.
pub(in crate::oracle) fn quorums(
    evidence: &Observed,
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

fn counts(levels: &[Level], site: &Site) -> Vec<(usize, usize)> {
    let of = |n: u32| levels.iter().map(move |level| (level.count(n).min(n) as usize, n as usize));
    site.factors.range(1..).copied().flat_map(of).collect()
}

/// The number of healthy replicas of `site` with which all `quorums` are met, whichever they are.
fn enough(quorums: &[(usize, usize)], site: &Site) -> usize {
    quorums.iter().map(|(need, n)| need + site.replicas.len() - n).max().unwrap_or(0)
}

impl Cost {
    const fn of(ns: u64) -> Self {
        Self { ns, detours: 0 }
    }

    const fn then(self, next: Self) -> Self {
        Self { ns: self.ns + next.ns, detours: self.detours + next.detours }
    }

    fn beside(self, other: Self) -> Self {
        Self { ns: self.ns.max(other.ns), detours: self.detours.max(other.detours) }
    }

    /// The time within which `op` must succeed on this route.
    pub(in crate::oracle) fn service_ns(self, evidence: &Observed, op: &Operation) -> u64 {
        if evidence.network.layout.is_some() {
            return SERVICE_NS + self.ns;
        }
        let parts = if op.asked.reads.is_some() { 2 } else { 1 };
        let failovers_ns = evidence.rules.failover_ns.saturating_mul(self.detours);
        evidence.rules.service_ns.saturating_mul(parts).saturating_add(failovers_ns)
    }
}

impl Replies {
    const fn at_least(self, need: usize) -> Result<Cost, Exemption> {
        if self.count >= need { Ok(self.cost) } else { Err(self.why) }
    }
}

impl Route<'_> {
    fn read(&self) -> Result<Cost, Exemption> {
        let cost = self.quorum(|site, need| {
            if self.op.asked.lists_bucket() {
                return self.read_all_partitions(site);
            }
            self.read_in(site, need)
        })?;
        let sites = self.placement.needed(self.evidence, self.op);
        let needs_one =
            |site: &&Site| quorums(self.evidence, self.op, site).iter().any(|q| q.0 == 1);
        let has_one_reply = match self.op.asked.each {
            Some(_) => sites.iter().filter(|site| !site.factors.contains(&0)).count() < 2,
            None => true,
        };
        let witness = self.witness(has_one_reply && sites.iter().any(needs_one))?;
        let once = witness.then(cost).then(Cost::of(cost.detours * HEDGE_NS));
        let lists_tag = self.op.asked.listed && !self.op.asked.lists_bucket();
        Ok(Cost { ns: once.ns * if lists_tag { LISTING_ROUNDS } else { 1 }, ..once })
    }

    /// A strict read of one replica first has two owners confirm the ring, since one alone may have
    /// been removed. The contacted node may be one of them. Local owners are asked first.
    fn witness(&self, has_one_reply: bool) -> Result<Cost, Exemption> {
        let Placement { sites, owners, is_changing, .. } = &self.placement;
        let asked = self.op.node;
        let serving = self.serving();
        let is_needed = has_one_reply
            && !self.op.asked.sloppy
            && sites.iter().map(|site| site.replicas.len()).sum::<usize>() > 1
            && (owners.len() > 2 || *is_changing)
            && serving.iter().any(|site| site.owners.len() > 1);
        if !is_needed {
            return Ok(Cost::default());
        }
        let ask = |nodes: &mut dyn Iterator<Item = &NodeNo>| {
            let mut replies = Replies { count: 0, cost: Cost::default(), why: "ring-unconfirmed" };
            for node in nodes {
                if self.health.call(asked, *node).is_ok() {
                    replies.count += usize::from(self.placement.stayers.contains(node));
                    replies.cost.ns = replies.cost.ns.max(self.call_ns(asked, *node));
                } else {
                    replies.cost.detours += 1;
                }
            }
            replies.at_least(2)
        };
        let here = datacenter(self.evidence, asked);
        let mut local = owners.iter().filter(|node| datacenter(self.evidence, **node) == here);
        let cost = ask(&mut local).or_else(|_| ask(&mut owners.iter()))?;
        Ok(self.repeated(cost).then(Cost::of(cost.detours * HEDGE_NS)))
    }

    fn read_before_write(&self, need: u8) -> Result<Cost, Exemption> {
        let level = self.evidence.network.layout.as_ref().map_or(Level::All, |all| all.read_level);
        self.serving().into_iter().try_fold(Cost::default(), |before, site| {
            let need = match self.evidence.rules.n_changes {
                true => enough(&counts(&[Level::Quorum, level], site), site),
                false => need.into(),
            };
            let cost = self.read_in(site, need).at_least(need)?;
            let before = before.then(self.witness(site.factors.contains(&1))?);
            Ok(before.then(self.repeated(cost)).then(Cost::of(cost.detours * HEDGE_NS)))
        })
    }

    fn write(&self) -> Result<Cost, Exemption> {
        let asked = self.op.node;
        let coordinate = |by| self.quorum(|site, need| self.write_in(by, site, need));
        if self.op.is_renewal() {
            // It needs the release of each owner, which gossip or a handshake tells.
            let mut connect_ns = 0;
            for owner in self.placement.owners.iter().filter(|o| !self.health.has_heard(asked, **o))
            {
                self.health.call(asked, *owner).map_err(|_| "release-unknown")?;
                connect_ns = connect_ns.max(self.call_ns(asked, *owner));
            }
            return Ok(Cost::of(connect_ns).then(coordinate(asked)?));
        }
        let mut worst = Cost::default();
        for site in self.serving() {
            for (coordinator, forwarding) in self.coordinators(asked, site)? {
                worst = worst.beside(forwarding.then(coordinate(coordinator)?));
            }
        }
        Ok(worst)
    }

    /// Checks the request's level. `replies` gets a datacenter and the number needed from it.
    fn quorum(&self, replies: impl Fn(&Site, usize) -> Replies) -> Result<Cost, Exemption> {
        let is_global = self.evidence.is_global(self.op);
        let mut all = Replies { count: 0, cost: Cost::default(), why: "replica-fault" };
        for site in self.placement.needed(self.evidence, self.op) {
            let need =
                if is_global { 0 } else { enough(&quorums(self.evidence, self.op, site), site) };
            let Replies { count, cost, why } = replies(site, need);
            if count < need {
                return Err(why);
            }
            all.count += count;
            all.cost = Cost { detours: all.cost.detours + cost.detours, ..all.cost.beside(cost) };
            if cost.detours > 0 {
                all.why = why;
            }
        }
        let cost = all.at_least(if is_global { self.op.asked.need.into() } else { 0 })?;
        Ok(self.repeated(cost))
    }

    /// A request that meets a step of a change of N gets the new ring, and begins again.
    fn repeated(&self, cost: Cost) -> Cost {
        let is_resizing = self.placement.sites.iter().any(|site| site.factors.len() > 1);
        if is_resizing { Cost { ns: 3 * cost.ns + PAUSE_NS, ..cost } } else { cost }
    }

    fn serving(&self) -> Vec<&Site> {
        self.placement.serving(datacenter(self.evidence, self.op.node))
    }

    fn read_in(&self, site: &Site, need: usize) -> Replies {
        let may_be_unverified = |node| {
            // It waits for other datacenters, and for at least one other replica.
            let health = self.health.earlier(self.evidence.rules.recovery_ns);
            let is_alone = || {
                site.holders().into_iter().all(|at| at == node || health.call(node, at).is_err())
            };
            let needs = |other| !self.evidence.are_near(node, other) || is_alone();
            let mut witnesses = [self.op.node, node].into_iter().map(Incident::Unverified);
            (self.health.is_damaged(node) || self.health.is_recovering(node, needs))
                && (self.op.asked.lists_bucket()
                    || self.is_behind()
                    || witnesses.any(|incident| self.health.may_have(incident)))
        };
        self.homes(self.op.node, site, need, may_be_unverified)
    }

    /// The worst partition has its replicas on all the owners that are unhealthy.
    fn read_all_partitions(&self, site: &Site) -> Replies {
        let n = site.replicas.len();
        let replicas = match self.placement.is_changing {
            true => vec![site.owners.clone(); n],
            false => site.owners.iter().map(|owner| BTreeSet::from([*owner])).collect(),
        };
        let all = self.read_in(&Site { replicas, ..site.clone() }, 0);
        Replies { count: n.saturating_sub(all.cost.detours as usize), ..all }
    }

    fn write_in(&self, coordinator: NodeNo, site: &Site, need: usize) -> Replies {
        if datacenter(self.evidence, coordinator) == site.datacenter {
            return self.copies(coordinator, site, need);
        }
        let mut worst = Replies { count: 0, cost: Cost::default(), why: "forwarded-to-fault" };
        let Ok(relays) = self.coordinators(coordinator, site) else {
            return Replies { cost: Cost { ns: 0, detours: 1 }, ..worst };
        };
        worst.count = site.replicas.len();
        for (relay, forwarding) in relays {
            let Replies { count, mut cost, why } = self.copies(relay, site, need);
            // At level `global` and while N changes, the relay cannot know whose acks count. It
            // waits for more than may be needed, until a hedged request asks for fewer.
            if cost.detours > 0 && (need == 0 || site.factors.len() > 1) {
                cost.ns += SLOW_ACK_NS + 3 * forwarding.ns;
            }
            worst.cost = worst.cost.beside(forwarding.then(cost));
            if count < worst.count {
                (worst.count, worst.why) = (count, why);
            }
        }
        worst
    }

    /// The acks that `from` gets in its own datacenter.
    fn copies(&self, from: NodeNo, site: &Site, need: usize) -> Replies {
        let mut replies = self.homes(from, site, need, |_| false);
        if replies.count >= need || !self.op.asked.sloppy {
            return replies;
        }
        // A home replica that refuses is asked once more.
        replies.cost.ns += 2 * SLOW_ACK_NS;
        let is_home = |node: &NodeNo| site.replicas.contains(&BTreeSet::from([*node]));
        for node in site.owners.iter().copied().filter(|node| !is_home(node)) {
            replies.cost.ns += self.call_ns(from, node);
            if self.health.call(from, node).is_err() {
                let is_skipped = self.health.is_absent(from, node) && !self.health.is_proxy(from);
                let ns = if is_skipped { 0 } else { SLOW_FALLBACK_NS };
                replies.cost = replies.cost.then(Cost { ns, detours: 1 });
            } else if self.health.has(Incident::HintBytes(node)) {
                replies.why = "limit-reached";
            } else if site.fallbacks.contains(&node) && (node != from || self.mints_in(site)) {
                replies.count += 1;
            }
        }
        replies
    }

    /// True if the write gets its dot in `site`. A fallback that only passes copies on need not
    /// keep one.
    fn mints_in(&self, site: &Site) -> bool {
        !self.op.is_renewal() && self.serving().iter().all(|at| at.datacenter == site.datacenter)
    }

    /// The home replicas that must respond to `from`.
    fn homes(
        &self,
        from: NodeNo,
        site: &Site,
        need: usize,
        is_unverified: impl Fn(NodeNo) -> bool,
    ) -> Replies {
        let mut replies = Replies { count: 0, cost: Cost::default(), why: "replica-fault" };
        let mut is_own_enough = false;
        for holders in &site.replicas {
            let verified = |ns| match holders.iter().any(|node| is_unverified(*node)) {
                true => Err("unverified"),
                false => Ok(ns),
            };
            match self.replica_ns(from, holders).and_then(verified) {
                Ok(ns) => {
                    replies.count += 1;
                    replies.cost.ns = replies.cost.ns.max(ns);
                    is_own_enough |= need == 1 && ns == 0;
                }
                Err(why) => {
                    replies.cost.detours += 1;
                    replies.why = why;
                }
            }
        }
        if is_own_enough {
            replies.cost.ns = 0;
        }
        replies
    }

    /// The time in which a replica responds to `from`, whichever of `holders` has it.
    fn replica_ns(&self, from: NodeNo, holders: &BTreeSet<NodeNo>) -> Result<u64, Exemption> {
        let (mut calls_ns, mut between_ns) = (0, 0);
        for &holder in holders {
            self.health.call(from, holder)?;
            if !self.op.is_read() && self.health.has(Incident::UnverifiedBytes(holder)) {
                return Err("limit-reached");
            }
            calls_ns += self.call_ns(from, holder);
            for &other in holders.iter().filter(|other| **other != holder) {
                self.health.earlier(HAND_OVER_RETRY_NS).call(holder, other)?;
                between_ns = between_ns.max(self.health.delay_ns(holder.into(), other.into()));
            }
        }
        if holders.len() == 1 {
            return Ok(calls_ns);
        }
        // The replica of a removed node has no holder until it is rebuilt from the others.
        let mut removals = self.evidence.rings.removed.iter();
        if removals.any(|gone| holders.contains(&gone.node) && gone.from_ns <= self.op.end_ns) {
            return Err("removed-node");
        }
        Ok(2 * calls_ns + HAND_OVER * between_ns + PAUSE_NS)
    }

    /// The nodes of `site` to which `from` may hand a write, each with the cost of that.
    fn coordinators(&self, from: NodeNo, site: &Site) -> Result<Vec<(NodeNo, Cost)>, Exemption> {
        let is_resizing = site.factors.len() > 1;
        if site.replicas.contains(&BTreeSet::from([from])) && !is_resizing {
            return Ok(vec![(from, Cost::of(self.replica_ns(from, &BTreeSet::from([from]))?))]);
        }
        let is_ordered =
            self.evidence.network.layout.is_some() && self.evidence.rings.seen.is_empty();
        let mut chosen = Vec::new();
        let (mut skips_ns, mut slowest_ns) = (0, 0);
        let mut offer = |holders: &BTreeSet<NodeNo>, chosen: &mut Vec<NodeNo>| {
            if holders.iter().all(|node| self.health.is_absent(from, *node)) {
                // A proxy finds that out by trying to connect.
                let tried = holders.iter().filter(|_| self.health.is_proxy(from));
                skips_ns += tried.map(|node| self.give_up_ns(from, *node)).sum::<u64>();
                return Ok(());
            }
            let ns = self.replica_ns(from, holders).map_err(|_| "forwarded-to-fault")?;
            slowest_ns = slowest_ns.max(ns);
            chosen.extend(holders);
            Ok::<(), Exemption>(())
        };
        for holders in &site.replicas {
            if chosen.is_empty() || !is_ordered {
                offer(holders, &mut chosen)?;
            }
        }
        let needs_fallback = chosen.is_empty();
        if needs_fallback && self.op.asked.sloppy && !self.placement.is_changing {
            let is_fallback = site.fallbacks.contains(&from);
            for node in site.fallbacks.iter().filter(|node| !is_fallback || **node == from) {
                if self.health.has(Incident::HintBytes(*node)) {
                    return Err("limit-reached");
                }
                offer(&BTreeSet::from([*node]), &mut chosen)?;
            }
        }
        if chosen.is_empty() {
            return Err("replica-fault");
        }
        let cost = Cost::of(skips_ns + slowest_ns + if needs_fallback { SLOW_ACK_NS } else { 0 });
        Ok(chosen.into_iter().map(|node| (node, cost)).collect())
    }

    /// True if the first replies may not have covered the request's token.
    fn is_behind(&self) -> bool {
        self.op.kind == Kind::Get
            && self.op.context_from.is_some()
            && self.health.may_have(Incident::Behind(self.op.node, self.op.key))
    }

    /// Any owner may be the only one with the missing write, as a hint. The write may also be gone
    /// for good, which takes all owners to tell. Home replicas are asked before and after hints.
    fn catch_up(&self) -> Result<Cost, Exemption> {
        let mut round_ns = 0;
        for site in &self.placement.sites {
            round_ns = round_ns.max(self.read_in(site, 0).at_least(site.replicas.len())?.ns);
        }
        for owner in &self.placement.owners {
            round_ns = round_ns.max(self.replica_ns(self.op.node, &BTreeSet::from([*owner]))?);
        }
        let mut local_ns = 0;
        for site in self.serving() {
            local_ns = local_ns.max(self.read_in(site, 0).cost.ns);
        }
        let search_ns = match self.is_in_transit() {
            true => round_ns / 2 + 2 * local_ns,
            false => 3 * round_ns,
        };
        Ok(Cost::of(local_ns + search_ns + PAUSE_NS))
    }

    /// True if a missing write can only be on its way over the WAN, which it crosses once: nothing
    /// has gone wrong in this run, and the key has forgotten nothing.
    fn is_in_transit(&self) -> bool {
        let Self { evidence, op, placement, .. } = self;
        let mut hints = evidence.hints.iter().flat_map(|hints| &hints.steps);
        let is_undisturbed = |node: NodeNo| {
            let mut owners = placement.owners.iter();
            !evidence.limit_reached(node, 0, op.end_ns)
                && !owners.any(|owner| evidence.link_disturbed(node, *owner, 0, op.end_ns))
        };
        placement.sites.len() > 1
            && evidence.network.layout.as_ref().is_some_and(|layout| !layout.refuses_watches)
            && evidence.rings.seen.is_empty()
            && self.health.last_fault().is_none_or(|fault| fault.end_ns == 0)
            && !evidence.collected.iter().any(|(key, at_ns)| *key == op.key && *at_ns <= op.end_ns)
            && !evidence.pruned.iter().any(|pruned| pruned.key == op.key)
            && !hints.any(|hint| hint.at_ns <= op.end_ns)
            && placement.owners.iter().copied().all(is_undisturbed)
    }

    /// How long a proxy tries to connect before it turns to the next node.
    fn give_up_ns(&self, from: NodeNo, to: NodeNo) -> u64 {
        let is_remote = datacenter(self.evidence, from) != datacenter(self.evidence, to);
        SLOW_ACK_NS + 2 * self.call_ns(from, to) + if is_remote { WAN_CONNECT_NS } else { 0 }
    }

    /// The time of one call. A proxy may have to connect first, and so may a node that has just
    /// learned of a new member.
    fn call_ns(&self, from: NodeNo, to: NodeNo) -> u64 {
        let is_new = |node| self.placement.joiners.contains(&node);
        let connects = self.health.is_proxy(from) || is_new(from) || is_new(to);
        (2 + if connects { CONNECT } else { 0 }) * self.health.delay_ns(from.into(), to.into())
    }
}
