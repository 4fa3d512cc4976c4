//! What `explore` concludes from a test alone. Each exemption has a correct server that needs it,
//! and a wrong one that it must not hide.

use starling_tests::needs;

use super::Project;

const ALL_CHECKED: &str = " 0 inconclusive, ";

fn notes() -> Option<Project> {
    notes_with("")
}

/// `keys` are more keys of the test.
fn notes_with(keys: &str) -> Option<Project> {
    let file = "
services:
  app:
    command: python3 -S notes.py serve
    ready: 80
    environment: [BUG]
    trusted: ${TRUSTED:-false}
scripts:
  test: { command: 'python3 -S notes.py ${TEST:-note}', environment: [RAW, KEEP, HOST], KEYS }
ready_timeout: 15s
faults: ['${FAULT:-crash}', '${MORE:--first_start}']";
    let project = Project::new(&file.replace("KEYS", keys));
    project.write("notes.py", include_str!("notes.py"));
    (!needs::SYSTEM_PYTHON.is_missing()).then_some(project)
}

#[test]
fn a_correct_server_gets_a_verdict_for_each_outage() {
    let Some(project) = notes() else { return };
    project.expect("explore --all-steps", 0, &[ALL_CHECKED, "all tried; none fails"]);
    project.expect("KEEP=1 FAULT=usual MORE=middleboxes explore", 0, &[ALL_CHECKED]);
}

#[test]
fn lost_data_fails_the_carried_test_or_its_repeated_read() {
    let Some(project) = notes() else { return };
    let parts = ["what it has read is gone", "The test was held", "404", ALL_CHECKED];
    assert!(!project.expect("BUG=forgets explore", 1, &parts).contains("unstable"));
    project.expect("BUG=forgets RAW=1 explore", 1, &["The test was held", "not decoded"]);
    project.expect("RAW=1 FAULT=usual MORE=middleboxes explore", 0, &["test:disturbed"]);
}

#[test]
fn a_trusted_service_may_lose_its_memory_but_not_mix_up_its_clients() {
    let Some(project) = notes() else { return };
    project.expect("TRUSTED=true BUG=forgets explore", 0, &["test:trusted-restart"]);
    project.expect("TRUSTED=true BUG=one-file FAULT=overtaking explore --fail-fast", 1, &[]);
}

#[test]
fn a_key_turns_the_carrying_off() {
    let Some(project) = notes_with("carry: false") else { return };
    project.expect("BUG=forgets explore", 0, &["no verdict", "a request of the test met an error"]);
    project.expect("BUG=one-file TEST=echo FAULT=overtaking explore", 1, &[]);
}

#[test]
fn a_resent_request_must_succeed() {
    let Some(project) = notes() else { return };
    project.expect("BUG=locks explore --fail-fast", 1, &["was resent, and got `500"]);
    // The resent request breaks the whole server, and so the control run too.
    project.expect("BUG=jams explore --fail-fast", 1, &["was resent, and got `503"]);
}

#[test]
fn a_write_that_counts_twice_has_no_verdict() {
    let Some(project) = notes() else { return };
    project.expect("TEST=add explore", 0, &["test:resent", "may have counted twice"]);
}

#[test]
fn a_write_that_is_refused_as_a_duplicate_must_have_had_its_effect() {
    let Some(project) = notes() else { return };
    project.expect("TEST=new explore", 0, &[ALL_CHECKED]);
    project.expect("TEST=receipt explore", 0, &["test:resent"]);
    project.expect("TEST=new BUG=half explore --fail-fast", 1, &["was resent and refused"]);
}

#[test]
fn a_race_fails_but_tests_that_share_data_do_not() {
    let Some(project) = notes() else { return };
    let line = "FAULT=overtaking explore";
    project.expect(&format!("TEST=echo {line}"), 0, &[ALL_CHECKED]);
    project.expect(&format!("TEST=shared {line}"), 0, &["test:shared-data"]);
    for test in ["TEST=echo", "TEST=echo RAW=1", "TEST=note"] {
        project.expect(
            &format!("{test} BUG=one-file {line} --fail-fast"),
            1,
            &["None of the test's"],
        );
    }
}

#[test]
fn a_test_may_stop_waiting_only_for_work_that_gets_done() {
    let Some(project) = notes() else { return };
    project.expect("TEST=job MORE=overtaking explore", 0, &["test:waiting"]);
    project.expect("TEST=job BUG=drops-jobs explore --fail-fast", 1, &["got `200 X waits`"]);
}

#[test]
fn data_that_changes_by_itself_is_not_lost() {
    let Some(project) = notes() else { return };
    project.expect("TEST=fresh explore", 0, &["test:held", "test:changing-read"]);
    project.expect("TEST=noisy explore", 0, &[ALL_CHECKED]);
    project.expect("TEST=noisy BUG=forgets explore --fail-fast", 1, &["which lacks"]);
}

#[test]
fn a_test_in_a_service_is_checked_unless_it_goes_down() {
    let Some(project) = notes_with("service: app") else { return };
    project.expect("HOST=localhost FAULT=usual explore", 0, &["test:disturbed"]);
    project.expect("HOST=localhost BUG=one-file TEST=echo FAULT=overtaking explore", 1, &[]);
}

#[test]
fn a_test_without_requests_is_unseen() {
    let file = "
services: { app: { command: sleep 9999 } }
scripts: { test: { service: app, command: [sh, -c, 'touch /data/a; mv /data/a /data/b; sleep 1'] } }
faults: [crash]";
    Project::new(file).expect("explore", 0, &["test:unseen", "1 checked, 3 inconclusive"]);
}

#[test]
fn a_test_that_always_writes_the_same_can_still_lose_it() {
    let Some(project) = notes() else { return };
    let line = "TEST=same FAULT=power_loss BUG=no-sync explore --fail-fast";
    project.expect(line, 0, &["left out   lost writes"]);
    project.expect(&format!("MORE=first_start {line}"), 1, &["first_start: app loses its power"]);
}

#[test]
fn only_first_start_hits_what_a_new_installation_does_once() {
    let file = r#"
services:
  web:
    image: oci:layout:tiny
    command: [sh, -c, 'test -e /data/young || echo ok > /data/young; exec httpd -f -h /data']
    expose: [80]
    files:
      /data/cgi-bin/get: |
        #!/bin/sh
        mkdir /data/schema && sync /data && echo ok > /data/schema/version
        printf 'Content-Length: 3\r\n\r\n'; grep -f /data/young /data/schema/version
scripts: { test: { image: 'oci:layout:tiny', command: [sh, -c, 'wget -qO- web/cgi-bin/get | grep ok'] } }
ready_timeout: 5s
faults: [power_loss, '${SIGN}first_start']"#;
    let Some(project) = Project::with_image(file) else { return };
    project.expect("SIGN=- explore", 0, &[ALL_CHECKED]);
    let text = project.expect("SIGN= explore", 1, &[": first_start: web loses its power"]);
    assert!(text.find("first run") < text.find("FAILED"), "{text}");
}

/// The test runs as `"$@"` in the script `shell`.
fn wrapped(shell: &str) -> Option<Project> {
    let project = notes_with("entrypoint: bash test.sh")?;
    project.write("test.sh", shell);
    Some(project)
}

#[test]
fn an_inconclusive_exit_code_is_exempt_until_the_test_is_carried() {
    let Some(project) = wrapped("\"$@\" || exit 75") else { return };
    project.expect("BUG=one-file FAULT=overtaking explore", 0, &["test:inconclusive"]);
    project.expect("BUG=forgets explore", 1, &["The test was held", "exit code 75"]);
}

#[test]
fn a_test_that_also_uses_udp_is_unseen() {
    let Some(project) = wrapped("echo > /dev/udp/app/9; \"$@\"") else { return };
    project.expect("BUG=one-file FAULT=overtaking explore", 0, &["test:unseen"]);
}
