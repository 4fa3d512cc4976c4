//! Starling's plans as the harness sees them.
//!
//! [`FaultKind`] has the kinds of the harness and six of Starling's own. The common ones have the
//! same JSON in both, which is how they are converted.

use serde::Serialize;
use serde::de::DeserializeOwned;
use starling_harness::plan::{self as common, Cause, Header, Place, Stage};

use super::{Action, At, Fault, FaultKind, Plan, Scenario};
use crate::page::fault_in_words;

impl common::Plan for Scenario {
    fn header(&self) -> Header {
        Header { guards: self.guards.clone(), ..self.plan.header() }
    }

    fn set_header(&mut self, Header { seed, about, guards, expect, mutant }: Header) {
        let plan = &mut self.plan;
        (plan.seed, plan.about, plan.expect, plan.mutant) = (seed, about, expect, mutant);
        self.guards = guards;
    }

    fn stage(&self) -> Stage {
        self.plan.stage()
    }

    fn faults(&self) -> Vec<common::Fault<Cause>> {
        self.plan.causes()
    }

    fn operations(&self) -> Vec<(u64, String)> {
        let kinds = self.plan.operations.iter().map(|op| {
            let kind = match op.action {
                _ if op.is_renewal() => "patch",
                Action::Get => "get",
                Action::List { .. } | Action::ListBucket { .. } => "list",
                Action::Delete { .. } => "delete",
                Action::Put { .. } | Action::Brim { .. } => "put",
                Action::Update { .. } => "update",
                Action::Ask => "ask",
            };
            (op.at_ms, kind.to_owned())
        });
        kinds.collect()
    }

    fn to_json(&self) -> String {
        Self::to_json(self)
    }
}

impl Plan {
    /// Its first fields. Only a [`Scenario`] has guards.
    pub(super) fn header(&self) -> Header {
        let (about, expect, mutant) =
            (self.about.clone(), self.expect.clone(), self.mutant.clone());
        Header { seed: self.seed, about, expect, mutant, ..Header::default() }
    }

    pub(super) fn stage(&self) -> Stage {
        let nodes = self.node_numbers().into_iter().zip(&self.nodes).map(|(number, node)| Place {
            name: number.to_string(),
            zone: node.zone,
            datacenter: node.datacenter,
            drift_ppm: node.drift_ppm,
        });
        let (clients, links, length) = (self.clients.len(), self.links, self.length);
        Stage { nodes: nodes.collect(), clients, links, length }
    }

    /// The faults, for the harness.
    pub(super) fn causes(&self) -> Vec<common::Fault<Cause>> {
        let cause = |Fault { id, at, for_ms, what }: &Fault| {
            let own = || Cause::Own { name: what.name(), words: fault_in_words(what) };
            let at = same::<At, _>(at).expect("the harness takes any event");
            let what = what.common().map_or_else(own, Cause::Common);
            common::Fault { id: *id, at, for_ms: *for_ms, what }
        };
        self.faults.iter().map(cause).collect()
    }
}

impl FaultKind {
    /// The same fault of the harness; `None`: only Starling has it.
    pub(crate) fn common(&self) -> Option<common::FaultKind> {
        same(self)
    }
}

impl From<common::FaultKind> for FaultKind {
    fn from(kind: common::FaultKind) -> Self {
        same(&kind).expect("Starling has every kind that it lets the harness draw")
    }
}

/// The value of another type that has the same JSON.
pub(super) fn same<T: Serialize, U: DeserializeOwned>(value: &T) -> Option<U> {
    serde_json::to_value(value).and_then(serde_json::from_value).ok()
}
