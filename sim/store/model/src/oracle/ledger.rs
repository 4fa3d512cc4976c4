//! What the checks of one run found, checked and exempted.
//!
//! A *case* is one thing that a check is about: a request, a write, a hint. It counts as *checked*
//! if a wrong outcome would have been a violation, whatever its real outcome was. Otherwise it is
//! *exempt*, for one named reason.
//!
//! Exemption `run-ended`: The run was cut short, or ended before the case was due.

use std::collections::BTreeMap;

use super::Invariant;
use crate::evidence::{Concern, KeyIndex, OpId};

/// One check of an invariant.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Check {
    pub invariant: Invariant,
    /// The name. An invariant's main check has the name of the invariant.
    pub name: &'static str,
    /// True: a violation is something that came late or never. False: it is something wrong.
    pub is_liveness: bool,
}

impl Check {
    /// A check that something never happens.
    pub const fn safety(invariant: Invariant, name: &'static str) -> Self {
        Self { invariant, name, is_liveness: false }
    }

    /// A check that something happens in time.
    pub const fn liveness(invariant: Invariant, name: &'static str) -> Self {
        Self { invariant, name, is_liveness: true }
    }

    /// The name in output: `invariant`, or `invariant/check`.
    pub fn label(self) -> String {
        self.finding(String::new()).label().unwrap_or_default()
    }

    /// A finding of this check. Its words do not tell it from others.
    pub fn finding(self, text: String) -> starling_harness::report::Finding {
        let invariant = self.invariant.name();
        let mut finding = starling_harness::report::Finding::new(text);
        finding.invariant = Some(invariant.to_owned());
        finding.check = (invariant != self.name).then(|| self.name.to_owned());
        finding.variant = Some(String::new());
        finding
    }
}

/// A case that has failed its check.
#[derive(Debug)]
pub struct Violation {
    pub check: Check,
    /// The key; `None`: it concerns none.
    pub key: Option<KeyIndex>,
    /// In place of `key`: one that only the harness writes, so that the history lacks it.
    pub harness_key: Option<String>,
    pub concern: Concern,
    /// The operations that prove it, the accused one first.
    pub ops: Vec<OpId>,
    /// One paragraph: what was promised, what happened, and why nothing excuses it.
    pub explanation: String,
    /// The part of the key's history that a reader needs, one operation a line.
    pub story: Vec<String>,
    /// When it has shown, if its operations do not tell.
    pub at_ns: Option<u64>,
}

/// The violations and counts of one run.
#[derive(Debug, Default)]
pub struct Ledger {
    pub violations: Vec<Violation>,
    /// The number of cases, by check and by the reason of their exemption; `None`: checked.
    pub cases: BTreeMap<(Check, Option<&'static str>), u64>,
}

impl Violation {
    /// A violation that concerns no key and no operation.
    pub fn new(check: Check, explanation: String) -> Self {
        Self {
            check,
            key: None,
            harness_key: None,
            concern: Concern::General,
            ops: Vec::new(),
            explanation,
            story: Vec::new(),
            at_ns: None,
        }
    }

    /// Names what it is about beside its key, so that its page follows that.
    pub(crate) const fn concerns(&mut self, concern: Concern) -> &mut Self {
        self.concern = concern;
        self
    }

    /// Names the key that it is about, so that its page follows that key.
    pub(crate) fn about(&mut self, key: impl Into<Option<KeyIndex>>) {
        self.key = key.into();
    }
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

    /// Reports a violation. Its case is [counted](Self::count) separately.
    pub(crate) fn report(&mut self, violation: Violation) {
        self.violations.push(violation);
    }

    /// Reports a violation that concerns no operation, and has shown at this time.
    pub(crate) fn report_at(
        &mut self,
        check: Check,
        at_ns: u64,
        explanation: String,
    ) -> &mut Violation {
        let found = self.report_words(check, explanation);
        found.at_ns = Some(at_ns);
        found
    }

    /// The same for one that shows only when the run has ended.
    pub(crate) fn report_words(&mut self, check: Check, explanation: String) -> &mut Violation {
        self.report(Violation::new(check, explanation));
        self.violations.last_mut().expect("one has just been added")
    }

    /// The number of cases of the check `name` with this exemption; `None`: the checked ones.
    pub fn cases_of(&self, name: &str, exemption: Option<&str>) -> u64 {
        let cases = self.cases.iter();
        cases.filter(|((check, why), _)| check.name == name && *why == exemption).map(|c| c.1).sum()
    }
}
