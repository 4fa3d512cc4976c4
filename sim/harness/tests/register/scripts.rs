//! Scripted tests: each fault of a script, each way in which it fails, and its one exemption.

use std::process::Command;

use serde_json::{Value, json};
use starling_harness::plan::Plan as _;
use starling_harness::register::{Op, Register, Response};
use starling_harness::report::{Report, Verdict};
use starling_harness::subject::{Keeping, Subject as _};
use starling_harness::{Control, Outcome, ScriptResult, Sim, linearizable};
use starling_runtime::time::{Duration, Instant, timeout};

use super::{application, call, database, exchange};

pub(super) const SECOND: Duration = Duration::from_secs(1);

pub(super) fn servers(sim: &mut Sim) {
    sim.role("db", 1, database).ready_on(6379);
    sim.role("app", 2, application).ready_on(80);
    sim.mutant("no-sync", "the database acks before its folder is synced");
    sim.mutant("wrong-port", "the database listens on another port after a restart");
}

async fn send(host: &str, op: Op) -> ScriptResult<Response> {
    match timeout(5 * SECOND, exchange(host, 0, &op)).await? {
        Outcome::Ok(response) => Ok(response),
        Outcome::Failed => Err("refused".into()),
        Outcome::Unknown => Err("closed".into()),
    }
}

pub(super) async fn read(host: &str) -> ScriptResult<Response> {
    send(host, Op::Read { key: "own".to_owned() }).await
}

pub(super) async fn write(value: u64) -> ScriptResult<Response> {
    send("db:6379", Op::Write { key: "own".to_owned(), value }).await
}

/// Runs `script` on clean links, with these `changes` of the plan.
pub(super) fn run(
    changes: Value,
    script: impl AsyncFn(Control) -> ScriptResult + Send + Sync + 'static,
) -> Report {
    let sim = Sim::described(|sim| {
        servers(sim);
        sim.script(script);
    });
    let mut plan: Value = serde_json::from_str(&sim.draw(1).to_json()).unwrap();
    let link = json!({ "delay_min_us": 200, "delay_max_us": 400 });
    plan["links"] = json!({ "within_zone": link, "across_zones": link, "clients": link });
    plan.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    sim.run(&sim.read(&plan.to_string()).unwrap(), Keeping::Nothing).0
}

/// A fault of the plan that begins with the script.
fn fault(for_ms: u64, what: Value) -> Value {
    json!({ "faults": [{ "id": 0, "at": { "ms": 0 }, "for_ms": for_ms, "what": what }] })
}

#[track_caller]
pub(super) fn assert_ends(report: &Report, verdict: Verdict, words: &str) {
    assert!(report.verdict == verdict && report.explanation().contains(words), "{report:?}");
}

/// What a read through each app comes to.
pub(super) async fn reads() -> [String; 2] {
    [read("app-1:80").await, read("app-2:80").await]
        .map(|result| result.map_or_else(|error| error.to_string(), |_| "ok".to_owned()))
}

#[test]
fn each_fault_hits_what_it_names_until_it_is_undone() {
    let report = run(json!({}), async |control| {
        control.cut("app-1", "db");
        assert_eq!(reads().await, ["closed", "ok"]);
        control.cut_one_way("app-2", "client");
        control.repair("db", "app");
        assert_eq!(reads().await, ["ok", "deadline passed"]);
        control.heal();
        control.partition(&["db", "app-1"]);
        assert_eq!(reads().await, ["ok", "closed"]);
        control.heal();
        control.kill("app");
        control.power_off("app-2");
        assert_eq!(reads().await, ["refused", "deadline passed"]);
        control.restart("app").await;
        control.pause("app");
        control.resume("app-1");
        assert_eq!(reads().await, ["ok", "deadline passed"]);
        control.restart("app-2").await;
        assert_eq!(reads().await, ["ok", "ok"]);
        control.delay("client", "db", SECOND / 4);
        let start = Instant::now();
        read("db:6379").await?;
        assert_eq!(start.elapsed().as_millis() / 100, 10, "two round trips");
        Ok(())
    });
    assert_ends(&report, Verdict::Ok, "");
    assert_eq!(report.events["checked:script"], 1);
}

#[test]
fn a_fault_that_hits_no_link_is_a_mistake() {
    let verdict = |fault: fn(Control)| {
        run(json!({}), async move |control| {
            fault(control);
            Ok(())
        })
        .verdict
    };
    assert_eq!(verdict(|control| control.cut("app", "app")), Verdict::Ok);
    assert_eq!(verdict(|control| control.cut("db", "db-1")), Verdict::Crash);
    assert_eq!(verdict(|control| control.partition(&["db", "app"])), Verdict::Crash);
}

#[test]
fn a_run_and_all_faults_end_with_the_script() {
    let report = run(json!({}), async |control| {
        control.power_off("db");
        control.pause("app");
        Ok(())
    });
    assert_ends(&report, Verdict::Ok, "");
    assert!(report.simulated_ms < 1_000, "{report:?}");
}

#[test]
fn faults_of_plan_and_script_do_not_end_each_other() {
    let report = run(fault(10_000, json!({ "partition": { "side": ["n1"] } })), async |control| {
        control.sleep(SECOND).await;
        control.heal();
        assert_eq!(reads().await, ["closed", "closed"]);
        control.cut("app-1", "db");
        control.sleep(10 * SECOND).await;
        assert_eq!(reads().await, ["closed", "ok"]);
        Ok(())
    });
    assert_ends(&report, Verdict::Ok, "");
}

#[test]
fn an_error_is_exempt_only_soon_after_a_fault_of_the_plan() {
    let error_at = |seconds: u32, changes| {
        run(changes, async move |control| {
            control.sleep(seconds * SECOND).await;
            control.kill("db");
            write(1).await.map(drop)
        })
    };
    let crash = || fault(2_000, json!({ "crash": { "node": "n2" } }));
    for seconds in [1, 31] {
        let report = error_at(seconds, crash());
        assert_ends(&report, Verdict::Ok, "");
        assert_eq!(report.events["exempt:script:disturbed"], 1);
    }
    for report in [error_at(33, crash()), error_at(1, json!({}))] {
        assert_ends(&report, Verdict::Safety, "an error after \"kill db\": refused");
    }
    let panics = async |control: Control| {
        control.sleep(SECOND).await;
        panic!("a wrong response")
    };
    assert_ends(&run(crash(), panics), Verdict::Crash, "");
}

#[test]
fn a_deadline_begins_again_after_a_fault_of_the_plan() {
    let true_at = |seconds: u32| {
        run(fault(10_000, json!({ "crash": { "node": "n2" } })), async move |control| {
            let start = Instant::now();
            control
                .eventually("it is late", 3 * SECOND, async || {
                    Ok(start.elapsed() > seconds * SECOND)
                })
                .await;
            Ok(())
        })
    };
    assert_ends(&true_at(12), Verdict::Ok, "");
    assert_ends(&true_at(14), Verdict::Liveness, "\"it is late\" does not hold within 3s");
}

#[test]
fn a_script_that_is_stuck_says_where() {
    let hangs = run(json!({}), async |control| {
        control.note("\x1b[1mhere");
        std::future::pending().await
    });
    assert_ends(&hangs, Verdict::Liveness, "does not end within 600s after \"here\"");
    let stays_down = run(json!({ "mutant": "wrong-port" }), async |control| {
        write(1).await?;
        control.restart("db").await;
        Ok(())
    });
    assert_ends(&stays_down, Verdict::Liveness, "node db-1 is not ready in time");
}

/// The variable `VICTIM` makes it name another node.
#[starling_harness::test(seeds = 20)]
fn a_write_survives(sim: &mut Sim) {
    servers(sim);
    sim.script(async |control| {
        write(7).await?;
        control.restart(&std::env::var("VICTIM").unwrap_or("db".to_owned())).await;
        control
            .eventually("the db responds", 20 * SECOND, async || {
                assert_eq!(read("db:6379").await?, Response::Value(Some(7)));
                Ok(true)
            })
            .await;
        Ok(())
    });
    sim.snapshot(|story| assert_eq!(story, "restart db\nthe db responds\n"));
}

#[starling_harness::test(seeds = 10)]
fn clients_work_beside_it(sim: &mut Sim) {
    servers(sim);
    sim.clients(3, Op::draw, async |op: Op| call("app:80", &op).await).per_second(10);
    sim.check(linearizable(Register::default()).by_key(Op::key));
    sim.script(async |control| {
        control.sleep(3 * SECOND).await;
        control.power_off("db");
        control.restart("db").await;
        control.sleep(3 * SECOND).await;
        Ok(())
    });
}

#[test]
fn commands_find_and_explain_what_goes_wrong() {
    let folder = tempfile::tempdir().unwrap();
    for (test, line, victim, passes, words) in [
        ("a_write_survives", "explore", "db", true, "script:disturbed"),
        // A kill loses nothing, so only the power loss of `explore` finds this.
        ("a_write_survives", "sweep --seeds 1..11 --mutant no-sync", "db", true, "all ok"),
        ("a_write_survives", "explore --mutant no-sync", "db", false, "left: Value(None)"),
        ("a_write_survives", "check-determinism --seeds 1..3", "db", true, "deterministic"),
        ("a_write_survives", "sweep --seeds 1..2", "app", false, "left: \"restart app"),
        ("a_write_survives", "report 1 --text", "db-2", false, "this run has no node \"db-2\""),
        (
            "clients_work_beside_it",
            "sweep --seeds 1..11 --mutant no-sync",
            "",
            false,
            "[linearizable]",
        ),
        ("clients_work_beside_it", "explore --shard 1/8", "", true, "operations and the script"),
    ] {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.args(["--exact", &format!("scripts::{test}"), "--nocapture"]).current_dir(&folder);
        let output = command.env("STARLING_SIM", line).env("VICTIM", victim).output().unwrap();
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(output.status.success() == passes && text.contains(words), "{line}: {text}");
    }
}
