//! Crosses plans: one gets the timed faults of three others.

use super::super::{At, Scenario};
use crate::dice::Dice;

/// The number of plans that give their faults.
const DONORS: u64 = 3;

impl Scenario {
    /// Adds the timed faults of three other plans, which follow from the seed. Leaves out those
    /// with which the plan would be refused, such as one of a node that it lacks.
    pub(crate) fn cross(&mut self) {
        self.extras.contract = Some(crate::plan::contract::Contract::Safety);
        for donor in 0..DONORS {
            let seed = Dice::new(self.seed).stream("crossed", 0, donor).within(0, u32::MAX.into());
            let faults = Self::draw(seed).plan.faults.into_iter();
            for fault in faults.filter(|fault| matches!(fault.at, At::Ms(_))) {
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
            let (drawn, mut crossed) = (Scenario::draw(seed), Scenario::draw(seed));
            crossed.cross();
            assert_eq!(Scenario::from_json(&crossed.to_json()).unwrap(), crossed);
            added += crossed.faults.split_off(drawn.faults.len()).len();
            // More faults change the contract, and may call for another seed node.
            assert_ne!(crossed.contract(), Some(crate::plan::contract::Contract::Availability));
            crossed.extras.contract = drawn.extras.contract;
            if let (Some(crossed), Some(drawn)) = (&mut crossed.founding, &drawn.founding) {
                crossed.seeds.truncate(drawn.seeds.len());
            }
            assert_eq!(crossed, drawn);
        }
        assert!(added > 30, "only {added} faults were added");
    }
}
