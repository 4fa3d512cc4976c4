//! `explore` on a Rust service with a protocol of its own, and plans that name a step.

use std::net::SocketAddr;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};
use starling_harness::plan::Plan as _;
use starling_harness::register::{KEYS, Op, Register};
use starling_harness::subject::{Exploring as _, Keeping, Subject as _};
use starling_harness::{Fault, Faults, Server, Sim, linearizable};
use starling_runtime::net::UdpSocket;
use starling_runtime::{event, time};

use super::{application, call, command, database};

async fn heartbeats(server: Server) -> std::io::Result<()> {
    let socket = UdpSocket::bind(SocketAddr::new(server.ip, 7)).await?;
    loop {
        event::observe(|| "a beat");
        socket.send_to(b"alive", "db:7").await?;
        time::sleep(Duration::from_millis(300)).await;
    }
}

fn describe(sim: &mut Sim) {
    sim.role("db", 1, database).ready_on(6379);
    sim.role("app", 2, application).ready_on(80);
    sim.role("heart", 1, heartbeats);
    let reads = KEYS.map(|key| Op::Read { key: key.to_owned() });
    sim.clients(2, Op::draw, async |op: Op| call("app:80", &op).await).last(reads);
    let more = [Fault::IdleDrop, Fault::StalledConnection, Fault::Overtaking];
    sim.faults(more.into_iter().fold(Faults::usual(), Faults::with));
    sim.check(linearizable(Register::default()).by_key(Op::key));
}

/// With `UNFORKED`, its check fails in a fork, as one that starts threads does.
#[starling_harness::test(seeds = 2)]
fn each_kind(sim: &mut Sim) {
    describe(sim);
    let may_fork = std::env::var_os("UNFORKED").is_none();
    sim.always("it can be checked", move |_: &[&str]| {
        assert!(may_fork || std::thread::current().name() != Some("world"));
        true
    });
}

fn explore(flags: &str, variable: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", "explore::each_kind", "--nocapture"]).current_dir(&folder);
    let output =
        test.env("STARLING_SIM", format!("explore {flags}")).env(variable, "1").output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
    text
}

#[test]
fn each_branch_is_the_run_of_its_plan_from_the_start() {
    for flags in ["-v --all-steps", "--depth 2 --shard 6/1000"] {
        let [forked, alone] = ["FORKED", "UNFORKED"].map(|variable| explore(flags, variable));
        let digest = forked.lines().find(|line| line.starts_with("digest")).unwrap();
        assert!(alone.contains(digest), "{forked}\n{alone}");
        assert!(forked.contains(" 0 left out; not covered"), "{forked}");
        if flags.starts_with("-v") {
            assert_eq!(forked.matches("`alive` from heart to db is lost").count(), 1, "{forked}");
        }
    }
}

#[test]
fn a_missing_sync_is_one_group_of_plans_that_replay() {
    let folder = tempfile::tempdir().unwrap();
    let (text, passed) = command(folder.path(), "explore --mutant no-sync");
    assert!(!passed && text.matches("like this").count() == 1, "{text}");
    let (number, sentence) = text.split_once("FAILED  ").unwrap().1.split_once(": ").unwrap();
    assert!(sentence.starts_with("db loses its power"), "{text}");
    let line = format!("replay target/sim-failures/writes_survive/explore-{number}.json");
    let (text, passed) = command(folder.path(), &line);
    assert!(!passed && text.contains("as recorded"), "{text}");
}

fn plan_with(sim: &Sim, step: &Value, what: &Value) -> String {
    let mut plan: Value = serde_json::from_str(&sim.trial(1).unwrap().to_json()).unwrap();
    plan["faults"] = json!([{"id": 0, "at": {"ms": 0}, "step": step, "for_ms": 9, "what": what}]);
    plan.to_string()
}

#[test]
fn a_plan_names_its_step_exactly() {
    let sim = Sim::described(describe);
    let sent_before_kill = |count: u32, after_writes: u32| {
        let step = json!({
            "machine": "n4", "to": "n1", "name": "alive", "count": count, "after_writes": after_writes
        });
        let plan = sim.read(&plan_with(&sim, &step, &json!({"crash": {"node": "n4"}}))).unwrap();
        let lines = sim.run(&plan, Keeping::Trace).1;
        lines
            .iter()
            .filter(|line| line.contains("heart-1 ") && line.contains("packet_sent"))
            .count()
    };
    let first = sent_before_kill(1, 0);
    assert_eq!([sent_before_kill(3, 0), sent_before_kill(3, 1)], [first + 2, first + 3]);
}

#[test]
fn a_step_waits_until_the_other_client_has_finished_and_no_longer() {
    let sim = Sim::described(describe);
    let step = json!({"machine": "n1", "name": "renames /data/new", "count": 1});
    let plan = plan_with(&sim, &step, &json!({"overtaking": {"node": "n1", "skipped": 0}}));
    let plan = sim.read(&plan.replace("\"for_ms\":9", "\"for_ms\":99000")).unwrap();
    let lines = sim.run(&plan, Keeping::Trace).1;
    let last = |who: &str, what: &str| {
        let line = lines.iter().rfind(|line| line.contains(who) && line.contains(what)).unwrap();
        line.split_whitespace().next().unwrap().parse::<f64>().unwrap()
    };
    let waited = last("harness", "fault_ends") - last(" c2 ", "client_returned");
    assert!((0.0..0.05).contains(&waited), "{waited}");
}

#[test]
fn an_impossible_step_is_refused() {
    let sim = Sim::described(describe);
    let crash = json!({"crash": {"node": "n1"}});
    let error = json!({"http_error": {"node": "n1", "status": 503}});
    for (field, value, what, cause) in [
        ("to", json!("c9"), &crash, "no such machine"),
        ("count", json!(0), &crash, "the first is 1"),
        ("keeps", json!("names"), &crash, "needs a `power_loss` of n1"),
        ("to", Value::Null, &error, "needs a message"),
    ] {
        let mut step = json!({"machine": "n1", "name": "a", "count": 1});
        step[field] = value;
        let text = sim.read(&plan_with(&sim, &step, what)).unwrap_err().to_string();
        assert!(text.contains(cause), "{text}");
    }
}
