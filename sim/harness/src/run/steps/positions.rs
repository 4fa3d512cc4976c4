//! Tells where each step of a trial stands among the effects of the run.

use std::collections::BTreeMap;

use crate::machine::Machine;
use crate::report::steps::{Effect, Position, Taken};

/// Work that pauses for longer has ended, and the next effect begins another piece of work.
const WORK_PAUSE_NS: u64 = 1_000_000_000;

/// The positions of all `steps` of a run, of which only the effects are known so far.
pub(super) fn of(steps: &[&Taken]) -> Vec<Position> {
    let (mut positions, mut stretch) = (Vec::<Position>::new(), 0);
    let mut transactions = BTreeMap::<usize, u64>::new();
    // The place of each machine's last effect in its present piece of work.
    let mut last_effects = BTreeMap::<Machine, usize>::new();
    for (place, taken) in steps.iter().enumerate() {
        let (step, effect) = (&taken.step, taken.position.effect);
        let mut transaction = None;
        if effect == Effect::Uncommitted {
            transaction = Some(*transactions.entry(taken.connection).or_insert(place as u64));
        } else if step.response {
            transactions.remove(&taken.connection);
        }
        let is_to_client = matches!(step.to, Some(Machine::Client(_)));
        let is_ack = step.response && taken.medium.is_http();
        let ends_stretch = effect.is_change() || is_ack && is_to_client;
        let is_between_effects = false;
        positions.push(Position { effect, stretch, ends_stretch, transaction, is_between_effects });
        stretch += u64::from(ends_stretch);

        if is_ack {
            last_effects.remove(&step.machine);
        } else if effect == Effect::Lasting
            && !step.response
            && let Some(last) = last_effects.insert(step.machine, place)
            && taken.at_ns - steps[last].at_ns < WORK_PAUSE_NS
        {
            for at in (last + 1..=place).filter(|at| actor(steps[*at]) == step.machine) {
                positions[at].is_between_effects = matches!(step.machine, Machine::Node(_));
            }
        }
    }
    positions
}

/// The machine whose work a step belongs to.
fn actor(Taken { step, .. }: &Taken) -> Machine {
    step.to.filter(|_| step.response).unwrap_or(step.machine)
}
