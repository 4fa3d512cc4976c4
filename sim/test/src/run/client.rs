//! What all protocols share: requests, their results, and the state of a client.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde_json::Value;
use starling_guest::internal::Child;
use starling_harness::internal::{Demand, Stated, explain, is_out_of_rotation};
use starling_harness::{Client, Outcome};
use starling_world::process::{self, ProcessId};
use starling_world::system;

use super::wire::Wire;
use super::{assertions, command, errors, http, resp};
use crate::file::placeholders;
use crate::file::runner::Runner;
use crate::file::text::shown;
use crate::file::workload::{Protocol, Target, Workload};

/// An operation by its name in the file, with its fields.
pub(super) struct Request {
    pub(super) name: String,
    pub(super) fields: Vec<(&'static str, Value)>,
}

impl Request {
    pub(super) fn new(name: &str, key: String) -> Self {
        Self { name: name.to_owned(), fields: vec![("key", key.into())] }
    }

    pub(super) fn with(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        self.fields.push((name, value.into()));
        self
    }

    /// The text of a field. Empty if it has none of that name.
    pub(super) fn field(&self, name: &str) -> String {
        match self.fields.iter().find(|field| field.0 == name) {
            Some((_, Value::String(text))) => text.clone(),
            field => field.map(|(_, value)| value.to_string()).unwrap_or_default(),
        }
    }

    pub(super) fn fill(&self, template: &str) -> String {
        placeholders::fill(template, |name| Ok(self.field(name)))
            .expect("the file's templates were checked")
    }
}

/// The response to a request that has succeeded.
#[derive(Default)]
pub(super) struct Reply {
    pub(super) result: Value,
    pub(super) receipt: Value,
    /// Only the end of the connection ended it, as a crash would.
    pub(super) may_be_cut: bool,
}

/// Why a request has not succeeded.
pub(super) enum Miss {
    /// There was no connection to send it on.
    Unsent(String),
    Failed(String),
    Unknown(String),
}

impl Miss {
    pub(super) fn into_reason(self) -> String {
        let (Self::Unsent(why) | Self::Failed(why) | Self::Unknown(why)) = self;
        why
    }

    /// The same miss, as one of this `part` of an operation.
    pub(super) fn within(mut self, part: &str) -> Self {
        let (Self::Unsent(why) | Self::Failed(why) | Self::Unknown(why)) = &mut self;
        *why = format!("{part}: {why}");
        self
    }
}

impl From<std::io::Error> for Miss {
    fn from(error: std::io::Error) -> Self {
        Self::Unknown(error.to_string())
    }
}

/// What a client keeps between its operations.
#[derive(Default)]
struct State {
    wires: BTreeMap<&'static str, Wire>,
    child: Option<Child>,
    session: http::Session,
    /// That of the last response.
    receipt: Value,
    /// An operation of the plan, and how often it or those that follow it have missed.
    misses: (u32, usize),
}

thread_local! {
    static STATES: RefCell<BTreeMap<ProcessId, State>> = RefCell::default();
    /// The process of the only client, if that runs in a service. It also serves the probes and the
    /// last operations, which would otherwise meet its locks.
    static ONLY_PROCESS: RefCell<Option<Child>> = RefCell::default();
}

/// Closes the connections of the current client, and kills its process.
pub(super) fn disconnect() {
    drop(STATES.with_borrow_mut(|all| all.remove(&process::current())));
    drop(ONLY_PROCESS.take());
}

/// Sends `request`. `decode` gives the meaning of a result, or says what it should be.
pub(super) async fn perform<R>(
    workload: &'static Workload,
    client: &Client,
    request: Request,
    decode: impl FnOnce(&Value) -> Result<R, &'static str>,
) -> Outcome<R> {
    let mut state =
        STATES.with_borrow_mut(|all| all.remove(&process::current())).unwrap_or_default();
    let misses = if state.misses.0 == client.operation { state.misses.1 } else { 0 };
    // Last operations have ids in a row, so they meet each target. One that refuses is passed over.
    let first = client.target.unwrap_or(client.operation as usize + misses);
    let mut target = in_rotation(workload, first);
    let mut request = request.with("id", client.operation).with("client", client.number.0);
    if request.name == "ack" {
        request = request.with("receipt", state.receipt.take());
    }
    let mut reply = send(workload, &request, target, &mut state).await;
    // A load balancer tries the next replica too, if this one has left since it was picked.
    if matches!(reply, Err(Miss::Unsent(_))) && target.is_some_and(is_out) {
        target = in_rotation(workload, first);
        reply = send(workload, &request, target, &mut state).await;
    }
    let about = match target {
        Some(target) => format!("{} at {}", request.name, target.address),
        None => request.name,
    };
    let response = reply.and_then(|reply| {
        state.receipt = reply.receipt.clone();
        decode(&reply.result).map_err(|wanted| invalid(&about, &reply, wanted))
    });
    errors::check(workload, &about, response.as_ref().err());
    state.misses = (client.operation, misses + usize::from(response.is_err()));
    STATES.with_borrow_mut(|all| all.insert(process::current(), state));
    let (outcome, why) = match response {
        Ok(response) => return Outcome::Ok(response),
        Err(Miss::Unsent(why) | Miss::Failed(why)) => (Outcome::Failed, why),
        Err(Miss::Unknown(why)) => (Outcome::Unknown, why),
    };
    system::print("stderr", || format!("{about}: {}", why.lines().next().unwrap_or_default()));
    explain(format!("{about}: {why}"));
    outcome
}

/// The first target from this place on that gets requests now. If none does, the one there.
fn in_rotation(workload: &Workload, place: usize) -> Option<&Target> {
    let (before, after) = workload.targets.split_at(place.checked_rem(workload.targets.len())?);
    after.iter().chain(before).find(|target| !is_out(target)).or(after.first())
}

fn is_out(target: &Target) -> bool {
    target.balanced.is_some_and(is_out_of_rotation)
}

async fn send(
    workload: &'static Workload,
    request: &Request,
    target: Option<&'static Target>,
    state: &mut State,
) -> Result<Reply, Miss> {
    let (address, limit) = (target.map_or("", |target| &target.address), workload.timeout);
    match &workload.protocol {
        Protocol::Resp(resp) => resp::send(resp, request, address, limit, &mut state.wires).await,
        Protocol::Http(http) => {
            let target = target.expect("the file has a target for HTTP");
            http::send((workload, http), request, target, &mut state.session).await
        }
        Protocol::Command { runner: runner @ Runner::InService(..), may_exit }
            if workload.clients == Some(1) =>
        {
            let mut child = ONLY_PROCESS.take();
            let reply =
                command::send((runner, *may_exit), request, address, limit, &mut child).await;
            ONLY_PROCESS.set(child);
            reply
        }
        Protocol::Command { runner, may_exit } => {
            command::send((runner, *may_exit), request, address, limit, &mut state.child).await
        }
    }
}

/// A result that means nothing is a violation: a value may have been damaged.
fn invalid(about: &str, reply: &Reply, wanted: &str) -> Miss {
    let why = format!("the result must be {wanted}, and is {}", shown(&reply.result.to_string()));
    if reply.may_be_cut {
        system::count("exempt:valid-response:body-without-length");
    } else {
        let details = format!("{about}: {why}");
        assertions::state_once(Stated::new(
            "valid-response",
            Demand::NeverFalse,
            Some(false),
            details,
        ));
    }
    Miss::Unknown(why)
}
