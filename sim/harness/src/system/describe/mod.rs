//! Describes a system: its roles, its clients, its faults, and what must hold.

pub(crate) mod assertion;
pub(crate) mod check;
pub(crate) mod clients;
pub(crate) mod control;
pub(crate) mod downtime;
pub(crate) mod faults;
pub(crate) mod job;
pub(crate) mod orders;
pub(crate) mod recovery;
pub(crate) mod role;
#[cfg(madsim)]
pub(crate) mod start;
pub(crate) mod stated;

use std::fmt::Debug;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::catalog::Mutant;
use crate::dice::Die;
use crate::plan::date::Date;
use crate::summary::tolerated::KnownFailure;

use self::assertion::Assertion;
use self::check::{AnyCheck, Check, Outcome};
use self::clients::Clients;
use self::control::{AnyScript, Control, ScriptResult, Snapshot};
use self::faults::Faults;
use self::job::Job;
use self::role::{Count, Role, Server};

/// The invariant of every simulation: after the faults, nodes get ready and operations succeed.
pub(super) const PROGRESS: &str = "progress";

/// The time of faults in most runs, unless it is set.
pub(super) const LENGTH: Duration = Duration::from_secs(40);
/// The shortest and the longest time of faults.
pub(super) const LENGTHS: std::ops::RangeInclusive<Duration> =
    Duration::from_secs(20)..=Duration::from_secs(3_600);

/// The time in which a script must end, unless a length is set.
const SCRIPT_LIMIT: Duration = Duration::from_secs(600);

/// Seeds with one start also have the same machines and links. More of them would save little
/// time, and a sweep would vary less.
const SEEDS_PER_START: u64 = 8;

/// The description of a simulation.
pub struct Sim {
    pub(super) roles: Vec<Role>,
    pub(super) clients: Option<Clients>,
    pub(super) script: Option<AnyScript>,
    pub(crate) snapshot: Option<Snapshot>,
    pub(super) faults: Faults,
    /// False while they are the usual ones by default.
    has_chosen_faults: bool,
    pub(super) checks: Vec<AnyCheck>,
    pub(super) always: Vec<Assertion>,
    pub(super) sometimes: Vec<Assertion>,
    pub(super) mutants: Vec<Mutant>,
    pub(super) length: Option<Duration>,
    pub(super) failing_max: Option<usize>,
    pub(super) jobs: Vec<Job>,
    pub(super) settle: Duration,
    pub(super) find_mistake: Option<fn() -> Option<String>>,
    pub(super) checked_percent_min: u16,
    pub(super) ready_within: Option<Duration>,
    pub(super) date: Option<Date>,
    pub(super) known_failures: Vec<KnownFailure>,
    pub(super) images: crate::host::inputs::Digests,
    pub(super) variables: Vec<String>,
    pub(super) has_timer_slack: bool,
    pub(super) has_substitutes: bool,
    pub(super) seeds_per_start: u64,
    #[cfg(madsim)]
    pub(super) detector: Option<crate::run::decode::Detector>,
    #[cfg(madsim)]
    pub(super) starts: start::Known,
    /// Whether the script passes on the data of its last run, once that has been tried.
    #[cfg(madsim)]
    pub(super) script_repeats: std::sync::OnceLock<bool>,
}

impl Default for Sim {
    fn default() -> Self {
        Self {
            roles: Vec::new(),
            clients: None,
            script: None,
            snapshot: None,
            faults: Faults::usual(),
            has_chosen_faults: false,
            checks: Vec::new(),
            always: Vec::new(),
            sometimes: Vec::new(),
            mutants: Vec::new(),
            length: None,
            failing_max: None,
            jobs: Vec::new(),
            settle: Duration::ZERO,
            find_mistake: None,
            checked_percent_min: 0,
            ready_within: None,
            date: None,
            known_failures: Vec::new(),
            images: crate::host::inputs::Digests::new(),
            variables: Vec::new(),
            has_timer_slack: false,
            has_substitutes: false,
            seeds_per_start: 1,
            #[cfg(madsim)]
            detector: None,
            #[cfg(madsim)]
            starts: start::Known::default(),
            #[cfg(madsim)]
            script_repeats: std::sync::OnceLock::new(),
        }
    }
}

impl Sim {
    /// Adds machines that run `main`. DNS has all of them under `name`, and each under `name-1`,
    /// `name-2` and so on. A process that ends starts again a second later, with its disk.
    ///
    /// # Panics
    /// If the name is taken or is no host name, or the count may be 0 or above 1,000.
    pub fn role<F>(
        &mut self,
        name: &str,
        count: impl Into<Count>,
        main: impl Fn(Server) -> F + Send + Sync + 'static,
    ) -> &mut Role
    where
        F: Future<Output: Debug> + Send + 'static,
    {
        assert!(self.roles.iter().all(|role| role.name != name), "two roles are called {name}");
        let others = self.roles.iter().map(|role| role.name.as_str());
        role::check_name(name, others).unwrap_or_else(|why| panic!("the role {name:?} {why}"));
        self.roles.push(Role::new(name, count.into(), main));
        self.roles.last_mut().expect("it was just added")
    }

    /// Adds the clients. `draw` makes an operation for the plan, and `call` performs one. Each
    /// client performs its operations one after the other, on its own machine.
    ///
    /// # Panics
    /// If there are clients already, or the count may be 0 or above 1,000.
    pub fn clients<Op, R, F>(
        &mut self,
        count: impl Into<Count>,
        draw: impl Fn(&mut Die) -> Op + Send + Sync + 'static,
        call: impl Fn(Op) -> F + Send + Sync + 'static,
    ) -> &mut Clients
    where
        Op: Serialize + DeserializeOwned + Debug + Send + 'static,
        R: Debug + Send + 'static,
        F: Future<Output = Outcome<R>> + Send + 'static,
    {
        assert!(
            self.clients.is_none(),
            "`clients` is called twice: make one enum of all operations"
        );
        self.clients.insert(Clients::new(count.into(), draw, call))
    }

    /// Makes this a scripted test. `script` runs on a client's machine once all nodes are ready,
    /// and the run ends with it. Seeds vary delays, schedules and lost writes. They also draw
    /// faults, if the test names its [`faults`](Self::faults).
    ///
    /// ```no_run
    /// # async fn read(_: &str) -> std::io::Result<u32> { Ok(0) }
    /// # let mut sim = starling_harness::Sim::default();
    /// sim.script(async |control| {
    ///     control.cut("app", "db");
    ///     assert!(read("app:80").await.is_err());
    ///     control.heal();
    ///     assert_eq!(read("app:80").await?, 0);
    ///     Ok(())
    /// });
    /// ```
    ///
    /// `explore` adds each fault at each step. Under a fault of a seed or of `explore`, a request
    /// may fail. So an error is exempt [for a while](Self::ready_within) after one. A panic never
    /// is.
    ///
    /// # Panics
    /// If there is a script already.
    pub fn script(
        &mut self,
        script: impl AsyncFn(Control) -> ScriptResult + Send + Sync + 'static,
    ) {
        assert!(self.script.is_none(), "`script` is called twice: write a test for each");
        let script = Arc::new(script);
        self.script = Some(Arc::new(move |control| {
            let script = Arc::clone(&script);
            Box::pin(async move { script(control).await })
        }));
    }

    /// After the sweep of a [test](macro@crate::test) has passed, calls `check` with the faults and
    /// [notes](Control::note) of the script in seed 1. That is outside of the simulation, so it may
    /// use real files, as insta does.
    pub fn snapshot(&mut self, check: fn(&str)) {
        self.snapshot = Some(check);
    }

    /// Replaces the [usual](Faults::usual) faults.
    pub fn faults(&mut self, faults: Faults) {
        (self.faults, self.has_chosen_faults) = (faults, true);
    }

    /// Adds a check of the history of the clients.
    pub fn check<Op: 'static, R: 'static>(&mut self, check: impl Check<Op, R>) {
        self.checks.push(AnyCheck::new(check));
    }

    /// Asserts that `holds` is true at every moment. It gets all values of the type `T` that nodes
    /// and clients have given to `starling_runtime::event::observe` so far, after each new one.
    pub fn always<T: Clone + 'static>(
        &mut self,
        name: &str,
        holds: impl Fn(&[T]) -> bool + Send + Sync + 'static,
    ) {
        self.always.push(Assertion::new(name, holds));
    }

    /// Asserts that `holds` is true at some moment of some run. A sweep fails otherwise: its seeds
    /// have not reached what they should test. `holds` is called as for [`always`](Self::always).
    pub fn sometimes<T: Clone + 'static>(
        &mut self,
        name: &str,
        holds: impl Fn(&[T]) -> bool + Send + Sync + 'static,
    ) {
        self.sometimes.push(Assertion::new(name, holds));
    }

    /// Declares a bug that the code has where `starling_runtime::mutant(name)` is true. The command
    /// `mutants` shows how many seeds it takes to find it.
    pub fn mutant(&mut self, name: &'static str, about: &'static str) {
        self.mutants.push(Mutant { name, class: "all", about });
    }

    /// Sets the simulated time of faults and operations. By default it is 40 s, but a few
    /// seeds take up to 4 minutes, for a long outage. [Busy seeds](Clients::per_second) take 5 s.
    /// For a [script](Self::script) it is only a limit, by default of 10 minutes.
    ///
    /// # Panics
    /// Below 20 s, in which the longer faults have no room, and above an hour.
    pub fn length(&mut self, length: Duration) {
        assert!(LENGTHS.contains(&length), "the length of a run must be in {LENGTHS:?}");
        self.length = Some(length);
    }

    /// Like [`Role::max_failing`], for the machines of all roles together.
    ///
    /// # Panics
    /// With 0.
    pub fn max_failing(&mut self, machines: usize) {
        assert!(machines > 0, "for no faults at all, use `Faults::none`");
        self.failing_max = Some(machines);
    }

    /// Waits this long before the last operations, so that replicas can converge.
    pub fn settle(&mut self, time: Duration) {
        self.settle = time;
    }

    /// A sweep fails if a [`check`](Self::check) has checked less than this `percent` of its cases,
    /// and has exempted the others.
    pub fn min_checked(&mut self, percent: u16) {
        self.checked_percent_min = percent;
    }

    /// Sets the time in which all nodes must be ready, at the start and after the faults. The
    /// default is 30 s.
    pub fn ready_within(&mut self, time: Duration) {
        self.ready_within = Some(time);
    }

    /// Sets the date at which new plans begin.
    #[doc(hidden)]
    pub fn date(&mut self, date: Date) {
        self.date = Some(date);
    }

    /// Lets sweeps go on after such a failure.
    #[doc(hidden)]
    pub fn known_failure(&mut self, failure: KnownFailure) {
        self.known_failures.push(failure);
    }

    /// Makes plans record the digest of an image.
    #[doc(hidden)]
    pub fn image(&mut self, name: &str, digest: &str) {
        self.images.insert(name.to_owned(), digest.to_owned());
    }

    /// Makes new plans record the names of these variables.
    #[doc(hidden)]
    pub fn variables(&mut self, names: &[String]) {
        self.variables = names.to_vec();
    }

    /// Makes new plans draw a [`Server::timer_slack`].
    #[doc(hidden)]
    pub fn timer_slack(&mut self) {
        self.has_timer_slack = true;
    }

    /// Makes new plans have a substitute for each fault that may find nothing to hit.
    #[doc(hidden)]
    pub fn substitute_faults(&mut self) {
        self.has_substitutes = true;
    }

    /// Lets neighbouring seeds go on from one start of all nodes.
    #[doc(hidden)]
    pub fn start_once(&mut self) {
        self.seeds_per_start = SEEDS_PER_START;
    }

    /// Sets what finds the decoder of a connection, for the names of its steps and for pages.
    #[cfg(madsim)]
    #[doc(hidden)]
    pub fn detector(&mut self, detector: crate::run::decode::Detector) {
        self.detector = Some(detector);
    }

    pub(super) const fn has_detector(&self) -> bool {
        #[cfg(madsim)]
        return self.detector.is_some();
        #[cfg(not(madsim))]
        false
    }

    /// Sets what a run asks when all work has ended. If that names a mistake of the test, the
    /// history means nothing: no check runs, and the verdict is `harness`.
    #[doc(hidden)]
    pub fn find_mistake(&mut self, find: fn() -> Option<String>) {
        self.find_mistake = Some(find);
    }

    /// Adds a job.
    #[doc(hidden)]
    pub fn job(&mut self, job: Job) {
        self.jobs.push(job);
    }

    /// The simulation that `describe` sets up. Panics if its parts do not fit together.
    #[doc(hidden)]
    pub fn described(describe: impl FnOnce(&mut Self)) -> Self {
        let mut sim = Self::default();
        describe(&mut sim);
        assert!(!sim.roles.is_empty(), "a simulation needs a `role`");
        assert!(sim.script.is_some() || sim.snapshot.is_none(), "a `snapshot` needs a `script`");
        for role in sim.faults.roles() {
            assert!(sim.role_called(role).is_some(), "faults are `on` {role}, which is no role");
        }
        for check in &sim.checks {
            let (name, wanted) = (&check.name, check.types.1);
            let made = sim.clients.as_ref().map(|clients| clients.operations.types());
            let made = made.unwrap_or_else(|| panic!("the check {name} needs `clients`"));
            assert!(
                made == check.types,
                "the check {name} is for {wanted}; clients make {}",
                made.1
            );
        }
        let names = sim.invariants();
        assert!(names.len() <= u8::MAX.into(), "a simulation has at most 255 invariants");
        for (at, name) in names.iter().enumerate() {
            assert!(!names[..at].contains(name), "two invariants are called {name}");
        }
        sim
    }

    /// False if seeds have no faults: none is allowed, or a script has not asked for any.
    pub(super) fn draws_faults(&self) -> bool {
        !self.faults.names().is_empty() && (self.script.is_none() || self.has_chosen_faults)
    }

    pub(super) fn shares_start(&self) -> bool {
        self.roles.iter().any(|role| role.preparation.is_some())
    }

    pub(super) fn usual_ms(&self) -> u64 {
        self.length.unwrap_or(LENGTH).as_millis() as u64
    }

    pub(super) fn script_limit(&self) -> Duration {
        self.length.unwrap_or(SCRIPT_LIMIT)
    }

    pub(super) fn role_called(&self, name: &str) -> Option<&Role> {
        self.roles.iter().find(|role| role.name == name)
    }

    /// The names of the invariants, in the order of their numbers.
    pub(super) fn invariants(&self) -> Vec<String> {
        let checks = self.checks.iter().map(|check| check.name.clone());
        let always = self.always.iter().map(|assertion| assertion.name.clone());
        let downtime = self.checks_downtime().then(|| downtime::NAME.to_owned());
        checks.chain(always).chain([PROGRESS.to_owned()]).chain(downtime).collect()
    }

    pub(super) fn checks_downtime(&self) -> bool {
        let is_deployed = |role: &Role| {
            self.faults.kinds().any(|(name, on)| {
                faults::DEPLOYS.iter().any(|kind| kind.name() == name)
                    && on.is_none_or(|on| on == role.name)
            })
        };
        self.clients.is_some()
            && self.script.is_none()
            && self.roles.iter().any(|role| role.has_zero_downtime && is_deployed(role))
    }
}
