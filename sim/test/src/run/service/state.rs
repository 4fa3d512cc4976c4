//! What other machines know of a replica. It outlasts the replica's processes.

use std::cell::RefCell;
use std::collections::BTreeMap;

use starling_harness::internal::severity;
use starling_harness::report::Finding;
use starling_world::process::MachineId;
use tokio::sync::{mpsc, oneshot};

use super::exec::Order;
use super::obstacle::Obstacle;
use crate::file::service::Stage;
use crate::run::restarts::Restarts;

#[derive(Default)]
pub(super) struct State {
    pub(super) machine: Option<MachineId>,
    pub(super) stage: Stage,
    /// Its `pre_start` is over.
    pub(super) is_prepared: bool,
    /// Why it is not at the next stage.
    pub(super) obstacle: Obstacle,
    /// Why its last probe has failed.
    last_probe: Finding,
    /// When its ports were first tried, and whether one was ever open.
    pub(super) tried_ns: Option<u64>,
    pub(super) has_listened: bool,
    pub(super) restarts: Restarts,
    pub(super) post_start: PostStart,
    pub(super) orders: Option<mpsc::UnboundedSender<Order>>,
    /// Asks it to check its readiness again.
    pub(super) checks: Option<mpsc::UnboundedSender<oneshot::Sender<Result<(), Obstacle>>>>,
}

/// How far the `post_start` of a replica is. A restart after a crash does not repeat it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum PostStart {
    /// It has never run, or the replica was asked to stop since.
    #[default]
    Due,
    Running,
    Done,
}

thread_local! {
    static STATES: RefCell<BTreeMap<(usize, usize), State>> = RefCell::default();
}

/// The state of the replica `index` of the service at `place`.
pub(super) fn state<T>(place: usize, index: usize, access: impl FnOnce(&mut State) -> T) -> T {
    STATES.with_borrow_mut(|all| access(all.entry((place, index)).or_default()))
}

/// The machines of the replicas of the service at `place` that have started.
pub(super) fn machines(place: usize) -> Vec<MachineId> {
    let own = (place, 0)..(place + 1, 0);
    STATES.with_borrow(|all| all.range(own).filter_map(|(_, state)| state.machine).collect())
}

/// Asks a replica whether it is ready. The error says why it is not.
pub(in crate::run) async fn probe(place: usize, index: usize) -> Result<(), String> {
    let (reply, replied) = oneshot::channel();
    let known = state(place, index, |state| match state.stage {
        Stage::Completed => Some(Ok(())),
        Stage::Healthy if state.post_start == PostStart::Running => {
            Some(Err(state.obstacle.clone()))
        }
        Stage::Healthy => {
            state.checks.as_ref().and_then(|checks| checks.send(reply).ok()).and(None)
        }
        Stage::Waiting | Stage::Started | Stage::Ready => Some(Err(state.obstacle.clone())),
    });
    let result = match known {
        Some(result) => result,
        None => replied.await.unwrap_or(Err(Obstacle::Down)),
    };
    result.map_err(|obstacle| {
        let why = obstacle.finding();
        let words = why.to_string();
        state(place, index, |state| state.last_probe = why);
        words
    })
}

/// Completes the `finding` that a replica is not ready in time.
pub(super) fn diagnose(place: usize, index: usize, finding: &mut Finding) {
    state(place, index, |State { last_probe, restarts, .. }| {
        finding.is_waiting = last_probe.is_waiting;
        finding.exit_code = restarts.last_failure.exit_code.or(last_probe.exit_code);
        // The last line of a program that still runs is a matter of chance.
        let trouble = last_probe.error.as_ref().filter(|line| severity(line).is_some());
        finding.error = restarts.last_failure.error.as_ref().or(trouble).cloned();
    });
}
