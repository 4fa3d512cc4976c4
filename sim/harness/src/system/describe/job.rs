//! Jobs: work beside the clients' operations, such as a script. All jobs run on the machine of the
//! last client, which has no operations, so they share its disk.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

#[cfg(madsim)]
use starling_world::net::divert::Mark;

use super::stated::Stated;
use crate::report::finding::{Attempted, Finding};

/// An attempt under way. The error says why it came to no result.
pub(crate) type Attempt = Pin<Box<dyn Future<Output = Attempted> + Send>>;

/// An attempt that returns its result, and does not state it.
type Unstated = Pin<Box<dyn Future<Output = Attempted<Stated>> + Send>>;

/// Work that runs at drawn times, or once after the faults.
#[derive(Clone)]
pub struct Job {
    pub(crate) name: String,
    /// The most runs while faults go on. `None`: it runs after them, until it comes to a result.
    pub(crate) runs: Option<u32>,
    /// It begins with the faults, and again whenever it has ended.
    pub(crate) is_continuous: bool,
    /// It may fail once a fault has begun, and runs again after the faults.
    pub(crate) is_suite: bool,
    /// Runs when all nodes are ready, before the plan's times begin.
    pub(crate) set_up: Option<Arc<dyn Fn() -> Attempt + Send + Sync>>,
    /// `run` ends within this time.
    pub(crate) limit: Duration,
    pub(crate) restore: Option<fn()>,
    pub(crate) run: Arc<dyn Fn() -> Attempt + Send + Sync>,
    /// Faults hit it in a trial. Else it is an audit, and runs only after them.
    pub(crate) is_test: bool,
    pub(crate) in_trial: Option<Arc<dyn Fn() -> Unstated + Send + Sync>>,
    /// The same with a mark on its connections.
    #[cfg(madsim)]
    pub(crate) relayed: Option<Arc<dyn Fn(Mark) -> Unstated + Send + Sync>>,
    /// A trial may hold it, and repeat its requests.
    pub(crate) is_carried: bool,
    /// It is the command under test, so a trial runs it only once.
    pub(crate) is_task: bool,
}

impl Job {
    /// A job with 1 to `runs` runs at drawn times, or with `None` one after the last operations.
    /// `run` must end within `limit`. It reports a failure as a [`Stated`].
    pub fn new<F: Future<Output = Attempted> + Send + 'static>(
        name: &str,
        runs: Option<u32>,
        limit: Duration,
        run: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self {
        let name = name.to_owned();
        Self {
            name,
            runs,
            is_continuous: false,
            is_suite: false,
            set_up: None,
            limit,
            restore: None,
            is_test: runs.is_some(),
            in_trial: None,
            #[cfg(madsim)]
            relayed: None,
            is_carried: false,
            is_task: false,
            run: Arc::new(move || Box::pin(run())),
        }
    }

    /// Makes it a test or an audit of trials. Those call `run`, and decide if its result counts.
    #[must_use]
    pub fn in_trials<F: Future<Output = Attempted<Stated>> + Send + 'static>(
        self,
        is_test: bool,
        run: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self {
        Self { is_test, in_trial: Some(Arc::new(move || Box::pin(run()))), ..self }
    }

    /// Lets trials follow the requests of this test. `run` must give its connections the mark.
    #[cfg(madsim)]
    #[must_use]
    pub fn relayed<F: Future<Output = Attempted<Stated>> + Send + 'static>(
        self,
        is_carried: bool,
        run: impl Fn(Mark) -> F + Send + Sync + 'static,
    ) -> Self {
        Self { is_carried, relayed: Some(Arc::new(move |mark| Box::pin(run(mark)))), ..self }
    }

    /// It may stop nodes. So healing waits for its end, and then calls `restore` to start them.
    #[must_use]
    pub fn operating(self, restore: fn()) -> Self {
        Self { restore: Some(restore), ..self }
    }

    /// Treats it in all plans as a test of a [trial](Self::in_trials): it may fail once a fault has
    /// begun, and must pass after the faults.
    #[must_use]
    pub fn suite(self) -> Self {
        Self { is_suite: true, ..self }
    }

    /// Adds a step before the first fault, which runs on the observer's machine. It must end by
    /// itself. Its error fails `progress`.
    #[must_use]
    pub fn after<F: Future<Output = Attempted> + Send + 'static>(
        self,
        set_up: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self {
        Self { set_up: Some(Arc::new(move || Box::pin(set_up()))), ..self }
    }

    /// Makes it the command under test. It need not pass after the faults, or twice.
    #[must_use]
    pub fn task(self) -> Self {
        Self { is_task: true, ..self }
    }

    /// The finding that it has come to no result after the faults, for this reason.
    pub(crate) fn stuck(&self, why: Finding) -> Box<Finding> {
        Box::new(Finding {
            is_after_faults: true,
            ..why.after(&format!("the script {} ", self.name))
        })
    }

    /// Lets it run again and again, as long as faults go on.
    #[must_use]
    pub fn continuous(self) -> Self {
        Self { runs: Some(1), is_continuous: true, ..self }
    }
}
