//! What a power loss leaves on each `disk`.

use starling_tests::needs;

use super::Project;

/// A service that runs `$WRITE` once. After `$AGE` seconds, it demands `text` in `config` for ever.
const AGED: &str = r#"
services:
  app:
    command:
      - sh
      - -c
      - if [ -e old ]; then grep -q text config || exit 1;
        else ${WRITE:-echo text > config} & sleep $AGE; touch old; sync old ${ALSO-}; fi; exec sleep 999
    ready: { command: test -e old }
    post_ready: [[sh, -c, "${POST:-true}"]]
ready_timeout: 200s
disk: ${DISK:-ext4}
faults: [power_loss, -first_start]
"#;

#[test]
fn old_data_is_written_back_unless_the_disk_is_posix() {
    let project = Project::new(AGED);
    project.expect("AGE=36 sweep --seeds 1..5", 0, &[]);
    project.expect("AGE=36 DISK=xfs sweep --seeds 5..9", 0, &[]);
    project.expect("AGE=1 sweep --seeds 1..20", 3, &["exit code 1"]);
    project.expect(
        "AGE=36 DISK=posix ALSO=. sweep --seeds 1..20",
        3,
        &["`disk: ext4`, this plan fails in 0 of 8"],
    );
}

#[test]
fn old_stores_to_a_mapping_are_written_back() {
    if needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    let project = Project::new(AGED);
    project.write(
        "map.py",
        "import mmap, time
file = open('config', 'w+')
file.truncate(4)
pages = mmap.mmap(file.fileno(), 4)
pages[:] = b'text'
time.sleep(999)",
    );
    project.expect("AGE=42 'WRITE=python3 -S map.py' sweep --seeds 1..9", 0, &[]);
}

#[test]
fn a_plan_without_a_disk_has_no_writeback() {
    let project = Project::new(AGED);
    let plan = project.expect("AGE=36 plan 2", 0, &[r#""disk":"ext4""#]);
    let plan = plan.split("variables ").next().unwrap();
    project.write("../old.json", &plan.replace(r#","disk":"ext4""#, ""));
    project.expect("AGE=36 replay old.json --seeds 1..9", 3, &[]);
}

#[test]
fn what_post_ready_wrote_is_durable() {
    Project::new(AGED).expect(
        "AGE=1 WRITE=true 'POST=echo text > config' sweep --seeds 1..13",
        0,
        &[],
    );
}
