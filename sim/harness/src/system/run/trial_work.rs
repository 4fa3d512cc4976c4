//! What the machines of clients do in a [trial](crate::system::draw::trial).
//!
//! ```text
//! operations ──> tests ──> quiet ──> last operations ──> audits ──> tests ──> audits
//!   └ if a step waits for another client: its operations, and the tests once more
//! ```
//!
//! A script is exempt as `recovering` if it fails after the faults, and passes within the time for
//! readiness. [`test_rounds`](super::test_rounds) checks the tests that meet a fault. In a plan
//! without `testing`, each failure of those is exempt as `disturbed`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use starling_world::{event, time};

use super::Shared;
use super::orchestrator::is_disturbed;
use super::work::RETRY_PAUSE;
use crate::machine::ClientNo;
use crate::report::finding::Attempted;
use crate::run::{self, Cluster};
use crate::sync::lock;
use crate::system::describe::job::Job;
use crate::system::describe::stated::{Demand, Stated};

/// The pause between two looks at the other clients.
const LOOK: Duration = Duration::from_millis(10);

/// How far the clients of a trial have come.
#[derive(Default)]
pub(super) struct Progress {
    /// The clients that have finished their operations, all their work, and their overtaking.
    have_operated: BTreeSet<ClientNo>,
    have_finished: BTreeSet<ClientNo>,
    have_overtaken: BTreeSet<ClientNo>,
    /// The time for faults has ended.
    pub(super) is_over: bool,
}

impl Progress {
    /// Notes that `client` does nothing more, even if a step waits for another client.
    pub(super) fn finish(&mut self, client: ClientNo) {
        self.have_operated.insert(client);
        self.have_finished.insert(client);
        self.have_overtaken.insert(client);
    }
}

impl Shared {
    /// True if no client has work left.
    pub(super) fn is_idle(&self, cluster: &Cluster) -> bool {
        let (progress, all) = (lock(&self.progress), self.plan().clients.len());
        let is_overtaking =
            lock(&cluster.overtaking).is_wanted && progress.have_overtaken.len() < all;
        progress.have_finished.len() == all && !is_overtaking
    }

    /// Does the work of `client`, and returns when the time for faults has ended.
    pub(super) async fn work_in_trial(
        self: Arc<Self>,
        cluster: Arc<Cluster>,
        client: ClientNo,
        start_ns: u64,
    ) {
        let all = self.plan().clients.len();
        let first = async {
            self.operate(&cluster, (client, false), start_ns).await;
            lock(&self.progress).have_operated.insert(client);
            self.until(|progress| progress.have_operated.len() == all).await;
            self.run_tests(client, start_ns).await;
            lock(&self.progress).have_finished.insert(client);
        };
        let second = async {
            self.until(|_| lock(&cluster.overtaking).is_wanted).await;
            if self.plan().operations.iter().any(|op| op.overtakes && op.client == client) {
                // A client makes one call at a time.
                self.until(|progress| progress.have_operated.contains(&client)).await;
            }
            if lock(&self.progress).is_over {
                return;
            }
            let from_ns = starling_world::now();
            self.operate(&cluster, (client, true), start_ns).await;
            self.run_tests(client, start_ns).await;
            lock(&self.progress).have_overtaken.insert(client);
            self.until(|progress| progress.have_overtaken.len() == all).await;
            lock(&cluster.overtaking).note_finished(from_ns);
        };
        tokio::join!(first, second);
        self.until(|_| false).await;
    }

    /// Waits for `is_reached`, or for the end of the time for faults.
    async fn until(&self, is_reached: impl Fn(&Progress) -> bool) {
        let is_done = || {
            let progress = lock(&self.progress);
            progress.is_over || is_reached(&progress)
        };
        while !is_done() {
            time::sleep(LOOK).await;
        }
    }

    /// Runs each test, if `client` is the one for jobs.
    async fn run_tests(&self, client: ClientNo, start_ns: u64) {
        if self.plan().clients.last() != Some(&client) {
            return;
        }
        for planned in &self.plan().scripts {
            let Some((job, at_ms)) = self.job(&planned.name).zip(planned.at_ms) else { continue };
            run::sleep_until(start_ns + at_ms.min(self.plan().length.faults_ms) * 1_000_000).await;
            if self.relayed_tests().iter().all(|test| test.name != job.name) {
                // One that comes to no result gets its turn again after the faults.
                self.insist_on(job, is_disturbed).await.ok();
            }
        }
        self.run_disturbed_round().await;
    }

    /// Runs the jobs after the faults, up to the first one that fails.
    pub(super) async fn last_jobs_in_trial(&self) -> Attempted {
        let last = self.plan().scripts.iter().filter(|run| run.at_ms.is_none());
        for job in last.filter_map(|run| self.job(&run.name)) {
            // A test is carried only after a run with the same fault, in which all these passed.
            let has_served = job.is_test && self.carries() && self.have_tests_passed();
            if has_served || self.may_have_doubled() || lock(&self.findings).is_broken {
                break;
            }
            if !self.insist_on(job, || false).await.map_err(|why| job.stuck(*why))? {
                return Ok(());
            }
        }
        self.try_suspicions().await;
        Ok(())
    }

    fn job(&self, name: &str) -> Option<&Job> {
        self.jobs.iter().find(|job| job.name == name)
    }

    /// Repeats `job` until it passes, `may_fail`, or has had its time and a second attempt. True if
    /// it has passed. The error says why the last attempt came to no result.
    pub(super) async fn insist_on(&self, job: &Job, may_fail: fn() -> bool) -> Attempted<bool> {
        let Some(attempt) = &job.in_trial else { return (job.run)().await.map(|()| true) };
        let (deadline, mut pause) = (time::now() + self.ready_within, RETRY_PAUSE);
        let mut failures = 0;
        loop {
            let result = attempt().await;
            let has_passed = result.as_ref().is_ok_and(|stated| !stated.is_violation());
            if has_passed {
                exempt(job, "recovering", failures);
            } else if may_fail() {
                exempt(job, "disturbed", 1);
                return Ok(false);
            } else if failures == 0 || time::now() < deadline {
                time::timeout_at(deadline, time::sleep(pause)).await.ok();
                (failures, pause) = (failures + 1, 2 * pause);
                continue;
            }
            return result.map(|stated| event::observe(|| stated)).map(|()| has_passed);
        }
    }
}

pub(super) fn exempt(job: &Job, reason: &str, attempts: u32) {
    if attempts > 0 {
        let mut stated = Stated::new(&job.name, Demand::NeverFalse, None, String::new());
        stated.cases = vec![(Some(reason.to_owned()), attempts)];
        event::observe(|| stated);
    }
}
