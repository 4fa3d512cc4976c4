//! Starts the program of a script or a client, on its own machine or in a service.

use std::convert::Infallible;

use starling_guest::internal::{Child, Extras, has_started};
use starling_world::net::divert::Mark;
use starling_world::{process, system, tap, time};
use tokio::sync::{mpsc, oneshot};

use super::POLL;
use super::process::Process;
use super::state::state;
use crate::file::runner::{Caller, Runner};
use crate::file::task::APP_FOLDER;
use crate::run::assertions::tapped;

/// Picks the lines of stdout that are replies.
type IsReply = fn(&[u8]) -> bool;

/// Asks a replica to start a command.
pub(super) struct Order {
    caller: Caller,
    is_reply: Option<IsReply>,
    mark: Option<Mark>,
    started: oneshot::Sender<Child>,
}

/// `None`: its service is down. This waits while that is paused.
pub(in crate::run) async fn start(runner: &Runner, is_reply: Option<IsReply>) -> Option<Child> {
    start_marked(runner, is_reply, None).await
}

/// Like [`start`]. With a `mark`, the harness relays the connections of the program.
pub(in crate::run) async fn start_marked(
    runner: &Runner,
    is_reply: Option<IsReply>,
    mark: Option<Mark>,
) -> Option<Child> {
    let ((place, index), caller) = match runner {
        // A stall of a test would look like a wait for the services.
        Runner::Own(program) if mark.is_some() => {
            return Some(Child::marked(tapped(program).without_preemption(), is_reply, mark));
        }
        Runner::Own(program) => return Some(Child::start(tapped(program), is_reply)),
        Runner::InService(replica, caller) => (*replica, caller.clone()),
    };
    let (started, child) = oneshot::channel();
    let orders = state(place, index.into(), |state| state.orders.clone())?;
    orders.send(Order { caller, is_reply, mark, started }).ok()?;
    child.await.ok()
}

impl Process {
    /// Starts the commands that others ask for, beside its program.
    pub(super) async fn take_orders(&self) -> Infallible {
        while !has_started() {
            time::sleep(POLL).await;
        }
        let (orders, mut received) = mpsc::unbounded_channel();
        self.own(|state| state.orders = Some(orders));
        while let Some(Order { caller, is_reply, mark, started }) = received.recv().await {
            let is_up = has_started() && !system::is_dying(process::current().machine);
            if let Some(program) = self.replica().commands.get(&caller)
                && is_up
                && !started.is_closed()
            {
                let mut program = tapped(program);
                let extras = Extras::of(&mut program);
                extras.has_result_steps = true;
                if let Some(task) = self.version().task.as_ref().filter(|_| caller == Caller::Task)
                {
                    extras.task = Some(tap::Task::new(task.name.clone(), APP_FOLDER.into()));
                }
                started.send(Child::marked(program, is_reply, mark)).ok();
            }
        }
        std::future::pending().await
    }
}
