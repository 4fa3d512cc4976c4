//! What a scripted test does to the machines of its run.
//!
//! A [`Control`] turns each call into a [`Command`]. That is plain data, so the script may also run
//! in a guest, which shares no memory with the harness.

use std::error::Error;
use std::fmt::Display;
use std::future::{pending, poll_fn};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// The pause between two looks at a condition.
pub(crate) const LOOK: Duration = Duration::from_millis(100);

/// The result of a [script](crate::Sim::script). `?` converts any error to it.
pub type ScriptResult<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// A script of any type.
pub(crate) type AnyScript =
    Arc<dyn Fn(Control) -> Pin<Box<dyn Future<Output = ScriptResult>>> + Send + Sync>;

/// Checks the transcript of a script.
pub(crate) type Snapshot = fn(&str);

type Sleep = fn(Duration) -> Pin<Box<dyn Future<Output = ()> + Send>>;

/// Lets a [script](crate::Sim::script) inject faults. Each lasts until it is undone, or until the
/// script ends.
///
/// A name is a machine such as `db-1`, or all machines of a role such as `db`. In a link, `client`
/// is the script's own machine. A call with any other name panics, as does one that names no link.
#[derive(Clone, Copy, Debug)]
pub struct Control {
    execute: fn(Command) -> bool,
    sleep: Sleep,
}

/// An order to the harness, or a question that it answers with true or false.
#[derive(Debug, Serialize, Deserialize)]
#[non_exhaustive]
#[expect(private_interfaces, reason = "other crates only pass it on")]
pub enum Command {
    /// Changes the links between two groups of machines. False: there are none.
    Link(Change, String, String),
    /// Cuts the links between these nodes and all other nodes. False: there are none.
    Partition(Vec<String>),
    /// Restores all links.
    Heal,
    /// Acts on the processes of nodes.
    Nodes(Action, String),
    /// Adds a line to the transcript.
    Note(String),
    /// Ends the script, since this has not happened in time.
    GiveUp(String),
    /// Does this name stand for machines?
    AreMachines(String),
    /// Does this name stand for nodes?
    AreNodes(String),
    /// Have these nodes been ready since their restart?
    AreReady(String),
    /// Has no fault but the script's own been active for this long?
    IsCalmFor(Duration),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    Cut,
    CutOneWay,
    Delay(Duration),
    Repair,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Kill,
    PowerOff,
    Restart,
    Pause,
    Resume,
}

impl Control {
    /// A control that reaches the harness through `execute`, and waits with `sleep`.
    #[doc(hidden)]
    pub fn new(execute: fn(Command) -> bool, sleep: Sleep) -> Self {
        Self { execute, sleep }
    }

    /// Drops all packets between `one` and `other`, in silence.
    #[track_caller]
    pub fn cut(&self, one: &str, other: &str) {
        self.change_links(Command::Link(Change::Cut, self.machines(one), self.machines(other)));
    }

    /// Drops the packets of one direction.
    #[track_caller]
    pub fn cut_one_way(&self, from: &str, to: &str) {
        self.change_links(Command::Link(Change::CutOneWay, self.machines(from), self.machines(to)));
    }

    /// Cuts the nodes of `side` off from all other nodes. Clients still reach both sides.
    #[track_caller]
    pub fn partition(&self, side: &[&str]) {
        let mut names = Vec::new();
        for name in side {
            names.push(self.nodes(name));
        }
        self.change_links(Command::Partition(names));
    }

    /// Makes each packet between `one` and `other` take `extra` longer.
    #[track_caller]
    pub fn delay(&self, one: &str, other: &str, extra: Duration) {
        self.change_links(Command::Link(
            Change::Delay(extra),
            self.machines(one),
            self.machines(other),
        ));
    }

    /// Ends the cuts and delays between `one` and `other`.
    #[track_caller]
    pub fn repair(&self, one: &str, other: &str) {
        self.change_links(Command::Link(Change::Repair, self.machines(one), self.machines(other)));
    }

    /// Ends all cuts and delays. TCP may take seconds to send lost bytes again.
    pub fn heal(&self) {
        self.send(Command::Heal);
    }

    /// Kills processes. Their connections close, and their unsynced writes stay.
    #[track_caller]
    pub fn kill(&self, nodes: &str) {
        self.send(Command::Nodes(Action::Kill, self.nodes(nodes)));
    }

    /// Takes the power. No peer is told, and the seed decides which unsynced writes are lost.
    #[track_caller]
    pub fn power_off(&self, nodes: &str) {
        self.send(Command::Nodes(Action::PowerOff, self.nodes(nodes)));
    }

    /// Starts new processes on the old disks, and waits until they are ready. Any that still run
    /// are killed first.
    #[track_caller]
    pub fn restart(&self, nodes: &str) -> impl Future<Output = ()> + use<> {
        let (control, nodes) = (*self, self.nodes(nodes));
        async move {
            control.send(Command::Nodes(Action::Restart, nodes.clone()));
            while !control.send(Command::AreReady(nodes.clone())) {
                control.sleep(LOOK).await;
            }
        }
    }

    /// Freezes processes, as SIGSTOP does.
    #[track_caller]
    pub fn pause(&self, nodes: &str) {
        self.send(Command::Nodes(Action::Pause, self.nodes(nodes)));
    }

    /// Lets paused processes go on.
    #[track_caller]
    pub fn resume(&self, nodes: &str) {
        self.send(Command::Nodes(Action::Resume, self.nodes(nodes)));
    }

    /// Lets simulated time pass.
    pub async fn sleep(&self, time: Duration) {
        (self.sleep)(time).await;
    }

    /// Repeats `holds` until it returns true, and then [notes](Self::note) `what`. The run fails if
    /// that takes longer than `limit`. After a fault of `explore`, the limit begins again.
    pub async fn eventually(
        &self,
        what: &str,
        limit: Duration,
        mut holds: impl AsyncFnMut() -> ScriptResult<bool>,
    ) {
        let mut last = "its first attempt has not ended".to_owned();
        let attempts = async {
            loop {
                last = match holds().await {
                    Ok(true) => return,
                    Ok(false) => "it is still false".to_owned(),
                    Err(error) => with_causes(&*error),
                };
                self.sleep(LOOK).await;
            }
        };
        if self.is_in_time(limit, attempts).await {
            return self.note(what);
        }
        self.send(Command::GiveUp(format!("\"{what}\" does not hold within {limit:?}: {last}")));
        pending().await
    }

    /// Adds a line to the report and to the [snapshot](crate::Sim::snapshot).
    pub fn note(&self, line: impl Display) {
        self.send(Command::Note(line.to_string()));
    }

    /// Runs `work`. False if it has not ended after `limit` without faults of the plan.
    pub(crate) async fn is_in_time(&self, limit: Duration, work: impl Future) -> bool {
        let mut work = pin!(work);
        let mut timer = pin!(async {
            self.sleep(limit).await;
            while !self.send(Command::IsCalmFor(limit)) {
                self.sleep(LOOK).await;
            }
        });
        poll_fn(|cx| match work.as_mut().poll(cx) {
            Poll::Ready(_) => Poll::Ready(true),
            Poll::Pending => timer.as_mut().poll(cx).map(|()| false),
        })
        .await
    }

    #[track_caller]
    fn change_links(&self, command: Command) {
        assert!(self.send(command), "this names no link: each side needs a machine of its own");
    }

    fn send(&self, command: Command) -> bool {
        (self.execute)(command)
    }

    #[track_caller]
    fn nodes(&self, name: &str) -> String {
        assert!(
            self.send(Command::AreNodes(name.to_owned())),
            "this run has no node {name:?}: use ROLE, or ROLE-1, ROLE-2, …"
        );
        name.to_owned()
    }

    #[track_caller]
    fn machines(&self, name: &str) -> String {
        assert!(
            self.send(Command::AreMachines(name.to_owned())),
            "this run has no machine {name:?}: use client, ROLE, or ROLE-1, ROLE-2, …"
        );
        name.to_owned()
    }
}

/// The text of `error`, and those of its sources.
pub fn with_causes(error: &dyn Error) -> String {
    const CAUSES_MAX: usize = 16;
    let chain = std::iter::successors(Some(error), |error| (*error).source());
    Vec::from_iter(chain.take(CAUSES_MAX).map(ToString::to_string)).join(": ")
}
