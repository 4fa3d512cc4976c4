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

use super::orders::{Choice, Injected, NamedFault, When};
use crate::machine::NodeNo;

/// The pause between two looks at a condition.
pub(crate) const LOOK: Duration = Duration::from_millis(100);

/// The same for a step. A script that waits for one wants to act soon after it.
const QUICK_LOOK: Duration = Duration::from_millis(5);

/// The result of a [script](crate::Sim::script). `?` converts any error to it.
pub type ScriptResult<T = ()> = Result<T, Box<dyn Error + Send + Sync>>;

/// A script of any type.
pub type AnyScript =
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
    execute: fn(Command) -> u64,
    sleep: Sleep,
}

/// An order to the harness, or a question. The answer is a number, and 0 means no.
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
    /// Drops each such message. No: it is no message between two machines.
    Drop(When),
    /// Injects the fault, if there is one, at the step or now. The answer is the number of this
    /// order. No: the run cannot have that fault.
    Order(Option<When>, Option<NamedFault>),
    /// Notes each such message and its response. The answer is the number of this order.
    Show(When),
    /// Ends the fault of an order, or takes the order back.
    End(u64),
    /// Has the step of this order come?
    HasCome(u64),
    /// Has its fault begun and ended?
    IsOver(u64),
    /// Ends the script, since the step of this order has not come within this time.
    Missed(u64, Duration),
    /// What is the number of the one node with this name?
    Number(String),
    /// Have the processes of these nodes ended?
    AreDown(String),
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
    Hold,
    Release,
    Repair,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Action {
    Kill,
    PowerOff,
    Stop,
    Restart,
    Pause,
    Resume,
}

impl Control {
    /// A control that reaches the harness through `execute`, and waits with `sleep`.
    #[doc(hidden)]
    pub fn new(execute: fn(Command) -> u64, sleep: Sleep) -> Self {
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

    /// Keeps the packets between `one` and `other` on their way, until they are
    /// [released](Self::release).
    #[track_caller]
    pub fn hold(&self, one: &str, other: &str) {
        self.change_links(Command::Link(Change::Hold, self.machines(one), self.machines(other)));
    }

    /// Delivers the packets that are [held](Self::hold) between `one` and `other`, and holds no
    /// more.
    #[track_caller]
    pub fn release(&self, one: &str, other: &str) {
        self.change_links(Command::Link(Change::Release, self.machines(one), self.machines(other)));
    }

    /// Drops each message of this kind, and lets all others pass. On a connection it acts as a
    /// proxy would that swallows the message. Requests that share one write are dropped together,
    /// unless their protocol has streams.
    #[track_caller]
    pub fn drop_each(&self, message: When) {
        self.check_names(&message);
        assert!(self.send(Command::Drop(message)), "this names no message between two machines");
    }

    /// Ends the cuts, delays, holds and drops between `one` and `other`.
    #[track_caller]
    pub fn repair(&self, one: &str, other: &str) {
        self.change_links(Command::Link(Change::Repair, self.machines(one), self.machines(other)));
    }

    /// Ends all cuts, delays, holds and drops. TCP may take seconds to send lost bytes again.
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

    /// Asks processes to stop, as SIGTERM does, and waits until they have. One that takes longer
    /// than its role [allows](crate::Role::stop_within) is killed.
    #[track_caller]
    pub fn stop(&self, nodes: &str) -> impl Future<Output = ()> + use<> {
        let (control, nodes) = (*self, self.nodes(nodes));
        async move {
            control.send(Command::Nodes(Action::Stop, nodes.clone()));
            while !control.send(Command::AreDown(nodes.clone())) {
                control.sleep(QUICK_LOOK).await;
            }
        }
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

    /// Begins a fault of any kind. It lasts until it is [ended](Self::end). A kind with several
    /// steps, such as a deploy, ends with its last one.
    ///
    /// ```no_run
    /// # use starling_harness::{Control, Fault, plan::FaultKind};
    /// # fn script(control: Control) {
    /// let full = control.inject(Fault::DiskFull.on("db"));
    /// control.inject(FaultKind::ClockStep { node: control.node("app-2"), ms: -5_000 });
    /// control.end(full);
    /// # }
    /// ```
    #[track_caller]
    pub fn inject(&self, fault: impl Into<NamedFault>) -> Injected {
        Injected(self.order(None, Some(fault.into())))
    }

    /// Begins a fault exactly at the next such step. A fault of connections then hits only that
    /// message. It is an error of the script if it ends, and the step has not come.
    #[track_caller]
    pub fn inject_at(&self, step: When, fault: impl Into<NamedFault>) -> Injected {
        Injected(self.order(Some(step), Some(fault.into())))
    }

    /// Adds each such message and its response to the [snapshot](crate::Sim::snapshot), until that
    /// is [ended](Self::end).
    #[track_caller]
    pub fn show(&self, message: When) -> Injected {
        self.check_names(&message);
        assert!(message.receivers().is_some(), "only messages can be shown");
        Injected((self.execute)(Command::Show(message)))
    }

    /// Ends an injected fault. One whose step has not come will not begin.
    pub fn end(&self, fault: Injected) {
        self.send(Command::End(fault.0));
    }

    /// True if an injected fault has begun and ended.
    pub fn is_over(&self, fault: Injected) -> bool {
        self.send(Command::IsOver(fault.0))
    }

    /// Waits for the next such step, and notes it. Steps count from this call on, so the script can
    /// cause one before it awaits the result. The run fails if that takes longer than `limit`.
    #[track_caller]
    pub fn wait_for(&self, step: When, limit: Duration) -> impl Future<Output = ()> + use<> {
        let (control, words, order) = (*self, step.to_string(), self.order(Some(step), None));
        async move {
            let has_come = async {
                while !control.send(Command::HasCome(order)) {
                    control.sleep(QUICK_LOOK).await;
                }
            };
            if control.is_in_time(limit, has_come).await {
                return control.note(words);
            }
            control.send(Command::Missed(order, limit));
            pending().await
        }
    }

    /// The number by which a [`FaultKind`](crate::plan::FaultKind) names this node.
    #[track_caller]
    pub fn node(&self, name: &str) -> NodeNo {
        let number = (self.execute)(Command::Number(self.nodes(name)));
        assert!(number > 0, "{name:?} has several machines: name one, such as \"{name}-1\"");
        NodeNo(number as u32)
    }

    /// Lets simulated time pass.
    pub async fn sleep(&self, time: Duration) {
        (self.sleep)(time).await;
    }

    /// Repeats `holds` until it returns true, and then [notes](Self::note) `what`. The run fails if
    /// that takes longer than `limit`. After a fault of the plan, the limit begins again.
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

    #[track_caller]
    fn order(&self, step: Option<When>, fault: Option<NamedFault>) -> u64 {
        if let Some(step) = &step {
            self.check_names(step);
        }
        if let Some(NamedFault { choice: Choice::Drawn(_, nodes), .. }) = &fault {
            self.nodes(nodes);
        }
        let number = (self.execute)(Command::Order(step, fault));
        assert!(number > 0, "this fault has a value that is impossible, or needs more machines");
        number
    }

    #[track_caller]
    fn check_names(&self, step: &When) {
        for name in step.receivers().into_iter().chain([&*step.machines]) {
            self.machines(name);
        }
    }

    fn send(&self, command: Command) -> bool {
        (self.execute)(command) > 0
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
