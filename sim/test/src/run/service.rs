//! What runs on the machine of a replica: its program, and beside it the checks of readiness.
//!
//! ```text
//! depends_on ──> pre_start ──> Started ──ready──> Ready ──post_ready──> Healthy
//! ```
//!
//! Only the first start takes these steps. Faults may hit it until it is ready, and then again
//! when all services are healthy.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use starling_guest::Program;
use starling_guest::internal::{Child, Extras, has_started, last_output, serve, set_up};
use starling_harness::internal::{FileSystem, Prepared};
use starling_harness::{Fault, Server, Sim};
use starling_world::disk;
use starling_world::net::TcpStream;
use starling_world::process::MachineId;
use starling_world::{aim, machine, process, signal, system, time};
use tokio::sync::{mpsc, oneshot};

use super::assertions::tapped;
use super::restarts::Restarts;

use super::{control, deploy, http, wire, with_output};
use crate::file::File;
use crate::file::ready::{LISTEN_WITHIN, Ready};
use crate::file::service::{Service, Stage};

/// The pause between two looks at something that is not there yet.
pub(super) const POLL: Duration = Duration::from_millis(50);

/// The time in which a server that is ready finishes its first start in the background.
const FIRST_START: Duration = Duration::from_secs(10);
/// The time for one check of a port or a URL.
const CHECK_WITHIN: Duration = Duration::from_secs(5);

/// What other machines know of a replica.
#[derive(Default)]
struct State {
    machine: Option<MachineId>,
    stage: Stage,
    /// Why it is not at the next stage.
    obstacle: String,
    /// When its ports were first tried, and whether one was ever open.
    tried_ns: Option<u64>,
    has_listened: bool,
    restarts: Restarts,
    /// Asks it to check its readiness again.
    checks: Option<mpsc::UnboundedSender<oneshot::Sender<Result<(), String>>>>,
}

/// The state of the replica `index` of the service at `place`.
fn state<T>(place: usize, index: usize, access: impl FnOnce(&mut State) -> T) -> T {
    thread_local! {
        static STATES: RefCell<BTreeMap<(usize, usize), State>> = RefCell::default();
    }
    STATES.with_borrow_mut(|all| access(all.entry((place, index)).or_default()))
}

/// Adds a role for each service. The machines of those at the places `idle` run nothing.
pub(super) fn add_all(sim: &mut Sim, file: &'static File, idle: &BTreeSet<usize>) {
    sim.ready_within(file.ready_timeout);
    sim.settle(file.settle);
    sim.timer_slack();
    file.date.inspect(|date| sim.date(*date));
    for (place, Service { name, replicas, faults, disk, aliases, has_image, .. }) in
        file.services.iter().enumerate()
    {
        if idle.contains(&place) {
            sim.role(name, replicas.len(), |_| std::future::pending::<()>());
            continue;
        }
        let is_controlled = file.scripts.iter().any(|script| script.controls.contains(&place));
        let process = move |server| async move {
            Process { services: planted(file), place, server, is_controlled }.run().await
        };
        let role = sim
            .role(name, replicas.len(), process)
            .stops_itself()
            .disk(*disk)
            .aliases(aliases)
            .ready_when(move |index| probe(place, index));
        deploy::describe(role, file, place);
        for pattern in &file.services[place].repeatable {
            role.repeatable(pattern);
        }
        if file.services[place].may_restart && !file.services[place].runs_once {
            role.stays_up(move |index| state(place, index, |state| state.restarts.check(now())));
        }
        if shared_part(&file.services[place]).is_some() {
            role.shared_start(move |server| {
                Process { services: planted(file), place, server, is_controlled }.prepare()
            });
        }
        let uses_it = |other: &Service| {
            other.needs.iter().any(|need| need.0 == place)
                || *disk == FileSystem::Lossless && other.disk != *disk
        };
        if file.services.iter().any(uses_it) {
            role.dependency();
        }
        if *has_image {
            role.without_folder();
        }
        if faults.spares_first_start {
            role.spare_first_start();
        }
    }
}

/// How much of its start all seeds share. Only a service that faults restart must be able to start
/// twice.
fn shared_part(service: &Service) -> Option<Prepared> {
    let restarts = [Fault::Crash, Fault::PowerLoss, Fault::RollingRestart]
        .iter()
        .any(|kind| service.faults.kinds.contains(kind));
    if !service.shares_start || !service.needs.is_empty() {
        None
    } else if service.has_pre_start {
        Some(Prepared::SetUp)
    } else {
        (service.disk == FileSystem::Lossless && restarts && !service.runs_once)
            .then_some(Prepared::Started)
    }
}

/// The services with the mutant of this run.
pub(super) fn planted(file: &'static File) -> &'static [Service] {
    let mutant = file.mutants.iter().find(|one| starling_guest::mutant(&one.name));
    mutant.map_or(&file.services, |mutant| &mutant.services)
}

pub(super) async fn probe(place: usize, index: usize) -> Result<(), String> {
    let (reply, replied) = oneshot::channel();
    let known = state(place, index, |state| match state.stage {
        Stage::Completed => Some(Ok(())),
        Stage::Healthy => {
            state.checks.as_ref().and_then(|checks| checks.send(reply).ok()).and(None)
        }
        Stage::Waiting | Stage::Started | Stage::Ready => Some(Err(state.obstacle.clone())),
    });
    match known {
        Some(result) => result,
        None => replied.await.unwrap_or_else(|_| Err("it does not run".to_owned())),
    }
}

/// The time since the start of the run.
fn now() -> Duration {
    Duration::from_nanos(starling_world::now())
}

/// Why a process ended. The harness prints its `Debug` text.
struct Ended(String);

impl fmt::Debug for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// One start of a replica.
struct Process {
    services: &'static [Service],
    place: usize,
    server: Server,
    /// A script may stop it.
    is_controlled: bool,
}

impl Process {
    async fn run(self) -> Ended {
        let (service, name) = (&self.services[self.place], &self.server.name);
        self.own(|state| state.machine = Some(process::current().machine));
        for (place, stage) in &service.needs {
            self.wait_for(*place, *stage).await;
        }
        let (program, replica) = (self.program(), (self.place, self.server.index));
        if self.is_controlled {
            tokio::select! {
                biased;
                () = control::while_stopped(replica, &program) => {}
                _ = signal::shutdown() => return Ended("a script has stopped it".to_owned()),
            }
        }
        let program = if service.runs_once { program.may_exit() } else { program };
        self.own(|state| state.restarts.start(now()));
        let exit = tokio::select! {
            biased;
            exit = serve(program.clone()) => exit,
            never = self.attend() => match never {},
            never = control::while_running(replica, &program), if self.is_controlled => match never {},
        };
        let (is_success, output) = (exit.code == Some(0), last_output());
        self.own(|state| state.restarts.end(now(), is_success, &exit.words, &output));
        let fail = |why: &str| -> ! {
            system::fail(with_output(
                &format!("{name} ends with {}, {why}.", exit.words),
                &last_output(),
            ))
        };
        match (is_success, service.runs_once, service.restarts_on_failure) {
            (true, true, _) => {
                self.reach(Stage::Completed);
                std::future::pending().await
            }
            (false, true, false) => fail("but others wait for its success"),
            (true, false, true) if time::timeout(POLL, signal::shutdown()).await.is_err() => {
                fail("so `restart: on-failure` leaves it down")
            }
            _ => self.note("it does not run".to_owned()),
        }
        Ended(with_output(&exit.words, &last_output()))
    }

    fn program(&self) -> Program {
        let mut program = tapped(&self.version().replicas[self.server.index].program);
        Extras::of(&mut program).timer_slack = self.server.timer_slack;
        program
    }

    /// Makes the disk that all seeds begin with. `post_ready` may change only memory, so it runs in
    /// each seed.
    async fn prepare(self) -> Option<Prepared> {
        if shared_part(&self.services[self.place])? == Prepared::SetUp {
            return set_up(self.program()).await.then_some(Prepared::SetUp);
        }
        let mut running = std::pin::pin!(serve(self.program()));
        let start = async {
            while !has_started() || self.check().await.is_err() {
                time::sleep(POLL).await;
            }
            time::sleep(FIRST_START).await;
        };
        tokio::select! {
            biased;
            _ = &mut running => return None,
            () = start => machine::ask_to_stop(process::current().machine),
        }
        running.await;
        Some(Prepared::Started)
    }

    /// Takes the steps of the first start, and then answers probes.
    async fn attend(&self) -> Infallible {
        while !has_started() {
            self.note(with_output("its `pre_start` has not ended", &last_output()));
            time::sleep(POLL).await;
        }
        self.reach(Stage::Started);
        if self.services[self.place].runs_once {
            loop {
                self.note(with_output("it has not completed", &last_output()));
                time::sleep(POLL).await;
            }
        }
        if self.own(|state| state.stage) < Stage::Healthy {
            self.become_healthy().await;
        }
        let (checks, mut asked) = mpsc::unbounded_channel();
        self.own(|state| state.checks = Some(checks));
        while let Some(reply) = asked.recv().await {
            // An error says that the run is over.
            reply.send(self.check().await).ok();
        }
        std::future::pending().await
    }

    async fn become_healthy(&self) {
        self.note("its first check of readiness has not ended".to_owned());
        while let Err(why) = self.check().await {
            self.note(why);
            time::sleep(POLL).await;
        }
        // Others rely on it from now on, and `post_ready` cannot be repeated.
        aim::shield(process::current().machine, true);
        let Service { has_image, faults, .. } = &self.services[self.place];
        if *has_image && faults.spares_first_start {
            disk::edit(process::current().machine, disk::Disk::sync_everything);
        }
        self.reach(Stage::Ready);
        for (line, command) in &self.services[self.place].replicas[self.server.index].post_ready {
            self.wait_for(self.place, Stage::Ready).await;
            let from_ns = starling_world::now();
            let mut child = Child::start(tapped(command), None);
            let about = |child: &Child, what: &str| {
                with_output(
                    &format!("its `post_ready` in line {line} {what}"),
                    &child.last_output(),
                )
            };
            let exit = loop {
                self.note(about(&child, "has not ended"));
                if let Ok(exit) = time::timeout(POLL, child.wait()).await {
                    break exit;
                }
            };
            if !has_started() {
                // The program has ended, and taken the command with it. The next start tries again.
                std::future::pending().await
            } else if exit.code != Some(0) {
                let why = about(&child, &format!("ends with {}.", exit.words));
                system::fail(format!("{} cannot be set up: {why}", self.server.name));
            }
            self.make_durable(from_ns);
        }
        self.reach(Stage::Healthy);
    }

    /// Syncs what a `post_ready` may have written since `from_ns`, by itself or through a server.
    fn make_durable(&self, from_ns: u64) {
        // A plan without file systems must run as it was recorded.
        if system::with_disk(process::current(), |disk| disk.file_system()).flatten().is_none() {
            return;
        }
        let (mut waiting, mut seen) = (vec![self.place], BTreeSet::new());
        while let Some(place) = waiting.pop() {
            let Service { needs, replicas, .. } = &self.services[place];
            waiting.extend(needs.iter().map(|need| need.0).filter(|other| seen.insert(*other)));
            for machine in
                (0..replicas.len()).filter_map(|index| state(place, index, |state| state.machine))
            {
                disk::edit(machine, |disk| disk.sync_since(from_ns));
            }
        }
    }

    /// Checks once whether it is ready.
    async fn check(&self) -> Result<(), String> {
        let ready = &self.version().replicas[self.server.index].ready;
        if matches!(ready, None | Some(Ready::Command { .. })) {
            self.try_ports(ready.is_some())
                .await
                .map_err(|why| with_output(&why, &last_output()))?;
        }
        let result = match ready {
            _ if system::is_dying(process::current().machine) => Err("it does not run".to_owned()),
            None => Ok(()),
            Some(Ready::Port(port)) => self.connect(*port).await.map(drop),
            Some(Ready::Http { port, path, has_tls }) => self.get(*has_tls, *port, path).await,
            Some(Ready::Command { program, pause, timeout }) => {
                let mut child = Child::start(tapped(program), None);
                let what = match time::timeout(*timeout, child.wait()).await {
                    Ok(exit) if exit.code == Some(0) => return Ok(()),
                    Ok(exit) => format!("ends with {}", exit.words),
                    Err(_) => format!("takes more than {timeout:?}"),
                };
                time::sleep(*pause).await;
                let output = child.last_output().replacen("its last", "the check's", 1);
                Err(with_output(&format!("its check of readiness {what}"), &output))
            }
        };
        result.map_err(|why| with_output(&why, &last_output()))
    }

    /// Fails while none of its ports is open. An image may name ports that this service never uses,
    /// so those only get some time. They count beside a health check too: one that asks a local
    /// socket already passes while an entrypoint sets up a database.
    async fn try_ports(&self, has_check: bool) -> Result<(), String> {
        let (Service { ports, needs_port, .. }, mut closed) = (self.version(), Ok(()));
        for port in ports.iter().rev() {
            closed = self.connect(*port).await.map(drop);
            if closed.is_ok() {
                break;
            }
        }
        let now = starling_world::now();
        self.own(|state| {
            state.has_listened |= closed.is_ok();
            let is_early =
                Duration::from_nanos(now - *state.tried_ns.get_or_insert(now)) < LISTEN_WITHIN;
            if is_early || !has_check && (*needs_port || state.has_listened) {
                closed
            } else {
                Ok(())
            }
        })
    }

    /// Connects to its own address, as other machines would.
    async fn connect(&self, port: u16) -> Result<TcpStream, String> {
        let wire = wire::connect(&format!("{}:{port}", self.server.name), CHECK_WITHIN).await;
        if wire.is_err() && wire::connect(&format!("127.0.0.1:{port}"), CHECK_WITHIN).await.is_ok()
        {
            return Err(format!("it listens on port {port} of localhost only: bind it to 0.0.0.0"));
        }
        wire
    }

    async fn get(&self, has_tls: bool, port: u16, path: &str) -> Result<(), String> {
        let stream = self.connect(port).await?;
        let request = http::Outgoing::get(has_tls, &format!("localhost:{port}"), path);
        match time::timeout(CHECK_WITHIN, request.exchange(stream)).await {
            Ok(Ok(response)) if response.status < 400 => Ok(()),
            Ok(Ok(response)) => Err(format!("GET {path} has {response}")),
            Ok(Err(error)) => Err(format!("GET {path} fails: {error}")),
            Err(_) => Err(format!("GET {path} has no response within {CHECK_WITHIN:?}")),
        }
    }

    /// Waits until all replicas of the service at `place` have come to `stage`.
    async fn wait_for(&self, place: usize, stage: Stage) {
        let Service { name, replicas, .. } = &self.services[place];
        while (0..replicas.len()).any(|index| state(place, index, |state| state.stage < stage)) {
            self.note(format!("it waits for {name}"));
            time::sleep(POLL).await;
        }
    }

    /// The version of its service that it runs.
    fn version(&self) -> &'static Service {
        let first = &self.services[self.place];
        first.next.as_deref().filter(|_| self.server.is_upgraded).unwrap_or(first)
    }

    fn reach(&self, stage: Stage) {
        self.own(|state| state.stage = state.stage.max(stage));
    }

    fn note(&self, obstacle: String) {
        self.own(|state| state.obstacle = obstacle);
    }

    fn own<T>(&self, access: impl FnOnce(&mut State) -> T) -> T {
        state(self.place, self.server.index, access)
    }
}
