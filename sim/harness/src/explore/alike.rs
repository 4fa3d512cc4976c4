//! Decides which faults need a run of their own, if several leave the same disk and the same acks.
//!
//! The first one stands for all. If it fails, the first one of each other [`Class`] runs too, so
//! that each class has a plan that shows the failure.

use std::collections::BTreeMap;

use crate::page::sequence::Outcome;
use crate::plan::step::Class;

/// The faults that run or have run, by their states.
#[derive(Default)]
pub(super) struct States(BTreeMap<u64, Vec<Run>>);

struct Run {
    place: usize,
    class: Class,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decision {
    Run,
    /// It depends on a run that has not ended.
    Wait,
    /// The fault at this place stands for it.
    Like(usize),
}

impl States {
    /// What becomes of the fault at `place`. `outcomes` has those of the runs that have ended.
    pub(super) fn decide(
        &mut self,
        place: usize,
        (state, class): (u64, Class),
        outcomes: &[Option<Outcome>],
    ) -> Decision {
        let runs = self.0.entry(state).or_default();
        for (at, run) in runs.iter().enumerate() {
            let has_failed = matches!(outcomes[run.place], Some(Outcome::Failed | Outcome::Known));
            if run.class == class || at == 0 && !has_failed {
                return outcomes[run.place].map_or(Decision::Wait, |_| Decision::Like(run.place));
            }
        }
        runs.push(Run { place, class });
        Decision::Run
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_stands_for_all_classes_and_a_failure_for_its_own() {
        for (first, second) in
            [(Outcome::Passed, Decision::Like(0)), (Outcome::Failed, Decision::Run)]
        {
            let (mut states, mut outcomes) = (States::default(), [None; 4]);
            assert_eq!(states.decide(0, (7, Class::Kill), &outcomes), Decision::Run);
            assert_eq!(states.decide(1, (7, Class::Error), &outcomes), Decision::Wait);
            assert_eq!(states.decide(2, (8, Class::Kill), &outcomes), Decision::Run);
            outcomes[0] = Some(first);
            assert_eq!(states.decide(1, (7, Class::Error), &outcomes), second);
            assert_eq!(states.decide(3, (7, Class::Kill), &outcomes), Decision::Like(0));
        }
    }
}
