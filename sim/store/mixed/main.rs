//! Starts nodes of the last release for the simulator. `cargo sim mixed` copies this file into a
//! package in which `starling` is that release, and `starling_sim` has today's node.

mod process;

use std::sync::Arc;

use serde_json::{Value, json};
use starling::config::Config;
use starling_sim::run::{self, interface::Start};

async fn boot(start: Start) -> String {
    let config = translate(json!(start.config));
    process::run(config, start.cluster_id, start.questions, |_| {}).await
}

/// Today's settings as the release has them.
fn translate(mut config: Value) -> Config {
    // Its requests are always sloppy by default.
    let sloppy = config["replication"].as_object_mut().and_then(|all| all.remove("sloppy"));
    assert_eq!(sloppy, Some(json!(true)));

    // It has the linearizable buckets in a field of their own.
    let mut linearizable = Vec::new();
    let buckets = config["buckets"].as_object_mut().expect("buckets are a map");
    for (name, bucket) in std::mem::take(buckets) {
        if bucket["conflicts"] == "linearizable" {
            linearizable.push(name);
        } else {
            buckets.insert(name, bucket);
        }
    }
    config["linearizable_buckets"] = json!(linearizable);
    serde_json::from_value(config).expect("the release has all other settings")
}

fn main() -> std::process::ExitCode {
    starling_sim::cli::main_mixed(Arc::new(|start| Box::pin(boot(start)))).into()
}
