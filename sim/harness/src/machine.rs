//! The machines of a run and their numbers: nodes n1, n2, … and clients c1, c2, …
//!
//! Plans, histories, oracles, traces and messages all use these numbers. A number becomes an index
//! only to look into a list that has one entry for each node ([`NodeNo::index`]).

use std::fmt;

use serde::{Deserialize, Serialize};

/// The number of a node, from 1. Its text is its name: "n1".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct NodeNo(pub u32);

starling_events::fields! { NodeNo: Number, |node| node.0.into(), |n| NodeNo(n as u32); }

/// The number of a client, from 1. Its text is "c1".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct ClientNo(pub u32);

/// A node's machine or a client's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub enum Machine {
    /// The machine of a node.
    Node(NodeNo),
    /// The machine of a client.
    Client(ClientNo),
}

impl NodeNo {
    /// The node at `index` of a list with one entry for each node.
    pub fn at_index(index: usize) -> Self {
        Self(u32::try_from(index + 1).expect("a run has fewer nodes than a u32 can count"))
    }

    /// The place of this node in a list with one entry for each node.
    pub const fn index(self) -> usize {
        self.0 as usize - 1
    }

    /// The first `count` nodes, in order.
    pub fn first(count: usize) -> impl Iterator<Item = Self> + Clone {
        (0..count).map(Self::at_index)
    }
}

impl ClientNo {
    /// The place of this client in a list with one entry for each client.
    pub const fn index(self) -> usize {
        self.0 as usize - 1
    }
}

impl Machine {
    /// True for the machine of a node.
    pub const fn is_node(self) -> bool {
        matches!(self, Machine::Node(_))
    }
}

impl fmt::Display for NodeNo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

impl fmt::Display for ClientNo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{}", self.0)
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Machine::Node(node) => node.fmt(f),
            Machine::Client(client) => client.fmt(f),
        }
    }
}

impl TryFrom<String> for NodeNo {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        numbered(&text, 'n').map(Self)
    }
}

impl TryFrom<String> for ClientNo {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        numbered(&text, 'c').map(Self)
    }
}

impl TryFrom<String> for Machine {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        if text.starts_with('c') {
            ClientNo::try_from(text).map(Machine::Client)
        } else {
            NodeNo::try_from(text).map(Machine::Node)
        }
    }
}

impl From<NodeNo> for Machine {
    fn from(node: NodeNo) -> Machine {
        Machine::Node(node)
    }
}

impl From<ClientNo> for Machine {
    fn from(client: ClientNo) -> Machine {
        Machine::Client(client)
    }
}

impl From<NodeNo> for String {
    fn from(node: NodeNo) -> String {
        node.to_string()
    }
}

impl From<ClientNo> for String {
    fn from(client: ClientNo) -> String {
        client.to_string()
    }
}

impl From<Machine> for String {
    fn from(machine: Machine) -> String {
        machine.to_string()
    }
}

fn numbered(text: &str, letter: char) -> Result<u32, String> {
    let number = text.strip_prefix(letter).and_then(|digits| digits.parse().ok());
    number.filter(|n| *n > 0).ok_or_else(|| format!("\"{text}\" is not of the form {letter}1"))
}
