//! Roles: the programs that run on the machines of a simulation.

use std::fmt::Debug;
use std::future::Future;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

#[cfg(madsim)]
use starling_world::net::divert::Diverted;

use crate::dice::Die;
use crate::report::finding::{Attempted, Finding};
#[cfg(madsim)]
use crate::run::BoxFuture;

/// The most machines of one role, or clients.
const COUNT_MAX: usize = 1_000;

/// A number of machines: a fixed one, or a range from which each seed draws.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Count(pub(crate) RangeInclusive<usize>);

impl Count {
    pub(crate) fn draw(&self, rng: &mut Die) -> usize {
        rng.within(*self.0.start() as u64, *self.0.end() as u64) as usize
    }
}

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
    /// True after an [upgrade](crate::Fault::Upgrade): it should run the next version.
    pub is_upgraded: bool,
    /// By how much its sleeps may be late.
    #[doc(hidden)]
    pub timer_slack: Duration,
}

/// The rules for what a power loss leaves: see `sim/docs/faults.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum FileSystem {
    /// ext4 with its default options.
    Ext4,
    /// XFS with its default options.
    Xfs,
    /// Only the promises of POSIX.
    Posix,
    /// No death of a guest damages its files.
    Lossless,
}

/// Starts a process, which returns why it ended.
type Main = Arc<dyn Fn(Server) -> Pin<Box<dyn Future<Output = String> + Send>> + Send + Sync>;

/// How far the preparation of a disk has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub enum Prepared {
    /// The program has not started yet. In a run it starts as late as it would after the set-up.
    SetUp,
    /// The program has started and stopped. That was before the run.
    Started,
}

type Preparation =
    Arc<dyn Fn(Server) -> Pin<Box<dyn Future<Output = Option<Prepared>> + Send>> + Send + Sync>;

/// Gets the index of a machine. The error says why it does not count as up.
type Uptime = Arc<dyn Fn(usize) -> Attempted + Send + Sync>;

/// A probe or a migration under way. The error says why it has failed.
pub(crate) type Asking = Pin<Box<dyn Future<Output = Result<(), String>> + Send>>;

/// Adds what is known of the machine with this index to the finding that it is not ready.
type Diagnosis = Arc<dyn Fn(usize, &mut Finding) + Send + Sync>;

/// A port of a role whose connections the harness serves, and what serves each.
#[cfg(madsim)]
#[derive(Clone)]
pub(crate) struct Front {
    pub(crate) port: u16,
    pub(crate) serve: Arc<dyn Fn(Diverted) -> BoxFuture<'static, ()> + Send + Sync>,
}

/// Machines that run the same program.
#[derive(Clone)]
pub struct Role {
    pub(crate) name: String,
    pub(crate) count: Count,
    pub(crate) main: Main,
    pub(crate) preparation: Option<Preparation>,
    pub(crate) port: Option<u16>,
    pub(crate) probe: Option<Arc<dyn Fn(usize) -> Asking + Send + Sync>>,
    pub(crate) uptime: Option<Uptime>,
    pub(crate) stops_itself: bool,
    pub(crate) spares_first_start: bool,
    pub(crate) disk: Option<FileSystem>,
    pub(crate) aliases: Vec<String>,
    pub(crate) diagnosis: Option<Diagnosis>,
    /// Ports of the clients' `localhost`, each with the port of its first machine.
    pub(crate) published: Vec<(u16, u16)>,
    #[cfg(madsim)]
    pub(crate) fronts: Vec<Front>,
    pub(crate) has_folder: bool,
    pub(crate) failing_max: Option<usize>,
    pub(crate) stop_within: Duration,
    pub(crate) has_zero_downtime: bool,
    pub(crate) is_dependency: bool,
    pub(crate) host: Option<usize>,
    pub(crate) repeatable: Vec<String>,
    pub(crate) migration: Vec<Arc<dyn Fn() -> Asking + Send + Sync>>,
}

impl Role {
    pub(crate) fn new<F>(
        name: &str,
        count: Count,
        main: impl Fn(Server) -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output: Debug> + Send + 'static,
    {
        let main: Main = Arc::new(move |server| {
            let process = main(server);
            Box::pin(async move { format!("it returned {:?}", process.await) })
        });
        Self {
            name: name.to_owned(),
            count,
            main,
            preparation: None,
            port: None,
            probe: None,
            uptime: None,
            diagnosis: None,
            stops_itself: false,
            spares_first_start: false,
            disk: None,
            aliases: Vec::new(),
            published: Vec::new(),
            #[cfg(madsim)]
            fronts: Vec::new(),
            has_folder: true,
            failing_max: None,
            stop_within: Duration::from_secs(30),
            has_zero_downtime: false,
            is_dependency: false,
            host: None,
            repeatable: Vec::new(),
            migration: Vec::new(),
        }
    }

    /// A machine counts as ready once it accepts TCP connections on `port`. Without this it is
    /// ready when its process starts.
    pub fn ready_on(&mut self, port: u16) -> &mut Self {
        self.port = Some(port);
        self
    }

    /// The machine with an [index](Server::index) is ready once `probe` says so. That must end by
    /// itself, and its error says what is missing.
    #[doc(hidden)]
    pub fn ready_when<F: Future<Output = Result<(), String>> + Send + 'static>(
        &mut self,
        probe: impl Fn(usize) -> F + Send + Sync + 'static,
    ) -> &mut Self {
        self.probe = Some(Arc::new(move |index| Box::pin(probe(index))));
        self
    }

    /// A run goes on until `check` accepts each [index](Server::index), or else fails `progress`. A
    /// process in a crash loop may be ready again and again.
    #[doc(hidden)]
    pub fn stays_up(
        &mut self,
        check: impl Fn(usize) -> Attempted + Send + Sync + 'static,
    ) -> &mut Self {
        self.uptime = Some(Arc::new(check));
        self
    }

    /// If a machine is not ready in time, `add` gets its [index](Server::index), and completes the
    /// finding: with the error of its program, for example.
    pub fn diagnose(
        &mut self,
        add: impl Fn(usize, &mut Finding) + Send + Sync + 'static,
    ) -> &mut Self {
        self.diagnosis = Some(Arc::new(add));
        self
    }

    /// The program waits for `starling_runtime::signal::shutdown`, and then ends by itself. Without
    /// this, the request to stop ends it at once, as an unhandled SIGTERM does.
    pub fn stops_itself(&mut self) -> &mut Self {
        self.stops_itself = true;
        self
    }

    /// A deploy kills a process that has not stopped within this time. The default is 30 s.
    pub const fn stop_within(&mut self, time: Duration) -> &mut Self {
        self.stop_within = time;
        self
    }

    /// At most so many of its machines fail at once. One counts from the start of a fault until it
    /// is ready again. A fault beyond that is left out, and a deploy waits.
    ///
    /// # Panics
    /// With 0.
    pub const fn max_failing(&mut self, machines: usize) -> &mut Self {
        assert!(machines > 0, "to spare a role, put the faults `on` the others");
        self.failing_max = Some(machines);
        self
    }

    /// Adds the check `zero-downtime`: from the first deploy of this role on, each operation must
    /// succeed, until another fault begins.
    pub const fn zero_downtime(&mut self) -> &mut Self {
        self.has_zero_downtime = true;
        self
    }

    /// Adds a step that runs before the first [upgrade](crate::Fault::Upgrade), on a machine of its
    /// own. It must end by itself, and is repeated until it succeeds.
    pub fn migration<F: Future<Output = Result<(), String>> + Send + 'static>(
        &mut self,
        step: impl Fn() -> F + Send + Sync + 'static,
    ) -> &mut Self {
        self.migration.push(Arc::new(move || Box::pin(step())));
        self
    }

    /// Lets [`Fault::DuplicateRequest`](crate::Fault::DuplicateRequest) send such HTTP requests
    /// twice. `pattern` is a method and a path, in which `*` stands for any text: `PUT /items/*`.
    pub fn repeatable(&mut self, pattern: &str) -> &mut Self {
        self.repeatable.push(pattern.to_owned());
        self
    }

    pub(crate) fn is_repeatable(&self, request: &str) -> bool {
        self.repeatable.iter().any(|pattern| fits(pattern, request))
    }

    /// Lets all seeds begin with the disks that `prepare` leaves, unless it returns `None`.
    #[doc(hidden)]
    pub fn shared_start<F: Future<Output = Option<Prepared>> + Send + 'static>(
        &mut self,
        prepare: impl Fn(Server) -> F + Send + Sync + 'static,
    ) -> &mut Self {
        self.preparation = Some(Arc::new(move |server| Box::pin(prepare(server))));
        self
    }

    /// Other roles use it, so more seeds take it away from them.
    #[doc(hidden)]
    pub const fn dependency(&mut self) -> &mut Self {
        self.is_dependency = true;
        self
    }

    /// Puts its machines on the host with this number. Once all nodes have been ready, a power loss
    /// of one machine there takes all others too.
    #[doc(hidden)]
    pub const fn on_host(&mut self, host: usize) -> &mut Self {
        self.host = Some(host);
        self
    }

    /// Sets the file system that new plans give its machines.
    #[doc(hidden)]
    pub const fn disk(&mut self, file_system: FileSystem) -> &mut Self {
        self.disk = Some(file_system);
        self
    }

    /// Gives its machines more names in DNS.
    #[doc(hidden)]
    pub fn aliases(&mut self, names: &[String]) -> &mut Self {
        self.aliases = names.into();
        self
    }

    /// Lets clients and jobs reach the port `own` of its first machine at `localhost:port`.
    #[doc(hidden)]
    pub fn publish(&mut self, port: u16, own: u16) -> &mut Self {
        self.published.push((port, own));
        self
    }

    /// Lets `serve` take each connection to this `port` of its machines, as a proxy beside the
    /// program that opens it. It runs in the harness.
    #[cfg(madsim)]
    #[doc(hidden)]
    pub fn front<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        port: u16,
        serve: impl Fn(Diverted) -> F + Send + Sync + 'static,
    ) -> &mut Self {
        self.fronts.push(Front { port, serve: Arc::new(move |route| Box::pin(serve(route))) });
        self
    }

    /// Leaves [`Server::folder`] off its disks.
    #[doc(hidden)]
    pub const fn without_folder(&mut self) -> &mut Self {
        self.has_folder = false;
        self
    }

    /// No seed kills its machines before all are ready for the first time.
    pub const fn spare_first_start(&mut self) -> &mut Self {
        self.spares_first_start = true;
        self
    }
}

/// True if `text` is `pattern` with any text in place of each star.
pub(crate) fn fits(pattern: &str, text: &str) -> bool {
    let parts = Vec::from_iter(pattern.split('*'));
    let [first, middle @ .., last] = &parts[..] else { return pattern == text };
    let mut rest = text.strip_prefix(first);
    for part in middle {
        rest = rest.and_then(|rest| Some(rest.split_once(part)?.1));
    }
    rest.is_some_and(|rest| rest.ends_with(last))
}

/// Checks that DNS can tell a role from the `others`, their machines, and those of the harness.
///
/// # Errors
/// The rest of a sentence that begins with the name.
pub fn check_name<'a>(name: &str, others: impl IntoIterator<Item = &'a str>) -> Result<(), String> {
    let name = &*name.to_ascii_lowercase();
    let is_numbered = |name: &str, start: &str| {
        name.strip_prefix(start).is_some_and(|number| number.parse::<u32>().is_ok())
    };
    let is_host = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.ends_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || "-_.".contains(c));
    if !is_host {
        return Err("needs a host name: begin with a-z, and go on with a-z, 0-9, - or _".to_owned());
    } else if ["localhost", "observer"].contains(&name) || is_numbered(name, "c") {
        return Err("is the name of another machine: localhost, observer, c1, c2, …".to_owned());
    }
    let clashes = |other: &&str| {
        let other = &other.to_ascii_lowercase();
        other == name
            || is_numbered(name, &format!("{other}-"))
            || is_numbered(other, &format!("{name}-"))
    };
    match others.into_iter().find(clashes) {
        Some(other) => Err(format!("clashes with {other:?}: replicas are NAME-1, NAME-2, …")),
        None => Ok(()),
    }
}

/// The address of a node. Nodes count from 1, in the order of their roles.
pub fn address_of(node: u16) -> IpAddr {
    let [high, low] = node.to_be_bytes();
    IpAddr::from([127, 1, high, low])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_star_stands_for_other_text() {
        for pattern in ["PUT /a/1/b", "* /a/*/b", "PUT /*", "*"] {
            assert!(fits(pattern, "PUT /a/1/b"), "{pattern}");
        }
        for pattern in ["PUT /a", "POST /*", "PUT /a/*/c", "PUT /a/1/b*b"] {
            assert!(!fits(pattern, "PUT /a/1/b"), "{pattern}");
        }
    }

    #[test]
    fn no_role_has_the_name_of_a_machine() {
        for name in ["db1", "my_app", "etcd-1", "c", "myApp"] {
            assert_eq!(check_name(name, ["db", "web-2"]), Ok(()), "{name}");
        }
        for name in ["db-1", "web", "DB", "c2", "observer", "1a", "a b", "a-", ""] {
            assert!(check_name(name, ["db", "web-2"]).is_err(), "{name}");
        }
    }
}
