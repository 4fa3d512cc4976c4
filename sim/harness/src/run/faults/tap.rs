//! Begins the faults that wait for a [step](Step), and shows each step to those of single messages.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use starling_world::disk::Disk;
use starling_world::process::ProcessId;
use starling_world::tap::{self, Action, Tap, Write};
use starling_world::{machine, system, volume};

use super::messages::Fate;
use super::{FIRST_SCRIPTED, Faults};
use crate::machine::Machine;
use crate::plan::FaultKind;
use crate::plan::step::{Class, Keeps, Step};
use crate::run::course::Entry;
use crate::run::steps::{Phase, Seen};
use crate::sync::lock;

struct Watcher<F> {
    faults: Arc<Faults>,
    /// Begins the fault at a place.
    begin: F,
}

impl Faults {
    /// From now on, calls `begin` with the place of each fault whose step has come.
    pub(super) fn watch_steps(
        self: &Arc<Self>,
        phase: Phase,
        begin: impl Fn(usize) + Send + Sync + 'static,
    ) {
        let is_needed =
            |(place, fault): (usize, &Entry)| fault.step().is_some() || self.hits_messages(place);
        if self.is_trial || self.planned().any(is_needed) {
            lock(&self.cluster.steps).begin(&self.cluster, phase, self.is_trial);
            self.set_tap(begin);
        }
    }

    /// Lets steps count from now on, unless they do. A script may wait for any.
    pub(crate) fn follow_steps(self: &Arc<Self>) {
        lock(&self.cluster.steps).resume(&self.cluster);
        if !lock(&self.state).has_tap {
            // No fault of the plan has a step.
            self.set_tap(|_| {});
        }
    }

    fn set_tap(self: &Arc<Self>, begin: impl Fn(usize) + Send + Sync + 'static) {
        lock(&self.state).has_tap = true;
        tap::set(Arc::new(Watcher { faults: Arc::clone(self), begin }));
    }

    /// Leaves nothing of the death at `step` to chance.
    pub(super) fn prepare_death(&self, step: &Step, kind: &FaultKind) {
        if let (Some(keeps), Machine::Node(node)) = (step.keeps, step.machine) {
            let machine = self.cluster.node_machine(node);
            let prepare = |disk: &mut Disk| disk.lose_data_at_power_loss(keeps == Keeps::Names);
            system::with_disk(ProcessId { machine, epoch: machine::epoch(machine) }, prepare);
            volume::edit_all(machine, prepare);
        } else if let FaultKind::Crash { node } = kind
            && step.machine == (*node).into()
        {
            system::stop_intercepting_kills(self.cluster.node_machine(*node));
        }
    }
}

impl Faults {
    /// Ends a probe at `call`, if only the disk is left of what its fault has hit. That is so when
    /// the machine has just died, and when a task has ended.
    fn end_probe_at(&self, call: &tap::Call, has_fault: bool) {
        let (Some(end), Some(&place)) = (self.end_probe.get(), self.branch.get()) else { return };
        let Some(what) = self.common(place) else { return };
        let has_died = has_fault && !machine::is_running(call.machine);
        let has_ended = call.task.is_some()
            && matches!(call.action, Action::Succeed | Action::Fail)
            && lock(&self.state).begun.contains(&place);
        if !has_died && !has_ended {
            return;
        }
        // Peers can tell a kill from a power loss, and success means more after an error.
        let is_class_seen = call.task.is_none() || call.action == Action::Succeed;
        let class = is_class_seen.then(|| Class::of(what));
        let (mut hasher, acks) = (DefaultHasher::new(), lock(&self.cluster.steps).acks);
        (call.machine.number(), tap::disk_state(call.machine), acks, class).hash(&mut hasher);
        end(hasher.finish());
    }
}

impl<F: Fn(usize)> Watcher<F> {
    /// Lets faults act before a step, or after as many writes as `seen` says.
    fn reach(&self, seen: &Seen) -> Fate {
        let (faults, mut fate) = (&self.faults, Fate::default());
        fate.has_fault = faults.tell_script(seen);
        for place in faults.planned().map(|(place, _)| place).chain(faults.active_scripted()) {
            let step = faults.entry(place).step();
            let is_due = match step {
                Some(step) => step.is_at(&seen.step),
                None => faults.is_waiting_for(place, seen),
            };
            if is_due && step.is_some() && place < FIRST_SCRIPTED {
                (self.begin)(place);
                lock(&faults.cluster.steps).note_fault();
                fate.has_fault = true;
            }
            if is_due && faults.hits_messages(place) && faults.is_active(place) {
                faults.hit(place, seen, &mut fate);
            }
        }
        fate
    }
}

impl<F: Fn(usize) + Send + Sync> Tap for Watcher<F> {
    fn write(&self, write: &Write<'_>, send: &dyn Fn()) {
        let cluster = &self.faults.cluster;
        let (steps, mut is_lost) = (lock(&cluster.steps).write(cluster, write), false);
        for seen in steps.iter().filter(|seen| seen.step.after_writes == 0) {
            is_lost |= self.reach(seen).is_lost;
        }
        let dropped = Vec::from_iter(steps.iter().filter(|seen| self.faults.drops(&seen.step)));
        if let Some(direction) = write.direction.filter(|_| !dropped.is_empty()) {
            let is_kept = |at: &usize| {
                !dropped.iter().flat_map(|seen| &seen.bytes).any(|own| own.contains(at))
            };
            direction
                .send((0..write.bytes.len()).filter(is_kept).map(|at| write.bytes[at]).collect());
        } else if !is_lost && dropped.is_empty() {
            send();
        }
        for mut seen in steps {
            seen.step.after_writes += 1;
            self.reach(&seen);
        }
    }

    fn call(&self, call: &tap::Call) -> tap::Fate {
        let (cluster, mut result) = (&self.faults.cluster, tap::Fate::default());
        let seen = lock(&cluster.steps).call(cluster, call);
        let fate = seen.map(|seen| self.reach(&seen)).unwrap_or_default();
        let Fate { gate, fails, signal, has_fault, .. } = fate;
        (result.fails, result.signal, result.has_fault) = (fails, signal, has_fault);
        self.faults.end_probe_at(call, has_fault);
        if let Some(gate) = gate {
            result.wait = Some(Box::pin(async move {
                gate.await.ok();
            }));
        }
        result
    }
}
