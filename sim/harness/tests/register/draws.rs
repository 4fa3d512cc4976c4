//! What the plans of a sweep have, and what they leave out.

use std::time::Duration;

use starling_harness::plan::{At, Cause, Plan as _};
use starling_harness::subject::Subject as _;
use starling_harness::{Script, Sim};

fn plans(seconds: Option<u64>, seeds: std::ops::Range<u64>) -> Vec<Script> {
    let mut sim = Sim::default();
    for name in ["db", "api", "worker"] {
        sim.role(name, 1, |_| std::future::pending::<()>());
    }
    seconds.inspect(|seconds| sim.length(Duration::from_secs(*seconds)));
    seeds.map(|seed| sim.draw(seed)).collect()
}

#[test]
fn any_25_seeds_in_a_row_have_a_lone_outage_and_a_lone_deploy_of_each_role() {
    let outages = ["crash", "power_loss", "away", "crash_minority", "full_restart"];
    for plans in plans(None, u64::MAX - 100..u64::MAX).windows(25) {
        for (node, names) in
            (1..=3).flat_map(|node| [(node, &outages[..]), (node, &["rolling_restart"])])
        {
            let fits = |what: &Cause| matches!(what, Cause::Common(kind) if names.contains(&kind.name()) && kind.nodes().iter().all(|one| one.0 == node));
            let mut all = plans.iter().map(Script::faults).filter(|faults| !faults.is_empty());
            assert!(
                all.any(|faults| faults.iter().all(|fault| fits(&fault.what))),
                "{node}, {names:?}"
            );
        }
    }
}

#[test]
fn faults_last_from_milliseconds_to_minutes_and_leave_time_to_recover() {
    let [usual, long, ..] = [None, Some(600), Some(20), Some(41), Some(3_600)].map(|seconds| {
        let mut lengths = Vec::new();
        for plan in plans(seconds, 0..400) {
            let end_ms = plan.stage().length.faults_ms;
            assert!(seconds.is_none_or(|seconds| end_ms == seconds * 1_000));
            for fault in plan.faults() {
                lengths.push(fault.for_ms);
                if let (At::Ms(at_ms), 25_001..) = (fault.at, fault.for_ms) {
                    assert!(at_ms + 2 * fault.for_ms - 25_000 <= end_ms);
                }
            }
        }
        lengths.sort_unstable();
        lengths
    });
    assert!(usual[0] < 5 && usual[usual.len() - 1] > 100_000);
    assert!(long.len() > 4 * usual.len() && long[long.len() - 1] > 240_000);
}
