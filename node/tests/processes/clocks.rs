//! One member with a wrong clock, through libfaketime.

use std::process::Command;
use std::time::Duration;

use starling::runtime::{task, time};
use starling_tests::needs;

use super::linearizable::{send, starling, start};
use super::{Processes, serve_with, until};

/// The library that `faketime` preloads.
fn library() -> Option<String> {
    let faketime = needs::FAKETIME.find()?;
    let done = Command::new(faketime).args(["-m", "now", "printenv", "LD_PRELOAD"]).output();
    Some(String::from_utf8(done.unwrap().stdout).unwrap().trim().to_owned())
}

#[test]
fn one_wrong_clock_shifts_no_expiry_and_is_named() {
    let Some(library) = library() else { return };
    task::block_on(1, async {
        let mut processes = start().await;
        processes.add("vnodes: 0").await;
        for (at, offset, way) in [
            (3, "+2d", "ahead of"),
            (3, "-2d", "behind"),
            (2, "+2d", "ahead of"),
            (2, "-2d", "behind"),
        ] {
            let (right, wrong) = (processes.http[0], processes.http[at]);
            processes.kill(at);
            let variables =
                [("LD_PRELOAD", &*library), ("FAKETIME", offset), ("DONT_FAKE_MONOTONIC", "1")];
            processes.children[at] = Some(serve_with(&processes.configs[at], &variables));
            processes.ready().await;
            until("status names the clock", async || {
                let (_, text) = starling(right, "status");
                let named = format!("The clock of n{at} is 2 days {way} the others");
                if text.contains(&named) { Ok(()) } else { Err(text) }
            })
            .await;
            let mut paths = Vec::new();
            for (number, node) in [wrong, right].repeat(4).into_iter().enumerate() {
                for bucket in ["plain", "cas"] {
                    let path = format!("/v1/kv/{bucket}/{at}{}{number}", &way[..1]);
                    for ttl in [1, 86_400] {
                        let put = format!("PUT {path}-{ttl}?ttl={ttl}");
                        assert_eq!(send(node, &put, "", "1").await.0, 200);
                    }
                    paths.push(path);
                }
            }
            for (path, node) in paths.iter().flat_map(|path| [(path, wrong), (path, right)]) {
                until("the short TTL has ended", async || {
                    let (status, ..) = send(node, &format!("GET {path}-1"), "", "").await;
                    if status == 404 { Ok(()) } else { Err(format!("{path}: {status}")) }
                })
                .await;
                assert_eq!(send(node, &format!("GET {path}-86400"), "", "").await.0, 200, "{path}");
            }
            assert_eq!(starling(wrong, "list plain"), starling(right, "list plain"));
            // At a regular exit, the library removes its shared memory.
            processes.signal(at, "TERM");
            processes.children[at].take().unwrap().wait().unwrap();
            processes.boot(at);
        }
    })
    .unwrap();
}

#[test]
fn a_slow_clock_acks_no_expired_value_at_the_end_of_an_outage() {
    let Some(library) = library() else { return };
    task::block_on(1, async {
        let mut processes = start().await;
        let (right, slow) = (processes.http[0], processes.http[2]);
        processes.kill(2);
        let variables =
            [("LD_PRELOAD", &*library), ("FAKETIME", "-2d"), ("DONT_FAKE_MONOTONIC", "1")];
        processes.children[2] = Some(serve_with(&processes.configs[2], &variables));
        processes.ready().await;
        let mut context = String::new();
        for key in ["old", "star", "seen"] {
            let put = send(right, &format!("PUT /v1/kv/plain/{key}?ttl=3600"), "", "1").await;
            context = format!("Causal-Context: {}", put.1["context"].as_str().unwrap());
        }
        assert_eq!(send(slow, "GET /v1/kv/plain/old?r=all", "", "").await.0, 200);
        (0..2).for_each(|at| processes.signal(at, "STOP"));
        // A reading of a clock counts for 4 s, and a write waits 100 ms for a new one.
        time::sleep(Duration::from_millis(4_100)).await;
        assert_eq!(send(slow, "PUT /v1/kv/plain/alone?ttl=3600&w=1", "", "1").await.0, 200);
        let resume = async {
            time::sleep(Duration::from_millis(400)).await;
            (0..2).for_each(|at| processes.signal(at, "CONT"));
        };
        let line = r#"{"items":[{"bucket":"plain","key":"line","value":1,"ttl":3600}]}"#;
        let (put, patch, import, ..) = tokio::join!(
            send(slow, "PUT /v1/kv/plain/new?ttl=3600", "", "1"),
            send(slow, "PATCH /v1/kv/plain/old?ttl=3600", "", ""),
            send(slow, "POST /v1/import", "", line),
            send(slow, "PUT /v1/kv/plain/star?ttl=3600", "Causal-Context: *", "2"),
            send(slow, "PUT /v1/kv/plain/seen?ttl=3600", &context, "2"),
            resume
        );
        let said = format!("{put:?} {patch:?} {import:?}");
        let is_imported = import.1["results"][0]["status"] == 200;
        processes.until_printed(0, "status", "behind the others").await;
        let kept = ["old", "star", "seen", "alone"].map(|key| (key, true));
        for (key, must_stay) in [("new", put.0 == 200), ("line", is_imported)].iter().chain(&kept) {
            let (status, ..) = send(right, &format!("GET /v1/kv/plain/{key}?r=all"), "", "").await;
            assert!(status == 200 || !must_stay, "{key}: {said}");
        }
        processes.signal(2, "TERM");
        processes.children[2].take().unwrap().wait().unwrap();
    })
    .unwrap();
}

#[test]
fn a_key_from_the_future_is_replaced_and_deleted_at_a_replica_that_has_missed_writes() {
    let Some(library) = library() else { return };
    task::block_on(1, async {
        let mut processes =
            Processes::start_with("buckets: {lww: {conflicts: lww}}\nhints: {bytes_max: 4096}\n")
                .await;
        let [first, second, stale] = processes.http[..] else { panic!("there are three nodes") };
        let stop = |processes: &mut Processes, at| {
            processes.signal(at, "TERM");
            processes.children[at].take().unwrap().wait().unwrap();
        };
        let write = async |node, line: String, header, value: &str| {
            let (status, body, _) =
                until(&line, async || match send(node, &line, header, value).await {
                    (500.., problem, _) => Err(problem.to_string()),
                    response => Ok(response),
                })
                .await;
            assert_eq!(status, 200, "{line}: {body}");
        };
        // One fast clock would be outvoted.
        let fast = [("LD_PRELOAD", &*library), ("FAKETIME", "+3d"), ("DONT_FAKE_MONOTONIC", "1")];
        for at in 0..2 {
            stop(&mut processes, at);
            processes.children[at] = Some(serve_with(&processes.configs[at], &fast));
        }
        processes.ready().await;
        let last = [("PUT", "", "3"), ("PUT", "Causal-Context: *", "3"), ("DELETE", "", "")];
        for key in 0..3 {
            write(first, format!("PUT /v1/kv/lww/{key}?w=all"), "", "1").await;
        }
        stop(&mut processes, 2);
        // It has never seen half of the keys, and the values are too large for hints.
        let large = "2".repeat(5_000);
        for (key, node) in (0..6).flat_map(|key| [second, first, second, first].map(|at| (key, at)))
        {
            write(node, format!("PUT /v1/kv/lww/{key}"), "", &large).await;
        }
        for at in 0..2 {
            stop(&mut processes, at);
            processes.boot(at);
        }
        for at in 0..2 {
            processes.until_metric(at, "starling_trees_built_total 64").await;
        }
        processes.boot(2);
        processes.ready().await;
        for (key, (method, header, value)) in (0..6).rev().zip(last.repeat(2)) {
            let path = format!("/v1/kv/lww/{key}");
            write(stale, format!("{method} {path}?w=all&sloppy=false"), header, value).await;
            let (status, found, _) = send(stale, &format!("GET {path}?r=all"), "", "").await;
            assert!(if value.is_empty() { status == 404 } else { found == 3 }, "{key}: {found}");
        }
    })
    .unwrap();
}
