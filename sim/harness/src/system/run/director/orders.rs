//! Carries out the orders of a script that take time: to inject a fault, now or at a step, and to
//! wait for a step.

use std::convert::Infallible;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_world::task::{self, JoinHandle};
use starling_world::{event, trace};
use tokio::sync::mpsc;

use super::{Director, Line, ShownMessage};
use crate::dice::Dice;
use crate::machine::{Machine, NodeNo};
use crate::output::plain;
use crate::plan::draw::Size;
use crate::plan::rows::Fault;
use crate::plan::step::{OF_MESSAGES, Step};
use crate::plan::{Cause, FaultKind};
use crate::report::Finding;
use crate::run::course::Harm;
use crate::run::scripted::{Pattern, Reaction};
use crate::sync::lock;
use crate::system::describe::orders::{Choice, Doing, NamedFault, When};
use crate::system::draw::incident::on_role;
use crate::system::draw::mix::KILLS;
use crate::text::shorten;

/// The length of a fault that the script ends. No run is that long.
const UNTIL_ENDED: Duration = Duration::from_secs(86_400);
/// The length of a fault that spreads its steps over its time, unless the script gives one.
const IN_STEPS: Duration = Duration::from_secs(15);
/// The most that a finding says of the steps that have come.
const NAMES_CHARS_MAX: usize = 400;
const MESSAGE_CHARS_MAX: usize = 100;

/// The orders of one run of a script. Their numbers count from 1.
pub(super) struct Orders {
    all: Mutex<Vec<Order>>,
    /// Tells the script's machine that the fault of an order has begun. A step runs in a task of
    /// its node, so a task that it spawned would die with that node.
    begun: mpsc::UnboundedSender<u64>,
}

struct Order {
    step: Option<When>,
    /// With its length.
    fault: Option<(FaultKind, Duration)>,
    state: State,
    /// What its fault does, once that has begun.
    words: String,
    /// What plays its fault.
    task: Option<JoinHandle<()>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Waiting,
    TakenBack,
    /// With the place of its fault.
    Come(Option<usize>),
}

impl Orders {
    pub(super) fn new() -> (Self, mpsc::UnboundedReceiver<u64>) {
        let (begun, receiver) = mpsc::unbounded_channel();
        (Self { all: Mutex::default(), begun }, receiver)
    }

    /// Returns the number of the new order.
    fn add(&self, step: Option<When>, fault: Option<(FaultKind, Duration)>) -> u64 {
        let all = &mut lock(&self.all);
        all.push(Order { step, fault, state: State::Waiting, words: String::new(), task: None });
        all.len() as u64
    }

    /// # Panics
    /// If the order is from another run of the script.
    fn with<T>(&self, number: u64, access: impl FnOnce(&mut Order) -> T) -> T {
        access(&mut lock(&self.all)[number as usize - 1])
    }

    fn numbers(&self) -> std::ops::RangeInclusive<u64> {
        1..=lock(&self.all).len() as u64
    }
}

impl Director {
    /// Returns the number of the order. `None`: the run cannot have `fault`.
    pub(super) fn order(
        self: &Arc<Self>,
        step: Option<When>,
        fault: Option<NamedFault>,
    ) -> Option<u64> {
        let number = self.orders.numbers().end() + 1;
        let fault = match fault {
            Some(fault) => Some(self.resolve(fault, number)?),
            None => None,
        };
        self.orders.add(step.clone(), fault);
        let director = Arc::downgrade(self);
        let come =
            move |step: Option<&Step>| director.upgrade().is_some_and(|own| own.come(number, step));
        let Some(step) = step else {
            come(None);
            return Some(number);
        };
        if matches!(step.doing, Doing::Event) {
            let machines = self.machines(&step.machines);
            let name: &'static str = step.name.leak();
            for machine in machines {
                let come = come.clone();
                trace::on(self.cluster.machine(machine), name, 1, move || _ = come(None));
            }
        } else {
            let react = move |step: &Step, _: &str| {
                if come(Some(step)) { Reaction::Fault } else { Reaction::Done }
            };
            self.faults.at_step(self.pattern(&step), Box::new(react));
        }
        Some(number)
    }

    /// Adds each such `message` and its response to the transcript. Returns the number of the
    /// order.
    pub(super) fn show(self: &Arc<Self>, message: When) -> u64 {
        let asked = self.pattern(&message);
        let (machines, to) = (asked.to.clone(), asked.machines.clone());
        let answered = Pattern { machines, to, name: asked.name.clone(), response: true };
        let number = self.orders.add(Some(message), None);
        for pattern in [asked, answered] {
            let director = Arc::downgrade(self);
            let react = move |step: &Step, text: &str| {
                let is_on = |own: &Arc<Self>| {
                    own.orders.with(number, |order| order.state == State::Waiting)
                };
                let Some(director) = director.upgrade().filter(is_on) else {
                    return Reaction::Done;
                };
                director.note_message(step, text);
                Reaction::Again
            };
            self.faults.at_step(pattern, Box::new(react));
        }
        number
    }

    fn note_message(&self, step: &Step, text: &str) {
        let name = |machine: Machine| match machine {
            Machine::Node(node) => self.cluster.stage().machine_name(node.0),
            Machine::Client(client) => client.to_string(),
        };
        let (from, to) = (name(step.machine), step.to.map(name).unwrap_or_default());
        let fate = if self.faults.is_dropping(step) { " (dropped)" } else { "" };
        let text = shorten(&plain(text.as_bytes()), MESSAGE_CHARS_MAX);
        let text = format!("  {from} -> {to}: {text}{fate}");
        let message =
            ShownMessage { from, to, call: step.name.clone(), is_response: step.response };
        event::observe(|| Line { text, message: Some(message) });
    }

    fn pattern(&self, step: &When) -> Pattern {
        Pattern {
            machines: self.machines(&step.machines),
            to: step.receivers().map(|name| self.machines(name)).unwrap_or_default(),
            name: step.name.clone(),
            response: matches!(step.doing, Doing::Response(_)),
        }
    }

    /// Gives `fault` all its values, and its length.
    fn resolve(&self, fault: NamedFault, number: u64) -> Option<(FaultKind, Duration)> {
        let stage = self.cluster.stage();
        let length_of = |kind: Fault| {
            let has_steps = [Fault::FullRestart, Fault::RolledBackDisk].contains(&kind);
            fault.length.unwrap_or(if has_steps { IN_STEPS } else { UNTIL_ENDED }).min(UNTIL_ENDED)
        };
        let what = match &fault.choice {
            Choice::Exact(what) => what.clone(),
            Choice::Drawn(name, nodes) => {
                let kind = Fault::called(Size::of(stage).kinds_for(name).ok()?[0])?;
                let mut rng = Dice::new(self.target.seed()).stream("script", number, 0);
                let nodes = Vec::from_iter(self.nodes(nodes));
                on_role(stage, &mut rng, kind, &nodes, length_of(kind).as_millis() as u64)
            }
        };
        let is_known = |node: &NodeNo| stage.node_numbers().contains(node);
        let length = length_of(what.kind());
        (what.check().is_ok() && what.nodes().iter().all(is_known)).then_some((what, length))
    }

    /// Notes that the step of an order has come, and begins its fault. True if it has one.
    fn come(&self, number: u64, step: Option<&Step>) -> bool {
        let due = self.orders.with(number, |order| {
            let is_due = order.state == State::Waiting;
            if is_due {
                order.state = State::Come(None);
            }
            order.fault.clone().filter(|_| is_due).map(|fault| (order.step.clone(), fault))
        });
        let Some((when, (what, length))) = due else { return false };
        let step = step.filter(|step| step.to.is_some() || !OF_MESSAGES.contains(&what.kind()));
        let of_message = step.filter(|_| OF_MESSAGES.contains(&what.kind()));
        let words = Cause::Common(what.clone()).words_at(of_message, self.cluster.stage());
        match when.filter(|_| of_message.is_none()) {
            Some(when) => self.note(&format!("when {when}: {words}")),
            None => self.note(&format!("inject: {words}")),
        }
        let what = Harm::Cause(Cause::Common(what));
        let place = self.faults.begin_scripted(what, length.as_millis() as u64, step.cloned());
        self.orders
            .with(number, |order| (order.state, order.words) = (State::Come(Some(place)), words));
        // An error says that the script has ended.
        self.orders.begun.send(number).ok();
        true
    }

    /// Plays the fault of each order that has `begun`, on the calling machine.
    pub(super) async fn play_faults(&self, mut begun: mpsc::UnboundedReceiver<u64>) -> Infallible {
        while let Some(number) = begun.recv().await {
            if let Some(place) = self.place_of(number).filter(|place| self.faults.is_active(*place))
            {
                let task = task::spawn(self.faults.finish_scripted(place));
                self.orders.with(number, |order| order.task = Some(task));
            }
        }
        std::future::pending().await
    }

    pub(super) fn end_order(&self, number: u64) {
        if self.place_of(number).is_some_and(|place| self.faults.is_active(place)) {
            self.note(&format!("end: {}", self.orders.with(number, |order| order.words.clone())));
        }
        self.withdraw(number);
    }

    /// Ends all that the script has done to keep `node` down.
    pub(super) fn end_kills(&self, node: NodeNo) {
        for number in self.orders.numbers().filter(|number| self.has_come(*number)) {
            let kills = |(what, _): &(FaultKind, _)| {
                KILLS.contains(&what.kind()) && what.nodes().contains(&node)
            };
            if self.orders.with(number, |order| order.fault.as_ref().is_some_and(kills)) {
                self.withdraw(number);
            }
        }
        self.faults.end_scripted(|_, what| matches!(what, Harm::Down(own, _) if *own == node));
    }

    /// Ends all faults of the script, and takes back all its orders.
    pub(super) fn end_all(&self) {
        for number in self.orders.numbers() {
            self.withdraw(number);
        }
        self.faults.end_scripted(|_, _| true);
    }

    fn withdraw(&self, number: u64) {
        self.orders.with(number, |order| {
            if let Some(task) = order.task.take() {
                task.abort();
            }
            if order.state == State::Waiting {
                order.state = State::TakenBack;
            }
        });
        let own = self.place_of(number);
        self.faults.end_scripted(|place, _| Some(place) == own);
    }

    pub(super) fn has_come(&self, number: u64) -> bool {
        self.orders.with(number, |order| matches!(order.state, State::Come(_)))
    }

    pub(super) fn is_over(&self, number: u64) -> bool {
        self.place_of(number).is_some_and(|place| !self.faults.is_active(place))
    }

    fn place_of(&self, number: u64) -> Option<usize> {
        self.orders
            .with(number, |order| if let State::Come(place) = order.state { place } else { None })
    }

    /// The finding about the first fault whose step has not come.
    pub(super) fn unmet_order(&self) -> Option<Finding> {
        let is_unmet = |order: &mut Order| order.state == State::Waiting && order.fault.is_some();
        let number = self.orders.numbers().find(|number| self.orders.with(*number, is_unmet))?;
        Some(self.missed(number, "before the script ends, so its fault has not begun"))
    }

    /// The finding that the step of an order has not come `in_time`, with the steps that have.
    pub(super) fn missed(&self, number: u64, in_time: &str) -> Finding {
        let step = self
            .orders
            .with(number, |order| order.step.clone())
            .expect("only a step can be missed");
        let mut text = format!("it does not happen that {step} {in_time}");
        if !matches!(step.doing, Doing::Event) {
            let mut names = std::collections::BTreeSet::new();
            for machine in self.machines(&step.machines) {
                names.extend(lock(&self.cluster.steps).names_of(machine));
            }
            let names = shorten(&Vec::from_iter(names).join(", "), NAMES_CHARS_MAX);
            text += &format!(". The steps of {} were: {names}", step.machines);
        }
        Finding::new(plain(text.as_bytes()))
    }
}
