//! Looks into the machines of a run: lists their threads, and runs a command on one of them.

use std::cell::Cell;
use std::net::SocketAddr;
use std::pin::Pin;

use crate::process::{MachineId, ProcessId};
use crate::{machine, world};

/// The exit code of a command, or why it cannot run.
pub type Exit = Result<u8, String>;
/// Runs a command on the current machine, with the user's terminal.
pub type Exec = fn(Vec<String>) -> Pin<Box<dyn Future<Output = Exit> + Send>>;
/// Lines that say where the threads of a machine are.
pub type Threads = fn(MachineId) -> Vec<String>;
/// The threads of a process that wait on the connection with this local and remote address.
/// `None`: it is no guest. This is called when the world is gone.
pub type Waiters = fn(ProcessId, [SocketAddr; 2]) -> Option<Vec<String>>;

thread_local! {
    static GUESTS: Cell<Option<(Threads, Exec)>> = const { Cell::new(None) };
    static WAITERS: Cell<Option<Waiters>> = const { Cell::new(None) };
}

/// Sets what finds the threads that wait on a connection.
pub fn attach_waiters(waiters: Waiters) {
    WAITERS.set(Some(waiters));
}

pub(crate) fn waiters(process: ProcessId, ends: [SocketAddr; 2]) -> Option<Vec<String>> {
    WAITERS.get()?(process, ends)
}

/// Sets what looks into the guests of this run.
pub fn attach(threads: Threads, exec: Exec) {
    GUESTS.set(Some((threads, exec)));
}

/// Adds the threads of `machine` to its [remains](crate::post_mortem::Remains).
pub fn note_threads(machine: MachineId) {
    let lines = GUESTS.get().map(|(threads, _)| threads(machine)).unwrap_or_default();
    world::with(|w| w.machines[machine.0 as usize].remains.threads = lines);
}

/// A command for the moment at which a run stops.
#[derive(Clone, Debug)]
pub struct Visit {
    machine: MachineId,
    nodes: u32,
    words: Vec<String>,
}

impl Visit {
    /// Meanwhile only the machines 1 to `nodes` go on. `machine` is the number of one of them.
    pub const fn new(machine: u32, nodes: u32, words: Vec<String>) -> Self {
        Self { machine: MachineId(machine), nodes, words }
    }

    pub(crate) async fn run(self) -> Exit {
        let (_, exec) = GUESTS.get().ok_or("no program has started by then")?;
        let (madsim, count, node) = world::with(|w| {
            let node = w.machines[self.machine.0 as usize].process.as_ref().map(|one| one.node);
            (w.madsim.clone(), w.machines.len() as u32, node)
        });
        (self.nodes + 1..count).map(MachineId).for_each(machine::pause);
        machine::resume(self.machine);
        let (tell, ended) = tokio::sync::oneshot::channel();
        let command = async move { tell.send(exec(self.words).await).ok() };
        match node.and_then(|node| madsim.get_node(node)) {
            Some(node) => drop(node.spawn(command)),
            None => machine::start(self.machine, || command),
        }
        ended.await.map_err(|_| "the machine's program has ended, and the command with it")?
    }
}
