//! Does for a [`Sim`](crate::Sim) what an orchestrator does: it carries out deploys, and keeps the
//! [limits](Limits) on failing machines.
//!
//! ```text
//! migrations ──> for each node: out of rotation ──> stop ──> (kill) ──> start ──> ready
//! ```
//!
//! Deploys take turns. One that has begun goes on to its end, also after the time for faults. It
//! waits without a deadline while faults go on, since those may be what holds it up.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_world::process::MachineId;
use starling_world::time::Instant;
use starling_world::{event, machine, system, task, time};
use tokio::sync::{mpsc, oneshot};

use super::Shared;
use crate::machine::NodeNo;
use crate::plan::FaultKind;
use crate::report::Finding;
use crate::report::finding::Attempted;
use crate::run::{BoxFuture, Cluster, Death, Overseer, Servers as _, host};
use crate::sync::lock;
use crate::system::describe::role::Asking;
use crate::system::draw::limits::Limits;

/// The pause between two looks at a node.
const LOOK: Duration = Duration::from_millis(50);
/// The pause before a migration is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The network of the machines that probe and migrate.
const HELPERS: u8 = 3;

thread_local! {
    /// The orchestrator's state in the run on this thread.
    static STATE: RefCell<Arc<Mutex<State>>> = RefCell::default();
}

/// True while a deploy replaces the node with this number, so that it should get no new request.
pub fn is_out_of_rotation(node: u32) -> bool {
    STATE.with_borrow(|state| lock(state).replacing == Some(NodeNo(node)))
}

/// Notes that something other than the plan's faults takes a node down.
pub fn note_disturbance() {
    STATE.with_borrow(|state| {
        lock(state).disturbed_ns.get_or_insert_with(starling_world::now);
    });
}

/// True once a fault or a deploy has begun.
pub fn is_disturbed() -> bool {
    STATE.with_borrow(|state| {
        let state = lock(state);
        state.disturbed_ns.or(state.deployed_ns).is_some()
    })
}

/// What deploys and faults have done so far.
#[derive(Default)]
pub(super) struct State {
    /// In the order of their turns.
    pub(super) upgraded: Vec<NodeNo>,
    /// When a role that promises zero downtime was first deployed.
    pub(super) deployed_ns: Option<u64>,
    /// When the first other fault began.
    pub(super) disturbed_ns: Option<u64>,
    replacing: Option<NodeNo>,
    /// The nodes that each fault has made fail, and that have not been ready since its end.
    failing: BTreeSet<(usize, NodeNo)>,
    has_migrated: bool,
    healed: Option<Instant>,
    stuck: Vec<Finding>,
}

impl State {
    fn failing(&self) -> Vec<NodeNo> {
        self.failing.iter().map(|(_, node)| *node).chain(self.replacing).collect()
    }
}

pub(super) struct Orchestrator {
    shared: Arc<Shared>,
    cluster: Arc<Cluster>,
    limits: Limits,
    /// The deploy under way holds it.
    turn: tokio::sync::Mutex<()>,
    /// What gives work to each helper machine.
    helpers: Mutex<BTreeMap<u32, mpsc::UnboundedSender<BoxFuture<'static, ()>>>>,
}

/// A step of a deploy in words, which the story of a run shows.
struct Step(String);

impl std::fmt::Debug for Step {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "deploy: {}", self.0)
    }
}

impl Overseer for Orchestrator {
    fn admits(&self, place: usize, what: &FaultKind) -> bool {
        if self.deploy_of(what).is_some() {
            return true;
        }
        let Some(victims) = self.limits.victims(what, &self.state().failing()) else {
            return false;
        };
        let limited = victims.into_iter().filter(|node| self.limits.covers(*node));
        self.state().failing.extend(limited.map(|node| (place, node)));
        note_disturbance();
        if let Some(relay) = self.shared.relay.get() {
            relay.note_fault(what.kind());
        }
        true
    }

    fn take_over(self: Arc<Self>, what: &FaultKind) -> Option<oneshot::Receiver<()>> {
        let ((nodes, pause), kind) = (self.deploy_of(what)?, what.kind());
        let (done, is_done) = oneshot::channel();
        task::spawn(async move {
            let _turn = self.turn.lock().await;
            // The time for faults may have ended while it waited.
            if done.is_closed() {
                system::count("deploy_too_late");
            } else if let Err(why) = self.deploy(kind, &nodes, pause).await {
                self.state().stuck.push(*why);
            }
            done.send(()).ok();
        });
        Some(is_done)
    }

    fn ended(self: Arc<Self>, place: usize) {
        for (_, node) in self.state().failing.iter().copied().filter(|one| one.0 == place) {
            let this = Arc::clone(&self);
            task::spawn(async move {
                // One that stays unready is reported with all others, after the faults.
                this.until_ready(node).await.ok();
                this.state().failing.remove(&(place, node));
            });
        }
    }
}

impl Orchestrator {
    /// It does nothing in the world before the first deploy or limited fault.
    pub(super) fn new(shared: &Arc<Shared>, cluster: &Arc<Cluster>, limits: Limits) -> Arc<Self> {
        STATE.set(Arc::clone(&shared.deploys));
        let (shared, turn, helpers) = (Arc::clone(shared), Default::default(), Mutex::default());
        let this = Arc::new(Self { shared, cluster: Arc::clone(cluster), limits, turn, helpers });
        cluster.overseer.get_or_init(|| Arc::<Self>::downgrade(&this));
        this
    }

    /// Waits for the deploy under way, now that the faults are over. Returns why it is stuck.
    pub(super) async fn finish(&self) -> Vec<Finding> {
        self.state().healed = Some(time::now());
        let _turn = self.turn.lock().await;
        std::mem::take(&mut self.state().stuck)
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        lock(&self.shared.deploys)
    }

    fn deploy_of(&self, what: &FaultKind) -> Option<(Vec<NodeNo>, Duration)> {
        what.turns().map(|(nodes, pause)| (nodes.to_vec(), pause))
    }

    async fn deploy(
        &self,
        kind: crate::plan::rows::Fault,
        nodes: &[NodeNo],
        pause: Duration,
    ) -> Attempted {
        let is_release = kind != crate::plan::rows::Fault::RollingRestart;
        if is_release && !std::mem::replace(&mut self.state().has_migrated, true) {
            // The old version must bear the migration, whichever role brings it.
            if nodes.iter().any(|node| self.shared.role(*node).has_zero_downtime) {
                self.state().deployed_ns.get_or_insert_with(starling_world::now);
            } else {
                note_disturbance();
            }
            self.migrate(pause).await?;
        }
        for node in nodes.iter().copied() {
            let is_upgraded = self.state().upgraded.contains(&node);
            if !is_release || !is_upgraded {
                self.replace(node, is_release || is_upgraded, pause).await?;
            }
        }
        let upgraded = self.state().upgraded.clone();
        for node in
            upgraded.into_iter().rev().filter(|_| kind == crate::plan::rows::Fault::Rollback)
        {
            self.replace(node, false, pause).await?;
        }
        Ok(())
    }

    async fn migrate(&self, pause: Duration) -> Attempted {
        for (helper, role) in (2..).zip(&self.shared.roles) {
            for step in &role.migration {
                let (name, from) = (&role.name, time::now());
                event::observe(|| Step(format!("a migration of {name} begins")));
                while let Err(why) = self.on_helper(helper, step()).await {
                    if self.is_late(from) {
                        return Err(
                            format!("the migration of {name} does not succeed: {why}").into()
                        );
                    }
                    system::count("migration_repeated");
                    time::sleep(RETRY_PAUSE).await;
                }
                time::sleep(pause).await;
            }
        }
        Ok(())
    }

    async fn replace(&self, node: NodeNo, is_upgraded: bool, pause: Duration) -> Attempted {
        if self.shared.role(node).has_zero_downtime {
            self.until_next_call().await;
        }
        let is_quiet = || lock(&self.cluster.faults).upgrade().is_some_and(|all| all.is_quiet());
        while !self.limits.allow(&self.state().failing(), &[node]) || is_quiet() {
            time::sleep(LOOK).await;
        }
        let name = self.cluster.stage().machine_name(node.0);
        self.state().replacing = Some(node);
        if self.shared.role(node).has_zero_downtime {
            self.state().deployed_ns.get_or_insert_with(starling_world::now);
            // The time for a handshake and a request that are on their way.
            time::sleep(3 * Duration::from_micros(self.cluster.stage().links.clients.delay_max_us))
                .await;
        } else {
            note_disturbance();
        }
        event::observe(|| Step(format!("{name} is asked to stop")));
        self.cluster.hold_down(node, Death::Stop);
        await_stop(self.cluster.node_machine(node), self.shared.role(node).stop_within).await;
        time::sleep(pause).await;
        if is_upgraded != self.state().upgraded.contains(&node) {
            self.state().upgraded.retain(|other| *other != node);
            self.state().upgraded.extend(is_upgraded.then_some(node));
            let version = if is_upgraded { "next" } else { "previous" };
            event::observe(|| Step(format!("{name} gets the {version} version")));
            system::count(if is_upgraded { "node_upgraded" } else { "node_rolled_back" });
        }
        self.cluster.release(node);
        self.until_ready(node).await?;
        self.state().replacing = None;
        event::observe(|| Step(format!("{name} is ready")));
        time::sleep(pause).await;
        Ok(())
    }

    /// Waits up to 2 s for a client to begin a call. A stop between calls would show little.
    async fn until_next_call(&self) {
        let (known, deadline) =
            (lock(&self.shared.calls).len(), time::now() + Duration::from_secs(2));
        while lock(&self.shared.calls).len() == known && time::now() < deadline {
            time::sleep(Duration::from_millis(1)).await;
        }
    }

    pub(super) async fn until_ready(&self, node: NodeNo) -> Attempted {
        let (from, id) = (time::now(), self.cluster.node_machine(node));
        loop {
            time::sleep(LOOK).await;
            let mut probe = self.shared.probe(node);
            let check = async move { probe.check(time::now() + Duration::from_secs(1)).await };
            let result = match machine::is_running(id) && !machine::is_paused(id) {
                true => self.on_helper(1, Box::pin(check)).await,
                false => Err("it does not run".to_owned()),
            };
            if result.is_ok() || self.is_late(from) {
                return result.map_err(|heard| self.cluster.complaint(node, &heard).into());
            }
        }
    }

    /// True if a wait that began at `from` has had its time without faults.
    fn is_late(&self, from: Instant) -> bool {
        self.state()
            .healed
            .is_some_and(|healed| time::now() >= from.max(healed) + self.shared.ready_within())
    }

    /// Runs `work` on the helper machine with this number, which is added at its first use.
    async fn on_helper(&self, number: u32, work: Asking) -> Result<(), String> {
        let add = || {
            let id = machine::add(
                &format!("observer-{number}"),
                self.shared.address(host(HELPERS, number)),
            );
            let (give, mut given) = mpsc::unbounded_channel();
            machine::start(id, move || async move {
                while let Some(work) = given.recv().await {
                    task::spawn(work);
                }
            });
            give
        };
        let (done, result) = oneshot::channel();
        let work = Box::pin(async move { drop(done.send(work.await)) });
        lock(&self.helpers).entry(number).or_insert_with(add).send(work).ok();
        result.await.expect("a helper is never stopped")
    }
}

/// Waits for the process of `id`, which was asked to stop. Kills it when it has run for `left`
/// since.
pub(super) async fn await_stop(id: MachineId, mut left: Duration) {
    let epoch = machine::epoch(id);
    while machine::is_running(id) && machine::epoch(id) == epoch {
        if left.is_zero() {
            machine::kill_process(id);
        } else if !machine::is_paused(id) {
            left = left.saturating_sub(LOOK);
        }
        time::sleep(LOOK).await;
    }
}
