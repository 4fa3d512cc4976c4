//! Sweeps and `explore` on scripts that return at their first error.

use std::process::Command;
use std::time::Duration;

use starling_harness::{Fault, Faults, ScriptResult, Server, Sim};
use starling_runtime::net::{TcpListener, TcpStream};
use starling_runtime::{fs, time};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

fn is_set(name: &str) -> bool {
    std::env::var_os(name).is_some()
}

/// Counts its requests, and holds a lock file during each. A response of 0 is an error.
async fn serve(server: Server) -> ScriptResult {
    let (lock, count) = (server.folder.join("lock"), server.folder.join("count"));
    if is_set("FORGETS") {
        fs::remove_file(&count).await.ok();
    }
    let step = u8::from(!(is_set("STICKS") && fs::try_exists(&count).await?));
    let listener = TcpListener::bind("0.0.0.0:80").await?;
    loop {
        let (mut stream, _) = listener.accept().await?;
        let Ok(Ok(_)) = time::timeout(Duration::from_secs(1), stream.read_u8()).await else {
            continue;
        };
        let is_locked = fs::try_exists(&lock).await?;
        if is_locked && is_set("REFUSES") {
            stream.write_u8(0).await.ok();
        } else if !(is_locked && is_set("CLOSES")) {
            let next = fs::read(&count).await.map_or(1, |bytes| bytes[0] + step);
            fs::write(&lock, [next]).await?;
            fs::rename(&lock, &count).await?;
            stream.write_u8(next).await.ok();
        }
    }
}

async fn next() -> ScriptResult<u8> {
    let mut stream = TcpStream::connect("app:80").await?;
    stream.write_u8(1).await?;
    match time::timeout(Duration::from_secs(5), stream.read_u8()).await?? {
        0 => Err("locked".into()),
        count => Ok(count),
    }
}

/// With `EMPTY`, it needs an empty system.
#[starling_harness::test(seeds = 1)]
fn counts(sim: &mut Sim) {
    sim.role("app", 1, serve).ready_on(80);
    sim.faults(Faults::none().with(Fault::Crash).with(Fault::IdleDrop));
    sim.script(async |control| {
        let first = next().await?;
        assert!(first == 1 || !is_set("EMPTY"));
        control.sleep(Duration::from_secs(5)).await;
        if next().await? > first { Ok(()) } else { Err("the count is lost".into()) }
    });
}

/// Whether `command` passes on `counts`, and its output.
fn run(command: &str, variables: &str) -> (bool, String) {
    let folder = tempfile::tempdir().unwrap();
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", "script_verdicts::counts", "--nocapture"]).current_dir(&folder);
    test.envs(variables.split_whitespace().map(|name| (name, "1")));
    let output = test.env("STARLING_SIM", command).env("RUST_BACKTRACE", "1").output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (output.status.success(), text)
}

#[test]
fn an_error_needs_evidence_and_the_system_must_serve_after_it() {
    for (variables, passes, words) in [
        ("", true, "script:disturbed"),
        ("EMPTY", true, "it needs an empty system"),
        ("CLOSES", false, "the script runs again"),
        ("CLOSES EMPTY", false, "the script runs again"),
        ("REFUSES", false, "locked"),
        ("FORGETS", false, "the count is lost"),
    ] {
        let (has_passed, text) = run("explore", variables);
        assert!(has_passed == passes && text.contains(words), "{variables}: {text}");
        assert!(!text.contains("without faults fails"), "{variables}: {text}");
    }
}

#[test]
fn a_sweep_exempts_no_more_than_explore() {
    for (variables, passes, words) in [
        ("", true, "disturbed"),
        ("EMPTY", true, "needs-empty-system"),
        // Each request of the second run gets a response, but a wrong one.
        ("STICKS", false, "the script runs again, but it returns an error"),
        // The crash comes between the requests, so neither of them has met a fault.
        ("FORGETS", false, "[script] it fails on"),
    ] {
        let (has_passed, text) = run("sweep --seeds 1..101 --keep-going -v", variables);
        assert!(has_passed == passes && text.contains(words), "{variables}: {text}");
        assert_eq!(text.contains("needs-empty-system"), variables == "EMPTY", "{text}");
    }
}

#[test]
fn a_replay_shows_nothing_of_the_run_that_tries_a_second_one() {
    let (has_passed, text) = run("replay 3", "EMPTY");
    assert!(has_passed && !text.contains("panicked"), "{text}");
}
