//! The phase with real nodes: what it checks, and both sides of what it exempts.

use serde_json::{Value, json};
use starling_harness::report::{Report, Verdict};

use crate::plan::ClusterPlan;
use crate::run::{Keeping, run_version};

/// Runs the canonical plan with a dead n3, no requests, and `fields`.
fn run(replicas: u32, fields: &Value) -> Report {
    let mut plan: Value =
        serde_json::from_str(include_str!("../../../model/src/plan/canonical.json")).unwrap();
    (plan["faults"], plan["operations"]) = (json!([]), json!([]));
    plan["outages"] = json!([{"node": "n3", "how": "crash"}]);
    plan["settings"]["replicas"] = replicas.into();
    plan["settings"]["anti_entropy_ms"] = 10_000.into();
    plan.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    run_version(&ClusterPlan::from_json(&plan.to_string()).unwrap(), Keeping::Nothing, None).report
}

fn fault(at_ms: u64, for_ms: u64, kind: &str, node: &str) -> Value {
    json!({"id": at_ms, "at": {"ms": at_ms}, "for_ms": for_ms, "what": {kind: {"node": node}}})
}

/// The exemptions of the phase's checks in a run that passes.
fn exemptions(report: &Report) -> Vec<&str> {
    assert_eq!(report.verdict, Verdict::Ok, "{}", report.explanation());
    let exempt =
        report.events.keys().filter_map(|name| name.strip_prefix("exempt:")?.split('/').nth(1));
    let checks = ["core-", "hint-time", "repair-time", "split-ends"];
    exempt.filter(|name| checks.iter().any(|check| name.starts_with(check))).collect()
}

#[test]
fn each_kind_of_outage_is_checked_without_an_exemption() {
    for how in ["crash", "power_loss", "pause", "partition", "one_way"] {
        let report = run(3, &json!({"outages": [{"node": "n3", "how": how}]}));
        assert_eq!(exemptions(&report), [""; 0], "{how}");
        assert_eq!(report.events["checked:failure-detection"], 1, "{how}");
        assert_eq!(report.events["checked:availability/core-serves"], 8, "{how}");
    }
}

#[test]
fn a_slower_node_misses_its_bound() {
    let earlier = [fault(0, 9_000, "pause", "n3"), fault(12_000, 15_000, "pause", "n3")];
    for (mutant, check) in [
        ("silence-limit-is-tripled", "[failure-detection]"),
        ("each-suspicion-slows-detection", "[failure-detection]"),
        ("repair-period-is-tripled", "/repair-time]"),
        ("hints-wait-five-times-as-long", "/hint-time]"),
        ("down-members-stay-down", "/split-ends]"),
        ("reconnects-after-a-minute", "/hint-time]"),
    ] {
        // A rare turn may happen to come just in time.
        let is_found = [40_000, 47_000, 54_000].into_iter().any(|ms| {
            let length = json!({"faults_ms": ms, "total_ms": ms});
            let report = run(3, &json!({"mutant": mutant, "faults": earlier, "length": length}));
            report.explanation().contains(check)
        });
        assert!(is_found, "{mutant}");
    }
}

#[test]
fn an_emptied_copy_is_exempt_only_without_its_source() {
    let wiped = [fault(3_900, 9, "wiped_disk", "n1")];
    assert_eq!(exemptions(&run(3, &json!({"faults": wiped}))), [""; 0]);
    assert_eq!(exemptions(&run(2, &json!({}))), [""; 0]);
    assert_eq!(exemptions(&run(2, &json!({"faults": wiped}))), ["core-serves:unverified"]);
    let nodes = json!([{"zone": 1}, {"zone": 1}, {"zone": 1, "datacenter": 2}]);
    assert_eq!(exemptions(&run(1, &json!({"nodes": nodes}))), [""; 0]);
    let report = run(1, &json!({"nodes": nodes, "faults": wiped}));
    assert!(exemptions(&report).contains(&"repair-time:unverified"));
}

#[test]
fn a_ring_change_is_exempt_only_while_it_is_open() {
    let with_leave = |at_ms: u64| {
        let away = [fault(10_000, 9_000, "crash", "n3")];
        let changes = json!([{"at_ms": at_ms, "asked": ["n1"], "leave": ["n2"]}]);
        let length = json!({"faults_ms": 15_000, "total_ms": 15_000});
        run(2, &json!({"changes": changes, "faults": away, "length": length}))
    };
    assert_eq!(exemptions(&with_leave(1_000)), [""; 0]);
    assert!(exemptions(&with_leave(12_000)).contains(&"core-serves:ring-change"));
}

#[test]
fn joining_nodes_serve_though_no_voter_could_admit_them() {
    let spare = json!({"zone": 1, "spare": true});
    let cut = json!({"one_way": {"from": ["n1"], "to": ["n2", "n3"]}});
    let fields = json!({
        "nodes": [{"zone": 1}, spare, spare, {"zone": 1, "proxy": true}],
        "length": {"faults_ms": 20_000, "total_ms": 20_000},
        "changes": [{"at_ms": 19_000, "asked": ["n4"], "join": ["n2", "n3"], "copies": 2}],
        "contract": "availability",
        "outages": [{"node": "n1", "how": "partition"}],
        "faults": [{"id": 0, "at": {"ms": 5_000}, "for_ms": 15_000, "what": cut}],
    });
    let report = run(1, &fields);
    assert!(!exemptions(&report).iter().any(|name| name.starts_with("core-serves")));
    assert_eq!(report.events.get("went_on_without"), Some(&1));
}
