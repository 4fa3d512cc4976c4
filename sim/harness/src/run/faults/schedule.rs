//! Begins each fault at its time, and ends it.
//!
//! Each step of any task draws from the scheduler's RNG. So a fault gets no task before it begins,
//! and cannot change the run until then. One task waits for all of them, even if there is none.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_world::task::{self, JoinHandle};
use starling_world::{time, trace};
use tokio::sync::mpsc;

use super::{Faults, Injection, OwnFaults};
use crate::machine::Machine;
use crate::plan::{At, Trigger};
use crate::run::{lock, sleep_until};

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

impl Faults {
    /// Starts to inject the faults. Their times count from `start_ns`.
    pub(in crate::run) fn schedule(
        self: &Arc<Self>,
        start_ns: u64,
        own: Option<Arc<dyn OwnFaults>>,
    ) -> Scheduled {
        let injection = Injection { faults: Arc::clone(self), own };
        let (mut agenda, (tell, triggered)) = (BTreeSet::new(), mpsc::unbounded_channel());
        for (place, fault) in self.planned[..self.first_outage].iter().enumerate() {
            match &fault.at {
                _ if !self.has_target(place) => {}
                At::Ms(ms) => {
                    let at_ns = start_ns.saturating_add(ms.saturating_mul(1_000_000));
                    agenda.insert((at_ns, Step::Begin(place)));
                }
                At::On(trigger) => injection.watch(place, trigger, tell.clone()),
            }
        }
        let tasks = Arc::default();
        let (waiting, started) = (injection.clone(), Arc::clone(&tasks));
        let waiter = task::spawn(async move {
            // Without a sender, the last trigger would close the channel and so wake this task.
            let _open = tell;
            waiting.follow(agenda, triggered, &started).await;
        });
        lock(&tasks).push(waiter);
        Scheduled { injection, tasks }
    }
}

impl Injection {
    /// Tells the next step of the fault at `place` when its trigger fires.
    fn watch(&self, place: usize, trigger: &Trigger, tell: mpsc::UnboundedSender<Entry>) {
        let machine = match trigger.machine {
            Machine::Node(node) => self.faults.cluster.node_machine(node),
            Machine::Client(client) => self.faults.cluster.client_machine(client),
        };
        let (injection, after_ns) = (self.clone(), trigger.after_us.saturating_mul(1_000));
        // This runs in a task of that machine, so a task that it spawned would die with it.
        trace::on(machine, trigger.event.clone().leak(), trigger.count, move || {
            let step = if after_ns == 0 {
                injection.begin(place);
                Step::Continue(place)
            } else {
                Step::Begin(place)
            };
            // An error says that the time for faults is over.
            tell.send((starling_world::now().saturating_add(after_ns), step)).ok();
        });
    }

    /// Does each step of `agenda` at its time, and those that triggers add. Never returns.
    async fn follow(
        &self,
        mut agenda: BTreeSet<Entry>,
        mut triggered: mpsc::UnboundedReceiver<Entry>,
        tasks: &Mutex<Vec<JoinHandle<()>>>,
    ) {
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
    async fn finish(self, place: usize) {
        let over = Duration::from_millis(self.faults.planned[place].for_ms);
        time::timeout(over, self.play(place)).await.ok();
        self.end(place);
    }
}

impl Scheduled {
    /// Begins the outages, ends all other faults, and prevents those that have not begun. In this
    /// order, a node that is down already stays down. Returns true if there are outages.
    pub(in crate::run) fn leave_only_outages(&self) -> bool {
        lock(&self.tasks).drain(..).for_each(|task| task.abort());
        self.outages().for_each(|place| self.injection.begin(place));
        lock(&self.injection.faults.state).over = true;
        (0..self.outages().start).for_each(|place| self.injection.end(place));
        !self.outages().is_empty()
    }

    /// Ends the last faults.
    pub(in crate::run) fn end_outages(self) {
        self.outages().for_each(|place| self.injection.end(place));
    }

    fn outages(&self) -> Range<usize> {
        self.injection.faults.first_outage..self.injection.faults.planned.len()
    }
}
