//! Runs the tests of a trial through the [relay](super::relay), and decides what their results
//! mean. `sim/docs/verdicts.md` has the rules for users.
//!
//! ```text
//! warm-up ──> round with the fault ──> review ──> audits and tests ──> control runs
//! ```
//!
//! The review exempts a failure on evidence from the round's own requests. Any other failure is a
//! suspicion, and so is a read that has lost its data. The harness may have caused it: by a hold, a
//! resent write, or a second client. So a *control run* does the same to the tests without a fault,
//! and the suspicion counts only if that passes. Control runs come last, since they change data.

use std::sync::Arc;
use std::time::Duration;

use starling_world::{event, time};

use super::Shared;
use super::relay::Relay;
use super::relay::reread::Loss;
use super::relay::resend::Backoff;
use super::relay::round::{Handling, Round};
use super::relay::turns::{self, Lane};
use super::trial_work::exempt;
use crate::plan::rows::Fault;
use crate::report::Finding;
use crate::report::steps::{Doubt, TestResult};
use crate::sync::lock;
use crate::system::describe::job::Job;
use crate::system::describe::stated::{Demand, Stated};

/// What the tests of a trial have shown so far.
#[derive(Default)]
pub(super) struct Findings {
    /// The rounds in the time for faults: one, or two if a client has overtaken.
    rounds: Vec<Finished>,
    suspicions: Vec<Suspicion>,
    /// A test has failed before any fault.
    pub(super) is_broken: bool,
    pub(super) result: TestResult,
}

#[derive(Clone)]
struct Finished {
    round: Arc<Round>,
    began_ns: u64,
    ended_ns: u64,
    /// That of the first test that has not passed.
    failure: Option<Failure>,
}

#[derive(Clone)]
struct Failure {
    /// The place of the test.
    test: usize,
    details: Box<Finding>,
    /// False: it has timed out, or called itself inconclusive.
    has_result: bool,
}

struct Suspicion {
    /// The place of its round.
    lane: usize,
    cause: Cause,
}

enum Cause {
    Failure(Failure),
    /// With the time from the end of the round until they were last seen.
    Losses(Vec<Loss>, Duration),
}

impl Shared {
    /// The tests that run through the relay.
    pub(super) fn relayed_tests(&self) -> Vec<&Job> {
        let has_relay = self.relay.get().is_some();
        self.jobs.iter().filter(|job| has_relay && job.is_test && job.relayed.is_some()).collect()
    }

    pub(super) fn relay(&self) -> &Relay {
        self.relay.get().expect("a plan with `testing` and a client has a relay")
    }

    pub(super) fn carries(&self) -> bool {
        self.plan().testing.is_some_and(|testing| testing.carry)
    }

    pub(super) fn may_have_doubled(&self) -> bool {
        self.relay.get().is_some_and(|relay| relay.may_have_doubled())
    }

    /// Runs the tests before the plan's times begin.
    pub(super) async fn warm_up(self: Arc<Self>) {
        if let Some(finished) = self.insist_on_round().await {
            self.relay().set_usual(finished.round);
        }
    }

    /// Runs the tests in the time for faults.
    pub(super) async fn run_disturbed_round(&self) {
        if self.relayed_tests().is_empty() || lock(&self.findings).is_broken {
            return;
        }
        let Some(finished) = self.insist_on_round().await else { return };
        let mut findings = lock(&self.findings);
        findings.result.has_no_new_data = finished.round.has_no_new_data();
        findings.rounds.push(finished);
        findings.rounds.sort_by_key(|one| one.round.mark.0);
    }

    /// Repeats a round until it passes or a fault has begun. `None`: it keeps failing by itself.
    async fn insist_on_round(&self) -> Option<Finished> {
        let (mut backoff, mut failed) = (Backoff::within(self.ready_within), Vec::new());
        loop {
            let handling = if self.carries() { Handling::Carry } else { Handling::Nothing };
            let finished = self.run_round(handling).await;
            let is_calm = self.relay().fault_ns().is_none();
            let Some(failure) = finished.failure.as_ref().filter(|_| is_calm) else {
                for test in failed {
                    exempt(self.test(test), "recovering", 1);
                }
                return Some(finished);
            };
            if !backoff.next().await && !failed.is_empty() {
                lock(&self.findings).is_broken = true;
                self.fail(failure.test, (*failure.details).clone());
                return None;
            }
            failed.push(failure.test);
        }
    }

    async fn run_round(&self, handling: Handling) -> Finished {
        let (round, began_ns) = (self.relay().new_round(handling), starling_world::now());
        if let Handling::TakeTurns(lane) = &round.handling {
            lane.take_turn().await;
        }
        let mut failure = None;
        for (test, job) in self.relayed_tests().into_iter().enumerate() {
            let Some(run) = &job.relayed else { continue };
            match self.relay().record(&round, job.is_carried, run(round.mark)).await {
                Ok(stated) if !stated.is_violation() => event::observe(|| stated),
                Ok(Stated { details, .. }) => {
                    failure.get_or_insert(Failure { test, details, has_result: true });
                }
                Err(why) => {
                    let details = why.after("the script ").into();
                    failure.get_or_insert(Failure { test, details, has_result: false });
                }
            }
        }
        if let Handling::TakeTurns(lane) = &round.handling {
            lane.leave();
        }
        Finished { round, began_ns, ended_ns: starling_world::now(), failure }
    }

    /// Looks at the rounds once the services have recovered, before anything else changes data.
    pub(super) async fn review(self: Arc<Self>) {
        let rounds = lock(&self.findings).rounds.clone();
        let has_failure = rounds.iter().any(|one| one.failure.is_some());
        for (lane, finished) in rounds.iter().enumerate() {
            let cause = if let Some(failure) = &finished.failure {
                if let Some(doubt) = self.doubt(finished, failure).await {
                    self.exempt_test(failure.test, doubt);
                    continue;
                }
                Cause::Failure(failure.clone())
            } else if finished.round.ends_with_stand_in() {
                self.exempt_test(self.relayed_tests().len() - 1, Doubt::Resent);
                continue;
            } else if has_failure || self.has_met_operations(finished.began_ns, u64::MAX) {
                continue;
            } else {
                let losses = self.relay().losses(&finished.round).await;
                if losses.is_empty() {
                    continue;
                }
                Cause::Losses(
                    losses,
                    Duration::from_nanos(starling_world::now() - finished.ended_ns),
                )
            };
            lock(&self.findings).suspicions.push(Suspicion { lane, cause });
        }
    }

    /// The evidence that exempts `failure`, if there is any.
    async fn doubt(&self, finished: &Finished, failure: &Failure) -> Option<Doubt> {
        if let Some(doubt) = self.relay().doubt(&finished.round, failure.test) {
            Some(doubt)
        } else if !failure.has_result && !self.carries() {
            Some(Doubt::NoResult)
        } else if self.has_met_operations(finished.began_ns, finished.ended_ns) {
            Some(Doubt::SharedData)
        } else {
            self.relay().was_waiting(&finished.round, failure.test).await.then_some(Doubt::Waiting)
        }
    }

    /// True if an operation of the workload has run in this time.
    fn has_met_operations(&self, from_ns: u64, to_ns: u64) -> bool {
        lock(&self.calls).iter().any(|call| call.from_ns < to_ns && call.to_ns > from_ns)
    }

    /// True if the tests have passed in spite of the fault.
    pub(super) fn have_tests_passed(&self) -> bool {
        lock(&self.findings).rounds.iter().all(|one| one.failure.is_none())
    }

    /// Fails the run for the first suspicion that no control run explains.
    pub(super) async fn try_suspicions(&self) {
        let suspicions = std::mem::take(&mut lock(&self.findings).suspicions);
        let rounds =
            Vec::from_iter(lock(&self.findings).rounds.iter().map(|one| Arc::clone(&one.round)));
        for Suspicion { lane, mut cause } in suspicions {
            let (own, test) = (&rounds[lane], cause.test());
            let (doubt, controls) = controls(&rounds, lane, &cause);
            for handlings in controls {
                if !self.survives_control(handlings, lane, own, &mut cause).await {
                    // A read that changes by itself takes nothing from a test that has passed.
                    match cause {
                        Cause::Failure(_) => self.exempt_test(test, doubt),
                        Cause::Losses(..) => exempt(self.test(test), "changing-read", 1),
                    }
                    return;
                }
            }
            let details = match &cause {
                Cause::Failure(failure) => {
                    failure.details.clone().after(&(own.account(test).join("\n") + "\n"))
                }
                Cause::Losses(losses, _) => losses[0].sentences().into(),
            };
            self.fail(cause.test(), details);
        }
    }

    /// Runs one control. False: it explains `cause`. Of losses, it removes those that it has too.
    async fn survives_control(
        &self,
        control: Control,
        lane: usize,
        original: &Round,
        cause: &mut Cause,
    ) -> bool {
        starling_world::system::count("control_run");
        let rounds = match control {
            Control::Alone(handling) => vec![self.run_round(handling).await],
            Control::InTurns(order) => {
                let [one, other] =
                    Lane::pair(order).map(|lane| self.run_round(Handling::TakeTurns(lane)));
                let (one, other) = tokio::join!(one, other);
                vec![one, other]
            }
        };
        if rounds.iter().any(|one| one.failure.is_some()) {
            return rounds[lane].round.has_failed_untreated();
        }
        let Cause::Losses(losses, age) = cause else { return true };
        time::sleep(*age).await;
        for loss in std::mem::take(losses) {
            if loss.is_kept_in(original, &rounds[lane].round).await {
                losses.push(loss);
            }
        }
        !losses.is_empty()
    }

    fn test(&self, place: usize) -> &Job {
        self.relayed_tests()[place]
    }

    fn exempt_test(&self, test: usize, doubt: Doubt) {
        let job = self.test(test);
        exempt(job, doubt.name(), 1);
        let is_outage = self.relay().began_ns(Fault::Overtaking).is_none();
        let result = &mut lock(&self.findings).result;
        result.doubt = Some(doubt);
        result.may_carry = job.is_carried && is_outage && !self.carries();
    }

    fn fail(&self, test: usize, details: Finding) {
        event::observe(|| Stated::new(&self.test(test).name, Demand::Always, Some(false), details));
    }
}

impl Cause {
    fn test(&self) -> usize {
        match self {
            Self::Failure(failure) => failure.test,
            Self::Losses(losses, _) => losses[0].test(),
        }
    }
}

enum Control {
    Alone(Handling),
    InTurns(turns::Order),
}

/// The control runs for a suspicion in the round at `lane`, and what it means if one fails.
fn controls(rounds: &[Arc<Round>], lane: usize, cause: &Cause) -> (Doubt, Vec<Control>) {
    let own = &rounds[lane];
    if let [first, second] = rounds {
        let is_mixed_up =
            matches!(cause, Cause::Failure(_)) && own.has_got_data_of(&rounds[1 - lane]);
        let orders = if is_mixed_up { Vec::new() } else { turns::orders([first, second]) };
        return (Doubt::SharedData, orders.into_iter().map(Control::InTurns).collect());
    }
    let is_needed = own.treatment().is_some() || matches!(cause, Cause::Losses(..));
    let imitation = is_needed.then(|| Control::Alone(Handling::Imitate(Arc::clone(own))));
    (own.treatment().unwrap_or(Doubt::Held), Vec::from_iter(imitation))
}
