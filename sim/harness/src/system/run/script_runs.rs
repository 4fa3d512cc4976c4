//! The check `script`: decides what the end of a scripted test means.
//!
//! An error is exempt only if a fault of the plan has been active within the time for readiness
//! before it. In a plan with `testing`, the script's own requests must also show that, and the
//! script runs again after the faults. A panic or a missed deadline is never exempt.
//!
//! Many scripts need an empty system, which a run without faults [finds out](super::repetition).
//! The second run of such a script only has to get one response, and is counted as exempt.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use starling_world::net::divert;
use starling_world::{event, process, time};

use super::Shared;
use super::director::{End, ScriptTarget, play};
use super::orchestrator::Orchestrator;
use super::relay::resend::Backoff;
use super::relay::round::{Handling, Round};
use super::work::RETRY_PAUSE;
use crate::machine::{ClientNo, NodeNo};
use crate::report::Finding;
use crate::report::finding::Attempted;
use crate::report::steps::Doubt;
use crate::run::{BoxFuture, Cluster, Faults};
use crate::sync::lock;
use crate::system::describe::control::AnyScript;
use crate::system::describe::stated::{Demand, Stated};

const CHECK: &str = "script";

/// The most places at which a run without faults stops the script, to see that it repeats.
const STOPS_MAX: usize = 16;

/// A script, and the run in which it plays.
#[derive(Clone)]
pub(super) struct Staged {
    pub(super) script: AnyScript,
    pub(super) shared: Arc<Shared>,
    pub(super) cluster: Arc<Cluster>,
    pub(super) orchestrator: Arc<Orchestrator>,
}

impl Staged {
    /// Runs the script in the time for faults. The error says what has not happened in time.
    pub(super) async fn direct(self) -> Attempted {
        let is_calm = || self.faults().is_calm_for(self.shared.ready_within);
        let Some(relay) = self.shared.relay.get() else {
            return self
                .play(pending(), |end| state(end, (!is_calm()).then_some(Doubt::Disturbed)))
                .await;
        };
        let (end, round) = self.play_relayed(Handling::Nothing).await;
        let may_be_exempt = matches!(end, End::Error(_)) && !is_calm();
        // The relay must first learn that the script has closed its connections.
        time::sleep(RETRY_PAUSE).await;
        let doubt = relay.doubt_of_script(&round).filter(|_| may_be_exempt);
        lock(&self.shared.findings).result.doubt = doubt;
        state(end, doubt)
    }

    /// After the faults, shows that the system serves. The error says why it does not.
    pub(super) async fn check_recovery(self) -> Attempted {
        let (repeats, relay) = (self.shared.script_repeats, self.shared.relay());
        if repeats && self.shared.plan().trial && relay.fault_ns().is_none() {
            return self.verify_repetition().await;
        } else if lock(&self.shared.findings).result.doubt.is_none() {
            return Ok(());
        } else if !repeats {
            exempt("needs-empty-system");
            // The relay could not keep a datagram from such a script.
            if relay.has_datagrams() {
                return Ok(());
            }
        }
        let mut backoff = Backoff::within(self.shared.ready_within);
        loop {
            let handling = if repeats { Handling::Nothing } else { Handling::StopAfter(0) };
            match self.play_again(handling).await {
                Ok(_) => return state(End::Passed, None),
                Err(why) if !backoff.next().await => return Err(why),
                Err(_) => exempt("recovering"),
            }
        }
    }

    /// Stops the script at each of its responses in turn. After each stop it must pass.
    async fn verify_repetition(&self) -> Attempted {
        for responses in 0..STOPS_MAX {
            if self.play_again(Handling::StopAfter(responses)).await? {
                break;
            }
            self.play_again(Handling::Nothing).await?;
        }
        Ok(())
    }

    /// Runs the script once more, when the nodes are ready. False: it was stopped.
    async fn play_again(&self, handling: Handling) -> Attempted<bool> {
        for node in self.cluster.stage().node_numbers() {
            self.orchestrator.until_ready(node).await?;
        }
        match self.play_relayed(handling).await.0 {
            End::Passed => Ok(true),
            End::Stopped => Ok(false),
            End::Error(why) | End::Late(why) => {
                let why = why.after("the script runs again, but ");
                Err(Finding { is_after_faults: true, ..why }.into())
            }
        }
    }

    async fn play_relayed(&self, handling: Handling) -> (End, Arc<Round>) {
        let (relay, machine) = (self.shared.relay(), process::current().machine);
        let round = relay.new_round(handling);
        divert::mark_machine(machine, Some(round.mark));
        let stop = async { *round.stopped.wait().await };
        let end = relay.record(&round, false, self.play(stop, |end| end)).await;
        divert::mark_machine(machine, None);
        (end, round)
    }

    async fn play<T>(&self, stop: impl Future<Output = ()>, check: impl FnOnce(End) -> T) -> T {
        play(Arc::clone(&self.script), Arc::new(self.clone()), &self.cluster, stop, check).await
    }

    fn faults(&self) -> Arc<Faults> {
        lock(&self.cluster.faults).upgrade().expect("the driver keeps the faults")
    }
}

impl ScriptTarget for Staged {
    fn role(&self, node: NodeNo) -> &str {
        &self.shared.role(node).name
    }

    fn client(&self) -> ClientNo {
        *self.shared.plan().clients.last().expect("the plan was checked")
    }

    fn seed(&self) -> u64 {
        self.shared.clients_seed()
    }

    fn limit(&self) -> Duration {
        self.shared.script_limit
    }

    fn stop_within(&self, node: NodeNo) -> Duration {
        self.shared.role(node).stop_within
    }

    fn until_ready(&self, node: NodeNo) -> BoxFuture<'_, Attempted> {
        Box::pin(self.orchestrator.until_ready(node))
    }

    fn may_repeat(&self) -> bool {
        self.shared.relay.get().is_some()
    }
}

/// States the result of a script. With a `doubt`, an error is exempt.
fn state(end: End, doubt: Option<Doubt>) -> Attempted {
    let result = |holds, details: Finding| {
        event::observe(|| Stated::new(CHECK, Demand::NeverFalse, Some(holds), details));
    };
    match (end, doubt) {
        (End::Late(what), _) => return Err(what.into()),
        (End::Passed | End::Stopped, _) => result(true, Finding::default()),
        (End::Error(_), Some(doubt)) => exempt(doubt.name()),
        (End::Error(details), None) => result(false, details),
    }
    Ok(())
}

fn exempt(reason: &str) {
    let mut stated = Stated::new(CHECK, Demand::NeverFalse, None, String::new());
    stated.cases = vec![(Some(reason.to_owned()), 1)];
    event::observe(|| stated);
}
