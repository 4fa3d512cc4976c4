//! A fault with a step begins exactly at one message, or at one call on a disk.
//!
//! A fault of connections then hits only the connection of that message.

use serde::{Deserialize, Serialize};

use super::fault::signal_name;
use super::rows::Fault;
use super::{At, FaultKind, Stage, is_default};
use crate::machine::Machine;
use crate::output::plain;

/// The step at which a fault begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct Step {
    pub(crate) machine: Machine,
    /// The receiver. `None`: it is a call on the disk.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) to: Option<Machine>,
    /// Such as `GET /orders/*`, `COMMIT` or `syncs /data/log`.
    pub(crate) name: String,
    /// It is the response to a request with that name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) response: bool,
    /// From 1, among the steps with the same fields above.
    pub(crate) count: u64,
    /// So many writes of the message come before the fault.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) after_writes: u32,
    /// The message has more writes than those, and the fault cuts it short.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) cuts: bool,
    /// What a power loss leaves of the unsynced changes. `None`: a random part.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) keeps: Option<Keeps>,
    /// With `failing_writes`: this call fails without any effect, and no other does.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) fails: bool,
    /// What reports call it, in place of its name.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) text: Option<String>,
    /// What they call the command under test, if that takes this step.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) task: Option<String>,
}

/// The names of the steps right after a command has ended, and after it has replied.
const ENDS: &str = "ends";
const REPLIES: &str = "replies";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Keeps {
    Nothing,
    Names,
}

/// The faults of a disk and of its programs, by what a program may promise about them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Class {
    /// SIGKILL, SIGINT or SIGTERM.
    Kill,
    /// A call fails.
    Error,
    /// The power fails.
    PowerLoss,
}

impl Class {
    /// That of `what`.
    pub fn of(what: &FaultKind) -> Self {
        if what.kind() == Fault::PowerLoss {
            Self::PowerLoss
        } else if [Fault::Crash, Fault::Signal].contains(&what.kind()) {
            Self::Kill
        } else {
            Self::Error
        }
    }
}

/// The kinds that hit only the message of their step.
pub(crate) const OF_MESSAGES: [Fault; 5] = [
    Fault::ConnectionReset,
    Fault::IdleDrop,
    Fault::StalledConnection,
    Fault::LossyDatagrams,
    Fault::HttpError,
];

/// The kinds that hit single requests, even without a step.
#[cfg(madsim)]
pub(crate) const OF_REQUESTS: [Fault; 3] =
    [Fault::HttpError, Fault::DuplicateRequest, Fault::Overtaking];

/// What a run knows of a step beyond its plan.
#[derive(Clone, Copy, Default)]
pub(crate) struct Surroundings<'a> {
    /// The step that its machine took before.
    pub(crate) previous: Option<&'a Step>,
    /// The name of the repeatable request under way.
    pub(crate) repeatable: Option<&'a str>,
    /// The step is a call of gRPC, or its response.
    pub(crate) is_grpc: bool,
}

impl Step {
    /// True if both are the same moment of a run.
    #[cfg(madsim)]
    pub(crate) fn is_at(&self, other: &Self) -> bool {
        let place = |one: &Self| (one.machine, one.to, one.response, one.count, one.after_writes);
        place(self) == place(other) && self.name == other.name
    }

    /// Checks that the fault `what` can begin here.
    ///
    /// # Errors
    /// The rest of a sentence that begins with the fault.
    pub fn check(&self, at: &At, what: &FaultKind, stage: &Stage) -> Result<(), String> {
        let is_missing = |machine: &Machine| match machine {
            Machine::Node(node) => node.index() >= stage.nodes.len(),
            Machine::Client(client) => client.index() >= stage.clients,
        };
        let is_own_power_loss = what.kind() == Fault::PowerLoss
            && what.nodes().into_iter().any(|node| self.machine == node.into());
        let needs_message =
            OF_MESSAGES.contains(&what.kind()) || self.response || self.after_writes > 0;
        if let Some(machine) = self.to.into_iter().chain([self.machine]).find(is_missing) {
            Err(format!("has a `step` with {machine}, but there is no such machine"))
        } else if self.count == 0 {
            Err("waits for the step 0: the first is 1".to_owned())
        } else if *at != At::Ms(0) {
            Err("has a `step`, which counts from the start: set `at` to {\"ms\": 0}".to_owned())
        } else if self.to.is_none() && needs_message {
            Err("needs a message: give its `step` a `to`".to_owned())
        } else if self.cuts && self.after_writes == 0 {
            Err("`cuts` its message, which needs `after_writes`".to_owned())
        } else if self.keeps.is_some() && !is_own_power_loss {
            Err(format!("has `keeps`, which needs a `power_loss` of {}", self.machine))
        } else if self.fails && (what.kind() != Fault::FailingWrites || self.to.is_some()) {
            Err("has `fails`, which needs `failing_writes` and a call on a disk".to_owned())
        } else {
            Ok(())
        }
    }

    /// The fault `what` at this step, in one sentence.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other kinds have their usual words")]
    pub(crate) fn words(
        &self,
        what: &FaultKind,
        stage: &Stage,
        around: Surroundings<'_>,
    ) -> String {
        let who = called(self.machine, stage);
        if let Some(sentence) = self.words_of_call(what, &who, around.previous) {
            return sentence;
        }
        let peer = self.to.map(|to| called(to, stage)).unwrap_or_default();
        let (client, server) = if self.response { (&peer, &who) } else { (&who, &peer) };
        let (name, message) = (self.quoted(), format!("{} from {who} to {peer}", self.phrase()));
        let when = match around.previous.filter(|previous| !previous.response) {
            _ if self.cuts => {
                format!("in the middle of {}, after write {}", self.phrase(), self.after_writes)
            }
            _ if self.after_writes > 0 || self.result().is_some() => {
                format!("right after {}", self.phrase())
            }
            Some(previous) => format!("after {}, before {}", previous.phrase(), self.phrase()),
            None => format!("before {}", self.phrase()),
        };
        let is_own = what.nodes().into_iter().map(Machine::Node).eq([self.machine]);
        let request = around.repeatable.map_or("a request".to_owned(), |name| format!("`{name}`"));
        match what {
            FaultKind::Crash { .. } if is_own => format!("{who} dies {when}"),
            FaultKind::PowerLoss { .. } if is_own => {
                let lost = match self.keeps {
                    Some(Keeps::Nothing) => " and all unsynced changes",
                    Some(Keeps::Names) => " and the unsynced data of its files",
                    None => "",
                };
                format!("{who} loses its power{lost} {when}")
            }
            FaultKind::ConnectionReset { .. }
                if !self.cuts && (self.response || self.after_writes > 0) =>
            {
                format!(
                    "the connection from {client} to {server} is reset after {name} took effect"
                )
            }
            FaultKind::ConnectionReset { .. } => {
                format!("the connection from {client} to {server} is reset {when}")
            }
            FaultKind::IdleDrop { .. } => format!("{message} is lost, and silence follows"),
            FaultKind::LossyDatagrams { .. } => format!("{message} is lost"),
            FaultKind::StalledConnection { .. } => format!("{message} comes late"),
            FaultKind::HttpError { status, .. } => {
                let effect = if self.response { "after its effect" } else { "without effect" };
                let status = status_name(*status, around.is_grpc);
                format!("{client} gets {status} from {server} for {name}, {effect}")
            }
            FaultKind::DuplicateRequest { at_once: false, .. } => format!("{name} is sent twice"),
            FaultKind::DuplicateRequest { node, .. }
                if self.to == Some((*node).into()) && !self.response =>
            {
                format!("{name} is sent twice at once")
            }
            FaultKind::DuplicateRequest { .. } => {
                format!("{request} is sent again while {who} waits {when}")
            }
            FaultKind::Overtaking { .. } => format!("another client runs while {who} waits {when}"),
            _ => {
                format!("{}, when {who} is {when}", what.words(&|node| stage.machine_name(node.0)))
            }
        }
    }

    /// The sentence for an error or a signal at a call, and for the death of a task.
    #[expect(clippy::wildcard_enum_match_arm, reason = "other kinds have the words of any step")]
    fn words_of_call(
        &self,
        what: &FaultKind,
        who: &str,
        previous: Option<&Self>,
    ) -> Option<String> {
        if self.to.is_some() || what.nodes().into_iter().map(Machine::Node).ne([self.machine]) {
            return None;
        }
        let task = self.task.as_ref().map(|name| plain(name.as_bytes()));
        let (who, call) = (task.as_deref().unwrap_or(who), self.call());
        let when = |subject: &str| match (self.result(), previous) {
            (Some(result), _) => format!("right after {subject} {result}"),
            (None, Some(last)) if last.to.is_none() => format!("after {subject} {}", last.call()),
            (None, _) => format!("before {subject} {call}"),
        };
        Some(match what {
            FaultKind::Crash { .. } if task.is_some() => format!("{who} is killed {}", when("it")),
            FaultKind::PowerLoss { .. } if task.is_some() => {
                let lost = match self.keeps {
                    Some(Keeps::Nothing) => "all unsynced changes",
                    Some(Keeps::Names) => "the unsynced data",
                    None => "some unsynced changes",
                };
                format!("a power loss takes {lost} {}", when(who))
            }
            FaultKind::DiskFull { room_bytes: 0, .. } => {
                format!("the disk is full when {who} {call}")
            }
            FaultKind::DiskFull { .. } => {
                format!("the disk fills up and cuts a write short when {who} {call}")
            }
            FaultKind::FailingWrites { .. } if !self.fails => return None,
            FaultKind::FailingWrites { .. } | FaultKind::FailingFsync { .. } => {
                format!("{who} gets an I/O error when it {call}")
            }
            FaultKind::Signal { number, .. } => {
                format!("{who} gets {} while it {call}", signal_name(*number))
            }
            _ => return None,
        })
    }

    /// Such as "renames a to b".
    fn call(&self) -> String {
        plain(self.text.as_ref().unwrap_or(&self.name).as_bytes())
    }

    /// What a command has just done, if this is the step right after that.
    fn result(&self) -> Option<&'static str> {
        match self.name.as_str() {
            ENDS if self.to.is_none() => Some("has ended"),
            REPLIES if self.to.is_none() => Some("has replied"),
            _ => None,
        }
    }

    /// What stands behind "before" or "after".
    pub(crate) fn phrase(&self) -> String {
        match (self.to, self.result()) {
            (None, Some(result)) => format!("its command {result}"),
            (None, None) => format!("it {}", self.call()),
            (Some(_), _) if self.response => format!("the response to {}", self.quoted()),
            (Some(_), _) => self.quoted(),
        }
    }

    fn quoted(&self) -> String {
        const CHARS_MAX: usize = 48;
        let name = plain(self.name.as_bytes());
        format!("`{}`", crate::text::shorten(&name, CHARS_MAX))
    }
}

/// The code and the name of the status of gRPC that stands for an HTTP error.
pub const fn grpc_status(http_status: u32) -> (u8, &'static str) {
    match http_status {
        429 => (8, "RESOURCE_EXHAUSTED"),
        504 => (4, "DEADLINE_EXCEEDED"),
        500 => (13, "INTERNAL"),
        _ => (14, "UNAVAILABLE"),
    }
}

/// What a client calls an HTTP error.
pub(crate) fn status_name(status: u32, is_grpc: bool) -> String {
    if is_grpc { grpc_status(status).1.to_owned() } else { status.to_string() }
}

/// The name of a machine. The only one of its role has the name of the role.
pub(crate) fn called(machine: Machine, stage: &Stage) -> String {
    let Machine::Node(node) = machine else { return "the client".to_owned() };
    let name = stage.machine_name(node.0);
    let is_alone = |role: &&str| stage.nodes.iter().all(|other| other.name != format!("{role}-2"));
    name.strip_suffix("-1").filter(is_alone).unwrap_or(&name).to_owned()
}
