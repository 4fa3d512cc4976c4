//! One member with a wrong clock, through libfaketime.

use std::process::Command;
use std::time::Duration;

use starling::runtime::{task, time};
use starling_tests::needs;

use super::linearizable::{send, starling, start};
use super::{serve_with, until};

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
        assert_eq!(send(right, "PUT /v1/kv/plain/old?ttl=3600", "", "1").await.0, 200);
        (0..2).for_each(|at| processes.signal(at, "STOP"));
        // A reading of a clock counts for 4 s, and a write waits 100 ms for a new one.
        time::sleep(Duration::from_millis(4_100)).await;
        let resume = async {
            time::sleep(Duration::from_millis(400)).await;
            (0..2).for_each(|at| processes.signal(at, "CONT"));
        };
        let line = r#"{"items":[{"bucket":"plain","key":"line","value":1,"ttl":3600}]}"#;
        let (put, patch, import, ()) = tokio::join!(
            send(slow, "PUT /v1/kv/plain/new?ttl=3600", "", "1"),
            send(slow, "PATCH /v1/kv/plain/old?ttl=3600", "", ""),
            send(slow, "POST /v1/import", "", line),
            resume
        );
        let said = format!("{put:?} {patch:?} {import:?}");
        let is_imported = import.1["results"][0]["status"] == 200;
        for (key, must_stay) in [("new", put.0 == 200), ("old", true), ("line", is_imported)] {
            let (status, ..) = send(right, &format!("GET /v1/kv/plain/{key}"), "", "").await;
            assert!(status == 200 || !must_stay, "{key}: {said}");
        }
        processes.signal(2, "TERM");
        processes.children[2].take().unwrap().wait().unwrap();
    })
    .unwrap();
}
