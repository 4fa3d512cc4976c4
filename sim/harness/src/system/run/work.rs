//! What the machines of clients do in a run: operations and jobs, under faults and after them.

use std::sync::Arc;
use std::time::Duration;

use serde_json::Value;
use starling_events::world;
use starling_world::{event, task, time, trace};

use super::Shared;
use super::orchestrator::is_disturbed;
use super::probes::Baseline;
use super::trial_work::exempt;
use crate::dice::Dice;
use crate::machine::ClientNo;
use crate::plan::Plan as _;
use crate::report::Finding;
use crate::report::finding::Attempted;
use crate::run::{self, Cluster};
use crate::sync::lock;
use crate::system::describe::check::{Call, Outcome};
use crate::system::describe::clients::{CLIENTS, Client};
use crate::system::describe::job::Job;
use crate::system::draw::script::LastOperation;

/// After the faults, the time for operations to end, and then for each last one to succeed.
pub(super) const PROGRESS_WITHIN: Duration = Duration::from_secs(20);

/// The pause before a last operation or a continuous job is repeated.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// What came of a call.
#[derive(Default)]
pub(super) struct Called {
    is_ok: bool,
    /// A pause, and the operation that follows it.
    next: Option<(Duration, Value)>,
    pub(super) reason: Option<String>,
}

impl Shared {
    pub(super) fn clients_seed(&self) -> u64 {
        self.plan().clients_seed.unwrap_or(self.plan().seed)
    }

    pub(super) fn client(&self, (number, id): (ClientNo, u32), attempt: u64) -> Client {
        let seed = self.clients_seed();
        let rng = Dice::new(seed).stream("call", attempt, id.into());
        let is_last = number.index() == self.plan().clients.len();
        Client { number, operation: id, rng, is_last, seed, target: None, reason: None }
    }

    /// Performs one operation, on the machine of its client.
    pub(super) async fn perform(&self, client: Client, op: &Value) -> Called {
        let Some(clients) = &self.clients else { return Called::default() };
        let (number, id) = (client.number, client.operation);
        let amended = clients.amend.as_ref().map(|amend| amend(op, number, &lock(&self.calls)));
        let op = amended.as_ref().unwrap_or(op);
        let machine = starling_world::process::current().machine.number();
        CLIENTS.with_borrow_mut(|clients| clients.insert(machine, client));
        let (from_ns, outcome) = (starling_world::now(), Outcome::Unknown);
        let call = Call { id, client: number, op: op.clone(), outcome, from_ns, to_ns: u64::MAX };
        let place = lock(&self.calls).len();
        lock(&self.calls).push(call);
        trace::add(world::ClientCalled { call: place }.pack());
        let calling = clients.operations.call(op);
        let outcome = match clients.timeout {
            Some(timeout) => time::timeout(timeout, calling).await.unwrap_or(Outcome::Unknown),
            None => calling.await,
        };
        let is_ok = matches!(outcome, Outcome::Ok(_));
        {
            let call = &mut lock(&self.calls)[place];
            (call.outcome, call.to_ns) = (outcome, starling_world::now());
        }
        trace::add(world::ClientReturned { call: place, is_ok }.pack());
        if is_ok {
            // Plans can tie a fault to this.
            trace::add(world::ClientAcked { op: id, siblings: 0 }.pack());
        }
        let next = clients.follow.as_ref().and_then(|follow| follow(&lock(&self.calls)[place]));
        let reason = crate::system::describe::clients::client().reason;
        let first_line = reason.iter().filter_map(|text| text.lines().next());
        lock(&self.reasons).extend(first_line.map(|line| (place, line.to_owned())));
        Called { is_ok, next, reason }
    }

    /// The most calls that one operation leads to. It is enough to drain a queue of all others.
    fn calls_max(&self) -> u64 {
        1_000 + 4 * self.plan().operations.len() as u64
    }

    /// Waits until this time of the plan. False if the faults are over.
    async fn reach(&self, start_ns: u64, at_ms: u64) -> bool {
        run::sleep_until(start_ns + at_ms.min(self.plan().length.faults_ms) * 1_000_000).await;
        // Shrinking may end the faults at the very moment of the last operation.
        starling_world::now() <= start_ns + (self.plan().length.faults_ms + 1) * 1_000_000
    }

    /// Performs the operations and jobs of `client` until the faults end.
    pub(super) async fn work(
        self: Arc<Self>,
        cluster: Arc<Cluster>,
        client: ClientNo,
        start_ns: u64,
    ) {
        let jobs = self.jobs.iter().filter(|_| self.plan().clients.last() == Some(&client));
        let repeat = |job: &Job| Arc::clone(&self).repeat(cluster.clone(), job.clone(), start_ns);
        let jobs: Vec<_> = jobs.map(|job| task::spawn(repeat(job))).collect();
        self.operate(&cluster, (client, false), start_ns).await;
        // If it ended now, the run up to a later operation would differ from one without it.
        self.reach(start_ns, u64::MAX).await;
        for job in jobs {
            job.await.ok();
        }
    }

    /// Performs the operations of `client` until the script ends. One under way stays unknown.
    pub(super) async fn work_beside_script(
        self: Arc<Self>,
        cluster: Arc<Cluster>,
        client: ClientNo,
        start_ns: u64,
    ) {
        tokio::select! {
            biased;
            _ = self.script_end.wait() => {}
            () = self.operate(&cluster, (client, false), start_ns) => {}
        }
    }

    /// Performs the usual operations of `client`, or those with which it `overtakes`.
    pub(super) async fn operate(
        &self,
        cluster: &Cluster,
        (client, overtakes): (ClientNo, bool),
        start_ns: u64,
    ) {
        let mut own = Vec::from_iter(&self.plan().operations);
        own.retain(|op| op.client == client && op.overtakes == overtakes);
        own.sort_by_key(|operation| operation.at_ms);
        for operation in own {
            let (mut at_ms, mut op) = (operation.at_ms, operation.op.clone());
            for attempt in 0..self.calls_max() {
                if !self.reach(start_ns, at_ms).await {
                    return;
                }
                if attempt == 0 {
                    let ms = (starling_world::now() - start_ns) / 1_000_000;
                    lock(&self.called_ms).push((operation.id, ms));
                }
                let from_ns = starling_world::now();
                let called = self.perform(self.client((client, operation.id), attempt), &op).await;
                // In a trial, all operations of the other client overtake.
                if !self.plan().trial {
                    lock(&cluster.overtaking).note_finished(from_ns);
                }
                let Some((pause, next)) = called.next else { break };
                let passed = Duration::from_nanos(starling_world::now() - start_ns);
                (at_ms, op) = ((passed + pause).as_millis() as u64, next);
            }
        }
    }

    /// Runs `job` at its times, but never twice at once.
    async fn repeat(self: Arc<Self>, cluster: Arc<Cluster>, job: Job, start_ns: u64) {
        let own = self.plan().scripts.iter().filter(|run| run.name == job.name);
        for at_ms in own.filter_map(|run| run.at_ms) {
            while self.reach(start_ns, at_ms).await {
                let from_ns = starling_world::now();
                if job.is_suite {
                    self.attempt_suite(&job).await;
                } else {
                    self.attempt(&job).await.ok();
                }
                lock(&cluster.overtaking).note_finished(from_ns);
                if !job.is_continuous {
                    break;
                }
                time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    async fn attempt(&self, job: &Job) -> Attempted {
        let result = (job.run)().await;
        lock(&self.attempts).push((job.name.clone(), result.is_ok()));
        result
    }

    /// Runs a suite once under faults. A failure counts only if no fault has begun by its end.
    async fn attempt_suite(&self, job: &Job) {
        let Some(run) = &job.in_trial else { return };
        match run().await {
            Ok(stated) if !stated.is_violation() || !is_disturbed() => event::observe(|| stated),
            Err(_) if !is_disturbed() => lock(&self.attempts).push((job.name.clone(), false)),
            Ok(_) | Err(_) => exempt(job, "disturbed", 1),
        }
    }

    /// Repeats each last operation until it succeeds. The error says which does not in time.
    pub(super) async fn work_last(self: Arc<Self>, baseline: Baseline) -> Attempted {
        for last in &self.plan().last_operations {
            self.insist(last).await?;
        }
        self.recover(&baseline, false).await
    }

    /// Performs `last` and the operations that follow it. Each success renews their time.
    async fn insist(&self, last: &LastOperation) -> Attempted {
        let (who, mut op) = ((self.plan().stage().observer(), last.id), last.op.clone());
        let (mut attempt, mut reason) = (0, None);
        let stuck = |op: &Value, what: String, reason: Option<String>| {
            let why = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
            let op = self.clients.as_ref().and_then(|all| all.operations.describe(op).ok());
            let finding = Finding::new(format!("{} {what}{why}", op.unwrap_or_default()));
            Err(Finding { is_after_faults: true, ..finding }.into())
        };
        while attempt < self.calls_max() {
            let succeed = async {
                loop {
                    let called = self.perform(self.client(who, attempt), &op).await;
                    attempt += 1;
                    if called.is_ok {
                        return called.next;
                    }
                    reason = called.reason;
                    op = called.next.map_or(op.take(), |(_, next)| next);
                    time::sleep(RETRY_PAUSE).await;
                }
            };
            let Ok(next) = time::timeout(PROGRESS_WITHIN, succeed).await else {
                return stuck(&op, format!("does not succeed within {PROGRESS_WITHIN:?}"), reason);
            };
            let Some((pause, next)) = next else { return Ok(()) };
            time::sleep(pause).await;
            op = next;
        }
        stuck(&last.op, format!("has not come to an end after {attempt} calls"), reason)
    }

    /// Repeats each last job until it comes to a result.
    pub(super) async fn last_jobs(self: Arc<Self>) -> Attempted {
        if self.plan().trial {
            return self.last_jobs_in_trial().await;
        }
        let last = self.plan().scripts.iter().filter(|run| run.at_ms.is_none());
        for job in last.filter_map(|run| self.jobs.iter().find(|job| job.name == run.name)) {
            let stuck = |why: Box<Finding>| job.stuck(*why);
            if job.is_suite {
                self.insist_on(job, || false).await.map_err(stuck)?;
                continue;
            }
            let deadline = time::now() + PROGRESS_WITHIN;
            while let Err(why) = self.attempt(job).await {
                if time::now() >= deadline {
                    return Err(stuck(why));
                }
                time::sleep(4 * RETRY_PAUSE).await;
            }
        }
        Ok(())
    }
}
