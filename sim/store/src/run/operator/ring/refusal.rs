//! Why a request of an operator came to nothing. Only its codes decide what the operator does next.

use std::fmt;

use serde::Deserialize;

use crate::machine::NodeNo;

/// The codes of `node/docs/operations-reference.md#refusals` that an operator acts on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(in crate::run) enum Code {
    DataMoving,
    NodeUp,
    NoVoterLeft,
    NotAStorageNode,
    TooFewNodes,
    #[serde(other)]
    Other,
}

/// What a node advises in place of waiting.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(tag = "action", rename_all = "kebab-case")]
pub(super) enum Remedy {
    Remove { nodes: Vec<NodeNo> },
    Join,
}

/// An error response, or another reason to try again.
#[derive(Clone, Debug, Default, Deserialize)]
pub(crate) struct Refusal {
    #[serde(default)]
    pub(super) codes: Vec<Code>,
    pub(super) remedy: Option<Remedy>,
    detail: String,
    /// True if it rightly asks for a new node, and the operator has none.
    #[serde(skip)]
    pub(super) lacks_spare: bool,
}

impl Refusal {
    /// Reads the body of an error response.
    pub(in crate::run) fn read(body: &[u8]) -> Self {
        serde_json::from_slice(body)
            .unwrap_or_else(|_| Self::because(String::from_utf8_lossy(body)))
    }

    pub(super) fn because(detail: impl fmt::Display) -> Self {
        Self { detail: detail.to_string(), ..Self::default() }
    }

    pub(super) fn with(mut self, code: Code) -> Self {
        self.codes.push(code);
        self
    }

    pub(super) fn without_spare(self) -> Self {
        let detail = format!("{} (the plan has no idle spare node)", self.detail);
        Self { detail, lacks_spare: true, ..self }
    }

    /// True if no vote was begun. Only `plan-refused` has codes.
    pub(super) fn is_certain(&self) -> bool {
        !self.codes.is_empty()
    }

    pub(in crate::run) fn has(&self, code: Code) -> bool {
        self.codes.contains(&code)
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.detail)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_refused_plan_is_certain_to_have_no_effect() {
        let refused = br#"{"type":"plan-refused","detail":"","codes":["node-down"]}"#;
        assert!(Refusal::read(refused).is_certain());
        assert!(!Refusal::read(br#"{"type":"plan-outdated","detail":""}"#).is_certain());
        assert!(!Refusal::because("no response").is_certain());
    }
}
