//! Valkey with a replica. It forks for each snapshot and for each full sync.
//!
//! A client responds only when a snapshot has all that it has seen, so no fault may lose that.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use starling_guest::{Guests as _, Program, mutant, observe};
use starling_harness::register::{Op, Register, Response};
use starling_harness::{Outcome, Sim, linearizable};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

use crate::find;
use crate::programs::{assert_finds, assert_replays};

/// `STARLING_VALKEY` names another build, or Redis.
fn valkey() -> Option<PathBuf> {
    let named = std::env::var_os("STARLING_VALKEY").map(PathBuf::from);
    named.or_else(|| find("valkey-server", "valkey-server"))
}

simulation!(keeps_snapshots, seeds = 20, valkey(), |sim: &mut Sim, valkey: &'static Path| {
    let server = move || Program::new(valkey).args(["--protected-mode", "no", "--save", "1 1"]);
    let folder = || if mutant("in-memory") { "/dev/shm" } else { "/data" };
    sim.program("primary", 1, move |_| server().args(["--dir", folder()])).ready_on(6379);
    // Otherwise a replica aborts on purpose when a fault has killed the child of its snapshot.
    let replica = ["--replicaof", "primary", "6379", "--replica-ignore-disk-write-errors", "yes"];
    sim.program("replica", 1, move |_| server().args(replica)).ready_on(6379);
    sim.tokio_clients(2, Op::draw, call).per_second(2);
    sim.check(linearizable(Register::default()).by_key(Op::key));
    sim.sometimes("the replica has a write", |seen: &[bool]| seen.last() == Some(&true));
    sim.mutant("in-memory", "snapshots go to a file system in memory");
});

#[test]
fn replays_and_finds_a_lost_snapshot() {
    if valkey().is_some() {
        assert_replays("valkey::keeps_snapshots");
        assert_finds("valkey::keeps_snapshots", "in-memory");
    }
}

async fn call(op: Op) -> Outcome<Response> {
    let Ok(stream) = TcpStream::connect("primary:6379").await else { return Outcome::Failed };
    perform(&mut BufReader::new(stream), op).await.map_or(Outcome::Unknown, Outcome::Ok)
}

async fn perform(stream: &mut BufReader<TcpStream>, op: Op) -> io::Result<Response> {
    let response = match op {
        Op::Read { key } => Response::Value(ask(stream, &format!("GET {key}")).await?.parse().ok()),
        Op::Write { key, value } => {
            ask(stream, &format!("SET {key} {value}")).await.map(|_| Response::Written)?
        }
        Op::CompareAndSet { .. } => unreachable!("it is not drawn"),
    };
    // A snapshot that was loaded after a kill may not be durable yet, so a read needs a new one.
    ask(stream, "INCR operations").await?;
    while !ask(stream, "INFO persistence").await?.contains("rdb_changes_since_last_save:0\r") {
        // It fails while another snapshot is under way.
        ask(stream, "BGSAVE").await.ok();
        tokio::time::sleep(Duration::from_millis(110)).await;
    }
    observe(&(ask(stream, "WAIT 1 100").await? == "1"));
    Ok(response)
}

/// Sends an inline command. Returns the text of its response, which is empty for a missing value.
async fn ask(stream: &mut BufReader<TcpStream>, command: &str) -> io::Result<String> {
    stream.write_all(format!("{command}\r\n").as_bytes()).await?;
    let mut line = String::new();
    stream.read_line(&mut line).await?;
    match line.strip_suffix("\r\n").and_then(|line| line.split_at_checked(1)) {
        Some(("+" | ":", text)) => Ok(text.to_owned()),
        Some(("$", "-1")) => Ok(String::new()),
        Some(("$", len)) => {
            let mut bytes = vec![0; len.parse::<usize>().unwrap() + 2];
            stream.read_exact(&mut bytes).await?;
            Ok(String::from_utf8_lossy(&bytes).trim_end().to_owned())
        }
        Some(_) | None => Err(io::Error::other(line)),
    }
}
