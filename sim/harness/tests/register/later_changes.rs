//! A change of a plan at some time leaves the trace before that time alone.

use serde_json::{Value, json};
use starling_harness::Sim;
use starling_harness::plan::Plan as _;
use starling_harness::register::Op;
use starling_harness::subject::{Keeping, Subject as _};

use super::{application, call, database};

/// The time of all changes.
const AT_MS: u64 = 15_000;

type Change = fn(&mut Value);

const CHANGES: [(&str, Change); 7] = [
    ("a fault is added", |plan| {
        list(plan, "faults").insert(0, pause(json!({ "ms": AT_MS })));
    }),
    ("a trigger is added", |plan| {
        let on = json!({ "event": "disk_sync", "machine": "n1", "count": 1_000_000 });
        list(plan, "faults").insert(0, pause(json!({ "on": on })));
    }),
    ("faults are removed", |plan| list(plan, "faults").retain(|one| !is_later(&one["at"]["ms"]))),
    ("faults are changed", |plan| {
        for fault in list(plan, "faults").iter_mut().filter(|one| is_later(&one["at"]["ms"])) {
            (fault["for_ms"], fault["what"]) = (json!(7), json!({ "crash": { "node": "n2" } }));
        }
    }),
    ("a request is added", |plan| {
        let op = Op::Read { key: "new".to_owned() };
        let added = json!({ "id": 1_000_000, "at_ms": AT_MS, "client": "c1", "op": op });
        list(plan, "operations").insert(0, added);
    }),
    ("requests are removed", |plan| list(plan, "operations").retain(|op| !is_later(&op["at_ms"]))),
    ("the run ends earlier", |plan| {
        plan["length"] = json!({ "faults_ms": AT_MS, "total_ms": AT_MS });
    }),
];

fn list<'a>(plan: &'a mut Value, name: &str) -> &'a mut Vec<Value> {
    plan[name].as_array_mut().unwrap()
}

fn is_later(ms: &Value) -> bool {
    ms.as_u64().is_some_and(|ms| ms >= AT_MS)
}

fn pause(at: Value) -> Value {
    json!({ "id": 1_000, "at": at, "for_ms": 500, "what": { "pause": { "node": "n1" } } })
}

#[test]
fn a_later_change_leaves_the_earlier_run_alone() {
    let mut sim = Sim::default();
    sim.role("db", 1, database).ready_on(6379);
    sim.role("app", 2, application).ready_on(80);
    sim.clients(4, Op::draw, async |op: Op| call("app:80", &op).await).per_second(5);
    // The lines up to a fault that marks the time of the changes.
    let past = |plan: &Value| {
        let (_, mut lines) = sim.run(&sim.read(&plan.to_string()).unwrap(), Keeping::Trace);
        lines.truncate(lines.iter().position(|line| line.ends_with(" is 1 times slower")).unwrap());
        lines
    };
    for seed in 1..=8 {
        let mut plan: Value = serde_json::from_str(&sim.draw(seed).to_json()).unwrap();
        let what = json!({ "slow_disk": { "node": "n1", "factor": 1 } });
        let mark = json!({ "id": 999, "at": { "ms": AT_MS - 1 }, "for_ms": 1, "what": what });
        list(&mut plan, "faults").push(mark);
        let before = past(&plan);
        assert!(before.len() > 100, "seed {seed}: {before:?}");
        for (name, change) in CHANGES {
            let mut changed = plan.clone();
            change(&mut changed);
            let lines = past(&changed);
            let first = before.iter().zip(&lines).find(|(one, other)| one != other);
            assert_eq!((first, lines.len()), (None, before.len()), "seed {seed}: {name}");
        }
    }
}
