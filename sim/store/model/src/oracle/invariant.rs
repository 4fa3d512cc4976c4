//! What the store promises. Each [`Check`](super::Check) belongs to one invariant.

/// A promise of the store, in the order of `sim/docs/invariants.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Invariant {
    LostWrite,
    PhantomValue,
    Convergence,
    Resurrection,
    Causality,
    StaleRead,
    Availability,
    FailureDetection,
    HintedHandoff,
    Agreement,
    Durability,
    Bounds,
    AccessControl,
    Linearizability,
}

impl Invariant {
    pub const ALL: [Self; 14] = [
        Self::LostWrite,
        Self::PhantomValue,
        Self::Convergence,
        Self::Resurrection,
        Self::Causality,
        Self::StaleRead,
        Self::Availability,
        Self::FailureDetection,
        Self::HintedHandoff,
        Self::Agreement,
        Self::Durability,
        Self::Bounds,
        Self::AccessControl,
        Self::Linearizability,
    ];

    /// The invariant with this name.
    pub(crate) fn called(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|invariant| invariant.name() == name)
    }

    /// The name in output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::LostWrite => "lost-write",
            Self::PhantomValue => "phantom-value",
            Self::Convergence => "convergence",
            Self::Resurrection => "resurrection",
            Self::Causality => "causality",
            Self::StaleRead => "stale-read",
            Self::Availability => "availability",
            Self::FailureDetection => "failure-detection",
            Self::HintedHandoff => "hinted-handoff",
            Self::Agreement => "agreement",
            Self::Durability => "durability",
            Self::Bounds => "bounds",
            Self::AccessControl => "access-control",
            Self::Linearizability => "linearizability",
        }
    }

    /// The number in the manual and in JSON, from 1.
    pub const fn number(self) -> u8 {
        self as u8 + 1
    }

    /// What it promises, in one sentence.
    pub(crate) const fn statement(self) -> &'static str {
        match self {
            Self::LostWrite => {
                "An acked write survives, unless a write that had seen it replaces it."
            }
            Self::PhantomValue => "Every value that is read was written to that key.",
            Self::Convergence => {
                "After faults end, replicas become byte-equal without any client request."
            }
            Self::Resurrection => "A deleted, replaced or expired value does not come back.",
            Self::Causality => "Only concurrent values are siblings.",
            Self::StaleRead => {
                "With R+W>N and strict quorums, a read reflects every write acked in its datacenter."
            }
            Self::Availability => {
                "A request fails only if too few of the nodes that it needs are reachable."
            }
            Self::FailureDetection => "Dead nodes are marked down in time, and live ones are not.",
            Self::HintedHandoff => "A hint is kept until its write is on the home replicas.",
            Self::Agreement => "All nodes agree on the members and on the ring.",
            Self::Durability => {
                "With sync: always, an acked write survives a power loss on all machines."
            }
            Self::Bounds => "Memory, queues and connections stay within their limits.",
            Self::AccessControl => {
                "A request is served only with a valid access token that has the right."
            }
            Self::Linearizability => {
                "The requests for a key of a linearizable bucket have one order."
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_invariants_are_those_of_the_manual() {
        let page = include_str!("../../../../docs/invariants.md").replace('`', "");
        for one in Invariant::ALL {
            let row = format!("| {} | {} | {} |", one.number(), one.name(), one.statement());
            assert!(page.contains(&row), "sim/docs/invariants.md lacks {row}");
        }
    }
}
