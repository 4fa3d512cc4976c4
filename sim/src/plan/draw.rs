//! Draws a plan from a seed.
//!
//! This is swarm testing (Groce et al., 2012). A seed has each of the [`FEATURES`] by a draw of its
//! own, so any two can meet, and most seeds lack most. A feature sees only the plan so far.

mod cluster;
mod creations;
mod crossed;
mod extras;
mod fault;
mod odd;
mod open;
mod other;
mod outages;
mod races;
mod renewals;
mod requests;
mod restore;
mod ring;
mod triggers;

use starling_harness::plan as common;

use self::Class::{Faults, Harsh, Phase, Ring, Rough, Setup, Subtle};
use super::{At, EngineSettings, Fault, FaultKind, Plan, Scenario};
use crate::dice::{Dice, Die};
use crate::machine::NodeNo;

pub use self::other::draw_for;
pub(crate) use self::other::scenario_for;

/// When faults end in a drawn plan.
const FAULTS_MS: u64 = 40_000;

/// Sizes that give as many tables as possible.
pub const SMALLEST: EngineSettings = EngineSettings {
    memtable_bytes: 1 << 10,
    table_bytes: 1 << 10,
    block_bytes: 256,
    cache_bytes: 0,
};

/// When a mild plan ends at the earliest. Others end when they have healed.
const MILD_TOTAL_MS: u64 = 60_000;

/// Faults may hold up all changes of the ring. Healing has the time for so many.
const CHANGES_MAX: usize = 4;

/// Which seeds may have a feature.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    /// All.
    Setup,
    /// All, but a mild plan has at most one such feature, and every third has none.
    Ring,
    /// All, and every mild plan has it: a phase after the faults, with checks of its own.
    Phase,
    /// Those that are not calm.
    Rough,
    /// The same, and the seed's load multiplies its chance. A mild plan has one such feature.
    Faults,
    /// The same, but a mild plan has none.
    Harsh,
    /// Those that are neither calm nor mild, whatever their load: other faults would hide its bugs.
    Subtle,
}

struct Feature {
    /// Names its RNG stream.
    name: &'static str,
    percent: u64,
    class: Class,
    /// False if a [`Plan`] cannot hold it, or nodes of earlier releases need not pass it.
    is_basic: bool,
    /// Adds it. If the plan is refused then, the feature is left out.
    add: fn(&mut Scenario, &mut Die),
}

macro_rules! features {
    ($($percent:literal $class:ident $is_basic:literal $file:ident::$add:ident,)*) => {
        &[$(Feature {
            name: stringify!($add),
            percent: $percent,
            class: $class,
            is_basic: $is_basic,
            add: $file::$add,
        }),*]
    };
}

/// In the order in which they are added.
const FEATURES: &[Feature] = features! {
      1 Setup  false cluster::many_nodes,
     30 Setup  true  cluster::datacenters,
      1 Setup  false cluster::large_datacenters,
     35 Setup  true  cluster::proxy,
    100 Setup  true  cluster::settings,
      1 Setup  false cluster::many_partitions,
     20 Setup  true  cluster::read_one_write_all,
    100 Rough  true  cluster::tight_limits,
     10 Rough  true  cluster::no_hints,
     65 Rough  true  cluster::rare_paths,
     20 Ring   true  ring::resize,
     35 Ring   true  ring::joins_and_leaves,
     10 Faults true  ring::removal,
      6 Faults true  ring::lost_majority,
      5 Ring   true  ring::relocation,
      2 Rough  false ring::dead_node_in_open_change,
     15 Ring   false ring::adjustment,
      4 Rough  false ring::full_node_leaves,
     25 Setup  false cluster::slow_wan,
     40 Setup  true  cluster::founding,
    100 Setup  true  requests::clients,
    100 Setup  true  requests::operations,
     10 Setup  true  requests::fresh_keys,
     50 Setup  true  odd::odd_writes,
     15 Setup  true  odd::piles,
     40 Setup  true  renewals::keep_alives,
     60 Setup  true  requests::reads_after,
     14 Faults true  fault::replaced_directory,
     10 Faults true  fault::owner_away,
      6 Faults true  fault::homes_away,
      7 Faults true  fault::damaged_tables,
     30 Faults true  fault::lost_datacenters,
     10 Faults true  fault::burnt_datacenter,
     15 Faults true  fault::wrong_clocks,
      5 Faults true  triggers::torn_writes,
     10 Faults true  triggers::interruptions,
     10 Faults false races::race_collection,
      8 Faults false races::race_hand_over,
      5 Faults false races::interrupt_requests,
     35 Faults false races::race_resize,
     20 Faults false races::interrupt_refill,
     35 Faults true  fault::mix,
      7 Rough  true  restore::cluster_restore,
     12 Setup  false extras::access,
     20 Harsh  false fault::burst,
     25 Harsh  false triggers::second_strikes,
     10 Harsh  false fault::suspends,
     25 Subtle false races::race_return,
     80 Setup  false extras::replacements,
     30 Setup  false extras::autojoin,
     70 Setup  false extras::stops,
     60 Setup  false extras::global_level,
     25 Setup  false creations::creations,
     60 Setup  false extras::registers,
     60 Phase  false extras::crowd,
    100 Setup  false extras::client_options,
     35 Phase  false outages::outages,
     25 Setup  false extras::short_io,
};

/// The loads of seeds, with their weights. A seed with the load 0 is calm.
const LOADS: [(u64, u64); 4] = [(7, 0), (53, 1), (28, 2), (12, 4)];

/// What a plan is drawn for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Profile {
    /// With the combinations that have known failures too.
    Dense,
    Full,
    /// For the floors of checks.
    Mild,
    /// Mild, and with basic features alone.
    Basic,
}

/// The plan of `seed`.
pub fn draw(seed: u64) -> Plan {
    scenario(seed, Profile::Basic).plan
}

pub(super) fn scenario(seed: u64, profile: Profile) -> Scenario {
    let dice = Dice::new(seed);
    let load = dice.stream("load", 0, 0).weighted(&LOADS);
    let mut plan = cluster::empty(seed, load == 0);
    let is_mild = matches!(profile, Profile::Mild | Profile::Basic);
    if is_mild {
        plan.length.total_ms = MILD_TOTAL_MS;
    }
    for feature in FEATURES.iter().filter(|one| one.is_basic || profile != Profile::Basic) {
        let factor = match feature.class {
            Phase if is_mild => 100,
            Ring if is_mild => u64::from(plan.changes.is_empty() && !seed.is_multiple_of(3)),
            Setup | Phase | Ring => 1,
            Rough => load.min(1),
            // A dead end is checked only without other faults.
            _ if plan.lasting_faults().is_some() => 0,
            // The last chance for a seed that is not calm.
            Faults if feature.name == "mix" && plan.faults.is_empty() => 100 * load,
            Faults | Harsh if !is_mild => load,
            Faults if plan.faults.is_empty() => load.min(1),
            Subtle if !is_mild => load.min(1),
            Faults | Harsh | Subtle => 0,
        };
        let mut rng = dice.stream(feature.name, 0, 0);
        if rng.chance(feature.percent * factor) {
            let before = plan.clone();
            (feature.add)(&mut plan, &mut rng);
            let is_held_back = profile != Profile::Dense && open::may_fail(&plan);
            if is_held_back || plan.changes.len() > CHANGES_MAX || plan.check().is_err() {
                plan = before;
            }
        }
    }
    plan.operations.sort_by_key(|op| (op.at_ms, op.id));
    if plan.extras.formed_batches {
        plan.form_batches();
    }
    plan
}

impl Scenario {
    /// The plan of `seed` with all its features, and with a further burst and second strikes.
    pub(crate) fn draw_dense(seed: u64) -> Self {
        let (mut plan, mut rng) =
            (scenario(seed, Profile::Dense), Dice::new(seed).stream("dense", 0, 0));
        fault::burst(&mut plan, &mut rng);
        triggers::second_strikes(&mut plan, &mut rng);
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
    fn add_fault(&mut self, at: At, for_ms: u64, what: FaultKind) {
        // They take the most time to check, and do not matter here.
        let operations = std::mem::take(&mut self.operations);
        let for_ms = match at {
            At::Ms(at_ms) => for_ms.min(self.length.faults_ms.saturating_sub(at_ms)),
            At::On(_) => for_ms,
        };
        let id = self.next_fault_id();
        self.attempt(|plan| plan.faults.push(Fault { id, at, for_ms, what }));
        self.operations = operations;
    }

    /// The same for a suspend, which a [`Plan`] cannot hold.
    fn add_suspend(&mut self, at_ms: u64, for_ms: u64, node: NodeNo) {
        let what = common::FaultKind::Suspend { node };
        let fault =
            common::Fault { id: self.next_fault_id(), at: common::At::Ms(at_ms), for_ms, what };
        self.attempt(|plan| plan.later.push(fault));
    }

    fn next_fault_id(&self) -> u32 {
        let ids = self.faults.iter().map(|one| one.id).chain(self.later.iter().map(|one| one.id));
        ids.max().map_or(0, |id| id + 1)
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
        for plan in (0..400).map(Scenario::draw) {
            let has = |kind| plan.faults.iter().any(|fault| fault.what.name() == kind);
            let pairs = [
                has("cluster_restore") && !plan.changes.is_empty(),
                has("wiped_disk") && has("partition"),
                has("damaged_table") && plan.changes_copies(),
                plan.datacenters() > 1 && plan.changes.iter().any(|one| !one.remove.is_empty()),
                plan.datacenters() > 1 && has("restored_snapshot"),
                plan.faults.is_empty(),
            ];
            met.iter_mut().zip(pairs).for_each(|(times, is)| *times += u32::from(is));
        }
        assert!(met.iter().all(|times| *times > 1), "{met:?}");
    }

    #[test]
    fn a_dense_plan_has_more_faults() {
        for plan in (0..20).map(Scenario::draw_dense) {
            let before = Scenario::draw(plan.seed).faults.len();
            assert!(plan.faults.len() > before && plan.check().is_ok(), "seed {}", plan.seed);
        }
    }
}
