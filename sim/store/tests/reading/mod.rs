//! From a failure to its cause: what `replay` prints, and the variables that users of madsim know.

use std::path::Path;

use super::{sim, text};

const PLAN: &str = include_str!("../../model/src/plan/canonical.json");

/// A folder with a short plan that passes, as `plan.json`.
fn folder() -> tempfile::TempDir {
    let folder = tempfile::tempdir().expect("there is room for a folder");
    std::fs::write(folder.path().join("plan.json"), PLAN).expect("there is room for a plan");
    folder
}

/// Runs a `line` that may begin with variables, as in a shell. Returns its exit code and output.
fn run(folder: &Path, line: &str) -> (Option<i32>, String) {
    let mut command = sim(&[]);
    for word in line.split(' ') {
        match word.split_once('=') {
            Some((name, value)) => command.env(name, value),
            None => command.arg(word),
        };
    }
    let output = command.current_dir(folder).output().expect("the simulator starts");
    (output.status.code(), text(&output))
}

/// The output of a `line` that ends with `code`.
fn expect(folder: &Path, line: &str, code: i32) -> String {
    let (own, told) = run(folder, line);
    assert_eq!(own, Some(code), "{line}: {told}");
    told
}

/// Finds a failure of `mutant`, and replays it. Its story must have the `parts`, in their order.
fn assert_story(mutant: &str, parts: &[&str]) {
    let folder = folder();
    let sweep = format!("sweep --search main --seeds 1..40 -j1 --mutant {mutant} --failures out");
    let (_, found) = run(folder.path(), &sweep);
    let failed = found.lines().find_map(|line| line.strip_prefix("FAILED  "));
    let seed = failed.and_then(|line| line.split(' ').next()).expect(&found);
    let (_, story) = run(folder.path(), &format!("replay out/{seed}.json"));
    assert!(story.lines().count() < 100, "{story}");
    let mut rest = story.as_str();
    for part in parts {
        assert!(rest.contains(part), "{mutant}: no {part:?} in its place:\n{story}");
        rest = rest.split_once(part).map_or("", |(_, later)| later);
    }
}

#[test]
fn a_late_hint_is_followed_until_it_is_sent() {
    let parts = ["keeps a hint with", "hint-time fails", "sends its hint", "in a DeliverHint from"];
    assert_story("hints-wait-five-times-as-long", &parts);
}

#[test]
fn a_false_verdict_on_a_member_comes_with_its_probes() {
    assert_story("one-report-means-down", &["fault: ", " pings ", " for down", "positive fails"]);
}

#[test]
fn a_failure_of_gossip_alone_shows_the_probes_too() {
    let folder = folder();
    let sweep = "sweep --search gossip --seeds 1..40 -j1 --mutant one-report-means-down";
    let (_, found) = run(folder.path(), sweep);
    assert!(found.contains(", which is silent") && found.contains(" down\n"), "{found}");
}

#[test]
fn a_failure_of_anti_entropy_alone_shows_the_merges_of_one_key() {
    let folder = folder();
    let sweep =
        "sweep --search anti-entropy --seeds 1..40 -j1 --mutant merge-keeps-replaced-values";
    let (_, found) = run(folder.path(), sweep);
    assert!(found.contains("All writes of ") && found.contains(", and then has ["), "{found}");
}

#[test]
fn a_repair_without_effect_names_its_messages() {
    let parts = ["takes and stores", "in an Exchange from", "and does not store it"];
    assert_story("pulled-objects-are-not-merged", &parts);
}

#[test]
fn a_dropped_value_names_the_message_behind_it() {
    assert_story("merge-compares-only-actors", &["[lost-write]", " drops ", " when it merges a"]);
}

#[test]
fn each_level_of_detail_adds_to_the_verdict() {
    let folder = folder();
    let replay = |flags: &str| expect(folder.path(), &format!("replay plan.json{flags}"), 0);
    let verdict = replay("");
    assert!(verdict.starts_with("plan.json: ok: ") && verdict.lines().count() == 1, "{verdict}");
    assert!(replay(" --counts").contains("hint_stored"));

    let words = replay(" -v");
    let details = replay(" -vv");
    for part in ["keeps a hint of b/k1 for n2", "drops v0 of b/k1 when it has merged a Replicate"] {
        assert!(words.contains(part) && details.contains(part), "{part}: {words}");
    }
    for detail in ["hint_stored", "packet_sent", "disk_write", "DEBUG"] {
        assert!(!words.contains(detail) && details.contains(detail), "{detail}");
    }
}

#[test]
fn flags_select_a_node_a_key_and_a_time() {
    let folder = folder();
    let told = expect(folder.path(), "replay plan.json --node n3 --key b/k1 --time 2.5..2.6s", 0);
    let lines = Vec::from_iter(told.lines().take_while(|line| !line.is_empty()));
    assert!(lines.len() > 1, "{told}");
    for line in lines {
        let is_selected = line.trim().starts_with("2.5") && line.contains("  n3  ");
        assert!(is_selected && line.contains("b/k1"), "{line}");
    }
    for (flags, why) in [
        ("--node n77", "use one of c1, n1, n2, n3"),
        ("--key b/k", "the trace has no key \"b/k\""),
        ("--time 2..1", "--time"),
    ] {
        let told = expect(folder.path(), &format!("replay plan.json {flags}"), 64);
        assert!(told.contains(why), "{flags}: {told}");
    }
}

#[test]
fn the_variables_of_madsim_choose_seeds_unless_flags_do() {
    let folder = folder();
    for (line, seeds) in [
        ("MADSIM_TEST_SEED=3 MADSIM_TEST_NUM= sweep", "3..4"),
        ("MADSIM_TEST_SEED=3 MADSIM_TEST_NUM=2 sweep", "3..5"),
        ("MADSIM_TEST_SEED=3 MADSIM_TEST_NUM=2 sweep --seeds 8", "8..9"),
    ] {
        let told = expect(folder.path(), &format!("{line} --search gossip"), 0);
        assert!(told.contains(&format!("sweep of seeds {seeds}")), "{line}: {told}");
    }
    for variable in ["MADSIM_TEST_SEED=x", "MADSIM_TEST_TIME_LIMIT=9", "RUST_LOG=a=loud"] {
        let told = expect(folder.path(), &format!("{variable} sweep --seeds 1"), 64);
        assert!(told.contains(variable.split('=').next().unwrap()), "{told}");
    }
}

#[test]
fn rust_log_selects_logs_and_changes_no_run() {
    let folder = folder();
    let replay = |log| expect(folder.path(), &format!("RUST_LOG={log} replay plan.json"), 0);
    let digest = replay("").rsplit(' ').next().unwrap().to_owned();
    let told = replay("warn,starling::node=info");
    assert!(told.contains("INFO starling::node: ready") && told.contains("WARN"), "{told}");
    assert!(!told.contains("INFO starling_rpc") && told.contains(&digest), "{told}");
}

#[test]
fn a_plan_is_kept_without_a_mutant_and_still_guards_its_case() {
    // A mutant on the command line of the sweep would be saved as the plan's guard. So the bug is
    // a ring that cannot close, and its fix is one more node.
    let folder = folder();
    let plan = include_str!("../../../../seeds/operator-lets-a-spare-node-join.json");
    let mut plan: serde_json::Value = plan.parse().unwrap();
    plan["nodes"].as_array_mut().unwrap().pop();
    plan.as_object_mut().unwrap().remove("guards");
    std::fs::write(folder.path().join("plan.json"), plan.to_string()).unwrap();
    expect(folder.path(), "minimize plan.json --keep ring", 2);
    let kept = std::fs::read_to_string(folder.path().join("seeds/ring.json")).unwrap();
    let kept: serde_json::Value = kept.parse().unwrap();
    assert!(kept["guards"]["mutant"].is_null(), "{kept}");
    assert!(!kept["guards"]["events"].as_array().unwrap().is_empty(), "{kept}");
}
