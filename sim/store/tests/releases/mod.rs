//! Plans of each release, and flags of the last, still work: see `tests/releases/README.md`.

use std::fs;
use std::path::{Path, PathBuf};

use starling_sim_model::plan::ClusterPlan;
use starling_tests::keeps_plan;

use super::{sim, text};

const RELEASES: &str = include_str!("../../../../tests/releases/list");

fn folders() -> impl Iterator<Item = PathBuf> {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/releases");
    RELEASES.lines().map(move |release| all.join(release))
}

#[test]
fn released_plans_are_read_whole_and_pass() {
    for folder in folders() {
        for file in fs::read_dir(folder.join("plans")).unwrap() {
            let file = file.unwrap().path();
            let old = fs::read_to_string(&file).unwrap();
            let new = ClusterPlan::from_json(&old).unwrap().to_json();
            assert!(keeps_plan(&old.parse().unwrap(), &new.parse().unwrap()), "{}", file.display());
            if cfg!(madsim) {
                let output = sim(&["replay"]).arg(&file).output().unwrap();
                assert!(output.status.success(), "{}: {}", file.display(), text(&output));
            }
        }
    }
}

#[test]
fn commands_of_the_last_release_have_their_flags() {
    let last = folders().last().unwrap();
    for line in fs::read_to_string(last.join("sim-flags.txt")).unwrap().lines() {
        let (command, flag) = line.strip_prefix("flag ").unwrap().split_once(": ").unwrap();
        let help = sim(&[]).args(command.split_whitespace()).arg("--help").output().unwrap();
        let has_flag = text(&help).split([' ', ',', '.', ']', '\n']).any(|word| word == flag);
        assert!(help.status.success() && has_flag, "{line} is gone: {}", text(&help));
    }
}

#[test]
fn mixed_clusters_run_the_last_release() {
    let mixed = include_str!("../../mixed/last-release");
    assert!(mixed.starts_with(RELEASES.lines().last().unwrap()), "{mixed}");
}
