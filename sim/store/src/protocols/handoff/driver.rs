//! Calls the machine as the node's task does.

use std::time::Duration;

use starling::domain::handoff::Machine;
use starling::runtime::time::Instant;

use super::super::journal::{Journal, Topic};
use super::cluster::{Answer, Cluster, State};
use crate::dice::Die;

pub(super) struct Driver {
    pub(super) cluster: Cluster,
    pub(super) machine: Machine,
    wake_at: Instant,
}

impl AsMut<Journal> for Driver {
    fn as_mut(&mut self) -> &mut Journal {
        &mut self.cluster.journal
    }
}

impl Driver {
    pub(super) fn new(cluster: Cluster) -> Self {
        let now = cluster.journal.now();
        Self { machine: Machine::new(cluster.options, now), cluster, wake_at: now }
    }

    /// Changes the state of a member. The machine may miss the notification.
    pub(super) fn set_state(&mut self, member: usize, state: State, die: &mut Die) {
        let own = &mut self.cluster.members[member];
        if std::mem::replace(&mut own.state, state) == state {
            return;
        }
        self.cluster.journal.say(format!("{} is {state:?}", own.name).to_lowercase());
        if die.chance(70) {
            self.machine.note_change();
            self.wake_at = self.cluster.journal.now();
        }
    }

    pub(super) fn run_for(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// Runs until `is_done`, for the time `limit` at most. Returns whether it is done.
    pub(super) fn run_until(
        &mut self,
        limit: Duration,
        mut is_done: impl FnMut(&Cluster) -> bool,
    ) -> bool {
        let end = self.cluster.journal.now() + limit;
        while !is_done(&self.cluster) {
            let Cluster { answers, journal, .. } = &mut self.cluster;
            match answers.next(journal, end.min(self.wake_at)) {
                Some(answer) => self.answered(answer),
                None if self.wake_at > end || journal.has_failed() => return false,
                None => {}
            }
            let now = self.cluster.journal.now();
            self.wake_at = self.machine.tick(&mut self.cluster, now);
        }
        true
    }

    fn answered(&mut self, Answer { delivery, receipt }: Answer) {
        let (cluster, is_acked) = (&mut self.cluster, receipt.is_acked);
        let result = if is_acked { "is acked" } else { "has failed" };
        let line = format!("the hint of {} {result}", delivery.key);
        cluster.journal.note(Topic::Owner(receipt.owner), line);
        cluster.members[receipt.owner].in_flight.remove(&delivery.key);
        cluster.in_flight_bytes -= delivery.bytes;
        cluster.ending = Some(receipt);
        let now = cluster.journal.now();
        self.machine.answered(cluster, &delivery, is_acked, now);
        cluster.ending = None;
    }
}
