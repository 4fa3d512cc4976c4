//! [`Sim`]: a system that is described by its roles, its clients, and what must hold.
//!
//! ```text
//! describe ──Sim──> draw ──Script──> run ──Checked──> explain
//! ```
//!
//! Each of these modules uses only those before it. This file joins them to a [`Subject`].

pub(crate) mod describe;
pub(crate) mod draw;
#[cfg(madsim)]
mod explain;
#[cfg(madsim)]
pub(crate) mod run;

#[cfg(madsim)]
use std::time::Duration;

use self::describe::assertion::Assertion;
use self::describe::{PROGRESS, Sim, downtime, role};
use self::draw::races;
use self::draw::script::Script;
#[cfg(madsim)]
use self::explain::masks::Mask as _;
use crate::catalog::Catalog;
use crate::page::{Replay, Story};
use crate::plan::PlanError;
#[cfg(madsim)]
use crate::plan::aim;
use crate::report::Report;
#[cfg(madsim)]
use crate::run::Course;
#[cfg(madsim)]
use crate::subject::{Branching, NextPlan};
use crate::subject::{Keeping, NoFlags, Subject};
use crate::summary::Summary;
use crate::summary::tolerated::KnownFailure;

impl Sim {
    /// The kinds of fault from which seeds draw.
    fn drawn_faults(&self) -> Vec<&'static str> {
        if self.draws_faults() { self.faults.names() } else { Vec::new() }
    }

    /// Runs `seed` without its faults, and returns what its script has done and noted.
    #[cfg(madsim)]
    pub(crate) fn transcript(&self, seed: u64) -> String {
        let plan = Script { faults: Vec::new(), testing: None, ..self.draw(seed) };
        let checked = run::run(self, &plan, Keeping::Nothing, None);
        let observations = checked.run.trace.observations().iter();
        let lines = observations.filter(|seen| seen.value.is::<run::director::Line>());
        lines.flat_map(|seen| [&seen.text, "\n"]).collect()
    }
}

impl Subject for Sim {
    type Plan = Script;
    type Flags = NoFlags;

    fn catalog(&self) -> Catalog {
        let size = draw::largest(self);
        let drawn = self.drawn_faults().into_iter().filter_map(|name| size.kinds_for(name).ok());
        Catalog {
            invariants: self.invariants(),
            faults: drawn.flatten().collect(),
            required: self.sometimes.iter().map(Assertion::event).collect(),
            lists: vec!["last_operations", "scripts"],
            mutants: self.mutants.clone(),
            ..Catalog::default()
        }
    }

    fn impossible_faults(&self) -> Vec<String> {
        let size = draw::largest(self);
        let lack = |name| Some(format!("{name} needs {}", size.kinds_for(name).err()?));
        self.drawn_faults().into_iter().filter_map(lack).collect()
    }

    fn draw(&self, seed: u64) -> Script {
        let trunk = self.branching().and_then(|own| own.trunk_of(seed, self.seeds_per_start));
        draw::script(self, trunk.unwrap_or(seed), seed)
    }

    fn read(&self, text: &str) -> Result<Script, PlanError> {
        Script::read(self, text)
    }

    fn run(&self, plan: &Script, keeping: Keeping) -> (Report, Vec<String>) {
        let Replay { report, lines, .. } = self.replay(plan, keeping);
        (report, lines.iter().map(ToString::to_string).collect())
    }

    fn replay(&self, plan: &Script, keeping: Keeping) -> Replay {
        #[cfg(madsim)]
        {
            let (mut report, mut lines) =
                explain::run(self, plan, keeping, None).report_and_lines(keeping);
            report.mask();
            lines.mask();
            Replay { report, lines, steps: Vec::new() }
        }
        #[cfg(not(madsim))]
        Replay { report: wrong_build(plan, keeping), lines: Vec::new(), steps: Vec::new() }
    }

    fn story(&self, plan: &Script) -> Story {
        #[cfg(madsim)]
        {
            let mut story = explain::story::story(self, plan);
            story.mask();
            story
        }
        #[cfg(not(madsim))]
        Story::new(plan, wrong_build(plan, Keeping::Trace), Vec::new())
    }

    #[cfg(madsim)]
    fn branching(&self) -> Option<&dyn Branching<Script>> {
        Some(self)
    }

    #[cfg(madsim)]
    fn before_runs(&self, plan: &dyn Fn() -> Script, limit: Duration) {
        if self.shares_start() {
            run::shared_start::learn(self, &plan(), limit);
        }
        if self.script.is_some() {
            run::repetition::learn(self, &plan(), limit);
        }
    }

    fn exploring(&self) -> Option<&dyn crate::subject::Exploring<Script>> {
        Some(self)
    }

    /// A trial or a script ends by itself, and the audits of a trial may rely on its tests.
    fn fit(&self, larger: &Script, smaller: Script) -> Option<Script> {
        let is_whole = smaller.length == larger.length && smaller.scripts == larger.scripts;
        (!larger.trial && self.script.is_none() || is_whole).then_some(smaller)
    }

    fn details(&self, plan: &Script) -> Vec<String> {
        plan.details()
    }

    /// Keeps the operations that the violation names.
    fn focus(&self, plan: &Script, failure: &Report) -> Option<Script> {
        let named = failure.named_requests();
        let mut smaller = plan.clone();
        smaller.operations.retain(|operation| named.contains(&operation.id));
        Some(smaller)
    }

    fn guesses(&self, plan: &Script, failure: &Report) -> Vec<Script> {
        let named = self.focus(plan, failure).filter(|_| !plan.trial && self.script.is_none());
        named.map(|named| races::pairs(&named)).unwrap_or_default()
    }

    fn missing_inputs(&self, plan: &Script) -> Vec<String> {
        let missing = plan.variables.iter().filter(|name| !self.variables.contains(name));
        missing.map(|name| format!("the variable {} from the shell", name.escape_debug())).collect()
    }

    fn known_failures(&self) -> &[KnownFailure] {
        &self.known_failures
    }

    fn milder(&self, plan: &Script) -> Option<(&'static str, Script)> {
        let mut milder = plan.clone();
        for node in
            milder.nodes.iter_mut().filter(|node| node.disk == Some(role::FileSystem::Posix))
        {
            node.disk = Some(role::FileSystem::Ext4);
        }
        (milder != *plan).then_some(("`disk: ext4`", milder))
    }

    fn untested(&self, summary: &Summary) -> Option<String> {
        // An `always` alone needs no case: it may say that something is never observed.
        let mut own = self.invariants();
        own.retain(|name| name != PROGRESS && name != downtime::NAME);
        if summary.checked(PROGRESS) == 0 {
            Some("no seed has run".to_owned())
        } else if self.clients.is_some() && summary.succeeded() == 0 {
            Some("no operation succeeded".to_owned())
        } else if !self.checks.is_empty() && own.iter().all(|name| summary.checked(name) == 0) {
            let exemption = own.iter().find_map(|name| summary.exemption(name));
            let why = exemption.map(|name| format!(", but for those with the exemption `{name}`"));
            Some(format!("no run had a case for {}{}", own.join(" or "), why.unwrap_or_default()))
        } else if self.checks_downtime() && summary.checked(downtime::NAME) == 0 {
            Some("no request has met a deploy without other faults".to_owned())
        } else {
            let least = self.checked_percent_min;
            let thin = self.checks.iter().find_map(|check| summary.thin_check(&check.name, least));
            thin.map(|sentence| format!("{sentence}, and `min_checked` is {least} %"))
        }
    }
}

#[cfg(not(madsim))]
fn wrong_build(_plan: &Script, _keeping: Keeping) -> Report {
    Report::broken(crate::report::Verdict::Harness, crate::text::WRONG_BUILD.to_owned())
}

#[cfg(madsim)]
impl Branching<Script> for Sim {
    fn seeds_per_start(&self) -> u64 {
        self.seeds_per_start
    }

    fn may_branch(&self, seed: u64) -> bool {
        let has_calm_start = self.roles.iter().all(|role| role.spares_first_start)
            || draw::aims::at_first_start(self, seed).is_none();
        has_calm_start && !draw::load::is_busy(self, seed)
    }

    fn draw_branch(&self, trunk: u64, seed: u64) -> Script {
        draw::script(self, trunk, seed)
    }

    fn is_same_start(&self, one: &Script, other: &Script) -> bool {
        let start = |plan: &Script| Script {
            length: one.length,
            clients_seed: None,
            reseed: Vec::new(),
            about: String::new(),
            expect: None,
            real_files: crate::host::inputs::Digests::new(),
            host: None,
            faults: Vec::new(),
            operations: Vec::new(),
            last_operations: Vec::new(),
            scripts: Vec::new(),
            ..plan.clone()
        };
        let mut aims = one.faults.iter().chain(&other.faults).filter_map(|fault| fault.aim);
        aims.all(|aim| aim.from != Some(aim::Start::FirstStart))
            && Course::of(one).names_steps() == Course::of(other).names_steps()
            && start(one) == start(other)
    }

    fn run_and_branch(&self, plan: &Script, at_ms: Option<u64>, next: NextPlan) -> Report {
        let mut report = explain::run(self, plan, Keeping::Nothing, Some((at_ms, next))).run.report;
        report.mask();
        report
    }
}
