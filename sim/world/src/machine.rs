//! Machines. Each may run one process, which the harness starts, stops and breaks:
//!
//! | call | disk | sockets |
//! |---|---|---|
//! | [`kill_process`], or the process exits | page cache stays | closed by the kernel |
//! | [`power_loss`] | unsynced data is lost | gone without a packet; the machine does not answer |
//! | [`pause`], [`suspend`] | stays | open; the kernel still acknowledges |
//!
//! The kernel closes a socket with FIN, or with RST if unread data was left. Packets that were sent
//! before still arrive in all cases.
//!
//! Each process is its own madsim node, so a task's node gives its machine and epoch. When a
//! process ends, it first loses its disk and sockets; then its futures are dropped.

use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;

use madsim::task::NodeId;
use starling_events::world as events;

use crate::aim::Aims;
use crate::clock::Clock;
use crate::disk::Disk;
use crate::net::names::Naming;
use crate::post_mortem::Remains;
use crate::process::{MachineId, ProcessId};
use crate::rng::{self, Rng};
use crate::system::kills::{self, Death, Kills};
use crate::world::{self, Waiters, World};

/// Adds a machine. It has no power until its first [`start`].
///
/// # Panics
/// If the name or the address is taken, or the address is not a usable unicast address. One in
/// 127.0.0.0/8 is usable, except for 127.0.0.0/16.
pub fn add(name: &str, ip: impl Into<IpAddr>) -> MachineId {
    let ip = ip.into();
    let is_localhost = match ip {
        IpAddr::V4(ip) => ip.octets()[..2] == [127, 0],
        IpAddr::V6(ip) => ip.is_loopback(),
    };
    assert!(!is_localhost && !ip.is_unspecified(), "{ip} cannot be a machine's address");
    world::with(|w| {
        let taken = w.machines.iter().find(|machine| machine.name == name || machine.ip == ip);
        assert!(taken.is_none(), "a machine named {name} or with address {ip} exists already");
        let id = MachineId(u32::try_from(w.machines.len()).expect("fewer than 2^32 machines"));
        let disk = Disk::new(rng::number(w.seed, "disk", &[u64::from(id.0)]));
        let rng = rng::stream(w.seed, "machine", &[u64::from(id.0)]);
        w.machines.push(Machine { name: name.to_owned(), ip, ..Machine::new(disk, rng) });
        w.net.add_host(id, ip);
        id
    })
}

/// Gives the machine one more name in DNS. Several machines may share it.
pub fn add_alias(machine: MachineId, alias: &str) {
    world::with(|w| w.machine_mut(machine).aliases.push(alias.to_owned()));
}

/// Leaves what the machine's programs [note](crate::event::note) out of the trace.
pub fn mute(machine: MachineId) {
    world::with(|w| w.machine_mut(machine).is_muted = true);
}

/// Turns the machine on if it is off, and runs `boot` there as the main task of a new process. The
/// process ends when `boot` returns.
///
/// # Panics
/// If the machine already runs a process.
#[track_caller]
pub fn start<F>(machine: MachineId, boot: impl FnOnce() -> F + Send + 'static)
where
    F: Future + Send + 'static,
{
    let madsim = world::with(|w| w.madsim.clone());
    let name = world::with(|w| {
        let machine = w.machine(machine);
        assert!(machine.process.is_none(), "{} is running already", machine.name);
        format!("{}#{}", machine.name, machine.epoch + 1)
    });
    let node = madsim.create_node().name(name).build();
    let process = world::with(|w| w.process_starts(machine, node.id()));
    let main = Box::pin(async move {
        boot().await;
        end(process, End::Exit);
    });
    node.spawn(crate::spin::counting_polls(main, std::panic::Location::caller()));
}

/// Kills the machine's process, as SIGKILL does. The machine stays on. Does nothing if none runs.
pub fn kill_process(machine: MachineId) {
    end_current(machine, End::Kill);
}

/// Cuts the machine's power. Does nothing if it is off.
pub fn power_loss(machine: MachineId) {
    end_current(machine, End::PowerLoss);
}

/// Pauses the machine's process, as SIGSTOP does: no task runs and timers fire late, but the kernel
/// continues. Does nothing without a process.
pub fn pause(machine: MachineId) {
    set_paused(machine, true);
    set_suspended(machine, false);
}

/// Pauses the machine's process, and stops its monotonic clock and its timers, as a laptop's sleep
/// does. The wall clock stays right. The clock goes on at [`resume`] or [`pause`], or with the next
/// process. Does nothing without a process.
pub fn suspend(machine: MachineId) {
    set_paused(machine, true);
    set_suspended(machine, is_running(machine));
}

/// Resumes a paused or suspended process. Does nothing if it is neither.
pub fn resume(machine: MachineId) {
    set_suspended(machine, false);
    set_paused(machine, false);
}

/// Asks the machine's process to stop, as SIGTERM does: [`shutdown`](crate::signal::shutdown)
/// returns there. Does nothing without a process.
pub fn ask_to_stop(machine: MachineId) {
    world::with(|w| {
        if let Some(running) = &mut w.machine_mut(machine).process {
            running.stop_asked = true;
            let mut waiters = std::mem::take(&mut running.stop_waiters);
            waiters.wake(&mut w.wake);
            w.emit_of_machine(machine, events::ProcessStopAsked.pack());
        }
    });
}

/// True if the machine runs a process, paused or not.
pub fn is_running(machine: MachineId) -> bool {
    world::with(|w| w.machine(machine).process.is_some())
}

/// True if the machine's process is paused.
pub fn is_paused(machine: MachineId) -> bool {
    world::with(|w| w.machine(machine).process.as_ref().is_some_and(|running| running.paused))
}

/// True if the machine's last process exited by itself.
pub fn exited(machine: MachineId) -> bool {
    world::with(|w| w.machine(machine).exited)
}

/// True once the machine has sent a packet to another one.
pub fn has_contacts(machine: MachineId) -> bool {
    world::with(|w| w.machine(machine).has_contacts)
}

/// Returns how many processes the machine has started.
pub fn epoch(machine: MachineId) -> u32 {
    world::with(|w| w.machine(machine).epoch)
}

/// Returns the machine's name.
pub fn name(machine: MachineId) -> String {
    world::with(|w| w.machine(machine).name.clone())
}

/// Returns the machine's address.
pub fn ip(machine: MachineId) -> IpAddr {
    world::with(|w| w.machine(machine).ip)
}

/// A machine. Its number is its index in the world's list.
pub(crate) struct Machine {
    pub(crate) name: String,
    pub(crate) aliases: Vec<String>,
    pub(crate) ip: IpAddr,
    pub(crate) naming: Naming,
    /// Its programs add no events to the trace.
    pub(crate) is_muted: bool,
    /// False until the first start and after a power loss: packets get no answer.
    pub(crate) powered: bool,
    pub(crate) epoch: u32,
    pub(crate) process: Option<Process>,
    pub(crate) exited: bool,
    pub(crate) clock: Clock,
    /// Monotonic clock at the start of the last process.
    pub(crate) started_reading: u64,
    pub(crate) disk: Disk,
    /// Called after each change of the disk.
    pub(crate) watcher: Option<Watcher>,
    pub(crate) rng: Rng,
    /// Number of generators for each purpose since the last start.
    pub(crate) forks: BTreeMap<String, u64>,
    pub(crate) remains: Remains,
    pub(crate) aims: Aims,
    /// It has sent a packet to another machine.
    pub(crate) has_contacts: bool,
}

/// A function that looks at a disk. See [`watch`](crate::disk::watch).
pub(crate) type Watcher = Box<dyn FnMut(&Disk) + Send>;

/// A running or paused process.
pub(crate) struct Process {
    pub(crate) node: NodeId,
    paused: bool,
    pub(crate) stop_asked: bool,
    /// The signal that stands for that request, if the harness has chosen one.
    pub(crate) stop_signal: Option<i32>,
    pub(crate) stop_waiters: Waiters,
    pub(crate) kills: Kills,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Exit,
    Kill,
    PowerLoss,
}

impl Machine {
    /// Creates machine 0, which stands for the harness.
    pub(crate) fn harness() -> Self {
        Self::new(Disk::new(0), rng::stream(0, "harness", &[]))
    }

    fn new(disk: Disk, rng: Rng) -> Self {
        Self {
            name: String::new(),
            aliases: Vec::new(),
            ip: IpAddr::from([0, 0, 0, 0]),
            naming: Naming::default(),
            is_muted: false,
            powered: false,
            epoch: 0,
            process: None,
            exited: false,
            clock: Clock::new(),
            started_reading: 0,
            disk,
            watcher: None,
            rng,
            forks: BTreeMap::new(),
            remains: Remains::default(),
            aims: Aims::default(),
            has_contacts: false,
        }
    }
}

fn end_current(machine: MachineId, how: End) {
    let epoch = epoch(machine);
    if !kills::is_intercepted(machine, how == End::PowerLoss) {
        end(ProcessId { machine, epoch }, how);
    }
}

fn end(process: ProcessId, how: End) {
    // First take away disk, sockets and epoch. Then madsim may drop the futures at any time.
    let (madsim, node) = world::with(|w| (w.madsim.clone(), w.process_ends(process, how)));
    if let Some(node) = node {
        // madsim would drop the tasks of a paused node now, as if they belonged to the caller.
        // After a resume it drops them later, as tasks of their own process.
        madsim.resume(node);
        madsim.kill(node);
    }
}

fn set_suspended(machine: MachineId, is_suspended: bool) {
    world::with(|w| {
        let now = w.now();
        let clock = &mut w.machines[machine.0 as usize].clock;
        if clock.set_suspended(now, is_suspended) && is_suspended {
            // They run when the process does.
            clock.step_waiters.wake(&mut w.wake);
            w.emit_of_machine(machine, events::ClockSuspend.pack());
        }
    });
}

fn set_paused(machine: MachineId, paused: bool) {
    let change = world::with(|w| {
        let running = w.machine_mut(machine).process.as_mut().filter(|p| p.paused != paused)?;
        running.paused = paused;
        let node = running.node;
        let event = if paused { events::ProcessPause.pack() } else { events::ProcessResume.pack() };
        w.emit_of_machine(machine, event);
        Some((w.madsim.clone(), node))
    });
    match change {
        Some((madsim, node)) if paused => madsim.pause(node),
        Some((madsim, node)) => madsim.resume(node),
        None => {}
    }
}

impl World {
    pub(crate) fn machine(&self, id: MachineId) -> &Machine {
        assert!(id != MachineId::HARNESS, "the harness is not a machine");
        &self.machines[id.0 as usize]
    }

    pub(crate) fn machine_mut(&mut self, id: MachineId) -> &mut Machine {
        assert!(id != MachineId::HARNESS, "the harness is not a machine");
        &mut self.machines[id.0 as usize]
    }

    fn process_starts(&mut self, id: MachineId, node: NodeId) -> ProcessId {
        let now = self.now();
        let machine = self.machine_mut(id);
        machine.clock.set_suspended(now, false);
        if !machine.powered {
            machine.clock.booted_ticks = machine.clock.ticks(now);
            machine.clock.booted_reading = machine.clock.monotonic(now);
        }
        machine.clock.step_waiters = Waiters::default();
        machine.powered = true;
        machine.exited = false;
        machine.epoch += 1;
        machine.started_reading = machine.clock.monotonic(now);
        machine.process = Some(Process {
            node,
            paused: false,
            stop_asked: false,
            stop_signal: None,
            stop_waiters: Waiters::default(),
            kills: Kills::default(),
        });
        machine.forks.clear();
        machine.aims.note_start(now);
        let process = ProcessId { machine: id, epoch: machine.epoch };
        self.processes.insert(node, process);
        self.emit(process, events::ProcessStart.pack());
        process
    }

    /// Takes disk and sockets from the machine's current process. Returns its node to be killed.
    fn process_ends(&mut self, process: ProcessId, how: End) -> Option<NodeId> {
        let now = self.now();
        self.check_stop(now);
        // A process may exit before the power loss that it has put off.
        let has_lost_power = self.seeming_death(process.machine) == Some(Death::PowerLoss);
        let how = if has_lost_power { End::PowerLoss } else { how };
        let machine = self.machine_mut(process.machine);
        machine.disk.advance(now);
        let over = if how == End::PowerLoss { !machine.powered } else { machine.process.is_none() };
        if machine.epoch != process.epoch || over {
            return None;
        }
        let running = machine.process.take();
        let event = match how {
            End::Exit => events::ProcessExit.pack(),
            End::Kill => events::ProcessKill.pack(),
            End::PowerLoss => events::PowerLoss.pack(),
        };
        self.emit(process, event);
        self.unmount_all(process);
        let machine = self.machine_mut(process.machine);
        match how {
            End::Exit | End::Kill => {
                machine.exited = how == End::Exit;
                machine.disk.process_died();
                self.net_process_died(process);
            }
            End::PowerLoss => {
                machine.exited = false;
                machine.powered = false;
                let fate = machine.disk.power_loss();
                self.emit(
                    process,
                    events::DiskLostPending { lost: fate.lost, kept: fate.kept }.pack(),
                );
                self.volumes_lose_power(process);
                self.net_power_loss(process.machine);
            }
        }
        running.map(|running| running.node)
    }
}
