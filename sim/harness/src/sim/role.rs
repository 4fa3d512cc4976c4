//! Roles: the programs that run on the machines of a simulation.

use std::fmt::Debug;
use std::future::Future;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

/// The most machines of one role, or clients.
const COUNT_MAX: usize = 1_000;

/// A number of machines: a fixed one, or a range from which each seed draws.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Count(pub(super) RangeInclusive<usize>);

impl From<usize> for Count {
    fn from(count: usize) -> Self {
        (count..=count).into()
    }
}

impl From<RangeInclusive<usize>> for Count {
    fn from(range: RangeInclusive<usize>) -> Self {
        let fits = !range.is_empty() && *range.start() > 0 && *range.end() <= COUNT_MAX;
        assert!(fits, "{range:?} machines: use numbers from 1 to {COUNT_MAX}, the lower one first");
        Self(range)
    }
}

/// The place of one process of a role.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Server {
    /// Its name in DNS, such as `db-1`.
    pub name: String,
    /// Its place among the machines of its role, from 0. DNS returns them in this order.
    pub index: usize,
    /// The number of those machines.
    pub count: usize,
    /// Its address.
    pub ip: IpAddr,
    /// A folder on its own disk, empty at first. `starling_runtime::fs` and guests can use it.
    pub folder: PathBuf,
}

/// Starts a process, which returns why it ended.
type Main = Arc<dyn Fn(Server) -> Pin<Box<dyn Future<Output = String> + Send>> + Send + Sync>;

/// Machines that run the same program.
#[derive(Clone)]
pub struct Role {
    pub(super) name: String,
    pub(super) count: Count,
    pub(super) main: Main,
    pub(super) port: Option<u16>,
    pub(super) stops_itself: bool,
}

impl Role {
    pub(super) fn new<F>(
        name: &str,
        count: Count,
        main: impl Fn(Server) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output: Debug> + Send + 'static,
    {
        // A digit at the end would mix it up with a machine of another role, or with a client.
        let is_host = name.starts_with(|c: char| c.is_ascii_lowercase())
            && name.ends_with(|c: char| c.is_ascii_lowercase())
            && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-')
            && !["localhost", "observer"].contains(&name);
        assert!(is_host, "the role {name:?} needs a host name that begins and ends with a-z");
        let main: Main = Arc::new(move |server| {
            let process = main(server);
            Box::pin(async move { format!("it returned {:?}", process.await) })
        });
        Self { name: name.to_owned(), count, main, port: None, stops_itself: false }
    }

    /// A machine counts as ready once it accepts TCP connections on `port`. Without this it is
    /// ready when its process starts.
    pub fn ready_on(&mut self, port: u16) -> &mut Self {
        self.port = Some(port);
        self
    }

    /// The program waits for `starling_runtime::signal::shutdown`, and then ends by itself. Without
    /// this, the request to stop ends it at once, as an unhandled SIGTERM does.
    pub fn stops_itself(&mut self) -> &mut Self {
        self.stops_itself = true;
        self
    }
}
