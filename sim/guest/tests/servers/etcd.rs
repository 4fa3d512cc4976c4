//! etcd with three members, through its JSON gateway.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use starling_guest::{Guests as _, Program};
use starling_harness::register::{Op, Register, Response};
use starling_harness::{Outcome, Sim, linearizable};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::find;
use crate::programs::assert_replays;

fn etcd() -> Option<PathBuf> {
    find("etcd", "etcd-server")
}

simulation!(keeps_registers, seeds = 20, etcd(), |sim: &mut Sim, etcd: &'static Path| {
    let members = [1, 2, 3].map(|at| format!("etcd-{at}=http://etcd-{at}:2380")).join(",");
    let program = move |server: &starling_harness::Server| {
        let name = &server.name;
        Program::new(etcd).args([
            format!("--name={name}"),
            format!("--initial-cluster={members}"),
            format!("--initial-advertise-peer-urls=http://{name}:2380"),
            format!("--advertise-client-urls=http://{name}:2379"),
            "--listen-peer-urls=http://0.0.0.0:2380".to_owned(),
            "--listen-client-urls=http://0.0.0.0:2379".to_owned(),
        ])
    };
    // A kill in its first start can leave a member without peers for good.
    sim.program("etcd", 3, program).ready_on(2379).spare_first_start();
    sim.tokio_clients(3, Op::draw, call).per_second(3);
    sim.check(linearizable(Register::default()).by_key(Op::key));
});

#[test]
fn replays() {
    if etcd().is_some() {
        assert_replays("etcd::keeps_registers");
    }
}

/// The gateway takes keys and values in base64. Any four letters or eight digits are such a text.
async fn call(op: Op) -> Outcome<Response> {
    static CALLS: AtomicU32 = AtomicU32::new(0);
    let (path, body) = match &op {
        Op::Read { key } => ("range", format!(r#"{{"key":"{}"}}"#, key.repeat(4))),
        Op::Write { key, value } => {
            ("put", format!(r#"{{"key":"{}","value":"{value:08}"}}"#, key.repeat(4)))
        }
        Op::CompareAndSet { .. } => unreachable!("it is not drawn"),
    };
    let member = format!("etcd-{}:2379", CALLS.fetch_add(1, Ordering::Relaxed) % 3 + 1);
    let Ok(mut stream) = tokio::net::TcpStream::connect(member).await else {
        return Outcome::Failed;
    };
    let head = format!("POST /v3/kv/{path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n", body.len());
    let mut response = String::new();
    stream.write_all((head + &body).as_bytes()).await.ok();
    stream.read_to_string(&mut response).await.ok();
    let body = response.split_once("\r\n\r\n").map_or("", |parts| parts.1);
    let json: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
    match op {
        _ if json.get("header").is_none() => Outcome::Unknown,
        Op::Write { .. } | Op::CompareAndSet { .. } => Outcome::Ok(Response::Written),
        Op::Read { .. } => {
            let value = json["kvs"][0]["value"].as_str().map(|value| value.parse().unwrap());
            Outcome::Ok(Response::Value(value))
        }
    }
}
