//! Transactions, logs, and queues that promise more, in Redis.

use starling_tests::needs;

use crate::Project;

fn project(keys: &str) -> Option<Project> {
    needs::REDIS.find()?;
    Some(Project::new(&format!(
        "
services:
  db:
    command: redis-server --protected-mode no --appendonly yes --appendfsync ${{FSYNC:-always}}
workload: {{ protocol: resp, target: 'db:6379', strict: true, rate: 10, {keys} }}
faults: [power_loss, partition]
duration: 20s
"
    )))
}

#[test]
fn transactions_and_logs_hold_only_with_syncs() {
    for (model, more) in
        [("transactions", "isolation: STRICT SERIALIZABLE"), ("log", "max_value_size: 99")]
    {
        let Some(project) = project(&format!("model: {model}, {more}")) else { return };
        project.expect("sweep --seeds 1..7", 0, &[]);
        project.expect("FSYNC=no sweep --seeds 1..31", 1, &[&format!("[{model}]")]);
    }
}

#[test]
fn a_list_keeps_the_promises_of_a_queue_and_a_stack_or_a_ring_does_not() {
    let plain = "operations: [enqueue, dequeue], exactly_once: true, ordered: true";
    for (keys, code, text) in [
        (plain, 0, "all ok"),
        (&format!("{plain}, requests: {{ dequeue: LPOP queue }}"), 1, "is overtaken"),
        (
            "exactly_once: true, requests: { ack: \"EVAL 'redis.call(ARGV[1], KEYS[1], 0, ARGV[2])' 1 queue LREM {{value}}\" }",
            1,
            "is consumed twice",
        ),
        ("exclusive: true", 1, "two consumers hold"),
        (&format!("{plain}, exclusive: true"), 64, "needs the operation `ack`"),
    ] {
        let Some(project) = project(&format!("model: queue, {keys}")) else { return };
        // A sweep ends at its first failure, and some mistakes need a race.
        let end = if code == 0 { 11 } else { 61 };
        project.expect(&format!("sweep --seeds 1..{end}"), code, &[text]);
    }
}
