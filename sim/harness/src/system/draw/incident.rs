//! Draws the faults of a seed with a single *incident*: one kind of fault on one role.
//!
//! Many bugs leave a process stuck, and the next restart heals it. They show only if nothing else
//! happens. Neighbouring seeds take the roles and the classes of incident in turns (stratified
//! sampling), so that a short sweep has them all.

use super::mix::{KILLS, Mix, USUAL_MS_MAX, least_ms, longest_ms};
use crate::dice::{Dice, Die};
use crate::machine::NodeNo;
use crate::plan::draw::{self, Needs, Size};
use crate::plan::rows::Fault;
use crate::plan::{self, At, FaultKind, Stage};
use crate::system::describe::Sim;
use crate::system::describe::faults::DEPLOYS;

/// The kinds with which a role falls silent, and keeps its connections.
const SILENCES: &[Fault] = &[
    Fault::Isolate,
    Fault::Partition,
    Fault::OneWay,
    Fault::Pause,
    Fault::PauseMany,
    Fault::IdleDrop,
    Fault::StalledConnection,
];
/// Clients go on for this long after an incident.
const AFTER_MS: u64 = 5_000;
/// A long incident meets a system that has run for this long, if there is room.
const WARM_MS: u64 = 10_000;

/// The nodes of a role, and the kinds of which they get one.
type Turn<'a> = (&'a [NodeNo], Vec<Fault>);

/// Counts the seeds with an incident. `None`: this is another one. They are two of five, or one if
/// there is only one role to take turns.
pub(crate) fn number(sim: &Sim, seed: u64) -> Option<u64> {
    let own: &[u64] = if sim.roles.len() > 1 { &[2, 4] } else { &[2] };
    Some(seed / 5 * own.len() as u64 + own.iter().position(|rest| seed % 5 == *rest)? as u64)
}

/// The length of a run that makes room for an incident of minutes. `None`: it has the usual one.
pub(crate) fn stretched_ms(sim: &Sim, seed: u64) -> Option<u64> {
    let mut rng = Dice::new(seed).stream("incident", 1, 0);
    let may = sim.length.is_none() && number(sim, seed).is_some() && !sim.faults.names().is_empty();
    (may && rng.chance(18)).then(|| rng.within(90, 240) * 1_000)
}

impl Mix<'_> {
    /// `None`: this seed has no single incident.
    pub(crate) fn incident(&self, seed: u64) -> Option<Vec<plan::Fault>> {
        let (number, mut turns) = match number(self.sim, seed) {
            Some(number) => (number, self.possible(self.turns())),
            None if seed.is_multiple_of(5) => (seed / 5, self.favorites()),
            None => return None,
        };
        let size = Size::of(&self.stage);
        let (nodes, mut kinds) =
            turns.swap_remove(number.checked_rem(turns.len() as u64)? as usize);
        let mut rng = self.dice.stream("incident", 0, 0);
        if kinds.iter().any(|kind| SILENCES.contains(kind)) && rng.chance(70) {
            kinds.retain(|kind| SILENCES.contains(kind));
        }
        let names = size.kinds_for(rng.pick(&kinds).name()).ok()?;
        let kind = Fault::called(if rng.chance(70) { names[0] } else { rng.pick(&names) })?;
        let times = self.times(&mut rng, kind, self.stage.length.faults_ms > self.sim.usual_ms());
        let fault = |(at_ms, for_ms)| {
            let what = on_role(&self.stage, &mut rng, kind, nodes, for_ms);
            plan::Fault::new(0, At::Ms(at_ms), for_ms, what)
        };
        Some(times.into_iter().map(fault).collect())
    }

    /// For each role: an outage, a deploy, and any other fault.
    fn turns(&self) -> Vec<Turn<'_>> {
        let mut others = Fault::ALL.to_vec();
        others.retain(|kind| !KILLS.contains(kind) && !DEPLOYS.contains(kind));
        let classes = [KILLS.to_vec(), DEPLOYS.to_vec(), others];
        self.roles
            .iter()
            .flat_map(|nodes| classes.clone().map(|kinds| (&nodes[..], kinds)))
            .collect()
    }

    /// What gets one more seed of five: the deploys that a simulation has asked to test, or else
    /// the loss of a dependency, which tests all roles that use it.
    fn favorites(&self) -> Vec<Turn<'_>> {
        let (mut deploys, mut losses) = (Vec::new(), Vec::new());
        for (role, nodes) in self.sim.roles.iter().zip(&self.roles) {
            let kinds = DEPLOYS
                .iter()
                .filter(|kind| role.has_zero_downtime || **kind != Fault::RollingRestart);
            deploys.extend(kinds.map(|kind| (&nodes[..], vec![*kind])));
            if role.is_dependency {
                losses.extend([KILLS, SILENCES].map(|kinds| (&nodes[..], kinds.to_vec())));
            }
        }
        let deploys = self.possible(deploys);
        if deploys.is_empty() { self.possible(losses) } else { deploys }
    }

    fn possible<'a>(&self, mut turns: Vec<Turn<'a>>) -> Vec<Turn<'a>> {
        let size = Size::of(&self.stage);
        for (nodes, kinds) in &mut turns {
            kinds.retain(|kind| {
                self.nodes(*kind).contains(&nodes[0]) && size.kinds_for(kind.name()).is_ok()
            });
        }
        turns.retain(|(_, kinds)| !kinds.is_empty());
        turns
    }

    /// When it begins, and how long it lasts. A short one may come several times.
    fn times(&self, rng: &mut Die, kind: Fault, is_stretched: bool) -> Vec<(u64, u64)> {
        let end_ms = self.stage.length.faults_ms - AFTER_MS;
        if DEPLOYS.contains(&kind) || !is_stretched && least_ms(kind) == 1 && rng.chance(25) {
            let count = if kind == Fault::Upgrade { 1 } else { rng.pick(&[1, 1, 3, 5]) };
            let each_ms = end_ms / count;
            let one = |turn| {
                (
                    turn * each_ms + rng.within(500, each_ms / 2),
                    rng.magnitude(50, 5_000.min(each_ms / 2)),
                )
            };
            return (0..count).map(one).collect();
        }
        let latest_ms = (self.sim.usual_ms() / 3).min(end_ms - least_ms(kind));
        let at_ms = rng.within(if latest_ms > WARM_MS { WARM_MS } else { 1_000 }, latest_ms);
        let most_ms = longest_ms(end_ms - at_ms);
        let for_ms = match most_ms > 2 * USUAL_MS_MAX {
            _ if is_stretched => most_ms,
            true => rng.magnitude(8_000, most_ms),
            false => rng.within(8_000, most_ms),
        };
        vec![(at_ms, for_ms.max(least_ms(kind)))]
    }
}

/// A fault of this `kind` on one of `nodes`, or on all of them, that lasts so long.
pub(crate) fn on_role(
    stage: &Stage,
    rng: &mut Die,
    kind: Fault,
    nodes: &[NodeNo],
    for_ms: u64,
) -> FaultKind {
    let (all, node) = (stage.node_numbers(), rng.pick(nodes));
    let among = if kind.row().needs == Needs::Node { nodes } else { &all };
    let mut what = draw::kind(rng, among, Size::of(stage).zones, kind.name(), node);
    if let FaultKind::FullRestart { order, pause_ms } = &mut what {
        *pause_ms = for_ms / order.len() as u64;
    } else if let FaultKind::Partition { side } = &mut what
        && nodes != all
    {
        *side = if rng.chance(50) { nodes.to_vec() } else { vec![node] };
    }
    what
}
