//! What the checks of many runs checked and exempted.
//!
//! A [`Report`] carries the counts among its events, as `checked:CHECK` and `exempt:CHECK:REASON`.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::report::Report;

/// The check and the exemption that an event counts; `None`: it is an ordinary event.
pub(super) fn parse(event: &str) -> Option<(&str, Option<&str>)> {
    if let Some(check) = event.strip_prefix("checked:") {
        return Some((check, None));
    }
    let (check, reason) = event.strip_prefix("exempt:")?.rsplit_once(':')?;
    Some((check, Some(reason)))
}

/// The counts of all checks, by their labels.
#[derive(Clone, Debug, Default)]
pub struct Checks(pub BTreeMap<String, Cases>);

/// The cases of one check.
#[derive(Clone, Debug, Default)]
pub struct Cases {
    /// The cases that it checked.
    pub checked: u64,
    /// The exempt cases, by reason.
    exempt: BTreeMap<String, u64>,
    /// The runs that had cases, and checked none of them.
    pub blind_runs: u64,
    /// The runs that checked a case.
    checked_runs: u64,
}

impl Cases {
    pub(super) fn exempt(&self) -> u64 {
        self.exempt.values().sum()
    }

    /// The share of checked cases, rounded down to a tenth: 100 means all.
    pub fn percent(&self) -> f64 {
        (1_000 * self.checked / (self.checked + self.exempt()).max(1)) as f64 / 10.0
    }

    /// The exemptions, the most frequent first.
    pub fn reasons(&self) -> Vec<(&str, u64)> {
        let mut reasons: Vec<_> = self.exempt.iter().map(|(why, n)| (why.as_str(), *n)).collect();
        reasons.sort_by_key(|(_, count)| Reverse(*count));
        reasons
    }

    fn cells(&self) -> String {
        let (checked, exempt) = (self.checked, self.exempt());
        let share =
            if checked + exempt == 0 { "-".to_owned() } else { format!("{:.1} %", self.percent()) };
        format!("{checked:>11} {exempt:>11} {share:>8} {:>8}", self.checked_runs)
    }
}

impl Checks {
    /// Adds the counts of one run.
    pub fn add(&mut self, report: &Report) {
        let mut is_checked: BTreeMap<&str, bool> = BTreeMap::new();
        for (event, count) in &report.events {
            let Some((check, exemption)) = parse(event) else { continue };
            let cases = self.0.entry(check.to_owned()).or_default();
            match exemption {
                None => cases.checked += count,
                Some(reason) => *cases.exempt.entry(reason.to_owned()).or_default() += count,
            }
            *is_checked.entry(check).or_default() |= exemption.is_none();
        }
        for (check, cases) in &mut self.0 {
            cases.blind_runs += u64::from(is_checked.get(check.as_str()) == Some(&false));
            cases.checked_runs += u64::from(is_checked.get(check.as_str()) == Some(&true));
        }
    }

    /// The number of runs in which `check` has checked a case.
    #[doc(hidden)]
    pub fn runs_of(&self, check: &str) -> u64 {
        self.0.get(check).map_or(0, |cases| cases.checked_runs)
    }

    /// A table with the main check of each invariant. No lines if nothing was counted.
    pub(super) fn brief(&self, invariants: &[String]) -> Vec<String> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let width = invariants.iter().map(|name| name.chars().count()).fold(18, usize::max);
        let rows = invariants.iter().map(|name| {
            let cases = self.0.get(name).cloned().unwrap_or_default();
            let reason = cases.reasons().first().map_or("", |(reason, _)| reason);
            format!("  {name:<width$} {}   {reason}", cases.cells()).trim_end().to_owned()
        });
        let head = format!("\n{:<width$}   {HEAD}   most frequent exemption", "invariant");
        std::iter::once(head).chain(rows).collect()
    }

    /// A table of all checks and their exemptions. No lines if nothing was counted.
    pub(super) fn whole(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (label, cases) in &self.0 {
            if lines.is_empty() {
                lines.push(format!("\n{:<46} {HEAD}   runs all exempt", "check"));
            }
            lines.push(format!("  {label:<44} {} {:>17}", cases.cells(), cases.blind_runs));
            let reasons = cases.reasons().into_iter();
            lines.extend(reasons.map(|(reason, count)| format!("      {reason:<52} {count:>11}")));
        }
        lines
    }

    /// The counts, for other programs.
    pub(crate) fn json(&self, invariants: &[String]) -> Value {
        let checks =
            self.0.iter().map(|(label, Cases { checked, exempt, blind_runs, checked_runs })| {
                let invariant = label.split('/').next();
                let point =
                    invariants.iter().position(|name| name == label || Some(&**name) == invariant);
                let point = point.map(|at| at + 1);
                let counts = json!({
                    "point": point,
                    "checked": checked,
                    "exempt": exempt,
                    "runs_all_exempt": blind_runs,
                    "runs_checked": checked_runs,
                });
                (label.as_str(), counts)
            });
        checks.collect()
    }
}

/// The heads of [`Cases::cells`].
const HEAD: &str = "    checked      exempt    share  in runs";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Verdict;

    fn invariants() -> [String; 2] {
        ["lost-write", "availability"].map(str::to_owned)
    }

    /// The counts of runs with so many checked and exempt requests.
    fn availability(runs: &[(u64, u64)]) -> Checks {
        let mut checks = Checks::default();
        for (checked, exempt) in runs {
            let mut report = Report::new(Verdict::Ok);
            let cases = [(None, *checked), (Some("node-down"), *exempt)];
            for (exemption, count) in cases.into_iter().filter(|(_, count)| *count > 0) {
                report.count("availability", exemption, count);
            }
            report.events.insert("read_repair".to_owned(), 3);
            checks.add(&report);
        }
        checks
    }

    #[test]
    fn counts_of_runs_add_up() {
        let expected = json!({ "availability": {
            "point": 2, "checked": 6, "exempt": { "node-down": 4 }, "runs_all_exempt": 1,
            "runs_checked": 1,
        }});
        assert_eq!(availability(&[(6, 1), (0, 3), (0, 0)]).json(&invariants()), expected);
    }

    #[test]
    fn each_invariant_has_a_row_and_no_share_is_rounded_up() {
        let lines = availability(&[(99_999, 1)]).brief(&invariants());
        assert_eq!(lines.len(), 3);
        let words = |at: usize| lines[at].split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(words(1), "lost-write 0 0 - 0");
        assert_eq!(words(2), "availability 99999 1 99.9 % 1 node-down");
    }
}
