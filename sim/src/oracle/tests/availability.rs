//! Availability, latency and waiting reads in traced runs: both sides of each exemption's edge.

use std::collections::BTreeMap;

use super::notation::{MS, client, during, node, parse};
use crate::history::{
    Belief, Disturbance, Effect, Health, KeyIndex, Membership, OpId, Process, Removed, Ring,
    RingTaken,
};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::network::{Incident, Layout};
use crate::oracle::judge_observed;
use crate::plan::{Level, Link, Links, NodePlan};

const VIOLATION: &str = "violation";
const CHECKED: &str = "checked";

/// A traced history with timeouts of 1 s. n1 to n3 are home replicas, n4 and n5 fallbacks, and n6
/// is a proxy. Links take 1 ms.
#[derive(Clone)]
pub(super) struct Run(pub(super) Observed);

pub(super) fn run(text: &str) -> Run {
    let mut observed = Observed::from(parse(text));
    observed.history.ops.iter_mut().for_each(|op| op.asked.timeout_ns = 1_000 * MS);
    observed.history.keys.iter_mut().for_each(|key| key.fallbacks = vec![NodeNo(4), NodeNo(5)]);
    let planned =
        |n| NodePlan { zone: 1, datacenter: 1, drift_ppm: 0, proxy: n == 6, spare: false };
    observed.network.layout = Some(Layout {
        nodes: (1..=6).map(planned).collect(),
        links: Links {
            within_zone: link(1),
            across_zones: link(1),
            across_datacenters: None,
            clients: link(1),
        },
        read_level: Level::Quorum,
        write_level: Level::Quorum,
        factors: BTreeMap::from([(1, [2, 3].into())]),
        ready_ns: 0,
        refuses_watches: false,
        work_ns: 20 * MS,
    });
    Run(observed)
}

/// One request that fails from 20,000 to 20,050 ms.
fn failed(request: &str) -> Run {
    run(&format!("a: {request} @20000-20050 => unknown 503"))
}

fn link(ms: u64) -> Link {
    Link {
        delay_min_us: ms * 1_000,
        delay_max_us: ms * 1_000,
        loss_ppm: 0,
        duplicate_ppm: 0,
        reorder_ppm: 0,
        bandwidth_bytes_per_s: None,
    }
}

impl Run {
    fn with(mut self, change: impl FnOnce(&mut Observed)) -> Self {
        change(&mut self.0);
        self
    }

    fn fault(self, fault: Disturbance) -> Self {
        self.with(|observed| observed.disturbances.push(fault))
    }

    /// The node has been down for long.
    fn down(self, number: u32) -> Self {
        self.fault(during(5_000, 30_000, Effect::Down.on(node(number))))
    }

    fn incident(self, incident: Incident, from_ms: u64, to_ms: u64) -> Self {
        self.with(|observed| observed.network.add(incident, from_ms * MS, to_ms * MS))
    }

    /// n4 to n6 become home replicas in a datacenter that is `ms` away.
    fn wan(self, ms: u64) -> Self {
        self.with(|observed| {
            observed.datacenters = vec![1, 1, 1, 2, 2, 2];
            for key in &mut observed.history.keys {
                (key.homes, key.fallbacks) = (NodeNo::first(6).collect(), Vec::new());
            }
            let layout = observed.network.layout.as_mut().unwrap();
            layout.links.across_datacenters = Some(link(ms));
            layout.nodes[3..].iter_mut().for_each(|at| (at.datacenter, at.proxy) = (2, false));
        })
    }

    /// From `at_ms` on, n1 has the next ring. `third` may hold the third replica.
    fn ring(self, at_ms: u64, is_closed: bool, third: &[u32]) -> Self {
        self.with(|observed| {
            let number = observed.rings.seen.len() as u64 + 1;
            let third = third.iter().copied().map(NodeNo).collect();
            let holders = vec![vec![vec![NodeNo(1)], vec![NodeNo(2)], third]; 2];
            let owners = NodeNo::first(5).collect();
            observed.rings.seen.push(Ring { number, is_closed, owners, holders });
            let taken = RingTaken { node: NodeNo(1), number, digest: 0, at_ns: at_ms * MS };
            observed.rings.taken.push(taken);
        })
    }

    /// [`VIOLATION`], else the reason of an exemption, else [`CHECKED`].
    fn verdict(&self, name: &str) -> &'static str {
        let (ledger, _) = judge_observed(&self.0).unwrap();
        if ledger.violations.iter().any(|(check, _)| check.name == name) {
            return VIOLATION;
        }
        let cases = ledger.cases.keys().filter(|(check, _)| check.name == name);
        cases.map(|(_, why)| *why).max().expect("a case is counted").unwrap_or(CHECKED)
    }

    #[track_caller]
    fn is(&self, expected: &str) {
        assert_eq!(self.verdict("availability"), expected);
    }
}

#[test]
fn requests_that_succeed_are_counted_alike() {
    let read = || run("a: get @20000-20010 => none");
    read().down(2).is(CHECKED);
    read().down(2).down(3).is("replica-fault");
    read().down(1).is("contacted-node-fault");
    read().fault(during(0, 30_000, Effect::Paused.on(client(1)))).is("client-fault");
}

#[test]
fn baseline_loss_counts_only_where_and_while_a_packet_was_lost() {
    let rough = during(0, 30_000, Effect::LinkRough.on_link(client(1), node(1)));
    failed("get").fault(rough).is(VIOLATION);
    let lost = Incident::Loss(node(1), client(1));
    failed("get").incident(lost, 19_800, 20_000).is("packet-loss");
    failed("get").incident(lost, 19_799, 19_999).is(VIOLATION);
    failed("get").incident(lost, 20_051, 20_251).is(VIOLATION);
    let lost = Incident::Loss(node(2), node(1));
    failed("get").incident(lost, 20_000, 20_200).is(VIOLATION);
    failed("get r3").incident(lost, 20_000, 20_200).is("packet-loss");
    let late = Incident::Delay(node(2), node(1));
    failed("get r3").incident(late, 20_000, 20_100).is(VIOLATION);
    failed("get r3").incident(late, 20_000, 20_500).is("short-timeout");
}

#[test]
fn a_lowered_limit_counts_only_where_and_when_it_was_reached() {
    let tight = |request| failed(request).with(|observed| observed.rules.tight = true);
    for limit in [Incident::PeerRequests(NodeNo(2)), Incident::PeerQueue(NodeNo(1), NodeNo(2))] {
        tight("get r3").incident(limit, 20_010, 20_010).is("limit-reached");
        tight("get r3").incident(limit, 19_990, 19_990).is(VIOLATION);
        tight("get").incident(limit, 20_010, 20_010).is(VIOLATION);
    }
    let full = Incident::UnverifiedBytes(NodeNo(2));
    tight("put 1 w3").incident(full, 20_010, 20_010).is("limit-reached");
    tight("put 1").incident(full, 20_010, 20_010).is(VIOLATION);
    tight("get r3").incident(full, 20_010, 20_010).is(VIOLATION);
    let sloppy = tight("put 1 sloppy").down(2).down(3);
    let one_full = sloppy.incident(Incident::HintBytes(NodeNo(4)), 20_010, 20_010);
    one_full.is(VIOLATION);
    one_full.incident(Incident::HintBytes(NodeNo(5)), 20_010, 20_010).is("limit-reached");

    let idle = Incident::IdleTimeout(NodeNo(1));
    let broken = || run("a: get @20000-20050 => unknown");
    broken().incident(idle, 19_999, 19_999).is("idle-timeout");
    broken().incident(idle, 19_900, 19_900).is(VIOLATION);
    failed("get").incident(idle, 19_999, 19_999).is(VIOLATION);
}

#[test]
fn each_kind_of_fault_has_its_recovery_time() {
    // The new connections take 12 ms.
    let ended =
        |request, fault, ago_ms: u64| failed(request).fault(during(1, 19_988 - ago_ms, fault));
    for (request, fault, bound_ms) in [
        ("get r3", Effect::Down.on(node(2)), 3_000),
        ("get r3", Effect::Paused.on(node(2)), 3_000),
        ("get r3", Effect::PowerLoss.on(node(1)), 5_000),
        ("get r3", Effect::LinkCut.on_link(node(2), node(1)), 5_000),
        ("get r3", Effect::DiskTrouble.on(node(2)), 6_000),
        ("get r3 n6", Effect::Down.on(node(2)), 10_000),
    ] {
        ended(request, fault, bound_ms).is("recovery");
        ended(request, fault, bound_ms + 1).is(VIOLATION);
    }
    failed("get r3")
        .fault(during(1, 20_000, Effect::LinkCut.on_link(node(2), node(1))))
        .is("link-fault");
    let wiped = during(0, 1, Effect::RolledBack.on(node(2)));
    ended("get r3", Effect::Down.on(node(2)), 10_000).fault(wiped).is("recovery");
    ended("get r3", Effect::Down.on(node(2)), 10_001).fault(wiped).is(VIOLATION);
}

#[test]
fn a_fault_delays_the_start_on_a_replaced_directory() {
    let wiped = during(0, 1, Effect::RolledBack.on(node(1)));
    for fault in [
        Effect::Paused.on(node(1)),
        Effect::Down.on(node(1)),
        Effect::Down.on(node(2)),
        Effect::LinkCut.on_link(node(1), node(2)),
    ] {
        let write = |from_ms, to_ms, started_ms| {
            failed("put 1 w1")
                .with(|observed| observed.rules.recovery_ns = 11_000 * MS)
                .fault(during(from_ms, to_ms, fault))
                .incident(Incident::Starting(NodeNo(1)), 1, started_ms)
        };
        write(1_000, 9_000, 17_000).fault(wiped).is("recovery");
        write(1_000, 9_000, 16_999).fault(wiped).is(VIOLATION);
        write(1_000, 8_999, 17_000).fault(wiped).is(VIOLATION);
        write(11_002, 12_000, 17_000).fault(wiped).is(VIOLATION);
        write(1_000, 9_000, 17_000).is(VIOLATION);
    }
}

#[test]
fn the_request_of_an_operator_takes_a_place_too() {
    let shed = |at, to_ms| {
        run("a: get @20000-20050 => refused 503")
            .with(|observed| observed.rules.in_flight_max = 1)
            .incident(Incident::OperatorRequest(NodeNo(at)), 19_000, to_ms)
    };
    shed(1, 20_000).is("overload");
    shed(1, 19_999).is(VIOLATION);
    shed(2, 20_000).is(VIOLATION);
}

#[test]
fn only_a_write_depends_on_the_node_that_it_is_forwarded_to() {
    let paused = |at, from_ms| during(from_ms, 30_000, Effect::Paused.on(node(at)));
    failed("put 1 n4").fault(paused(1, 18_100)).is("forwarded-to-fault");
    failed("put 1 n4").fault(paused(1, 17_900)).is(VIOLATION);
    failed("put 1 n4").fault(paused(2, 19_900)).is(VIOLATION);
    failed("get n4").fault(paused(1, 19_900)).is(VIOLATION);
}

#[test]
fn remote_datacenters_count_only_for_requests_that_need_them() {
    failed("put 1").wan(500).down(4).down(5).down(6).is(VIOLATION);
    let each = || failed("put 1").with(|observed| observed.history.ops[0].asked.each = Some(2));
    each().wan(500).is("short-timeout");
    each().wan(150).down(3).down(4).is(VIOLATION);
    each().wan(150).down(4).down(5).is("replica-fault");
    let global = failed("get r4").wan(150).down(4).down(5).with(|observed| {
        observed.history.ops[0].asked.n = 6;
        observed.operator.global.insert(OpId(0));
    });
    global.is(VIOLATION);
    global.down(2).is("replica-fault");
}

#[test]
fn a_read_with_after_needs_all_owners_only_if_it_is_behind() {
    let read = || run("a: put 1 @10-15 => acked \n b: get from a @20000-20050 => unknown 503");
    let behind = || read().incident(Incident::Behind(NodeNo(1), KeyIndex(0)), 20_010, 20_010);
    read().down(5).is(VIOLATION);
    behind().down(5).is("after-unreachable");
    behind().down(6).is(VIOLATION);
}

#[test]
fn the_listing_of_a_bucket_bears_as_many_faults_as_any_partition() {
    let listing = failed("get ~9000").with(|observed| observed.history.ops[0].asked.listed = true);
    listing.clone().down(4).down(6).is(VIOLATION);
    listing.down(4).down(5).is("replica-fault");
}

#[test]
fn a_strict_read_of_one_replica_needs_a_second_owner() {
    let few = |request| failed(request).down(2).down(3).down(4);
    few("get r1").is(VIOLATION);
    few("get r1").down(5).is("ring-unconfirmed");
    few("get r1 sloppy").down(5).is(VIOLATION);
}

#[test]
fn an_unverified_copy_counts_only_after_damage_and_if_the_read_met_it() {
    let damage = during(1, 30_000, Effect::Damaged.on(node(2)));
    let met = failed("get r3").incident(Incident::Unverified(NodeNo(1)), 20_010, 20_010);
    failed("get r3").fault(damage).is(VIOLATION);
    met.is(VIOLATION);
    met.fault(damage).is("unverified");
    let wiped = during(0, 1, Effect::RolledBack.on(node(2)));
    let slow = |to_ms| during(1, to_ms, Effect::LinkBad.on_link(node(3), node(2)));
    let read = || {
        failed("get r3").with(|observed| {
            (observed.rules.recovery_ns, observed.datacenters) = (11_000 * MS, vec![1; 6]);
        })
    };
    let met = || read().incident(Incident::Unverified(NodeNo(1)), 20_010, 20_010);
    met().fault(wiped).fault(slow(20_000)).is("unverified");
    met().fault(wiped).fault(slow(8_999)).is(VIOLATION);
    met().fault(slow(20_000)).is(VIOLATION);
    read().fault(wiped).fault(slow(20_000)).is(VIOLATION);
    let down = |from_ms, to_ms| during(from_ms, to_ms, Effect::Down.on(node(2)));
    met().fault(wiped).fault(down(11_001, 12_000)).is("unverified");
    met().fault(wiped).fault(down(11_002, 12_000)).is(VIOLATION);
    met().fault(wiped).fault(down(8_000, 8_999)).is(VIOLATION);
    met().fault(wiped).fault(down(1, 9_500)).is(VIOLATION);
    read().fault(wiped).fault(down(11_001, 12_000)).is(VIOLATION);
    let of = |need| {
        met()
            .fault(during(0, 1, Effect::RolledBack.on(node(1))))
            .with(|all| all.history.ops[0].asked.need = need)
    };
    of(1).down(2).down(3).is("replica-fault");
    of(2).down(2).is(VIOLATION);
}

#[test]
fn a_change_of_the_ring_counts_only_while_it_lasts() {
    let moving = || failed("get r3").ring(0, true, &[3]).ring(9_000, false, &[3, 4]);
    moving().is(VIOLATION);
    moving().down(3).ring(15_001, true, &[4]).is("replica-fault");
    moving().down(3).ring(15_000, true, &[4]).is(VIOLATION);
    let removed = Removed { node: NodeNo(3), from_ns: 9_000 * MS, heard_ns: 9_500 * MS };
    let rebuilt = moving().with(|observed| observed.rings.removed.push(removed));
    rebuilt.is("removed-node");
    rebuilt.ring(15_000, true, &[4]).is(VIOLATION);

    let three = failed("put 1 w3").ring(0, true, &[3]).with(|all| all.rules.n_changes = true);
    three.clone().down(2).is(VIOLATION);
    let shrinking = three.ring(9_000, false, &[3]);
    shrinking.clone().down(5).is(VIOLATION);
    shrinking.down(2).is("replica-fault");
}

#[test]
fn a_patch_needs_an_unreachable_owner_only_until_it_was_heard() {
    let refused = run("a: patch t500 * @20000-20050 => refused 503");
    refused.is(VIOLATION);
    refused.clone().down(5).is("release-unknown");
    let heard = Belief { observer: NodeNo(1), subject: NodeNo(5), at_ns: MS, state: Health::Down };
    let membership = Membership { beliefs: vec![heard], ..Membership::default() };
    let refused = refused.down(5).with(|observed| observed.membership = Some(membership));
    refused.is(VIOLATION);
    refused.incident(Incident::Unheard(NodeNo(1), NodeNo(5)), 1, 1).is("release-unknown");
}

#[test]
fn latency_is_checked_during_faults_too() {
    let took = |ms: u64| run(&format!("a: put 1 @20000-{} => acked", 20_000 + ms));
    assert_eq!(took(28).wan(150).verdict("latency"), CHECKED);
    assert_eq!(took(29).wan(150).verdict("latency"), VIOLATION);
    assert_eq!(took(208).down(2).verdict("latency"), CHECKED);
    assert_eq!(took(209).down(2).verdict("latency"), VIOLATION);
    assert_eq!(took(209).down(2).down(3).verdict("latency"), "replica-fault");
    let listing = run("a: get ~9000 => none").with(|all| all.history.ops[0].asked.listed = true);
    assert_eq!(listing.verdict("latency"), "many-pages");
}

#[test]
fn a_write_wakes_the_reads_that_wait() {
    let waited = |end_ms: u64, heard: &str, write_ms: u64| {
        run(&format!(
            "a: put 1 @0-5 => acked \n b: get from a ~900 @20000-{end_ms} => {heard} \n \
             c: put 2 c2 @{write_ms}-{} => acked 2/2",
            write_ms + 5
        ))
    };
    let slept = || waited(20_901, "refused 304", 20_100);
    let polled = |at| {
        slept().with(|all| {
            all.history.ops[1].node = NodeNo(at);
            all.network.layout.as_mut().unwrap().refuses_watches = true;
        })
    };
    let full = |at| slept().incident(Incident::Background(NodeNo(at)), 20_104, 20_104);
    let collected = |at_ms: u64| slept().with(|all| all.collected.push((KeyIndex(0), at_ms * MS)));
    for (case, run, expected) in [
        ("it slept on", slept(), VIOLATION),
        ("it woke too late", waited(20_901, "1,2", 20_100), VIOLATION),
        ("it woke", waited(20_111, "1,2", 20_100), CHECKED),
        ("the write came at the end", waited(20_901, "refused 304", 20_800), "short-wait"),
        ("a home replica is down", slept().down(2), "replica-fault"),
        ("a fallback is down", slept().down(4), VIOLATION),
        ("no watches for peers", polled(4), "limit-reached"),
        ("a home replica watches itself", polled(1), VIOLATION),
        ("copies became hints", full(2), "limit-reached"),
        ("those of another write did", full(4), VIOLATION),
        ("collected meanwhile", collected(20_500), "forgotten"),
        ("collected before", collected(15_000), VIOLATION),
    ] {
        assert_eq!(run.verdict("waiting-read"), expected, "{case}");
    }
}

#[test]
fn a_patch_is_refused_only_for_what_its_key_may_hold() {
    for (between, patch, status, expected) in [
        ("", "", 404, VIOLATION),
        ("b: del from a => unknown", "", 404, CHECKED),
        ("b: patch t1 * => acked", "", 404, CHECKED),
        ("", "sloppy", 404, "fallback"),
        ("", "", 409, VIOLATION),
        ("", "from a", 409, VIOLATION),
        ("b: put 2 => acked 2/2", "", 409, CHECKED),
        ("b: put 2 from a => acked", "", 409, VIOLATION),
        ("b: put 2 from a => acked", "from a", 409, CHECKED),
    ] {
        let text = format!(
            "a: put 1 => acked \n {between} \n c: patch t9 * {patch} @900-905 => refused {status}"
        );
        assert_eq!(run(&text).verdict("patch-refusal"), expected, "{text}");
    }
}

#[test]
fn a_node_outside_the_ring_is_served_once_gossip_has_introduced_it() {
    let read = |ready_ms: u64, heard_ms: u64| {
        failed("get r3 n6").fault(during(0, 0, Effect::Down.on(node(2)))).with(|observed| {
            observed.network.layout.as_mut().unwrap().ready_ns = ready_ms * MS;
            let (observer, subject) = (NodeNo(2), NodeNo(6));
            let heard = Belief { observer, subject, at_ns: heard_ms * MS, state: Health::Up };
            observed.membership =
                Some(Membership { beliefs: vec![heard], ..Membership::default() });
        })
    };
    read(10_000, 17_000).is("recovery");
    read(10_000, 16_999).is(VIOLATION);
    read(9_999, 17_000).is(VIOLATION);
    let young = |heard_ms: u64| {
        read(10_000, heard_ms).with(|observed| {
            let process = Process { node: NodeNo(6), start_ns: 19_000 * MS, end: None };
            observed.membership.as_mut().unwrap().processes.push(process);
        })
    };
    young(19_300).is("recovery");
    young(19_250).is(VIOLATION);
}

#[test]
fn no_write_to_an_lww_bucket_is_refused_for_siblings() {
    for (last_write, expected) in [(false, CHECKED), (true, VIOLATION)] {
        let text = "a: put 1 => acked \n b: put 2 => acked \n c: put 3 => refused 409";
        let run = run(text).with(|observed| {
            observed.rules.siblings_max = Some(2);
            observed.history.keys[0].last_write = last_write;
        });
        assert_eq!(run.verdict("sibling-limit"), expected);
    }
}
