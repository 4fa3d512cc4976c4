//! Stands between the tests of a trial and the services. It records what each request meets, and
//! can carry a test through an outage.
//!
//! An *outage* lasts from the beginning of a fault until all services are ready and have settled.
//! To *hold* the tests is to suspend their machine, so that none of their timeouts expires. The
//! relay runs in the harness, and goes on meanwhile.
//!
//! Up to the first fault it does the same whether it carries or not, so both runs can fork there.

mod connection;
pub(super) mod evidence;
mod exchange;
mod message;
pub(super) mod reread;
pub(super) mod resend;
pub(super) mod round;
pub(super) mod turns;

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use starling_world::net::divert::{self, Diverted, Mark};
use starling_world::process::MachineId;
use starling_world::{machine, system, task, time};
use tokio::sync::Notify;

use self::round::{Handling, Round, TestRun};
use super::orchestrator::Orchestrator;
use crate::plan::rows::Fault;
use crate::run::Cluster;
use crate::sync::lock;

/// The pause between two looks at an outage or a response.
const LOOK: Duration = Duration::from_millis(50);
/// The least time that services get to reconnect to each other, once all are ready.
const SETTLE_MIN: Duration = Duration::from_secs(2);

pub(super) struct Relay {
    cluster: Arc<Cluster>,
    /// The machine that runs the tests.
    machine: MachineId,
    ready_within: Duration,
    outage_begins: Notify,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The place of each is its mark.
    rounds: Vec<Arc<Round>>,
    usual: Option<Arc<Round>>,
    /// The faults that have begun, with their times on the tests' clock.
    faults: Vec<(Fault, u64)>,
    /// The trusted nodes, each with its number of starts before the first fault.
    trusted: Vec<(MachineId, u32)>,
    is_in_outage: bool,
    may_have_doubled: bool,
    /// The number of reasons to hold the tests, and since when there has been one.
    holds: u32,
    held_since_ns: u64,
    /// The length of all earlier holds.
    held_ns: u64,
}

impl Relay {
    /// Starts to serve the tests on `machine`. The harness must call this, and no machine.
    pub(super) fn start(
        cluster: &Arc<Cluster>,
        orchestrator: &Arc<Orchestrator>,
        machine: MachineId,
        ready_within: Duration,
        settle: Duration,
    ) -> Arc<Self> {
        // A test may run in a service, and call that at `localhost`.
        for node in cluster.stage().node_numbers() {
            divert::include_loopback(cluster.node_machine(node));
        }
        let relay = Arc::new(Self {
            cluster: Arc::clone(cluster),
            machine,
            ready_within,
            outage_begins: Notify::new(),
            state: Mutex::default(),
        });
        task::spawn(Arc::clone(&relay).accept_all());
        task::spawn(Arc::clone(&relay).follow_outages(Arc::clone(orchestrator), settle));
        relay
    }

    pub(super) fn new_round(&self, handling: Handling) -> Arc<Round> {
        let mut state = self.state();
        let round = Arc::new(Round::new(Mark(state.rounds.len()), handling, state.usual.clone()));
        state.rounds.push(Arc::clone(&round));
        round
    }

    /// Notes that the recovery of the node on `id` is not under test.
    pub(super) fn trust(&self, id: MachineId) {
        self.state().trusted.push((id, machine::epoch(id)));
    }

    /// True if `route` leads to a trusted node that has lost its memory.
    fn leads_to_restarted(&self, route: &Diverted) -> bool {
        let mut trusted = self.state().trusted.clone().into_iter();
        trusted
            .any(|(id, epoch)| machine::ip(id) == route.target.ip() && machine::epoch(id) > epoch)
    }

    /// Later rounds are compared with this one.
    pub(super) fn set_usual(&self, round: Arc<Round>) {
        self.state().usual = Some(round);
    }

    /// Runs the next `test` of `round`. It must open its connections with the round's mark.
    pub(super) async fn record<T>(
        &self,
        round: &Round,
        is_carried: bool,
        test: impl Future<Output = T>,
    ) -> T {
        if is_carried && matches!(round.handling, Handling::Carry) {
            self.until_recovered().await;
        }
        let place = round.record().tests.len();
        let run = TestRun { is_carried, began_ns: self.clock_ns(), ..TestRun::default() };
        round.record().tests.push(run);
        let result = test.await;
        let (now_ns, mut record) = (self.clock_ns(), round.record());
        record.tests[place] = TestRun {
            ended_ns: Some(now_ns),
            last_pause_ns: record.active_ns.take().map_or(0, |ns| now_ns - ns),
            is_cut_off: record.entries.iter().any(|one| one.test == place && is_down(&one.route)),
            ..run
        };
        result
    }

    /// Notes that a fault begins. Another client that overtakes is no outage.
    pub(super) fn note_fault(&self, kind: Fault) {
        let (now_ns, mut state) = (self.clock_ns(), self.state());
        state.faults.push((kind, now_ns));
        if kind != Fault::Overtaking {
            state.is_in_outage = true;
            self.outage_begins.notify_one();
        }
    }

    /// When the first fault began, on the tests' clock.
    pub(super) fn fault_ns(&self) -> Option<u64> {
        self.state().faults.first().map(|(_, at_ns)| *at_ns)
    }

    /// When the first fault of this `kind` began.
    pub(super) fn began_ns(&self, kind: Fault) -> Option<u64> {
        self.state().faults.iter().find(|(own, _)| *own == kind).map(|(_, at_ns)| *at_ns)
    }

    /// True if it has resent a request that its server does not promise to bear twice.
    pub(super) fn may_have_doubled(&self) -> bool {
        self.state().may_have_doubled
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    /// The time of the run without all holds.
    fn clock_ns(&self) -> u64 {
        let state = self.state();
        (if state.holds > 0 { state.held_since_ns } else { starling_world::now() }) - state.held_ns
    }

    fn is_in_outage(&self) -> bool {
        self.state().is_in_outage
    }

    async fn until_recovered(&self) {
        while self.is_in_outage() {
            time::sleep(LOOK).await;
        }
    }

    /// Holds the tests during `work`, and notes the time at the latest request of `round`. The
    /// caller must not drop this early.
    async fn holding<T>(&self, round: &Round, work: impl Future<Output = T>) -> T {
        if self.state().holds == 0 {
            self.state().held_since_ns = starling_world::now();
            machine::suspend(self.machine);
        }
        self.state().holds += 1;
        let result = work.await;
        self.state().holds -= 1;
        if self.state().holds == 0 {
            let held_ns = starling_world::now() - self.state().held_since_ns;
            self.state().held_ns += held_ns;
            if let Some(latest) = round.requests().last() {
                latest.exchange().treatment.held_ns += held_ns;
            }
            machine::resume(self.machine);
        }
        result
    }

    async fn accept_all(self: Arc<Self>) {
        loop {
            let route = divert::next().await;
            let round = Arc::clone(&self.state().rounds[route.mark.0]);
            task::spawn(connection::serve(Arc::clone(&self), round, route));
        }
    }

    /// Ends each outage, and holds a test that is carried until then.
    async fn follow_outages(self: Arc<Self>, orchestrator: Arc<Orchestrator>, settle: Duration) {
        loop {
            self.outage_begins.notified().await;
            let recovery = async {
                let mut known = 0;
                while known < self.state().faults.len() {
                    known = self.state().faults.len();
                    self.until_ready(&orchestrator).await;
                    time::sleep(settle.max(SETTLE_MIN)).await;
                }
                self.state().is_in_outage = false;
            };
            let carried = self.state().rounds.iter().find(|round| round.is_carried()).cloned();
            match carried {
                Some(round) => self.holding(&round, recovery).await,
                None => recovery.await,
            }
        }
    }

    /// Waits for the end of the faults, and then for the nodes. The check `progress` reports a node
    /// that is late.
    async fn until_ready(&self, orchestrator: &Orchestrator) {
        let faults = lock(&self.cluster.faults).upgrade();
        while faults.as_ref().is_some_and(|faults| !faults.is_calm_for(Duration::ZERO)) {
            time::sleep(LOOK).await;
        }
        let deadline = time::now() + self.ready_within;
        for node in self.cluster.stage().node_numbers() {
            time::timeout_at(deadline, orchestrator.until_ready(node)).await.ok();
        }
    }
}

/// True if the process that has opened `route` is gone.
fn is_down(route: &Diverted) -> bool {
    let id = route.owner.machine;
    machine::epoch(id) != route.owner.epoch || !machine::is_running(id) || system::is_dying(id)
}
