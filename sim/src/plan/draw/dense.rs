//! Draws faults that ignore the shape of their plan, so that any two kinds can meet.
//!
//! A *burst* is several faults of different kinds at one moment of the plan. It is short, so most
//! requests of the run are still checked. A *second strike* begins right after a step of a
//! recovery. Plans without faults stay calm.

use super::super::access::Edit;
use super::super::{
    At, Damage, Fault, FaultKind, Kept, Moment, Plan, RingChange, Scenario, Trigger,
};
use super::fault::{draw_fault_kind, draw_times};
use crate::dice::{Dice, Die};
use crate::machine::{Machine, NodeNo};

/// Of a hundred plans with faults, how many get a burst.
const BURST_PERCENT: u64 = 15;
/// Of a hundred plans with faults, how many get second strikes.
const STRIKE_PERCENT: u64 = 30;

/// The faults of a burst begin within this time.
const BURST_MS: u64 = 1_000;
/// The kinds that would be other kinds, or would not apply, if they were short.
const LONG: [&str; 5] =
    ["away", "crash_minority", "long_pause", "rolling_restart", "copied_folder"];

/// The kinds of second strikes.
const STRIKES: [&str; 8] = [
    "crash",
    "crash",
    "power_loss",
    "power_loss",
    "isolate",
    "pause",
    "failing_fsync",
    "failing_writes",
];

impl Scenario {
    /// Adds bursts and second strikes to some plans.
    pub(in crate::plan) fn thicken_some(&mut self) {
        // A dead end, and a stop that `may-stop` allows, are checked only without other faults.
        let is_alone = self.lasting_faults().is_some() || !self.extras.stops.is_empty();
        if !self.faults.is_empty() && !is_alone {
            let dice = Dice::new(self.seed);
            let is_drawn = |at, percent| dice.stream("dense", 0, at).chance(percent);
            self.add(is_drawn(1, BURST_PERCENT), is_drawn(2, STRIKE_PERCENT));
        }
    }

    /// Adds a burst, second strikes, and a ring change during a restore of the cluster.
    pub(crate) fn thicken(&mut self) {
        let join = draw_join(&mut Dice::new(self.seed).stream("join after restore", 0, 0), self);
        self.changes.extend(join);
        self.add(true, true);
    }

    fn add(&mut self, burst: bool, strikes: bool) {
        // The number of faults makes a second call draw others.
        let stream =
            |name, plan: &Plan| Dice::new(plan.seed).stream(name, 0, plan.faults.len() as u64);
        if burst {
            self.add_faults(draw_burst(&mut stream("burst", self), self));
        }
        if strikes {
            self.add_faults(draw_strikes(&mut stream("second strikes", self), self));
        }
    }
}

/// Draws a spare that joins while a restored cluster starts and recovers.
fn draw_join(die: &mut Die, plan: &Plan) -> Option<RingChange> {
    // The operator stops the cluster at about this time.
    const STOPPED_MS: u64 = 25_000;
    let FaultKind::ClusterRestore { nodes } = &plan.faults.first()?.what else { return None };
    let spare = plan.node_numbers().into_iter().find(|node| plan.nodes[node.index()].spare)?;
    let at_ms = STOPPED_MS + die.within(0, nodes.iter().map(|node| node.after_ms).sum());
    let asked = die.sample(&plan.node_numbers(), 1);
    let join = RingChange { at_ms, asked, join: vec![spare], ..RingChange::default() };
    plan.changes.is_empty().then_some(join)
}

/// Draws faults of different kinds around a fault, a ring change or a step of a rotation.
fn draw_burst(die: &mut Die, plan: &Scenario) -> Vec<Fault> {
    let end_ms = plan.length.faults_ms;
    let mut moments = vec![die.within(0, end_ms)];
    for fault in &plan.faults {
        if let At::Ms(at_ms) = fault.at {
            // Recovery begins when a fault ends.
            moments.extend([die.within(at_ms, at_ms + fault.for_ms), at_ms + fault.for_ms]);
        }
    }
    moments.extend(plan.changes.iter().map(|change| change.at_ms));
    let steps = [Edit::AddSecret, Edit::SwapSecrets, Edit::RemoveSecret];
    let edits = steps.map(|edit| plan.extras.access?.edited_ns(NodeNo(1), edit));
    moments.extend(edits.into_iter().flatten().map(|at_ns| at_ns / 1_000_000));
    let from_ms = die.pick(&moments).min(end_ms - 4 * BURST_MS).saturating_sub(BURST_MS / 2);

    let has_zones = plan.nodes.iter().any(|node| node.zone > 1);
    let mut kinds = FaultKind::NAMES.to_vec();
    kinds.retain(|kind| *kind != "cluster_restore" && (has_zones || *kind != "zone_split"));
    let count = die.within(4, 10) as usize;
    let victim = die.pick(&plan.node_numbers());
    let kinds = die.sample(&kinds, count);
    let draw = |kind| {
        let node = if die.chance(50) { victim } else { die.pick(&plan.node_numbers()) };
        let at_ms = from_ms + die.within(0, BURST_MS);
        let for_ms = match kind {
            "copied_folder" => die.within(10_000, 20_000),
            _ if LONG.contains(&kind) => draw_times(die, plan, kind).1,
            _ => die.within(BURST_MS / 2, 3 * BURST_MS),
        };
        let what = draw_any_kind(die, plan, kind, node);
        Fault { id: 0, at: At::Ms(at_ms), for_ms: for_ms.min(end_ms - at_ms), what }
    };
    kinds.into_iter().map(draw).collect()
}

fn draw_any_kind(die: &mut Die, plan: &Plan, kind: &str, node: NodeNo) -> FaultKind {
    match kind {
        "restored_snapshot" => FaultKind::RestoredSnapshot { node },
        "copied_folder" => FaultKind::CopiedFolder { node, apart: die.chance(50) },
        "damaged_file" => FaultKind::DamagedFile {
            node,
            file: die.pick(&[Kept::Log, Kept::Manifest, Kept::Identity]),
            how: die.pick(&[Damage::Rot, Damage::Worn, Damage::Cut, Damage::Gone]),
        },
        _ => draw_fault_kind(die, plan, kind, node),
    }
}

/// Draws faults right after steps of the recoveries that the plan causes. They hit the node that
/// recovers, or any other, which may be helping it.
fn draw_strikes(die: &mut Die, plan: &Plan) -> Vec<Fault> {
    let (nodes, mut steps) = (plan.node_numbers(), Vec::new());
    for fault in &plan.faults {
        let own = recovery_steps(fault.what.name());
        steps.extend(fault.what.nodes().iter().flat_map(|node| own.iter().map(|e| (*e, *node))));
        steps.push((Moment::HINT_DELIVERED, die.pick(&nodes)));
    }
    for node in plan.changes.iter().flat_map(|change| change.join.iter().chain(&change.leave)) {
        steps.extend(Moment::OF_RINGS.map(|event| (event, *node)));
    }
    if steps.is_empty() {
        return Vec::new();
    }
    let count = die.within(1, 3);
    let draw = |_| {
        let (event, at) = die.pick(&steps);
        let (count, after_us) = (die.magnitude(1, 6), die.magnitude(1, 4_000));
        let trigger = Trigger { event, machine: Machine::Node(at), count, after_us };
        let (kind, node) = (die.pick(&STRIKES), if die.chance(70) { at } else { die.pick(&nodes) });
        let what = draw_fault_kind(die, plan, kind, node);
        Fault { id: 0, at: At::On(trigger), for_ms: die.magnitude(10, 2_000), what }
    };
    (0..count).map(draw).collect()
}

/// The events of a node that recovers from a fault of this kind.
fn recovery_steps(kind: &str) -> &'static [Moment] {
    match kind {
        "crash" | "power_loss" | "away" | "crash_minority" | "full_restart" => &[Moment::REPLAYED],
        "damaged_table" => &[Moment::SALVAGED, Moment::VERIFIED],
        "wiped_disk" | "rolled_back_disk" | "restored_snapshot" | "damaged_file"
        | "cluster_restore" => &[Moment::VERIFIED],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dense_plans_join_what_shapes_keep_apart() {
        let has = |plan: &Plan, kind| plan.faults.iter().any(|fault| fault.what.name() == kind);
        let mut met = [0; 4];
        for seed in 0..150 {
            let mut plan = Scenario::draw(seed);
            let before = plan.faults.len();
            plan.thicken();
            assert!(plan.faults.len() > before, "seed {seed} got no fault");
            plan.check().unwrap_or_else(|error| panic!("seed {seed}: {error}"));
            let rotates = plan.extras.access.is_some_and(|access| access.rotate_ms.is_some());
            let strikes = |f: &Fault| matches!(&f.at, At::On(on) if on.event == Moment::SALVAGED);
            let pairs = [
                has(&plan, "cluster_restore") && !plan.changes.is_empty(),
                rotates && (has(&plan, "pause") || has(&plan, "pause_many")),
                has(&plan, "wiped_disk") && has(&plan, "partition"),
                plan.faults.iter().any(strikes),
            ];
            met.iter_mut().zip(pairs).for_each(|(times, is)| *times += u32::from(is));
        }
        assert!(met.iter().all(|times| *times > 0), "{met:?}");
    }
}
