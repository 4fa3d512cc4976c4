//! A plan: all that one run will do, as plain data.
//!
//! Each system has its own type of plan, with its setup, operations and faults. [`Plan`] is what
//! the harness needs of it. Times count from the moment when every node was first ready.
//!
//! Packet delays, and which unsynced writes survive a power loss, are not in the plan. They follow
//! from the seed and from the name of what they concern.

pub(crate) mod aim;
pub(crate) mod date;
pub mod draw;
pub(crate) mod fault;
pub(crate) mod format;
mod kinds;
pub(crate) mod rows;
pub(crate) mod step;
pub mod text;
mod words;

use serde::{Deserialize, Serialize};

use crate::host::Host;
use crate::machine::{ClientNo, NodeNo};

#[doc(hidden)]
pub use fault::Field;
pub use fault::{At, Cause, Fault, FaultKind, Trigger};

pub use format::{RemovedSwitch, VERSION, check_version};

/// The latest edition of the decoders that name the steps of a plan.
pub(crate) const DECODERS: u8 = 1;

/// The plans of one system.
pub trait Plan: Clone + PartialEq {
    /// The fields that every plan file begins with.
    fn header(&self) -> Header;

    /// Replaces those fields.
    fn set_header(&mut self, header: Header);

    /// The machines, their links, and the length of the run.
    fn stage(&self) -> Stage;

    /// The faults, in the order of the list `faults` in the file.
    fn faults(&self) -> Vec<Fault<Cause>>;

    /// The faults that begin when all others end, and stay while the system runs
    /// with the other nodes: its core. Their times are ignored.
    fn outages(&self) -> Vec<Fault<Cause>> {
        Vec::new()
    }

    /// The time and the kind of each element of the list `operations` in the file.
    fn operations(&self) -> Vec<(u64, String)>;

    /// The plan file. The module [`text`] helps to write it.
    fn to_json(&self) -> String;

    /// The same faults and operations with another seed.
    #[doc(hidden)]
    #[must_use]
    fn reseeded(self, seed: u64) -> Self {
        self.with(|header| header.seed = seed)
    }

    /// The seed that has drawn it. The header has the seed of its start, which may be shared.
    #[doc(hidden)]
    fn drawn_by(&self) -> u64 {
        self.header().seed
    }

    /// The wall clocks at the start, in milliseconds since the Unix epoch. `None`: the default.
    #[doc(hidden)]
    fn date_ms(&self) -> Option<u64> {
        None
    }

    /// The list `reseed` of its file. `None`: it has no such field.
    #[doc(hidden)]
    fn reseeds(&self) -> Option<&[Reseed]> {
        None
    }

    /// True if its steps are noted, and its time for faults ends as soon as the system is quiet.
    #[doc(hidden)]
    fn is_trial(&self) -> bool {
        false
    }

    /// True if its [steps](Self::step) count from the first moment, before the nodes are ready.
    #[doc(hidden)]
    fn has_steps_in_start(&self) -> bool {
        false
    }

    /// The real files of the recorded run. `None`: its system has no guests.
    #[doc(hidden)]
    fn real_files(&mut self) -> Option<&mut crate::host::inputs::Digests> {
        None
    }

    /// Its field for the host of the recorded run. `None`: its system has no guests.
    #[doc(hidden)]
    fn host(&mut self) -> Option<&mut Option<Host>> {
        None
    }

    /// This plan with another header.
    #[must_use]
    fn with(mut self, change: impl FnOnce(&mut Header)) -> Self {
        let mut header = self.header();
        change(&mut header);
        self.set_header(header);
        self
    }
}

/// The fields that every plan file begins with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Header {
    /// The seed of all random draws while the plan runs.
    pub seed: u64,
    /// Why the plan is kept as a regression test.
    pub about: String,
    /// What it guards as such.
    pub guards: Guards,
    /// What was found when it was run. A replay compares.
    pub expect: Option<Expect>,
    /// The [mutant](crate::mutants) that is switched on.
    pub mutant: Option<String>,
}

/// From `at_ms` on, the run has other delays, task orders and lost writes.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Reseed {
    pub(crate) at_ms: u64,
    pub(crate) seed: u64,
}

/// What a regression plan guards. A plan that passes proves nothing unless it reaches its target.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Guards {
    /// The mutant with which the plan must fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
    /// The events and faults that a run without a mutant must reach.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub events: Vec<String>,
}

impl Guards {
    /// True if the plan guards nothing.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// What was found when a plan was run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Expect {
    /// The verdict's name: `ok`, `safety`, `liveness`, `crash`. A known failure adds what was
    /// found: `safety: stale-read`.
    pub verdict: String,
    /// The trace's digest; `None`: the run did not end. Plans in `seeds/` leave it out, since every
    /// change of the node's code changes it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
}

/// The run's length, in simulated milliseconds from the moment when every node was ready.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Length {
    /// When the last fault ends, clients stop and healing begins.
    pub faults_ms: u64,
    /// The least length of the run. Healing may make it longer.
    pub total_ms: u64,
}

/// The machines of a run, their links, and its length.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    /// The nodes: the first is n1.
    pub nodes: Vec<Place>,
    /// The number of clients.
    pub clients: usize,
    /// What links are like when no fault is on them.
    pub links: Links,
    /// How long the run is.
    pub length: Length,
}

/// The machine of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// Its name in DNS and in reports.
    pub name: String,
    /// The zone, from 1.
    pub zone: u32,
    /// The datacenter, from 1.
    pub datacenter: u32,
    /// The error of its clock, in millionths.
    pub drift_ppm: i64,
}

impl Stage {
    /// The numbers of all nodes, ascending.
    pub fn node_numbers(&self) -> Vec<NodeNo> {
        NodeNo::first(self.nodes.len()).collect()
    }

    /// The numbers of all clients, ascending.
    pub fn client_numbers(&self) -> Vec<ClientNo> {
        (1..).map(ClientNo).take(self.clients).collect()
    }

    /// The number of the observer, the client that makes the last requests.
    pub fn observer(&self) -> ClientNo {
        ClientNo(self.clients as u32 + 1)
    }

    /// The name of the machine with this number in the trace: the harness is 0, then come nodes and
    /// clients. All later machines count as the observer.
    pub fn machine_name(&self, number: u32) -> String {
        match number as usize {
            0 => "harness".to_owned(),
            n if n <= self.nodes.len() => self.nodes[n - 1].name.clone(),
            n if n <= self.nodes.len() + self.clients => format!("c{}", n - self.nodes.len()),
            _ => "observer".to_owned(),
        }
    }
}

/// The links between machines when no fault is on them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Links {
    /// Between nodes of one zone.
    pub within_zone: Link,
    /// Between nodes of different zones.
    pub across_zones: Link,
    /// Between nodes of different datacenters; `None`: as between zones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub across_datacenters: Option<Link>,
    /// Between clients and nodes.
    pub clients: Link,
}

/// One direction of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Link {
    /// The shortest time a packet takes.
    pub delay_min_us: u64,
    /// The longest time a packet takes.
    pub delay_max_us: u64,
    /// Packets lost, of a million.
    #[serde(default, skip_serializing_if = "is_default")]
    pub loss_ppm: u32,
    /// Packets that arrive twice, of a million.
    #[serde(default, skip_serializing_if = "is_default")]
    pub duplicate_ppm: u32,
    /// Packets that others may overtake, of a million.
    #[serde(default, skip_serializing_if = "is_default")]
    pub reorder_ppm: u32,
    /// The bandwidth; `None`: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bandwidth_bytes_per_s: Option<u64>,
}

/// Why a text is not a plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    /// Not JSON, or not of a plan's shape.
    #[error("not a plan: {0}")]
    Shape(#[from] serde_json::Error),
    /// Of a version that this build does not know.
    #[error("plan has version {0}, this build reads up to {VERSION}: draw it again from its seed")]
    Version(u32),
    /// The plan contradicts itself.
    #[error("plan cannot run: {0}")]
    Contradiction(String),
}

/// What a fault of `plan` does, in words.
pub(crate) fn in_words(plan: &impl Plan, fault: &Fault<Cause>) -> String {
    fault.what.words_at(fault.step.as_ref(), &plan.stage())
}

/// True for a field that a plan file leaves out.
#[doc(hidden)]
pub fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
