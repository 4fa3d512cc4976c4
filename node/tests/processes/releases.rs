//! What was made for a release works with today's node. `tests/releases/README.md` says how.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use starling::client::{Client, Request};
use starling::runtime::task;
use starling_tests::needs;

use super::{Processes, ports, soon, until};

#[path = "../../../tests/releases/4092c866/client.rs"]
mod client_4092c866;
#[path = "../../../tests/releases/8b81fa9f/client.rs"]
mod client_8b81fa9f;
#[path = "../../../tests/releases/c791a8d/client.rs"]
mod client_c791a8d;
#[expect(deprecated, reason = "it uses the names of its release")]
#[path = "../../../tests/releases/4ed1480/embed.rs"]
mod embed_4ed1480;
#[path = "../../../tests/releases/8b81fa9f/embed.rs"]
mod embed_8b81fa9f;
#[path = "../../../tests/releases/c791a8d/embed.rs"]
mod embed_c791a8d;

const STARLING: &str = env!("CARGO_BIN_EXE_starling");

fn released(file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/releases").join(file)
}

/// Runs a program, which must succeed.
fn run(command: &mut Command) {
    let done = command.env("PYTHONDONTWRITEBYTECODE", "1").output().unwrap();
    assert!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
}

/// Waits until the node has a sample of `name` whose value `is_wanted`.
async fn until_metric(node: SocketAddr, name: &str, is_wanted: impl Fn(u64) -> bool) {
    until(name, async || {
        let response = Client::new(node).send(Request::get("/metrics"), soon()).await.unwrap();
        let text = String::from_utf8_lossy(&response.body);
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        if value.is_some_and(&is_wanted) { Ok(()) } else { Err(format!("{value:?}")) }
    })
    .await;
}

async fn until_verified(node: SocketAddr) {
    until_metric(node, "starling_unverified_ranges", |ranges| ranges == 0).await;
}

#[test]
fn data_credentials_and_interfaces_of_each_release_still_work() {
    let Some(python) = needs::PYTHON.find() else { return };
    std::thread::scope(|threads| {
        for release in include_str!("../../../tests/releases/list").lines() {
            let mut check = Command::new(&python);
            check.arg(released("check.py")).arg(STARLING).arg(released(release));
            check.args([(); 6].map(|()| ports::free().port().to_string()));
            threads.spawn(move || run(&mut check));
        }
    });
}

#[test]
fn program_that_embeds_4ed1480_runs() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = [ports::free(), ports::free()];
    let program = embed_4ed1480::run(folder.path(), addresses, until_verified(addresses[0]));
    task::block_on(1, program).unwrap();
}

#[test]
fn programs_of_c791a8d_embed_a_node_and_use_each_client() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = [ports::free(), ports::free()];
    let url = format!("http://{}", addresses[0]);
    let clients = async {
        until_verified(addresses[0]).await;
        let for_import = url.clone();
        task::run_blocking(move || import_merges(&for_import)).await.unwrap();
        run_scripts("c791a8d", &url).await;
        client_c791a8d::run(&url).await.unwrap();
    };
    task::block_on(2, embed_c791a8d::run(folder.path(), addresses, clients)).unwrap().unwrap();
}

#[test]
fn programs_of_8b81fa9f_and_4092c866_embed_a_node_and_use_each_client() {
    let folder = tempfile::tempdir().unwrap();
    let addresses = [ports::free(), ports::free()];
    let url = format!("http://{}", addresses[0]);
    let clients = async {
        until_verified(addresses[0]).await;
        for release in ["8b81fa9f", "4092c866"] {
            run_scripts(release, &url).await;
        }
        client_8b81fa9f::run(&url).await.unwrap();
        client_4092c866::run(&url).await.unwrap();
    };
    task::block_on(2, embed_8b81fa9f::run(folder.path(), addresses, clients)).unwrap().unwrap();
}

/// Gives each client a bucket with the values that the release's merges stored.
fn import_merges(url: &str) {
    for bucket in ["python", "typescript", "rust"] {
        let lines = std::fs::File::open(released("c791a8d/merges.ndjson")).unwrap();
        run(Command::new(STARLING).args(["import", bucket, "--node", url]).stdin(lines));
    }
}

async fn run_scripts(release: &str, url: &str) {
    let client = concat!(env!("CARGO_MANIFEST_DIR"), "/clients/python");
    for (need, script) in [(needs::PYTHON, "client.py"), (needs::NODE, "client.mjs")] {
        let Some(program) = need.find() else { continue };
        let mut command = Command::new(program);
        command.env("PYTHONPATH", client).arg(released(release).join(script)).arg(url);
        task::run_blocking(move || run(&mut command)).await.unwrap();
    }
}

#[test]
fn gossip_secret_keeps_out_a_node_with_another_one() {
    task::block_on(1, async {
        let settings = "ring: {partitions: 8}\ngossip: {secret: hush, interval_ms: 200}";
        let mut processes = Processes::start_with(settings).await;
        let node = processes.http[0];
        until_metric(node, "starling_members_up", |count| count == 3).await;
        let shown = Client::new(node).send(Request::get("/debug/settings"), soon()).await.unwrap();
        let shown = String::from_utf8_lossy(&shown.body);
        let log = std::fs::read_to_string(processes.configs[0].with_extension("log")).unwrap();
        assert!(shown.contains("interval_ms") && !shown.contains("hush"), "{shown}");
        assert!(log.contains("gossip.secret is deprecated") && !log.contains("hush"), "{log}");

        processes.kill(2);
        let config = std::fs::read_to_string(&processes.configs[2]).unwrap();
        std::fs::write(&processes.configs[2], config.replace("hush", "other")).unwrap();
        processes.boot(2);
        until_metric(node, "starling_gossip_unauthenticated", |count| count > 0).await;
        until_metric(node, "starling_members_down", |count| count == 1).await;
    })
    .unwrap();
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
