//! A fault that has nothing to hit gives way to one that has.

use starling_tests::needs;

use super::Project;

fn project() -> Option<Project> {
    let project = Project::new(
        "
services:
  db: { command: 'busybox nc -ll -p 80 -e cat', ready: 80, trusted: true }
  app:
    command: [bash, -c, 'while sleep 0.2; do echo $$LINE > /dev/$${WAY:-tcp}/db/80; done']
    environment: [WAY, LINE]
faults: ['${FAULT}', connection_reset]
duration: 20s",
    );
    (!needs::BUSYBOX.is_missing()).then_some(project)
}

/// How often a sweep has injected a fault of this `kind`, and a reset.
fn counts(project: &Project, variables: &str, kind: &str) -> [u64; 2] {
    let text = project.expect(&format!("FAULT={kind} {variables} sweep --seeds 1..11 -v"), 0, &[]);
    [kind, "connection_reset"].map(|name| {
        let row =
            text.lines().find_map(|line| line.trim().strip_prefix(name)?.split_whitespace().next());
        row.map_or(0, |count| count.parse().unwrap())
    })
}

#[test]
fn only_a_system_with_udp_loses_datagrams() {
    let Some(project) = project() else { return };
    let [losses, resets] = counts(&project, "LINE=hello WAY=udp", "lossy_datagrams");
    let [none, more] = counts(&project, "LINE=hello", "lossy_datagrams");
    assert!(losses > 0 && none == 0 && more >= resets + losses, "{losses} {resets} {none} {more}");
}

#[test]
fn only_a_server_of_http_fails_with_a_status() {
    let Some(project) = project() else { return };
    let [errors, resets] = counts(&project, "'LINE=GET / HTTP/1.0'", "http_error");
    assert!(errors > 0);
    assert_eq!(counts(&project, "LINE=hello", "http_error"), [0, resets + errors]);
}
