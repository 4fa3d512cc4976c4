//! Frozen: a test with a built-in model, with the harness of 98e2077f.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use starling_harness::counter::{Counter, Op, Response};
use starling_harness::{Faults, Outcome, Server, Sim};
use starling_runtime::net::{TcpListener, TcpStream, lookup_host};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

#[starling_harness::test(seeds = 2)]
fn counter_counts(sim: &mut Sim) {
    sim.role("db", 1, serve).ready_on(7000).spare_first_start();
    let read_back = |_: &Op, outcome: Outcome<&Response>| {
        matches!(outcome, Outcome::Ok(Response::Added)).then_some((Duration::ZERO, Op::Read))
    };
    sim.clients(2, Op::draw, call).per_second(2).follow(read_back).last([Op::LastRead]);
    sim.faults(Faults::none());
    sim.ready_within(Duration::from_secs(5));
    sim.settle(Duration::from_secs(1));
    sim.check(Counter::default().eventual());
}

async fn serve(server: Server) -> io::Result<()> {
    let listener = TcpListener::bind(SocketAddr::new(server.ip, 7000)).await?;
    let mut sum = 0;
    loop {
        let (mut stream, _) = listener.accept().await?;
        sum += u64::from(stream.read_u32().await.unwrap_or(0));
        stream.write_u64(sum).await.ok();
    }
}

async fn call(op: Op) -> Outcome<Response> {
    let Ok(servers) = lookup_host("db:7000").await else { return Outcome::Failed };
    let Ok(mut stream) = TcpStream::connect(servers[0]).await else { return Outcome::Failed };
    let amount = if let Op::Add(amount) = op { amount } else { 0 };
    stream.write_u32(amount).await.ok();
    let Ok(sum) = stream.read_u64().await else { return Outcome::Unknown };
    Outcome::Ok(if amount > 0 { Response::Added } else { Response::Value(sum) })
}
