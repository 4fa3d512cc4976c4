//! The limits on how many machines may fail at once, and which machines a fault makes fail.

use super::aims;
use super::script::Script;
use crate::machine::NodeNo;
use crate::plan::{FaultKind, Plan as _, Stage};
use crate::system::describe::Sim;

pub(crate) struct Limits {
    /// Some nodes, and how many of them may fail.
    groups: Vec<(Vec<NodeNo>, usize)>,
    kinds: Vec<(&'static str, Vec<NodeNo>)>,
    stage: Stage,
}

impl Limits {
    pub(crate) fn of(sim: &Sim, script: &Script) -> Self {
        let own = sim.roles.iter().map(|role| (Some(role.name.as_str()), role.failing_max));
        let all = own.chain([(None, sim.failing_max)]);
        Self {
            groups: all.filter_map(|(role, most)| Some((script.nodes_of(role), most?))).collect(),
            kinds: sim.faults.kinds().map(|(name, role)| (name, script.nodes_of(role))).collect(),
            stage: script.stage(),
        }
    }

    pub(crate) fn covers(&self, node: NodeNo) -> bool {
        self.groups.iter().any(|(nodes, _)| nodes.contains(&node))
    }

    /// True if `more` may fail beside those that are `failing`.
    pub(crate) fn allow(&self, failing: &[NodeNo], more: &[NodeNo]) -> bool {
        let fails = |node: &&NodeNo| failing.contains(node) || more.contains(node);
        self.groups.iter().all(|(nodes, most)| nodes.iter().filter(fails).count() <= *most)
    }

    /// Takes nodes out of a fault that could not even begin alone.
    pub(crate) fn trim(&self, what: &mut FaultKind) {
        if let FaultKind::PowerLoss { nodes }
        | FaultKind::PauseMany { nodes }
        | FaultKind::CrashMinority { nodes }
        | FaultKind::FullRestart { order: nodes, .. }
        | FaultKind::Partition { side: nodes } = what
        {
            while !self.allow(nodes, &[]) {
                nodes.pop();
            }
        }
    }

    /// The nodes that `what` adds to those that are `failing`. `None`: they are too many.
    ///
    /// A fault of links counts for the machines at one of its ends. Those must be allowed to have
    /// it, or else a spared proxy could be cut off from all replicas.
    pub(crate) fn victims(&self, what: &FaultKind, failing: &[NodeNo]) -> Option<Vec<NodeNo>> {
        let Some(mut ends) = self.ends(what) else {
            return Some(what.nodes()).filter(|nodes| self.allow(failing, nodes));
        };
        let allowed = aims::nodes(&self.stage, &self.kinds, what.kind());
        if !ends.concat().into_iter().any(|node| self.covers(node)) {
            return Some(Vec::new());
        }
        ends.sort_by_key(|end| end.iter().filter(|node| !failing.contains(node)).count());
        ends.into_iter()
            .find(|end| end.iter().all(|node| allowed.contains(node)) && self.allow(failing, end))
    }

    fn ends(&self, what: &FaultKind) -> Option<[Vec<NodeNo>; 2]> {
        let all = self.stage.node_numbers().into_iter();
        Some(if let FaultKind::Partition { side } = what {
            all.partition(|node| side.contains(node)).into()
        } else if let FaultKind::ZoneSplit { zone } = what {
            all.partition(|node| self.stage.nodes[node.index()].zone == *zone).into()
        } else if let FaultKind::OneWay { from, to } = what {
            [from.clone(), to.clone()]
        } else if let FaultKind::SlowLink { from, to, .. }
        | FaultKind::LossyLink { from, to, .. }
        | FaultKind::FlappingLink { from, to, .. } = what
        {
            [vec![*from], vec![*to]]
        } else {
            return None;
        })
    }
}
