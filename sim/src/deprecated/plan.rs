//! The released views of a [`ClusterPlan`]. Programs build a [`Plan`] as a struct literal, so it
//! cannot gain fields, nor its [`FaultKind`] variants. Each function here converts, and passes on.

use std::ops::{Deref, DerefMut};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starling_harness::internal::Aim;
use starling_harness::plan::{self as common, Cause, Guards, Header, Reseed, Stage};

use crate::machine::{ClientNo, NodeNo};
use crate::plan::{
    At, ClientPlan, ClusterPlan, Expect, FaultKind, Founding, Length, Links, NodePlan, Operation,
    PlanError, PlannedFault, RingChange, Settings, StoreFault,
};

/// All that one run will do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// The format's version: [`VERSION`](crate::plan::VERSION).
    pub version: u32,
    /// The seed of this plan, and of all random draws while it runs.
    pub seed: u64,
    /// Why the plan is kept, for files in `seeds/`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub about: String,
    /// What was found when this plan was run. A replay compares.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect: Option<Expect>,
    /// The [mutant](crate::mutants) that is switched on; `None`: the nodes run as they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
    /// The [rare paths](crate::events::RARE) of the node that are switched on.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rare: Vec<String>,
    /// How long it runs.
    pub length: Length,
    /// The nodes, in the order of their numbers: the first is n1.
    pub nodes: Vec<NodePlan>,
    /// The settings that all nodes share. Plans for another server than Starling have none.
    #[serde(default, skip_serializing_if = "Settings::are_default")]
    pub settings: Settings,
    /// How the cluster starts; `None`: every node gets the list of all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub founding: Option<Founding>,
    /// What links are like when no fault is on them.
    pub links: Links,
    /// The clients, in the order of their numbers: the first is c1.
    pub clients: Vec<ClientPlan>,
    /// The changes of the ring, in their order. Each begins when the one before is made.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changes: Vec<RingChange>,
    /// What goes wrong, in the order of their ids.
    pub faults: Vec<Fault>,
    /// What clients do, in the order of their moments.
    pub operations: Vec<Operation>,
}

/// One fault. Faults may overlap. Where two set the same thing, the later one wins until it ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Fault {
    /// The number of the fault. Removing other faults does not change it.
    pub id: u32,
    /// When it begins.
    pub at: At,
    /// How long it lasts. Healing ends it earlier.
    pub for_ms: u64,
    /// What it does.
    pub what: FaultKind,
}

/// A [`Plan`] with all further fields of its file. This is what `cargo sim` draws, runs and saves.
#[derive(Clone, Debug)]
pub struct Scenario {
    plan: Plan,
    /// Only what `plan` cannot hold counts here, since programs may change that.
    rest: ClusterPlan,
}

/// The plan of `seed`.
pub fn draw(seed: u64) -> Plan {
    ClusterPlan::draw_basic(seed).into()
}

/// The plan of `seed` for a system with so many `servers`, whose clients ask for `keys`.
pub fn draw_for(seed: u64, servers: usize, keys: &[String], kinds: &[&'static str]) -> Plan {
    ClusterPlan::draw_for(seed, servers, keys, kinds).into()
}

/// `kind` as one of another enum of faults; `None`: that lacks it.
fn convert<T: DeserializeOwned>(kind: &impl Serialize) -> Option<T> {
    serde_json::to_value(kind).and_then(serde_json::from_value).ok()
}

impl From<&FaultKind> for StoreFault {
    fn from(kind: &FaultKind) -> Self {
        convert(kind).expect("the store has each released kind")
    }
}

impl From<common::FaultKind> for FaultKind {
    /// # Panics
    /// For a kind that the harness got after release 8b81fa9f. Only a [`Scenario`] can hold it.
    fn from(kind: common::FaultKind) -> Self {
        convert(&kind).unwrap_or_else(|| panic!("a `Plan` cannot hold {}", kind.name()))
    }
}

impl FaultKind {
    /// True for the faults that an operator causes, from another machine.
    pub const fn is_operators(&self) -> bool {
        matches!(
            self,
            Self::Snapshot { .. }
                | Self::RestoredSnapshot { .. }
                | Self::CopiedFolder { .. }
                | Self::ClusterRestore { .. }
        )
    }

    /// The nodes that the fault names.
    pub fn nodes(&self) -> Vec<NodeNo> {
        StoreFault::from(self).nodes()
    }
}

/// Declares the conversions from the fields that have one type in both plans.
macro_rules! conversions {
    ($($field:ident),*) => {
        impl From<ClusterPlan> for Plan {
            /// Leaves out what it cannot hold.
            fn from(whole: ClusterPlan) -> Self {
                let fault = |PlannedFault { id, at, for_ms, what, .. }| {
                    Some(Fault { id, at, for_ms, what: convert(&what)? })
                };
                let faults = whole.faults.into_iter().filter_map(fault).collect();
                Self { faults, $($field: whole.$field),* }
            }
        }

        impl Plan {
            /// This plan, with what it cannot hold from `rest`.
            fn joined(&self, rest: &ClusterPlan) -> ClusterPlan {
                let mut whole = ClusterPlan { $($field: self.$field.clone(),)* ..rest.clone() };
                whole.faults.retain(|fault| !fault.what.is_basic());
                for Fault { id, at, for_ms, what } in self.faults.iter().cloned() {
                    let (what, aim) = (StoreFault::from(&what), common::Plan::aim(rest, id));
                    whole.faults.push(PlannedFault { id, at, for_ms, what, aim });
                }
                whole.sort_faults();
                whole
            }
        }
    };
}

conversions! {
    version, seed, about, expect, mutant, rare, length, nodes, settings, founding, links, clients,
    changes, operations
}

impl Plan {
    pub(crate) fn whole(&self) -> ClusterPlan {
        self.joined(&ClusterPlan::default())
    }

    /// Reads a plan and checks that it can run.
    ///
    /// # Errors
    /// [`PlanError`] says what to correct.
    pub fn from_json(text: &str) -> Result<Self, PlanError> {
        let whole = ClusterPlan { guards: Guards::default(), ..ClusterPlan::from_json(text)? };
        let plan = Self::from(whole.clone());
        if plan.whole() != whole {
            let why = "it has parts that a `Plan` lacks: read it with `Scenario::from_json`";
            return Err(PlanError::Contradiction(why.to_owned()));
        }
        Ok(plan)
    }

    /// The plan as text; ends with a newline.
    pub fn to_json(&self) -> String {
        self.whole().to_json()
    }

    /// The numbers of all nodes, ascending.
    pub fn node_numbers(&self) -> Vec<NodeNo> {
        self.whole().node_numbers()
    }

    /// The numbers of all clients, ascending.
    pub fn client_numbers(&self) -> Vec<ClientNo> {
        self.whole().client_numbers()
    }

    /// The number of the client that reads every key at the end. It comes after all others.
    pub fn observer(&self) -> ClientNo {
        self.whole().observer()
    }

    /// The numbers of the nodes that keep data when the cluster begins, ascending.
    pub fn owners(&self) -> Vec<NodeNo> {
        self.whole().owners()
    }

    /// The number of datacenters that keep data.
    pub fn datacenters(&self) -> u32 {
        self.whole().datacenters()
    }

    /// The partition of the key with this name; `None`: it is not the name of a key.
    pub fn partition_of(&self, name: &str) -> Option<u32> {
        self.whole().partition_of(name)
    }

    /// All keys that operations touch, sorted, each once.
    pub fn keys(&self) -> Vec<String> {
        self.whole().keys()
    }

    /// True if the number of replicas changes.
    pub fn changes_copies(&self) -> bool {
        self.whole().changes_copies()
    }

    /// The highest number of replicas that a key has in a datacenter.
    pub fn copies_max(&self) -> u32 {
        self.whole().copies_max()
    }
}

impl Scenario {
    /// The scenario of `seed`.
    pub fn draw(seed: u64) -> Self {
        ClusterPlan::draw(seed).into()
    }

    /// Reads a plan file and checks that it can run.
    ///
    /// # Errors
    /// [`PlanError`] says what to correct.
    pub fn from_json(text: &str) -> Result<Self, PlanError> {
        ClusterPlan::from_json(text).map(Self::from)
    }

    /// The plan file; ends with a newline.
    pub fn to_json(&self) -> String {
        self.whole().to_json()
    }

    pub(crate) fn whole(&self) -> ClusterPlan {
        self.plan.joined(&self.rest)
    }
}

impl From<ClusterPlan> for Scenario {
    fn from(whole: ClusterPlan) -> Self {
        Self { plan: whole.clone().into(), rest: ClusterPlan { operations: Vec::new(), ..whole } }
    }
}

impl From<Plan> for Scenario {
    fn from(plan: Plan) -> Self {
        Self { plan, rest: ClusterPlan::default() }
    }
}

impl PartialEq for Scenario {
    fn eq(&self, other: &Self) -> bool {
        self.whole() == other.whole()
    }
}

impl Eq for Scenario {}

impl Deref for Scenario {
    type Target = Plan;

    fn deref(&self) -> &Plan {
        &self.plan
    }
}

impl DerefMut for Scenario {
    fn deref_mut(&mut self) -> &mut Plan {
        &mut self.plan
    }
}

impl common::Plan for Scenario {
    fn set_header(&mut self, header: Header) {
        let mut whole = self.whole();
        whole.set_header(header);
        *self = whole.into();
    }

    fn header(&self) -> Header {
        self.whole().header()
    }

    fn stage(&self) -> Stage {
        self.whole().stage()
    }

    fn faults(&self) -> Vec<common::Fault<Cause>> {
        self.whole().faults()
    }

    fn outages(&self) -> Vec<common::Fault<Cause>> {
        self.whole().outages()
    }

    fn operations(&self) -> Vec<(u64, String)> {
        self.whole().operations()
    }

    fn to_json(&self) -> String {
        self.whole().to_json()
    }

    fn has_linux_tcp(&self) -> bool {
        self.rest.has_linux_tcp()
    }

    fn reseeds(&self) -> Option<&[Reseed]> {
        self.rest.reseeds()
    }

    fn aim(&self, fault: u32) -> Option<Aim> {
        self.rest.aim(fault)
    }
}
