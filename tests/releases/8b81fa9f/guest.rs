//! Frozen: a test of unmodified programs, with the guests of 8b81fa9f.

use std::fs::{self, File};
use std::io::{self, Read as _, Write as _};
use std::net::TcpListener;
use std::time::Duration;

use starling_guest::{Guests as _, Program, mutant, observe};
use starling_harness::{Call, Fault, Faults, Outcome, Server, Sim, invariant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

#[starling_harness::test(seeds = 2)]
fn configured_program_serves(sim: &mut Sim) {
    let adder = |server: &Server| {
        Program::call(add)
            .args([1])
            .env("SUMMAND", if mutant("wrong-summand") { 0 } else { 20 })
            .env("ADDRESS", format!("{}:7000", server.ip))
            .file("/etc/summand", "100")
            .host_path(env!("CARGO_MANIFEST_DIR"))
            .strict_sync()
            .spin_limit(Duration::from_secs(60))
            .may_exit()
    };
    sim.program("adder", 1..=2, adder).ready_on(7000);
    sim.program("idle", 1, |_| Program::new("/usr/bin/sleep").args(["1000"]).print_calls());
    sim.tokio_clients(1, |rng| rng.pick(&[1, 2, 3]), call).per_second(1);
    sim.faults(Faults::none().with(Fault::PowerLoss));
    sim.length(Duration::from_secs(30));
    sim.check(invariant("sum", |calls: &[Call<u8, u8>]| {
        let is_wrong = |call: &&Call<u8, u8>| match call.outcome {
            Outcome::Ok(sum) => sum != call.op + 121,
            Outcome::Failed | Outcome::Unknown => false,
        };
        calls.iter().find(is_wrong).map_or(Ok(()), |call| Err(format!("{call:?}")))
    }));
    sim.sometimes("a sum is saved", |seen: &[u8]| !seen.is_empty());
    sim.mutant("wrong-summand", "the program gets another variable");
}

/// Adds its argument, a variable and a file to the number of each connection.
fn add() -> Result<(), Box<dyn std::error::Error>> {
    assert!(fs::exists(concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml"))?);
    let summand = std::env::args().next_back().unwrap_or_default().parse::<u8>()?
        + std::env::var("SUMMAND")?.parse::<u8>()?
        + fs::read_to_string("/etc/summand")?.parse::<u8>()?;
    for mut stream in TcpListener::bind(std::env::var("ADDRESS")?)?.incoming().flatten() {
        std::thread::spawn(move || -> io::Result<()> {
            let mut number = [0];
            stream.read_exact(&mut number)?;
            let sum = number[0] + summand;
            let mut file = File::create("/data/sum")?;
            file.write_all(&[sum])?;
            file.sync_data()?;
            observe(&sum);
            stream.write_all(&[sum])
        });
    }
    Ok(())
}

async fn call(number: u8) -> Outcome<u8> {
    let Ok(mut stream) = TcpStream::connect("adder:7000").await else { return Outcome::Failed };
    stream.write_u8(number).await.ok();
    stream.read_u8().await.map_or(Outcome::Unknown, Outcome::Ok)
}
