//! What the checks of one run found, checked and exempted.
//!
//! A *case* is one thing that a check is about: a request, a write, a hint. It counts as *checked*
//! if a wrong outcome would have been a violation, whatever its real outcome was. Otherwise it is
//! *exempt*, for one named reason.
//!
//! Exemption `run-ended`: The run was cut short, or ended before the case was due.

use std::collections::BTreeMap;

use super::Violation;

/// One check of an invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Check {
    /// The number of the invariant.
    pub(crate) point: u8,
    /// The name. An invariant's main check has the name of the invariant.
    pub(crate) name: &'static str,
    /// True: a violation is something that came late or never. False: it is something wrong.
    pub(crate) is_liveness: bool,
}

impl Check {
    /// A check that something never happens.
    pub(crate) const fn safety(point: u8, name: &'static str) -> Self {
        Self { point, name, is_liveness: false }
    }

    /// A check that something happens in time.
    pub(crate) const fn liveness(point: u8, name: &'static str) -> Self {
        Self { point, name, is_liveness: true }
    }

    /// The name in output: `invariant`, or `invariant/check`.
    #[cfg(madsim)]
    pub(crate) fn label(self) -> String {
        let invariant = super::name(self.point);
        if invariant == self.name {
            invariant.to_owned()
        } else {
            format!("{invariant}/{}", self.name)
        }
    }
}

/// The violations and counts of one run.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    /// The violations, each with the check that found it.
    pub(crate) violations: Vec<(Check, Violation)>,
    /// The number of cases, by check and by the reason of their exemption; `None`: checked.
    pub(crate) cases: BTreeMap<(Check, Option<&'static str>), u64>,
    /// The checked cases that missed the time of the manual, and were within the plan's grace.
    pub(crate) late: BTreeMap<Check, u64>,
}

impl Ledger {
    /// Counts one case: as checked, or as exempt for a reason. Returns true if it is checked.
    pub(crate) fn count(&mut self, check: Check, exemption: Option<&'static str>) -> bool {
        self.count_many(check, exemption, 1);
        exemption.is_none()
    }

    /// Counts several cases alike.
    pub(crate) fn count_many(&mut self, check: Check, exemption: Option<&'static str>, cases: u64) {
        if cases > 0 {
            *self.cases.entry((check, exemption)).or_default() += cases;
        }
    }

    /// Notes that a checked case was late.
    pub(crate) fn count_late(&mut self, check: Check) {
        *self.late.entry(check).or_default() += 1;
    }

    /// Reports a violation. Its case is [counted](Self::count) separately.
    pub(crate) fn report(&mut self, check: Check, violation: Violation) {
        self.violations.push((check, violation));
    }

    /// The number of cases of the check `name` with this exemption; `None`: the checked ones.
    #[cfg(test)]
    pub(crate) fn cases_of(&self, name: &str, exemption: Option<&str>) -> u64 {
        let cases = self.cases.iter();
        cases.filter(|((check, why), _)| check.name == name && *why == exemption).map(|c| c.1).sum()
    }
}
