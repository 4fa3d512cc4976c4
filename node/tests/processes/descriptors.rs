//! A node with more tables than it may have open files.

use std::process::{Command, Stdio};

use serde_json::{Value, json};
use starling::runtime::task;

use super::linearizable::send;
use super::{Processes, until};

const LIMIT: usize = 160;

#[test]
fn a_node_serves_more_tables_than_it_can_open_and_notices_one_that_is_gone() {
    task::block_on(1, async {
        let settings = "replication: {n: 1}\n\
                        storage: {memtable_bytes: 131072, table_bytes: 4096, cache_bytes: 0}\n";
        let mut node = Processes::start_each(&[settings]).await;
        let (http, data) = (node.http[0], node.directory(0));
        let restart = async |node: &mut Processes| {
            node.kill(0);
            let line = format!(r#"ulimit -n {LIMIT}; exec "$0" serve --config "$1""#);
            let mut shell = Command::new("sh");
            shell.args(["-c", &line, env!("CARGO_BIN_EXE_starling")]).arg(&node.configs[0]);
            node.children[0] = shell.stdout(Stdio::null()).stderr(Stdio::null()).spawn().ok();
            node.ready().await;
        };
        // It does not compress.
        let value = |key: u64| -> Vec<u64> {
            (0..200).map(|at| starling::domain::hash::fmix64(key << 8 | at)).collect()
        };
        let batch = async |verb: &str, part: u64| {
            let op = |key: u64| match verb {
                "put" => {
                    json!({verb: {"bucket": "b", "key": key.to_string(), "value": value(key)}})
                }
                _ => json!({verb: {"bucket": "b", "key": key.to_string()}}),
            };
            let ops: Vec<Value> = (part * 50..).take(50).map(op).collect();
            let (_, body, _) =
                send(http, "POST /v1/batch", "", &json!({"ops": ops}).to_string()).await;
            body["results"].as_array().unwrap().clone()
        };
        let tables = || {
            let files = std::fs::read_dir(&data).unwrap().map(|file| file.unwrap().path());
            files.filter(|path| path.extension() == Some("sst".as_ref()))
        };
        restart(&mut node).await;
        let mut parts = 0;
        while tables().count() < 2 * LIMIT {
            assert!(batch("put", parts).await.iter().all(|result| result["status"] == 200));
            parts += 1;
        }
        restart(&mut node).await;
        for part in 0..parts {
            for (key, result) in (part * 50..).zip(batch("get", part).await) {
                assert_eq!(result["value"], json!(value(key)), "{result}");
            }
        }
        node.until_metric(0, "starling_open_tables_max 8").await;
        node.until_metric(0, "starling_quarantined_tables 0").await;

        // A table that is open, or that was just compacted, is not missed.
        until("a read misses a table", async || {
            tables().min().map(std::fs::remove_file);
            for part in 0..parts {
                if batch("get", part).await.iter().any(|result| result["status"] != 200) {
                    return Ok(());
                }
            }
            Err("all keys are there".to_owned())
        })
        .await;
        until("it is reported", async || {
            let (_, kept, _) = send(http, "GET /v1/admin/quarantine", "", "").await;
            if kept["tables"] == 0 { Err(kept.to_string()) } else { Ok(()) }
        })
        .await;
    })
    .unwrap();
}
