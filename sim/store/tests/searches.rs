//! The stories under other commands: they find planted bugs, and they pass `explore`. That takes
//! minutes, so `cargo stories` leaves it out.
#![cfg(madsim)]

use std::process::Command;

#[path = "stories/explored/mod.rs"]
mod explored;

#[test]
fn each_story_finds_a_planted_bug() {
    for (story, mutant, cause) in [
        ("a_hint_is_handed_off", "restart-forgets-hints", "left: 0"),
        ("explored::partition", "copy-overwrites", "eggs and milk\" does not hold"),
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
    test.args(["explored::", "--skip", "each_story", "--nocapture"]).current_dir(&folder);
    let output = test.env("STARLING_SIM", "explore").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    let verdicts: Vec<&str> = text.lines().filter(|line| line.ends_with("; none fails")).collect();
    assert_eq!(verdicts.len(), 3, "{text}");
    for verdict in verdicts {
        // A fault may only be left out for another one of its class.
        let before = verdict.split(" left out").next().unwrap();
        let count = before.rsplit(' ').next().unwrap();
        let all_represented = format!(" left out ({count} like one that is tried);");
        assert!(count == "0" || verdict.contains(&all_represented), "{verdict}");
    }
}
