//! What a script can name: a fault to inject, and a step to wait for.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::plan::FaultKind;
use crate::plan::rows::Fault;

/// A fault for [`Control::inject`](crate::Control::inject). It is made by [`Fault::on`], or from a
/// [`FaultKind`] that has all its values.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[must_use]
pub struct NamedFault {
    pub(crate) choice: Choice,
    pub(crate) length: Option<Duration>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Choice {
    /// The name of a kind, and that of some nodes.
    Drawn(String, String),
    Exact(FaultKind),
}

/// A fault that a script has asked for. [`Control::end`](crate::Control::end) takes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Injected(pub(crate) u64);

/// The next step of some kind. Machines have the names that a [`Control`](crate::Control) takes.
///
/// `explore -v` lists the names of messages and of calls on disks. Their first words are enough,
/// and an empty name fits all.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[must_use]
pub struct When {
    pub(crate) machines: String,
    pub(crate) name: String,
    pub(crate) doing: Doing,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Doing {
    /// With the receivers.
    Message(String),
    Response(String),
    Disk,
    Event,
}

impl Fault {
    /// This kind on `nodes`. The seed chooses its values, and among the machines of a role.
    pub fn on(self, nodes: &str) -> NamedFault {
        NamedFault { choice: Choice::Drawn(self.name().to_owned(), nodes.to_owned()), length: None }
    }
}

impl NamedFault {
    /// Lets it end by itself after `time`.
    pub fn lasting(self, time: Duration) -> Self {
        Self { length: Some(time), ..self }
    }
}

impl From<FaultKind> for NamedFault {
    fn from(kind: FaultKind) -> Self {
        Self { choice: Choice::Exact(kind), length: None }
    }
}

impl When {
    /// `from` is about to send `to` a message with this name, such as `POST /orders`.
    pub fn message(from: &str, to: &str, name: &str) -> Self {
        Self::new(from, name, Doing::Message(to.to_owned()))
    }

    /// `from` is about to send `to` the response to a message with this name.
    pub fn response(from: &str, to: &str, name: &str) -> Self {
        Self::new(from, name, Doing::Response(to.to_owned()))
    }

    /// One of `nodes` is about to make a call on its disk, such as `syncs /data/log`.
    pub fn disk(nodes: &str, call: &str) -> Self {
        Self::new(nodes, call, Doing::Disk)
    }

    /// One of `machines` has just noted the event with this name, which `replay -vv` shows.
    pub fn event(machines: &str, name: &str) -> Self {
        Self::new(machines, name, Doing::Event)
    }

    fn new(machines: &str, name: &str, doing: Doing) -> Self {
        Self { machines: machines.to_owned(), name: name.to_owned(), doing }
    }

    /// The name of the receivers, if it is a message.
    pub(crate) fn receivers(&self) -> Option<&str> {
        match &self.doing {
            Doing::Message(to) | Doing::Response(to) => Some(to),
            Doing::Disk | Doing::Event => None,
        }
    }
}

impl fmt::Display for When {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { machines, name, doing } = self;
        match doing {
            Doing::Message(to) => write!(f, "{machines} sends `{name}` to {to}"),
            Doing::Response(to) => write!(f, "{machines} responds to `{name}` from {to}"),
            Doing::Disk => write!(f, "{machines} {name}"),
            Doing::Event => write!(f, "{machines} notes `{name}`"),
        }
    }
}
