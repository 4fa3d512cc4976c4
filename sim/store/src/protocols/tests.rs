//! Each protocol passes alone, and fails with each of some mutants.

use starling_harness::plan::Plan as _;
use starling_harness::report::Verdict;
use starling_harness::subject::Subject as _;

use super::*;
use crate::plan::any::AnyPlan;
use crate::subject::Store;

const ALL: [Protocol; 5] = [
    Protocol::Gossip,
    Protocol::Handoff,
    Protocol::AntiEntropy,
    Protocol::Ring,
    Protocol::Replicas,
];

#[test]
fn a_plan_passes_and_replays_from_its_file() {
    for protocol in ALL {
        let plan = ProtocolPlan::draw(protocol, 1);
        let (report, trace) = run(&plan, Keeping::Trace);
        assert_eq!(report.verdict, Verdict::Ok, "{}", report.explanation());
        assert!(trace.iter().any(|line| line.raw.contains("episode 1: ")), "{trace:?}");
        let saved = format!("\u{feff}{}", plan.to_json().replace('\n', "\r\n"));
        assert_eq!(AnyPlan::from_json(&saved).unwrap(), AnyPlan::Protocol(plan.clone()));
        assert_eq!(run(&plan, Keeping::Nothing).0, report);
        assert_ne!(run(&plan.reseeded(2), Keeping::Nothing).0.digest, report.digest);
    }
}

/// Keys are collected while an exchange over a slow WAN still has them in its list.
#[test]
fn a_slow_exchange_sends_no_collected_key() {
    let plan = ProtocolPlan::draw(Protocol::AntiEntropy, 818_134);
    let (report, _) = run(&plan, Keeping::Nothing);
    assert_eq!(report.verdict, Verdict::Ok, "{}", report.explanation());
}

/// The ballot for an era finishes a vote of the old one, whose number a node that is down knows.
#[test]
fn an_era_does_not_wait_for_a_node_that_has_left() {
    let mut plan = ProtocolPlan::draw(Protocol::Ring, 1_019_970);
    plan.episodes.truncate(4);
    let (report, trace) = run(&plan, Keeping::Trace);
    assert_eq!(report.verdict, Verdict::Ok, "{}", report.explanation());
    let limit = "only a node that had left knows a later ring";
    assert!(trace.iter().any(|line| line.raw.contains(limit)), "find another seed");
}

/// Between two ballots of one proposal, a ring is decided and its voters are restored.
#[test]
fn an_era_waits_for_a_spare_node_that_is_cut_off_during_the_vote() {
    let mut plan = ProtocolPlan::draw(Protocol::Ring, 2_011_260);
    plan.episodes.truncate(3);
    let (report, _) = run(&plan, Keeping::Nothing);
    assert_eq!(report.verdict, Verdict::Ok, "{}", report.explanation());
}

#[test]
fn mutants_fail_in_their_checks_with_a_short_trace() {
    for (protocol, mutant, check) in [
        (Protocol::Gossip, "silence-limit-is-tripled", "[failure-detection]"),
        (Protocol::Gossip, "one-report-means-down", "/false-positive]"),
        (Protocol::Gossip, "down-members-stay-down", "/up-after-healing]"),
        (Protocol::Gossip, "goodbye-is-ignored", "/goodbye-heard]"),
        (Protocol::Gossip, "cluster-id-is-ignored", "/clusters-apart]"),
        (Protocol::Gossip, "any-directory-follows-the-seeds", "/clusters-apart]"),
        (Protocol::Gossip, "remembered-address-is-a-seed", "/clusters-apart]"),
        (Protocol::Gossip, "former-cluster-id-is-forgotten", "/configured-id]"),
        (Protocol::Handoff, "old-hint-ends-as-a-hint", "/deliver-before-drop]"),
        (Protocol::Handoff, "hints-wait-five-times-as-long", "/hint-time]"),
        (Protocol::Handoff, "backlog-is-not-spread", "/hint-pace]"),
        (Protocol::Handoff, "failed-hint-stays-in-flight", "/at-rest]"),
        (Protocol::AntiEntropy, "cut-key-list-ends-its-leaf", "/exchange-complete]"),
        (Protocol::AntiEntropy, "tree-keeps-old-hashes", "/hash-trees]"),
        (Protocol::AntiEntropy, "absence-proves-a-delete", "[convergence]"),
        (Protocol::AntiEntropy, "one-exchange-verifies-a-copy", "/compare-before-verify]"),
        (Protocol::AntiEntropy, "repair-period-is-tripled", "/repair-time]"),
        (Protocol::Ring, "first-response-decides-the-ring", "/one-history]"),
        (Protocol::Ring, "half-of-the-voters-decide", "/one-history]"),
        (Protocol::Ring, "unadmitted-directory-votes", "/one-history]"),
        (Protocol::Ring, "era-begins-without-a-voter", "/one-history]"),
        (Protocol::Ring, "directory-never-asks", "/ring-settles]"),
        (Protocol::Ring, "unadmitted-directory-serves", "/one-holder]"),
        (Protocol::Ring, "receiver-denies-what-it-took", "/one-holder]"),
        (Protocol::Ring, "old-copy-is-discarded", "/last-copy-kept]"),
        (Protocol::Replicas, "equal-stamp-ignores-the-dot", "/versions]"),
        (Protocol::Replicas, "slowest-clock-starts-a-ttl", "/lifetime]"),
        (Protocol::Replicas, "renewal-trusts-its-clock", "/latest-renewal]"),
        (Protocol::Replicas, "keep-alive-needs-a-context", "/patch-refusal]"),
        (Protocol::Replicas, "removed-before-it-expires", "/collected-when-dead]"),
        (Protocol::Replicas, "tombstone-is-collected-too-early", "/stays-deleted]"),
        (Protocol::Replicas, "digest-leaves-context-out", "/equal-copies]"),
    ] {
        let explain = |seed| {
            let mut plan = ProtocolPlan::draw(protocol, seed);
            plan.mutant = Some(mutant.to_owned());
            run(&plan, Keeping::Nothing).0.explanation()
        };
        let found = (1..100).map(explain).find(|text| text.contains(check));
        let found = found.unwrap_or_else(|| panic!("{check} misses {mutant}"));
        // The merges of a key follow the trace, with up to five lines for each replica. So does the
        // state of each node of a ring.
        let is_trace =
            |line: &&str| !line.contains("All writes of ") && !line.contains("n1: ring ");
        let lines = found.lines().take_while(is_trace).count();
        assert!((3..=17).contains(&lines), "{mutant}: {lines} lines");
    }
}

#[test]
fn an_impossible_plan_is_refused_by_name() {
    for (fields, expected) in [
        (r#""protocol":"paxos","members":3"#, "unknown variant `paxos`"),
        (r#""protocol":"gossip","members":1"#, "use 2 to 50"),
        (r#""protocol":"gossip","members":51"#, "use 2 to 50"),
        (r#""protocol":"replicas","members":16"#, "use 2 to 15"),
        (r#""protocol":"gossip","members":3,"rare":["x"]"#, "or knob \"x\""),
        (r#""protocol":"gossip","members":3,"mutant":"x""#, "no mutant \"x\""),
        (r#""protocol":"gossip","members":3,"faults":[]"#, "unknown field `faults`"),
        (r#""protocol":"gossip","members":3,"#, "trailing comma"),
    ] {
        let text = format!(r#"{{"version":1,"seed":1,"episodes":[1],{fields}}}"#);
        let error = Store::default().read(&text).unwrap_err().to_string();
        assert!(error.contains(expected), "{fields}: {error}");
    }
}

/// Only the other datacenter remembers a dead proxy, and two of its members report it.
#[test]
fn a_member_that_never_knew_a_dead_one_is_its_local_witness() {
    let mut plan = ProtocolPlan::draw(Protocol::Gossip, 17_674);
    plan.episodes = vec![3, 293];
    let (report, _) = run(&plan, Keeping::Nothing);
    assert_eq!(report.verdict, Verdict::Ok, "{}", report.explanation());
    plan.mutant = Some("remote-reports-hide-a-witness".to_owned());
    assert_eq!(run(&plan, Keeping::Nothing).0.verdict, Verdict::Liveness, "find another episode");
}
