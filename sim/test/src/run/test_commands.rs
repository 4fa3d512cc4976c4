//! Runs the test commands of Antithesis, each in the service that has it.
//!
//! ```text
//! setup_complete ──> one first ──> drivers and anytime, under faults ──> one eventually or finally
//! ```
//!
//! A run draws one template. It has either one singleton driver, or parallel and serial ones. Each
//! command must exit with 0. It is exempt as `killed` if its service goes down under it, and as
//! `unfinished` if it still runs when the last command is due. One that had the time to end must
//! succeed in some run of a sweep.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use rand::RngExt as _;
use starling_guest::internal::{Child, Exit};
use starling_harness::Sim;
use starling_harness::internal::{Attempted, Demand, Job, Stated, is_disturbed};
use starling_harness::report::Finding;
use starling_world::{rng, time};

use super::assertions::state_once;
use super::service::{self, POLL};
use super::{ended, setup};
use crate::file::File;
use crate::file::runner::{Caller, Runner};
use crate::file::test_commands::{Command, Kind, Template};

/// The names of the jobs in plans.
const DRIVERS: &str = "antithesis-drivers";
const CHECKS: &str = "antithesis-checks";

/// The most parallel drivers at once, and the most `anytime` commands.
const AT_ONCE_MAX: usize = 4;
/// The range from which a run draws the chance that a tick starts a command.
const START_PERCENT: std::ops::RangeInclusive<u32> = 5..=40;
/// A service that takes longer to start a command is paused.
const START_WITHIN: Duration = Duration::from_secs(1);
/// The time that drivers get to end without faults.
const DRIVERS_WITHIN: Duration = Duration::from_secs(60);
/// A command that has run for this long may be endless. It is within the shortest `duration`.
const LONG: Duration = Duration::from_secs(15);
/// The time for a first or a last command.
const ALONE_WITHIN: Duration = Duration::from_secs(300);

/// How a run chooses among templates and commands.
#[derive(Clone, Copy)]
pub(super) enum Choice {
    Drawn,
    /// The template at this place. Of each set of commands, the one with the number `variant`.
    Fixed {
        template: usize,
        variant: usize,
    },
}

impl Choice {
    fn pick<T: Copy>(self, all: &[T]) -> Option<T> {
        let number = match self {
            Self::Drawn => rng::fork("test commands").random::<u32>() as usize,
            Self::Fixed { variant, .. } => variant,
        };
        Some(all[number.checked_rem(all.len())?])
    }
}

/// What the commands of a run have done so far.
#[derive(Default)]
struct State {
    template: Option<&'static Template>,
    /// Chosen after the set-up, so that the seeds of one start differ in it.
    drivers: Option<Drivers>,
    running: Vec<(&'static Command, Child)>,
    /// When each command was first started, by its name.
    first_starts_ns: BTreeMap<&'static str, u64>,
    has_started_driver: bool,
    has_cut_one_short: bool,
    has_finished: bool,
}

#[derive(Clone)]
struct Drivers {
    commands: Vec<&'static Command>,
    start_percent: u32,
}

thread_local! {
    static STATE: RefCell<State> = RefCell::default();
}

/// Adds the jobs, if the file was made for Antithesis. A fixed `choice` runs each driver once.
pub(super) fn add(sim: &mut Sim, file: &'static File, choice: Choice) {
    let Some(templates) = &file.templates else { return };
    let passed = |name| Stated::new(name, Demand::NeverFalse, None, String::new());
    let drivers = match choice {
        Choice::Drawn => Job::new(DRIVERS, Some(1), 2 * START_WITHIN, tick).continuous(),
        Choice::Fixed { .. } => Job::new(DRIVERS, None, DRIVERS_WITHIN, move || each_once(choice)),
    };
    let checks = Job::new(CHECKS, None, DRIVERS_WITHIN + ALONE_WITHIN, move || finish(choice));
    // These commands expect faults, so they state their own results in a trial too.
    sim.job(
        drivers.after(move || set_up(file, templates, choice)).in_trials(
            true,
            move || async move { each_once(choice).await.map(|()| passed(DRIVERS)) },
        ),
    );
    sim.job(
        checks
            .in_trials(false, move || async move { finish(choice).await.map(|()| passed(CHECKS)) }),
    );
}

/// True if seeds differ before the first fault, so that they cannot share their start.
pub(super) fn vary_at_start(file: &File) -> bool {
    let all = file.templates.as_deref().unwrap_or_default();
    all.len() > 1 || all.iter().any(|template| template.of(&[Kind::First]).len() > 1)
}

/// The number of fixed choices in which each command of `template` runs.
pub(super) fn variants(template: &Template) -> usize {
    let last = template.of(&[Kind::Eventually, Kind::Finally]).len();
    last.max(template.of(&[Kind::First]).len()).max(driver_sets(template).len()).max(1)
}

/// Each singleton driver alone, and all other drivers together.
fn driver_sets(template: &Template) -> Vec<Vec<&Command>> {
    let mut sets = Vec::from_iter(template.of(&[Kind::Singleton]).into_iter().map(|one| vec![one]));
    sets.extend(Some(template.of(&[Kind::Parallel, Kind::Serial])).filter(|set| !set.is_empty()));
    sets
}

fn commands(kinds: &[Kind]) -> Vec<&'static Command> {
    STATE.with_borrow(|state| state.template).map(|template| template.of(kinds)).unwrap_or_default()
}

fn drivers(choice: Choice) -> Drivers {
    let (template, known) = STATE.with_borrow(|state| (state.template, state.drivers.clone()));
    let drivers = known.unwrap_or_else(|| {
        let sets = template.map(driver_sets).unwrap_or_default();
        Drivers {
            commands: choice.pick(&Vec::from_iter(&sets)).cloned().unwrap_or_default(),
            start_percent: rng::fork("test commands").random_range(START_PERCENT),
        }
    });
    STATE.with_borrow_mut(|state| state.drivers = Some(drivers.clone()));
    drivers
}

async fn set_up(file: &'static File, templates: &'static [Template], choice: Choice) -> Attempted {
    setup::wait(file.ready_timeout).await?;
    let template = match choice {
        Choice::Drawn => choice.pick(&Vec::from_iter(templates)),
        Choice::Fixed { template, .. } => templates.get(template),
    };
    STATE.with_borrow_mut(|state| state.template = template);
    let Some(first) = choice.pick(&commands(&[Kind::First])) else { return Ok(()) };
    let from_ns = starling_world::now();
    run_alone(first).await?;
    // It does not run again to make up for a power loss.
    service::sync_all_since(file, from_ns);
    Ok(())
}

/// Notes the commands that have ended, and perhaps starts a driver and an `anytime` command.
async fn tick() -> Attempted {
    collect();
    let Drivers { commands: all, start_percent } = drivers(Choice::Drawn);
    let is_due = || rng::fork("test commands").random_ratio(start_percent, 100);
    let has_started = STATE.with_borrow(|state| state.has_started_driver);
    if let Some(driver) = Choice::Drawn.pick(&all).filter(|_| !has_started || is_due()) {
        let may_start = match driver.kind {
            Kind::Parallel => {
                running(&[Kind::Serial]) == 0 && running(&[Kind::Parallel]) < AT_ONCE_MAX
            }
            Kind::Serial => running(&Kind::DRIVERS) == 0,
            Kind::Singleton => !has_started,
            Kind::First | Kind::Anytime | Kind::Eventually | Kind::Finally => false,
        };
        if may_start {
            start(driver).await;
        }
    }
    if let Some(command) = Choice::Drawn.pick(&commands(&[Kind::Anytime]))
        && is_due()
        && running(&[Kind::Anytime]) < AT_ONCE_MAX
    {
        start(command).await;
    }
    Ok(())
}

/// Runs the drivers and then the `anytime` commands in turn, unless that was done before.
async fn each_once(choice: Choice) -> Attempted {
    if STATE.with_borrow(|state| state.drivers.is_none()) {
        for command in drivers(choice).commands.into_iter().chain(commands(&[Kind::Anytime])) {
            start(command).await;
            wait_for_all(DRIVERS_WITHIN).await;
            if !is_disturbed()
                && let Err(why) = await_end(command).await
                && !is_disturbed()
            {
                state(command, false, *why);
            }
            kill_all();
        }
    }
    Ok(())
}

/// Ends the drivers and runs one last command, which may destroy data. It does so only once.
async fn finish(choice: Choice) -> Attempted {
    if STATE.with_borrow_mut(|state| std::mem::replace(&mut state.has_finished, true)) {
        return Ok(());
    }
    let mut last = choice.pick(&commands(&[Kind::Eventually, Kind::Finally]));
    let is_patient = last.is_none_or(|command| command.kind == Kind::Finally);
    wait_for_all(if is_patient { DRIVERS_WITHIN } else { Duration::ZERO }).await;
    // With a `finally_` command, other runs give them more time.
    if is_patient || commands(&[Kind::Finally]).is_empty() {
        demand_success_of_long_ones();
    }
    kill_all();
    let (has_driven, is_whole) =
        STATE.with_borrow(|state| (state.has_started_driver, !state.has_cut_one_short));
    if let Some(skipped) = last.filter(|command| command.kind == Kind::Finally && !is_whole) {
        exempt(skipped, "after-killed");
        last = choice.pick(&commands(&[Kind::Eventually]));
    }
    let Some(command) = last else { return Ok(()) };
    if !has_driven && !commands(&Kind::DRIVERS).is_empty() {
        exempt(command, "no-driver");
    } else if let Err(why) = run_alone(command).await {
        state(command, false, *why);
    }
    Ok(())
}

/// Runs a command without faults. The error says that it has not come to an end.
async fn run_alone(command: &'static Command) -> Attempted {
    if !start(command).await {
        return Err(
            format!("the test command {} cannot start: its service is down", command.name).into()
        );
    }
    await_end(command).await
}

/// Waits for the only command that runs. The error says that it has not come to an end.
async fn await_end(command: &Command) -> Attempted {
    wait_for_all(ALONE_WITHIN).await;
    let output =
        STATE.with_borrow(|state| state.running.last().map(|(_, late)| late.last_output()));
    let Some(output) = output else { return Ok(()) };
    let text = format!("the test command {} takes more than {ALONE_WITHIN:?}", command.name);
    Err(Finding::new(text).with_output(output).into())
}

/// False: its replica is down or paused.
async fn start(command: &'static Command) -> bool {
    let index = rng::fork("test commands").random_range(0..command.replicas);
    let runner =
        Runner::InService((command.service, index), Caller::TestCommand(command.path.clone()));
    let Ok(Some(child)) = time::timeout(START_WITHIN, service::start(&runner, None)).await else {
        return false;
    };
    STATE.with_borrow_mut(|state| {
        state.has_started_driver |= Kind::DRIVERS.contains(&command.kind);
        state.running.push((command, child));
        state.first_starts_ns.entry(&command.name).or_insert_with(starling_world::now);
    });
    true
}

fn running(kinds: &[Kind]) -> usize {
    STATE.with_borrow(|state| {
        state.running.iter().filter(|(one, _)| kinds.contains(&one.kind)).count()
    })
}

async fn wait_for_all(limit: Duration) {
    let deadline = time::now() + limit;
    collect();
    while STATE.with_borrow(|state| !state.running.is_empty()) && time::now() < deadline {
        time::sleep(POLL).await;
        collect();
    }
}

/// States the results of the commands that have ended.
fn collect() {
    for (command, mut child) in STATE.with_borrow_mut(|state| std::mem::take(&mut state.running)) {
        match child.try_wait() {
            None => STATE.with_borrow_mut(|state| state.running.push((command, child))),
            Some(Exit { is_cut_off: true, .. }) => cut_short(command, "killed"),
            Some(exit) => {
                let text = format!("the test command ends with {}", exit.words);
                state(command, exit.code == Some(0), ended(text, &exit, child.last_output()));
            }
        }
    }
}

/// Lets a sweep fail unless some run sees the success of each command that has run for long.
fn demand_success_of_long_ones() {
    STATE.with_borrow(|state| {
        for (command, _) in &state.running {
            let age_ns = starling_world::now() - state.first_starts_ns[command.name.as_str()];
            if Duration::from_nanos(age_ns) >= LONG {
                state_once(Stated::new(&command.name, Demand::Always, None, String::new()));
            }
        }
    });
}

fn kill_all() {
    for (command, _) in STATE.with_borrow_mut(|state| std::mem::take(&mut state.running)) {
        cut_short(command, "unfinished");
    }
}

fn cut_short(command: &Command, reason: &str) {
    STATE.with_borrow_mut(|state| state.has_cut_one_short = true);
    exempt(command, reason);
}

fn state(command: &Command, holds: bool, details: Finding) {
    let demand = if holds { Demand::Always } else { Demand::NeverFalse };
    state_once(Stated::new(&command.name, demand, Some(holds), details));
}

fn exempt(command: &Command, reason: &str) {
    let mut stated = Stated::new(&command.name, Demand::NeverFalse, None, String::new());
    stated.cases = vec![(Some(reason.to_owned()), 1)];
    state_once(stated);
}
