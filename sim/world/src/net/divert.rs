//! Hands marked connections to the harness, as a transparent proxy gets them.
//!
//! ```text
//! program ══ within its machine ══ harness ══ over the network ══ server
//! ```
//!
//! The program sees the server's address, and the server sees that of the program's machine. All
//! sockets belong to that machine, but the harness serves them, also while the machine is paused.
//!
//! The harness can also be the [front](add_front) of a port, for the connections of all machines.
//! What it opens in their place is then diverted like any other connection of their programs.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::task::Poll;

use super::address::{errno, os_error};
use super::connection::{ConnId, Connection, Ends, Outgoing, State};
use super::direction::ConnectionId;
use super::stream::{TcpStream, WriteHalf};
use super::time_wait::Hold;
use super::tuning::Tuning;
use crate::process::{MachineId, ProcessId};
use crate::world::{self, Waiters, World};

/// Tells the harness whose connection it gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark(pub usize);

/// A connection that a program has begun to open. It waits until it is accepted or refused.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Diverted {
    /// That of its socket, or else of its machine.
    pub mark: Mark,
    /// The address that the program has asked for.
    pub target: SocketAddr,
    /// The process that opens it.
    pub owner: ProcessId,
    id: ConnId,
    tuning: Tuning,
}

#[derive(Default)]
pub(crate) struct Diversions {
    marked: BTreeMap<MachineId, Mark>,
    with_loopback: BTreeSet<MachineId>,
    fronts: BTreeMap<(MachineId, u16), Mark>,
    /// The connections of marked sockets, and those to fronts.
    of_marks: Queue,
    of_fronts: Queue,
    /// See [`stale_writes`].
    pub(super) stale_writes: u64,
}

#[derive(Default)]
struct Queue {
    waiting: VecDeque<Diverted>,
    waiters: Waiters,
}

/// Marks all later connections of `machine`, or with `None` only those of marked sockets.
pub fn mark_machine(machine: MachineId, mark: Option<Mark>) {
    world::with(|w| match mark {
        Some(mark) => w.net.diversions.marked.insert(machine, mark),
        None => w.net.diversions.marked.remove(&machine),
    });
}

/// Also diverts the marked connections of `machine` to itself.
pub fn include_loopback(machine: MachineId) {
    world::with(|w| w.net.diversions.with_loopback.insert(machine));
}

/// How often any client has written to a connection that was broken, or closed by its server.
pub fn stale_writes() -> u64 {
    world::with(|w| w.net.diversions.stale_writes)
}

/// Hands all connections to this `port` of `machine` to [`next_at_front`], with `mark`.
pub fn add_front(machine: MachineId, port: u16, mark: Mark) {
    world::with(|w| w.net.diversions.fronts.insert((machine, port), mark));
}

/// Waits for the next marked connection.
pub async fn next() -> Diverted {
    next_in(|all| &mut all.of_marks).await
}

/// Waits for the next connection to a front.
pub async fn next_at_front() -> Diverted {
    next_in(|all| &mut all.of_fronts).await
}

async fn next_in(pick: fn(&mut Diversions) -> &mut Queue) -> Diverted {
    poll_fn(|cx| {
        world::with(|w| {
            let Queue { waiting, waiters } = pick(&mut w.net.diversions);
            let Some(diverted) = waiting.pop_front() else {
                waiters.add(cx);
                return Poll::Pending;
            };
            Poll::Ready(diverted)
        })
    })
    .await
}

impl Diverted {
    /// Opens a connection from the program's machine to the target.
    ///
    /// # Errors
    /// Those of [`TcpStream::connect`], and `NetworkUnreachable` if the machine runs no process.
    pub async fn connect(&self) -> io::Result<TcpStream> {
        let end = world::with(|w| {
            let owner = ProcessId { epoch: w.machine(self.owner.machine).epoch, ..self.owner };
            if !w.is_alive(owner) {
                return Err(os_error(errno::ENETUNREACH));
            }
            let end = w.new_end(owner, self.target, None, self.tuning)?;
            w.send_syn(end.id, 0);
            Ok(end)
        })?;
        poll_fn(|cx| end.poll_connected(cx)).await?;
        Ok(TcpStream { end })
    }

    /// Opens a connection to another `port` of the target, as the program would.
    ///
    /// # Errors
    /// Those of [`connect`](Self::connect).
    pub async fn connect_to(&self, port: u16) -> io::Result<TcpStream> {
        let end = world::with(|w| match w.is_alive(self.owner) {
            true => w.open(self.owner, SocketAddr::new(self.target.ip(), port), None, self.tuning),
            false => Err(os_error(errno::ENETUNREACH)),
        })?;
        poll_fn(|cx| end.poll_connected(cx)).await?;
        Ok(TcpStream { end })
    }

    /// Gives `stream` the options that the program's socket has by now, such as its keepalive.
    pub fn pass_options(&self, stream: &WriteHalf<'_>) {
        world::with(|w| {
            if let Some(tuning) = w.net.connections.get(self.id).map(|own| own.tuning) {
                w.tune(stream.end.id, tuning);
            }
        });
    }

    /// Completes the program's connection, and returns its other end. A read there gets at most one
    /// write of the program. `None`: the program has given up.
    pub fn accept(&self) -> Option<TcpStream> {
        world::with(|w| {
            let now = w.now();
            let own = w.net.connections.get_mut(self.id).filter(|c| c.state == State::SynSent)?;
            let ends =
                Ends { here: own.here, there: own.here, local: own.remote, remote: own.local };
            let mut other = Connection {
                owner: Some(self.owner),
                peer: Some(self.id),
                state: State::Established,
                out: Outgoing::new(own.incoming.announce().1),
                hold: Hold::Nothing,
                ..Connection::new(ends, Tuning::default(), &w.net.tcp, now)
            };
            other.incoming.keeps_segments = true;
            let (_, edge) = other.incoming.announce();
            let id = w.net.connections.insert(other);
            w.net.host(ends.here).passive.insert((ends.local.port(), ends.remote), id);
            w.syn_ack_arrives((ends.here, ends.here), self.id, id, edge);
            Some(TcpStream::held(id, ends.local, ends.remote))
        })
    }

    /// Lets the program's attempt fail with `error`.
    pub fn refuse(&self, error: &io::Error) {
        world::with(|w| {
            if let Some(own) = w.net.connections.get_mut(self.id) {
                own.break_with(error.raw_os_error().unwrap_or(errno::ECONNREFUSED), &mut w.wake);
            }
        });
    }

    /// False once the program has closed its socket.
    pub fn is_open(&self) -> bool {
        ConnectionId(self.id).is_open()
    }
}

impl World {
    /// Queues the new end `id` for the harness, if it is marked or leads to a front. True if so.
    pub(super) fn divert(&mut self, id: ConnId, owner: ProcessId, tuning: Tuning) -> bool {
        let Diversions { marked, with_loopback, fronts, of_marks, of_fronts, .. } =
            &mut self.net.diversions;
        let Some(c) = self.net.connections.get_mut(id) else { return false };
        let own = tuning.mark.or(marked.get(&owner.machine).copied());
        let (mark, queue) = match (fronts.get(&(c.there, c.remote.port())), own) {
            (Some(mark), _) => (*mark, of_fronts),
            (None, Some(mark)) if c.here != c.there || with_loopback.contains(&c.here) => {
                (mark, of_marks)
            }
            (None, Some(_) | None) => return false,
        };
        c.there = c.here;
        queue.waiting.push_back(Diverted { mark, target: c.remote, owner, id, tuning });
        queue.waiters.wake(&mut self.wake);
        true
    }
}
