//! `register-expiry`: a value of a linearizable bucket ends on time, also if clocks are wrong.
//!
//! **Violation:** a request finds the value after its end. It reads, lists or watches it, replaces
//! or renews it by its ETag, or fails to create the key because of it. The value has ended:
//!
//! - when the clock of the request's node is past the latest expiry that it can have;
//! - when its TTL has passed, if clocks are wrong by a steady amount and the nodes hear each other.
//!
//! **Cases:** acked writes with a TTL. **Exemption:** `clock-skew`, if neither holds for the first
//! request after the TTL.
//!
//! [`Lifetimes::earliest_end_ns`] tells `linearizability` from when on a value may be gone.

use super::availability::health::Faults;
use super::clocks::Clocks;
use super::linearizable::{SKEW_NS, told, written};
use super::{Check, Ledger};
use crate::history::{Disturbance, Effect};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::registers::{Asked, Got, If, Request};

const EXPIRY: Check = Check::safety(14, "register-expiry");

/// The time for which a node counts a reading of another clock: 3 s, by a clock that may be slow.
const REMEMBERED_NS: u64 = 3_500_000_000;
/// The error of such a reading beside the link's delay, and of a TTL, if clocks drift by a tenth.
const DRIFT_NS: u64 = 500_000_000;
/// The most nodes that all ping each other.
const MESH_MAX: usize = 64;

/// What the clocks of a run allow.
pub(super) struct Lifetimes<'a> {
    evidence: &'a Observed,
    faults: Faults<'a>,
    clocks: Clocks<'a>,
    clock_faults: Vec<&'a Disturbance>,
    /// The nodes whose clocks are ahead of the true time at some moment.
    fast: Vec<NodeNo>,
    /// The nodes that ping all others.
    mesh: Vec<NodeNo>,
}

impl<'a> Lifetimes<'a> {
    pub(super) fn new(evidence: &'a Observed) -> Self {
        let is_of_clock = |d: &&Disturbance| d.fault.what == Effect::ClockWrong;
        let clock_faults: Vec<_> = evidence.disturbances.iter().filter(is_of_clock).collect();
        let plans = evidence.network.layout.as_ref().map(|layout| &layout.nodes);
        let count = plans.map_or(evidence.registers.replicas, Vec::len);
        let (nodes, clocks): (Vec<_>, _) = (NodeNo::first(count).collect(), Clocks::new(evidence));
        // A clock is linear between these times.
        let last_ns = evidence.registers.requests.last().map_or(0, |request| request.end_ns);
        let edges = clock_faults.iter().flat_map(|d| [d.start_ns, d.end_ns]).chain([last_ns]);
        let edges: Vec<u64> = edges.map(|at_ns| at_ns.min(last_ns)).collect();
        let is_fast = |node: &NodeNo| {
            let read = |at_ns: u64| clocks.of(*node).read(at_ns, at_ns).max_ns;
            edges.iter().any(|at_ns| read(*at_ns) > i128::from(at_ns + SKEW_NS))
        };
        let pings = |node: &NodeNo| {
            let plan = plans.map(|plans| &plans[node.index()]);
            count <= MESH_MAX && plan.is_none_or(|plan| !plan.proxy && !plan.spare)
        };
        let fast = nodes.iter().copied().filter(is_fast).collect();
        let mesh = nodes.iter().copied().filter(pings).collect();
        Self { evidence, faults: Faults::new(evidence), clocks, clock_faults, fast, mesh }
    }

    pub(super) fn has_clock_fault(&self) -> bool {
        !self.clock_faults.is_empty()
    }

    /// The first time at which the value of `write` may have expired. A fast clock may end it at
    /// once. One slow clock does not shorten it while the nodes hear each other.
    pub(super) fn earliest_end_ns(&self, write: &Request, ttl_ns: u64) -> u64 {
        let Request { node, start_ns, end_ns, .. } = *write;
        let Some(first) = self.clock_faults.first() else { return start_ns + ttl_ns - SKEW_NS };
        if !self.fast.is_empty() {
            return start_ns;
        }
        let is_outvoted = self.evidence.registers.replicas >= 3
            && self.clock_faults.iter().all(|d| d.fault == first.fault);
        let lag_ns = self.delay_ns(node, start_ns, end_ns).filter(|_| is_outvoted);
        let lag_ns = lag_ns.unwrap_or_else(|| {
            let own_ns = self.clocks.of(node).read(start_ns, end_ns).min_ns;
            u64::try_from(i128::from(start_ns) - own_ns).unwrap_or(0)
        });
        start_ns + ttl_ns.saturating_sub(lag_ns.saturating_add(DRIFT_NS))
    }

    /// True if the value of `write` has certainly ended when `later` begins.
    fn has_ended(&self, write: &Request, ttl_ns: u64, later: &Request) -> bool {
        let is_after = |slack_ns| later.start_ns > write.end_ns + ttl_ns + slack_ns;
        if !self.has_clock_fault() {
            return is_after(SKEW_NS);
        }
        let slack_ns = if self.fast.is_empty() { DRIFT_NS } else { REMEMBERED_NS };
        let expiry_ns = self.clocks.read(0, write.end_ns).max_ns + i128::from(ttl_ns + slack_ns);
        let own_ns = self.clocks.of(later.node).read(later.start_ns, later.end_ns).min_ns;
        let window = write.start_ns.saturating_sub(REMEMBERED_NS)..=later.end_ns;
        let changes = |d: &&Disturbance| window.contains(&d.start_ns) || window.contains(&d.end_ns);
        let is_steady = !self.clock_faults.iter().any(changes)
            && self.fast.iter().all(|node| self.mesh.contains(node));
        let delay_ns = || self.delay_ns(later.node, later.start_ns, later.end_ns);
        later.start_ns > write.end_ns && own_ns > expiry_ns
            || is_steady && delay_ns().is_some_and(|delay_ns| is_after(DRIFT_NS + delay_ns))
    }

    /// The longest time that a clock's reading was on a link, for a request at `node`. `None`: not
    /// all nodes have heard each other.
    fn delay_ns(&self, node: NodeNo, from_ns: u64, to_ns: u64) -> Option<u64> {
        let health = self.faults.between(from_ns.saturating_sub(REMEMBERED_NS), to_ns);
        let is_settled = !self.evidence.registers.homes.is_empty();
        let mut longest_ns = Some(0).filter(|_| is_settled && !self.mesh.is_empty())?;
        for from in self.mesh.iter().chain([&node]) {
            for to in &self.mesh {
                health.call(*from, *to).ok()?;
                longest_ns = health.delay_ns((*from).into(), (*to).into()).max(longest_ns);
            }
        }
        Some(longest_ns)
    }

    /// Checks the `requests` of one key, in the order of their starts. From `lost_ns` on, earlier
    /// values may be back.
    pub(super) fn check(&self, requests: &[&Request], lost_ns: u64, found: &mut Ledger) {
        for write in requests {
            let (Some(ttl_ns), Got::Written(Some(etag))) = (write.ttl_ns, write.got) else {
                continue;
            };
            let due_ns = write.end_ns + ttl_ns + 2 * DRIFT_NS;
            let first = requests.iter().find(|later| later.start_ns > due_ns);
            let is_exempt = first.is_some_and(|first| !self.has_ended(write, ttl_ns, first));
            found.count(EXPIRY, is_exempt.then_some("clock-skew"));
            let is_late = |later: &&Request| {
                // After a majority has lost its data, another value may get the same ETag.
                let is_own =
                    later.end_ns < lost_ns || later.got == Got::Value(written(write, requests));
                let is_blocked = || later.end_ns < lost_ns && is_blocked_by(etag, later, requests);
                (meets(later) == Some(etag) && is_own || is_blocked())
                    && self.has_ended(write, ttl_ns, later)
            };
            if let Some(place) = requests.iter().position(is_late) {
                let text = format!("#{place} finds a value that has expired");
                found.report(EXPIRY, told(requests, place, &text));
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
    use crate::machine::ClientNo;
    use crate::observed::data::Clock;
    use crate::observed::registers::Version;

    const MS: u64 = 1_000_000;
    const HOUR_MS: i64 = 3_600_000;
    const LEASE: Version = Version { value: 1, etag: 10 };

    fn request(node: u32, at_ms: u64, (asked, got): (Asked, Got)) -> Request {
        let (client, node, start_ns) = (ClientNo(1), NodeNo(node), at_ms * MS);
        let (ttl_ns, end_ns) = (None, start_ns + 1);
        Request { client, node, key: 0, asked, ttl_ns, is_long: false, got, start_ns, end_ns }
    }

    /// A lease of 2 s is taken at `writer` at 20 s. The clock of n1 steps at `step_ms`.
    fn evidence(writer: u32, (step_ms, by_ms): (u64, i64), later: Request) -> Observed {
        let mut evidence = Observed::default();
        let taken = request(writer, 20_000, (Asked::Put(If::Absent, 1), Got::Written(Some(10))));
        evidence.registers.requests = vec![Request { ttl_ns: Some(2_000 * MS), ..taken }, later];
        evidence.registers.homes = vec![NodeNo::first(3).collect()];
        evidence.registers.replicas = 3;
        evidence.data.clocks = vec![Clock::default(); 3];
        evidence.data.clocks[0].step(step_ms * MS, by_ms);
        let fault = Effect::ClockWrong.on(NodeNo(1));
        evidence.disturbances =
            vec![Disturbance { fault, start_ns: step_ms * MS, end_ns: u64::MAX }];
        evidence
    }

    fn passes(evidence: &Observed) -> bool {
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
                let at = |ms| evidence(writer, (1_000, by_ms), request(reader, ms, finding));
                assert!(passes(&at(22_400)) && !passes(&at(22_600)), "{finding:?} {by_ms}");
            }
        }
    }

    #[test]
    fn just_after_a_step_only_the_own_clock_counts() {
        let read = |node| request(node, 23_000, (Asked::Read, Got::Value(Some(LEASE))));
        for (step_ms, reader, expected) in
            [(16_499, 1, false), (16_500, 1, true), (16_500, 3, false)]
        {
            assert_eq!(passes(&evidence(2, (step_ms, -HOUR_MS), read(reader))), expected);
        }
    }

    #[test]
    fn only_a_fast_clock_or_an_unheard_slow_one_ends_a_value_early() {
        for (by_ms, is_cut_off, expected_ms) in
            [(-HOUR_MS, false, 21_500), (-HOUR_MS, true, 20_000), (HOUR_MS, false, 20_000)]
        {
            let mut evidence =
                evidence(1, (1_000, by_ms), request(1, 30_000, (Asked::Read, Got::Value(None))));
            let fault = Effect::Isolated.on(NodeNo(2));
            let cut = Disturbance { fault, start_ns: 0, end_ns: u64::MAX };
            evidence.disturbances.extend(is_cut_off.then_some(cut));
            let write = &evidence.registers.requests[0];
            let end_ns = Lifetimes::new(&evidence).earliest_end_ns(write, 2_000 * MS);
            assert_eq!(end_ns, expected_ms * MS);
        }
    }

    #[test]
    fn after_a_loss_only_another_value_may_have_the_expired_etag() {
        for (value, lost_ns, expected) in
            [(2, 23_000 * MS + 1, true), (2, 23_000 * MS + 2, false), (1, 23_000 * MS + 1, false)]
        {
            let read = (Asked::Read, Got::Value(Some(Version { value, ..LEASE })));
            let evidence = evidence(2, (1_000, -HOUR_MS), request(3, 23_000, read));
            let (requests, mut found): (Vec<_>, _) =
                (evidence.registers.requests.iter().collect(), Ledger::default());
            Lifetimes::new(&evidence).check(&requests, lost_ns, &mut found);
            assert_eq!(found.violations.is_empty(), expected, "{value} {lost_ns}");
        }
    }
}
