//! `linearizability`: the requests for a key of a linearizable bucket have one order.
//!
//! **Violation:** no order of the requests explains their responses. An ETag must rise with each
//! write. A request that got 412 or "nothing written" has no effect, and one without a response
//! has at most one. Expiry is a delete that may come from the value's time on.
//! [`register_expiry`](register_expiry) checks that it has come soon after.
//!
//! **Cases:** the requests with a response. A listing is a read of each key.
//!
//! The exemptions for lost data end with the key's first acked PUT after its last loss, unless a
//! clock had a fault or imports put ETags ahead of the clocks.
//!
//! Exemption `majority-lost`: A majority of the key's replicas have lost data at once. One on a
//! replaced directory counts until all its partitions vote. With ring changes any node counts,
//! recovered or not.
//!
//! Exemption `silent-loss`: One of the key's replicas has lost data and cannot know. That includes
//! a disk image that serves while faults hide each node that saw a later process or a longer log
//! of it.
//!
//! Exemption `too-many-orders`: The search for an order reached its bound. This is a limit of the
//! oracle.

pub(super) mod etag_floor;
pub(super) mod register_expiry;
pub(super) mod register_progress;
pub(super) mod registers;

use std::collections::BTreeSet;

use starling_harness::{Call, Check as _, Model, Outcome, linearizable};

use super::agreement::young_image::witnessed_start;
use super::knowledge::old_image::is_unrecognized;
use super::story::seconds;
use super::{Check, Invariant, Ledger, Violation};
use crate::evidence::Evidence;
use crate::evidence::registers::{Asked, Got, If, RegisterStep, Request, Version};
use crate::evidence::{Effect, Noted, Target};
use crate::machine::{Machine, NodeNo};
use register_expiry::Lifetimes;

/// One order of a key's requests explains all their responses.
const LINEARIZABILITY: Check = Check::safety(Invariant::Linearizability, "linearizability");

/// How far clocks without a fault may be apart.
pub(super) const SKEW_NS: u64 = 100_000_000;
/// The requests before the one that fits nowhere that a violation shows.
const STORY_MAX: usize = 12;

/// One key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Register {
    value: Option<Version>,
    /// The highest ETag so far.
    highest: u64,
}

#[derive(Debug, PartialEq)]
enum Op {
    Read,
    /// The ETag is 0 if no client has seen it.
    Write(If, Option<Version>),
}

#[derive(Debug, PartialEq)]
enum Response {
    Value(Option<Version>),
    Written,
    Unmet,
    /// No request gets this.
    EtagFell,
}

impl Model for Register {
    type Op = Op;
    type Response = Response;

    fn apply(&mut self, op: &Op) -> Response {
        let Op::Write(condition, new) = *op else { return Response::Value(self.value) };
        let holds = match condition {
            If::Always => true,
            If::Absent => self.value.is_none(),
            If::Is(etag) => self.value.is_some_and(|value| value.etag == etag),
        };
        let etag = new.map_or(0, |new| new.etag);
        if !holds {
            return Response::Unmet;
        } else if (1..=self.highest).contains(&etag) {
            return Response::EtagFell;
        }
        *self = Self { value: new, highest: self.highest.max(etag) };
        Response::Written
    }
}

pub(super) fn check(evidence: &Evidence, found: &mut Ledger) {
    let all = &evidence.registers.requests;
    let lifetimes = Lifetimes::new(evidence);
    for key in 0..all.iter().map(|request| request.key + 1).max().unwrap_or(0) {
        let mut requests: Vec<&Request> = all.iter().filter(|request| request.key == key).collect();
        requests.sort_by_key(|request| request.start_ns);
        let (until_ns, reason) = promise_ends(evidence, key).unwrap_or((u64::MAX, ""));
        let restart =
            first_put_after_loss(evidence, key, &requests).filter(|_| until_ns < u64::MAX);
        let restart =
            restart.filter(|_| !lifetimes.has_clock_fault() && !evidence.registers.has_etags_ahead);
        let restart_ns = restart.map_or(u64::MAX, |place| requests[place].end_ns);
        let is_exempt = |one: &&&Request| {
            one.end_ns >= until_ns && one.start_ns <= restart_ns && response(one.got).is_some()
        };
        let exempt = requests.iter().filter(is_exempt).count() - usize::from(restart.is_some());
        found.count_many(LINEARIZABILITY, Some(reason), exempt as u64);
        let calls = |until_ns| calls(&requests, until_ns, &lifetimes);
        check_calls(&calls(until_ns), &requests, found);
        if let Some(place) = restart {
            check_calls(&calls_from(calls(u64::MAX), place, &requests), &requests, found);
        }
        lifetimes.check(&requests, until_ns, found);
    }
}

fn check_calls(calls: &[Call<Op, Response>], requests: &[&Request], found: &mut Ledger) {
    let checked = linearizable(Register::default()).check(calls);
    found.count_many(LINEARIZABILITY, None, checked.cases);
    for (reason, cases) in checked.exempt {
        found.count_many(LINEARIZABILITY, Some(reason), cases);
    }
    if let Some(violation) = checked.violation {
        let last = violation.calls.first().map_or(0, |place| calls[*place].id as usize);
        report(found, LINEARIZABILITY, requests, last, &violation.text);
    }
}

/// The place of the first acked PUT that began after the last loss of `key`.
fn first_put_after_loss(evidence: &Evidence, key: usize, requests: &[&Request]) -> Option<usize> {
    let last_ns = losses(evidence, key).last()?.at_ns;
    requests.iter().position(|request| {
        matches!((request.asked, request.got), (Asked::Put(..), Got::Written(Some(_))))
            && request.start_ns > last_ns.saturating_add(SKEW_NS)
    })
}

/// The history that begins with the PUT at `place`, whatever it replaced. Writes beside it and
/// earlier ones without a response may follow it.
fn calls_from(
    all: Vec<Call<Op, Response>>,
    place: usize,
    requests: &[&Request],
) -> Vec<Call<Op, Response>> {
    let Request { start_ns, end_ns, .. } = *requests[place];
    let keep = |mut call: Call<Op, Response>| {
        let request = requests[call.id as usize];
        if request.start_ns > end_ns {
            return Some(call);
        }
        let Op::Write(condition, new) = &mut call.op else { return None };
        if call.id as usize == place {
            if new.is_some() {
                *condition = If::Always;
            }
            return Some(call);
        }
        let is_over = request.end_ns < start_ns && response(request.got).is_some();
        if is_over || request.got == Got::Unmet {
            return None;
        }
        Some(Call { outcome: Outcome::Unknown, ..call })
    };
    all.into_iter().filter_map(keep).collect()
}

/// The time from which on `key` may have lost a chosen value, and the name of that exemption.
pub(super) fn promise_ends(evidence: &Evidence, key: usize) -> Option<(u64, &'static str)> {
    let losses = losses(evidence, key);
    let silent = losses.iter().find(|loss| loss.is_silent).map(|loss| (loss.at_ns, "silent-loss"));
    let majority = losses.iter().map(|loss| loss.at_ns).find(|at_ns| {
        let open = losses.iter().filter(|loss| (loss.at_ns..=loss.until_ns).contains(at_ns));
        open.map(|loss| loss.node).collect::<BTreeSet<_>>().len() >= evidence.registers.majority()
    });
    silent.into_iter().chain(majority.map(|at_ns| (at_ns, "majority-lost"))).min()
}

/// A node has lost data.
pub(super) struct Loss {
    pub(super) at_ns: u64,
    /// When it has certainly recovered.
    until_ns: u64,
    node: NodeNo,
    /// True if the node may not know.
    is_silent: bool,
}

/// When `node` had all votes again, after it noticed that its directory was replaced at `at_ns`.
fn recovered_ns(evidence: &Evidence, node: NodeNo, at_ns: u64) -> Option<u64> {
    let notes = evidence.notes.iter();
    let mut later = notes.filter(|note| note.node == node && note.at_ns >= at_ns);
    later.find(|note| note.what == Noted::Register(RegisterStep::VotesLost))?;
    let stored = Noted::Register(RegisterStep::VotesStored { missing: 0 });
    later.find(|note| note.what == stored).map(|note| note.at_ns)
}

/// The losses of the nodes that may hold `key`, in order.
pub(super) fn losses(evidence: &Evidence, key: usize) -> Vec<Loss> {
    let registers = &evidence.registers;
    let injected =
        evidence.disturbances.iter().filter_map(|d| {
            let (Target::Machine(Machine::Node(node)), what) = (d.fault.at, d.fault.what) else {
                return None;
            };
            let at_ns = if what == Effect::Damaged { d.start_ns } else { d.end_ns };
            // Damage may stay unnoticed, and a replica may move to another node before it recovers.
            let may_end = what == Effect::RolledBack && !registers.homes.is_empty();
            let until_ns = may_end.then(|| recovered_ns(evidence, node, at_ns)).flatten();
            let until_ns = until_ns.unwrap_or(u64::MAX);
            let is_silent = what == Effect::SilentLoss
                && witnessed_start(evidence, node, d).is_none()
                || what == Effect::RolledBack && is_unrecognized(evidence, node, d);
            matches!(what, Effect::Damaged | Effect::RolledBack | Effect::SilentLoss)
                .then_some(Loss { at_ns, until_ns, node, is_silent })
        });
    let removed = registers.removed.iter();
    let removed =
        removed.map(|&(node, at_ns)| Loss { at_ns, until_ns: u64::MAX, node, is_silent: false });
    let mut losses: Vec<_> = injected.chain(removed).collect();
    losses.retain(|loss| registers.homes.get(key).is_none_or(|homes| homes.contains(&loss.node)));
    losses.sort_by_key(|loss| loss.at_ns);
    losses
}

fn response(got: Got) -> Option<Response> {
    match got {
        Got::Value(value) => Some(Response::Value(value)),
        Got::Written(_) => Some(Response::Written),
        Got::Unmet => Some(Response::Unmet),
        Got::Failed(_) | Got::Unknown(_) => None,
    }
}

/// What `request` leaves if it takes effect. Without a response, its ETag is the first that any
/// client has seen with its value: a later one comes from a renewal of that.
pub(super) fn written(request: &Request, requests: &[&Request]) -> Option<Version> {
    let (value, after) = match request.asked {
        Asked::Put(_, value) => (value, 0),
        Asked::Renew(version) => (version.value, version.etag),
        Asked::Read | Asked::Delete(_) => return None,
    };
    let seen = requests.iter().filter_map(|other| match other.got {
        Got::Value(seen) => seen.filter(|seen| seen.value == value && seen.etag > after),
        Got::Written(_) | Got::Unmet | Got::Failed(_) | Got::Unknown(_) => None,
    });
    let etag = match request.got {
        Got::Written(etag) => etag,
        Got::Unknown(_) => seen.map(|seen| seen.etag).min(),
        Got::Value(_) | Got::Unmet | Got::Failed(_) => None,
    };
    Some(Version { value, etag: etag.unwrap_or(0) })
}

/// The history of a key. Responses from `until_ns` on count as lost. Ids are places in `requests`.
fn calls(
    requests: &[&Request],
    until_ns: u64,
    lifetimes: &Lifetimes<'_>,
) -> Vec<Call<Op, Response>> {
    let mut calls = Vec::new();
    for (id, request) in (0..).zip(requests).filter(|(_, request)| request.start_ns < until_ns) {
        let new = written(request, requests);
        let op = match request.asked {
            Asked::Read => Op::Read,
            Asked::Put(condition, _) | Asked::Delete(condition) => Op::Write(condition, new),
            Asked::Renew(version) => Op::Write(If::Is(version.etag), new),
        };
        let outcome = match response(request.got).filter(|_| request.end_ns < until_ns) {
            Some(response) => Outcome::Ok(response),
            None if op == Op::Read || matches!(request.got, Got::Failed(_) | Got::Unmet) => {
                continue;
            }
            None => Outcome::Unknown,
        };
        let Request { client, start_ns: from_ns, end_ns: to_ns, .. } = **request;
        calls.push(Call { id, client, op, outcome, from_ns, to_ns });
        if let (Some(new), Some(ttl_ns), false) = (new, request.ttl_ns, request.got == Got::Unmet) {
            let from_ns = lifetimes.earliest_end_ns(request, ttl_ns);
            let (op, outcome) = (Op::Write(If::Is(new.etag), None), Outcome::Unknown);
            calls.push(Call { id, client, op, outcome, from_ns, to_ns: from_ns });
        }
    }
    calls.sort_by_key(|call| call.from_ns);
    calls
}

/// Reports a violation that ends with the request at the place `last`.
pub(super) fn report(
    found: &mut Ledger,
    check: Check,
    requests: &[&Request],
    last: usize,
    text: &str,
) {
    let line = |(place, request): (usize, &&Request)| {
        let Request { client, node, asked, got, start_ns, end_ns, .. } = **request;
        let (from, took) = (seconds(start_ns), seconds(end_ns - start_ns));
        format!("#{place} {from} +{took} {client} -> {node}  {asked:?}  =>  {got:?}")
    };
    let end_ns = requests[last].end_ns;
    let lines = requests.iter().enumerate().skip(last.saturating_sub(STORY_MAX));
    let story = lines.take_while(|(_, request)| request.start_ns <= end_ns).map(line).collect();
    let explanation = format!("register {}: {text}.", requests[last].key);
    found.report(Violation { story, at_ns: Some(end_ns), ..Violation::new(check, explanation) });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::{Disturbance, Note};
    use crate::machine::ClientNo;

    const SECOND: u64 = 1_000_000_000;

    /// Requests that follow each other, a second apart.
    fn evidence(steps: &[(Asked, Got)]) -> Evidence {
        let request = |(at, (asked, got)): (u64, &(Asked, Got))| Request {
            client: ClientNo(1),
            node: NodeNo(1),
            key: 0,
            asked: *asked,
            ttl_ns: None,
            is_long: false,
            got: *got,
            start_ns: at * SECOND,
            end_ns: at * SECOND + 1,
        };
        let mut evidence = Evidence::default();
        evidence.registers.requests = (1..).zip(steps).map(request).collect();
        evidence.registers.homes = vec![NodeNo::first(3).collect()];
        evidence.registers.replicas = 3;
        evidence
    }

    fn passes(evidence: &Evidence) -> bool {
        let mut found = Ledger::default();
        check(evidence, &mut found);
        found.violations.is_empty()
    }

    fn put(condition: If, value: u64, etag: u64) -> (Asked, Got) {
        (Asked::Put(condition, value), Got::Written(Some(etag)))
    }

    fn read(value: u64, etag: u64) -> (Asked, Got) {
        (Asked::Read, Got::Value(Some(Version { value, etag })))
    }

    const MISSING: (Asked, Got) = (Asked::Read, Got::Value(None));

    #[test]
    fn only_histories_with_one_order_pass() {
        let (first, delete) =
            (put(If::Absent, 1, 10), (Asked::Delete(If::Always), Got::Written(None)));
        let second = |got| (Asked::Put(If::Is(10), 2), got);
        for (steps, expected) in [
            (&[first, put(If::Is(10), 2, 11), read(2, 11)][..], true),
            (&[first, put(If::Absent, 2, 11)], false),
            (&[first, second(Got::Unknown(503)), read(1, 10), read(2, 11)], true),
            (&[first, second(Got::Unknown(503)), read(2, 11), read(1, 10)], false),
            (&[first, second(Got::Unknown(503)), read(2, 11), read(2, 12)], false),
            (&[first, second(Got::Failed(503)), read(2, 11)], false),
            (&[first, second(Got::Unmet)], false),
            (&[first, delete, put(If::Absent, 2, 11)], true),
            (&[first, delete, put(If::Absent, 2, 10)], false),
        ] {
            assert_eq!(passes(&evidence(steps)), expected, "{steps:?}");
        }
    }

    #[test]
    fn a_value_expires_at_its_time_and_stays_expired() {
        let (first, shown) = (put(If::Always, 1, 10), read(1, 10));
        for (steps, has_clock_fault, expected) in [
            (&[first, shown, MISSING][..], false, true),
            (&[first, MISSING], false, false),
            (&[first, shown, shown, shown], false, false),
            (&[first, MISSING], true, true),
            (&[first, MISSING, shown], true, false),
        ] {
            let mut evidence = evidence(steps);
            evidence.registers.requests[0].ttl_ns = Some(2 * SECOND);
            let fault =
                Disturbance { fault: Effect::ClockWrong.on(NodeNo(2)), start_ns: 0, end_ns: 1 };
            evidence.disturbances.extend(has_clock_fault.then_some(fault));
            assert_eq!(passes(&evidence), expected, "{steps:?}");
        }
    }

    #[test]
    fn only_a_silent_loss_or_a_lost_majority_exempts_a_lost_write() {
        let (known, silent) = (Effect::RolledBack, Effect::SilentLoss);
        for (faults, expected) in [
            (&[(known, 1, 2)][..], false),
            (&[(known, 1, 1), (known, 1, 2)], false),
            (&[(known, 1, 1), (known, 4, 2)], false),
            (&[(known, 1, 1), (known, 2, 3)], false),
            (&[(known, 1, 1), (known, 2, 2)], true),
            (&[(silent, 1, 2)], true),
            (&[(silent, 1, 3)], false),
        ] {
            let mut evidence = evidence(&[put(If::Always, 1, 10), MISSING]);
            evidence.disturbances.extend(faults.iter().map(|(what, node, at_s)| Disturbance {
                fault: what.on(NodeNo(*node)),
                start_ns: 0,
                end_ns: at_s * SECOND,
            }));
            assert_eq!(passes(&evidence), expected, "{faults:?}");
        }
    }

    #[test]
    fn a_key_is_checked_again_from_the_first_put_after_a_loss() {
        let (first, again) = (put(If::Always, 1, 10), put(If::Absent, 2, 11));
        let unknown = (Asked::Put(If::Always, 3), Got::Unknown(503));
        for (steps, last_s, has_clock_fault, expected) in [
            (&[first, MISSING, again, read(2, 11)][..], 2, false, true),
            (&[first, MISSING, again, MISSING], 2, false, false),
            (&[first, MISSING, again, read(1, 10)], 2, false, false),
            (&[first, unknown, again, read(3, 12)], 2, false, true),
            (&[first, MISSING, again, MISSING], 3, false, true),
            (&[first, MISSING, again, MISSING], 2, true, true),
        ] {
            let mut evidence = evidence(steps);
            let fault = |what: Effect, at_s| Disturbance {
                fault: what.on(NodeNo(1)),
                start_ns: 0,
                end_ns: at_s * SECOND,
            };
            evidence.disturbances = [2, last_s].map(|at_s| fault(Effect::SilentLoss, at_s)).into();
            evidence.disturbances.extend(has_clock_fault.then(|| fault(Effect::ClockWrong, 1)));
            assert_eq!(passes(&evidence), expected, "{steps:?} {last_s} {has_clock_fault}");
        }
    }

    #[test]
    fn a_replica_that_has_recovered_is_no_part_of_a_lost_majority() {
        let (lost, stored) =
            (RegisterStep::VotesLost, |missing| RegisterStep::VotesStored { missing });
        for (first, steps, expected) in [
            (Effect::RolledBack, [(lost, SECOND), (stored(0), 2 * SECOND - 1)], false),
            (Effect::RolledBack, [(lost, SECOND), (stored(0), 2 * SECOND)], true),
            (Effect::RolledBack, [(lost, SECOND), (stored(1), SECOND)], true),
            (Effect::RolledBack, [(lost, SECOND - 1), (stored(0), SECOND)], true),
            (Effect::Damaged, [(lost, SECOND), (stored(0), SECOND)], true),
        ] {
            let mut evidence = evidence(&[put(If::Always, 1, 10), MISSING]);
            let loss = |what: Effect, node, at_ns| Disturbance {
                fault: what.on(NodeNo(node)),
                start_ns: at_ns,
                end_ns: at_ns,
            };
            evidence.disturbances =
                vec![loss(first, 1, SECOND), loss(Effect::RolledBack, 2, 2 * SECOND)];
            let note = |(step, at_ns)| Note { at_ns, node: NodeNo(1), what: Noted::Register(step) };
            evidence.notes = steps.map(note).into();
            assert_eq!(passes(&evidence), expected, "{first:?} {steps:?}");
        }
    }

    #[test]
    fn etags_ahead_of_the_clocks_exempt_a_key_only_after_its_loss() {
        let steps = [put(If::Always, 1, 10), put(If::Always, 2, 11), MISSING];
        for (lost_s, has_etags_ahead, expected) in
            [(1, true, true), (1, false, false), (3, true, true), (4, true, false)]
        {
            let mut evidence = evidence(&steps);
            evidence.registers.has_etags_ahead = has_etags_ahead;
            let fault = Effect::SilentLoss.on(NodeNo(1));
            evidence.disturbances.push(Disturbance { fault, start_ns: 0, end_ns: lost_s * SECOND });
            assert_eq!(passes(&evidence), expected, "{lost_s} {has_etags_ahead}");
        }
    }
}
