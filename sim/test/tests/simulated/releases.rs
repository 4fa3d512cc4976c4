//! Files of each release, and flags of the last, still work: see `tests/releases/README.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use starling_tests::{keeps_plan, needs};

use super::Project;

/// The folders of the releases that have `starling-test`.
fn folders() -> Vec<PathBuf> {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/releases");
    let list = read(all.join("list"));
    list[list.find("98e2077f").unwrap()..].lines().map(|release| all.join(release)).collect()
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap()
}

fn files(folder: PathBuf) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.is_file()).collect()
}

/// A digest depends on the machine's programs, so only the verdict must be the recorded one.
#[test]
fn saved_plans_are_read_whole_and_keep_their_verdicts() {
    if needs::SYSTEM_PYTHON.is_missing() {
        return;
    }
    for folder in folders() {
        let project = match folder.join("service/compose.yaml").exists() {
            true => Project::with_image(""),
            false => Some(Project::new("")),
        };
        let Some(project) = project else { continue };
        for file in files(folder.join("service")) {
            project.write(file.file_name().unwrap().to_str().unwrap(), &read(&file));
        }
        for text in files(folder.join("service/plans")).iter().map(read) {
            let mut old: Value = text.parse().unwrap();
            project.write("../plan.json", &text);
            let new = project.expect("plan plan.json", 0, &[]);
            // Notes about images follow the plan.
            let mut values = serde_json::Deserializer::from_str(&new).into_iter();
            let mut read: Value = values.next().unwrap().unwrap();
            if let Some(recorded) = old.get("images") {
                // The image is built anew, so the plan gets another digest, and a note says so.
                assert!(new.contains("not the plan's"), "{new}");
                read["images"] = recorded.clone();
            }
            assert!(keeps_plan(&old, &read), "{new}");
            assert_eq!(old["expect"]["verdict"], "safety");
            // The report shows that a fault has met its aim or its step.
            let hit = if text.contains("\"aim\"") { "aimed:" } else { "\n  power_loss " };
            project.expect("replay plan.json --counts", 1, &["plan.json: safety", hit]);

            old["mutant"] = Value::Null;
            project.write("../plan.json", &old.to_string());
            project.expect("replay plan.json --counts --schedules 2", 0, &["plan.json: ok", hit]);
        }
    }
}

/// Only the build that has packed a bundle promises its digest.
#[test]
fn bundles_replay_with_their_files_and_variables() {
    let bundles = folders().into_iter().map(|folder| folder.join("bundle.tar.gz"));
    let bundles: Vec<PathBuf> = bundles.filter(|bundle| bundle.exists()).collect();
    assert!(!bundles.is_empty());
    for bundle in bundles {
        let project = Project(tempfile::tempdir().unwrap());
        fs::create_dir(project.path("")).unwrap();
        fs::copy(bundle, project.path("../a.tar.gz")).unwrap();
        project.expect("replay a.tar.gz", 3, &["hello from the bundle"]);
        let program = shlex::try_quote(env!("CARGO_BIN_EXE_starling-test")).unwrap();
        let config = project.shell(&format!("{program} -f ../a.tar.gz config"));
        assert!(config.contains(r#""TOKEN": "packed""#), "{config}");
    }
}

/// The keys that a JSON Schema allows, such as `.services.ready.port`.
fn keys(path: &str, schema: &Value) -> BTreeSet<String> {
    let mut found = BTreeSet::from([path.to_owned()]);
    for (name, inner) in schema["properties"].as_object().into_iter().flatten() {
        found.extend(keys(&format!("{path}.{name}"), inner));
    }
    let forms = schema["anyOf"].as_array().into_iter().flatten();
    for inner in forms.chain(schema.get("items")).chain(schema.get("additionalProperties")) {
        found.extend(keys(path, inner));
    }
    found
}

#[test]
fn released_keys_exist() {
    let project = Project::new("");
    let today = keys("", &project.expect("schema", 0, &[]).parse().unwrap());
    for folder in folders() {
        let released = keys("", &read(folder.join("test-schema.json")).parse().unwrap());
        assert!(released.contains(".services.ready.port"), "{released:?}");
        assert_eq!(&released - &today, BTreeSet::new(), "these keys are gone");
    }
}

#[test]
fn commands_of_the_last_release_have_their_flags() {
    let project = Project::new("");
    let last = folders().pop().unwrap();
    for line in read(last.join("test-flags.txt")).lines() {
        let (command, flag) = line.strip_prefix("flag ").unwrap().split_once(": ").unwrap();
        let help = project.expect(&format!("{command} --help"), 0, &[]);
        assert!(help.split([' ', ',', '.', ']', '\n']).any(|word| word == flag), "{line} is gone");
    }
}
