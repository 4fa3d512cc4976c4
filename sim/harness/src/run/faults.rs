//! Begins and ends the faults of a run, and writes down their effects for the checks.
//!
//! Faults may overlap. The state of a link, disk or process follows from the set of faults that are
//! active. It is computed anew whenever one begins or ends, so the end of one fault never repairs
//! what another still breaks.

mod aim;
mod effects;
mod links;
mod messages;
mod middleboxes;
mod names;
mod quiet;
mod record;
mod schedule;
mod script;
pub(crate) mod scripted;
mod substitutes;
mod tap;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use starling_events::world;
use starling_world::net::middlebox::Action;
use starling_world::{clock, disk, machine, tcp, trace};

use super::cluster::{Cluster, Death};
use super::course::{Course, Entry, Harm, Onset};
use super::{BoxFuture, lock};
use crate::effect::Disturbance;
use crate::machine::NodeNo;
use crate::plan::step::Step;
use crate::plan::{Cause, Fault, FaultKind};
use crate::report::{NOT_INJECTED, Report};

pub(super) use messages::Overtaking;

/// Injects the faults that only one system has. Each is known by its place in the plan. They
/// [log](Faults::log) their own effects.
pub trait OwnFaults: Send + Sync + 'static {
    /// Applies the beginning of a fault, or its end.
    fn change(&self, place: usize, begins: bool);

    /// Runs the steps between those two. The future is dropped when the fault ends.
    fn play(&self, place: usize) -> BoxFuture<'_, ()>;
}

/// What has a say in the common faults of a run. Each is known by its place in the plan.
pub(crate) trait Overseer: Send + Sync {
    /// Asked right before a fault begins. False: it is left out.
    fn admits(&self, place: usize, what: &FaultKind) -> bool;

    /// `Some`: it runs the steps of this fault itself, and the fault ends when they do.
    fn take_over(self: Arc<Self>, what: &FaultKind) -> Option<tokio::sync::oneshot::Receiver<()>>;

    fn ended(self: Arc<Self>, place: usize);
}

/// Ends a run with the [state](Report::state) that its fault has left.
pub(crate) type EndProbe = fn(u64) -> !;

/// No plan has so many faults.
const FIRST_SCRIPTED: usize = 1 << 30;

/// The faults of a run.
pub struct Faults {
    /// Those of the plan, and then that of a branch. Their places count from 0.
    planned: boxcar::Vec<Entry>,
    /// Those of a script. Their places count from [`FIRST_SCRIPTED`], so that the places in a
    /// branch are those of the plan that replays it.
    scripted: boxcar::Vec<Entry>,
    /// The place of the fault that a branch has added.
    branch: OnceLock<usize>,
    is_trial: bool,
    has_steps_in_start: bool,
    /// Only a branch that is a probe has it.
    end_probe: OnceLock<EndProbe>,
    pub(super) cluster: Arc<Cluster>,
    state: Mutex<State>,
    /// Wakes the faults under way when a [quiet period](Self::pause) begins.
    quiet_begins: tokio::sync::Notify,
}

#[derive(Default)]
struct State {
    /// The active faults: their places in the plan, and when they began.
    active: BTreeMap<usize, u64>,
    /// The active faults that do nothing now: flapping links that are whole.
    resting: BTreeSet<usize>,
    /// The nodes that each fault keeps down, since when, and how.
    held: BTreeMap<(usize, NodeNo), (u64, Death)>,
    /// The addresses that nodes have left, in order.
    left_addresses: Vec<(NodeNo, std::net::IpAddr)>,
    /// True once healing begins. No fault begins after that.
    over: bool,
    log: Vec<Disturbance>,
    /// The places of the faults of the plan that have begun.
    begun: BTreeSet<usize>,
    /// Those of the faults that the overseer or a branch has left out.
    refused: BTreeSet<usize>,
    quiet: quiet::Quiet,
    /// For each fault with a substitute that was due: whether it had anything to hit.
    fits: BTreeMap<usize, bool>,
    record: record::Record,
    script: scripted::State,
    /// True once steps are watched.
    has_tap: bool,
    /// The steps at which aimed faults began, in words, by the ids of the faults.
    hits: BTreeMap<u32, String>,
    /// Their times in the plan.
    aimed_ms: Vec<(u32, u64)>,
    /// What the active faults of single messages have hit, and how many steps they have let pass.
    hit_steps: BTreeMap<usize, messages::Hit>,
    passed_steps: BTreeMap<usize, u64>,
}

/// What begins and ends faults.
#[derive(Clone)]
struct Injection {
    faults: Arc<Faults>,
    own: Option<Arc<dyn OwnFaults>>,
}

impl Injection {
    fn begin(&self, place: usize) {
        let fault = self.faults.entry(place);
        if place >= FIRST_SCRIPTED {
            lock(&self.faults.state).active.insert(place, starling_world::now());
            return self.change(place, true);
        }
        self.faults.choose_between(place);
        {
            let mut state = lock(&self.faults.state);
            if state.over && !fault.is_outage() || state.refused.contains(&place) {
                return;
            } else if !fault.is_outage() && state.quiet.leaves_out(place)
                || self.faults.overseer(place).is_some_and(|(one, what)| !one.admits(place, what))
            {
                state.refused.insert(place);
                return;
            }
            state.active.insert(place, starling_world::now());
            state.begun.insert(place);
        }
        trace::add(world::FaultBegins { fault: world::FaultId(fault.id) }.pack());
        self.change(place, true);
    }

    /// Runs the steps of a fault between its beginning and its end. Returns only if it is to end
    /// early.
    async fn play(&self, place: usize) {
        match self.faults.common(place) {
            Some(kind) if self.faults.hits_messages(place) => {
                return self.faults.play_on_message(place, kind.kind()).await;
            }
            Some(FaultKind::Signal { node, .. }) => return self.faults.until_stopped(*node).await,
            Some(kind) => self.faults.play(place, kind).await,
            None => self.own().play(place).await,
        }
        std::future::pending().await
    }

    fn end(&self, place: usize) {
        let faults = &self.faults;
        let start_ns = {
            let mut state = lock(&faults.state);
            state.resting.remove(&place);
            state.active.remove(&place)
        };
        let Some(start_ns) = start_ns else { return };
        let end_ns = starling_world::now();
        if place < FIRST_SCRIPTED {
            trace::add(world::FaultEnds { fault: world::FaultId(faults.entry(place).id) }.pack());
            lock(&faults.state).record.ended.push((place, start_ns, end_ns));
        }
        self.change(place, false);
        if let Some((overseer, _)) = faults.overseer(place).filter(|_| place < FIRST_SCRIPTED) {
            overseer.ended(place);
        }
        for fault in faults.effects_of(place) {
            faults.log(Disturbance { fault, start_ns, end_ns });
        }
    }

    fn change(&self, place: usize, begins: bool) {
        match &self.faults.entry(place).what {
            Harm::Cause(Cause::Common(kind)) => self.faults.change(place, kind, begins),
            Harm::Cause(Cause::Own { .. }) => self.own().change(place, begins),
            Harm::Link(..) => self.faults.set_links(),
            Harm::Down(node, death) => self.faults.set_down(place, &[*node], *death, begins),
        }
    }

    fn own(&self) -> &dyn OwnFaults {
        self.own.as_deref().expect("a plan with own faults needs `Workload::own_faults`")
    }
}

impl Faults {
    pub(super) fn new(course: &Course, cluster: &Arc<Cluster>) -> Arc<Self> {
        Arc::new(Self {
            planned: course.faults.iter().cloned().collect(),
            scripted: boxcar::Vec::new(),
            branch: OnceLock::new(),
            is_trial: course.is_trial,
            has_steps_in_start: course.has_steps_in_start,
            end_probe: OnceLock::new(),
            cluster: Arc::clone(cluster),
            state: Mutex::default(),
            quiet_begins: tokio::sync::Notify::new(),
        })
    }

    fn entry(&self, place: usize) -> &Entry {
        match place.checked_sub(FIRST_SCRIPTED) {
            Some(number) => &self.scripted[number],
            None => &self.planned[place],
        }
    }

    /// The faults of the plan and of a branch, with their places.
    pub(super) fn planned(&self) -> impl Iterator<Item = (usize, &Entry)> {
        self.planned.iter()
    }

    /// Adds a fault whose step has not come yet.
    pub(super) fn add(&self, fault: Fault, step: Step, end_probe: Option<EndProbe>) {
        if let Some(end) = end_probe {
            self.end_probe.get_or_init(|| end);
        }
        let fault = fault.map(Cause::Common);
        let place = self.planned.push(Entry::new(fault, Onset::Step(step)));
        self.branch.set(place).expect("a branch adds one fault");
    }

    /// True in a run that has forked for one fault.
    pub(super) fn is_branch(&self) -> bool {
        self.branch.get().is_some()
    }

    pub(crate) fn is_active(&self, place: usize) -> bool {
        lock(&self.state).active.contains_key(&place)
    }

    pub(super) fn is_any_active(&self) -> bool {
        !lock(&self.state).active.is_empty()
    }

    pub(super) fn only_begun(&self) -> Option<FaultKind> {
        let begun = &lock(&self.state).begun;
        self.common(*begun.first().filter(|_| begun.len() == 1)?).cloned()
    }

    /// False also if there is no fault.
    pub(super) fn have_all_begun(&self) -> bool {
        let due = self.planned().filter(|(_, fault)| !fault.is_outage()).count();
        lock(&self.state).begun.len() >= due.max(1)
    }

    /// Leaves out all but the `kept` ones, as far as they have not begun.
    pub(super) fn keep_only(&self, kept: &[Entry]) {
        let State { begun, refused, .. } = &mut *lock(&self.state);
        for (place, fault) in self.planned() {
            if !begun.contains(&place) && kept.iter().all(|one| one.id != fault.id) {
                refused.insert(place);
            }
        }
    }

    /// Logs an effect of a fault.
    pub fn log(&self, effect: Disturbance) {
        lock(&self.state).log.push(effect);
    }

    /// Counts in `report` the faults that began, and for all others why they did not.
    pub(super) fn count(&self, report: &mut Report) {
        let state = lock(&self.state);
        report.aimed_ms.clone_from(&state.aimed_ms);
        for (place, fault) in self.planned() {
            let name = fault.name();
            let why = match &fault.onset {
                _ if state.begun.contains(&place) => {
                    *report.faults.entry(name.to_owned()).or_default() += 1;
                    if let Onset::Aim(_, aim) | Onset::FirstStart(aim) = fault.onset {
                        aim.count_hit(report);
                    }
                    continue;
                }
                _ if !self.has_target(place) => "no_target",
                // Its plan has asked for only one of the two.
                _ if self.has_given_way(place, &state.fits) => continue,
                _ if state.quiet.has_left_out(place) => "quiet_period",
                _ if state.refused.contains(&place) => "max_failing",
                // The run failed before its time for faults was over.
                _ if !state.over => continue,
                Onset::Time(_) | Onset::Outage | Onset::Call => "too_late",
                Onset::Event(_) | Onset::Aim(..) | Onset::FirstStart(_) | Onset::Step(_) => {
                    "no_trigger"
                }
            };
            *report.events.entry(format!("{NOT_INJECTED}{name}:{why}")).or_default() += 1;
        }
    }

    /// Adds the effects that are known when the run ends.
    pub(super) fn close_log(&self) {
        let last = self.cluster.take_down_log().into_iter().chain(self.rough_links());
        lock(&self.state).log.extend(last);
    }

    /// The effects of all faults, and of what went wrong by itself.
    pub(super) fn take_log(&self) -> Vec<Disturbance> {
        let mut log = std::mem::take(&mut lock(&self.state).log);
        log.sort_by_key(|disturbance| (disturbance.start_ns, disturbance.end_ns));
        log
    }

    fn overseer(&self, place: usize) -> Option<(Arc<dyn Overseer>, &FaultKind)> {
        self.cluster.overseer.get()?.upgrade().zip(self.common(place))
    }

    /// The fault at `place`, if any system can have it in its plans.
    fn common(&self, place: usize) -> Option<&FaultKind> {
        self.entry(place).common()
    }

    /// Applies the beginning of a fault, or its end.
    fn change(&self, place: usize, kind: &FaultKind, begins: bool) {
        let machine = |node: &NodeNo| self.cluster.node_machine(*node);
        let left = |count: &u32| if begins { u64::from(*count) } else { 0 };
        let middlebox = |node: &NodeNo, clients: &bool, action| {
            self.set_middlebox(place, *node, *clients, begins.then_some(action));
        };
        if let Some(step) = self.entry(place).step().filter(|_| begins) {
            self.prepare_death(step, kind);
        }
        match kind {
            _ if self.hits_messages(place) && !begins => self.release_message(place, kind.kind()),
            // They act when their message comes.
            _ if self.hits_messages(place) => {}
            FaultKind::HttpError { .. }
            | FaultKind::DuplicateRequest { .. }
            | FaultKind::Overtaking { .. } => {}
            FaultKind::Partition { .. }
            | FaultKind::OneWay { .. }
            | FaultKind::Isolate { .. }
            | FaultKind::ZoneSplit { .. }
            | FaultKind::SlowLink { .. }
            | FaultKind::NarrowLink { .. }
            | FaultKind::LossyLink { .. }
            | FaultKind::FlappingLink { .. }
            | FaultKind::LossyDatagrams { .. }
            | FaultKind::ClientPartition { .. }
            | FaultKind::ClientOneWay { .. }
            | FaultKind::ClientSlowLink { .. }
            | FaultKind::ClientLossyLink { .. }
            | FaultKind::ClientFlappingLink { .. }
            | FaultKind::ClientLossyDatagrams { .. } => self.set_links(),
            FaultKind::SocketErrors { node, .. } => self.set_socket_errors(*node),
            FaultKind::MtuBlackHole { node, .. } => self.set_mtu(*node),
            FaultKind::NewAddress { node } => {
                self.set_down(place, &[*node], Death::Kill, begins);
                if begins {
                    self.move_away(*node);
                }
            }
            FaultKind::SlowDns { node, .. }
            | FaultKind::DnsDown { node }
            | FaultKind::StaleDns { node } => self.set_dns(*node),
            FaultKind::ShortIo { .. } => self.set_short_io(),
            FaultKind::ConnectionReset { node, clients, share_ppm } => {
                middlebox(node, clients, Action::Reset(f64::from(*share_ppm) / 1e6));
            }
            FaultKind::AcceptAndClose { node, clients } => {
                middlebox(node, clients, Action::AcceptAndClose);
            }
            FaultKind::IdleDrop { node, clients, idle_ms } => {
                middlebox(node, clients, Action::DropIdle(Duration::from_millis(*idle_ms)));
            }
            FaultKind::StalledConnection { node, clients, inbound } => {
                middlebox(node, clients, Action::Stall { is_inbound: *inbound });
            }
            FaultKind::Crash { node } | FaultKind::Away { node } => {
                self.set_down(place, &[*node], Death::Kill, begins);
            }
            FaultKind::Signal { node, number } if begins => self.signal(place, *node, *number),
            FaultKind::Signal { node, .. } => self.end_signal(place, *node),
            FaultKind::CrashMinority { nodes } | FaultKind::FullRestart { order: nodes, .. } => {
                self.set_down(place, nodes, Death::Kill, begins);
            }
            // Its script takes the node down.
            FaultKind::RolledBackDisk { .. } if begins => {}
            FaultKind::RolledBackDisk { node, .. } => self.bring_up(place, *node),
            FaultKind::WipedDisk { node } => {
                self.set_down(place, std::slice::from_ref(node), Death::Kill, begins);
                if begins {
                    self.wipe(*node);
                }
            }
            FaultKind::PowerLoss { nodes } => self.set_down(place, nodes, Death::Power, begins),
            // Its script stops the nodes one by one. At its end all must run.
            FaultKind::RollingRestart { nodes, .. }
            | FaultKind::Upgrade { nodes, .. }
            | FaultKind::Rollback { nodes, .. } => {
                if !begins {
                    self.set_down(place, nodes, Death::Stop, false);
                }
            }
            FaultKind::Pause { node }
            | FaultKind::LongPause { node }
            | FaultKind::Suspend { node } => self.set_pause(*node),
            FaultKind::PauseMany { nodes } => nodes.iter().for_each(|n| self.set_pause(*n)),
            FaultKind::ClockDrift { node, .. } => self.set_drift(*node),
            // The clocks stay as they are.
            FaultKind::HoursPass { hours } if begins => self.cluster.turn_clocks(*hours),
            FaultKind::HoursPass { .. } => {}
            FaultKind::ClockStep { node, ms } => {
                clock::step(machine(node), if begins { *ms } else { -ms });
            }
            FaultKind::WrongDate { node, days } => {
                let ms = i64::from(*days) * 86_400_000;
                clock::step(machine(node), if begins { ms } else { -ms });
            }
            FaultKind::SlowDisk { node, .. } => self.set_disk_speed(*node),
            FaultKind::FailingFsync { node, count } => disk::fail_syncs(machine(node), left(count)),
            FaultKind::FailingReads { node, count } => disk::fail_reads(machine(node), left(count)),
            FaultKind::FailingWrites { node, count } => {
                disk::fail_writes(machine(node), left(count))
            }
            FaultKind::DiskFull { node, .. } => self.set_disk_room(*node),
        }
    }

    /// The faults that are active and do something now.
    fn active(&self) -> Vec<&FaultKind> {
        let state = lock(&self.state);
        let places = state.active.keys().filter(|place| !state.resting.contains(place));
        let places = places.filter(|place| !self.hits_messages(**place));
        places.filter_map(|place| self.common(*place)).collect()
    }

    /// Takes `nodes` down when the fault at `place` begins, and releases them when it ends.
    pub fn set_down(&self, place: usize, nodes: &[NodeNo], death: Death, begins: bool) {
        for node in nodes {
            if begins {
                self.take_down(place, *node, death);
            } else {
                self.bring_up(place, *node);
            }
        }
    }

    fn set_pause(&self, node: NodeNo) {
        let paused = |kind: &&FaultKind| {
            matches!(kind, FaultKind::Pause { node: n } | FaultKind::LongPause { node: n } if *n == node)
                || matches!(kind, FaultKind::PauseMany { nodes } if nodes.contains(&node))
        };
        if self.active().contains(&&FaultKind::Suspend { node }) {
            machine::suspend(self.cluster.node_machine(node));
        } else if self.active().iter().any(paused) {
            machine::pause(self.cluster.node_machine(node));
        } else {
            machine::resume(self.cluster.node_machine(node));
        }
    }

    fn set_short_io(&self) {
        let shares = self.active().into_iter().filter_map(|kind| {
            if let FaultKind::ShortIo { share_ppm } = kind { Some(*share_ppm) } else { None }
        });
        tcp::set_short_io(f64::from(shares.max().unwrap_or(0)) / 1e6);
    }

    fn set_drift(&self, node: NodeNo) {
        const MOST: i64 = 100_000;
        let mut drift = self.cluster.stage().nodes[node.index()].drift_ppm;
        for kind in self.active() {
            if let FaultKind::ClockDrift { node: n, ppm } = kind
                && *n == node
            {
                drift += ppm;
            }
        }
        clock::drift(self.cluster.node_machine(node), drift.clamp(-MOST, MOST) as i32);
    }

    fn set_disk_speed(&self, node: NodeNo) {
        let mut slowest = 1;
        for kind in self.active() {
            if let FaultKind::SlowDisk { node: n, factor } = kind
                && *n == node
            {
                slowest = slowest.max(*factor);
            }
        }
        disk::slow(self.cluster.node_machine(node), f64::from(slowest));
    }

    fn set_disk_room(&self, node: NodeNo) {
        let machine = self.cluster.node_machine(node);
        let mut capacity: Option<u64> = None;
        for kind in self.active() {
            if let FaultKind::DiskFull { node: n, room_bytes } = kind
                && *n == node
            {
                let limit = disk::used(machine) + room_bytes;
                capacity = Some(capacity.map_or(limit, |other| other.min(limit)));
            }
        }
        disk::limit_capacity(machine, capacity);
    }
}
