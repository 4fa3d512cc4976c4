//! What is left of the machines when a run is over, and the stop of a run at a given time. Neither
//! changes the run.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::task::{Context, Poll};

use crate::aim::Aims;
use crate::debugger::{Exit, Visit};
use crate::disk::{Content, Disk, Loss, Snapshot};
use crate::net::dead::DeadConnection;
use crate::process::MachineId;
use crate::sync::lock;
use crate::volume::{self, Volume};
use crate::world::{Waiters, World};

/// The lines of output that are kept of each machine.
const LINES_MAX: usize = 200;

/// What is left of one machine.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Remains {
    /// The last output of its processes.
    pub output: VecDeque<String>,
    /// The path and the end of each log file.
    pub logs: Vec<(String, String)>,
    /// What its disk has lost.
    pub losses: Vec<Loss>,
    /// True if one of its processes has ended the run.
    pub has_crashed: bool,
    /// Where its threads were when the run got stuck.
    pub threads: Vec<String>,
    /// The dead connections on which its program waits.
    pub dead_connections: Vec<DeadConnection>,
    /// The path and the content of each file that the run has written.
    pub files: Vec<(String, Content)>,
}

impl Remains {
    pub(crate) fn print(&mut self, line: String) {
        if self.output.len() == LINES_MAX {
            self.output.pop_front();
        }
        self.output.push_back(line);
    }
}

/// The disks at the end of a run.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Disks {
    /// False if the run has ended before its time.
    pub is_stopped: bool,
    /// By the names of their machines. Empty disks are left out.
    pub all: Vec<(String, Snapshot)>,
    visit: Option<Visit>,
    exit: Option<Exit>,
}

/// The time at which runs of this process stop, and the disks of the last one.
static UNTIL: Mutex<Option<(u64, Disks)>> = Mutex::new(None);

fn request<T>(access: impl FnOnce(&mut Option<(u64, Disks)>) -> T) -> T {
    access(&mut lock(&UNTIL))
}

/// Stops the world that `run` starts at `until_ns`. To `run`, that looks like a panic.
pub fn until<T>(until_ns: u64, run: impl FnOnce() -> T) -> (T, Disks) {
    request(|request| *request = Some((until_ns, Disks::default())));
    (run(), request(Option::take).unwrap_or_default().1)
}

/// Like [`until`], with a command at that moment. `None`: the run has crashed before its end.
pub fn visit<T>(until_ns: u64, visit: Visit, run: impl FnOnce() -> T) -> (T, Option<Exit>) {
    request(|request| {
        *request = Some((until_ns, Disks { visit: Some(visit), ..Disks::default() }))
    });
    (run(), request(Option::take).unwrap_or_default().1.exit)
}

/// Runs worlds that no request stops.
pub fn unstopped<T>(run: impl FnOnce() -> T) -> T {
    let (before, result) = (request(Option::take), run());
    request(|request| *request = before);
    result
}

/// Runs the command that was asked for, if any.
pub(crate) async fn run_visit() {
    if let Some(visit) = request(|request| request.as_ref()?.1.visit.clone()) {
        crate::world::with(World::end_plan);
        let exit = visit.run().await;
        request(|request| request.as_mut().map(|request| request.1.exit = Some(exit)));
    }
}

/// The stop of one run.
pub(crate) struct Stop {
    until_ns: Option<u64>,
    pub(crate) has_come: bool,
    waiters: Waiters,
}

impl Stop {
    pub(crate) fn requested() -> Self {
        let until_ns = request(|request| request.as_ref().map(|(until_ns, _)| *until_ns));
        Self { until_ns, has_come: false, waiters: Waiters::default() }
    }

    pub(crate) fn poll(&mut self, cx: &Context<'_>) -> Poll<()> {
        self.waiters.add(cx);
        if self.has_come { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl World {
    /// Stops the run if `now_ns` is past its time. A timer for that would change the schedule.
    #[inline]
    pub(crate) fn check_stop(&mut self, now_ns: u64) {
        if self.stop.until_ns.is_some_and(|until_ns| now_ns > until_ns) {
            self.end_plan();
            self.stop.waiters.wake(&mut self.wake);
            self.copy_disks();
        }
    }

    /// From now on no fault begins or ends, since no timer of the harness fires either.
    fn end_plan(&mut self) {
        self.stop.has_come = true;
        // Their destructors may call the world.
        std::mem::forget(std::mem::take(&mut self.hooks));
        std::mem::forget(self.tap.take());
        self.machines
            .iter_mut()
            .for_each(|one| std::mem::forget::<Aims>(std::mem::take(&mut one.aims)));
    }

    fn copy_disks(&mut self) {
        if self.stop.until_ns.take().is_some() {
            let used = self.machines.iter().filter(|machine| machine.disk.changes() > 0);
            let mut all =
                Vec::from_iter(used.map(|machine| (machine.name.clone(), machine.disk.snapshot())));
            // No machine has such a name.
            let named =
                |volume: &Volume| (format!("{}.volume", volume.name), volume.disk.snapshot());
            all.extend(self.volumes.iter().map(named));
            request(|request| {
                request
                    .as_mut()
                    .map(|(_, disks)| (disks.is_stopped, disks.all) = (self.stop.has_come, all))
            });
        }
    }

    /// Moves the remains of all machines to the trace.
    pub(crate) fn collect_remains(&mut self) {
        self.copy_disks();
        for number in 0..self.machines.len() {
            let dead = self.awaited_dead_connections(MachineId(number as u32));
            self.machines[number].remains.dead_connections = dead;
        }
        for (number, machine) in (0..).zip(&mut self.machines) {
            let mut files = machine.disk.written_files();
            files.extend(
                volume::of_machine(&self.volumes, MachineId(number)).flat_map(Disk::written_files),
            );
            self.trace.remains.push(Remains {
                files,
                logs: machine.disk.log_tails(),
                losses: std::mem::take(&mut machine.disk.losses),
                ..std::mem::take(&mut machine.remains)
            });
        }
    }
}
