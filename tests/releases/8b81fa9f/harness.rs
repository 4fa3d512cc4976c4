//! Frozen: a test of a service on the facade, with the harness of 8b81fa9f.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starling_harness::{
    Call, Check, Checked, Fault, Faults, Model, Outcome, Rng, Server, Sim, Violation, client,
    invariant, linearizable,
};
use starling_runtime::fs::{self, File, OpenMode};
use starling_runtime::net::{TcpListener, TcpStream, lookup_host};
use starling_runtime::{event, mutant, time};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Raises a number to at least this one, and returns the result.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Raise(u8);

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Highest(u8);

impl Model for Highest {
    type Op = Raise;
    type Response = u8;

    fn apply(&mut self, op: &Raise) -> u8 {
        self.0 = self.0.max(op.0);
        self.0
    }
}

struct InOrder;

impl Check<Raise, u8> for InOrder {
    fn name(&self) -> &str {
        "in order"
    }

    fn check(&self, history: &[Call<Raise, u8>]) -> Checked {
        let wrong = history.iter().position(|call| call.to_ns < call.from_ns);
        let violation = wrong.map(|at| Violation::new("a call ends before it begins", [at]));
        Checked { cases: history.len() as u64, exempt: [].into(), violation }
    }
}

#[starling_harness::test(seeds = 4)]
fn highest_number_survives(sim: &mut Sim) {
    sim.role("db", 1, serve).ready_on(7000);
    sim.clients(2..=3, |rng: &mut Rng| Raise(rng.pick(&[1, 2, 3, 200])), raise)
        .timeout(Duration::from_secs(3))
        .per_second(2)
        .last([Raise(0)]);
    let faults = Faults::usual().without(Fault::SlowDisk).with(Fault::HoursPass);
    sim.faults(faults.on("db", Fault::DiskFull));
    sim.length(Duration::from_secs(30));
    sim.check(linearizable(Highest::default()).by_key(|_: &Raise| 0));
    sim.check(InOrder);
    sim.check(invariant("high enough", |calls: &[Call<Raise, u8>]| {
        let low = calls.iter().find(|call| matches!(call.outcome, Outcome::Ok(n) if n < call.op.0));
        low.map_or(Ok(()), |call| Err(format!("#{} of client {}", call.id, call.client.0)))
    }));
    sim.always("a drawn number", |seen: &[Highest]| seen[seen.len() - 1].0 <= 200);
    sim.sometimes("the highest number", |seen: &[Highest]| seen.contains(&Highest(200)));
    sim.mutant("no-sync", "the number is acked before it is durable");
}

async fn serve(server: Server) -> io::Result<()> {
    assert_eq!((server.name.as_str(), server.index, server.count), ("db-1", 0, 1));
    let (path, new) = (server.folder.join("highest"), server.folder.join("new"));
    let mut highest = match File::open(&path, OpenMode::Read).await {
        Ok(file) => Highest(file.read_at(0, 1).await?[0]),
        Err(_) => Highest(0),
    };
    fs::sync_dir(&server.folder).await?;
    let listener = TcpListener::bind(SocketAddr::new(server.ip, 7000)).await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        let request = time::timeout(Duration::from_secs(1), stream.read_u8()).await;
        let Ok(Ok(number)) = request else { continue };
        if number > highest.0 {
            fs::remove_file(&new).await.ok();
            let file = File::open(&new, OpenMode::CreateNew).await?;
            file.write_all_at(0, vec![number].into()).await?;
            file.sync_data().await?;
            fs::rename(&new, &path).await?;
            if !mutant("no-sync") {
                fs::sync_dir(&server.folder).await?;
            }
        }
        let response = highest.apply(&Raise(number));
        event::observe(|| highest.clone());
        stream.write_u8(response).await.ok();
    }
}

async fn raise(Raise(number): Raise) -> Outcome<u8> {
    let Ok(servers) = lookup_host("db:7000").await else { return Outcome::Failed };
    let server = servers[client().rng.index(servers.len())];
    let Ok(mut stream) = TcpStream::connect(server).await else { return Outcome::Failed };
    stream.write_u8(number).await.ok();
    stream.read_u8().await.map_or(Outcome::Unknown, Outcome::Ok)
}
