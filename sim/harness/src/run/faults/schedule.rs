//! Begins each fault at its time, and ends it.
//!
//! Each step of any task draws from the scheduler's RNG. So a fault gets no task before it begins,
//! and cannot change the run until then. One task waits for all of them, even if there is none.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_world::task::{self, JoinHandle};
use starling_world::{time, trace};
use tokio::sync::mpsc;

use super::{Faults, Injection, OwnFaults};
use crate::plan::Trigger;
use crate::run::course::Onset;
use crate::run::sleep_until;
use crate::run::steps::Phase;
use crate::sync::lock;

/// What happens to the fault at a place.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step {
    /// It begins.
    Begin(usize),
    /// Its trigger has begun it. The rest is left.
    Continue(usize),
}

/// A step with its time in nanoseconds.
type Entry = (u64, Step);

/// The tasks of the faults.
pub(in crate::run) struct Scheduled {
    injection: Injection,
    tasks: Arc<Mutex<Vec<JoinHandle<()>>>>,
}

/// The faults before the plan's times begin. Only those that aim at a first start are due.
pub(in crate::run) struct Early {
    scheduled: Scheduled,
    tell: mpsc::UnboundedSender<Entry>,
    triggered: mpsc::UnboundedReceiver<Entry>,
}

impl Faults {
    /// Waits for the steps of first starts.
    pub(in crate::run) fn early(self: &Arc<Self>) -> Early {
        let injection = Injection { faults: Arc::clone(self), own: None };
        let (tell, triggered) = mpsc::unbounded_channel();
        for (place, fault) in self.planned().filter(|(place, _)| self.has_target(*place)) {
            if let Onset::FirstStart(aim) = fault.onset {
                self.watch_aim(place, aim, 0, injection.starter(place, 0, tell.clone()));
            }
        }
        if self.has_steps_in_start {
            injection.watch_steps(Phase::Start, tell.clone());
        }
        Early { scheduled: Scheduled { injection, tasks: Arc::default() }, tell, triggered }
    }
}

impl Early {
    /// Injects them until `start` returns the nodes that are not ready. After a fault, those get
    /// their time again.
    pub(in crate::run) async fn during(
        &mut self,
        start: impl Future<Output = Vec<String>>,
    ) -> Vec<String> {
        let Scheduled { injection, tasks } = &self.scheduled;
        let Faults { state, cluster, .. } = &*injection.faults;
        let start = async {
            let (mut late, mut known) = (start.await, 0);
            // A fault may kill a node that was found ready, while others are still awaited.
            let is_down = |node| !starling_world::machine::is_running(cluster.node_machine(node));
            let is_any_down = || cluster.stage().node_numbers().into_iter().any(is_down);
            while lock(state).begun.len() > known && (!late.is_empty() || is_any_down()) {
                let begun = lock(state).begun.clone();
                known = begun.len();
                starling_world::system::count("ready_wait_renewed");
                begun.into_iter().for_each(|place| injection.end(place));
                late = cluster.all_ready().await;
            }
            late
        };
        tokio::select! {
            biased;
            never = injection.follow(BTreeSet::new(), &mut self.triggered, tasks) => match never {},
            late = start => late,
        }
    }

    /// Goes on with other faults. The channel stays, since its end would wake this task.
    pub(in crate::run) fn replace(&mut self, faults: &Arc<Faults>) {
        self.scheduled.injection.faults = Arc::clone(faults);
    }

    /// Starts to inject all others. Their times count from `start_ns`.
    pub(in crate::run) fn schedule(
        self,
        start_ns: u64,
        own: Option<Arc<dyn OwnFaults>>,
    ) -> Scheduled {
        let Self { scheduled: Scheduled { injection, tasks }, tell, mut triggered } = self;
        let (injection, mut agenda) = (Injection { own, ..injection }, BTreeSet::new());
        let faults = &injection.faults;
        for node in faults.cluster.stage().node_numbers() {
            starling_world::aim::shield(faults.cluster.node_machine(node), false);
        }
        let at_ns = |ms: &u64| start_ns.saturating_add(ms.saturating_mul(1_000_000));
        for (place, fault) in faults.planned().filter(|(place, _)| faults.has_target(*place)) {
            match &fault.onset {
                Onset::Time(ms) => agenda.extend([(at_ns(ms), Step::Begin(place))]),
                Onset::Event(trigger) => injection.watch(place, trigger, tell.clone()),
                Onset::Aim(ms, aim) => {
                    let begin = injection.starter(place, 0, tell.clone());
                    faults.watch_aim(place, *aim, at_ns(ms), begin);
                }
                Onset::FirstStart(_) | Onset::Step(_) | Onset::Outage | Onset::Call => {}
            }
        }
        injection.watch_steps(Phase::Plan, tell.clone());
        let (waiting, started) = (injection.clone(), Arc::clone(&tasks));
        let waiter = task::spawn(async move {
            // Without a sender, the last trigger would close the channel and so wake this task.
            let _open = tell;
            waiting.follow(agenda, &mut triggered, &started).await;
        });
        lock(&tasks).push(waiter);
        Scheduled { injection, tasks }
    }
}

impl Injection {
    /// Tells the next step of the fault at `place` when its trigger fires.
    fn watch(&self, place: usize, trigger: &Trigger, tell: mpsc::UnboundedSender<Entry>) {
        let machine = self.faults.cluster.machine(trigger.machine);
        let starter = self.starter(place, trigger.after_us.saturating_mul(1_000), tell);
        trace::on(machine, trigger.event.clone().leak(), trigger.count, starter);
    }

    /// From now on, begins each fault whose step comes.
    fn watch_steps(&self, phase: Phase, tell: mpsc::UnboundedSender<Entry>) {
        let injection = self.clone();
        self.faults.watch_steps(phase, move |place| injection.starter(place, 0, tell.clone())());
    }

    /// What begins the fault at `place`, `after_ns` after it is called.
    fn starter(
        &self,
        place: usize,
        after_ns: u64,
        tell: mpsc::UnboundedSender<Entry>,
    ) -> impl FnOnce() + Send + use<> {
        let injection = self.clone();
        // This runs in a task of a machine, so a task that it spawned would die with it.
        move || {
            let step = if after_ns == 0 {
                injection.begin(place);
                Step::Continue(place)
            } else {
                Step::Begin(place)
            };
            // An error says that the time for faults is over.
            tell.send((starling_world::now().saturating_add(after_ns), step)).ok();
        }
    }

    /// Does each step of `agenda` at its time, and those that triggers add. Never returns.
    async fn follow(
        &self,
        mut agenda: BTreeSet<Entry>,
        triggered: &mut mpsc::UnboundedReceiver<Entry>,
        tasks: &Mutex<Vec<JoinHandle<()>>>,
    ) -> Infallible {
        loop {
            let next_ns = agenda.first().map(|(at_ns, _)| *at_ns);
            tokio::select! {
                biased;
                entry = triggered.recv() => agenda.extend(entry),
                () = sleep_until(next_ns.unwrap_or_default()), if next_ns.is_some() => {}
            }
            while let Some(due @ (at_ns, step)) = agenda.first().copied()
                && at_ns <= starling_world::now()
            {
                agenda.remove(&due);
                let (Step::Begin(place) | Step::Continue(place)) = step;
                if step == Step::Begin(place) {
                    self.begin(place);
                }
                lock(tasks).push(task::spawn(self.clone().finish(place)));
            }
        }
    }

    /// Plays a fault that has begun, and ends it in time.
    pub(super) async fn finish(self, place: usize) {
        let over = Duration::from_millis(self.faults.entry(place).for_ms);
        if lock(&self.faults.state).refused.contains(&place) {
            return;
        }
        if let Some(done) = self.faults.overseer(place).and_then(|(one, what)| one.take_over(what))
        {
            done.await.ok();
        } else {
            tokio::select! {
                biased;
                _ = time::timeout(over, self.play(place)) => {}
                () = self.faults.until_quiet(place) => {}
            }
        }
        self.end(place);
    }
}

impl Scheduled {
    /// Begins the outages, ends all other faults, and prevents those that have not begun. In this
    /// order, a node that is down already stays down. Returns true if there are outages.
    pub(in crate::run) fn leave_only_outages(&self) -> bool {
        lock(&self.tasks).drain(..).for_each(|task| task.abort());
        self.outages().for_each(|place| self.injection.begin(place));
        self.end_other_faults();
        self.outages().next().is_some()
    }

    /// Ends all faults but the outages, and prevents those that have not begun.
    pub(in crate::run) fn end_other_faults(&self) {
        for task in lock(&self.tasks).drain(..) {
            task.abort();
        }
        lock(&self.injection.faults.state).over = true;
        for (place, _) in self.injection.faults.planned().filter(|(_, one)| !one.is_outage()) {
            self.injection.end(place);
        }
    }

    /// Ends the last faults.
    pub(in crate::run) fn end_outages(self) {
        self.outages().for_each(|place| self.injection.end(place));
    }

    fn outages(&self) -> impl Iterator<Item = usize> {
        self.injection.faults.planned().filter(|(_, one)| one.is_outage()).map(|(place, _)| place)
    }
}
