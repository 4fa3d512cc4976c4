//! Acknowledged writes survive crashes and power loss.

use std::sync::LazyLock;

use starling_guest::{Guests as _, Program, mutant};
use starling_harness::register::{Op, Register, Response};
use starling_harness::{Outcome, Sim, linearizable};

#[starling_harness::test(seeds = 100)]
fn writes_survive(sim: &mut Sim) {
    let program = |_: &_| {
        let synchronous = if mutant("synchronous-normal") { "NORMAL" } else { "FULL" };
        Program::call(sqlite_example::main).env("SYNCHRONOUS", synchronous)
    };
    sim.program("app", 1, program).ready_on(8080);
    sim.tokio_clients(3, Op::draw, call).per_second(5);
    sim.check(linearizable(Register::default()).by_key(Op::key));
    sim.mutant("synchronous-normal", "in WAL mode, a commit is then not synced");
}

async fn call(op: Op) -> Outcome<Response> {
    static HTTP: LazyLock<reqwest::Client> = LazyLock::new(reqwest::Client::new);
    let url = format!("http://app:8080/{}", op.key());
    let exchange = async {
        match op {
            Op::Write { value, .. } => {
                HTTP.put(url).json(&value).send().await?.error_for_status()?;
                Ok(Response::Written)
            }
            _ => HTTP.get(url).send().await?.json().await.map(Response::Value),
        }
    };
    match exchange.await {
        Ok(response) => Outcome::Ok(response),
        Err(error) if error.is_connect() => Outcome::Failed,
        Err(_) => Outcome::Unknown,
    }
}
