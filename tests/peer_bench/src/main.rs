//! Measures three processes of Starling beside etcd and Valkey, or beside itself with more data.
//!
//! ```text
//! peer-bench peers    with those of `etcd` and `valkey-server` that are on PATH
//! peer-bench size     with 100,000 and with 1,000,000 keys
//! peer-bench cas      a linearizable bucket beside etcd, and its pause when a node dies or hangs
//! peer-bench lasting [MINUTES]    TTLs and deletes for 15 minutes, or another multiple of 3
//! peer-bench hung-disk            one node whose syncs hang, beside one that is dead
//! peer-bench against BINARY       beside another build of Starling
//! ```
//!
//! `STARLING` names the binary to measure. Without it, this checkout's release build is used.

mod etcd;
mod hung_disk;
mod lasting;
mod load;
mod ordinary;
mod pause;
mod processes;
mod size;
mod starling;
mod usage;
mod valkey;

use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::time::Duration;

use load::{Load, Measured, Work};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

/// The keys of the comparison with peers.
const KEYS: u32 = 10_000;
/// Each store is measured so often, in turns. The median counts.
const ROUNDS: usize = 7;
const TURN: Duration = Duration::from_secs(2);

const USAGE: &str =
    "usage: peer-bench peers | size | cas | lasting [MINUTES] | hung-disk | against BINARY";

fn main() -> ExitCode {
    let run = async {
        match std::env::args().nth(1).as_deref() {
            Some("peers") => peers(&binary()?).await,
            Some("size") => size::run(&binary()?).await,
            Some("cas") => cas(&binary()?).await,
            Some("lasting") => lasting::run(&binary()?, third_minutes()?).await,
            Some("hung-disk") => hung_disk::run(&binary()?).await,
            Some("against") => against(&binary()?).await,
            _ => Err(USAGE.into()),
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

fn third_minutes() -> Result<u32> {
    match std::env::args().nth(2).map_or(Ok(15), |text| text.parse::<u32>()) {
        Ok(minutes @ 3..=120) if minutes % 3 == 0 => Ok(minutes / 3),
        Ok(_) | Err(_) => Err("the minutes must be a multiple of 3, up to 120".into()),
    }
}

async fn against(binary: &Path) -> Result<()> {
    let other = std::path::absolute(std::env::args_os().nth(2).ok_or(USAGE)?)?;
    let mut ours = Load::fill(starling::start(binary).await?, KEYS, starling::connect).await?;
    let mut theirs = Load::fill(starling::start(&other).await?, KEYS, starling::connect).await?;
    for (what, work) in [("PUT W=2", Work::Put), ("GET R=2", Work::Get), ("GET R=1", Work::GetOne)]
    {
        compare(what, (&mut ours, work), (&mut theirs, work)).await?;
    }
    Ok(())
}

async fn peers(binary: &Path) -> Result<()> {
    let ours = starling::start(binary).await?;
    let mut ours = Load::fill(ours, KEYS, starling::connect).await?;
    if let Some(program) = processes::on_path("etcd") {
        let mut etcd = Load::fill(etcd::start(&program).await?, KEYS, etcd::connect).await?;
        for (what, work) in [("PUT W=2 over etcd", Work::Put), ("GET R=2 over etcd", Work::Get)] {
            let own = ours.choose(work, starling::connect).await?;
            compare(what, own, etcd.choose(work, etcd::connect).await?).await?;
        }
    } else {
        println!("skipped: etcd is not on PATH (Debian has it as etcd-server)");
    }
    if let Some(program) = processes::on_path("valkey-server") {
        let mut valkey = Load::fill(valkey::start(&program).await?, KEYS, valkey::connect).await?;
        for (what, work, theirs) in [
            ("PUT W=2 over Valkey", Work::Put, Work::Put),
            ("GET R=1 over Valkey", Work::GetOne, Work::GetOne),
            ("batch over Valkey's GET", Work::Batch, Work::GetOne),
            ("batch over Valkey's MGET", Work::Batch, Work::Batch),
        ] {
            let own = ours.choose(work, starling::connect).await?;
            compare(what, own, valkey.choose(theirs, valkey::connect).await?).await?;
        }
        drop(ours);
        let untuned = starling::start_with_threads(binary, 0).await?;
        let mut untuned = Load::fill(untuned, KEYS, ordinary::connect).await?;
        for (what, work) in [("untuned PUT", Work::Put), ("untuned GET", Work::GetOne)] {
            let theirs = valkey.choose(work, valkey::connect).await?;
            compare(what, (&mut untuned, work), theirs).await?;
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
            let own = ours.choose(work, starling::connect_comparing).await?;
            compare(what, own, etcd.choose(work, etcd::connect_comparing).await?).await?;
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

/// Prints the round with the median ratio, and then the range of all.
async fn compare<A: load::Client, B: load::Client>(
    what: &str,
    ours: (&mut Load<A>, Work),
    theirs: (&mut Load<B>, Work),
) -> Result<()> {
    let mut rounds = Vec::new();
    for _ in 0..ROUNDS {
        let own = ours.0.measure(ours.1, TURN).await?;
        let other = theirs.0.measure(theirs.1, TURN).await?;
        rounds.push((own.rate / other.rate, own, other));
    }
    rounds.sort_by(|a, b| a.0.total_cmp(&b.0));
    let (_, own, other) = rounds[ROUNDS / 2];
    print_ratio(what, own, other);
    println!("  range: {:.2} to {:.2}", rounds[0].0, rounds[ROUNDS - 1].0);
    Ok(())
}

fn print_ratio(what: &str, first: Measured, second: Measured) {
    let (ratio, cpu) = (first.rate / second.rate, first.store.cpu_us / second.store.cpu_us);
    println!("{what}: {:.0} / {:.0} = {ratio:.2}, CPU time {cpu:.2}", first.rate, second.rate);
    println!("  {first}\n  {second}");
}
