//! The faults of a plan: what goes wrong, when, and for how long.

use serde::{Deserialize, Serialize};

use super::Stage;
use super::aim::Aim;
use super::step::{Step, Surroundings};
use super::words::{Names, percent};
use crate::machine::{Machine, NodeNo};

/// One fault. Faults may overlap. Where two set the same thing, the later one wins until it ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault<K = FaultKind> {
    /// The number of the fault. Removing other faults does not change it.
    pub id: u32,
    /// When it begins.
    pub at: At,
    /// The kind of step for which it waits after `at`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aim: Option<Aim>,
    /// The exact step at which it begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<Step>,
    /// The id of the fault for which it is the substitute. Only one of the two begins: the
    /// substitute does if the run has done nothing that the other one could hit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub instead_of: Option<u32>,
    /// How long it lasts. Healing ends it earlier.
    pub for_ms: u64,
    /// What it does.
    pub what: K,
}

impl<K> Fault<K> {
    /// A fault that begins `at` a time or an event, and waits for no step.
    pub const fn new(id: u32, at: At, for_ms: u64, what: K) -> Self {
        Self { id, at, aim: None, step: None, instead_of: None, for_ms, what }
    }

    /// The same fault, with what it does as another type.
    pub fn map<L>(self, convert: impl FnOnce(K) -> L) -> Fault<L> {
        let Self { id, at, aim, step, instead_of, for_ms, what } = self;
        Fault { id, at, aim, step, instead_of, for_ms, what: convert(what) }
    }
}

/// When a fault begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum At {
    /// This many milliseconds after every node was ready.
    Ms(u64),
    /// Right after a machine did something.
    On(Trigger),
}

/// The moment right after a machine did `event` for the `count`th time since every node was ready.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Trigger {
    /// The name of the event in the trace.
    pub event: String,
    /// The machine.
    pub machine: Machine,
    /// The number of the event, from 1.
    pub count: u64,
    /// The delay after the event, in simulated microseconds.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub after_us: u64,
}

/// What a fault does: the harness injects it, or the system's own test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A fault that any system can have.
    Common(FaultKind),
    /// A fault that only this system knows.
    Own {
        /// The name of its kind.
        name: &'static str,
        /// What it does, in words.
        words: String,
    },
}

impl Cause {
    /// The name of the kind in plans and reports.
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Common(kind) => kind.name(),
            Self::Own { name, .. } => name,
        }
    }

    /// What it does, in words, with the names that `stage` has for nodes.
    pub fn words(&self, stage: &Stage) -> String {
        match self {
            Self::Common(kind) => kind.words(&|node| stage.machine_name(node.0)),
            Self::Own { words, .. } => words.clone(),
        }
    }

    /// The same for a fault that may have a `step`.
    pub(crate) fn words_at(&self, step: Option<&Step>, stage: &Stage) -> String {
        match (self, step) {
            (Self::Common(kind), Some(step)) => step.words(kind, stage, Surroundings::default()),
            _ => self.words(stage),
        }
    }
}

impl Fault<Cause> {
    /// Checks that `faults` can be injected on `stage`.
    ///
    /// # Errors
    /// A sentence that says what is impossible.
    pub fn check_all(faults: &[Self], stage: &Stage) -> Result<(), String> {
        let mut ids = std::collections::BTreeSet::new();
        for Self { id, at, what, .. } in faults {
            if !ids.insert(id) {
                return Err(format!("two faults with id {id}"));
            }
            let mut named = Vec::new();
            if let At::On(trigger) = at {
                if trigger.count == 0 {
                    return Err(format!("fault {id} waits for the event 0: the first is 1"));
                }
                named.push(trigger.machine);
            }
            if let Cause::Common(kind) = what {
                kind.check().map_err(|why| format!("fault {id} {why}"))?;
                named.extend(kind.nodes().into_iter().map(Machine::Node));
            }
            for machine in named {
                match machine {
                    Machine::Node(node) if node.index() >= stage.nodes.len() => {
                        return Err(format!("there is no node {node}"));
                    }
                    Machine::Client(client) if client.index() >= stage.clients => {
                        return Err(format!("there is no client {client}"));
                    }
                    Machine::Node(_) | Machine::Client(_) => {}
                }
            }
        }
        Ok(())
    }
}

/// Declares the enum with all rows of the table, and the methods that need their fields.
macro_rules! declare {
    ($(#[$outer:meta])* pub enum $kind:ident {}
     $(
        $(#[$doc:meta])* $variant:ident { $($(#[$about:meta])* $field:ident: $type:ty,)* } = Row {
            name: $name:literal,
            words: |$names:ident| $words:expr,
            $(check: $check:expr,)?
            usual: $($rest:tt)*
        },
    )*) => {
        $(#[$outer])*
        pub enum $kind {
            $($(#[$doc])* $variant { $($(#[$about])* $field: $type,)* },)*
        }

        #[expect(unused_variables, reason = "a column need not use every field")]
        impl $kind {
            /// The kind without its fields.
            pub(crate) const fn kind(&self) -> super::rows::Fault {
                match self { $(Self::$variant { .. } => super::rows::Fault::$variant,)* }
            }

            fn named_nodes(&self) -> Vec<NodeNo> {
                match self {
                    $(Self::$variant { $($field),* } => [$($field.nodes()),*].concat(),)*
                }
            }

            fn in_words(&self, names: &Names<'_>) -> String {
                match self {
                    $(Self::$variant { $($field),* } => { let $names = names; $words })*
                }
            }

            pub(crate) fn check(&self) -> Result<(), String> {
                match self { $(Self::$variant { $($field),* } => { $($check?;)? })* }
                Ok(())
            }
        }
    };
}

crate::fault_kinds! { declare! {
    /// What a fault does. It leaves links between nodes and clients alone unless it says otherwise.
    #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "snake_case", deny_unknown_fields)]
    #[non_exhaustive]
    pub enum FaultKind {}
} }

impl FaultKind {
    /// The name in plans and reports.
    pub const fn name(&self) -> &'static str {
        self.kind().name()
    }

    /// The nodes that the fault names.
    pub fn nodes(&self) -> Vec<NodeNo> {
        self.named_nodes()
    }

    /// The nodes and the pause of a deploy. `None`: it is another fault.
    #[cfg(madsim)]
    pub(crate) fn turns(&self) -> Option<(&[NodeNo], std::time::Duration)> {
        let (Self::RollingRestart { nodes, pause_ms }
        | Self::Upgrade { nodes, pause_ms }
        | Self::Rollback { nodes, pause_ms }) = self
        else {
            return None;
        };
        // A deploy may outlast the run, which takes an hour at most.
        Some((nodes, std::time::Duration::from_millis(*pause_ms.min(&3_600_000))))
    }

    /// What it does, in words. `name` gives the name of a node.
    pub fn words(&self, name: &dyn Fn(NodeNo) -> String) -> String {
        self.in_words(&Names(name))
    }
}

fn check_period(period_ms: u64) -> Result<(), String> {
    if period_ms < 10 { Err("flaps faster than every 10 ms".to_owned()) } else { Ok(()) }
}

fn check_status(status: u32) -> Result<(), String> {
    let is_error = (400..600).contains(&status);
    if is_error { Ok(()) } else { Err(format!("has the status {status}: use 400 to 599")) }
}

/// SIGINT and SIGTERM.
pub(crate) const SIGNALS: [u32; 2] = [2, 15];

pub(crate) const fn signal_name(number: u32) -> &'static str {
    if number == SIGNALS[0] { "SIGINT" } else { "SIGTERM" }
}

fn check_signal(number: u32) -> Result<(), String> {
    let why = || format!("has the signal {number}: use 2 for SIGINT, or 15 for SIGTERM");
    if SIGNALS.contains(&number) { Ok(()) } else { Err(why()) }
}

/// The type of a field of a fault.
#[doc(hidden)]
pub trait Field {
    /// The nodes that it names.
    fn nodes(&self) -> Vec<NodeNo> {
        Vec::new()
    }
}

impl Field for NodeNo {
    fn nodes(&self) -> Vec<NodeNo> {
        vec![*self]
    }
}

impl<T: Field> Field for Vec<T> {
    fn nodes(&self) -> Vec<NodeNo> {
        self.iter().flat_map(T::nodes).collect()
    }
}

impl<T: Field> Field for Option<T> {
    fn nodes(&self) -> Vec<NodeNo> {
        self.iter().flat_map(T::nodes).collect()
    }
}

impl Field for bool {}
impl Field for i16 {}
impl Field for i64 {}
impl Field for u32 {}
impl Field for u64 {}
