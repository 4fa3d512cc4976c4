//! Where a failing run and one that passes part: the first event of a node that differs.
//!
//! Every random draw has a stream of its own. So two runs whose plans differ in one fault are the
//! same until that fault begins. What the nodes did right after it is often near the bug.

use serde::Serialize;

use super::story::{Event, Story, Timeline, Told};

/// The events that are shown before the first difference, and from it on.
const BEFORE: usize = 4;
const AFTER: usize = 9;

/// The events around the first difference.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Difference {
    /// What was compared.
    pub(super) of: String,
    pub(super) failing: Vec<Line>,
    pub(super) passing: Vec<Line>,
}

/// One event of one of the runs.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub(super) struct Line {
    #[serde(rename = "t")]
    pub(super) at_ns: u64,
    pub(super) who: String,
    pub(super) text: String,
    /// True if both runs have it.
    pub(super) same: bool,
}

/// The first differences: of the key's events, if there is a key, and of all events of nodes.
pub(super) fn differences(failing: &Story, passing: &Story) -> Vec<Difference> {
    let both = [&failing.timeline, &passing.timeline];
    let of_key = failing.key.as_ref().and_then(|key| {
        compare(both, format!("events of key {key}"), |event| both[0].marks.contains(&event.a))
    });
    of_key.into_iter().chain(compare(both, "all events of nodes".to_owned(), |_| true)).collect()
}

fn compare(
    both: [&Timeline; 2],
    of: String,
    chosen: impl Fn(&Event) -> bool,
) -> Option<Difference> {
    let [one, other] = both.map(|timeline| {
        let is_chosen = |told: &&Told| told.is_compared && chosen(&told.event);
        let mut events: Vec<&Told> = timeline.events.iter().filter(is_chosen).collect();
        // Machines that do something at the same moment have no order.
        events.sort_by_key(|told| (told.event.at_ns, told.event.machine));
        events
    });
    let bare = |events: &[&Told]| events.iter().map(|told| told.event.clone()).collect::<Vec<_>>();
    let at = first_difference(&bare(&one), &bare(&other))?;
    let lines = |events: &[&Told]| {
        let from = at.saturating_sub(BEFORE);
        let shown = events.iter().enumerate().skip(from).take(at - from + AFTER);
        let line = |(place, told): (usize, &&Told)| Line {
            at_ns: told.event.at_ns,
            who: both[0].machine(told.event.machine),
            text: told.words.clone(),
            same: place < at,
        };
        shown.map(line).collect()
    };
    Some(Difference { of, failing: lines(&one), passing: lines(&other) })
}

/// The place of the first event that differs, but for its time. `None`: there is none.
fn first_difference(one: &[Event], other: &[Event]) -> Option<usize> {
    let what = |event: &Event| (event.machine, event.kind.clone(), event.a, event.b);
    let same = one.iter().zip(other).take_while(|(one, other)| what(one) == what(other)).count();
    (same < one.len().max(other.len())).then_some(same)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(at_ns: u64, kind: &str, b: u64) -> Event {
        Event { at_ns, machine: 1, kind: kind.to_owned(), a: 7, b }
    }

    #[test]
    fn times_alone_are_no_difference() {
        let one = [event(1, "copy_kept", 0), event(2, "hint_stored", 3)];
        let late = [event(5, "copy_kept", 0), event(9, "hint_stored", 3)];
        assert_eq!(first_difference(&one, &late), None);
    }

    #[test]
    fn the_first_other_number_or_a_missing_event_is_a_difference() {
        let one = [event(1, "copy_kept", 0), event(2, "hint_stored", 3)];
        let other = [event(1, "copy_kept", 0), event(2, "hint_stored", 4)];
        assert_eq!(first_difference(&one, &other), Some(1));
        assert_eq!(first_difference(&one, &one[..1]), Some(1));
        assert_eq!(first_difference(&[], &one), Some(0));
    }
}
