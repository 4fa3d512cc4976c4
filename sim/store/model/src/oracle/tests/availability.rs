//! Which requests a mark covers, and their deadlines: both sides of each edge.

use std::collections::BTreeMap;

use super::notation::{MS, parse};
use crate::evidence::Evidence;
use crate::evidence::network::{Incident, Layout};
use crate::evidence::registers::{Asked, Got, Request};
use crate::evidence::{KeyIndex, OpId, Ring, RingTaken};
use crate::machine::NodeNo;
use crate::oracle::judge;
use crate::plan::contract::Contract;
use crate::plan::deadlines::Deadline;
use crate::plan::incidents::{self, Failure};
use crate::plan::{Level, Link, Links, NodePlan};

const VIOLATION: &str = "violation";
const CHECKED: &str = "checked";
const UNMARKED: &str = "unmarked";

/// A traced history with timeouts of 1 s. n1 to n3 are home replicas, n4 and n5 fallbacks, and n6
/// is a proxy. Links take 1 ms. The first 30 s are marked.
#[derive(Clone)]
pub(super) struct Run(pub(super) Evidence);

pub(super) fn run(text: &str) -> Run {
    let mut observed = parse(text);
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
    });
    observed.datacenters = vec![1; 6];
    (observed.terms.named, observed.terms.faults_ms) = (Some(Contract::Availability), 40_000);
    observed.terms.deadlines = vec![Deadline {
        to_ms: 30_000,
        at: NodeNo::first(6).collect(),
        read_ms: 20,
        write_ms: 30,
        fallback_ms: 700,
        wan_ms: 100,
        ..Deadline::default()
    }];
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
    fn with(mut self, change: impl FnOnce(&mut Evidence)) -> Self {
        change(&mut self.0);
        self
    }

    fn mark(self, change: impl FnOnce(&mut Deadline)) -> Self {
        self.with(|observed| change(&mut observed.terms.deadlines[0]))
    }

    /// The node has been down for long.
    fn down(self, number: u32) -> Self {
        self.mark(|mark| {
            mark.without.push(NodeNo(number));
            mark.at.retain(|node| node.0 != number);
        })
    }

    fn unnoticed(self) -> Self {
        self.mark(|mark| mark.unnoticed = true)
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
        let (ledger, _) = judge(&self.0).unwrap();
        if ledger.violations.iter().any(|found| found.check.name == name) {
            return VIOLATION;
        }
        let cases = ledger.cases.keys().filter(|(check, _)| check.name == name);
        cases.map(|(_, why)| *why).max().map_or(UNMARKED, |why| why.unwrap_or(CHECKED))
    }

    #[track_caller]
    fn is(&self, expected: &str) {
        assert_eq!(self.verdict("availability"), expected);
    }
}

#[test]
fn a_request_is_marked_if_its_level_needs_no_failing_node() {
    run("a: get @20000-20010 => none").down(2).is(CHECKED);
    for (request, down, expected) in [
        ("get", &[2][..], VIOLATION),
        ("get", &[1], UNMARKED),
        ("get sloppy", &[2, 3], UNMARKED),
        ("get r1", &[2, 3, 4], VIOLATION),
        ("get r1", &[2, 3, 4, 5], UNMARKED),
        ("get r1 sloppy", &[2, 3, 4, 5], VIOLATION),
        ("put 1", &[2, 3], UNMARKED),
        ("put 1 sloppy", &[2, 3, 4], VIOLATION),
        ("put 1 sloppy", &[2, 3, 4, 5], UNMARKED),
        ("put 1 sloppy *", &[2, 3], UNMARKED),
        ("put 1 sloppy n6", &[1, 2, 3], VIOLATION),
        ("put 1 sloppy n4 w3", &[1, 2, 3], UNMARKED),
    ] {
        let run = down.iter().fold(failed(request), |run, node| run.down(*node));
        assert_eq!(run.verdict("availability"), expected, "{request} without {down:?}");
    }
}

#[test]
fn a_sloppy_replacement_may_fail_only_if_the_failing_nodes_make_a_write_quorum() {
    for (request, down, expected) in [
        ("del sloppy *", &[2][..], VIOLATION),
        ("del sloppy *", &[4], VIOLATION),
        ("del sloppy *", &[4, 6], VIOLATION),
        ("del sloppy *", &[2, 4], "too-few-to-search"),
        ("put 1 sloppy *", &[4, 5], "too-few-to-search"),
        ("put 1 sloppy", &[4, 5], VIOLATION),
        ("patch t9 sloppy *", &[4, 5], VIOLATION),
        ("del *", &[2, 4, 5], VIOLATION),
    ] {
        let run = down.iter().fold(failed(request), |run, node| run.down(*node));
        assert_eq!(run.verdict("availability"), expected, "{request} without {down:?}");
    }
}

#[test]
fn nothing_that_happens_in_the_run_exempts_a_marked_request() {
    failed("get r3").incident(Incident::PeerRequests(NodeNo(2)), 20_010, 20_010).is(VIOLATION);
}

#[test]
fn a_request_must_be_marked_from_its_start_to_its_end_and_have_the_time() {
    failed("get").mark(|mark| (mark.from_ms, mark.to_ms) = (20_000, 20_050)).is(VIOLATION);
    failed("get").mark(|mark| mark.from_ms = 20_001).is(UNMARKED);
    failed("get").mark(|mark| mark.to_ms = 20_049).is(UNMARKED);
    for (request, expected) in [("get", VIOLATION), ("get r3", UNMARKED)] {
        let next = failed(request).down(2).mark(|mark| mark.from_ms = 20_010).0.terms.deadlines;
        failed(request)
            .mark(|mark| mark.to_ms = 20_010)
            .with(|all| all.terms.deadlines.extend(next))
            .is(expected);
    }
    failed("get").mark(|mark| mark.read_ms = 1_000).is(VIOLATION);
    failed("get").mark(|mark| mark.read_ms = 1_001).is(UNMARKED);
}

#[test]
fn only_a_forwarded_write_depends_on_a_failure_that_is_unnoticed() {
    failed("put 1 n4").down(1).unnoticed().is(UNMARKED);
    failed("put 1 n4").down(1).is(VIOLATION);
    failed("put 1 n4").down(2).unnoticed().is(VIOLATION);
    failed("put 1").down(2).unnoticed().is(VIOLATION);
    failed("get n4").down(2).unnoticed().is(VIOLATION);
}

#[test]
fn a_write_may_be_forwarded_past_a_replica_for_a_minute_after_its_failure() {
    for (earlier, ago_ms, failing, expected) in [
        (1, 59_999, 2, UNMARKED),
        (1, 60_000, 2, VIOLATION),
        (1, 1_000, 3, VIOLATION),
        (3, 1_000, 2, VIOLATION),
    ] {
        let late = run("a: put 1 n4 @70000-70050 => unknown 503").down(failing).unnoticed();
        let late = late.mark(|mark| (mark.from_ms, mark.to_ms) = (69_000, 80_000));
        let (to_ms, without) = (69_000 - ago_ms, vec![NodeNo(earlier)]);
        late.with(|observed| {
            observed.terms.faults_ms = 80_000;
            observed.terms.deadlines.push(Deadline { to_ms, without, ..Deadline::default() });
        })
        .is(expected);
    }
}

#[test]
fn remote_datacenters_count_only_for_requests_that_need_them() {
    failed("put 1").wan(500).down(4).down(5).down(6).is(VIOLATION);
    let each = || failed("put 1").with(|observed| observed.history.ops[0].asked.each = Some(2));

    each().wan(150).down(3).down(4).is(VIOLATION);
    each().wan(150).down(4).down(5).is(UNMARKED);
    let global = failed("get r4").wan(150).down(4).down(5).with(|observed| {
        observed.history.ops[0].asked.n = 6;
        observed.operator.global.insert(OpId(0));
    });
    global.is(VIOLATION);
    global.down(2).is(UNMARKED);
}

#[test]
fn the_listing_of_a_bucket_bears_as_many_faults_as_any_partition() {
    let listing = failed("get ~9000").with(|observed| observed.history.ops[0].asked.listed = true);
    listing.clone().down(4).down(6).is(VIOLATION);
    listing.down(4).down(5).is(UNMARKED);
}

#[test]
fn a_request_that_looks_for_the_writes_of_its_token_needs_all_storage_nodes() {
    for request in ["get", "patch t9 *"] {
        let text = format!(
            "a: put 1 n5 @10-15 => acked \n b: {request} from a @20000-20050 => unknown 503"
        );
        run(&text).down(5).is(UNMARKED);
        run(&text).down(6).is(VIOLATION);
    }
}

#[test]
fn a_replica_that_moves_needs_both_of_its_nodes() {
    let moving = || failed("get r3").ring(0, true, &[3]).ring(9_000, false, &[3, 4]);
    moving().is(VIOLATION);
    moving().down(3).ring(15_001, true, &[4]).is(UNMARKED);
    moving().down(3).ring(15_000, true, &[4]).is(VIOLATION);
    let three = failed("put 1 w3").ring(0, true, &[3]).with(|all| all.rules.n_changes = true);
    three.clone().down(2).is(VIOLATION);
    three.ring(9_000, false, &[3]).down(2).is(UNMARKED);
}

#[test]
fn a_deadline_has_only_the_parts_that_its_request_needs() {
    for (request, due_ms) in
        [("put 1", 30), ("put 1 *", 50), ("put 1 sloppy *", 70), ("put 1 sloppy w3", 730)]
    {
        let took = |ms| run(&format!("a: {request} @0-{ms} => acked")).down(2).verdict("latency");
        assert_eq!([took(due_ms), took(due_ms + 1)], [CHECKED, VIOLATION], "{request}");
    }
}

#[test]
fn a_register_works_with_a_majority_and_soon_gives_up_on_a_silent_replica() {
    let read = |start_ms: u64, end_ms: u64| {
        run("").with(|Evidence { registers, terms, .. }| {
            (registers.homes, registers.timeout_ns) =
                (vec![NodeNo::first(3).collect()], 1_000 * MS);
            let (client, node, start_ns, end_ns) =
                (crate::machine::ClientNo(1), NodeNo(1), start_ms * MS, end_ms * MS);
            let (asked, got) = (Asked::Read, Got::Failed(503));
            registers.requests = vec![Request {
                client,
                node,
                key: 0,
                asked,
                ttl_ns: None,
                is_long: false,
                got,
                start_ns,
                end_ns,
            }];
            let (nodes, span) = ([NodeNo(3)].into(), 20_010..30_000);
            terms.incidents = vec![incidents::Incident {
                nodes,
                steady: span.clone(),
                span,
                recovered_ms: 0,
                how: Failure::Silent,
            }];
        })
    };
    for (run, expected) in [
        (read(3_024, 3_050).down(3), VIOLATION),
        (read(3_023, 3_050).down(3), UNMARKED),
        (read(3_024, 3_050).down(3).unnoticed(), UNMARKED),
        (read(3_024, 3_050).down(4).unnoticed(), VIOLATION),
        (read(3_024, 3_050).down(2).down(3), UNMARKED),
    ] {
        assert_eq!(run.verdict("register-progress"), expected);
    }
    let hung = |end_ms| read(20_000, end_ms).down(3).unnoticed().verdict("register-failover");
    assert_eq!([hung(20_734), hung(20_735)], [CHECKED, VIOLATION]);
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
    let full = |at| slept().incident(Incident::Background(NodeNo(at)), 20_104, 20_104);
    let collected = |at_ms: u64| slept().with(|all| all.collected.push((KeyIndex(0), at_ms * MS)));
    for (case, run, expected) in [
        ("it slept on", slept(), VIOLATION),
        ("it woke too late", waited(20_901, "1,2", 20_100), VIOLATION),
        ("it woke", waited(20_111, "1,2", 20_100), CHECKED),
        ("the write came at the end", waited(20_901, "refused 304", 20_800), UNMARKED),
        ("a home replica is down", slept().down(2), UNMARKED),
        ("copies became hints", full(2), UNMARKED),
        ("collected meanwhile", collected(20_500), UNMARKED),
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
