//! Bounds on the time by which values expire: that of a majority of their replicas' clocks.
//!
//! They come from the clocks that the world has set. A node's report only narrows them. Where the
//! replicas are unknown, they hold for the worst choice. An *offset* is a lead over the true time.
//!
//! Exemption `clock-skew`: By the injected clocks, an earlier LWW write has the higher timestamp,
//! or a value has not expired. The margin is 1 ms for each clock.
//!
//! A wrong clock counts if it may be in the majority. It also counts if the node may not hear a
//! majority of right ones, and reports that it corrected its time for this key. Such a node may go
//! by any other, or by an earlier majority. A node whose own clock is outvoted gets 300 ms and the
//! delay of its links.

use super::clocks::{Clocks, Span, TICK_NS};
use crate::evidence::Evidence;
use crate::evidence::{Effect, KeyIndex, Operation};
use crate::machine::NodeNo;
use crate::oracle::availability::health::Faults;

/// The time for which a node counts a reading of another clock: 4 s, by a clock that may be slow.
pub(crate) const REMEMBERED_NS: u64 = 4_500_000_000;
/// A node takes a clock that is this close to its own for equal.
const TOLERANCE_NS: i128 = 100_000_000;
/// The error of a reading between healthy nodes, beside the link's delay: that, and a vote's sync.
const READING_NS: i128 = 300_000_000;

/// What the clocks of a run allow.
pub(crate) struct MajorityTime<'a> {
    evidence: &'a Evidence,
    faults: Faults<'a>,
    pub(crate) has_clock_fault: bool,
}

/// The clocks as nodes may know them in some window of time.
pub(crate) struct Known {
    /// The lowest offset of each, ascending.
    lowest: Vec<i128>,
    /// The highest offset of each, descending.
    highest: Vec<i128>,
    /// The error from counting a reading on with a clock that drifts.
    drift_ns: i128,
}

impl<'a> MajorityTime<'a> {
    pub(crate) fn new(evidence: &'a Evidence) -> Self {
        let has_clock_fault =
            evidence.disturbances.iter().any(|d| d.fault.what == Effect::ClockWrong);
        Self { evidence, faults: Faults::new(evidence), has_clock_fault }
    }

    /// What the node of `op` may take for the time of its plain key, until `to_ns`.
    pub(crate) fn read(&self, op: &Operation, to_ns: u64) -> Span {
        self.of_key((op.key, op.node), op.start_ns, to_ns)
    }

    /// What `node` may take for the time of `key`, between these times.
    pub(crate) fn of_key(&self, (key, node): (KeyIndex, NodeNo), from_ns: u64, to_ns: u64) -> Span {
        let homes = self.evidence.history.keys.get(key.0 as usize).map(|key| &key.homes[..]);
        let notes = self.evidence.data.corrections.as_ref();
        let notes = notes.map(|all| all.between((key, node), from_ns, to_ns));
        self.read_at((node, notes), homes.unwrap_or_default(), from_ns, to_ns)
    }

    /// `corrections`: by how much the node says that it has left its own clock.
    fn read_at(
        &self,
        (node, corrections): (NodeNo, Option<&[(u64, i64)]>),
        homes: &[NodeNo],
        from_ns: u64,
        to_ns: u64,
    ) -> Span {
        let own = Clocks::new(self.evidence).of(node).read(from_ns, to_ns);
        if !self.has_clock_fault || self.evidence.data.replicas.is_none() {
            return own;
        }
        let datacenter = |node: &NodeNo| self.evidence.datacenters.get(node.index());
        let is_voter = |home: &NodeNo| {
            datacenter(home) == datacenter(&node) && !self.evidence.data.changes_ring
        };
        // Empty: any node may be one.
        let voters: Vec<NodeNo> = homes.iter().copied().filter(is_voter).collect();
        let Some(widest) = self.without_majority(&voters, from_ns, to_ns) else { return own };
        let clock = &self.evidence.data.clocks[node.index()];
        let (own_min, own_max) = clock.offsets(from_ns, to_ns);
        let since_ns = from_ns.saturating_sub(REMEMBERED_NS);
        let drift_ns = clock.drift_ns(since_ns, to_ns, REMEMBERED_NS) + 2 * TICK_NS;
        let is_below = |min_ns: i128| min_ns - drift_ns < own_max - TOLERANCE_NS;
        let is_above = |max_ns: i128| max_ns + drift_ns > own_min + TOLERANCE_NS;
        if !is_below(widest.min_ns) && !is_above(widest.max_ns) {
            return own;
        }
        let error_of =
            |voter: &NodeNo| Some((*voter, self.link_error_ns(node, *voter, from_ns, to_ns)?));
        let (heard, errors): (Vec<_>, Vec<_>) = voters.iter().filter_map(error_of).unzip();
        let outvoted = heard.len().checked_sub(voters.len() / 2 + 1);
        let majority = outvoted
            .zip(self.known_of(heard, from_ns, to_ns))
            .map(|(outvoted, heard)| heard.without(outvoted));
        let error_ns = majority.and(errors.into_iter().max()).unwrap_or(REMEMBERED_NS.into());
        let Span { min_ns, max_ns } = majority.unwrap_or(widest);
        // A node leaves its own clock only towards one that certainly differs.
        let min = if is_below(min_ns) { own_min.min(min_ns - drift_ns) } else { own_min };
        let max = if is_above(max_ns) { max_ns + error_ns + drift_ns } else { own_max };
        // Without a majority it may keep its own, however wrong.
        let (mut min, mut max) = match majority {
            Some(_) => {
                (min.max(min_ns - error_ns - drift_ns), max.min(max_ns + error_ns + drift_ns))
            }
            None => (min, max.max(own_max)),
        };
        // Where it may keep its own, it leaves that only as far as it says.
        if let Some(told) = corrections.filter(|_| min <= own_min && own_max <= max) {
            let by_ns = || told.iter().map(|(_, ms)| i128::from(*ms) * TICK_NS);
            min = min.max(own_min + by_ns().fold(0, i128::min));
            max = max.min(own_max + by_ns().fold(0, i128::max));
        }
        Span {
            min_ns: i128::from(from_ns) + min - TICK_NS,
            max_ns: i128::from(to_ns) + max + TICK_NS,
        }
    }

    /// The offsets that count at a node which hears no majority of `voters`: those of all nodes
    /// that it may hear, and any that a majority has had.
    fn without_majority(&self, voters: &[NodeNo], from_ns: u64, to_ns: u64) -> Option<Span> {
        let heard = self.known(from_ns, to_ns)?.without(0);
        let ever = self.known_of(voters.iter().copied(), 0, to_ns).or_else(|| self.known(0, to_ns));
        let ever = ever?.without(voters.len().max(self.evidence.data.replicas?) / 2);
        Some(Span { min_ns: heard.min_ns.min(ever.min_ns), max_ns: heard.max_ns.max(ever.max_ns) })
    }

    /// The earliest start of the TTL of a write that needs several acks. Its node has heard another
    /// clock first, though perhaps by a response that was long under way.
    pub(crate) fn witnessed_ns(&self, write: &Operation, until_ns: u64) -> Option<i128> {
        let data = &self.evidence.data;
        let applies = self.has_clock_fault && data.corrections.is_some() && !data.changes_ring;
        let others = NodeNo::first(data.clocks.len()).filter(|node| *node != write.node);
        let others =
            (applies && write.asked.need > 1 && data.replicas > Some(1)).then_some(others)?;
        Some(self.known_of(others, 0, until_ns)?.lowest[0] - i128::from(REMEMBERED_NS))
    }

    /// True if `node` has worked for long enough to be heard, and all its data is intact.
    pub(crate) fn is_sound(&self, node: NodeNo, op: &Operation) -> bool {
        self.link_error_ns(node, node, op.start_ns, op.end_ns).is_some()
            && !self.faults.during(op).is_damaged(node)
    }

    /// True if no fault has lately kept `node` from hearing `peer`.
    pub(crate) fn hears(&self, node: NodeNo, peer: NodeNo, op: &Operation) -> bool {
        self.link_error_ns(node, peer, op.start_ns, op.end_ns).is_some()
    }

    /// All clocks between these times; `None`: the evidence lacks them.
    pub(crate) fn known(&self, from_ns: u64, to_ns: u64) -> Option<Known> {
        self.known_of(NodeNo::first(self.evidence.data.clocks.len()), from_ns, to_ns)
    }

    fn known_of(
        &self,
        nodes: impl IntoIterator<Item = NodeNo>,
        from_ns: u64,
        to_ns: u64,
    ) -> Option<Known> {
        let clock_of = |node: NodeNo| self.evidence.data.clocks.get(node.index());
        let clocks: Vec<_> = nodes.into_iter().filter_map(clock_of).collect();
        let from_ns = from_ns.saturating_sub(REMEMBERED_NS);
        let (mut lowest, mut highest): (Vec<_>, Vec<_>) =
            clocks.iter().map(|clock| clock.offsets(from_ns, to_ns)).unzip();
        lowest.sort_unstable();
        highest.sort_unstable_by(|one, other| other.cmp(one));
        let drifts = clocks.iter().map(|clock| clock.drift_ns(from_ns, to_ns, REMEMBERED_NS));
        Some(Known { lowest, highest, drift_ns: drifts.max()? + 2 * TICK_NS })
    }

    /// The largest error of a reading at one of `nodes`. `None`: it may not hear all replicas.
    pub(crate) fn error_ns(
        &self,
        nodes: impl IntoIterator<Item = NodeNo>,
        from_ns: u64,
        to_ns: u64,
    ) -> Option<i128> {
        let mut links = nodes.into_iter().flat_map(|from| self.holders().map(move |to| (from, to)));
        links.try_fold(0, |most, (from, to)| {
            Some(self.link_error_ns(from, to, from_ns, to_ns)?.max(most))
        })
    }

    /// The largest error with which `node` reads the clock of `peer`. `None`: it may not hear it.
    fn link_error_ns(&self, node: NodeNo, peer: NodeNo, from_ns: u64, to_ns: u64) -> Option<i128> {
        // A run without steps does not tell how nodes have corrected their clocks.
        self.evidence.data.corrections.as_ref().filter(|_| !self.evidence.data.changes_ring)?;
        let health = self.faults.between(from_ns.saturating_sub(REMEMBERED_NS), to_ns);
        health.can_call(node, peer).then_some(())?;
        Some(READING_NS + i128::from(health.delay_ns(node.into(), peer.into())))
    }

    /// The nodes that hold data in a ring that does not change.
    pub(crate) fn holders(&self) -> impl Iterator<Item = NodeNo> {
        let plans = self.evidence.network.layout.as_ref().map(|layout| &layout.nodes);
        NodeNo::first(self.evidence.data.clocks.len()).filter(move |node| {
            plans.map(|plans| &plans[node.index()]).is_none_or(|plan| !plan.proxy && !plan.spare)
        })
    }
}

impl std::fmt::Debug for MajorityTime<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MajorityTime").finish_non_exhaustive()
    }
}

impl Known {
    /// The offsets that a proposer may read, without the `outvoted` slowest and fastest clocks.
    pub(crate) fn offsets(&self, outvoted: usize) -> Span {
        let Span { min_ns, max_ns } = self.without(outvoted);
        Span { min_ns: min_ns - self.drift_ns, max_ns: max_ns + self.drift_ns }
    }

    /// The lowest offset from which a proposer may count a TTL. It keeps its own clock if that lies
    /// within `error_ns` of the majority's.
    pub(crate) fn ttl_from_ns(&self, replicas: usize, error_ns: i128) -> i128 {
        let majority_ns = self.offsets(replicas / 2).min_ns;
        self.lowest[0].clamp(majority_ns - error_ns - TOLERANCE_NS, majority_ns)
    }

    /// True if no node can tell another clock from its own.
    pub(crate) fn agree(&self) -> bool {
        self.highest[0] - self.lowest[0] + self.drift_ns <= TOLERANCE_NS
    }

    fn without(&self, outvoted: usize) -> Span {
        let at = outvoted.min(self.lowest.len() - 1);
        Span { min_ns: self.lowest[at], max_ns: self.highest[at] }
    }
}

/// The wrong clocks that the others of so many replicas outvote.
pub(crate) const fn minority(replicas: usize) -> usize {
    replicas.saturating_sub(1) / 2
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::evidence::Disturbance;
    use crate::evidence::data::{Clock, Notes};

    const MS: u64 = 1_000_000;
    pub(in crate::oracle) const HOUR_MS: i64 = 3_600_000;

    /// Three replicas. The clocks of the first ones step by `steps_ms` at 1 s.
    pub(in crate::oracle) fn three(steps_ms: &[i64], is_n3_cut_off: bool) -> Evidence {
        let mut evidence = Evidence::default();
        evidence.data.clocks = vec![Clock::default(); 3];
        (evidence.data.replicas, evidence.data.corrections) = (Some(3), Some(Notes::default()));
        let lasting = |fault| Disturbance { fault, start_ns: 1_000 * MS, end_ns: u64::MAX };
        for (node, by_ms) in NodeNo::first(3).zip(steps_ms) {
            evidence.data.clocks[node.index()].step(1_000 * MS, *by_ms);
            evidence.disturbances.push(lasting(Effect::ClockWrong.on(node)));
        }
        evidence
            .disturbances
            .extend(is_n3_cut_off.then(|| lasting(Effect::Isolated.on(NodeNo(3)))));
        evidence
    }

    #[test]
    fn a_reported_correction_counts_only_as_far_as_a_clock_allows_it() {
        let (evidence, at_ns) = (three(&[-HOUR_MS], true), 20_000 * MS);
        for (by_ms, expected_ms) in [(0, -1), (-500, -501), (-2 * HOUR_MS, -HOUR_MS - 3)] {
            let (notes, homes) = ([(at_ns, by_ms)], [1, 2, 3].map(NodeNo));
            let read = MajorityTime::new(&evidence).read_at(
                (NodeNo(2), Some(&notes)),
                &homes,
                at_ns,
                at_ns,
            );
            assert_eq!(read.min_ns - i128::from(at_ns), i128::from(expected_ms) * TICK_NS);
        }
    }

    #[test]
    fn a_clock_that_is_right_again_is_remembered_only_in_a_majority_and_by_a_node_that_is_cut_off()
    {
        for (wrong, is_cut_off, is_remembered) in
            [(2, true, true), (1, true, false), (2, false, false)]
        {
            let (mut evidence, at_ns) = (three(&vec![HOUR_MS; wrong], is_cut_off), 20_000 * MS);
            evidence.data.clocks[..wrong].iter_mut().for_each(|one| one.step(9_000 * MS, -HOUR_MS));
            let (notes, homes) = ([(at_ns, HOUR_MS)], [1, 2, 3].map(NodeNo));
            let time = MajorityTime::new(&evidence);
            let read = time.read_at((NodeNo(3), Some(&notes)), &homes, at_ns, at_ns);
            assert_eq!(read.max_ns > i128::from(at_ns + MS), is_remembered, "{wrong} {is_cut_off}");
        }
    }

    #[test]
    fn a_wrong_clock_counts_only_in_a_majority_or_beside_an_unheard_one() {
        for (steps_ms, is_cut_off, node, expected_ms) in [
            (&[HOUR_MS][..], false, 2, (-1, 1)),
            (&[HOUR_MS], false, 1, (-3, 303)),
            (&[-HOUR_MS], false, 1, (-303, 303)),
            (&[-HOUR_MS], true, 2, (-HOUR_MS - 3, 1)),
            (&[98], true, 2, (-1, 1)),
            (&[99], true, 2, (-1, 402)),
            (&[0, 0, HOUR_MS], true, 2, (-1, 1)),
            (&[0, 0, HOUR_MS], true, 3, (-3, HOUR_MS + 1)),
            (&[HOUR_MS, HOUR_MS], false, 3, (HOUR_MS - 303, HOUR_MS + 303)),
        ] {
            let (evidence, at_ns) = (three(steps_ms, is_cut_off), 20_000 * MS);
            let read = MajorityTime::new(&evidence).read_at(
                (NodeNo(node), None),
                &[1, 2, 3].map(NodeNo),
                at_ns,
                at_ns,
            );
            let offset_ms = |ns: i128| ((ns - i128::from(at_ns)) / i128::from(MS)) as i64;
            assert_eq!(
                (offset_ms(read.min_ns), offset_ms(read.max_ns)),
                expected_ms,
                "{steps_ms:?}"
            );
        }
    }
}
