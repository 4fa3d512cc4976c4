//! Assertions that are stated while a run goes on, so that no description lists them.

use std::fmt;

use crate::report::damage::Damage;
use crate::report::{Finding, INVARIANT, REQUIRED, Report};

/// One evaluation of an assertion. A run gets it as an observation.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Stated {
    /// The name of the assertion.
    pub name: String,
    /// What it demands.
    pub demand: Demand,
    /// Its value. `None`: it is only declared.
    pub holds: Option<bool>,
    /// What helps to understand a violation.
    pub details: Box<Finding>,
    /// The cases that it stands for: those checked, and those exempt for a reason. Empty: one case.
    pub cases: Vec<(Option<String>, u32)>,
    /// Of a violation by the files of a command.
    pub damage: Option<Box<Damage>>,
    /// Only a check that knows their format could tell whether the files of a command are valid.
    pub needs_check: bool,
}

/// What an assertion demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Demand {
    /// It is never false.
    NeverFalse,
    /// It is never false, and true in some run of a sweep.
    Always,
    /// It is true in some run of a sweep.
    Sometimes,
}

impl Stated {
    /// An evaluation, or with `None` a declaration.
    pub fn new(
        name: &str,
        demand: Demand,
        holds: Option<bool>,
        details: impl Into<Box<Finding>>,
    ) -> Self {
        let (name, details) = (name.to_owned(), details.into());
        Self { name, demand, holds, details, cases: Vec::new(), damage: None, needs_check: false }
    }

    pub(crate) fn is_violation(&self) -> bool {
        self.demand != Demand::Sometimes && self.holds == Some(false)
    }

    /// Adds it to the counts of a run.
    pub(crate) fn count(&self, report: &mut Report) {
        let Self { name, demand, holds, cases, .. } = self;
        if *demand != Demand::Sometimes {
            report.events.insert(format!("{INVARIANT}{name}"), 1);
            holds.filter(|_| cases.is_empty()).inspect(|_| report.count(name, None, 1));
            for (reason, count) in cases.iter().filter(|(_, count)| *count > 0) {
                report.count(name, reason.as_deref(), (*count).into());
            }
        }
        let event = match demand {
            Demand::NeverFalse => return,
            Demand::Always => format!("a result of: {name}"),
            Demand::Sometimes => format!("sometimes: {name}"),
        };
        report.events.insert(format!("{REQUIRED}{event}"), 1);
        let has_case = !cases.contains(&(None, 0));
        report.events.extend((*holds == Some(true) && has_case).then_some((event, 1)));
    }
}

impl fmt::Debug for Stated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let (None, [(Some(reason), _)]) = (self.holds, &self.cases[..]) {
            return write!(f, "\"{}\" is exempt as `{reason}`", self.name);
        }
        let state =
            self.holds.map_or("is declared", |holds| if holds { "holds" } else { "is false" });
        write!(f, "\"{}\" {state}", self.name)
    }
}
