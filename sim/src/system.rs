//! Tests a server that implements [`System`], through [`starling_harness::Sim`].
//!
//! New tests should use the harness itself (`sim/docs/your-system.md`): it has roles, typed
//! operations and checkers, and does not build the store.

mod adapter;

use std::fmt::Debug;
use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use crate::dice::Die;
use crate::machine::NodeNo;
use crate::plan::FaultKind;

/// A server that the harness can run, with its clients and its oracle.
pub trait System: Send + Sync + 'static {
    /// What a client has seen when its request is over: what the oracle needs to know.
    type Seen: Debug + Send + 'static;

    /// The number of servers.
    fn servers(&self) -> usize {
        3
    }

    /// The names of the things that clients ask for, such as keys or locks.
    fn keys(&self) -> Vec<String> {
        vec!["a".to_owned(), "b".to_owned()]
    }

    /// The [names](FaultKind::NAMES) of the faults that the server is to bear.
    fn faults(&self) -> Vec<&'static str> {
        [&FaultKind::OF_ANY_SERVER[..], &[crate::plan::fault::SHORT_IO]].concat()
    }

    /// Runs one process of one server. It starts again a second after it ends, whatever it returns.
    fn serve(&self, server: Server) -> impl Future<Output = io::Result<()>> + Send;

    /// Does one request of a client. It may take any time while faults go on. A request that is not
    /// over 20 seconds after the last fault is a failure.
    fn ask(&self, request: Request) -> impl Future<Output = Self::Seen> + Send;

    /// Judges a run by all that clients saw, in the order in which their requests ended.
    ///
    /// # Errors
    /// A sentence that says what must never happen, and did.
    fn judge(&self, history: &[Done<Self::Seen>]) -> Result<(), String>;
}

/// The place of one server process.
#[derive(Clone, Debug)]
pub struct Server {
    /// The place of its address in `servers`.
    pub index: usize,
    /// The addresses of all servers. Other ports of these hosts are free as well.
    pub servers: Vec<SocketAddr>,
    /// A folder on its own disk, empty at first. It is there for `starling_runtime::fs` alone, not
    /// for `std::fs`.
    pub folder: PathBuf,
}

impl Server {
    /// The address at which it must accept connections. It counts as ready when it does.
    pub fn address(&self) -> SocketAddr {
        self.servers[self.index]
    }
}

/// One request of a client.
#[derive(Clone, Debug)]
pub struct Request {
    /// Its number, which no other request has.
    pub id: u32,
    /// The client's number, from 1.
    pub client: u32,
    /// The addresses of all servers, first the one that the plan names.
    pub servers: Vec<SocketAddr>,
    /// What it is about: one of [`System::keys`].
    pub key: String,
    /// Random numbers for this request alone. They stay the same when other requests go.
    pub die: Die,
    /// True if all faults are over and every server is ready. One such request is made for each
    /// key at the end.
    pub is_last: bool,
}

impl Request {
    /// The time of the run in nanoseconds. It is the same for all clients.
    pub fn now_ns(&self) -> u64 {
        #[cfg(madsim)]
        return starling_world::now();
        #[cfg(not(madsim))]
        return starling::runtime::time::now().as_nanos();
    }
}

/// A request that is over.
#[derive(Clone, Debug)]
pub struct Done<S> {
    /// The number of the request.
    pub id: u32,
    /// The client.
    pub client: u32,
    /// The server that it asked first.
    pub server: NodeNo,
    /// What it was about.
    pub key: String,
    /// When it began, in nanoseconds.
    pub from_ns: u64,
    /// When it ended.
    pub to_ns: u64,
    /// What the client saw.
    pub seen: S,
}

/// Runs the command line of the harness for `system`: `sweep`, `replay`, `minimize` and others.
/// Returns the exit code.
pub fn main(system: impl System) -> std::process::ExitCode {
    starling_harness::cli::main(&adapter::Adapter::new(system)).into()
}
