//! Picks the faults that only a new installation can show: in its start, and in the first run of
//! the tests.

use std::collections::{BTreeMap, BTreeSet};

use super::choices::Choice;
use super::coverage::Coverage;
use crate::machine::{Machine, NodeNo};
use crate::plan::step::Step;
use crate::report::steps::Taken;

/// What makes two steps of different runs the same.
type Identity<'a> = (Machine, Option<Machine>, &'a str, bool);

/// Which faults of the first run are wanted.
pub(crate) struct Wanted<'a> {
    /// The faults of the system that has been running.
    pub(crate) warm: &'a Coverage,
    /// The nodes whose first start may have faults.
    pub(crate) nodes: &'a [NodeNo],
    /// The tests write the same data in each run. So only the first one can lose it.
    pub(crate) has_no_new_data: bool,
}

impl Wanted<'_> {
    /// True if the warm-up would hide a lost write, and no first run makes up for that.
    pub(crate) fn hides_losses(&self) -> bool {
        let is_hidden =
            |choice: &Choice| loses_data(choice, self.warm) && !self.allows(&choice.step);
        self.has_no_new_data && self.warm.choices.iter().any(is_hidden)
    }

    /// The part of `first` that is wanted. Each sentence says that it is of the first start.
    pub(crate) fn part_of(&self, first: &Coverage) -> Coverage {
        let steps = BTreeSet::from_iter(self.warm.steps.iter().map(|one| identity(&one.step)));
        let tried = self.warm.choices.iter().map(|one| (identity(&one.step), &one.label));
        let tried = BTreeSet::from_iter(tried);
        let (warm_calls, first_calls) = (calls(self.warm), calls(first));
        // The warm-up makes durable what a start has left unsynced. Its loss does the most harm at
        // the end, when the most depends on it.
        let losses = first.choices.iter().filter(|choice| loses_data(choice, first));
        let last_losses = BTreeMap::from_iter(losses.map(|one| (one.step.machine, one.place)));
        let (mut places, mut choices) = (Vec::new(), Vec::new());
        for choice in &first.choices {
            // Such as the `COMMIT` of a migration.
            let previous = first.steps[choice.place].previous.as_ref();
            let follows_new = previous.is_some_and(|step| !steps.contains(&identity(step)));
            let own = identity(&choice.step);
            let is_new = follows_new
                || !tried.contains(&(own, &choice.label))
                || first_calls.get(&own) > warm_calls.get(&own);
            let is_last = last_losses.get(&choice.step.machine) == Some(&choice.place);
            let is_wanted =
                is_new || (self.has_no_new_data || is_last) && loses_data(choice, first);
            let is_tried = match first.steps[choice.place].is_in_start {
                true => self.nodes.iter().any(|node| choice.step.machine == (*node).into()),
                false => is_wanted && self.allows(&choice.step),
            };
            if !is_tried {
                continue;
            }
            places.push(choice.place);
            places.dedup();
            let (place, sentence) = (places.len() - 1, format!("first_start: {}", choice.sentence));
            choices.push(Choice { place, sentence, ..choice.clone() });
        }
        Coverage::new(places.into_iter().map(|at| first.steps[at].clone()).collect(), choices)
    }

    /// A message belongs to the start of the node that has asked, or else of its server.
    fn allows(&self, step: &Step) -> bool {
        let mut ends = [Some(step.machine), step.to];
        if step.response {
            ends.reverse();
        }
        let owner = ends.into_iter().flatten().find(|end| matches!(end, Machine::Node(_)));
        self.nodes.iter().any(|node| owner == Some((*node).into()))
    }
}

fn loses_data(choice: &Choice, coverage: &Coverage) -> bool {
    let taken = &coverage.steps[choice.place];
    choice.step.keeps.is_some() && (taken.has_unsynced_names || taken.has_unsynced_data)
}

fn identity(step: &Step) -> Identity<'_> {
    (step.machine, step.to, &step.name, step.response)
}

/// How often each call on a disk comes. If it comes more often in a first run, nothing tells which
/// ones are new.
fn calls(coverage: &Coverage) -> BTreeMap<Identity<'_>, u64> {
    let (mut in_start, mut counts) = (BTreeMap::new(), BTreeMap::new());
    for Taken { step, is_in_start, .. } in coverage.steps.iter().filter(|one| one.call.is_some()) {
        if *is_in_start {
            in_start.insert(identity(step), step.count);
        } else {
            counts.insert(identity(step), step.count - in_start.get(&identity(step)).unwrap_or(&0));
        }
    }
    counts
}
