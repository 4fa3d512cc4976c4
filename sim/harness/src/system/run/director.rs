//! Runs the script of a scripted test, and carries out its [commands](Command).

mod orders;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use starling_world::{event, machine, system, task, time};
use tokio::sync::mpsc;

use self::orders::Orders;
use super::orchestrator::await_stop;
use crate::machine::{ClientNo, Machine, NodeNo};
use crate::output::plain;
use crate::plan::{Cause, FaultKind};
use crate::report::Finding;
use crate::report::finding::Attempted;
use crate::run::course::{Harm, LinkFault};
use crate::run::{BoxFuture, Cluster, Death, Faults};
use crate::sync::lock;
use crate::system::describe::control::{Action, AnyScript, Change, Command, Control, with_causes};
use crate::system::describe::orders::{Doing, When};

/// The name by which a script knows its own machine, unless a role has it.
const OWN_MACHINE: &str = "client";

thread_local! {
    /// That of the run on this thread.
    static DIRECTOR: RefCell<Weak<Director>> = const { RefCell::new(Weak::new()) };
}

/// A line of the transcript. A run gets it as an observation.
pub struct Line {
    text: String,
    /// `None`: it is a line of the script.
    pub message: Option<ShownMessage>,
}

/// A request or a response in the transcript.
#[derive(Clone, Debug)]
pub struct ShownMessage {
    /// The name of the machine that sends it.
    pub from: String,
    /// The name of the machine that gets it.
    pub to: String,
    /// The name of the request.
    pub call: String,
    /// True for the response to that request.
    pub is_response: bool,
}

impl fmt::Debug for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// What a script needs to know of the system whose faults it controls.
pub trait ScriptTarget: Send + Sync + 'static {
    /// The name that stands for `node` and the others of its role.
    fn role(&self, node: NodeNo) -> &str;

    /// The client on whose machine the script runs.
    fn client(&self) -> ClientNo;

    /// What the values of injected faults follow from.
    fn seed(&self) -> u64;

    /// The time in which the script must end.
    fn limit(&self) -> Duration;

    /// The time that `node` has when it is asked to stop.
    fn stop_within(&self, node: NodeNo) -> Duration;

    /// Waits until `node` is ready. It need not end by itself.
    fn until_ready(&self, node: NodeNo) -> BoxFuture<'_, Attempted>;

    /// True if the script may run again, so that it must not outlast its end.
    fn may_repeat(&self) -> bool {
        false
    }
}

/// How a script has ended.
#[derive(Debug)]
pub enum End {
    /// It has returned `Ok`.
    Passed,
    /// The harness has ended it.
    Stopped,
    /// It has returned an error.
    Error(Finding),
    /// This has not happened in time.
    Late(Finding),
}

struct Director {
    target: Arc<dyn ScriptTarget>,
    cluster: Arc<Cluster>,
    faults: Arc<Faults>,
    /// The nodes that have not been ready since their restart.
    starting: Mutex<BTreeSet<NodeNo>>,
    last_line: Mutex<Option<String>>,
    end: mpsc::UnboundedSender<End>,
    orders: Orders,
}

/// Carries out a command of the script that runs. Returns its answer.
pub fn execute(command: Command) -> u64 {
    DIRECTOR
        .with_borrow(Weak::upgrade)
        .expect("a `Control` works only while its script runs")
        .execute(command)
}

fn control() -> Control {
    Control::new(execute, |time| Box::pin(time::sleep(time)))
}

/// Runs the script once on the calling machine, until it ends or `stop` does. `check` gets its end,
/// and then the script's faults end.
pub async fn play<T>(
    script: AnyScript,
    target: Arc<dyn ScriptTarget>,
    cluster: &Arc<Cluster>,
    stop: impl Future<Output = ()>,
    check: impl FnOnce(End) -> T,
) -> T {
    let (end, mut ended) = mpsc::unbounded_channel();
    let (orders, begun) = Orders::new();
    let director = Arc::new(Director {
        target,
        cluster: Arc::clone(cluster),
        faults: lock(&cluster.faults).upgrade().expect("the driver keeps the faults"),
        starting: Mutex::default(),
        last_line: Mutex::default(),
        end,
        orders,
    });
    director.faults.follow_steps();
    DIRECTOR.set(Arc::downgrade(&director));
    let inside = Arc::clone(&director);
    // As a local task, the script need not be `Send`.
    system::spawn_local(async move {
        let result = tokio::select! {
            biased;
            () = inside.end.closed(), if inside.target.may_repeat() => return,
            result = script(control()) => result,
        };
        let end = match result {
            Ok(()) => inside.unmet_order().map_or(End::Passed, End::Error),
            Err(error) => {
                let error = plain(with_causes(&*error).as_bytes());
                let text = format!("it returns an error{}: {error}", inside.position());
                End::Error(Finding { error: Some(error), ..Finding::new(text) })
            }
        };
        inside.end.send(end).ok();
    });
    let limit = director.target.limit();
    let until_end = async {
        let mut end = None;
        control().is_in_time(limit, async { end = ended.recv().await }).await;
        end
    };
    let end = tokio::select! {
        biased;
        () = stop => Some(End::Stopped),
        never = director.play_faults(begun) => match never {},
        end = until_end => end,
    };
    let result = check(end.unwrap_or_else(|| {
        End::Late(
            format!(
                "the script does not end within {limit:?}{}. Does each request have a timeout?",
                director.position()
            )
            .into(),
        )
    }));
    director.end_all();
    result
}

impl Director {
    /// How far the script has come, as the end of a sentence.
    fn position(&self) -> String {
        lock(&self.last_line).as_ref().map(|line| format!(" after \"{line}\"")).unwrap_or_default()
    }

    fn execute(self: Arc<Self>, command: Command) -> u64 {
        let mut is_so = true;
        match command {
            Command::Link(change, one, other) => is_so = self.change_links(change, &one, &other),
            Command::Partition(side) => is_so = self.partition(&side),
            Command::Drop(message) => is_so = self.drop_each(&message),
            Command::Heal => {
                self.note("heal");
                self.faults.end_scripted(|_, what| matches!(what, Harm::Link(..)));
            }
            Command::Nodes(action, name) => self.act(action, &name),
            Command::Order(step, fault) => return self.order(step, fault).unwrap_or(0),
            Command::Show(message) => return self.show(message),
            Command::End(order) => self.end_order(order),
            Command::HasCome(order) => is_so = self.has_come(order),
            Command::IsOver(order) => is_so = self.is_over(order),
            Command::Missed(order, limit) => {
                self.end.send(End::Late(self.missed(order, &format!("within {limit:?}")))).ok();
            }
            Command::Note(text) => text.lines().for_each(|line| self.note(line)),
            Command::GiveUp(what) => drop(self.end.send(End::Late(plain(what.as_bytes()).into()))),
            Command::Number(name) => {
                let nodes = self.nodes(&name);
                return nodes.first().filter(|_| nodes.len() == 1).map_or(0, |node| node.0.into());
            }
            Command::AreMachines(name) => is_so = !self.machines(&name).is_empty(),
            Command::AreNodes(name) => is_so = !self.nodes(&name).is_empty(),
            Command::AreDown(name) => {
                let is_running = |node| machine::is_running(self.cluster.node_machine(node));
                is_so = !self.nodes(&name).into_iter().any(is_running);
            }
            Command::AreReady(name) => is_so = lock(&self.starting).is_disjoint(&self.nodes(&name)),
            Command::IsCalmFor(time) => is_so = self.faults.is_calm_for(time),
        }
        is_so.into()
    }

    fn change_links(&self, change: Change, one: &str, other: &str) -> bool {
        let (these, those) = (self.machines(one), self.machines(other));
        let mut links = links_between(&these, &those);
        if change != Change::CutOneWay {
            links.extend(links_between(&those, &these));
        }
        let (line, fault) = match change {
            Change::Cut => (format!("cut {one} <-> {other}"), Some(LinkFault::Cut)),
            Change::CutOneWay => (format!("cut {one} -> {other}"), Some(LinkFault::Cut)),
            Change::Delay(extra) => {
                (format!("delay {one} <-> {other} by {extra:?}"), Some(LinkFault::Delay(extra)))
            }
            Change::Hold => (format!("hold {one} <-> {other}"), Some(LinkFault::Hold)),
            Change::Release => (format!("release {one} <-> {other}"), None),
            Change::Repair => (format!("repair {one} <-> {other}"), None),
        };
        self.note(&line);
        match fault {
            Some(fault) => self.break_links(&links, &fault),
            None => self.faults.end_scripted(|_, what| {
                matches!(what, Harm::Link(from, to, fault) if links.contains(&(*from, *to))
                    && (change == Change::Repair || *fault == LinkFault::Hold))
            }),
        }
        !links.is_empty()
    }

    fn drop_each(&self, message: &When) -> bool {
        self.note(&format!("drop each time that {message}"));
        let receivers = message.receivers().map(|name| self.machines(name)).unwrap_or_default();
        let links = links_between(&self.machines(&message.machines), &receivers);
        let is_response = matches!(message.doing, Doing::Response(_));
        self.break_links(&links, &LinkFault::Drop(message.name.clone(), is_response));
        !links.is_empty()
    }

    fn break_links(&self, links: &[(Machine, Machine)], fault: &LinkFault) {
        for (from, to) in links {
            self.begin(Harm::Link(*from, *to, fault.clone()));
        }
    }

    /// Begins a fault that has no steps, and lasts until the script ends it.
    fn begin(&self, what: Harm) {
        self.faults.begin_scripted(what, u64::MAX, None);
    }

    fn partition(&self, names: &[String]) -> bool {
        self.note(&format!("partition {} from the others", names.join(", ")));
        let side = Vec::from_iter(names.iter().flat_map(|name| self.machines(name)));
        let all = self.cluster.stage().node_numbers().into_iter().map(Machine::Node);
        let others = Vec::from_iter(all.filter(|node| !side.contains(node)));
        let links = [links_between(&side, &others), links_between(&others, &side)].concat();
        self.break_links(&links, &LinkFault::Cut);
        !links.is_empty()
    }

    fn act(self: &Arc<Self>, action: Action, name: &str) {
        let verb = match action {
            Action::Kill => "kill",
            Action::PowerOff => "power off",
            Action::Stop => "stop",
            Action::Restart => "restart",
            Action::Pause => "pause",
            Action::Resume => "resume",
        };
        self.note(&format!("{verb} {name}"));
        for node in self.nodes(name) {
            let pause = FaultKind::Pause { node };
            match action {
                Action::Kill | Action::Restart => self.begin(Harm::Down(node, Death::Kill)),
                Action::PowerOff => self.begin(Harm::Down(node, Death::Power)),
                Action::Stop => {
                    self.begin(Harm::Down(node, Death::Stop));
                    task::spawn(await_stop(
                        self.cluster.node_machine(node),
                        self.target.stop_within(node),
                    ));
                }
                Action::Pause => {
                    self.begin(Harm::Cause(Cause::Common(pause)));
                    continue;
                }
                Action::Resume => {}
            }
            self.faults.end_scripted(
                |_, what| matches!(what, Harm::Cause(Cause::Common(own)) if *own == pause),
            );
            if matches!(action, Action::Restart) {
                self.end_kills(node);
                lock(&self.starting).insert(node);
                task::spawn(Arc::clone(self).await_ready(node));
            }
        }
    }

    async fn await_ready(self: Arc<Self>, node: NodeNo) {
        let ready = self.target.until_ready(node);
        if control().is_in_time(self.cluster.ready_within(), ready).await {
            lock(&self.starting).remove(&node);
        } else {
            let complaint = self.cluster.complaint(node, "the script has restarted it");
            self.end.send(End::Late(complaint)).ok();
        }
    }

    fn note(&self, line: &str) {
        let line = plain(line.as_bytes());
        *lock(&self.last_line) = Some(line.clone());
        event::observe(|| Line { text: line, message: None });
    }

    /// The nodes of the role `name`, or the one that is called so.
    fn nodes(&self, name: &str) -> BTreeSet<NodeNo> {
        let stage = self.cluster.stage();
        let is_named = |node: &NodeNo| {
            self.target.role(*node) == name || stage.nodes[node.index()].name == name
        };
        stage.node_numbers().into_iter().filter(is_named).collect()
    }

    fn machines(&self, name: &str) -> Vec<Machine> {
        let mut machines = Vec::from_iter(self.nodes(name).into_iter().map(Machine::Node));
        if machines.is_empty() && name == OWN_MACHINE {
            machines.push(Machine::Client(self.target.client()));
        }
        machines
    }
}

fn links_between(senders: &[Machine], receivers: &[Machine]) -> Vec<(Machine, Machine)> {
    let mut links = Vec::new();
    for from in senders {
        links.extend(receivers.iter().filter(|to| *to != from).map(|to| (*from, *to)));
    }
    links
}
