//! Starling as a [`Subject`] of the harness.

#[cfg(madsim)]
use starling_harness::page::Replay;
use starling_harness::page::Story;
use starling_harness::report::Report;
use starling_harness::subject::{Catalog, Keeping, Search, Subject};
use starling_harness::sweep::{Checks, Figures};

use crate::plan::any::AnyPlan;
use crate::plan::load::LoadPlan;
use crate::plan::protocol::ProtocolPlan;
use crate::plan::{self, ClusterPlan, PlanError, SMALLEST, StoreFault};
use crate::{events, mutants, oracle, searches, shrink, sweep};
#[cfg(madsim)]
use crate::{load, protocols, run};

/// Starling's nodes.
#[derive(Default)]
pub(crate) struct Store {
    /// What boots the nodes of an earlier version, in a cluster that has two.
    #[cfg(madsim)]
    pub(crate) before: Option<run::Boot>,
}

/// The flags of `sweep` that programs for other servers accept too.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct Flags {
    /// Gives every seed the smallest memtables and tables, so that each flushes and compacts.
    #[arg(long)]
    small_engine: bool,
}

/// Starling's own flags of `sweep`.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct StoreFlags {
    #[command(flatten)]
    common: Flags,
    /// Adds the timed faults of three other plans to the plan of each seed.
    #[arg(long)]
    crossed: bool,
    /// Adds a burst of faults of any kinds, and faults during recovery, to the plan of each seed.
    #[arg(long)]
    dense: bool,
}

impl Subject for Store {
    type Plan = AnyPlan;
    type Flags = StoreFlags;

    fn catalog(&self) -> Catalog {
        let mut events =
            [events::NODE, events::RARE, events::CLIENTS, events::EXTRAS, events::ORACLE].concat();
        if self.is_mixed() {
            events.push(events::operator::LastReleaseStarted::NAME);
        }
        let later = plan::fault::MIDDLEBOXES.into_iter().chain(plan::fault::ROUTING);
        let later = later.map(starling_harness::Fault::name).chain([plan::fault::SHORT_IO]);
        Catalog {
            invariants: oracle::Invariant::ALL.map(|one| one.name().to_owned()).into(),
            faults: StoreFault::NAMES.into_iter().chain(later).collect(),
            events: events.into_iter().map(str::to_owned).collect(),
            required: Vec::new(),
            lists: vec!["changes", "episodes"],
            mutants: mutants::all().collect(),
            easy: mutants::easy().map(|mutant| mutant.name).collect(),
            // It needs a fault, few seeds find it, and its report is short.
            demo: Some("undelivered-hint-is-dropped"),
            table: Some("sim/docs/mutation-testing.md"),
        }
    }

    fn draw(&self, seed: u64) -> AnyPlan {
        AnyPlan::Cluster(ClusterPlan::draw(seed))
    }

    fn searches(&self) -> &[Search<AnyPlan>] {
        if self.is_mixed() { &[] } else { searches::ALL }
    }

    fn main_seeds_per_turn(&self, search: &str) -> std::num::NonZeroU64 {
        searches::main_seeds_per_turn(search)
    }

    fn mutants_per_run(&self) -> std::num::NonZeroUsize {
        mutants::PER_RUN
    }

    fn read(&self, text: &str) -> Result<AnyPlan, PlanError> {
        let plan = AnyPlan::from_json(text)?;
        mutants::check(&plan)?;
        Ok(plan)
    }

    #[cfg(madsim)]
    fn run(&self, plan: &AnyPlan, keeping: Keeping) -> (Report, Vec<String>) {
        if let AnyPlan::Cluster(plan) = plan {
            // Most runs have no reader, and so need no words.
            let finished = run::run_version(plan, keeping.into(), self.before.as_ref());
            let lines = finished.lines();
            return (finished.report, lines);
        }
        let Replay { report, lines, .. } = self.replay(plan, keeping);
        (report, lines.iter().map(ToString::to_string).collect())
    }

    #[cfg(madsim)]
    fn replay(&self, plan: &AnyPlan, keeping: Keeping) -> Replay {
        // The findings of these two have all that there is to tell.
        let (report, lines) = match plan {
            AnyPlan::Protocol(plan) => protocols::run(plan, keeping),
            AnyPlan::Load(plan) => load::run(plan, keeping),
            AnyPlan::Cluster(plan) => {
                let finished = run::run_version(plan, keeping.into(), self.before.as_ref());
                return finished.into_replay(plan);
            }
        };
        Replay { report, lines, steps: Vec::new() }
    }

    #[cfg(not(madsim))]
    fn run(&self, _plan: &AnyPlan, _keeping: Keeping) -> (Report, Vec<String>) {
        let why = starling_harness::cli::WRONG_BUILD.to_owned();
        (Report::broken(starling_harness::report::Verdict::Harness, why), Vec::new())
    }

    #[cfg(not(madsim))]
    fn story(&self, plan: &AnyPlan) -> Story {
        Story::new(plan, self.run(plan, Keeping::Trace).0, Vec::new())
    }

    #[cfg(madsim)]
    fn story(&self, plan: &AnyPlan) -> Story {
        match plan {
            AnyPlan::Protocol(plan) => protocols::story(plan),
            AnyPlan::Load(plan) => load::story(plan),
            AnyPlan::Cluster(plan) => run::tell(plan, || {
                run::run_version(plan, run::Keeping::Trace, self.before.as_ref())
            }),
        }
    }

    fn adjust(&self, plan: &mut AnyPlan, flags: &StoreFlags) {
        let AnyPlan::Cluster(plan) = plan else { return };
        if flags.dense {
            *plan = ClusterPlan::draw_dense(plan.seed);
        }
        if flags.common.small_engine {
            plan.settings.engine = Some(SMALLEST);
        }
        if flags.crossed {
            plan.cross();
        }
    }

    fn details(&self, plan: &AnyPlan) -> Vec<String> {
        match plan {
            AnyPlan::Cluster(plan) => shrink::details(plan),
            AnyPlan::Protocol(ProtocolPlan { rare, .. }) | AnyPlan::Load(LoadPlan { rare, .. }) => {
                (0..rare.len()).map(|at| format!("/rare/{at}")).collect()
            }
        }
    }

    fn fit(&self, larger: &AnyPlan, smaller: AnyPlan) -> Option<AnyPlan> {
        let AnyPlan::Cluster(smaller) = smaller else { return Some(smaller) };
        shrink::fit(larger.cluster()?, smaller).map(AnyPlan::Cluster)
    }

    /// Keeps only the requests for the key that `failure` names.
    fn focus(&self, plan: &AnyPlan, failure: &Report) -> Option<AnyPlan> {
        let key = failure.findings().first()?.key.as_ref()?;
        let mut focused = plan.cluster()?.clone();
        focused.operations.retain(|op| op.key == *key);
        (!focused.operations.is_empty() && focused.check().is_ok())
            .then_some(AnyPlan::Cluster(focused))
    }

    fn headlines(&self) -> &'static [(&'static str, &'static str)] {
        if self.is_mixed() { &[] } else { &sweep::floors::HEADLINES }
    }

    fn figures(&self) -> Option<Box<dyn Figures>> {
        Some(Box::new(sweep::figures::Figures::default()))
    }

    fn missed_floors(&self, checks: &Checks) -> Option<Vec<String>> {
        (!self.is_mixed()).then(|| sweep::floors::missed(checks))
    }
}

impl Store {
    const fn is_mixed(&self) -> bool {
        #[cfg(madsim)]
        return self.before.is_some();
        #[cfg(not(madsim))]
        false
    }
}
