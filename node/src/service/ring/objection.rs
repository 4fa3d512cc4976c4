//! The reasons for which a ring change is refused. Their texts may change, and their codes may not.

use crate::domain::ring::planner::Reason;

/// One reason.
#[derive(Debug)]
pub struct Objection {
    pub(crate) code: Code,
    /// What is wrong, and what to do.
    pub(crate) text: String,
    pub(crate) remedy: Option<Remedy>,
}

/// What lets an earlier change go on, if waiting may not help. It is the text's advice as data.
#[derive(Debug, serde::Serialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub(crate) enum Remedy {
    /// Start these nodes, or remove them.
    Remove { nodes: Vec<String> },
    /// Let one more node join.
    Join,
}

/// The kind of a reason. `docs/operations-reference.md` lists them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Code(pub(crate) &'static str);

impl Objection {
    pub(super) fn with(self, remedy: Remedy) -> Self {
        Self { remedy: Some(remedy), ..self }
    }
}

impl Code {
    pub(super) const NODE_UNKNOWN: Self = Self("node-unknown");
    pub(super) const NODE_DOWN: Self = Self("node-down");
    pub(super) const NODE_UP: Self = Self("node-up");
    pub(super) const WITHOUT_ALONE: Self = Self("without-with-other-changes");
    pub(super) const OTHER_NODE_DOWN: Self = Self("other-node-down");

    pub(super) fn of(reason: &Reason) -> Self {
        Self(match reason {
            Reason::Nothing => "nothing-to-change",
            Reason::Copies(_) => "same-copies",
            Reason::CopiesRange(_) => "copies-out-of-range",
            Reason::WhichDatacenter(_) => "datacenter-needed",
            Reason::NoCopies { .. } => "datacenter-has-no-copies",
            Reason::NodesOfDatacenter(_) => "datacenter-has-copies",
            Reason::CopiesAlone => "copies-with-other-changes",
            Reason::Joined(_) => "already-joined",
            Reason::Proxy(_) => "node-is-proxy",
            Reason::Unknown(_) => "not-a-storage-node",
            Reason::Twice(_) => "named-twice",
            Reason::OnlyCopies(_) => "only-copies",
            Reason::NoVoter => "no-voter-left",
            Reason::Vnodes(..) => "weight-out-of-range",
            Reason::TooFewOwners { .. } => "too-few-nodes",
            Reason::FewerZones { .. } => "fewer-zones",
            Reason::Moving => "data-moving",
            Reason::Ring(_) => "invalid-ring",
        })
    }

    pub(super) fn because(self, text: String) -> Objection {
        Objection { code: self, text, remedy: None }
    }
}
