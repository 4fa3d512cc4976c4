//! Reads what the status and `may-stop` said, and which hints waited meanwhile.

use std::collections::BTreeMap;

use starling_world::trace::Trace;

use crate::events::{match_event, node, operator, world};
use crate::evidence::Evidence;
use crate::evidence::Words;
use crate::evidence::operator::{HintWait, Inspection, Suspend};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

pub(super) fn read(plan: &ClusterPlan, trace: &Trace, observed: &mut Evidence) {
    if plan.inspect_every_ms.is_none() {
        return;
    }
    let (words, owners) = (Words::of(plan, &[]), plan.owners());
    let found = &mut observed.operator;
    let (mut begun, mut stored) = (None, BTreeMap::new());
    let mut suspended = BTreeMap::new();
    for event in trace.events() {
        let end_ns = event.at_ns;
        let response = |stopping, is_yes| {
            begun.map(|(asked, start_ns)| Inspection { asked, stopping, start_ns, end_ns, is_yes })
        };
        match_event!(event.packed(), {
            operator::InspectionBegun { asked } => begun = Some((asked, end_ns)),
            operator::StatusInspected { is_well } => {
                found.inspections.extend(response(None, is_well));
            },
            operator::StopInspected { node, may_stop } => {
                found.inspections.extend(response(Some(node), may_stop));
            },
            node::HintStored { key, owner } => {
                stored.insert((event.process, key, owner.0), end_ns);
            },
            node::HintDelivered { key, owner } => {
                let holder = NodeNo(event.process.machine.number());
                if let Some(from_ns) = stored.remove(&(event.process, key, owner.0))
                    && let Some(&owner) = words.nodes.get(&owner.0)
                    && owners.contains(&holder)
                {
                    found.waits.push(HintWait { holder, owner, from_ns, to_ns: end_ns });
                }
            },
            world::ClockSuspend => {
                suspended.entry(event.process).or_insert(end_ns);
            },
            world::ProcessResume => {
                if let Some(from_ns) = suspended.remove(&event.process) {
                    let node = NodeNo(event.process.machine.number());
                    found.suspends.push(Suspend { node, from_ns, to_ns: end_ns });
                }
            },
            _ => {},
        });
    }
}
