//! What the faults have done so far, and which of them could not apply.
//!
//! Faults compose, so a fault with several steps cannot assume the state in which it finds a node.
//! It asks for the effects so far, and is skipped if its next step makes no sense any more.

use std::collections::BTreeSet;

use starling_events::world;
use starling_world::trace;

use super::Faults;
use crate::effect::{Disturbance, Effect};
use crate::report::{Report, SKIPPED};
use crate::run::cluster::Death;
use crate::summary::overlaps::Span;
use crate::sync::lock;

/// The faults that have ended or were skipped, by their places in the plan.
#[derive(Default)]
pub(super) struct Record {
    /// Each with its start and end.
    pub(super) ended: Vec<(usize, u64, u64)>,
    skipped: BTreeSet<usize>,
}

impl Faults {
    /// The effects of all faults until now. Those that go on end now.
    pub fn effects_so_far(&self) -> Vec<Disturbance> {
        let (state, end_ns) = (lock(&self.state), starling_world::now());
        let active = state.active.iter().flat_map(|(place, start_ns)| {
            let effects = self.effects_of(*place).into_iter();
            effects.map(|fault| Disturbance { fault, start_ns: *start_ns, end_ns })
        });
        let held = state.held.iter().map(|(&(_, node), &(start_ns, death))| {
            let what = if death == Death::Power { Effect::PowerLoss } else { Effect::Down };
            Disturbance { fault: what.on(node), start_ns, end_ns }
        });
        state.log.iter().copied().chain(active).chain(held).collect()
    }

    /// Notes that the fault at `place` could not do what it is for. The report counts that.
    pub fn skip(&self, place: usize) {
        if place < super::FIRST_SCRIPTED && lock(&self.state).record.skipped.insert(place) {
            trace::add(world::FaultSkipped { fault: world::FaultId(self.entry(place).id) }.pack());
        }
    }

    /// Counts the skipped faults in `report`. Returns the times of the others.
    pub(in crate::run) fn report_to(&self, report: &mut Report) -> Vec<Span> {
        let Record { ended, skipped } = &lock(&self.state).record;
        let name = |place: &usize| self.entry(*place).name();
        for place in skipped {
            *report.events.entry(format!("{SKIPPED}{}", name(place))).or_default() += 1;
        }
        let applied = ended.iter().filter(|(place, ..)| !skipped.contains(place));
        applied
            .map(|(place, start_ns, end_ns)| Span::new(name(place), *start_ns, *end_ns))
            .collect()
    }
}
