//! Commits of redb survive power loss, also in the middle of a write.

use starling_guest::{Guests as _, Program, mutant};
use starling_harness::register::{Op, Register, Response};
use starling_harness::{Fault, Faults, Outcome, Sim, linearizable};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

#[starling_harness::test(seeds = 100)]
fn commits_survive(sim: &mut Sim) {
    let program = |_: &_| Program::call(redb_example::main).env("LAZY", mutant("no-durability"));
    sim.program("db", 1, program).ready_on(7000);
    sim.tokio_clients(2, Op::draw, call).per_second(3);
    sim.faults(Faults::none().with(Fault::PowerLoss).with(Fault::Crash).with(Fault::SlowDisk));
    sim.check(linearizable(Register::default()).by_key(Op::key));
    sim.mutant("no-durability", "a commit with `Durability::None` is acknowledged");
}

async fn call(op: Op) -> Outcome<Response> {
    let Ok(mut stream) = TcpStream::connect("db:7000").await else { return Outcome::Failed };
    let request = match op {
        Op::Write { key, value } => format!("{key} {value}\n"),
        _ => format!("{}\n", op.key()),
    };
    let mut reply = String::new();
    stream.write_all(request.as_bytes()).await.ok();
    stream.read_to_string(&mut reply).await.ok();
    match reply.strip_suffix('\n') {
        Some("written") => Outcome::Ok(Response::Written),
        Some(value) => Outcome::Ok(Response::Value(value.parse().ok())),
        None => Outcome::Unknown,
    }
}
