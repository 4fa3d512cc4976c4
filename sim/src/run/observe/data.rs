//! Reads the evidence about clocks and damaged data.

use std::collections::BTreeMap;

use starling_world::trace::Trace;

use crate::events::Words;
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::data::{Clock, Data, Notes, Spread};
use crate::plan::Scenario;

/// The kinds of events that [`read`] needs.
pub(super) const KINDS: &[&str] = &[
    "clock_step",
    "clock_drift",
    "fallback_replied",
    "value_renewed",
    "write_minted",
    "sibling_held",
];

pub(super) fn read(plan: &Scenario, trace: &Trace, observed: &mut Observed) {
    let words = Words::new(plan, &observed.history.keys);
    let mut clocks = vec![Clock::default(); plan.nodes.len()];
    let (mut fallback_replies, mut renewals) = (Notes::default(), Notes::default());
    // Both by the words of the key and the dot.
    let (mut mints, mut stored) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    for event in trace.events() {
        // Nodes are the first machines that a run adds. The harness is number 0.
        let number = event.process.machine.number();
        let Some(clock) = number.checked_sub(1).and_then(|at| clocks.get_mut(at as usize)) else {
            continue;
        };
        let note = |notes: &mut Notes| {
            for key in words.sharing.get(&event.a).into_iter().flatten() {
                notes.0.entry((*key, NodeNo(number))).or_default().push(event.at_ns);
            }
        };
        match event.kind {
            "clock_step" => clock.step(event.at_ns, event.a.cast_signed()),
            "clock_drift" => clock.drift(event.at_ns, event.a.cast_signed()),
            "fallback_replied" => note(&mut fallback_replies),
            "value_renewed" => note(&mut renewals),
            "write_minted" => mints.push(((event.a, event.b), event.at_ns)),
            "sibling_held" => {
                stored.entry((event.a, event.b)).or_default().push((NodeNo(number), event.at_ns))
            }
            _ => {}
        }
    }
    // A run has steps only if all its nodes emit the events of this release.
    let has_all_events = !observed.steps.is_empty();
    let mut spread: BTreeMap<_, Vec<Spread>> = BTreeMap::new();
    for (write, minted_ns) in mints.into_iter().filter(|_| has_all_events) {
        let Some(key) = words.own.get(&write.0) else { continue };
        let stored = stored.remove(&write).unwrap_or_default();
        spread.entry(*key).or_default().push(Spread { minted_ns, stored });
    }
    observed.data = Data {
        spread,
        clocks,
        has_room_to_salvage: plan.settings.hint_bytes_max.is_none(),
        fallback_replies: has_all_events.then_some(fallback_replies),
        renewals: has_all_events.then_some(renewals),
    };
}
