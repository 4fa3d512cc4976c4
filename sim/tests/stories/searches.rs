//! The stories under other commands: they find planted bugs, and they pass `explore`.

use std::process::Command;

#[test]
fn each_story_finds_a_planted_bug() {
    for (story, mutant, cause) in [
        ("a_hint_is_handed_off", "restart-forgets-hints", "left: 0"),
        ("replicas_converge", "copy-overwrites", "eggs and milk\" does not hold"),
        ("gossip_detects", "down-members-stay-down", "as up\" does not hold"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let mut test = Command::new(std::env::current_exe().unwrap());
        test.args([story, "--nocapture"]).current_dir(&folder);
        test.env("STARLING_SIM", format!("sweep --seeds 1..5 --mutant {mutant}"));
        let output = test.output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(!output.status.success() && text.contains(cause), "{mutant}: {text}");
    }
}

#[test]
fn each_story_holds_with_each_fault_at_each_step() {
    let folder = tempfile::tempdir().unwrap();
    let mut test = Command::new(std::env::current_exe().unwrap());
    test.args(["--skip", "each_story", "--nocapture"]).current_dir(&folder);
    let output = test.env("STARLING_SIM", "explore").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let passes = |line: &&str| line.contains(" 0 left out;") && line.ends_with("; none fails");
    assert_eq!(text.lines().filter(passes).count(), 3, "{text}");
}
