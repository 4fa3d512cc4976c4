//! Deploys and limits, with a server that is slow to start.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::{Value, json};
use starling_harness::plan::Plan as _;
use starling_harness::report::{Report, Verdict};
use starling_harness::subject::{Keeping, Subject as _};
use starling_harness::{Fault, Faults, Role, Server, Sim};
use starling_runtime::net::TcpListener;
use starling_runtime::{event, time};

/// It takes 3 s to start, and its next version `next_seconds`. No two may start again at once.
fn sim(next_seconds: u64, describe: impl FnOnce(&mut Role) -> &mut Role) -> Sim {
    let server = move |me: Server| async move {
        event::observe(|| (me.index, false));
        time::sleep(Duration::from_secs(if me.is_upgraded { next_seconds } else { 3 })).await;
        let listener = TcpListener::bind(SocketAddr::new(me.ip, 80)).await.unwrap();
        event::observe(|| (me.index, true));
        while listener.accept().await.is_ok() {}
    };
    let mut sim = Sim::default();
    describe(sim.role("db", 3, server).ready_on(80).spare_first_start());
    sim.always("one at a time", |seen: &[(usize, bool)]| {
        let mut starting = BTreeSet::new();
        for (index, is_ready) in seen.iter().skip(6) {
            if *is_ready {
                starting.remove(index)
            } else {
                starting.insert(index)
            };
        }
        starting.len() < 2
    });
    sim
}

/// Runs a plan of 20 s in which each of `faults` begins at 19 s.
fn run(sim: &Sim, faults: &[Value]) -> Report {
    let mut plan: Value = serde_json::from_str(&sim.draw(1).to_json()).unwrap();
    plan["length"] = json!({ "faults_ms": 20_000, "total_ms": 20_000 });
    plan["faults"] = (0..)
        .zip(faults)
        .map(|(id, what)| json!({ "id": id, "at": { "ms": 19_000 }, "for_ms": 900, "what": what }))
        .collect();
    sim.run(&sim.read(&plan.to_string()).unwrap(), Keeping::Nothing).0
}

fn deploy(kind: &str) -> [Value; 1] {
    [json!({ kind: { "nodes": ["n1", "n2", "n3"], "pause_ms": 10 } })]
}

#[test]
fn a_deploy_waits_for_each_node() {
    let (sim, restart) = (sim(3, |role| role), deploy("rolling_restart"));
    let report = run(&sim, &restart);
    assert_eq!((report.verdict, report.events["process_stop_asked"]), (Verdict::Ok, 3));
}

#[test]
fn after_the_faults_each_node_has_the_usual_time_to_get_ready() {
    let report = run(&sim(29, |role| role), &deploy("rollback"));
    assert_eq!((report.verdict, report.events["node_rolled_back"]), (Verdict::Ok, 3));
    let late = run(&sim(31, |role| role), &deploy("upgrade"));
    assert!(late.explanation().contains("is not ready in time"), "{}", late.explanation());
}

#[test]
fn a_deploy_kills_a_node_that_does_not_stop() {
    let report = run(&sim(3, Role::stops_itself), &deploy("rolling_restart"));
    assert_eq!((report.verdict, report.events["process_kill"]), (Verdict::Ok, 3));
}

#[test]
fn a_limit_counts_a_node_until_it_is_ready_again() {
    let passes = |mut sim: Sim| {
        sim.faults(Faults::usual().with(Fault::Rollback).with(Fault::RolledBackDisk));
        (0..60).all(|seed| sim.run(&sim.draw(seed), Keeping::Nothing).0.verdict == Verdict::Ok)
    };
    assert!(passes(sim(3, |role| role.max_failing(1))));
    assert!(!passes(sim(3, |role| role.max_failing(2))));
}

#[test]
fn a_fault_of_links_counts_for_one_of_its_ends() {
    let mut sim = sim(3, |role| role);
    sim.max_failing(1);
    let report = run(
        &sim,
        &[
            json!({ "partition": { "side": ["n1", "n2"] } }),
            json!({ "one_way": { "from": ["n1"], "to": ["n2"] } }),
            json!({ "slow_link": { "from": "n1", "to": "n3", "extra_ms": 9 } }),
            json!({ "pause": { "node": "n1" } }),
            json!({ "crash": { "node": "n3" } }),
        ],
    );
    assert_eq!(Vec::from_iter(report.faults.keys()), ["crash", "partition", "slow_link"]);
    assert_eq!(report.events["not_injected:pause:max_failing"], 1);
}
