//! The dashboard and the alerts ask for metrics that exist.
//!
//! Every query of the dashboard runs against a Prometheus that scrapes `starling dev`, while one of
//! its nodes is dead: then there are hints too. Needs the program `prometheus` on PATH, as Debian's
//! package has it. Without it, only the names are compared.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use starling::client::{Client, Request};
use starling::runtime::task;
use starling_tests::needs;

use super::{free_row, ports, soon, until};

const DASHBOARD: &str = include_str!("../../deploy/grafana/starling.json");
const ALERTS: &str = include_str!("../../deploy/prometheus/alerts.yml");

/// A process that ends with the test.
struct Program(Child);

impl Drop for Program {
    fn drop(&mut self) {
        self.0.kill().unwrap_or_default();
        let _ended = self.0.wait();
    }
}

/// Starts three nodes with `starling dev`. Returns it with the process id of the last node.
fn dev(folder: &Path, port: u16) -> (Program, BufReader<ChildStdout>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    command.args(["dev", "--port", &port.to_string(), "--dir"]).arg(folder.join("dev"));
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
    let mut stdout = BufReader::new(child.stdout.take().unwrap());
    let dev = Program(child);
    let mut line = String::new();
    while !line.trim_start().starts_with("n3 ") {
        line.clear();
        assert!(stdout.read_line(&mut line).unwrap() > 0, "starling dev has ended");
    }
    let pid = line.split_once("pid ").unwrap().1.split(' ').next().unwrap().to_owned();
    (dev, stdout, pid)
}

/// Starts Prometheus, if it is installed.
fn prometheus(folder: &Path, at: SocketAddr, nodes: &[SocketAddr]) -> Option<Program> {
    let targets = nodes.iter().map(|node| format!("\"{node}\"")).collect::<Vec<_>>().join(", ");
    let config: PathBuf = folder.join("prometheus.yml");
    let text = format!(
        "global: {{scrape_interval: 500ms, scrape_timeout: 500ms}}\nscrape_configs:\n  - job_name: \
         starling\n    static_configs: [{{targets: [{targets}]}}]\n"
    );
    std::fs::write(&config, text).unwrap();
    let mut command = Command::new(needs::PROMETHEUS.find()?);
    command.arg(format!("--config.file={}", config.display()));
    command.arg(format!("--storage.tsdb.path={}", folder.join("series").display()));
    command.arg(format!("--web.listen-address={at}"));
    let log = std::fs::File::create(folder.join("prometheus.log")).unwrap();
    Some(Program(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap()))
}

/// All queries of the dashboard, with its variables filled in.
fn queries() -> Vec<String> {
    let dashboard: Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().unwrap());
    let text = |target: &Value| target["expr"].as_str().unwrap().to_owned();
    let fill = |query: String| query.replace("$job", "starling").replace("$__rate_interval", "5s");
    targets.map(text).map(fill).collect()
}

/// The names of Starling's metrics in `text`.
fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with("starling_")).collect()
}

/// Returns the samples that `query` finds, or why there are none.
async fn ask(client: &mut Client, query: &str) -> Result<(), String> {
    let encoded = utf8_percent_encode(query, NON_ALPHANUMERIC);
    let request = Request::get(format!("/api/v1/query?query={encoded}"));
    let answer = client.send(request, soon()).await.map_err(|error| error.to_string())?;
    let text = String::from_utf8_lossy(&answer.body).into_owned();
    let found: Value = serde_json::from_str(&text).map_err(|error| format!("{error}: {text}"))?;
    let samples = found["data"]["result"].as_array().map_or(0, Vec::len);
    if samples > 0 { Ok(()) } else { Err(format!("{query} finds nothing: {text}")) }
}

#[test]
fn dashboard_and_alerts_find_their_metrics() {
    task::block_on(2, async {
        let folder = tempfile::tempdir().unwrap();
        let port = free_row(3);
        let (_dev, _stdout, last) = dev(folder.path(), port);
        let nodes = [0, 1, 2].map(|at| SocketAddr::from(([127, 0, 0, 1], port + at)));
        let at = ports::free();
        let prometheus = prometheus(folder.path(), at, &nodes);

        let killed = Command::new("sh").args(["-c", &format!("kill -KILL {last}")]).status();
        assert!(killed.unwrap().success());
        let mut client = Client::new(nodes[0]);
        for key in 0..20 {
            let target = format!("/v1/kv/fruit/{key}");
            let put = client.send(Request::put(target.clone(), "1"), soon()).await.unwrap();
            assert_eq!(put.status, 200);
            client.send(Request::get(target), soon()).await.unwrap();
        }
        until("every name is in /metrics", async || {
            let answer = client.send(Request::get("/metrics"), soon()).await.unwrap();
            let text = String::from_utf8(answer.body.to_vec()).unwrap();
            let asked = names(DASHBOARD).into_iter().chain(names(ALERTS));
            match asked.filter(|name| !names(&text).contains(name)).collect::<Vec<_>>() {
                missing if missing.is_empty() => Ok(()),
                missing => Err(format!("{missing:?}")),
            }
        })
        .await;

        if prometheus.is_none() {
            return;
        }
        let mut asking = Client::new(at);
        for query in queries() {
            until("the query finds something", async || ask(&mut asking, &query).await).await;
        }
    })
    .unwrap();
}
