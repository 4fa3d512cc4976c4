//! Picks the calls on disks that are tried, if a trial has too many. Messages all stay.

use std::collections::{BTreeMap, BTreeSet};

use super::gaps::Gap;
use crate::dice::Dice;
use crate::machine::Machine;
use crate::output::plain;
use crate::report::steps::{Call, Taken};

/// The most calls that are tried. With a second for each disk that they leave, a search takes some
/// minutes.
const CALLS_MAX: usize = 200;
/// The same for a start. Each of its faults costs the rest of the start, and all tests.
const CALLS_IN_START_MAX: usize = 40;

/// The places of like calls, by their machine and their name.
type Alike<'a> = BTreeMap<(Machine, &'a str), Vec<usize>>;

/// The sample of `steps` that `seed` picks, and what is not in it.
pub(crate) fn of(steps: Vec<Taken>, seed: u64) -> (Vec<Taken>, Option<Gap>) {
    let mut dropped = within_runs(&steps);
    for (is_in_start, most) in [(true, CALLS_IN_START_MAX), (false, CALLS_MAX)] {
        let mut calls = Alike::new();
        for (place, taken) in steps.iter().enumerate() {
            if taken.call.is_some() && taken.is_in_start == is_in_start && !dropped.contains(&place)
            {
                calls.entry((taken.step.machine, &taken.step.name)).or_default().push(place);
            }
        }
        dropped.extend(by_priority(&steps, calls, seed).into_iter().skip(most));
    }
    let (mut kept, mut counts) = (Vec::new(), BTreeMap::<String, u64>::new());
    for (place, taken) in steps.into_iter().enumerate() {
        if dropped.contains(&place) {
            *counts.entry(taken.step.name).or_default() += taken.times;
        } else {
            kept.push(taken);
        }
    }
    let most_common = counts.iter().max_by_key(|(_, count)| **count);
    let gap = most_common.map(|(name, _)| Gap::Sampled {
        step: plain(name.as_bytes()),
        count: counts.values().sum(),
    });
    (kept, gap)
}

/// The places of the writes within long runs. A run has the writes to one file between two other
/// steps of its machine. Its first two, its middle one and its last one stay.
fn within_runs(steps: &[Taken]) -> BTreeSet<usize> {
    let (mut open, mut runs) = (Alike::new(), Vec::new());
    for (place, Taken { step, call, .. }) in steps.iter().enumerate() {
        if matches!(call, Some(Call::Write(_))) {
            open.entry((step.machine, &step.name)).or_default().push(place);
        } else {
            let own = Vec::from_iter(open.keys().filter(|key| key.0 == step.machine).copied());
            runs.extend(own.iter().filter_map(|key| open.remove(key)));
        }
    }
    let mut dropped = BTreeSet::new();
    for run in runs.into_iter().chain(open.into_values()) {
        for (at, place) in run.iter().enumerate() {
            if ![0, 1, run.len() / 2, run.len() - 1].contains(&at) {
                dropped.insert(*place);
            }
        }
    }
    dropped
}

/// The places of `calls`, those that matter most first: the last result of a command, then the
/// first call with each name, then the last, and then the names take turns with random calls.
fn by_priority(steps: &[Taken], calls: Alike<'_>, seed: u64) -> Vec<usize> {
    let (mut rng, mut ranked) = (Dice::new(seed).stream("sample", 0, 0), Vec::new());
    for mut places in calls.into_values() {
        let last = places.len() - 1;
        if last > 0 {
            places.swap(1, last);
            places[2..].sort_by_cached_key(|_| rng.within(0, u32::MAX.into()));
        }
        for (rank, place) in places.into_iter().enumerate() {
            let is_result = steps[place].call == Some(Call::Result) && rank <= 1;
            ranked.push((!is_result, rank, rng.within(0, u32::MAX.into()), place));
        }
    }
    ranked.sort_unstable();
    ranked.into_iter().map(|(.., place)| place).collect()
}
