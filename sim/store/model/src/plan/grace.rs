//! The *grace* of a plan: how long its faults may delay the nodes after all of them have ended.
//!
//! Only a fault with a documented delay has one, and the plan alone decides it. The times are those
//! of `node/docs/networks.md#dns`. Afterwards the recovery times of the manual hold.

use super::{At, ClusterPlan, PlannedFault, StoreFault};

/// The longest time between two lookups of a name.
const LOOKUP_EVERY_MS: u64 = 30_000;

impl ClusterPlan {
    /// The time from the end of the faults until none of them delays a node any more.
    pub fn grace_ms(&self) -> u64 {
        let mut grace_ms = 0;
        for fault in &self.faults {
            let ended_ago_ms = self.length.faults_ms - self.latest_end_ms(fault);
            grace_ms = grace_ms.max(self.delay_ms(&fault.what).saturating_sub(ended_ago_ms));
        }
        grace_ms
    }

    /// For how long after its end a fault of this kind may keep nodes apart.
    fn delay_ms(&self, what: &StoreFault) -> u64 {
        if !self.needs_dns() {
            return 0;
        }
        if let StoreFault::SlowDns { extra_ms, .. } = what {
            // A lookup that has begun stays slow.
            u64::from(*extra_ms)
        } else if matches!(
            what,
            StoreFault::NewAddress { .. }
                | StoreFault::StaleDns { .. }
                | StoreFault::DnsDown { .. }
        ) {
            // Nodes keep what they have until their next lookup.
            LOOKUP_EVERY_MS
        } else {
            0
        }
    }

    /// False if all nodes remember each other's addresses, and these stay right.
    fn needs_dns(&self) -> bool {
        let (replaced, _) = self.losses();
        self.names.is_some() && !(self.movers().is_empty() && replaced.is_empty())
    }

    /// When `fault` has ended at the latest. One that waits for an event may last to the end.
    fn latest_end_ms(&self, fault: &PlannedFault) -> u64 {
        match fault.at {
            At::Ms(at_ms) if fault.aim.is_none() => {
                at_ms.saturating_add(fault.for_ms).min(self.length.faults_ms)
            }
            At::Ms(_) | At::On(_) => self.length.faults_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::NodeNo;
    use super::super::extras::Names;
    use super::*;

    #[test]
    fn only_a_documented_delay_that_outlasts_the_faults_is_a_grace() {
        let node = NodeNo(1);
        let wiped = StoreFault::WipedDisk { node };
        let slow = StoreFault::SlowDns { node, extra_ms: 8_000 };
        for (faults, end_ms, expected_ms) in [
            (vec![StoreFault::Crash { node }, wiped.clone()], 40_000, 0),
            (vec![StoreFault::DnsDown { node }], 40_000, 0),
            (vec![StoreFault::DnsDown { node }, wiped.clone()], 40_000, 30_000),
            (vec![slow, wiped], 35_000, 3_000),
            (vec![StoreFault::NewAddress { node }], 10_001, 1),
            (vec![StoreFault::NewAddress { node }], 10_000, 0),
        ] {
            let mut plan = ClusterPlan::from_json(include_str!("canonical.json")).unwrap();
            plan.names = Some(Names::default());
            plan.length.faults_ms = 40_000;
            let fault = |what: &StoreFault| PlannedFault::new(0, At::Ms(0), end_ms, what.clone());
            plan.faults = faults.iter().map(fault).collect();
            assert_eq!(plan.grace_ms(), expected_ms, "{faults:?} until {end_ms}");
        }
    }
}
