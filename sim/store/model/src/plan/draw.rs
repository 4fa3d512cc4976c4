//! Draws a plan from a seed.
//!
//! This is swarm testing (Groce et al., 2012). A seed has each of the [`FEATURES`] by a draw of its
//! own, so any two can meet, and most seeds lack most. A feature sees only the plan so far.
//!
//! A third of the seeds have the contract `availability`, and incidents in place of other faults.
//! For the others, the data that their faults destroy decides between `safety` and `disaster`.

mod addresses;
mod cluster;
mod creations;
mod crossed;
mod extras;
mod fault;
mod incidents;
mod limits;
mod odd;
mod outages;
mod races;
mod renewals;
mod requests;
mod restore;
mod ring;
pub(super) mod small;
mod triggers;

use self::Class::{Faults, Incidents, Ring, Rough, Setup};
use super::contract::Contract;
use super::{At, ClusterPlan, EngineSettings, PlannedFault, StoreFault};
use crate::dice::{Dice, Die};
use crate::machine::NodeNo;

/// When faults end in a drawn plan.
const FAULTS_MS: u64 = 40_000;

/// Sizes that give as many tables as possible.
pub const SMALLEST: EngineSettings = EngineSettings {
    memtable_bytes: 1 << 10,
    table_bytes: 1 << 10,
    block_bytes: 256,
    cache_bytes: 0,
};

/// Faults may hold up all changes of the ring. Healing has the time for so many.
const CHANGES_MAX: usize = 4;

/// Which seeds may have a feature.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    /// All.
    Setup,
    /// All. A plan with incidents has at most one such feature.
    Ring,
    /// Those with the contract `availability`.
    Incidents,
    /// All others.
    Rough,
    /// The same, and the seed's load multiplies its chance.
    Faults,
}

struct Feature {
    /// Names its RNG stream.
    name: &'static str,
    percent: u64,
    class: Class,
    /// Adds it. If the plan is refused then, the feature is left out.
    add: fn(&mut ClusterPlan, &mut Die),
}

macro_rules! features {
    ($($percent:literal $class:ident $file:ident::$add:ident,)*) => {
        &[$(Feature {
            name: stringify!($add),
            percent: $percent,
            class: $class,
            add: $file::$add,
        }),*]
    };
}

/// In the order in which they are added.
const FEATURES: &[Feature] = features! {
      1 Setup     cluster::many_nodes,
     30 Setup     cluster::datacenters,
      1 Setup     cluster::large_datacenters,
     35 Setup     cluster::proxy,
    100 Setup     cluster::settings,
      1 Setup     cluster::many_partitions,
     12 Setup     limits::setting_at_its_limit,
      2 Setup     limits::all_are_replicas,
     20 Setup     cluster::read_one_write_all,
    100 Rough     cluster::tight_limits,
     10 Rough     cluster::no_hints,
     65 Setup     cluster::rare_paths,
     20 Ring      ring::resize,
     15 Incidents incidents::more_resizes,
     35 Ring      ring::joins_and_leaves,
     10 Faults    ring::removal,
      6 Faults    ring::lost_majority,
      5 Ring      ring::relocation,
      3 Rough     ring::dead_node_in_open_change,
     15 Ring      ring::adjustment,
      5 Rough     ring::full_node_leaves,
     25 Setup     cluster::slow_wan,
     40 Setup     cluster::founding,
    100 Incidents incidents::clean_setup,
    100 Setup     cluster::fit_knobs,
    100 Setup     requests::clients,
    100 Setup     requests::operations,
     10 Setup     requests::fresh_keys,
     50 Setup     odd::odd_writes,
     15 Setup     odd::piles,
     40 Setup     renewals::keep_alives,
     60 Setup     requests::reads_after,
     60 Rough     limits::large_values,
     82 Incidents incidents::incidents,
    100 Incidents incidents::busy_change,
     14 Faults    fault::replaced_directory,
     10 Faults    fault::owner_away,
      6 Faults    fault::homes_away,
      7 Faults    fault::damaged_tables,
     30 Faults    fault::lost_datacenters,
     10 Faults    fault::burnt_datacenter,
     15 Faults    fault::wrong_clocks,
      5 Faults    triggers::torn_writes,
     10 Faults    triggers::interruptions,
     10 Faults    races::race_collection,
      8 Faults    races::race_hand_over,
      5 Faults    races::interrupt_requests,
     35 Faults    races::race_resize,
     20 Faults    races::interrupt_refill,
     35 Faults    fault::mix,
      7 Rough     restore::cluster_restore,
     12 Setup     extras::access,
     20 Faults    fault::burst,
     25 Faults    triggers::second_strikes,
     15 Faults    triggers::aims,
     10 Faults    fault::suspends,
     30 Rough     races::race_return,
     25 Setup     extras::long_log,
    100 Setup     outages::outages,
     30 Rough     outages::split_without_seeds,
     80 Setup     extras::replacements,
     30 Setup     extras::autojoin,
     70 Incidents extras::stops,
     60 Setup     extras::global_level,
     25 Setup     creations::creations,
     60 Setup     extras::registers,
     60 Setup     extras::crowd,
    100 Setup     extras::client_options,
     25 Setup     extras::short_io,
     20 Faults    fault::middleboxes,
     40 Setup     addresses::names,
     30 Faults    addresses::moves,
     30 Faults    addresses::dns,
     60 Rough     addresses::neighbor,
      8 Faults    addresses::black_hole,
     15 Rough     addresses::inspections,
     50 Rough     races::replace_in_hand_over,
     10 Faults    fault::socket_errors,
     50 Setup     extras::strict_by_default,
    100 Setup     extras::checkup,
};

/// The loads of seeds, with their weights. A seed with the load 0 has only incidents.
const LOADS: [(u64, u64); 4] = [(33, 0), (29, 1), (27, 2), (11, 4)];

/// What a plan is drawn for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Profile {
    /// With faults of any kinds in each seed.
    Dense,
    Full,
}

pub(super) fn scenario(seed: u64, profile: Profile) -> ClusterPlan {
    let dice = Dice::new(seed);
    let load = dice.stream("load", 0, 0).weighted(&LOADS);
    let load = match profile {
        Profile::Dense => load.max(1),
        Profile::Full => load,
    };
    let mut plan = cluster::empty(seed, load == 0);
    plan.contract = Some(if load == 0 { Contract::Availability } else { Contract::Safety });
    for feature in FEATURES {
        let factor = match feature.class {
            Ring if load == 0 => u64::from(plan.changes.is_empty() && !seed.is_multiple_of(3)),
            Setup | Ring => 1,
            Incidents => u64::from(load == 0),
            // A dead end is checked only without other faults.
            _ if plan.lasting_faults().is_some() => 0,
            Rough => load.min(1),
            // The last chance for a seed that is to have faults.
            Faults if feature.name == "mix" && plan.faults.is_empty() => 100 * load,
            Faults => load,
        };
        let mut rng = dice.stream(feature.name, 0, 0);
        if rng.chance(feature.percent * factor) {
            let before = plan.clone();
            (feature.add)(&mut plan, &mut rng);
            if plan.changes.len() > CHANGES_MAX || plan.check().is_err() {
                plan = before;
            }
        }
    }
    plan.settle_contract();
    plan.operations.sort_by_key(|op| (op.at_ms, op.id));
    if plan.formed_batches {
        plan.form_batches();
    }
    plan
}

impl ClusterPlan {
    /// The plan of `seed`.
    pub fn draw(seed: u64) -> Self {
        scenario(seed, Profile::Full)
    }

    /// The plan of `seed` with all its features, and with a further burst and second strikes.
    pub fn draw_dense(seed: u64) -> Self {
        let (mut plan, mut rng) =
            (scenario(seed, Profile::Dense), Dice::new(seed).stream("dense", 0, 0));
        fault::burst(&mut plan, &mut rng);
        triggers::second_strikes(&mut plan, &mut rng);
        plan.settle_contract();
        plan
    }

    /// Makes `change`, unless the plan would be refused then.
    fn attempt(&mut self, change: impl FnOnce(&mut Self)) {
        let before = self.clone();
        change(self);
        if self.check().is_err() {
            *self = before;
        }
    }

    /// Adds a fault, unless the plan would be refused then.
    fn add_fault(&mut self, at: At, for_ms: u64, what: StoreFault) {
        // They take the most time to check, and do not matter here.
        let operations = std::mem::take(&mut self.operations);
        let for_ms = match at {
            At::Ms(at_ms) => for_ms.min(self.length.faults_ms.saturating_sub(at_ms)),
            At::On(_) => for_ms,
        };
        let id = self.next_fault_id();
        self.attempt(|plan| plan.faults.push(PlannedFault::new(id, at, for_ms, what)));
        self.operations = operations;
    }

    /// Adds a fault that keeps its length beyond the end of faults, unless the plan would be
    /// refused then.
    fn add_uncut(&mut self, at_ms: u64, for_ms: u64, what: impl Into<StoreFault>) {
        let (id, at, what) = (self.next_fault_id(), At::Ms(at_ms), what.into());
        self.attempt(|plan| plan.faults.push(PlannedFault::new(id, at, for_ms, what)));
    }

    fn add_suspend(&mut self, at_ms: u64, for_ms: u64, node: NodeNo) {
        self.add_uncut(at_ms, for_ms, StoreFault::Suspend { node });
    }

    fn next_fault_id(&self) -> u32 {
        self.faults.iter().map(|one| one.id + 1).max().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_feature_has_its_own_rng_stream() {
        let names: std::collections::BTreeSet<_> = FEATURES.iter().map(|one| one.name).collect();
        assert_eq!(names.len(), FEATURES.len());
    }

    #[test]
    fn plain_seeds_join_any_features_and_some_stay_calm() {
        let mut met = [0; 6];
        for plan in (0..400).map(ClusterPlan::draw) {
            let has = |kind| plan.faults.iter().any(|fault| fault.what.name() == kind);
            let pairs = [
                has("cluster_restore") && !plan.changes.is_empty(),
                has("wiped_disk") && has("partition"),
                has("damaged_table") && plan.changes_copies(),
                plan.datacenters() > 1 && plan.changes.iter().any(|one| !one.remove.is_empty()),
                plan.datacenters() > 1 && has("restored_snapshot"),
                !plan.has_disturbances(),
            ];
            met.iter_mut().zip(pairs).for_each(|(times, is)| *times += u32::from(is));
        }
        assert!(met.iter().all(|times| *times > 1), "{met:?}");
    }

    #[test]
    fn seeds_have_each_contract_and_nearly_all_an_outage_of_a_storage_node() {
        let plans: Vec<_> = (0..400).map(ClusterPlan::draw).collect();
        for contract in [Contract::Safety, Contract::Availability, Contract::Disaster] {
            let count = plans.iter().filter(|plan| plan.contract == Some(contract)).count();
            assert!(count >= 40, "{count} of 400 seeds have {contract:?}");
        }
        let has_outage = |plan: &&ClusterPlan| {
            let owners = plan.owners_after(plan.changes.len());
            plan.outages.iter().any(|outage| owners.contains(&outage.node))
        };
        let count = plans.iter().filter(has_outage).count();
        assert!(count >= 380, "only {count} of 400 seeds check detection and hinted handoff");
    }

    #[test]
    fn a_dense_plan_has_more_faults() {
        for plan in (0..20).map(ClusterPlan::draw_dense) {
            let before = scenario(plan.seed, Profile::Dense).faults.len();
            assert!(plan.faults.len() > before && plan.check().is_ok(), "seed {}", plan.seed);
        }
    }
}
