//! Plans under load replay from their files, and each check has its edge. The plans in `seeds/`
//! show that the checks find their mutants.

use starling_harness::plan::Plan as _;

use super::clients::RequestTally;
use super::nodes::Backlogs;
use super::*;
use crate::machine::NodeNo;
use crate::plan::any::AnyPlan;

fn explain(check: impl FnOnce(&mut Report)) -> String {
    let mut report = Report::new(Verdict::Ok);
    check(&mut report);
    assert_eq!(report.verdict == Verdict::Ok, report.explanation().is_empty());
    report.explanation()
}

#[test]
fn a_sick_node_may_cost_half_of_the_requests() {
    let measured = |succeeded, failed| Measurements {
        requests: [(NodeNo(2), RequestTally { succeeded, failed })].into(),
        ..Measurements::default()
    };
    let compare =
        |dead, sick| explain(|report| checks::check_sickness("n1 is slow", &dead, &sick, report));
    assert_eq!(compare(measured(100, 0), measured(50, 3)), "");
    assert!(compare(measured(100, 0), measured(49, 0)).contains("/sick-no-worse-than-dead]"));
    assert!(compare(measured(100, 0), Measurements::default()).contains(" 0 requests at n2"));
    assert!(compare(measured(0, 9), measured(0, 9)).contains("/load-accepted]"));
}

#[test]
fn each_backlog_may_vary_but_not_keep_growing() {
    let findings = |samples: [u64; 2]| {
        let all = |n| Backlogs { dead_keys: n, hints: n, memory_bytes: n, disk_bytes: n };
        let backlogs = [(NodeNo(1), samples.map(all).to_vec())].into();
        let measured = Measurements { backlogs, ..Measurements::default() };
        explain(|report| checks::check_backlogs(&measured, report)).matches('[').count()
    };
    assert_eq!(findings([1_000, 1_320]), 0);
    assert_eq!(findings([1_000, 1_321]), 2);
    assert_eq!(findings([3_000_000, 5_000_000]), 4);
}

#[test]
fn a_plan_is_read_as_it_was_saved_and_an_impossible_one_is_refused() {
    for plan in
        (0..50).flat_map(|seed| [LoadPlan::draw_backlog(seed), LoadPlan::draw_sickness(seed)])
    {
        let saved = format!("\u{feff}{}", plan.to_json().replace('\n', "\r\n"));
        assert_eq!(AnyPlan::from_json(&saved).unwrap(), AnyPlan::Load(plan));
    }
    let mut plan = LoadPlan::draw_sickness(1);
    plan.load.pause_ms = 0;
    let error = AnyPlan::from_json(&plan.to_json()).unwrap_err().to_string();
    assert!(error.contains("`pause_ms` is 0: use 1 to 1000"), "{error}");
}
