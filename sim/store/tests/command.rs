//! `cargo sim …` as its users run it.

use std::process::{Command, Output};

#[cfg(madsim)]
mod reading;
mod releases;

fn sim(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling-sim"));
    command.args(arguments);
    command
}

fn text(output: &Output) -> String {
    format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    )
}

#[test]
fn a_wrong_command_line_exits_with_64() {
    for arguments in [&["sweep", "--seeds", "x"][..], &["dance"], &["replay", "no-such-file"]] {
        let output = sim(arguments).output().unwrap();
        // Without the simulated world, replays say so before they look for a file.
        let replay = cfg!(not(madsim)) && arguments[0] == "replay";
        let expected = if replay { 4 } else { 64 };
        assert_eq!(output.status.code(), Some(expected), "{arguments:?}: {}", text(&output));
    }
}

#[test]
fn a_plan_is_printed_as_it_is_read() {
    let output = sim(&["plan", "17"]).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    let plan = starling_sim_model::plan::ClusterPlan::from_json(&text(&output)).unwrap();
    assert_eq!(plan, starling_sim_model::plan::ClusterPlan::draw(17));
}

/// `RUSTFLAGS` in the environment overrides what makes the simulated world; such a build says so.
#[cfg(not(madsim))]
#[test]
fn a_build_without_the_simulated_world_says_so_and_exits_with_4() {
    for arguments in
        [&["sweep"][..], &["replay", "1"], &["corpus"], &["minimize", "1"], &["report", "1"]]
    {
        let output = sim(arguments).output().unwrap();
        assert_eq!(output.status.code(), Some(4), "{arguments:?}");
        assert!(text(&output).contains("built without cfg(madsim)"), "{}", text(&output));
        assert!(text(&output).contains("RUSTFLAGS"), "{}", text(&output));
    }
}

/// A run's identity is its plan: the same alone and as the last of many, whatever the folder, the
/// environment and the number of runs at once.
#[cfg(madsim)]
#[test]
fn a_plan_has_one_digest_alone_and_as_the_17th_of_a_sweep() {
    let folder = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("twins");
    let elsewhere = folder.join("elsewhere");
    std::fs::create_dir_all(&elsewhere).unwrap();
    for seed in 0..17 {
        let file = folder.join(format!("{seed:02}.json"));
        std::fs::write(file, short_plan(100 + seed)).unwrap();
    }
    let last = folder.join("16.json");

    let swept =
        sim(&["corpus", folder.to_str().unwrap(), "--digests", "--jobs", "3"]).output().unwrap();
    assert!(swept.status.success(), "{}", text(&swept));
    let digest_of_line = |line: &str| line.rsplit(' ').next().unwrap_or_default().to_owned();
    let swept_text = text(&swept);
    let of_last = swept_text.lines().find(|line| line.starts_with(last.to_str().unwrap()));
    let in_sweep = digest_of_line(of_last.unwrap());

    let alone = sim(&["replay", "16.json"])
        .current_dir(&folder)
        .env_clear()
        .env("LANG", "tr_TR.UTF-8")
        .env("HOME", &elsewhere)
        .output()
        .unwrap();
    let verbose = sim(&["replay", last.to_str().unwrap(), "-v"])
        .current_dir(&elsewhere)
        .env("EXTRA", "x".repeat(5_000))
        .output()
        .unwrap();
    for output in [alone, verbose] {
        assert!(output.status.success(), "{}", text(&output));
        let told = text(&output);
        let line = told.lines().rev().find(|line| line.contains(", digest ")).unwrap();
        assert_eq!(digest_of_line(line), in_sweep);
    }
    assert_eq!(in_sweep.len(), 32, "{in_sweep}");
}

#[cfg(madsim)]
#[test]
fn the_store_is_deterministic() {
    let output = sim(&["check-determinism", "--seeds", "3"]).output().unwrap();
    assert!(output.status.success() && text(&output).contains("deterministic"), "{output:?}");
}

#[cfg(madsim)]
#[test]
fn a_report_is_one_page_that_works_offline() {
    let plan = concat!(env!("CARGO_MANIFEST_DIR"), "/model/src/plan/canonical.json");
    let page = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("report.html");
    let output = sim(&["report", plan, "--output", page.to_str().unwrap()]).output().unwrap();
    assert_eq!(text(&output), format!("No invariant was violated.\n{}\n", page.display()));
    let html = std::fs::read_to_string(page).unwrap();
    assert!(html.contains("takes the write v1 of b/k1"));
    // The name of a language, which no browser opens.
    let html = html.replace("http://www.w3.org/2000/svg", "");
    for other in ["http:", "https:", "src=", "url(", "@import"] {
        assert!(!html.contains(other), "the page needs {other}");
    }
}

#[cfg(madsim)]
#[test]
fn the_demo_finds_shrinks_and_reports_its_bug() {
    let folder = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join("demo");
    if folder.exists() {
        std::fs::remove_dir_all(&folder).unwrap();
    }
    std::fs::create_dir_all(&folder).unwrap();
    let output = sim(&["demo"]).current_dir(&folder).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    let read = |name| std::fs::read_to_string(folder.join("target/sim-failures").join(name));
    let count = |name, list: &str| {
        let plan: serde_json::Value = read(name).unwrap().parse().unwrap();
        plan[list].as_array().map_or(0, Vec::len)
    };
    let requests = |name| count(name, "operations");
    assert!(requests("demo.min.json") < requests("demo.json"), "{}", text(&output));
    let faults = count("demo.min.json", "faults") + count("demo.min.json", "outages");
    assert!(faults > 0, "the bug needs no fault: {}", text(&output));
    let page = read("demo.html").unwrap();
    assert!(page.contains(r#""is_ok":false"#) && page.contains(r#""is_minimal":true"#));
    assert!(page.contains("undelivered-hint-is-dropped: a hint is dropped"));
}

#[cfg(madsim)]
#[test]
fn the_corpus_checks_guards_both_ways() {
    let folder = tempfile::tempdir().unwrap();
    let run = |guards: &str, arguments: &[&str]| {
        let plan = include_str!("../model/src/plan/canonical.json");
        let plan = plan.replacen('{', &format!("{{\"guards\": {guards},"), 1);
        std::fs::write(folder.path().join("plan.json"), plan).unwrap();
        let output = sim(arguments).current_dir(&folder).output().unwrap();
        (output.status.code().unwrap(), text(&output))
    };
    let held = r#"{"mutant": "ack-before-sync", "events": ["dot_minted"]}"#;
    for (guards, code, told) in [
        (held, 0, "2: all ok"),
        (r#"{"mutant": "any-certificate-will-do"}"#, 4, "passes with the mutant"),
        (r#"{"events": ["dot_minted", "table_lost"]}"#, 4, r#"not reach ["table_lost"]"#),
        (r#"{"mutant": "no-such-bug"}"#, 64, "no-such-bug"),
        (r#"{"event": ["dot_minted"]}"#, 64, "unknown field `event`"),
    ] {
        let output = run(guards, &["corpus", "."]);
        assert!(output.0 == code && output.1.contains(told), "{guards}: {output:?}");
    }
    let (_, told) = run(held, &["minimize", "plan.json"]);
    assert!(told.contains("0 faults and 1 requests"), "{told}");
    let (code, told) = run(held, &["corpus", "target/sim-failures"]);
    assert!(code == 0 && told.contains("1 guard a mutant"), "{told}");
}

#[cfg(madsim)]
#[test]
fn advice_to_join_is_no_excuse_for_a_ring_that_stays_open() {
    let folder = tempfile::tempdir().unwrap();
    let plan = include_str!("../../../seeds/operator-lets-a-spare-node-join.json");
    let mut plan: serde_json::Value = serde_json::from_str(plan).unwrap();
    let spare = plan["nodes"].as_array_mut().unwrap().pop().unwrap();
    assert_eq!(spare["spare"], true);
    std::fs::write(folder.path().join("plan.json"), plan.to_string()).unwrap();
    let output = sim(&["replay", "plan.json"]).current_dir(&folder).output().unwrap();
    let told = text(&output);
    assert_eq!(output.status.code(), Some(2), "{told}");
    assert!(told.contains("dead end") && told.contains("no idle spare node"), "{told}");
}

#[cfg(madsim)]
#[test]
fn a_known_failure_must_fail_as_it_says_and_excuses_no_other_run() {
    let folder = tempfile::tempdir().unwrap();
    let write = |name: &str, plan: &str| std::fs::write(folder.path().join(name), plan).unwrap();
    let expect = |arguments: &str, code: i32, told: &str| {
        let output =
            sim(&Vec::from_iter(arguments.split(' '))).current_dir(&folder).output().unwrap();
        assert!(text(&output).contains(told), "{arguments}: {}", text(&output));
        assert_eq!(output.status.code(), Some(code), "{arguments}: {}", text(&output));
    };
    let bug = r#""mutant": "ack-before-sync","#;
    let failing =
        include_str!("../model/src/plan/canonical.json").replacen('{', &format!("{{{bug}"), 1);
    write("plan.json", &failing);
    expect("minimize plan.json --keep open/early", 1, "seeds/open/early.json");
    let file = "seeds/open/early.json";
    let known = std::fs::read_to_string(folder.path().join(file)).unwrap();
    for command in ["corpus", "corpus seeds/open", "sweep --corpus --count 0"] {
        expect(command, 0, "known      seeds/open/early.json: ");
    }
    expect("replay seeds/open/early.json", 1, "known failure, as recorded");

    write(file, &known.replace(bug, ""));
    expect("corpus", 4, "the plan passes");
    write(file, &known.replace("ack-before-sync", "write-answers-one-ack-early"));
    expect("corpus", 1, "fails in another way");
    write(file, &failing);
    expect("corpus", 4, "must say what is wrong");
    write(file, &known);
    write("seeds/alike.json", &failing);
    expect("corpus", 1, "FAILED  seeds/alike.json");
}

#[cfg(madsim)]
#[test]
fn one_seed_misses_the_floors_and_the_summary_begins_with_three_invariants() {
    let lines = |flags: &[&str], start: &str| {
        let output = sim(&["sweep", "--seeds", "3"]).args(flags).output().unwrap();
        Vec::from_iter(text(&output).lines().filter(|l| l.starts_with(start)).map(str::to_owned))
    };
    let missed = lines(&["--floors"], "FAILED");
    assert!(missed.iter().any(|line| line.contains("had no case")), "{missed:?}");
    let all = lines(&[], "");
    let page = all.iter().skip_while(|line| !line.starts_with("eventual"));
    // Below each invariant, the searches of its protocols are indented.
    let titles: Vec<_> = page
        .filter(|line| !line.starts_with(' '))
        .take(3)
        .map(|line| line.trim_end_matches("checked in 1 of 1 runs, violated in 0").trim())
        .collect();
    assert_eq!(titles, ["eventual consistency", "hinted handoff", "gossip detection"]);
}

/// The plan of a seed, with a tenth of its requests.
#[cfg(madsim)]
fn short_plan(seed: u64) -> String {
    let plan = starling_sim_model::plan::ClusterPlan::draw(seed).to_json();
    let mut plan: serde_json::Value = plan.parse().expect("a plan is JSON");
    let operations = plan["operations"].as_array_mut().expect("a plan has operations");
    operations.retain(|operation| operation["id"].as_u64().is_some_and(|id| id % 10 == 0));
    plan.to_string()
}

#[cfg(madsim)]
#[test]
fn a_sweep_runs_each_protocol_alone_first_and_keeps_its_digest() {
    let all = text(&sim(&["sweep", "--seeds", "3..5"]).output().unwrap());
    let main = text(&sim(&["sweep", "--seeds", "3..5", "--search", "main"]).output().unwrap());
    for name in ["anti-entropy", "compound", "disaster", "replicas", "ring", "handoff", "gossip"] {
        assert!(
            all.contains(&format!("  {:<19} passed 2 of 2 runs", format!("search {name}"))),
            "{all}"
        );
    }
    let digest = main.lines().find(|line| line.starts_with("digest")).unwrap();
    assert!(all.contains(digest) && !main.contains("  search "), "{all}{main}");
    assert!(all.contains("runs       2: all ok"), "{all}");
    let unknown = sim(&["sweep", "--search", "paxos"]).output().unwrap();
    assert_eq!(unknown.status.code(), Some(64));
    assert!(text(&unknown).contains("use main, anti-entropy"), "{}", text(&unknown));
}

#[cfg(madsim)]
#[test]
fn a_failure_of_any_search_is_saved_and_replays() {
    for (command, mutant, search) in [
        ("sweep --seeds 1..50", "failed-hint-stays-in-flight", "handoff-"),
        ("explore --fail-fast", "watcher-counts-for-ever", "small-"),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let run = |line: &str| {
            let words: Vec<&str> = line.split(' ').collect();
            let output = sim(&words).current_dir(&folder).output().unwrap();
            assert!(matches!(output.status.code(), Some(1 | 2)), "{}", text(&output));
            text(&output)
        };
        let found = run(&format!("{command} -j1 --mutant {mutant} --failures out"));
        let first = found.lines().find_map(|line| line.strip_prefix("FAILED  ")).unwrap();
        let (name, digest) = (first.split(' ').next().unwrap(), first.rsplit(' ').next().unwrap());
        assert!(name.starts_with(search) && found.contains("[bounds/at-rest]"), "{found}");
        assert!(run(&format!("replay out/{name}.json")).contains("so this is the same run"));
        assert!(run(&format!("replay {name} --mutant {mutant}")).contains(digest));
    }
}

#[cfg(madsim)]
#[test]
fn mutants_that_share_runs_are_each_found_alone() {
    let folder = tempfile::tempdir().unwrap();
    let some =
        starling_sim::mutants::all().filter(|one| ["hints", "listings"].contains(&one.class));
    let names: Vec<&str> = some.map(|mutant| mutant.name).collect();
    assert!(names.len() > 25, "{names:?}");
    let words = [&["mutants", "--search", "handoff", "--seeds", "16"], &names[..]].concat();
    let found = text(&sim(&words).current_dir(&folder).output().unwrap());
    assert!(found.contains("failed-hint-stays-in-flight: handoff-"), "{found}");
    for file in found.lines().filter_map(|line| line.split_once(" replay ")) {
        let replayed = sim(&["replay", file.1]).current_dir(&folder).output().unwrap();
        assert!(text(&replayed).contains("so this is the same run"), "{}", text(&replayed));
        let plan = std::fs::read(folder.path().join(file.1)).unwrap();
        let plan: serde_json::Value = serde_json::from_slice(&plan).unwrap();
        assert!(names.contains(&plan["mutant"].as_str().unwrap()), "{plan}");
    }
}
