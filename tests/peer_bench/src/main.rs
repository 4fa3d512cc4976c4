//! Measures three processes of Starling beside etcd and Valkey, or beside itself with more data.
//!
//! ```text
//! peer-bench peers    with those of `etcd` and `valkey-server` that are on PATH
//! peer-bench size     with 100,000 and with 1,000,000 keys
//! peer-bench cas      a linearizable bucket beside etcd, and its pause when a node dies or hangs
//! ```
//!
//! `STARLING` names the binary to measure. Without it, this checkout's release build is used.

mod etcd;
mod load;
mod pause;
mod processes;
mod starling;
mod valkey;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Instant;

use load::{Load, Work};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The keys of the comparison with peers.
const KEYS: u32 = 10_000;
/// Each store is measured so often, in turns. The median counts.
const ROUNDS: usize = 3;

fn main() -> ExitCode {
    let run = async {
        match std::env::args().nth(1).as_deref() {
            Some("peers") => peers(&binary()?).await,
            Some("size") => size(&binary()?).await,
            Some("cas") => cas(&binary()?).await,
            _ => Err("usage: peer-bench peers | size | cas".into()),
        }
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let local = tokio::task::LocalSet::new();
    match runtime.map_err(Box::from).and_then(|runtime| local.block_on(&runtime, run)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("peer-bench: {error}");
            ExitCode::FAILURE
        }
    }
}

fn binary() -> Result<PathBuf> {
    if let Some(given) = std::env::var_os("STARLING") {
        return Ok(given.into());
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut cargo = Command::new(env!("CARGO"));
    cargo.args(["build", "--release", "-p", "starling-node", "--target-dir", "target"]);
    if !cargo.current_dir(&root).status()?.success() {
        return Err("cannot build the node".into());
    }
    Ok(root.join("target/release/starling"))
}

async fn peers(binary: &Path) -> Result<()> {
    let ours = starling::start(binary).await?;
    let mut ours = Load::fill(ours, KEYS, starling::connect).await?;
    if let Some(program) = processes::on_path("etcd") {
        let mut etcd = Load::fill(etcd::start(&program).await?, KEYS, etcd::connect).await?;
        compare("PUT W=2 over etcd", (&mut ours, Work::Put), (&mut etcd, Work::Put)).await?;
        compare("GET R=2 over etcd", (&mut ours, Work::Get), (&mut etcd, Work::Get)).await?;
    } else {
        println!("skipped: etcd is not on PATH (Debian has it as etcd-server)");
    }
    if let Some(program) = processes::on_path("valkey-server") {
        let mut valkey = Load::fill(valkey::start(&program).await?, KEYS, valkey::connect).await?;
        for (what, own, theirs) in [
            ("PUT W=2 over Valkey", Work::Put, Work::Put),
            ("GET R=1 over Valkey", Work::GetOne, Work::GetOne),
            ("batch over Valkey's GET", Work::Batch, Work::GetOne),
            ("batch over Valkey's MGET", Work::Batch, Work::Batch),
        ] {
            compare(what, (&mut ours, own), (&mut valkey, theirs)).await?;
        }
    } else {
        println!("skipped: valkey-server is not on PATH (conda-forge has it)");
    }
    Ok(())
}

async fn cas(binary: &Path) -> Result<()> {
    if let Some(program) = processes::on_path("etcd") {
        let (ours, etcd) = (starling::start(binary).await?, etcd::start(&program).await?);
        let mut ours = Load::fill(ours, KEYS, starling::connect_comparing).await?;
        let mut etcd = Load::fill(etcd, KEYS, etcd::connect_comparing).await?;
        for (what, work) in
            [("compare-and-set over etcd", Work::Put), ("linearizable read over etcd", Work::Get)]
        {
            compare(what, (&mut ours, work), (&mut etcd, work)).await?;
        }
    } else {
        println!("skipped: etcd is not on PATH (Debian has it as etcd-server)");
    }
    for signal in ["KILL", "STOP"] {
        let longest = pause::longest(starling::start(binary).await?, signal).await?;
        println!("longest pause after SIG{signal}: {:.3} s", longest.as_secs_f64());
    }
    Ok(())
}

/// Prints keys a second of both, and then their ratio.
async fn compare<A: load::Client, B: load::Client>(
    what: &str,
    ours: (&mut Load<A>, Work),
    theirs: (&mut Load<B>, Work),
) -> Result<()> {
    let (mut own, mut other) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        own.push(ours.0.measure(ours.1).await?);
        other.push(theirs.0.measure(theirs.1).await?);
    }
    print_ratio(what, median(own), median(other));
    Ok(())
}

/// One cluster after the other: background work of one would slow the other down.
async fn size(binary: &Path) -> Result<()> {
    let mut rates = Vec::new();
    for keys in [100_000, 1_000_000] {
        let processes = starling::start(binary).await?;
        let node = processes.addresses[0];
        let mut load = Load::fill(processes, keys, starling::connect).await?;
        rates.push([load.measure(Work::Get).await?, load.measure(Work::Put).await?]);
        for key in 0..10 {
            starling::command(binary, node, &["put", "small", &key.to_string(), "1"])?;
        }
        for (what, command, lines) in
            [("export", &["export", "small"][..], 10), ("count", &["buckets"], 3)]
        {
            let began = Instant::now();
            let output = starling::command(binary, node, command)?;
            if output.lines().count() != lines {
                return Err(format!("unexpected output of {command:?}: {output}").into());
            }
            println!("{what} beside {keys} keys: {:.3} s", began.elapsed().as_secs_f64());
        }
    }
    print_ratio("GET R=2, large over small", rates[1][0], rates[0][0]);
    print_ratio("PUT W=2, large over small", rates[1][1], rates[0][1]);
    Ok(())
}

fn print_ratio(what: &str, first: f64, second: f64) {
    println!("{what}: {first:.0} / {second:.0} = {:.2}", first / second);
}

fn median(mut rates: Vec<f64>) -> f64 {
    rates.sort_by(f64::total_cmp);
    rates[rates.len() / 2]
}
