//! Three nodes of openraft are linearizable under partitions, crashes and power loss.

use std::sync::LazyLock;

use reqwest::StatusCode;
use starling_guest::{Guests as _, Program, mutant};
use starling_harness::register::{Op, Register, Response};
use starling_harness::{Outcome, Server, Sim, linearizable};

#[starling_harness::test(seeds = 100)]
fn raft_is_linearizable(sim: &mut Sim) {
    let program = |server: &Server| {
        Program::call(raft_example::main)
            .env("ID", server.index + 1)
            .env("SYNC", !mutant("no-sync"))
    };
    sim.program("raft", 3, program).ready_on(8080);
    sim.tokio_clients(3, Op::draw, call).per_second(3);
    sim.check(linearizable(Register::default()).by_key(Op::key));
    sim.mutant("no-sync", "the log is written, but not synced");
}

/// Tries each node until one is the leader.
async fn call(op: Op) -> Outcome<Response> {
    static HTTP: LazyLock<reqwest::Client> = LazyLock::new(reqwest::Client::new);
    let value = if let Op::Write { value, .. } = op { Some(value) } else { None };
    for node in 1..=3 {
        let request = HTTP.post(format!("http://raft-{node}:8080")).json(&(op.key(), value));
        let reply = match request.send().await {
            Ok(reply) if reply.status() == StatusCode::MISDIRECTED_REQUEST => continue,
            Err(error) if error.is_connect() => continue,
            Ok(reply) => reply.json().await,
            Err(error) => Err(error),
        };
        let response =
            |read| if value.is_some() { Response::Written } else { Response::Value(read) };
        return reply.map(response).map_or(Outcome::Unknown, Outcome::Ok);
    }
    Outcome::Failed
}
