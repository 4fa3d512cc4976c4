//! What the command line tests: Starling's node, or another server. This is where it meets the
//! simulated world.

use crate::events;
use crate::page::Record;
use crate::plan::{self, Action, FaultKind, Scenario};
use crate::report::{Report, Verdict};
use crate::system::System;

#[cfg(madsim)]
use crate::run::{self, Ended, Keeping};

/// Runs a plan.
#[cfg(madsim)]
type Run = Box<dyn Fn(&Scenario, Keeping) -> Ended + Sync>;

/// What is tested.
pub(super) struct Subject {
    /// What people type to run this program.
    pub(super) command: String,
    /// The faults that a long sweep should have met.
    pub(super) faults: Vec<&'static str>,
    /// The events that a long sweep should have met.
    pub(super) events: Vec<&'static str>,
    /// True for Starling's node.
    is_starling: bool,
    /// True if the floors of the checks apply.
    pub(super) has_floors: bool,
    draw: Box<dyn Fn(u64) -> Scenario>,
    #[cfg(madsim)]
    run: Run,
}

impl Subject {
    /// Starling's node.
    pub(super) fn starling() -> Self {
        Self {
            command: "cargo sim".to_owned(),
            faults: FaultKind::NAMES.to_vec(),
            events: [events::NODE, events::RARE, events::CLIENTS, events::EXTRAS, events::ORACLE]
                .concat(),
            is_starling: true,
            has_floors: true,
            draw: Box::new(Scenario::draw),
            #[cfg(madsim)]
            run: Box::new(run::run_scenario),
        }
    }

    /// Starling's nodes of today's version and of an earlier one, which `before` boots.
    #[cfg(madsim)]
    pub(super) fn mixed(before: run::Boot) -> Self {
        let draw = |seed| {
            let mut plan = plan::draw(seed);
            // The harness asks nodes of today's version alone, and follows changes of the ring so.
            // Nor may n1 restart before it was asked where keys live.
            plan.changes.clear();
            plan.founding = None;
            plan.into()
        };
        Self {
            command: std::env::args().next().unwrap_or_default(),
            events: vec!["earlier_version"],
            has_floors: false,
            draw: Box::new(draw),
            run: Box::new(move |plan, keeping| run::run_mixed(plan, keeping, &before)),
            ..Self::starling()
        }
    }

    /// The servers of `system`.
    pub(super) fn other(system: impl System) -> Self {
        let system = std::sync::Arc::new(system);
        let drawn = std::sync::Arc::clone(&system);
        let program = std::env::args().next().unwrap_or_default();
        Self {
            command: program,
            faults: system.faults(),
            events: Vec::new(),
            is_starling: false,
            has_floors: false,
            draw: Box::new(move |seed| {
                plan::draw_for(seed, drawn.servers(), &drawn.keys(), &drawn.faults()).into()
            }),
            #[cfg(madsim)]
            run: Box::new(move |plan, keeping| run::run_other(plan, keeping, &system)),
        }
    }

    /// The plan of `seed`.
    pub(super) fn draw(&self, seed: u64) -> Scenario {
        (self.draw)(seed)
    }

    /// A report that says why `plan` cannot run here; `None`: it can.
    fn refusal(&self, plan: &Scenario) -> Option<Report> {
        let is_other = plan.operations.iter().any(|op| op.action == Action::Ask);
        let why = if !cfg!(madsim) {
            super::WRONG_BUILD
        } else if is_other == self.is_starling && !plan.operations.is_empty() {
            "this plan is for another server: run it with the program that wrote it"
        } else {
            return None;
        };
        Some(Report::broken(Verdict::Harness, why.to_owned()))
    }
}

/// Runs plans, in a build with the simulated world.
#[cfg(madsim)]
impl Subject {
    /// Runs `plan`.
    pub(super) fn run(&self, plan: &Scenario) -> Report {
        self.run_keeping(plan, Keeping::Nothing).0
    }

    /// Runs `plan`. Returns its trace and what nodes logged, too.
    pub(super) fn run_verbose(&self, plan: &Scenario) -> (Report, Vec<String>) {
        self.run_keeping(plan, Keeping::TraceAndLogs)
    }

    /// Runs `plan`. The report names the mutants that the run came to.
    pub(super) fn run_noting_mutants(&self, plan: &Scenario) -> Report {
        self.run_keeping(plan, Keeping::Mutants).0
    }

    /// Runs `plan`. The report says which events met.
    pub(super) fn run_noting_pairs(&self, plan: &Scenario) -> Report {
        self.run_keeping(plan, Keeping::Pairs).0
    }

    fn run_keeping(&self, plan: &Scenario, keeping: Keeping) -> (Report, Vec<String>) {
        if let Some(refusal) = self.refusal(plan) {
            return (refusal, Vec::new());
        }
        let other = self.draw(plan.seed.wrapping_add(1));
        let run = &self.run;
        let ended = crate::twins::perform(|| run(plan, keeping), || drop(run(&other, keeping)));
        (ended.report, ended.lines)
    }

    /// Runs `plan`, and returns all that is known of the run. A panic is a verdict, and all there
    /// is.
    pub(super) fn record(&self, plan: &Scenario) -> Record {
        if let Some(refusal) = self.refusal(plan) {
            return Record::broken(refusal);
        }
        let mut whole = None;
        let report = crate::sweep::guarded(|| {
            let record = (self.run)(plan, Keeping::Trace).record();
            let report = record.report.clone();
            whole = Some(record);
            report
        });
        match whole {
            Some(record) => Record { report, ..record },
            None => Record::broken(report),
        }
    }
}

/// Says that there is no simulated world in this build.
#[cfg(not(madsim))]
impl Subject {
    pub(super) fn run(&self, plan: &Scenario) -> Report {
        self.refusal(plan).expect("nothing runs in this build")
    }

    pub(super) fn run_verbose(&self, plan: &Scenario) -> (Report, Vec<String>) {
        (self.run(plan), Vec::new())
    }

    pub(super) fn run_noting_mutants(&self, plan: &Scenario) -> Report {
        self.run(plan)
    }

    pub(super) fn run_noting_pairs(&self, plan: &Scenario) -> Report {
        self.run(plan)
    }

    pub(super) fn record(&self, plan: &Scenario) -> Record {
        Record::broken(self.run(plan))
    }
}
