//! Runs the hooks of a replica beside its program.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use starling_guest::internal::{Child, has_started};
use starling_harness::internal::Attempted;
use starling_harness::internal::is_disturbed;
use starling_world::{disk, process, signal, system, time, volume};

use super::POLL;
use super::obstacle::Obstacle;
use super::process::Process;
use super::state::{PostStart, state};
use crate::file::service::{Hook, Service, Stage};
use crate::run::assertions::tapped;
use crate::run::ended;

/// The pause before a `post_start` is repeated.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

impl Process {
    /// Runs the `post_start` if it is due. Under faults, a command that fails is repeated.
    pub(super) async fn post_start(&self) {
        if self.own(|state| state.post_start) == PostStart::Done {
            return;
        }
        for hook in &self.replica().post_start {
            self.own(|state| state.post_start = PostStart::Running);
            let from_ns = starling_world::now();
            while let Err(why) = self.run_hook("post_start", hook).await {
                if !is_disturbed() {
                    why.after(&format!("{} cannot be set up: ", self.server.name)).fail();
                }
                system::count("post_start_repeated");
                self.note(Obstacle::FailedHook(why));
                time::sleep(RETRY_PAUSE).await;
            }
            self.make_durable(from_ns);
        }
        self.own(|state| state.post_start = PostStart::Done);
    }

    /// Lets the next start repeat the `post_start`, once the replica is asked to stop.
    pub(super) async fn watch_for_stop(&self) -> Infallible {
        signal::shutdown().await.ok();
        self.own(|state| state.post_start = PostStart::Due);
        std::future::pending().await
    }

    pub(super) async fn post_ready(&self) {
        for hook in &self.services[self.place].replicas[self.server.index].post_ready {
            self.wait_for(self.place, Stage::Ready).await;
            let from_ns = starling_world::now();
            if let Err(why) = self.run_hook("post_ready", hook).await {
                why.after(&format!("{} cannot be set up: ", self.server.name)).fail();
            }
            self.make_durable(from_ns);
        }
    }

    /// Runs a hook that stands under `key`. The error says how it has failed.
    async fn run_hook(&self, key: &'static str, Hook { line, program }: &Hook) -> Attempted {
        let mut child = Child::start(tapped(program), None);
        let exit = loop {
            self.note(Obstacle::Hook { key, line: Some(*line), output: child.last_output() });
            if let Ok(exit) = time::timeout(POLL, child.wait()).await {
                break exit;
            }
        };
        if !has_started() {
            // The program has ended, and taken the command with it. The next start tries again.
            std::future::pending().await
        } else if exit.code == Some(0) {
            Ok(())
        } else {
            let text = format!("its `{key}` in line {line} ends with {}.", exit.words);
            Err(ended(text, &exit, child.last_output()).into())
        }
    }

    /// Syncs what a hook may have written since `from_ns`, by itself or through a server.
    fn make_durable(&self, from_ns: u64) {
        // A plan without file systems must run as it was recorded.
        if system::with_disk(process::current(), |disk| disk.file_system()).flatten().is_none() {
            return;
        }
        let (mut waiting, mut seen) = (vec![self.place], BTreeSet::new());
        while let Some(place) = waiting.pop() {
            let service = &self.services[place];
            waiting.extend(
                service.needs.iter().map(|need| need.0).filter(|other| seen.insert(*other)),
            );
            sync_since(place, service, from_ns);
        }
    }
}

/// Syncs what the replicas of the service at `place` have written since `from_ns`.
pub(super) fn sync_since(place: usize, service: &Service, from_ns: u64) {
    for index in 0..service.replicas.len() {
        if let Some(machine) = state(place, index, |state| state.machine) {
            disk::edit(machine, |disk| disk.sync_since(from_ns));
            volume::edit_all(machine, |disk| disk.sync_since(from_ns));
        }
    }
}
