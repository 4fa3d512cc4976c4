//! Small bundles, and the plans that come of them.

use std::time::Duration;

use starling::http::date::rfc3339_us;

use super::{Bundle, Imported, import};
use crate::plan::{At, ClusterPlan, Level, RingChange, StoreFault};

const LAST: Duration = Duration::from_secs(900);

/// A cluster of three nodes called a, b and c, whose gauges were read every 5 s for a minute.
/// `events` are of a node, at a second.
fn bundle(events: &[(&str, u64, &str)]) -> Bundle {
    let mut bundle = Bundle::default();
    let member = |name| format!(r#"{{"name":"{name}","zone":"z","datacenter":"d","vnodes":256}}"#);
    let members = ["a", "b", "c"].map(member).join(",");
    let time = |second: u64| rfc3339_us(1_800_000_000_000_000 + second * 1_000_000);
    for node in ["a", "b", "c"] {
        let gauges = (0..=12).map(|at| {
            // c joins after half a minute.
            let partitions = if node == "c" && at < 6 { 0 } else { 64 };
            format!(
                r#"{{"time":"{}","reads":3000,"writes":1000,"copies":2,"partitions":{partitions}}}"#,
                time(at * 5)
            )
        });
        let of_node = events.iter().filter(|(by, _, _)| *by == node);
        let events = of_node.map(|(_, at, rest)| format!(r#"{{"time":"{}",{rest}}}"#, time(*at)));
        bundle.add(node, "gauges.jsonl", &gauges.collect::<Vec<_>>().join("\n"));
        bundle.add(node, "events.jsonl", &events.collect::<Vec<_>>().join("\n"));
        bundle.add(node, "cluster.json", &format!(r#"{{"members":[{members}]}}"#));
    }
    let settings = r#"{"replication":{"n":2,"r":"one","w":"2"},"ring":{"partitions":64}}"#;
    bundle.add("b", "settings.json", settings);
    bundle
}

/// What happens to which nodes, at which second, for how many milliseconds.
fn faults(plan: &ClusterPlan) -> Vec<(StoreFault, At, u64)> {
    plan.faults.iter().map(|fault| (fault.what.clone(), fault.at.clone(), fault.for_ms)).collect()
}

#[test]
fn killed_node_and_a_part_of_the_requests_are_in_the_plan() {
    let Imported { plan, notes } = import(
        &bundle(&[
            ("a", 10, r#""event":"rpc_lost","peer":"b","calls":2"#),
            ("c", 10, r#""event":"rpc_lost","peer":"b","calls":0"#),
            ("a", 14, r#""event":"member_suspect","member":"b","incarnation":1"#),
            ("c", 15, r#""event":"member_suspect","member":"b","incarnation":1"#),
            ("c", 16, r#""event":"member_down","member":"b","incarnation":1"#),
            ("a", 40, r#""event":"member_restarted","member":"b","incarnation":2"#),
            ("c", 41, r#""event":"member_restarted","member":"b","incarnation":2"#),
            ("a", 41, r#""event":"member_up","member":"b","incarnation":2"#),
            ("a", 50, r#""event":"copy_kept","key":"0000000000000ada""#),
        ]),
        LAST,
    )
    .unwrap();
    let [_, b, c] = [0, 1, 2].map(crate::machine::NodeNo::at_index);
    assert_eq!(faults(&plan), [(StoreFault::Crash { node: b }, At::Ms(10_000), 30_000)]);
    assert!(notes.contains(&"after 10.0 s, n2 (b) was killed for 30.0 s".to_owned()), "{notes:?}");
    assert_eq!((plan.settings.replicas, plan.settings.write_quorum), (2, Level::Count(2)));
    let joined = RingChange { at_ms: 25_000, join: vec![c], ..plan.changes[0].clone() };
    assert_eq!(plan.changes, [joined]);
    // 3 nodes, 13 samples, 4,000 requests each.
    assert!((1_800..=2_000).contains(&plan.operations.len()), "{}", plan.operations.len());
    assert_eq!(plan.keys(), ["b/k1"]);
}

#[test]
fn node_that_is_cut_off_is_isolated_and_the_others_are_not() {
    let mut seen = Vec::new();
    for (by, member) in [("a", "b"), ("c", "b"), ("b", "a"), ("b", "c")] {
        for (at, event) in [(20, "suspect"), (22, "down"), (35, "up")] {
            seen.push((by, at, format!(r#""event":"member_{event}","member":"{member}""#)));
        }
    }
    let seen: Vec<_> = seen.iter().map(|(by, at, rest)| (*by, *at, rest.as_str())).collect();
    let plan = import(&bundle(&seen), LAST).unwrap().plan;
    let node = crate::machine::NodeNo(2);
    let isolated = StoreFault::Isolate { node, clients: false };
    assert_eq!(faults(&plan), [(isolated, At::Ms(20_000), 15_000)]);
}

#[test]
fn member_without_records_holds_data_only_if_a_replica_needs_it() {
    let spares_without = |silent: &str| {
        let mut bundle = bundle(&[]);
        bundle.nodes.remove(silent);
        let plan = import(&bundle, LAST).unwrap().plan;
        Vec::from_iter(plan.nodes.iter().map(|node| node.spare))
    };
    // There are two replicas, and c is known to have joined later.
    assert_eq!(spares_without("a"), [false, false, true]);
    assert_eq!(spares_without("c"), [false, false, true]);
}

#[test]
fn empty_bundle_is_refused_with_what_to_do() {
    let refused = import(&Bundle::default(), LAST).unwrap_err().to_string();
    assert!(refused.contains("starling debug"), "{refused}");
}
