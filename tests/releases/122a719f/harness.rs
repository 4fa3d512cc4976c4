//! Frozen: a test of a log, with the harness of 122a719f.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use starling_harness::log::{self, Log, Op, Response};
use starling_harness::{Faults, Outcome, Server, Sim};
use starling_runtime::net::{TcpListener, TcpStream};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

#[starling_harness::test(seeds = 2)]
fn log_keeps_its_records(sim: &mut Sim) {
    let role = sim.role("db", 1, serve).ready_on(7000).spare_first_start();
    role.max_failing(1).stop_within(Duration::from_secs(2)).migration(|| async { Ok(()) });
    let call = |op| async move { request(op).await.map_or(Outcome::Unknown, Outcome::Ok) };
    log::set_up(sim.clients(2, Op::draw, call).per_second(2));
    sim.faults(Faults::none());
    sim.max_failing(1);
    sim.check(Log::default().without_duplicates());
}

/// Appends the value of a request, if it has one, and responds with all values.
async fn serve(server: Server) -> io::Result<()> {
    assert!(!server.is_upgraded);
    let listener = TcpListener::bind(SocketAddr::new(server.ip, 7000)).await?;
    let mut values = Vec::new();
    loop {
        let (mut stream, _) = listener.accept().await?;
        if let Ok(value) = stream.read_u64().await {
            values.extend(value.to_be_bytes());
        }
        stream.write_all(&values).await.ok();
    }
}

async fn request(op: Op) -> io::Result<Response> {
    let mut stream = TcpStream::connect("db:7000").await?;
    if let Op::Append(value) = op {
        stream.write_u64(value).await?;
    }
    stream.shutdown().await?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).await?;
    let records = (0..).zip(bytes.as_chunks().0.iter().map(|value| u64::from_be_bytes(*value)));
    if let Op::Read { from } | Op::LastRead { from } = op {
        return Ok(Response::Records(records.filter(|(offset, _)| *offset >= from).collect()));
    }
    Ok(Response::Offset(records.count() as u64 - 1))
}
