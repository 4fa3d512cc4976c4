//! Starling's plans as the harness sees them.

use starling_harness::plan::{self as common, Cause, Header, Place, Stage};

use super::{Action, At, Fault, FaultKind, Moment, Plan, Scenario, Trigger};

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
        self.plan.causes().into_iter().chain(self.later.iter().cloned().map(with_cause)).collect()
    }

    fn aim(&self, fault: u32) -> Option<starling_harness::internal::Aim> {
        self.aims.get(&fault).copied()
    }

    fn outages(&self) -> Vec<common::Fault<Cause>> {
        self.outage_faults().into_iter().map(with_cause).collect()
    }

    fn has_linux_tcp(&self) -> bool {
        self.extras.linux_tcp
    }

    fn reseeds(&self) -> Option<&[common::Reseed]> {
        Some(&self.extras.reseed)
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

fn with_cause(common::Fault { id, at, for_ms, what }: common::Fault) -> common::Fault<Cause> {
    common::Fault { id, at, for_ms, what: Cause::Common(what) }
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
        let cause = |Fault { id, at, for_ms, what }: &Fault| common::Fault {
            id: *id,
            at: at.common(),
            for_ms: *for_ms,
            what: what.cause(),
        };
        self.faults.iter().map(cause).collect()
    }
}

impl Fault {
    /// The same fault of the harness; `None`: a [`Plan`] lacks its kind or its event.
    pub(crate) fn of_common(fault: &common::Fault) -> Option<Self> {
        let at = match fault.at.clone() {
            common::At::Ms(ms) => At::Ms(ms),
            common::At::On(common::Trigger { event, machine, count, after_us }) => {
                At::On(Trigger { event: Moment::try_from(event).ok()?, machine, count, after_us })
            }
        };
        let what = FaultKind::of_common(&fault.what)?;
        Some(Self { id: fault.id, at, for_ms: fault.for_ms, what })
    }
}

impl At {
    /// The same for the harness.
    pub(super) fn common(&self) -> common::At {
        match *self {
            Self::Ms(ms) => common::At::Ms(ms),
            Self::On(Trigger { event, machine, count, after_us }) => {
                let event = event.name().to_owned();
                common::At::On(common::Trigger { event, machine, count, after_us })
            }
        }
    }
}

impl From<common::FaultKind> for FaultKind {
    /// # Panics
    /// For a kind that the harness got after release 8b81fa9f. Only a [`Scenario`] can hold it.
    fn from(kind: common::FaultKind) -> Self {
        Self::of_common(&kind).unwrap_or_else(|| panic!("a `Plan` cannot hold {}", kind.name()))
    }
}
