//! What the plan has promised.

use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::plan::contract::Contract;
use crate::plan::deadlines::Deadline;
use crate::plan::incidents::Incident;
use crate::plan::phases::Phase;

/// The terms of one run. Without a plan there are no marks, and there is no budget.
#[derive(Clone, Debug, Default)]
pub struct Terms {
    /// The contract that the plan names.
    pub(crate) named: Option<Contract>,
    /// False if it is judged as `disaster`.
    pub(crate) has_budget: bool,
    /// The plan's [grace](ClusterPlan::grace_ms), after which the times of the healthy core count.
    pub(crate) grace_ns: u64,
    /// The time of the run at which those of the plan begin.
    pub(crate) start_ns: u64,
    /// The time of the plan at which its faults end.
    pub(crate) faults_ms: u64,
    pub deadlines: Vec<Deadline>,
    pub incidents: Vec<Incident>,
    pub phases: Vec<Phase>,
    /// True if a buggify point lets several nodes propose for one register.
    pub(crate) has_rivals: bool,
}

impl Terms {
    pub fn of(plan: &ClusterPlan, start_ns: u64) -> Self {
        Self {
            named: plan.contract,
            has_budget: plan.contract() != Some(Contract::Disaster),
            grace_ns: plan.grace_ms() * 1_000_000,
            start_ns,
            faults_ms: plan.length.faults_ms,
            deadlines: plan.deadlines(),
            incidents: plan.incidents().unwrap_or_default(),
            phases: plan.phases(),
            has_rivals: plan
                .rare
                .iter()
                .any(|name| name == crate::events::node::RareRivalProposer::NAME),
        }
    }

    /// The time of the run for one of the plan, up to the end of its faults.
    pub(crate) fn ns(&self, ms: u64) -> u64 {
        self.start_ns + ms.min(self.faults_ms) * 1_000_000
    }

    /// The mark for a request that begins at `node` at this time.
    pub(crate) fn mark(&self, node: NodeNo, at_ns: u64) -> Option<&Deadline> {
        self.deadlines.iter().find(|mark| {
            mark.at.contains(&node) && (self.ns(mark.from_ms)..self.ns(mark.to_ms)).contains(&at_ns)
        })
    }
}
