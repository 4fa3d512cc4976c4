//! Draws the faults of a seed: a single [incident](super::incident), or a mix of many.
//!
//! A mix leaves out some roles and some families of fault (swarm testing), since one fault can hide
//! the effect of another. A long run is cut into rounds, each with faults of its own.

use super::aims;
use super::limits::Limits;
use super::script::Script;
use crate::dice::{Dice, Die};
use crate::machine::NodeNo;
use crate::plan::draw::{self, Needs, shuffled};
use crate::plan::rows::Fault;
use crate::plan::{self, At, FaultKind, Plan as _, Stage};
use crate::system::describe::faults::DEPLOYS;
use crate::system::describe::{LENGTH, Sim};

pub(crate) const KILLS: &[Fault] = &[
    Fault::Crash,
    Fault::PowerLoss,
    Fault::Away,
    Fault::CrashMinority,
    Fault::FullRestart,
    Fault::NewAddress,
];
/// The length of a fault up to which the usual time for recovery is enough.
pub(crate) const USUAL_MS_MAX: u64 = 25_000;
const LONG_MS_MAX: u64 = 900_000;

/// What the faults of one seed are drawn for.
pub(crate) struct Mix<'a> {
    pub(crate) sim: &'a Sim,
    pub(crate) dice: Dice,
    pub(crate) stage: Stage,
    /// The nodes of each role.
    pub(crate) roles: Vec<Vec<NodeNo>>,
    kinds: Vec<(&'static str, Vec<NodeNo>)>,
}

/// The faults of `seed`, for the machines of `script`.
pub(crate) fn faults(sim: &Sim, script: &Script, seed: u64) -> Vec<plan::Fault> {
    let mix = Mix {
        sim,
        dice: Dice::new(seed),
        stage: script.stage(),
        roles: sim.roles.iter().map(|role| script.nodes_of(Some(&role.name))).collect(),
        kinds: sim.faults.kinds().map(|(name, role)| (name, script.nodes_of(role))).collect(),
    };
    let (mut faults, limits) =
        (mix.incident(seed).unwrap_or_else(|| mix.many(seed)), Limits::of(sim, script));
    for (id, fault) in (0..).zip(&mut faults) {
        fault.id = id;
        mix.order_deploy(&mut mix.dice.stream("deploy", 0, id.into()), &mut fault.what);
        limits.trim(&mut fault.what);
    }
    if sim.has_substitutes {
        mix.add_substitutes(&mut faults);
    }
    faults
}

/// The longest fault that fits into `room_ms`. Retries back off for about as long as a fault has
/// lasted, so the room also holds what a long one adds to that.
pub(crate) fn longest_ms(room_ms: u64) -> u64 {
    room_ms.min(room_ms.midpoint(USUAL_MS_MAX)).min(LONG_MS_MAX)
}

/// The length that a kind promises.
pub(crate) fn least_ms(kind: Fault) -> u64 {
    let long = [
        Fault::Away,
        Fault::CrashMinority,
        Fault::LongPause,
        Fault::WrongDate,
        Fault::RolledBackDisk,
    ];
    if long.contains(&kind) { 13_000 } else { 1 }
}

impl Mix<'_> {
    /// The nodes that `kind` may hit.
    pub(crate) fn nodes(&self, kind: Fault) -> Vec<NodeNo> {
        aims::nodes(&self.stage, &self.kinds, kind)
    }

    fn many(&self, seed: u64) -> Vec<plan::Fault> {
        let mut rng = self.dice.stream("mix", 0, 0);
        let (kinds, end_ms) = (self.chosen(&mut rng), self.stage.length.faults_ms);
        let rounds = rng.within(1, (end_ms / LENGTH.as_millis() as u64).max(1));
        let (mut stage, mut all) = (self.stage.clone(), Vec::new());
        stage.length.faults_ms /= rounds;
        let (short_percent, long_percent) = (rng.pick(&[0, 0, 20]), rng.pick(&[0, 3, 15]));
        for round in 0..rounds {
            let dice = if round == 0 { self.dice } else { Dice::new(rng.within(0, u64::MAX)) };
            let mut faults = draw::faults(dice, &stage, &kinds);
            aims::add_series(dice, &stage, &kinds, &mut faults);
            // Triggers count their events from the start.
            faults.retain(|fault| round == 0 || matches!(fault.at, At::Ms(_)));
            for plan::Fault { at, aim, for_ms, what, .. } in &mut faults {
                let At::Ms(at_ms) = at else { continue };
                *at_ms += round * stage.length.faults_ms;
                let most_ms = longest_ms(end_ms - *at_ms);
                if aim.is_none() && least_ms(what.kind()) == 1 && rng.chance(short_percent) {
                    *for_ms = rng.magnitude(1, 100);
                } else if aim.is_none() && most_ms > 2 * USUAL_MS_MAX && rng.chance(long_percent) {
                    *for_ms = rng.magnitude(USUAL_MS_MAX, most_ms);
                }
            }
            all.extend(faults);
        }
        let fresh =
            self.sim.roles.iter().zip(&self.roles).filter(|(role, _)| !role.spares_first_start);
        let fresh = Vec::from_iter(fresh.flat_map(|(_, nodes)| nodes.clone()));
        aims::add_at_first_start((self.sim, seed), &self.stage, &self.kinds, &fresh, &mut all);
        all
    }

    /// The kinds and nodes that this seed does not leave out.
    fn chosen(&self, rng: &mut Die) -> Vec<(&'static str, Vec<NodeNo>)> {
        let family = |name: &str| {
            Fault::called(name).map(|kind| {
                (KILLS.contains(&kind), DEPLOYS.contains(&kind), kind.row().needs == Needs::Node)
            })
        };
        let (mut kinds, mut roles) = (self.kinds.clone(), self.roles.clone());
        roles.retain(|own| kinds.iter().any(|(_, nodes)| nodes.contains(&own[0])));
        let hit = some(rng, &roles, 70).concat();
        kinds.iter_mut().for_each(|(_, nodes)| nodes.retain(|node| hit.contains(node)));
        kinds.retain(|(_, nodes)| !nodes.is_empty());
        let mut families = Vec::from_iter(kinds.iter().map(|(name, _)| family(name)));
        families.sort_unstable();
        families.dedup();
        let families = some(rng, &families, 20);
        kinds.retain(|(name, _)| families.contains(&family(name)));
        kinds
    }

    /// A restart has the replicas of one role. A release has all roles with a next version, in any
    /// order, and a rollback may come before all have had their turn.
    fn order_deploy(&self, rng: &mut Die, what: &mut FaultKind) {
        let kind = what.kind();
        if let FaultKind::RollingRestart { nodes, .. } = what {
            let one = rng.pick(nodes);
            nodes.retain(|node| {
                self.roles.iter().any(|own| own.contains(node) && own.contains(&one))
            });
        } else if let FaultKind::Upgrade { nodes, .. } | FaultKind::Rollback { nodes, .. } = what {
            let order = shuffled(rng, &self.nodes(kind));
            let rank = |node: &NodeNo| {
                let own = self.roles.iter().find(|own| own.contains(node))?;
                order.iter().position(|first| *first == own[0])
            };
            nodes.clone_from(&order);
            nodes.sort_by_cached_key(rank);
            if kind == Fault::Rollback && rng.chance(50) {
                nodes.truncate(1 + rng.index(order.len()));
            }
        }
    }
}

/// `all`, or with this probability a part of it, which is not empty.
fn some<T: Clone>(rng: &mut Die, all: &[T], percent: u64) -> Vec<T> {
    if all.len() < 2 || !rng.chance(percent) {
        return all.to_vec();
    }
    let count = rng.magnitude(1, all.len() as u64 - 1);
    rng.sample(all, count as usize)
}
