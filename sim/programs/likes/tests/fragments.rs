//! The shorter examples of `sim/docs/your-system.md` and `sim/docs/guests.md`, each with the least
//! service that it needs. They keep the layout that they have on their pages.

use std::io::{self, Read as _, Write as _};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use starling_guest::{Guests as _, Program};
use starling_harness::{Fault, Faults, Outcome, Sim, linearizable};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

#[starling_harness::test(seeds = 5)]
#[rustfmt::skip]
fn seeds_draw_the_faults(sim: &mut Sim) {
    let call = call::<Op, starling_harness::register::Response>;
    use starling_harness::register::{Op, Register};

    sim.program("db", 1..=3, |_| Program::call(db::main)).ready_on(6379);
    sim.tokio_clients(4, Op::draw, call);
    sim.faults(Faults::usual().on("db", Fault::DiskFull));
    sim.check(linearizable(Register::default()).by_key(Op::key));
}

/// Registers on the disk of `db-1`. The other machines of the role get no requests.
mod db {
    use std::fs::{self, File};
    use std::io::{self, Write as _};

    use starling_harness::register::{Op, Response};

    pub fn main() -> io::Result<()> {
        super::serve(|op: Op| {
            let path = format!("key-{}", op.key());
            if let Op::Write { value, .. } = op {
                let mut file = File::create("new")?;
                write!(file, "{value}")?;
                file.sync_all()?;
                fs::rename("new", &path)?;
            }
            // A read must not show a write that a power loss can still undo.
            File::open(".")?.sync_all()?;
            if let Op::Write { .. } = op {
                return Ok(Response::Written);
            }
            if !fs::exists(&path)? {
                return Ok(Response::Value(None));
            }
            Ok(Response::Value(fs::read_to_string(&path)?.parse().ok()))
        })
    }
}

#[starling_harness::test(seeds = 5)]
#[rustfmt::skip]
fn response_leads_to_another_operation(sim: &mut Sim) {
    let call = call::<Op, starling_harness::queue::Response>;
    use starling_harness::queue::{Op, Queue};

    let queue = Queue::default().with_acks(Duration::from_secs(10));
    sim.tokio_clients(4, Op::draw, call).last([Op::DRAIN]).follow(move |op, got| queue.next(op, got));
    sim.check(queue);
    sim.program("db", 1, |_| Program::call(serve_queue)).ready_on(6379);
    sim.faults(Faults::none());
}

fn serve_queue() -> io::Result<()> {
    use starling_harness::queue::{Op, Response};

    let mut messages = std::collections::VecDeque::new();
    serve(|op: Op| match op {
        Op::Enqueue(value) => {
            messages.push_back(value);
            Ok(Response::Done)
        }
        Op::Ack { .. } => Ok(Response::Done),
        _ => Ok(Response::Message(messages.pop_front())),
    })
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Elected {
    term: u64,
}

#[starling_harness::test(seeds = 5)]
#[rustfmt::skip]
fn checks_see_what_is_observed(sim: &mut Sim) {
    fn elect() -> io::Result<()> {
        let mut term = 0;
        serve(|_: u8| {
            term += 1;
            starling_guest::observe(&Elected { term });                     // in a client, or `Program::call`
            Ok(term)
        })
    }

    sim.always("one leader in a term", |seen: &[Elected]| {         // in the test
        seen.iter().filter(|one| one.term == seen[seen.len() - 1].term).count() == 1
    });
    sim.sometimes("a second election", |seen: &[Elected]| seen.len() > 1);
    sim.program("db", 1, |_| Program::call(elect)).ready_on(6379);
    sim.tokio_clients(1, |_| 0, call::<u8, u64>);
    sim.faults(Faults::none());
}

#[expect(dead_code, reason = "no machine has this program, so the example is only compiled")]
#[rustfmt::skip]
fn programs_are_described(sim: &mut Sim) {
    use db as my_app;

    sim.program("db", 1, |_| Program::new("/usr/bin/my-db").args(["-p", "6379"])).ready_on(6379);
    sim.program("app", 2, |_| Program::call(my_app::main).env("DB", "db:6379")).ready_on(8080);
}

/// Responds to the one operation of each connection. After an error it only closes the connection.
fn serve<Op: DeserializeOwned, Response: Serialize>(
    mut apply: impl FnMut(Op) -> io::Result<Response>,
) -> io::Result<()> {
    let listener = std::net::TcpListener::bind("0.0.0.0:6379")?;
    let mut respond = |mut stream: std::net::TcpStream| -> io::Result<()> {
        stream.set_read_timeout(Some(Duration::from_secs(1)))?;
        let mut request = Vec::new();
        stream.read_to_end(&mut request)?;
        let response = apply(serde_json::from_slice(&request)?)?;
        stream.write_all(&serde_json::to_vec(&response)?)
    };
    for stream in listener.incoming().flatten() {
        respond(stream).ok();
    }
    Ok(())
}

async fn call<Op: Serialize, Response: DeserializeOwned>(op: Op) -> Outcome<Response> {
    let Ok(mut stream) = tokio::net::TcpStream::connect("db-1:6379").await else {
        return Outcome::Failed;
    };
    let mut response = Vec::new();
    stream.write_all(&serde_json::to_vec(&op).unwrap()).await.ok();
    stream.shutdown().await.ok();
    stream.read_to_end(&mut response).await.ok();
    serde_json::from_slice(&response).map_or(Outcome::Unknown, Outcome::Ok)
}
