//! One start of a replica: its program, and beside it the steps to readiness.
//!
//! ```text
//! depends_on ──> pre_start ──> post_start ──> Started ──ready──> Ready ──post_ready──> Healthy
//! ```
//!
//! Only the first start takes these steps. Faults may hit it until it is ready, and then again
//! when all services are healthy.

use std::convert::Infallible;
use std::fmt;
use std::time::Duration;

use starling_guest::Program;
use starling_guest::internal::{Extras, has_started, last_output, serve, set_up};
use starling_harness::Server;
use starling_harness::internal::{Prepared, is_disturbed, tell_early};
use starling_harness::report::Finding;
use starling_world::{aim, disk, machine, process, signal, time, volume};
use tokio::sync::mpsc;

use super::obstacle::Obstacle;
use super::state::{State, state};
use super::{POLL, shared_part};
use crate::file::service::{Replica, Restart, Service, Stage};
use crate::run::assertions::tapped;
use crate::run::{control, ended, setup};

/// The time in which a server that is ready finishes its first start in the background.
const FIRST_START: Duration = Duration::from_secs(10);

/// The time since the start of the run.
pub(super) fn now() -> Duration {
    Duration::from_nanos(starling_world::now())
}

/// Why a process ended. The harness prints its `Debug` text.
pub(super) struct Ended(String);

impl fmt::Debug for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// One start of a replica.
pub(super) struct Process {
    pub(super) services: &'static [Service],
    pub(super) place: usize,
    pub(super) server: Server,
    /// A script may stop it.
    pub(super) is_controlled: bool,
}

impl Process {
    pub(super) async fn run(self) -> Ended {
        let (service, name) = (&self.services[self.place], &self.server.name);
        self.own(|state| state.machine = Some(process::current().machine));
        if self.own(|state| state.stage) == Stage::Completed {
            // A fault has hit its machine since.
            signal::shutdown().await.ok();
            return Ended("it has completed".to_owned());
        }
        for (place, stage) in &service.needs {
            self.wait_for(*place, *stage).await;
        }
        let is_held = service.awaits_pre_start && self.server.index > 0;
        while is_held && !state(self.place, 0, |first| first.is_prepared) {
            self.note(Obstacle::WaitsFor { service: &service.name });
            time::sleep(POLL).await;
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
        let has_post_start = !self.replica().post_start.is_empty();
        let exit = tokio::select! {
            biased;
            never = self.watch_for_stop(), if has_post_start => match never {},
            exit = serve(program.clone()) => exit,
            never = self.take_orders(), if !self.replica().commands.is_empty() => match never {},
            never = self.attend() => match never {},
            never = control::while_running(replica, &program), if self.is_controlled => match never {},
        };
        // Its program may end before anything has seen it run.
        self.own(|state| state.is_prepared = true);
        let is_success = exit.code == Some(0);
        let how = ended(format!("{}.", exit.words), &exit, last_output());
        self.own(|state| state.restarts.end(now(), how));
        if let Some(how) = self.own(|state| state.restarts.repeated_failure())
            && !is_disturbed()
        {
            tell_early(&format!("{name} keeps restarting without any fault. It ends with {how}"));
        }
        let fail = |why: &str| -> ! {
            let text = format!("{name} ends with {}, {why}.", exit.words);
            ended(text, &exit, last_output()).fail()
        };
        // A service may be there only to tell that the others are set up.
        let is_done = is_success
            && service.restart == Restart::Never
            && setup::has_just_completed()
            && time::timeout(POLL, signal::shutdown()).await.is_err();
        match (is_success, service.runs_once || is_done, service.restart) {
            (true, true, _) => {
                // It does not run again to make up for a power loss.
                volume::edit_all(process::current().machine, disk::Disk::sync_everything);
                self.reach(Stage::Completed);
                signal::shutdown().await.ok();
            }
            (false, true, Restart::Never | Restart::Always) => {
                fail("but others wait for its success")
            }
            (true, false, Restart::OnFailure)
                if time::timeout(POLL, signal::shutdown()).await.is_err() =>
            {
                fail("so `restart: on-failure` leaves it down")
            }
            _ => self.note(Obstacle::Down),
        }
        Ended(Finding::new(exit.words).with_output(last_output()).to_string())
    }

    fn program(&self) -> Program {
        let mut program = tapped(&self.replica().program);
        Extras::of(&mut program).timer_slack = self.server.timer_slack;
        program
    }

    /// Makes the disk that all seeds begin with. `post_ready` may change only memory, so it runs in
    /// each seed.
    pub(super) async fn prepare(self) -> Option<Prepared> {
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
            self.note(Obstacle::Hook { key: "pre_start", line: None, output: last_output() });
            time::sleep(POLL).await;
        }
        self.own(|state| state.is_prepared = true);
        self.post_start().await;
        self.reach(Stage::Started);
        if self.services[self.place].runs_once {
            loop {
                self.note(Obstacle::Incomplete { output: last_output() });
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
        self.note(Obstacle::Unchecked);
        while let Err(why) = self.check().await {
            self.note(why);
            time::sleep(POLL).await;
        }
        // Others rely on it from now on, and `post_ready` cannot be repeated.
        aim::shield(process::current().machine, true);
        let Service { has_image, faults, .. } = &self.services[self.place];
        if *has_image && faults.spares_first_start {
            disk::edit(process::current().machine, disk::Disk::sync_everything);
            volume::edit_all(process::current().machine, disk::Disk::sync_everything);
        }
        self.reach(Stage::Ready);
        self.post_ready().await;
        self.reach(Stage::Healthy);
    }

    /// Waits until all replicas of the service at `place` have come to `stage`.
    pub(super) async fn wait_for(&self, place: usize, stage: Stage) {
        let Service { name, replicas, .. } = &self.services[place];
        while (0..replicas.len()).any(|index| state(place, index, |state| state.stage < stage)) {
            self.note(Obstacle::WaitsFor { service: name });
            time::sleep(POLL).await;
        }
    }

    /// The version of its service that it runs.
    pub(super) fn version(&self) -> &'static Service {
        let first = &self.services[self.place];
        first.next.as_deref().filter(|_| self.server.is_upgraded).unwrap_or(first)
    }

    pub(super) fn replica(&self) -> &'static Replica {
        &self.version().replicas[self.server.index]
    }

    fn reach(&self, stage: Stage) {
        self.own(|state| state.stage = state.stage.max(stage));
    }

    pub(super) fn note(&self, obstacle: Obstacle) {
        self.own(|state| state.obstacle = obstacle);
    }

    pub(super) fn own<T>(&self, access: impl FnOnce(&mut State) -> T) -> T {
        state(self.place, self.server.index, access)
    }
}
