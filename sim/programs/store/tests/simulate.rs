//! The production program `starling` as a guest, with its real runtime and the Rust client. It runs
//! the program that the variable `STARLING_NODE` names, or that of `cargo build --release`.

use std::sync::LazyLock;

use serde::{Deserialize, Serialize};
use starling_client::{Bucket, Error, Options, Store};
use starling_guest::{Guests as _, Program, mutant};
use starling_harness::{Call, Outcome, Rng, Server, Sim, Violation, invariant};

const BUILT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../target/release/starling");

/// Adds a sibling to a key, or reads all of them.
#[derive(Debug, Serialize, Deserialize)]
struct Op {
    key: u64,
    added: Option<u64>,
}

#[starling_harness::test(seeds = 50)]
fn quorum_reads_show_acked_writes(sim: &mut Sim) {
    sim.program("node", 3, node).ready_on(8001);
    let draw = |rng: &mut Rng| Op {
        key: rng.within(1, 6),
        added: rng.chance(50).then(|| rng.within(1, 1 << 50)),
    };
    sim.tokio_clients(2, draw, call).per_second(4).last((1..=6).map(|key| Op { key, added: None }));
    sim.check(invariant("fresh and no phantom", check));
    sim.mutant("one-replica", "reads and writes wait for one replica of three");
}

/// With three nodes there are no fallbacks, so the quorums are strict.
fn node(server: &Server) -> Program {
    let (name, ip) = (&server.name, server.ip);
    let level = if mutant("one-replica") { "one" } else { "quorum" };
    let config = format!(
        "cluster: guests\nnode: {name}\ndata: /data/store\nhttp: {ip}:8001\nrpc: {ip}:7001\n\
         founders: [node-1, node-2, node-3]\nseeds: [node-1:7001, node-2:7001, node-3:7001]\n\
         replication: {{ n: 3, r: {level}, w: {level} }}\n"
    );
    let program = Program::new(std::env::var("STARLING_NODE").unwrap_or(BUILT.to_owned()));
    program.file("/etc/starling.yml", config).args(["serve", "--config", "/etc/starling.yml"])
}

async fn call(op: Op) -> Outcome<Vec<u64>> {
    static BUCKET: LazyLock<Bucket> = LazyLock::new(|| {
        let nodes = [1, 2, 3].map(|number| format!("http://127.1.0.{number}:8001"));
        Store::new(&nodes, Options::default()).unwrap().bucket("b")
    });
    let key = op.key.to_string();
    let values = match op.added {
        Some(value) => BUCKET.put(&key, &value, "").await.map(|_| Vec::new()),
        None => BUCKET.get(&key).await.map(|entry| entry.values),
    };
    match values {
        Ok(values) => Outcome::Ok(values.iter().map(|value| value.as_u64().unwrap()).collect()),
        Err(Error::NotFound { .. }) => Outcome::Ok(Vec::new()),
        Err(_) => Outcome::Unknown,
    }
}

fn check(calls: &[Call<Op, Vec<u64>>]) -> Result<(), Violation> {
    for (at, read) in calls.iter().enumerate().filter(|(_, call)| call.op.added.is_none()) {
        let Outcome::Ok(shown) = &read.outcome else { continue };
        let mut writes = calls.iter().enumerate().filter(|(_, write)| write.op.key == read.op.key);
        let was_sent =
            |value: &u64| writes.clone().any(|(_, write)| write.op.added == Some(*value));
        if !shown.iter().all(was_sent) {
            return Err(Violation::new("a read shows a value that nobody wrote", [at]));
        }
        let missed = writes.find(|(_, write)| {
            let is_acked = matches!(write.outcome, Outcome::Ok(_)) && write.to_ns < read.from_ns;
            is_acked && write.op.added.is_some_and(|value| !shown.contains(&value))
        });
        if let Some((write, _)) = missed {
            return Err(Violation::new("a read misses an acked write", [write, at]));
        }
    }
    Ok(())
}
