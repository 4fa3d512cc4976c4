//! Which kinds of fault were in effect at the same time, and which pairs never were.
//!
//! Many bugs need two things at once. A [`Report`] carries the pairs of its run among its events,
//! as `overlap:ONE:OTHER`. They follow from what happened, not from the plan: a fault whose trigger
//! never came, or that was skipped, overlaps nothing.

use std::collections::{BTreeMap, BTreeSet};

use crate::report::Report;

/// A time in which a fault was in effect, or in which the system did something of interest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    kind: String,
    start_ns: u64,
    end_ns: u64,
}

impl Span {
    /// A span of this `kind`, which has no colon. Both ends are included.
    pub fn new(kind: &str, start_ns: u64, end_ns: u64) -> Self {
        Self { kind: kind.to_owned(), start_ns, end_ns }
    }
}

impl Report {
    /// Notes the pairs of kinds whose `spans` overlap. A sweep lists the pairs that never did.
    pub fn note_overlaps(&mut self, spans: &[Span]) {
        let mut spans: Vec<&Span> = spans.iter().collect();
        spans.sort_by_key(|span| span.start_ns);
        let (mut ends_ns, mut pairs) = (BTreeMap::<&str, u64>::new(), BTreeSet::new());
        for Span { kind, start_ns, end_ns } in spans {
            let kind = kind.as_str();
            let others = ends_ns.iter().filter(|(other, ns)| **other != kind && *ns >= start_ns);
            pairs.extend(others.map(|(other, _)| (kind.min(other), kind.max(other))));
            let last_ns = ends_ns.entry(kind).or_default();
            *last_ns = (*last_ns).max(*end_ns);
        }
        self.events.extend(pairs.into_iter().map(|(a, b)| (format!("overlap:{a}:{b}"), 1)));
    }
}

/// The pair that an event stands for; `None`: it is an ordinary event.
pub(super) fn parse(event: &str) -> Option<(&str, &str)> {
    event.strip_prefix("overlap:")?.split_once(':')
}

/// The kinds that each kind has overlapped in the runs of a sweep.
#[derive(Clone, Debug, Default)]
pub(super) struct Overlaps(BTreeMap<String, BTreeSet<String>>);

impl Overlaps {
    /// No overlaps yet. Other `kinds` count from their first overlap on.
    pub(super) fn expecting(kinds: &[&str]) -> Self {
        Self(kinds.iter().map(|kind| ((*kind).to_owned(), BTreeSet::new())).collect())
    }

    pub(super) fn add(&mut self, report: &Report) {
        for (one, other) in report.events.keys().filter_map(|event| parse(event)) {
            self.0.entry(one.to_owned()).or_default().insert(other.to_owned());
            self.0.entry(other.to_owned()).or_default();
        }
    }

    /// The number of pairs that have overlapped, and of all pairs.
    pub(super) fn counts(&self) -> (usize, usize) {
        let kinds = self.0.len();
        (self.0.values().map(BTreeSet::len).sum(), kinds * kinds.saturating_sub(1) / 2)
    }

    /// The pairs that never overlapped. Each is listed once, under its first name in the alphabet.
    pub(super) fn never(&self) -> BTreeMap<&str, Vec<&str>> {
        let rows = self.0.iter().map(|(kind, met)| {
            let unmet = self.0.keys().filter(|other| *other > kind && !met.contains(*other));
            (kind.as_str(), unmet.map(String::as_str).collect::<Vec<_>>())
        });
        rows.filter(|(_, unmet)| !unmet.is_empty()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Verdict;

    #[test]
    fn only_kinds_that_share_a_moment_overlap() {
        let mut overlaps = Overlaps::expecting(&["crash", "pause", "wipe"]);
        for run in [
            &[("pause", 0, 9), ("pause", 1, 2), ("crash", 9, 12), ("wipe", 13, 14)][..],
            &[("wipe", 5, 6), ("repair", 0, 20)],
        ] {
            let spans: Vec<Span> = run.iter().map(|(k, a, b)| Span::new(k, *a, *b)).collect();
            let mut report = Report::new(Verdict::Ok);
            report.note_overlaps(&spans);
            overlaps.add(&report);
        }
        assert_eq!(overlaps.counts(), (2, 6));
        let never = [("crash", vec!["repair", "wipe"]), ("pause", vec!["repair", "wipe"])];
        assert_eq!(overlaps.never(), BTreeMap::from(never));
    }
}
