//! A register service with two roles, as `#[test]`s: caches in front of a database.
//!
//! It runs in the simulated build alone, so that a plain `cargo test` builds nothing twice.
#![cfg(madsim)]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "register/aims.rs"]
mod aims;
#[path = "register/deploys.rs"]
mod deploys;
#[path = "register/draws.rs"]
mod draws;
#[path = "register/explore.rs"]
mod explore;
#[path = "register/faults.rs"]
mod faults;
#[path = "register/later_changes.rs"]
mod later_changes;
#[path = "register/mutants.rs"]
mod mutants;
#[path = "register/orders.rs"]
mod orders;
#[path = "register/script_verdicts.rs"]
mod script_verdicts;
#[path = "register/scripts.rs"]
mod scripts;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use starling_harness::register::{KEYS, Op, Register, Response};
use starling_harness::{Fault, Faults, Model as _, Outcome, Server, Sim, client, linearizable};
use starling_runtime::fs::{self, File, OpenMode};
use starling_runtime::net::{TcpListener, TcpStream, lookup_host};
use starling_runtime::{mutant, time};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// Each seed from 1 to 30 is linearizable, full disks included.
#[starling_harness::test(seeds = 30)]
fn writes_survive(sim: &mut Sim) {
    sim.role("db", 1, database).ready_on(6379);
    sim.role("app", 2..=3, application).ready_on(80);
    let reads = KEYS.map(|key| Op::Read { key: key.to_owned() });
    sim.clients(4, Op::draw, async |op: Op| call("app:80", &op).await).last(reads);
    sim.faults(Faults::usual().on("db", Fault::DiskFull));
    sim.check(linearizable(Register::default()).by_key(Op::key));
    sim.mutant("cached-reads", "an app responds to reads from its cache");
    sim.mutant("no-sync", "the database acks before its folder is synced");
    sim.mutant("panics", "an app panics if the database is down");
    sim.mutant("wrong-port", "the database listens on another port after a restart");
}

/// Its assertion is never true, so its sweep fails.
#[starling_harness::test(seeds = 2)]
#[should_panic = "failed"]
fn never_reaches_its_target(sim: &mut Sim) {
    sim.role("db", 1, database);
    sim.sometimes("a number is observed", |seen: &[u8]| !seen.is_empty());
}

/// Nothing is observed, which is what its assertion demands.
#[starling_harness::test(seeds = 2)]
fn an_assertion_needs_no_case(sim: &mut Sim) {
    sim.role("db", 1, database);
    sim.always("no number is observed", |seen: &[u8]| seen.is_empty());
}

/// Its clients have the wrong port, and no last operation shows that.
#[starling_harness::test(seeds = 2)]
#[should_panic = "failed"]
fn no_operation_succeeds(sim: &mut Sim) {
    sim.role("db", 1, database);
    sim.clients(1, Op::draw, async |op: Op| call("db:1", &op).await).last::<Op>([]);
}

async fn database(server: Server) -> io::Result<()> {
    let (path, new) = (server.folder.join("values"), server.folder.join("new"));
    let mut values: BTreeMap<String, Option<u64>> = match File::open(&path, OpenMode::Read).await {
        Ok(file) => serde_json::from_slice(&file.read_at(0, 1 << 10).await?)?,
        Err(_) => BTreeMap::new(),
    };
    // What was read may not be durable yet.
    fs::sync_dir(&server.folder).await?;
    let port = if !values.is_empty() && mutant("wrong-port") { 6380 } else { 6379 };
    let listener = TcpListener::bind(SocketAddr::new(server.ip, port)).await?;
    loop {
        let Some((stream, op)) = request(&listener).await else { continue };
        let mut register = Register(values.get(&op.key()).copied().flatten());
        let response = register.apply(&op);
        if response == Response::Written {
            values.insert(op.key(), register.0);
            fs::remove_file(&new).await.ok();
            let file = File::open(&new, OpenMode::CreateNew).await?;
            file.write_all_at_and_sync(0, serde_json::to_vec(&values)?.into()).await?;
            fs::rename(&new, &path).await?;
            if !mutant("no-sync") {
                fs::sync_dir(&server.folder).await?;
            }
        }
        respond(stream, response).await;
    }
}

async fn application(server: Server) -> io::Result<()> {
    let listener = TcpListener::bind(SocketAddr::new(server.ip, 80)).await?;
    let mut cache = BTreeMap::new();
    loop {
        let Some((stream, op)) = request(&listener).await else { continue };
        let cached = cache.get(&op.key()).copied();
        let outcome = match cached
            .filter(|_| matches!(op, Op::Read { .. }) && mutant("cached-reads"))
        {
            Some(response) => Outcome::Ok(response),
            None => within_a_second(exchange("db:6379", 0, &op)).await.unwrap_or(Outcome::Unknown),
        };
        assert!(outcome != Outcome::Failed || !mutant("panics"), "no database for {op:?}");
        if let Outcome::Ok(response) = outcome {
            match response {
                Response::Value(_) => cache.insert(op.key(), response),
                Response::Written => cache.remove(&op.key()),
            };
            respond(stream, response).await;
        }
    }
}

async fn within_a_second<T>(work: impl Future<Output = T>) -> Option<T> {
    time::timeout(std::time::Duration::from_secs(1), work).await.ok()
}

async fn request(listener: &TcpListener) -> Option<(TcpStream, Op)> {
    let (mut stream, mut bytes) = (listener.accept().await.ok()?.0, Vec::new());
    within_a_second(stream.read_to_end(&mut bytes)).await?.ok()?;
    Some((stream, serde_json::from_slice(&bytes).ok()?))
}

async fn respond(mut stream: TcpStream, response: Response) {
    stream.write_all(&serde_json::to_vec(&response).unwrap()).await.ok();
}

async fn call(host: &str, op: &Op) -> Outcome<Response> {
    exchange(host, client().rng.index(1_000), op).await
}

/// Sends `op` to one of the addresses of `host`.
async fn exchange(host: &str, choice: usize, op: &Op) -> Outcome<Response> {
    let Ok(addresses) = lookup_host(host).await else { return Outcome::Failed };
    let Ok(mut stream) = TcpStream::connect(addresses[choice % addresses.len()]).await else {
        return Outcome::Failed;
    };
    let mut bytes = Vec::new();
    stream.write_all(&serde_json::to_vec(op).unwrap()).await.ok();
    stream.shutdown().await.ok();
    stream.read_to_end(&mut bytes).await.ok();
    serde_json::from_slice(&bytes).map_or(Outcome::Unknown, Outcome::Ok)
}

/// Runs a command of `writes_survive` as its user does. Returns its output, and if it passed.
fn command(folder: &Path, line: &str) -> (String, bool) {
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", "writes_survive", "--nocapture"]).env("STARLING_SIM", line);
    let output = test.current_dir(folder).output().unwrap();
    (
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into(),
        output.status.success(),
    )
}

/// Sweeps with `mutant`, and returns the output and the plan of the one group of failures.
/// With several jobs, that would be the plan of whichever failing seed ends first.
fn found(folder: &Path, mutant: &str) -> (String, PathBuf) {
    let (text, passed) =
        command(folder, &format!("sweep --seeds 1..31 -j1 --keep-going --mutant {mutant}"));
    assert!(!passed && text.matches("FAILED  ").count() > 1, "{text}");
    assert_eq!(text.matches("like this").count(), 1, "one bug makes one group: {text}");
    let plan = text.rsplit_once("(its plan: ").unwrap().1.split_once(')').unwrap().0.into();
    (text, plan)
}

#[test]
fn a_stale_read_is_shrunk_and_drawn() {
    let folder = tempfile::tempdir().unwrap();
    let (text, plan) = found(folder.path(), "cached-reads");
    assert!(text.contains("cargo test -- --exact writes_survive"), "{text}");
    let (text, _) = command(folder.path(), &format!("minimize {}", plan.display()));
    assert!(text.contains("left       3 nodes, 0 faults and"), "{text}");
    let small = plan.with_extension("min.json");
    let script = std::fs::read_to_string(folder.path().join(&small)).unwrap();
    assert!(
        script.matches("\"op\":").count() <= 4 && script.contains("{\"write\":{\"key\""),
        "{script}"
    );
    command(folder.path(), &format!("report {} -o page.html", small.display()));
    let page = std::fs::read_to_string(folder.path().join("page.html")).unwrap();
    assert!(page.contains("\"is_wrong\":true") && page.contains("would get Value("));

    // As a regression plan it must fail with its mutant, and pass without.
    command(folder.path(), &format!("minimize {} --keep stale", small.display()));
    let (text, passed) = command(folder.path(), "corpus");
    assert!(passed && text.contains("1 guard a mutant"), "{text}");

    // Its bug needs two requests to meet at one app, which some seeds miss.
    let kept = folder.path().join("seeds/writes_survive/stale.json");
    let mut plan: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&kept).unwrap()).unwrap();
    let is_lost = |seed: &u64| {
        plan["seed"] = (*seed).into();
        std::fs::write(&kept, plan.to_string()).unwrap();
        command(folder.path(), "corpus").0.contains("a guard is lost")
    };
    let lost = (1..50).find(is_lost).unwrap();
    let (text, passed) = command(folder.path(), "corpus --reseed");
    assert!(passed && text.contains(&format!("stale.json: {lost} to ")), "{text}");
    assert!(command(folder.path(), "corpus").1);
}

#[test]
fn a_panic_has_a_timeline() {
    let folder = tempfile::tempdir().unwrap();
    let (_, plan) = found(folder.path(), "panics");
    let (text, _) = command(folder.path(), &format!("report {} --text", plan.display()));
    assert!(text.contains("Panic at ") && text.contains("no database for"), "{text}");
    let last =
        text.lines().find(|line| line.ends_with(" panics")).unwrap_or_else(|| panic!("{text}"));
    assert!(last.contains(" app-") && text.contains("fault: "), "{text}");
}

#[test]
fn lost_writes_and_lost_progress_are_found() {
    let folder = tempfile::tempdir().unwrap();
    assert!(found(folder.path(), "no-sync").0.contains("safety: linearizable"));
    let (text, _) = found(folder.path(), "wrong-port");
    assert!(
        text.contains("liveness: progress") && text.contains("node db-1 is not ready"),
        "{text}"
    );
}

#[test]
fn runs_are_deterministic_and_bad_plans_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let (text, passed) = command(folder.path(), "check-determinism --seeds 1..4");
    assert!(passed && text.contains("3 seeds: deterministic"), "{text}");
    let (text, _) = command(folder.path(), "plan 1");
    let plan = &text[text.find('{').unwrap()..=text.rfind('}').unwrap()];
    for (from, to, cause) in [
        ("\"role\":\"db\"", "\"role\":\"app\"", "0 machines of the role db"),
        ("{\"read\":", "{\"reed\":", "unknown variant `reed`"),
        ("\"client\":\"c1\"", "\"client\":\"c9\"", "there is no client c9"),
    ] {
        std::fs::write(folder.path().join("bad plan.json"), plan.replace(from, to)).unwrap();
        let (text, passed) = command(folder.path(), "replay 'bad plan.json'");
        assert!(!passed && text.contains(cause), "{text}");
    }
}
