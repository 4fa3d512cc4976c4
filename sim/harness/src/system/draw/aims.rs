//! Draws faults that aim at the steps where bugs are likely: responses, syncs, starts.

use crate::dice::{Dice, Die};
use crate::machine::NodeNo;
use crate::plan::aim::{Aim, Start, Step};
use crate::plan::rows::Fault;
use crate::plan::{self, At, FaultKind, Stage, draw};
use crate::system::describe::Sim;

/// The kinds that can aim, each with its weight and its steps.
const TARGETS: [(u64, Fault, &[Step]); 9] = [
    (6, Fault::PowerLoss, &[Step::Response, Step::Message, Step::Sync, Step::Change]),
    (3, Fault::Crash, &[Step::Response, Step::Message, Step::Change]),
    (1, Fault::FullRestart, &[Step::Response]),
    (1, Fault::Pause, &[Step::Message]),
    (1, Fault::Isolate, &[Step::Message]),
    (6, Fault::FailingFsync, &[Step::Sync]),
    (4, Fault::FailingWrites, &[Step::Write]),
    (2, Fault::DiskFull, &[Step::Write]),
    (2, Fault::FailingReads, &[Step::Read]),
];

/// The kinds of fault of a simulation, each with the nodes that it may hit.
type Kinds = [(&'static str, Vec<NodeNo>)];

/// In most cases, adds a few aimed faults to `faults`. A seed without faults stays calm.
pub(crate) fn add_series(dice: Dice, stage: &Stage, kinds: &Kinds, faults: &mut Vec<plan::Fault>) {
    let mut aims = Aims { rng: dice.stream("aims", 0, 0), stage, kinds, faults };
    if !aims.faults.is_empty() && aims.rng.chance(85) {
        aims.series();
        let mut more = Vec::new();
        if aims.rng.chance(50) {
            Aims { faults: &mut more, ..aims }.series();
        }
        faults.extend(more);
    }
}

/// Adds the faults that `seed` has in the first start of some of the nodes `fresh`.
pub(crate) fn add_at_first_start(
    (sim, seed): (&Sim, u64),
    stage: &Stage,
    kinds: &Kinds,
    fresh: &[NodeNo],
    faults: &mut Vec<plan::Fault>,
) {
    let Some(rng) = at_first_start(sim, seed).filter(|_| !faults.is_empty()) else { return };
    let mut aims = Aims { rng, stage, kinds, faults };
    let count = aims.rng.magnitude(1, 3) as usize;
    for node in aims.rng.sample(fresh, count.min(fresh.len())) {
        aims.kill(node, 0, Some(Start::FirstStart));
    }
}

/// The nodes that `kind` may hit.
pub(crate) fn nodes(stage: &Stage, kinds: &Kinds, kind: Fault) -> Vec<NodeNo> {
    let own = kinds.iter().filter(|(name, _)| *name == kind.name());
    let mut all = stage.node_numbers();
    all.retain(|node| own.clone().any(|(_, nodes)| nodes.contains(node)));
    all
}

/// A few aimed faults of all kinds on `nodes`, for a system that draws its own plans.
#[doc(hidden)]
pub fn aimed_faults(dice: Dice, stage: &Stage, nodes: &[NodeNo]) -> Vec<plan::Fault> {
    let names = TARGETS.iter().map(|row| row.1).chain([Fault::SlowDisk]).map(Fault::name);
    let (kinds, mut faults): (Vec<_>, _) =
        (names.map(|name| (name, nodes.to_vec())).collect(), Vec::new());
    Aims { rng: dice.stream("aims", 0, 0), stage, kinds: &kinds, faults: &mut faults }.series();
    faults
}

/// The RNG of the faults during the first start, if this seed has any.
pub(crate) fn at_first_start(sim: &Sim, seed: u64) -> Option<Die> {
    let mut rng = Dice::new(seed).stream("aims", 1, 0);
    (super::incident::number(sim, seed).is_none() && rng.chance(40)).then_some(rng)
}

struct Aims<'a> {
    rng: Die,
    stage: &'a Stage,
    kinds: &'a Kinds,
    faults: &'a mut Vec<plan::Fault>,
}

impl Aims<'_> {
    /// The nodes that `kind` may hit.
    fn nodes(&self, kind: Fault) -> Vec<NodeNo> {
        nodes(self.stage, self.kinds, kind)
    }

    /// A few faults at any times, and what follows each: a restart after a disk's error, and a
    /// second kill in the recovery after the first.
    fn series(&mut self) {
        let can_occur = |step: &&Step| match step {
            Step::Response => self.stage.clients > 0,
            Step::Message => self.stage.nodes.len() > 1,
            Step::Change | Step::Sync | Step::Write | Step::Read => true,
        };
        let mut targets = Vec::new();
        for (weight, kind, steps) in TARGETS.iter().filter(|row| !self.nodes(row.1).is_empty()) {
            targets.extend(
                steps
                    .iter()
                    .filter(can_occur)
                    .map(|step| (*weight * 12 / steps.len() as u64, (*kind, *step))),
            );
        }
        if targets.is_empty() {
            return;
        }
        // Alone, they meet a system that has run for a while, and that has time to go wrong.
        if self.rng.chance(30) {
            self.faults.clear();
        }
        let (end_ms, is_slow) = (self.stage.length.faults_ms, self.rng.chance(30));
        let again_percent = self.rng.pick(&[0, 30, 90]);
        for _ in 0..self.rng.within(1, 6) {
            let (kind, step) = self.rng.weighted(&targets);
            let (nodes, unsynced) = (self.nodes(kind), self.rng.chance(70));
            let node = self.rng.pick(&nodes);
            // Young files grow, and much happens for the first time.
            let at_ms = if self.rng.chance(20) { 0 } else { self.rng.within(0, end_ms * 9 / 10) };
            let unsynced = unsynced && kind == Fault::PowerLoss || kind == Fault::FailingFsync;
            let pick = (at_ms > 0 && self.rng.chance(70)).then(|| self.rng.within(0, 999));
            let count =
                if pick.is_some() { self.rng.pick(&[1, 1, 1, 2, 3]) } else { self.count(step) };
            let aim = Aim { node, step, pick, count, unsynced, from: None };
            let mut what = draw::kind(&mut self.rng, &nodes, 1, kind.name(), node);
            if let FaultKind::PowerLoss { nodes } = &mut what
                && !nodes.contains(&node)
            {
                nodes.push(node);
            } else if let FaultKind::FailingFsync { count, .. }
            | FaultKind::FailingWrites { count, .. } = &mut what
            {
                // More errors would hit other files, and end the program before it can go wrong.
                *count = 1;
            }
            let is_kill = matches!(kind, Fault::Crash | Fault::PowerLoss | Fault::FullRestart);
            let for_ms = self.rng.magnitude(100, if is_kill { 1_000 } else { 5_000 });
            self.push(at_ms, Some(aim), for_ms, what);
            if is_slow && self.nodes(Fault::SlowDisk).contains(&node) {
                let factor = self.rng.magnitude(10, 1_000) as u32;
                self.push(
                    at_ms.saturating_sub(1_000),
                    None,
                    3_000,
                    FaultKind::SlowDisk { node, factor },
                );
            }
            if is_kill && self.rng.chance(again_percent) {
                self.kill(node, at_ms, Some(Start::Restart));
            } else if !kind.row().usual && self.rng.chance(50) {
                let later_ms = self.rng.within(at_ms.midpoint(end_ms), end_ms - 1);
                self.kill(node, later_ms, None);
            }
        }
    }

    /// Kills `node` or cuts its power, if it may be: at `at_ms`, or at a step `from` a start on.
    fn kill(&mut self, node: NodeNo, at_ms: u64, from: Option<Start>) {
        let mut kinds = vec![FaultKind::Crash { node }, FaultKind::PowerLoss { nodes: vec![node] }];
        kinds.retain(|kind| self.nodes(kind.kind()).contains(&node));
        if !kinds.is_empty() {
            let most = self.rng.pick(&[10, 30, 30, 100]);
            let (step, count) = (Step::Change, self.rng.within(1, most));
            let aim = from.map(|_| Aim { node, step, pick: None, count, unsynced: false, from });
            let (for_ms, what) = (self.rng.magnitude(100, 1_000), self.rng.pick(&kinds));
            self.push(at_ms, aim, for_ms, what);
        }
    }

    /// No plan knows how many kinds of step a program has.
    fn count(&mut self, step: Step) -> u64 {
        let most = self.rng.pick(&[3, 8, 16]);
        self.rng.within(1, if step == Step::Change { 3 * most } else { most })
    }

    fn push(&mut self, at_ms: u64, aim: Option<Aim>, for_ms: u64, what: FaultKind) {
        let id = self.faults.len() as u32;
        self.faults.push(plan::Fault { aim, ..plan::Fault::new(id, At::Ms(at_ms), for_ms, what) });
    }
}
