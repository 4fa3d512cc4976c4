//! Crosses plans: one gets the timed faults of three others.

use super::super::{At, ClusterPlan};
use crate::dice::Dice;

/// The number of plans that give their faults.
const DONORS: u64 = 3;

impl ClusterPlan {
    /// Adds the timed faults of three other plans, which follow from the seed. Leaves out those
    /// with which the plan would be refused, such as one of a node that it lacks.
    pub fn cross(&mut self) {
        self.contract = Some(crate::plan::contract::Contract::Safety);
        for donor in 0..DONORS {
            let seed = Dice::new(self.seed).stream("crossed", 0, donor).within(0, u32::MAX.into());
            let faults = Self::draw(seed).disturbances().cloned().collect::<Vec<_>>();
            for fault in faults.into_iter().filter(|fault| matches!(fault.at, At::Ms(_))) {
                self.add_fault(fault.at, fault.for_ms, fault.what);
            }
        }
        self.settle_contract();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crossed_plan_keeps_its_own_and_can_be_read_again() {
        let mut added = 0;
        for seed in 0..10 {
            let (drawn, mut crossed) = (ClusterPlan::draw(seed), ClusterPlan::draw(seed));
            crossed.cross();
            assert_eq!(ClusterPlan::from_json(&crossed.to_json()).unwrap(), crossed);
            added += crossed.faults.len() - drawn.faults.len();
            crossed.faults.retain(|fault| drawn.faults.contains(fault));
            // More faults change the contract, and may call for another seed node.
            assert_ne!(crossed.contract(), Some(crate::plan::contract::Contract::Availability));
            crossed.contract = drawn.contract;
            if let (Some(crossed), Some(drawn)) = (&mut crossed.founding, &drawn.founding) {
                crossed.seeds.truncate(drawn.seeds.len());
            }
            assert_eq!(crossed, drawn);
        }
        assert!(added > 30, "only {added} faults were added");
    }
}
