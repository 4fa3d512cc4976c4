//! What was made for a release works with today's node. `tests/releases/README.md` says how.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::json;
use starling::runtime::task;
use starling_client::{Bucket, Error, Options, Store, merges};
use starling_tests::needs;

use super::{Processes, ports};

const RELEASES: &str = include_str!("../../../tests/releases/list");

const STARLING: &str = env!("CARGO_BIN_EXE_starling");

fn released(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/releases").join(file)
}

/// Runs a program, which must succeed.
fn run(command: &mut Command) {
    let done = command.env("PYTHONDONTWRITEBYTECODE", "1").output().unwrap();
    assert!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
}

#[test]
fn data_of_each_release_and_interfaces_of_the_last_still_work() {
    let Some(python) = needs::PYTHON.find() else { return };
    std::thread::scope(|threads| {
        for release in RELEASES.lines() {
            let mut check = Command::new(&python);
            check.arg(released("check.py")).arg(STARLING).arg(released(release));
            check.args([(); 6].map(|()| ports::free().port().to_string()));
            threads.spawn(move || run(&mut check));
        }
    });
}

#[test]
fn each_client_reads_what_the_merges_of_each_release_stored() {
    task::block_on(1, async {
        let node = Processes::start_each(&["replication: {n: 1}"]).await;
        let url = format!("http://{}", node.http[0]);
        let options = Options { timeout: Duration::from_secs(60), ..Options::default() };
        let store = Store::new(&[&url], options).unwrap();
        // The first release has no clients.
        for release in RELEASES.lines().skip(1) {
            let bucket = import_merges(release, "rust", &url);
            change_merges(&store.bucket(&bucket)).await.unwrap();

            for (need, script) in [(needs::PYTHON, "merges.py"), (needs::NODE, "merges.mjs")] {
                let Some(program) = need.find() else { continue };
                let bucket = import_merges(release, script, &url);
                let mut command = Command::new(program);
                command.env("PYTHONPATH", concat!(env!("CARGO_MANIFEST_DIR"), "/clients/python"));
                run(command.arg(released(script)).args([&url, &bucket]));
            }
        }
    })
    .unwrap();
}

/// Imports the values of the release's merges into a new bucket for `client`, and returns its name.
fn import_merges(release: &str, client: &str, url: &str) -> String {
    let bucket = format!("{release}-{}", client.replace('.', "-"));
    let lines = std::fs::File::open(released(release).join("merges.ndjson")).unwrap();
    run(Command::new(STARLING).args(["import", &bucket, "--node", url]).stdin(lines));
    bucket
}

async fn change_merges(stored: &Bucket) -> Result<(), Error> {
    assert_eq!(stored.update("counter", |count| count + 1, &merges::Counter).await?, 15);
    assert_eq!(json!(stored.get("set").await?.merged(&merges::Set)?), json!(["milk"]));
    assert_eq!(json!(stored.get("map").await?.merged(&merges::Map)?), json!({"name": "Ada"}));
    assert_eq!(stored.update("cart", |cart| cart, &merges::Cart).await?["milk"], 3);
    Ok(())
}

/// An operator tells releases apart by their versions.
#[test]
fn the_changelog_and_the_clients_have_this_version() {
    let version = env!("CARGO_PKG_VERSION");
    let newest = include_str!("../../../CHANGELOG.md").lines().find(|line| line.starts_with("## "));
    assert_eq!(newest, Some(&*format!("## {version}")), "see tests/releases/README.md");
    for manifest in [
        include_str!("../../clients/python/pyproject.toml"),
        include_str!("../../clients/typescript/package.json"),
    ] {
        assert!(manifest.contains(&format!("\"{version}\"")), "{manifest}");
    }
}
