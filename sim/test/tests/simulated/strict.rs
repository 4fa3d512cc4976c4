//! Mistakes that only `strict` finds. Correct services pass it.

use serde_json::json;
use starling_tests::needs;

use super::Project;
use super::causes::fault;

fn redis(workload: &str) -> Option<Project> {
    (!needs::REDIS.is_missing()).then(|| Project::new(&format!("
services:
  db: {{ command: redis-server --protected-mode no --appendonly yes --appendfsync always --hz 1 }}
duration: 20s
faults: [crash, isolate]
workload: {{ protocol: resp, target: 'db:6379', rate: 10, strict: '${{STRICT:-true}}', {workload} }}")))
}

#[test]
fn redis_passes_with_each_model() {
    for model in [
        "register, max_value_size: 1k",
        "set, max_value_size: 99",
        "counter",
        "lock",
        "lock, lease: 2s",
        "queue",
        "queue, operations: [enqueue, dequeue]",
    ] {
        let Some(project) = redis(&format!("model: {model}")) else { return };
        project.expect("sweep --seeds 0..4 --branches 4", 0, &["\n  recovery "]);
    }
}

#[test]
fn each_demand_finds_its_mistake() {
    for (demand, workload, code, violation) in [
        (
            "no_duplicates",
            "set, requests: { add: 'RPUSH s {{value}} {{value}}', read: LRANGE s 0 -1 }",
            1,
            "is duplicated",
        ),
        (
            "recovery",
            "lock, lease: 4s, requests: { acquire: 'SET lock {{owner}} NX' }",
            2,
            "the response is Busy",
        ),
        ("unreliable_clients", "lock, lease: 4s, requests: { release: DEL lock }", 1, "two owners"),
        ("unreliable_clients", "queue, requests: { dequeue: RPOP queue }", 1, "the queue has lost"),
    ] {
        let Some(project) = redis(&format!("model: {workload}")) else { return };
        let file = std::fs::read_to_string(project.path("starling.yml")).unwrap();
        project.write("starling.yml", &file.replace("crash, isolate", "none"));
        project.expect(&format!("STRICT=-{demand} sweep --seeds 1..5"), 0, &[]);
        project.expect(&format!("STRICT={demand} sweep --seeds 1..100"), code, &[violation]);
    }
}

#[test]
fn as_many_replicas_must_serve_as_before() {
    if needs::REDIS.is_missing() {
        return;
    }
    let project = Project::new(
        "
services: { db: { command: 'sh db.sh {{number}}', replicas: 3, environment: [FIRST, LATER] } }
duration: 20s
workload: { protocol: resp, target: 'db:6379', requests: { a: SET a 1 }, strict: true }",
    );
    project.write(
        "db.sh",
        "mkdir once && serving=$FIRST || serving=$LATER
case $serving in *$1*) lacks=0;; *) lacks=1;; esac
exec redis-server --protected-mode no --hz 1 --min-replicas-to-write $lacks",
    );
    project.plan(
        (1..4)
            .map(|node| fault(node, 1_000, &json!({"crash": {"node": format!("n{node}")}})))
            .collect(),
        0,
    );
    let replay = "replay 'my app/plan.json'";
    project.expect(&format!("FIRST=1 LATER=3 {replay} --counts"), 0, &["never-worked"]);
    project.expect(
        &format!("FIRST=123 LATER=13 {replay}"),
        2,
        &["worked on 3 of", "now on 2: a at db-2:6379: NOREPLICAS"],
    );
}
