//! A change of a plan at some time leaves the trace before that time alone.

use crate::machine::{ClientNo, Machine, NodeNo};
use crate::plan::{Action, At, ClusterPlan, Moment, Operation, PlannedFault, StoreFault, Trigger};
use crate::run::{Keeping, run_version};

/// The time of all changes.
const AT_MS: u64 = 5_000;

/// A fault that begins just before them, and so marks that time in the trace.
const MARK: StoreFault = StoreFault::SlowDisk { node: NodeNo(1), factor: 1 };

fn fault(id: u32, at_ms: u64, what: StoreFault) -> PlannedFault {
    PlannedFault::new(1_000 + id, At::Ms(at_ms), 500, what)
}

fn snapshot() -> StoreFault {
    StoreFault::Snapshot { node: NodeNo(1), power_after_us: None }
}

/// The lines of the trace up to the mark, and the digest of the whole run.
fn past(plan: &ClusterPlan) -> (Vec<String>, String) {
    let finished = run_version(plan, Keeping::Trace, None);
    let mut lines = finished.lines();
    let mark = lines.iter().position(|line| line.ends_with("n1 is 1 times slower"));
    lines.truncate(mark.expect("the mark has begun"));
    (lines, finished.report.digest)
}

fn add_faults(plan: &mut ClusterPlan) {
    let event = Moment::DISK_SYNC.name().to_owned();
    let machine = Machine::Node(NodeNo(1));
    let never = At::On(Trigger { event, machine, count: u64::MAX, after_us: 0 });
    let pause = fault(2, AT_MS, StoreFault::Pause { node: NodeNo(1) });
    let added = [
        PlannedFault { id: 2_000, at: never, ..pause.clone() },
        pause,
        fault(3, AT_MS, snapshot()),
    ];
    plan.faults.splice(..0, added);
}

/// Each client reads new keys, one beside each key that a listing covers.
fn add_requests(plan: &mut ClusterPlan) {
    let old = plan.operations.clone();
    let added = old.into_iter().zip(100_000..).map(|(old, id)| Operation {
        id,
        at_ms: AT_MS,
        key: format!("{}-new", old.key),
        action: Action::Get,
        ttl_s: None,
        ..old
    });
    plan.operations.splice(..0, added.take(40));
}

fn reseed(plan: &mut ClusterPlan) {
    plan.reseed = serde_json::from_str(&format!(r#"[{{"at_ms":{AT_MS},"seed":1}}]"#)).unwrap();
}

fn remove_all_and_end_earlier(plan: &mut ClusterPlan) {
    plan.operations.retain(|operation| operation.at_ms < AT_MS);
    plan.faults.retain(|fault| !matches!(fault.at, At::Ms(AT_MS..)));
    (plan.length.faults_ms, plan.length.total_ms) = (AT_MS, AT_MS);
}

#[test]
fn a_later_change_leaves_the_earlier_run_alone() {
    let is_small = |plan: &ClusterPlan| plan.nodes.len() <= 4 && plan.changes.is_empty();
    let lists = |op: &Operation| matches!(op.action, Action::ListBucket { .. }) && op.at_ms < 3_000;
    let wanted: [&dyn Fn(&ClusterPlan) -> bool; 2] =
        [&|plan| plan.operations.iter().any(lists), &|plan| plan.faults.len() > 3];
    for is_wanted in wanted {
        let mut plan = (1..).map(ClusterPlan::draw).filter(is_small).find(is_wanted).unwrap();
        (plan.length.faults_ms, plan.length.total_ms) = (AT_MS + 2_000, AT_MS + 2_000);
        plan.faults.extend([fault(0, AT_MS - 1, MARK), fault(1, 2_000, snapshot())]);
        plan.clients[ClientNo(1).index()].batch_max = Some(50);
        plan.formed_batches = true;
        let (before, digest) = past(&plan);
        for (at, change) in
            [add_faults, add_requests, remove_all_and_end_earlier, reseed].iter().enumerate()
        {
            let mut changed = plan.clone();
            change(&mut changed);
            let (lines, other) = past(&changed);
            let first = before.iter().zip(&lines).find(|(one, other)| one != other);
            assert_eq!(
                (first, lines.len()),
                (None, before.len()),
                "seed {}, change {at}",
                plan.seed
            );
            assert_ne!(digest, other, "change {at} does nothing");
        }
    }
}

#[test]
fn a_saved_plan_keeps_its_batches() {
    let digest = |plan: &ClusterPlan| run_version(plan, Keeping::Nothing, None).report.digest;
    let saved = include_str!("../../../../../tests/releases/8b81fa9f/plans/87.json");
    let saved = ClusterPlan::from_json(saved).unwrap();
    let mut one_by_one = saved.clone();
    one_by_one.formed_batches = true;
    let mut formed = one_by_one.clone();
    formed.form_batches();
    assert_eq!(digest(&saved), digest(&formed));
    assert_ne!(digest(&saved), digest(&one_by_one));
}
