//! Correct HTTP passes, in all its forms. A wrong result fails in each of them.

use starling_tests::needs;

use super::Project;

fn counter() -> Option<Project> {
    let project = Project::new(
        "
services:
  app:
    pre_start: ${PRE:-true}
    command: python3 -S counter.py
    environment: [WAY, LOSS]
    ready: ${SCHEME:-http}://localhost:80/
workload:
  model: counter
  protocol: ${SCHEME:-http}
  target: app:80
  requests: { read: GET /, add: 'POST / {{amount}}' }
  no_effect: 503
  rate: 5
duration: 20s
faults: ${FAULT:-none}",
    );
    project.write("counter.py", include_str!("counter.py"));
    (!needs::SYSTEM_PYTHON.is_missing()).then_some(project)
}

#[test]
fn codings_and_redirects_are_followed() {
    let Some(project) = counter() else { return };
    for way in ["gzip", "deflate", "302", "303", "307"] {
        project.expect(&format!("WAY={way} replay 1"), 0, &[]);
    }
    project.expect("WAY=307 LOSS=1 replay 1", 1, &["an update is lost"]);
}

#[test]
fn a_number_may_be_cut_only_if_a_process_dies() {
    let Some(project) = counter() else { return };
    project.expect("WAY=slow FAULT=crash sweep --seeds 1..7 -v", 0, &["body-without-length"]);
    let text = project.expect("WAY=slow LOSS=1 replay 1", 1, &["an update is lost"]);
    assert!(!text.contains("body-without-length"), "{text}");
}

#[test]
fn tls_replays() {
    let Some(project) = counter().filter(|_| !needs::OPENSSL.is_missing()) else { return };
    let tls = "SCHEME=https 'PRE=openssl req -x509 -noenc -subj /CN=a -newkey ec \
               -pkeyopt group:P-256 -keyout /data/key -out /data/cert'";
    for version in ["TLSv1_2", "TLSv1_3"] {
        let tls = format!("WAY={version} {tls}");
        project.expect(&format!("{tls} sweep --seeds 1"), 0, &[", 0 unknown"]);
        project.expect(&format!("{tls} check-determinism --seeds 1"), 0, &[]);
    }
    let line = format!("WAY=TLSv1_3 FAULT=connection_reset {tls} explore -v --shard 1/4");
    project.expect(&line, 0, &["bytes of TLS`", "none fails"]);
}
