//! Cuts the time of a plan into *phases*, in each of which the same faults last.
//!
//! An [incident](super::incidents) joins faults that overlap, since requests may fail throughout.
//! What nodes believe of each other must follow each of those faults, also while another one lasts.

use std::collections::BTreeSet;
use std::ops::Range;

use super::incidents::{Failure, Incident, NEVER};
use super::{ClusterPlan, NodeNo};

/// A time in which it is known what each node must take each other one for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Phase {
    /// In milliseconds of the plan.
    pub(crate) span: Range<u64>,
    /// The nodes that no other one hears.
    pub(crate) silent: BTreeSet<NodeNo>,
    /// A further node, which is cut off from a few others.
    pub(crate) bridged: Option<NodeNo>,
}

impl ClusterPlan {
    /// The phases in order, if the plan promises anything during its faults.
    pub(crate) fn phases(&self) -> Vec<Phase> {
        let Some(parts) = self.promising_parts() else { return Vec::new() };
        let mut edges = BTreeSet::from([0, NEVER]);
        for part in &parts {
            edges.extend([part.span.start, part.span.end]);
        }
        let edges = Vec::from_iter(edges);
        edges.windows(2).filter_map(|pair| self.phase(&parts, pair[0]..pair[1])).collect()
    }

    /// `None`: in this time a node may rightly be taken for up and for down.
    fn phase(&self, parts: &[Incident], span: Range<u64>) -> Option<Phase> {
        let mut phase = Phase { span: span.clone(), ..Phase::default() };
        let mut cut: Option<&Incident> = None;
        for part in parts.iter().filter(|part| part.span.contains(&span.start)) {
            match part.how {
                Failure::Silent => phase.silent.extend(&part.nodes),
                // Both directions of the same links are one cut. More may leave no bridge.
                Failure::Bridged if cut.is_none_or(|first| first == part) => cut = Some(part),
                Failure::Bridged | Failure::Deaf | Failure::Partial => return None,
            }
        }
        phase.bridged = cut.and_then(|cut| cut.nodes.difference(&phase.silent).next().copied());
        if phase.silent.is_empty() && cut.is_none() {
            return Some(phase);
        }
        // A node with a partial failure may stop or restart until it has recovered.
        let is_unsteady = parts.iter().any(|part| {
            part.how == Failure::Partial
                && part.span.start < span.end
                && span.start < part.recovered_ms
        });
        // Nodes that have lost addresses get them from a seed node.
        let mut reachable = self.node_numbers();
        reachable.retain(|node| !phase.silent.contains(node) && Some(*node) != phase.bridged);
        let follows_a_fault = parts.iter().any(|part| part.span.end == span.start);
        if is_unsteady || follows_a_fault && self.lacks_a_seed(&reachable) {
            return None;
        }
        Some(phase)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{At, PlannedFault, StoreFault};
    use super::*;

    /// The start of each phase, with its silent and bridged nodes.
    fn phases(faults: &[(Range<u64>, StoreFault)]) -> Vec<String> {
        let mut plan = ClusterPlan::from_json(include_str!("canonical.json")).unwrap();
        plan.links = starling_harness::plan::draw::links(crate::dice::Dice::new(1), true);
        plan.faults.clear();
        for (span, what) in faults.iter().cloned() {
            plan.faults.push(PlannedFault::new(0, At::Ms(span.start), span.end - span.start, what));
        }
        let words = |phase: Phase| {
            let silent = Vec::from_iter(phase.silent.iter().map(|node| node.0));
            format!("{} {silent:?} {:?}", phase.span.start, phase.bridged.map(|node| node.0))
        };
        plan.phases().into_iter().map(words).collect()
    }

    #[test]
    fn each_start_and_each_end_of_a_fault_begins_a_phase() {
        let crash = |node| StoreFault::Crash { node: NodeNo(node) };
        let cut = StoreFault::OneWay { from: vec![NodeNo(1)], to: vec![NodeNo(2)] };
        assert_eq!(
            phases(&[(10..30, crash(1)), (20..40, cut)]),
            ["0 [] None", "10 [1] None", "20 [1] None", "30 [] Some(1)", "40 [] None"]
        );
        assert_eq!(
            phases(&[(10..30, crash(1)), (20..40, crash(2))]),
            ["0 [] None", "10 [1] None", "20 [1, 2] None", "30 [2] None", "40 [] None"]
        );
        let full = StoreFault::DiskFull { node: NodeNo(3), room_bytes: 0 };
        assert_eq!(phases(&[(10..30, full), (20..40, crash(2))]), ["0 [] None", "40 [] None"]);
    }
}
