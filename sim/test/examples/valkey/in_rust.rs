//! The counter of `starling.yml`, written in Rust. Both draw the same plans, so their times show
//! what `starling-test` adds. Here a power loss may leave zeros in the log, which fails some seeds.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io;
use std::process::ExitCode;

use starling_guest::{Guests as _, Program};
use starling_harness::counter::{Counter, Op, Response};
use starling_harness::machine::ClientNo;
use starling_harness::{Outcome, client};
use starling_runtime::net::TcpStream;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

type Connection = BufReader<TcpStream>;

fn main() -> ExitCode {
    starling_harness::main(|sim| {
        let flags = ["--protected-mode", "no", "--appendonly", "yes", "--appendfsync", "always"];
        sim.program("db", 1, move |_| Program::new("valkey-server").args(flags)).ready_on(6379);
        sim.clients(4, Op::draw, call).last([Op::LastRead, Op::Add(1)]);
        sim.check(Counter::default());
    })
}

async fn call(op: Op) -> Outcome<Response> {
    thread_local! {
        /// Each run has a thread of its own.
        static IDLE: RefCell<BTreeMap<ClientNo, Connection>> = RefCell::default();
    }
    let mut kept = IDLE.with_borrow_mut(|idle| idle.remove(&client().number));
    if kept.is_none() {
        kept = TcpStream::connect("db:6379").await.ok().map(BufReader::new);
    }
    let Some(mut connection) = kept else { return Outcome::Failed };
    let Ok(response) = perform(&mut connection, op).await else { return Outcome::Unknown };
    IDLE.with_borrow_mut(|idle| idle.insert(client().number, connection));
    Outcome::Ok(response)
}

async fn perform(connection: &mut Connection, op: Op) -> io::Result<Response> {
    let command = if let Op::Add(amount) = op {
        format!("INCRBY counter {amount}\r\n")
    } else {
        "GET counter\r\n".to_owned()
    };
    connection.write_all(command.as_bytes()).await?;
    match line(connection).await?.split_at_checked(1) {
        Some((":", _)) => Ok(Response::Added),
        Some(("$", "-1")) => Ok(Response::Value(0)),
        Some(("$", _)) => {
            line(connection).await?.parse().map(Response::Value).map_err(io::Error::other)
        }
        Some(_) | None => Err(io::ErrorKind::InvalidData.into()),
    }
}

async fn line(connection: &mut Connection) -> io::Result<String> {
    let mut line = String::new();
    connection.read_line(&mut line).await?;
    line.strip_suffix("\r\n").map(str::to_owned).ok_or(io::ErrorKind::UnexpectedEof.into())
}
