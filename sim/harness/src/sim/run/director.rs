//! Runs the script of a scripted test, and carries out its [commands](Command).

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, Mutex, Weak};

use starling_world::{event, system, task, time};
use tokio::sync::mpsc;

use super::Shared;
use super::orchestrator::Orchestrator;
use super::script_runs::Staged;
use crate::machine::{Machine, NodeNo};
use crate::output::plain;
use crate::report::Finding;
use crate::run::{Cluster, Death, Faults, LinkFault, lock};
use crate::sim::describe::control::{Action, Change, Command, Control, with_causes};

/// The name by which a script knows its own machine, unless a role has it.
const OWN_MACHINE: &str = "client";

thread_local! {
    /// That of the run on this thread.
    static DIRECTOR: RefCell<Weak<Director>> = const { RefCell::new(Weak::new()) };
}

/// A line of the transcript. A run gets it as an observation.
pub(crate) struct Line(String);

impl fmt::Debug for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// How a script has ended.
pub(super) enum End {
    Passed,
    /// The harness has ended it.
    Stopped,
    Error(Finding),
    /// This has not happened in time.
    Late(Finding),
}

struct Director {
    shared: Arc<Shared>,
    cluster: Arc<Cluster>,
    faults: Arc<Faults>,
    orchestrator: Arc<Orchestrator>,
    /// The nodes that have not been ready since their restart.
    starting: Mutex<BTreeSet<NodeNo>>,
    last_line: Mutex<Option<String>>,
    end: mpsc::UnboundedSender<End>,
}

/// Carries out a command of the script that runs. Returns the answer, if it is a question.
pub fn execute(command: Command) -> bool {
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
pub(super) async fn play<T>(
    staged: &Staged,
    stop: impl Future<Output = ()>,
    check: impl FnOnce(End) -> T,
) -> T {
    let (end, mut ended) = mpsc::unbounded_channel();
    let director = Arc::new(Director {
        shared: Arc::clone(&staged.shared),
        cluster: Arc::clone(&staged.cluster),
        faults: staged.faults(),
        orchestrator: Arc::clone(&staged.orchestrator),
        starting: Mutex::default(),
        last_line: Mutex::default(),
        end,
    });
    DIRECTOR.set(Arc::downgrade(&director));
    let (inside, script) = (Arc::clone(&director), Arc::clone(&staged.script));
    // As a local task, the script need not be `Send`.
    system::spawn_local(async move {
        let result = tokio::select! {
            biased;
            () = inside.end.closed(), if inside.shared.relay.get().is_some() => return,
            result = script(control()) => result,
        };
        let end = match result {
            Ok(()) => End::Passed,
            Err(error) => {
                let error = plain(with_causes(&*error).as_bytes());
                let text = format!("it returns an error{}: {error}", inside.position());
                End::Error(Finding { error: Some(error), ..Finding::new(text) })
            }
        };
        inside.end.send(end).ok();
    });
    let limit = director.shared.script_limit;
    let end = tokio::select! {
        biased;
        () = stop => Some(End::Stopped),
        end = time::timeout(limit, ended.recv()) => end.ok().flatten(),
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
    director.faults.end_scripted();
    result
}

impl Director {
    /// How far the script has come, as the end of a sentence.
    fn position(&self) -> String {
        lock(&self.last_line).as_ref().map(|line| format!(" after \"{line}\"")).unwrap_or_default()
    }

    fn execute(self: Arc<Self>, command: Command) -> bool {
        match command {
            Command::Link(change, one, other) => return self.change_links(change, &one, &other),
            Command::Partition(side) => return self.partition(&side),
            Command::Heal => {
                self.note("heal");
                self.faults.repair_links(|_| true);
            }
            Command::Nodes(action, name) => self.act(action, &name),
            Command::Note(text) => text.lines().for_each(|line| self.note(line)),
            Command::GiveUp(what) => drop(self.end.send(End::Late(plain(what.as_bytes()).into()))),
            Command::AreMachines(name) => return !self.machines(&name).is_empty(),
            Command::AreNodes(name) => return !self.nodes(&name).is_empty(),
            Command::AreReady(name) => return lock(&self.starting).is_disjoint(&self.nodes(&name)),
            Command::IsCalmFor(time) => return self.faults.is_calm_for(time),
        }
        true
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
            Change::Repair => (format!("repair {one} <-> {other}"), None),
        };
        self.note(&line);
        match fault {
            Some(fault) => self.faults.break_links(&links, fault),
            None => self.faults.repair_links(|link| links.contains(&link)),
        }
        !links.is_empty()
    }

    fn partition(&self, names: &[String]) -> bool {
        self.note(&format!("partition {} from the others", names.join(", ")));
        let side = Vec::from_iter(names.iter().flat_map(|name| self.machines(name)));
        let all = self.cluster.stage().node_numbers().into_iter().map(Machine::Node);
        let others = Vec::from_iter(all.filter(|node| !side.contains(node)));
        let links = [links_between(&side, &others), links_between(&others, &side)].concat();
        self.faults.break_links(&links, LinkFault::Cut);
        !links.is_empty()
    }

    fn act(self: &Arc<Self>, action: Action, name: &str) {
        let verb = match action {
            Action::Kill => "kill",
            Action::PowerOff => "power off",
            Action::Restart => "restart",
            Action::Pause => "pause",
            Action::Resume => "resume",
        };
        self.note(&format!("{verb} {name}"));
        for node in self.nodes(name) {
            match action {
                Action::Kill => self.faults.stop_node(node, Death::Kill),
                Action::PowerOff => self.faults.stop_node(node, Death::Power),
                Action::Restart => {
                    self.faults.stop_node(node, Death::Kill);
                    self.faults.start_node(node);
                    lock(&self.starting).insert(node);
                    task::spawn(Arc::clone(self).await_ready(node));
                }
                Action::Pause => self.faults.pause_node(node),
                Action::Resume => self.faults.resume_node(node),
            }
        }
    }

    async fn await_ready(self: Arc<Self>, node: NodeNo) {
        let ready = self.orchestrator.until_ready(node);
        if control().is_in_time(self.shared.ready_within, ready).await {
            lock(&self.starting).remove(&node);
        } else {
            let complaint = self.cluster.complaint(node, "the script has restarted it");
            self.end.send(End::Late(complaint)).ok();
        }
    }

    fn note(&self, line: &str) {
        let line = plain(line.as_bytes());
        *lock(&self.last_line) = Some(line.clone());
        event::observe(|| Line(line));
    }

    /// The nodes of the role `name`, or the one that is called so.
    fn nodes(&self, name: &str) -> BTreeSet<NodeNo> {
        let stage = self.cluster.stage();
        let is_named = |node: &NodeNo| {
            self.shared.role(*node).name == name || stage.nodes[node.index()].name == name
        };
        stage.node_numbers().into_iter().filter(is_named).collect()
    }

    fn machines(&self, name: &str) -> Vec<Machine> {
        let mut machines = Vec::from_iter(self.nodes(name).into_iter().map(Machine::Node));
        if machines.is_empty() && name == OWN_MACHINE {
            machines.extend(self.shared.plan().clients.last().copied().map(Machine::Client));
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
