//! `register-expiry`: a value of a linearizable bucket ends on time, also if clocks are wrong.
//!
//! **Violation:** a request finds the value after its end. It reads, lists or watches it, replaces
//! or renews it by its ETag, or fails to create the key because of it. The value has ended when a
//! [majority of the clocks](crate::oracle::knowledge::majority_time) are past the latest expiry
//! that it can have.
//!
//! [`Lifetimes::earliest_end_ns`] tells `linearizability` from when on a value may be gone.
//!
//! **Cases:** acked writes with a TTL.
//!
//! Exemption `clock-skew`: At the first request after the TTL, a majority of the clocks may not be
//! past the expiry. Half of them are wrong, or one is while a fault or a ring change may hide
//! another.

use super::{SKEW_NS, report, written};
use crate::evidence::Evidence;
use crate::evidence::registers::{Asked, Got, If, Request};
use crate::oracle::knowledge::majority_time::{MajorityTime, REMEMBERED_NS, minority};
use crate::oracle::{Check, Invariant, Ledger};

/// No request finds a linearizable value after its TTL has ended.
///
/// The margin is 100 ms. With a wrong clock it is 700 ms and a round trip.
const EXPIRY: Check = Check::safety(Invariant::Linearizability, "register-expiry");

/// A write counts as checked if its value has certainly ended this long after its TTL.
const DUE_NS: u64 = 1_000_000_000;

/// What the clocks of a run allow.
pub(crate) struct Lifetimes<'a> {
    time: MajorityTime<'a>,
    replicas: usize,
}

impl<'a> Lifetimes<'a> {
    pub(crate) fn new(evidence: &'a Evidence) -> Self {
        Self { time: MajorityTime::new(evidence), replicas: evidence.registers.replicas }
    }

    pub(crate) fn has_clock_fault(&self) -> bool {
        self.time.has_clock_fault
    }

    /// The first time at which the value of `write` may have expired. No minority of fast clocks
    /// moves it, whatever other faults there are.
    pub(crate) fn earliest_end_ns(&self, write: &Request, ttl_ns: u64) -> u64 {
        let Request { start_ns, end_ns, .. } = *write;
        if !self.has_clock_fault() {
            return start_ns + ttl_ns - SKEW_NS;
        }
        // Without a response it may be proposed later.
        let end_ns = if matches!(write.got, Got::Written(_)) { end_ns } else { start_ns + ttl_ns };
        let taken = self.time.known(start_ns, end_ns);
        let Some((taken, living)) = taken.zip(self.time.known(start_ns, start_ns + ttl_ns)) else {
            return start_ns;
        };
        let error_ns = self.error_ns(&Request { end_ns, ..*write }).unwrap_or(REMEMBERED_NS.into());
        let fastest_ns = living.offsets(self.replicas / 2).max_ns;
        let early_ns = fastest_ns - taken.ttl_from_ns(self.replicas, error_ns);
        start_ns + ttl_ns.saturating_sub(u64::try_from(early_ns).unwrap_or(0))
    }

    /// True if the value of `write` has certainly ended when `later` begins.
    fn has_ended(&self, write: &Request, ttl_ns: u64, later: &Request) -> bool {
        let past_ns = i128::from(later.start_ns) - i128::from(write.end_ns + ttl_ns + SKEW_NS);
        if !self.has_clock_fault() {
            return past_ns > 0;
        }
        let known = |request: &Request| self.time.known(request.start_ns, request.end_ns);
        let Some((taken, found)) = known(write).zip(known(later)) else { return false };
        let outvoted = minority(self.replicas);
        let from_ns = match self.error_ns(write) {
            _ if taken.agree() => taken.offsets(0).max_ns,
            Some(error_ns) => taken.offsets(outvoted).max_ns + error_ns,
            None => taken.offsets(0).max_ns + i128::from(REMEMBERED_NS),
        };
        // The votes for `later` are newer than its start. Only other readings lag.
        let of_all = self.error_ns(later).map(|error_ns| found.offsets(outvoted).min_ns - error_ns);
        let now_ns = of_all.into_iter().fold(found.offsets(0).min_ns, i128::max);
        later.start_ns > write.end_ns && past_ns + now_ns > from_ns
    }

    /// The error of a reading at the node of `request`, or at any proposer.
    fn error_ns(&self, request: &Request) -> Option<i128> {
        let nodes = self.time.holders().chain([request.node]);
        self.time.error_ns(nodes, request.start_ns, request.end_ns)
    }

    /// Checks the `requests` of one key, in the order of their starts. From `lost_ns` on, earlier
    /// values may be back.
    pub(crate) fn check(&self, requests: &[&Request], lost_ns: u64, found: &mut Ledger) {
        for write in requests {
            let (Some(ttl_ns), Got::Written(Some(etag))) = (write.ttl_ns, write.got) else {
                continue;
            };
            let due_ns = write.end_ns + ttl_ns + DUE_NS;
            let first = requests.iter().find(|later| later.start_ns > due_ns);
            let is_exempt = first.is_some_and(|first| !self.has_ended(write, ttl_ns, first));
            found.count(EXPIRY, is_exempt.then_some("clock-skew"));
            let is_late = |later: &&Request| {
                // After a majority has lost its data, another value may get the same ETag. A 304
                // does not tell the two apart.
                let is_own = later.end_ns < lost_ns
                    || later.got == Got::Value(written(write, requests))
                        && !is_reused(write, later, requests);
                let is_blocked = || later.end_ns < lost_ns && is_blocked_by(etag, later, requests);
                (meets(later) == Some(etag) && is_own || is_blocked())
                    && self.has_ended(write, ttl_ns, later)
            };
            if let Some(place) = requests.iter().position(is_late) {
                let text = format!("#{place} finds a value that has expired");
                report(found, EXPIRY, requests, place, &text);
            }
        }
    }
}

/// The ETag of the value that `request` has shown, replaced or renewed.
const fn meets(request: &Request) -> Option<u64> {
    match (request.asked, request.got) {
        (_, Got::Value(Some(version))) | (Asked::Renew(version), Got::Written(_)) => {
            Some(version.etag)
        }
        (Asked::Put(If::Is(etag), _) | Asked::Delete(If::Is(etag)), Got::Written(_)) => Some(etag),
        (_, _) => None,
    }
}

/// True if another write has got the ETag of `write`, and began before `later` ended.
fn is_reused(write: &Request, later: &Request, requests: &[&Request]) -> bool {
    let mut earlier = requests.iter().filter(|other| other.start_ns <= later.end_ns);
    earlier.any(|other| other.got == write.got && other.start_ns != write.start_ns)
}

/// True if `request` failed to create the key, and only the value of `etag` can be the reason.
fn is_blocked_by(etag: u64, request: &Request, requests: &[&Request]) -> bool {
    let may_follow = |other: &&Request| match (other.asked, other.got) {
        (_, Got::Written(Some(theirs))) => theirs > etag,
        (Asked::Put(..) | Asked::Renew(_), Got::Unknown(_)) => true,
        (_, _) => false,
    };
    let mut earlier = requests.iter().copied().take_while(|other| other.start_ns <= request.end_ns);
    matches!((request.asked, request.got), (Asked::Put(If::Absent, _), Got::Unmet))
        && !earlier.any(|other| may_follow(&other))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::registers::Version;
    use crate::machine::{ClientNo, NodeNo};
    use crate::oracle::knowledge::majority_time::tests::{HOUR_MS, three};

    const MS: u64 = 1_000_000;
    const LEASE: Version = Version { value: 1, etag: 10 };

    fn request(node: u32, at_ms: u64, (asked, got): (Asked, Got)) -> Request {
        let (client, node, start_ns) = (ClientNo(1), NodeNo(node), at_ms * MS);
        let (ttl_ns, end_ns) = (None, start_ns + 1);
        Request { client, node, key: 0, asked, ttl_ns, is_long: false, got, start_ns, end_ns }
    }

    /// A lease of 2 s is taken at `writer` at 20 s.
    fn evidence(writer: u32, mut evidence: Evidence, later: Request) -> Evidence {
        let taken = request(writer, 20_000, (Asked::Put(If::Absent, 1), Got::Written(Some(10))));
        evidence.registers.requests = vec![Request { ttl_ns: Some(2_000 * MS), ..taken }, later];
        evidence.registers.homes = vec![NodeNo::first(3).collect()];
        evidence.registers.replicas = 3;
        evidence
    }

    fn passes(evidence: &Evidence) -> bool {
        let (requests, mut found): (Vec<_>, _) =
            (evidence.registers.requests.iter().collect(), Ledger::default());
        Lifetimes::new(evidence).check(&requests, u64::MAX, &mut found);
        found.violations.is_empty()
    }

    #[test]
    fn no_request_finds_an_expired_value_whichever_clock_is_wrong() {
        for finding in [
            (Asked::Read, Got::Value(Some(LEASE))),
            (Asked::Renew(LEASE), Got::Written(Some(11))),
            (Asked::Delete(If::Is(10)), Got::Written(None)),
            (Asked::Put(If::Absent, 2), Got::Unmet),
        ] {
            for (writer, reader, by_ms) in [(2, 1, -HOUR_MS), (2, 3, -HOUR_MS), (1, 3, HOUR_MS)] {
                let at =
                    |ms| evidence(writer, three(&[by_ms], false), request(reader, ms, finding));
                assert!(passes(&at(22_400)) && !passes(&at(22_705)), "{finding:?} {by_ms}");
            }
        }
    }

    #[test]
    fn after_a_loss_an_etag_names_its_value_only_until_it_is_reused() {
        for (etag, lost_ms, expected) in
            [(10, 21_000, true), (9, 21_000, false), (10, 40_000, false)]
        {
            let read = request(2, 30_000, (Asked::Read, Got::Value(Some(LEASE))));
            let other = request(2, 29_000, (Asked::Put(If::Absent, 2), Got::Written(Some(etag))));
            let (run, mut found) = (evidence(2, three(&[], false), read), Ledger::default());
            let requests = [&run.registers.requests[0], &other, &read];
            Lifetimes::new(&run).check(&requests, lost_ms * MS, &mut found);
            assert_eq!(found.violations.is_empty(), expected, "{etag}, lost at {lost_ms}");
        }
    }

    #[test]
    fn a_value_may_end_late_only_if_too_few_right_clocks_are_heard() {
        let read = request(2, 30_000, (Asked::Read, Got::Value(Some(LEASE))));
        for (by_ms, is_cut_off, expected) in [
            (-HOUR_MS, true, true),
            (HOUR_MS, true, true),
            (-HOUR_MS, false, false),
            (50, true, false),
        ] {
            assert_eq!(
                passes(&evidence(2, three(&[by_ms], is_cut_off), read)),
                expected,
                "{by_ms}"
            );
        }
    }

    #[test]
    fn no_minority_of_fast_clocks_ends_a_value_early() {
        let read = request(1, 30_000, (Asked::Read, Got::Value(None)));
        for (by_ms, is_cut_off, has_second, expected_ms) in [
            (HOUR_MS, false, false, 21_996),
            (HOUR_MS, true, false, 21_996),
            (HOUR_MS, false, true, 20_000),
            (-HOUR_MS, false, false, 21_596),
            (-1_000, true, false, 20_998),
        ] {
            let mut evidence = evidence(1, three(&[by_ms], is_cut_off), read);
            evidence.data.clocks[1].step(21_000 * MS, if has_second { by_ms } else { 0 });
            let write = &evidence.registers.requests[0];
            let end_ns = Lifetimes::new(&evidence).earliest_end_ns(write, 2_000 * MS);
            assert_eq!(end_ns, expected_ms * MS, "{by_ms} {is_cut_off}");
        }
    }

    #[test]
    fn after_a_loss_only_another_value_may_have_the_expired_etag() {
        for (value, lost_ns, expected) in
            [(2, 23_000 * MS + 1, true), (2, 23_000 * MS + 2, false), (1, 23_000 * MS + 1, false)]
        {
            let read = (Asked::Read, Got::Value(Some(Version { value, ..LEASE })));
            let evidence = evidence(2, three(&[-HOUR_MS], false), request(3, 23_000, read));
            let (requests, mut found): (Vec<_>, _) =
                (evidence.registers.requests.iter().collect(), Ledger::default());
            Lifetimes::new(&evidence).check(&requests, lost_ns, &mut found);
            assert_eq!(found.violations.is_empty(), expected, "{value} {lost_ns}");
        }
    }
}
