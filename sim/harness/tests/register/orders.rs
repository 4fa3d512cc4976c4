//! What a script can do beyond cuts and kills: any fault, now or at a step, held and dropped
//! messages, graceful stops, and waits for steps. Also scripts under the faults of seeds.

use std::process::Command;

use serde_json::json;
use starling_harness::machine::NodeNo;
use starling_harness::plan::{FaultKind, Plan as _};
use starling_harness::register::Response;
use starling_harness::report::Verdict;
use starling_harness::subject::{Keeping, Subject as _};
use starling_harness::{Control, Fault, Faults, Server, Sim, When};
use starling_runtime::net::{TcpListener, TcpStream, UdpSocket};
use starling_runtime::time::{self, Instant, timeout};
use starling_runtime::{event, signal};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::scripts::{SECOND, assert_ends, read, reads, run, servers, write};

#[test]
fn each_kind_of_fault_can_be_injected_and_ended() {
    for kind in Fault::ALL.iter().copied() {
        let sim = Sim::described(|sim| {
            servers(sim);
            sim.script(async move |control| {
                let fault = control.inject(kind.on("app"));
                reads().await;
                control.end(fault);
                assert!(control.is_over(fault));
                let serves = async || Ok(reads().await == ["ok", "ok"]);
                control.eventually("both apps serve", 120 * SECOND, serves).await;
                Ok(())
            });
        });
        let mut plans = (1..).map(|seed| sim.draw(seed));
        let plan = plans.find(|plan| plan.stage().nodes.iter().any(|node| node.zone > 1)).unwrap();
        let report = sim.run(&plan, Keeping::Nothing).0;
        assert_eq!(report.verdict, Verdict::Ok, "{kind:?}: {}", report.explanation());
    }
}

#[test]
fn an_injected_fault_acts_until_its_end() {
    let report = run(json!({}), async |control| {
        let node = control.node("app-2");
        let pause = control.inject(FaultKind::Pause { node });
        assert_eq!(reads().await, ["ok", "deadline passed"]);
        control.end(pause);
        let crash = control.inject(Fault::Crash.on("app-1").lasting(3 * SECOND));
        assert_eq!(reads().await, ["refused", "ok"]);
        assert!(!control.is_over(crash));
        control.sleep(4 * SECOND).await;
        assert_eq!(reads().await, ["ok", "ok"]);
        control.inject(Fault::PowerLoss.on("app-1"));
        control.restart("app-1").await;
        Ok(())
    });
    assert_ends(&report, Verdict::Ok, "");
    let mistake = |act: fn(Control)| {
        run(json!({}), async move |control| {
            act(control);
            Ok(())
        })
    };
    let role = mistake(|control| _ = control.node("app"));
    assert_ends(&role, Verdict::Crash, "");
    let unknown = mistake(|control| _ = control.inject(FaultKind::Crash { node: NodeNo(9) }));
    assert_ends(&unknown, Verdict::Crash, "");
}

#[test]
fn a_fault_begins_exactly_at_its_step() {
    let after_a_kill_at = |step: fn() -> When, expected: Option<u64>| {
        let report = run(json!({}), async move |control| {
            control.inject_at(step(), Fault::Crash.on("db"));
            assert!(write(7).await.is_err());
            control.restart("db").await;
            assert_eq!(read("db:6379").await?, Response::Value(expected));
            Ok(())
        });
        assert_ends(&report, Verdict::Ok, "");
    };
    after_a_kill_at(|| When::disk("db", "renames"), None);
    after_a_kill_at(|| When::event("db", "disk_rename"), Some(7));
    after_a_kill_at(|| When::response("db", "client", ""), Some(7));

    let reset = run(json!({}), async |control| {
        control.inject_at(When::message("app-2", "db", ""), Fault::ConnectionReset.on("db"));
        assert_eq!([reads().await, reads().await], [["ok", "closed"], ["ok", "ok"]]);
        Ok(())
    });
    assert_ends(&reset, Verdict::Ok, "");
}

#[test]
fn a_step_that_does_not_come_fails_the_script_and_names_the_others() {
    let with = |is_taken_back: bool| {
        run(json!({}), async move |control| {
            let fault = control.inject_at(When::disk("db", "rename"), Fault::Crash.on("db"));
            write(1).await?;
            if is_taken_back {
                control.end(fault);
            }
            Ok(())
        })
    };
    assert_ends(&with(false), Verdict::Safety, "that db rename before the script ends");
    assert_ends(&with(false), Verdict::Safety, ", renames /data/new");
    assert_ends(&with(true), Verdict::Ok, "");

    let waits = run(json!({}), async |control| {
        let renamed = control.wait_for(When::disk("db", "renames"), SECOND);
        write(1).await?;
        renamed.await;
        control.wait_for(When::disk("db", "renames"), 2 * SECOND).await;
        Ok(())
    });
    assert_ends(&waits, Verdict::Liveness, "it does not happen that db renames within 2s");
}

/// Sends each byte back, over TCP and UDP. It takes a second to stop.
async fn echo(server: Server) -> std::io::Result<()> {
    let (listener, socket) =
        (TcpListener::bind("0.0.0.0:80").await?, UdpSocket::bind("0.0.0.0:80").await?);
    let streams = async {
        let (mut stream, mut bytes) = (listener.accept().await?.0, [0; 64]);
        loop {
            let len = stream.read(&mut bytes).await?;
            stream.write_all(&bytes[..len]).await?;
            time::sleep(SECOND / 1_000).await;
        }
    };
    let datagrams = async {
        let mut bytes = [0; 64];
        loop {
            let (len, from) = socket.recv_from(&mut bytes).await?;
            socket.send_to(&bytes[..len], from).await?;
        }
    };
    tokio::select! {
        biased;
        _ = signal::shutdown() => {}
        failed = streams => return failed,
        failed = datagrams => return failed,
    }
    time::sleep(SECOND * (1 + 100 * server.index as u32)).await;
    event::observe(|| server.index);
    Ok(())
}

fn with_echo(
    script: impl AsyncFn(Control) -> starling_harness::ScriptResult + Send + Sync + 'static,
) {
    let sim = Sim::described(|sim| {
        sim.role("echo", 2, echo).stops_itself().stop_within(5 * SECOND);
        sim.always("the slow one never finishes", |seen: &[usize]| !seen.contains(&1));
        sim.script(script);
    });
    let mut plan: serde_json::Value = serde_json::from_str(&sim.draw(1).to_json()).unwrap();
    plan["links"]["clients"] = json!({ "delay_min_us": 200, "delay_max_us": 200 });
    let report = sim.run(&sim.read(&plan.to_string()).unwrap(), Keeping::Nothing).0;
    assert_ends(&report, Verdict::Ok, "");
}

/// Sends `words` over both protocols. Returns what comes back over each within a second.
async fn echoed(stream: &mut TcpStream, socket: &UdpSocket, words: &[&str]) -> [String; 2] {
    for word in words {
        stream.write_all(word.as_bytes()).await.unwrap();
        socket.send_to(word.as_bytes(), stream.peer_addr().unwrap()).await.unwrap();
    }
    time::sleep(SECOND).await;
    let (mut bytes, mut got) = ([0; 64], [String::new(), String::new()]);
    while let Ok(Ok(len)) = timeout(SECOND / 100, stream.read(&mut bytes)).await {
        got[0] += str::from_utf8(&bytes[..len]).unwrap();
    }
    while let Ok(Ok((len, _))) = timeout(SECOND / 100, socket.recv_from(&mut bytes)).await {
        got[1] += str::from_utf8(&bytes[..len]).unwrap();
    }
    got
}

#[test]
fn held_messages_arrive_later_and_dropped_ones_never() {
    with_echo(async |control| {
        control.sleep(SECOND).await;
        let socket = UdpSocket::bind("0.0.0.0:0").await?;
        let stream = &mut TcpStream::connect("echo-1:80").await?;
        control.hold("client", "echo");
        assert_eq!(echoed(stream, &socket, &["held;"]).await, ["", ""]);
        control.cut("client", "echo-2");
        assert_eq!(echoed(stream, &socket, &[]).await, ["", ""], "another fault releases nothing");
        control.release("echo", "client");
        assert_eq!(echoed(stream, &socket, &[]).await, ["held;", "held;"]);

        control.drop_each(When::message("client", "echo", "PING"));
        let words = ["PING a;", "PINGS;", "PING b;"];
        assert_eq!(echoed(stream, &socket, &words).await, ["PINGS;", "PINGS;"]);
        control.heal();
        assert_eq!(echoed(stream, &socket, &["PING c;"]).await, ["PING c;", "PING c;"]);
        Ok(())
    });
}

#[test]
fn a_stop_waits_for_the_process_and_kills_a_slow_one() {
    with_echo(async |control| {
        for (node, seconds) in [("echo-1", 1), ("echo-2", 5)] {
            let start = Instant::now();
            control.stop(node).await;
            assert_eq!((start.elapsed() + SECOND / 10).as_secs(), seconds, "{node}");
        }
        control.sleep(120 * SECOND).await;
        assert!(TcpStream::connect("echo-1:80").await.is_err(), "it stays down");
        control.restart("echo").await;
        Ok(())
    });
}

/// It takes milliseconds, and injects no fault itself.
#[starling_harness::test(seeds = 40)]
fn a_script_under_random_faults(sim: &mut Sim) {
    servers(sim);
    sim.faults(Faults::none().with(Fault::PowerLoss));
    sim.script(async |control| {
        for value in 1..=20 {
            write(value).await?;
            control.sleep(SECOND / 100).await;
            let is_kept = async || {
                assert_eq!(read("db:6379").await?, Response::Value(Some(value)));
                Ok(true)
            };
            control.eventually("the db responds", 20 * SECOND, is_kept).await;
        }
        Ok(())
    });
    sim.snapshot(|story| assert_eq!(story, "the db responds\n".repeat(20)));
}

/// The variable `BUGS` makes its last assertion fail, or both.
#[starling_harness::test(seeds = 1)]
fn has_a_cosmetic_bug(sim: &mut Sim) {
    servers(sim);
    let bugs = std::env::var("BUGS").map_or(0, |count| count.parse().unwrap());
    sim.script(async move |_| {
        assert_eq!(bugs / 2, 0, "money is lost");
        assert_eq!(bugs, 0, "a cosmetic bug");
        Ok(())
    });
}

#[test]
fn commands_find_bugs_under_random_faults_and_beside_a_known_one() {
    let folder = tempfile::tempdir().unwrap();
    let random = "a_script_under_random_faults";
    for (test, line, bugs, words) in [
        (random, "sweep --seeds 1..41", "1", "  disturbed"),
        (random, "sweep --seeds 1..41 --mutant no-sync", "1", "left: Value("),
        (random, "sweep --seeds 1..41 --mutant wrong-port", "1", "[progress]"),
        ("has_a_cosmetic_bug", "minimize 1 --keep open/cosmetic", "1", "a cosmetic bug"),
        ("has_a_cosmetic_bug", "corpus", "1", "\nknown "),
        ("has_a_cosmetic_bug", "corpus", "2", "fails in another way"),
    ] {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", &format!("orders::{test}"), "--nocapture"]).current_dir(&folder);
        let output = command.env("STARLING_SIM", line).env("BUGS", bugs).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(text.contains(words) && !text.contains("spawned at"), "{line}: {text}");
    }
}
