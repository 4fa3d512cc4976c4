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
//! read keeps a reset, and in HTTP also its timeouts and statuses. No race is in any class, nor is a
//! message that is cut short, nor a call on a disk.

use std::collections::{BTreeMap, BTreeSet};

use super::choices::Choice;
use crate::machine::Machine;
use crate::plan::FaultKind;
use crate::plan::rows::Fault;
use crate::report::steps::{Effect, Medium, Taken};

/// What the faults of one class have in common.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key<'a> {
    kind: &'static str,
    stretch: u64,
    is_in_start: bool,
    subject: Subject<'a>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Subject<'a> {
    Death {
        machine: Machine,
        /// What a power loss can take, and what it keeps of that.
        unsynced: [bool; 2],
        keeps: Option<u8>,
        /// A mock may do its work on a `GET`, so the deaths before the first one stand apart.
        follows_http: bool,
    },
    Connection {
        ends: BTreeSet<Machine>,
        transaction: Option<u64>,
        /// The name of the request, if its code may handle the fault in a way of its own.
        request: Option<&'a str>,
        /// A client is asked to wait after this status, and not after the others.
        is_rate_limit: bool,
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
    let (mut last, mut keys) = (BTreeMap::new(), Vec::new());
    for choice in choices {
        let taken = &steps[choice.place];
        let moment = (choice.place, choice.step.after_writes > 0);
        let first = first_requests.get(&(taken.step.machine, taken.position.stretch));
        keys.push(key(choice, taken, first.is_some_and(|first| moment > (*first, false))));
    }
    for (place, key) in keys.iter().enumerate() {
        last.extend(key.as_ref().map(|key| (key, place)));
    }
    (0..choices.len()).map(|place| keys[place].as_ref().map_or(place, |key| last[key])).collect()
}

/// `None`: the fault stands only for itself.
fn key<'a>(choice: &Choice, taken: &'a Taken, follows_http: bool) -> Option<Key<'a>> {
    let (Choice { step, fault, .. }, position) = (choice, taken.position);
    let (kind, to) = (fault.what.kind(), step.to.filter(|_| !step.cuts)?);
    let mut stretch = position.stretch;
    let subject = if [Fault::Crash, Fault::PowerLoss].contains(&kind) {
        let has_passed = step.after_writes > 0 && position.ends_stretch;
        // A database finishes a request although its client has died. A web server may cancel it.
        let is_finished = taken.has_response && taken.medium == Medium::Stream;
        stretch += match has_passed {
            true if is_finished && taken.undecoded.is_none() && kind == Fault::Crash => 2,
            true => 1,
            false => 0,
        };
        let is_power_loss = kind == Fault::PowerLoss;
        Subject::Death {
            machine: step.machine,
            unsynced: [taken.has_unsynced_names, taken.has_unsynced_data]
                .map(|has| has && is_power_loss),
            keeps: step.keeps.map(|keeps| keeps as u8),
            follows_http: follows_http && !has_passed,
        }
    } else if position.effect.is_change()
        || [Fault::Overtaking, Fault::DuplicateRequest].contains(&kind)
    {
        return None;
    } else {
        let is_own = taken.medium.is_http() || kind == Fault::ConnectionReset;
        Subject::Connection {
            ends: [step.machine, to].into(),
            transaction: position.transaction,
            request: (is_own && position.effect == Effect::Read).then_some(&taken.step.name),
            is_rate_limit: matches!(fault.what, FaultKind::HttpError { status: 429, .. }),
        }
    };
    Some(Key { kind: kind.name(), stretch, is_in_start: taken.is_in_start, subject })
}
