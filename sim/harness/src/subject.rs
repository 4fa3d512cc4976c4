//! What the command line needs of a system under test.
//!
//! [`Sim`](crate::Sim) is a subject, and enough for most services. Implement [`Subject`] for a
//! system with its own plans, faults, oracles or reports.

use crate::machine::NodeNo;
use crate::page::{Replay, Story, TraceLine};
use crate::plan::step::Step;
use crate::plan::{Fault, Plan, PlanError};
use crate::report::Report;
use crate::summary::checks::Checks;
use crate::summary::{Figures, Summary};

pub use crate::catalog::Catalog;

/// A system under test.
pub trait Subject: Sync {
    /// Its setup, operations and faults.
    type Plan: Plan + Sync;

    /// Its own flags of `sweep`, or [`NoFlags`].
    type Flags: clap::Args;

    /// The names that it knows.
    fn catalog(&self) -> Catalog;

    /// A sentence for each kind of fault that was asked for, but that no seed can have.
    fn impossible_faults(&self) -> Vec<String> {
        Vec::new()
    }

    /// The plan of `seed`.
    fn draw(&self, seed: u64) -> Self::Plan;

    /// The plan of `seed` on which [floors](Self::missed_floors) are measured. It stays as it is
    /// when [`draw`](Self::draw) gets harder, so that a share falls only if a check exempts more.
    fn draw_mild(&self, seed: u64) -> Self::Plan {
        self.draw(seed)
    }

    /// Its further ways to turn seeds into plans.
    #[doc(hidden)]
    fn searches(&self) -> &[Search<Self::Plan>] {
        &[]
    }

    /// Beside the main search, `mutants` tries a search with long runs only every so many seeds.
    #[doc(hidden)]
    fn main_seeds_per_turn(&self, _search: &str) -> std::num::NonZeroU64 {
        std::num::NonZeroU64::MIN
    }

    /// How many mutants `mutants` may switch on in one run, when it looks for more than that.
    #[doc(hidden)]
    fn mutants_per_run(&self) -> std::num::NonZeroUsize {
        std::num::NonZeroUsize::MIN
    }

    /// Reads a plan file and checks that it can run.
    ///
    /// # Errors
    /// [`PlanError`] says what to correct.
    fn read(&self, text: &str) -> Result<Self::Plan, PlanError>;

    /// Runs `plan` and checks the run. Also returns the lines that `keeping` asks for. Only a build
    /// with `cfg(madsim)` calls this.
    fn run(&self, plan: &Self::Plan, keeping: Keeping) -> (Report, Vec<String>);

    /// Like [`run`](Self::run), for the command `replay`. Its flags can select among these lines.
    fn replay(&self, plan: &Self::Plan, keeping: Keeping) -> Replay {
        let (report, lines) = self.run(plan, keeping);
        let lines = lines.into_iter().map(|text| TraceLine::of_text(None, text)).collect();
        Replay { report, lines, steps: Vec::new() }
    }

    /// Runs `plan`, and tells the run in words. Only a build with `cfg(madsim)` calls this.
    fn story(&self, plan: &Self::Plan) -> Story;

    /// `None`: its runs cannot share a start.
    #[doc(hidden)]
    fn branching(&self) -> Option<&dyn Branching<Self::Plan>> {
        None
    }

    /// `None`: the command `explore` has nothing to run.
    #[doc(hidden)]
    fn exploring(&self) -> Option<&dyn Exploring<Self::Plan>> {
        None
    }

    /// Does once, within `limit`, what each forked run of such a `plan` would do for itself.
    #[doc(hidden)]
    fn before_runs(&self, _plan: &dyn Fn() -> Self::Plan, _limit: std::time::Duration) {}

    /// Applies its own flags to a plan of a sweep.
    fn adjust(&self, _plan: &mut Self::Plan, _flags: &Self::Flags) {}

    /// JSON pointers to optional parts of the plan's file, which shrinking tries to remove.
    fn details(&self, _plan: &Self::Plan) -> Vec<String> {
        Vec::new()
    }

    /// Adapts a plan that shrinking has made from `larger`. `None`: it must not be tried.
    fn fit(&self, _larger: &Self::Plan, smaller: Self::Plan) -> Option<Self::Plan> {
        Some(smaller)
    }

    /// A much smaller plan that is likely to fail as `failure` says. Shrinking tries it first.
    fn focus(&self, _plan: &Self::Plan, _failure: &Report) -> Option<Self::Plan> {
        None
    }

    /// Tiny plans with one start that may fail as `failure` says, although no cut leads to them.
    #[doc(hidden)]
    fn guesses(&self, _plan: &Self::Plan, _failure: &Report) -> Vec<Self::Plan> {
        Vec::new()
    }

    /// What shrinking must keep of a failure, beside the symptom of its findings.
    #[doc(hidden)]
    fn symptom(&self, _failure: &Report) -> String {
        String::new()
    }

    /// What the run of `plan` had when it was saved, and lacks now.
    #[doc(hidden)]
    fn missing_inputs(&self, _plan: &Self::Plan) -> Vec<String> {
        Vec::new()
    }

    /// The failures after which a sweep of seeds goes on.
    #[doc(hidden)]
    fn known_failures(&self) -> &[crate::summary::tolerated::KnownFailure] {
        &[]
    }

    /// A more usual setting in words, and `plan` with it. A sweep says if a failure needs the
    /// other.
    #[doc(hidden)]
    fn milder(&self, _plan: &Self::Plan) -> Option<(&'static str, Self::Plan)> {
        None
    }

    /// The checks with which the page of a sweep begins, each behind its title.
    #[doc(hidden)]
    fn headlines(&self) -> &'static [(&'static str, &'static str)] {
        &[]
    }

    /// Sums up [`Report::figures`] for the page of a sweep.
    fn figures(&self) -> Option<Box<dyn Figures>> {
        None
    }

    /// Why a sweep in which no run failed has tested nothing. `None`: it has tested something.
    #[doc(hidden)]
    fn untested(&self, _summary: &Summary) -> Option<String> {
        None
    }

    /// A sentence for each check that checked too few of its cases. `None`: it has no floors.
    fn missed_floors(&self, _checks: &Checks) -> Option<Vec<String>> {
        None
    }
}

/// A way to turn seeds into plans beside [`Subject::draw`], with runs of another size.
#[doc(hidden)]
pub struct Search<P> {
    /// Its name for `--search`.
    pub name: &'static str,
    /// The [title](Subject::headlines) under which a sweep reports it.
    pub headline: &'static str,
    /// A sweep first runs up to so many of its seeds in this search.
    pub in_sweep: u64,
    /// `explore` runs so many, if the subject has no trial.
    pub in_explore: u64,
    /// The number of its seeds that `mutants` tries for each one of the main search.
    pub per_main_seed: u64,
    /// The plan of a seed.
    pub draw: fn(u64) -> P,
}

impl<P> Search<P> {
    /// The name of the run of `seed`, which commands take in place of a seed.
    pub(crate) fn run_name(&self, seed: u64) -> String {
        format!("{}-{seed}", self.name)
    }
}

/// Lets several seeds go on from one start of the nodes.
#[doc(hidden)]
pub trait Branching<P>: Sync {
    /// How many neighbouring seeds share a start in [`Subject::draw`].
    fn seeds_per_start(&self) -> u64 {
        1
    }

    /// The seed whose start `seed` has, if so many `seeds` share one. `None`: it runs alone.
    fn trunk_of(&self, seed: u64, seeds: u64) -> Option<u64> {
        (seeds > 1 && self.may_branch(seed)).then(|| seed - seed % seeds)
    }

    /// False if `seed` may have faults during the start.
    fn may_branch(&self, seed: u64) -> bool;

    /// The plan with the machines and the start of `trunk`, and all the rest of `seed`.
    fn draw_branch(&self, trunk: u64, seed: u64) -> P;

    /// True if the runs of both are the same until the nodes are ready.
    fn is_same_start(&self, one: &P, other: &P) -> bool;

    /// Runs `plan` until the nodes are ready, and goes on with the one that `next` then returns.
    ///
    /// With `at_ms` it runs up to that time of the plan. The next one must then be `plan` with one
    /// more reseed, and may lack faults that have not begun.
    fn run_and_branch(&self, plan: &P, at_ms: Option<u64>, next: NextPlan) -> Report;
}

/// What `explore` needs of a system. The driver finds the steps, and injects the faults.
#[doc(hidden)]
pub trait Exploring<P>: Sync {
    /// A short plan that [is a trial](Plan::is_trial).
    ///
    /// # Errors
    /// A sentence that says what the system lacks for it.
    fn trial(&self, seed: u64) -> Result<P, String>;

    /// What the clients of `trial` do, in a few words.
    fn about(&self, trial: &P) -> String;

    /// The nodes that may have this kind of fault.
    fn nodes_with(&self, plan: &P, kind: crate::plan::rows::Fault) -> Vec<NodeNo>;

    /// `plan` with `fault` behind its others. That [begins](Plan::step) at `step`.
    fn with_fault(&self, plan: &P, fault: Fault, step: Step) -> P;

    /// The kinds of fault that any node may have.
    fn allowed_kinds(&self) -> Vec<crate::plan::rows::Fault>;

    /// The patterns of repeatable requests that fit none of the `requests` to their nodes.
    fn unused_patterns(&self, plan: &P, requests: &[(NodeNo, &str)]) -> Vec<String>;

    /// `plan`, with its tests carried through each outage. It has the same run up to its faults.
    fn carried(&self, plan: &P) -> P;

    /// `trial` on a new installation, in which no test has run before.
    fn first_run(&self, trial: &P) -> P;

    /// The nodes whose first start may have faults.
    fn nodes_with_first_start(&self, plan: &P) -> Vec<NodeNo>;

    /// True if the system is one command, which runs once on files that are always the same.
    fn is_task(&self) -> bool {
        false
    }

    /// A trial that demands less, for one that fails without faults, and what it does not check.
    fn weaker(&self, trial: &P) -> Option<(P, &'static str)>;
}

/// Returns the text of a plan. It may fork, and return once in each process.
#[doc(hidden)]
pub type NextPlan = Box<dyn FnOnce() -> String + Send + Sync>;

/// The [flags](Subject::Flags) of a system that has none.
#[derive(Clone, Copy, Debug, clap::Args)]
pub struct NoFlags {}

/// What is kept of a run beside its verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keeping {
    /// Nothing.
    Nothing,
    /// The names of the [mutants](crate::mutants) that the run came to.
    Mutants,
    /// The whole trace.
    Trace,
    /// The trace, and what nodes log. Only one run of a process can have it.
    TraceAndLogs,
}
