//! Finds the faults that most likely have the same result, so that one can stand for all.
//!
//! A *stretch* is the part of a run between two steps that change anything, on any machine. It has
//! only reads, and statements of transactions that have not committed. Within one stretch:
//!
//! - each death of a machine leaves the same data, and has told the clients the same;
//! - each broken connection within one transaction ends in the same rollback;
//! - a timeout is a setting of the connection to a database, so it is the same for each read.
//!
//! The last fault of such a class is tried, since most locks are held by then and most reads can be
//! stale. But code handles the error of each read in its own way. So outside of transactions each
//! read keeps a reset, and in HTTP also its timeouts and statuses. A message that is cut short is
//! in no class, nor is a call on a disk.
//!
//! A race is tried at each gap between two steps of a machine. A response and the next message of
//! its receiver are the two ends of one gap.

use std::collections::{BTreeMap, BTreeSet};

use super::choices::{Choice, PASS_MS};
use crate::machine::Machine;
use crate::plan::FaultKind;
use crate::plan::rows::Fault;
use crate::report::steps::{Effect, Medium, Taken};

/// What the faults of one class have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Key<'a> {
    Death {
        machine: Machine,
        stretch: u64,
        is_in_start: bool,
        /// Of a power loss: what it can take, and what it keeps of that.
        loss: Option<([bool; 2], Option<u8>)>,
        /// A mock may do its work on a `GET`, so the deaths before the first one stand apart.
        follows_http: bool,
    },
    Connection {
        kind: &'static str,
        ends: BTreeSet<Machine>,
        stretch: u64,
        transaction: Option<u64>,
        /// The name of the request, if its code may handle the fault in a way of its own.
        request: Option<&'a str>,
    },
    Race {
        kind: &'static str,
        /// The client and the server of the request before the gap, its name and its number.
        request: (Machine, Machine, &'a str, u64),
    },
}

/// For each of `choices`, the place of the one that is tried for it. That may be its own.
pub(super) fn representatives(steps: &[Taken], choices: &[Choice]) -> Vec<usize> {
    let mut first_requests = BTreeMap::new();
    for (place, taken) in steps.iter().enumerate() {
        if taken.medium.is_http() && !taken.step.response {
            first_requests.entry((taken.step.machine, taken.position.stretch)).or_insert(place);
        }
    }
    let (is_brief, mut keys) = (is_work_brief(steps), Vec::new());
    for choice in choices {
        let (taken, kind) = (&steps[choice.place], choice.fault.what.kind());
        let first = first_requests.get(&(taken.step.machine, taken.position.stretch));
        let moment = (choice.place, choice.step.after_writes > 0);
        keys.push(if choice.step.to.is_none() || choice.step.cuts {
            None
        } else if kind == Fault::Crash || kind == Fault::PowerLoss {
            Some(death(choice, taken, first.is_some_and(|first| moment > (*first, false))))
        } else if kind == Fault::Overtaking || kind == Fault::DuplicateRequest {
            race(choice, taken).filter(|_| kind == Fault::DuplicateRequest || is_brief)
        } else {
            connection(choice, taken)
        });
    }
    let mut tried = BTreeMap::new();
    for (place, key) in keys.iter().enumerate() {
        match key {
            // The wait of a response is the shorter one, so no timeout ends its race.
            Some(key @ Key::Race { .. }) => drop(tried.entry(key).or_insert(place)),
            Some(key) => drop(tried.insert(key, place)),
            None => {}
        }
    }
    (0..choices.len()).map(|place| keys[place].as_ref().map_or(place, |key| tried[key])).collect()
}

/// True if another client can do all of its work while a response waits. Else that wait and the
/// longer one of the next request let it come to different places.
fn is_work_brief(steps: &[Taken]) -> bool {
    let is_of_client = |taken: &&Taken| matches!(taken.step.to, Some(Machine::Client(_)));
    let mut responses = steps.iter().filter(is_of_client).peekable();
    responses.peek().is_some() && responses.all(|one| one.times == 1 && 2 * one.plan_ms <= PASS_MS)
}

fn death<'a>(Choice { step, fault, .. }: &Choice, taken: &Taken, follows_http: bool) -> Key<'a> {
    let is_kill = fault.what.kind() == Fault::Crash;
    let has_passed = step.after_writes > 0 && taken.position.ends_stretch;
    // A database finishes a request although its client was killed. A web server may cancel it.
    let is_finished = is_kill
        && taken.has_response
        && taken.medium == Medium::Stream
        && taken.undecoded.is_none();
    let unsynced = [taken.has_unsynced_names, taken.has_unsynced_data];
    Key::Death {
        machine: step.machine,
        stretch: taken.position.stretch
            + u64::from(has_passed)
            + u64::from(has_passed && is_finished),
        is_in_start: taken.is_in_start,
        loss: (!is_kill).then_some((unsynced, step.keeps.map(|keeps| keeps as u8))),
        follows_http: follows_http && !has_passed,
    }
}

fn connection<'a>(Choice { step, fault, .. }: &Choice, taken: &'a Taken) -> Option<Key<'a>> {
    let (kind, position) = (fault.what.kind(), taken.position);
    let is_error = [Fault::ConnectionReset, Fault::HttpError].contains(&kind);
    // A reset behind a message without a response comes some time later, at any step.
    if position.effect.is_change() || step.after_writes > 0 || is_error && taken.medium.is_http() {
        return None;
    }
    let is_own = position.effect == Effect::Read && (is_error || taken.medium.is_http());
    Some(Key::Connection {
        kind: kind.name(),
        ends: [step.machine, step.to?].into(),
        stretch: position.stretch,
        transaction: position.transaction,
        request: is_own.then_some(&taken.step.name),
    })
}

fn race<'a>(Choice { fault, .. }: &Choice, taken: &'a Taken) -> Option<Key<'a>> {
    let step = &taken.step;
    let request = if step.response {
        (step.to?, step.machine, &*step.name, step.count)
    } else {
        let before = taken.previous.as_ref().filter(|before| !before.response)?;
        (before.machine, before.to?, &*before.name, before.count)
    };
    // A copy of a request is another fault at that request itself, and behind its response.
    let is_at_own = matches!(fault.what, FaultKind::DuplicateRequest { .. })
        && taken.repeat.as_ref().is_some_and(|repeat| repeat.is_own);
    (!is_at_own).then_some(Key::Race { kind: fault.what.kind().name(), request })
}
