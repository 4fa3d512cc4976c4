//! Tests of the binary: three processes on loopback are killed and started again.
//! [`embedded`] has the tests that look into a node, and so run it in this process.
#![cfg(not(madsim))]
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use starling::client::{self, Client, Request};
use starling::runtime::{task, time};

mod access;
mod backup;
mod buckets;
mod bulk;
mod clients;
mod clocks;
mod datacenters;
mod debug;
mod deploy;
mod descriptors;
mod embedded;
mod encryption;
mod export;
mod host_faults;
mod leases;
mod linearizable;
mod load;
mod manual;
mod networks;
mod page;
mod paths;
mod policies;
mod ports;
mod prometheus;
mod queues;
mod recovery;
mod releases;
mod ring;
mod stop;
mod wait;
mod web;

use load::{Credentials, Load, check};
use wait::until;

const NODES: usize = 3;

/// Long timeouts, so that no request fails because the machine is busy.
const BUSY_MACHINE: &str = "timeouts: {request_ms: 60000, drain_ms: 600000}";

/// Saves a debug build seconds at each start. The tests of `init` and `dev` keep the default.
const FEW_PARTITIONS: &str = "ring: {partitions: 64}\n";

struct Processes {
    folder: tempfile::TempDir,
    configs: Vec<PathBuf>,
    http: Vec<SocketAddr>,
    children: Vec<Option<Child>>,
    /// Needed to ask a node if it is ready.
    credentials: Credentials,
}

impl Processes {
    async fn start() -> Self {
        Self::start_with("").await
    }

    /// Starts three founders. `settings` are lines for the file of each.
    async fn start_with(settings: &str) -> Self {
        Self::start_each(&[settings; NODES]).await
    }

    /// Starts a founder for each of `settings`, which are lines for its file.
    async fn start_each(settings: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let addresses: Vec<(SocketAddr, SocketAddr)> =
            settings.iter().map(|_| (ports::free(), ports::free())).collect();
        let founders: Vec<String> = (0..settings.len()).map(|at| format!("n{at}")).collect();
        let founders = founders.join(", ");
        let seeds: Vec<String> = addresses.iter().map(|(_, rpc)| format!("\"{rpc}\"")).collect();
        let seeds = seeds.join(", ");
        let mut configs = Vec::new();
        for (at, ((http, rpc), settings)) in addresses.iter().zip(settings).enumerate() {
            let data = folder.path().join(format!("data{at}"));
            let ring = if settings.contains("ring:") { "" } else { FEW_PARTITIONS };
            let config = format!(
                "cluster: test\nnode: n{at}\ndata: {}\nhttp: \"{http}\"\nrpc: \"{rpc}\"\nthreads: 1\n\
                 log: {{level: warn}}\n{BUSY_MACHINE}\nfounders: [{founders}]\nseeds: [{seeds}]\n\
                 {ring}{settings}",
                data.display()
            );
            configs.push(folder.path().join(format!("n{at}.yml")));
            std::fs::write(&configs[at], config).unwrap();
        }
        let http = addresses.iter().map(|(http, _)| *http).collect();
        Self::start_on(folder, configs, http).await
    }

    /// Starts a process for each configuration, and waits until all are ready.
    async fn start_on(
        folder: tempfile::TempDir,
        configs: Vec<PathBuf>,
        http: Vec<SocketAddr>,
    ) -> Self {
        Self::start_as(Credentials::default(), folder, configs, http).await
    }

    /// Starts processes that answer only clients with these credentials.
    async fn start_as(
        credentials: Credentials,
        folder: tempfile::TempDir,
        configs: Vec<PathBuf>,
        http: Vec<SocketAddr>,
    ) -> Self {
        let children = configs.iter().map(|config| Some(serve(config))).collect();
        let mut this = Self { folder, configs, http, children, credentials };
        this.ready().await;
        this
    }

    /// Starts a node that joins the cluster, and waits until it serves. It holds no data yet.
    /// `settings` are lines for its file.
    async fn add(&mut self, settings: &str) -> SocketAddr {
        let at = self.http.len();
        let http = ports::free();
        let rpc = ports::free();
        let node = std::fs::read_to_string(self.folder.path().join("n0.yml")).unwrap();
        let old = self.http[0].to_string();
        let config: String = node
            .lines()
            .map(|line| match line.split_once(':') {
                Some(("node", _)) => format!("node: n{at}\n{settings}\n"),
                Some(("data", path)) => format!("data:{path}-{at}\n"),
                Some(("founders" | "datacenter", _)) => String::new(),
                Some(("rpc", _)) => format!("rpc: \"{rpc}\"\n"),
                _ => format!("{}\n", line.replace(&old, &http.to_string())),
            })
            .collect();
        let path = self.folder.path().join(format!("n{at}.yml"));
        std::fs::write(&path, config).unwrap();
        self.configs.push(path);
        self.http.push(http);
        self.children.push(None);
        self.boot(at);
        self.ready().await;
        http
    }

    fn boot(&mut self, at: usize) {
        self.children[at] = Some(serve(&self.configs[at]));
    }

    /// Waits until every node is ready and sees all others as up.
    async fn ready(&mut self) {
        for (at, &address) in self.http.iter().enumerate() {
            let mut client = self.credentials.client(address);
            let child = self.children[at].as_mut().unwrap();
            until(&format!("n{at} is ready and sees all others as up"), async || {
                if let Some(ended) = child.try_wait().unwrap() {
                    return Err(format!("its process ended: {ended}"));
                }
                let answer = client.send(Request::get("/v1/cluster"), soon()).await;
                let view = answer.map_err(|error| error.to_string())?.body;
                let view: serde_json::Value = serde_json::from_slice(&view).unwrap();
                // A node that does not serve yet answers with the reason.
                let members = view["members"].as_array().map_or(&[][..], Vec::as_slice);
                let up = members.iter().filter(|member| member["status"] == "up");
                if up.count() < self.http.len() {
                    return Err(view.to_string());
                }
                match client.send(Request::get("/health/ready"), soon()).await {
                    Ok(ready) if ready.status == 200 => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            })
            .await;
        }
    }

    /// Sends a signal, such as `STOP`, to the process of a node.
    fn signal(&self, at: usize, signal: &str) {
        let pid = self.children[at].as_ref().unwrap().id();
        let line = format!("kill -{signal} {pid}");
        assert!(Command::new("sh").arg("-c").arg(line).status().unwrap().success());
    }

    fn kill(&mut self, at: usize) {
        let mut child = self.children[at].take().unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        for child in self.children.iter_mut().flatten() {
            let _result = child.kill();
            let _result = child.wait();
        }
    }
}

/// Starts a node. Its log is written beside its configuration.
fn serve(config: &Path) -> Child {
    serve_with(config, &[])
}

fn serve_with(config: &Path, variables: &[(&str, &str)]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    command.envs(variables.iter().copied()).arg("serve").arg("--config").arg(config);
    let log = std::fs::File::create(config.with_extension("log")).unwrap();
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn().unwrap()
}

fn soon() -> time::Instant {
    time::now() + Duration::from_secs(90)
}

/// Finds `count` free ports in a row, such that the ports 1000 below are free too. Returns the
/// first one. All are below those of `ports`, which other tests use.
fn free_row(count: u16) -> u16 {
    // Tests that run at the same time begin at different rows.
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    let first = (std::process::id() as usize + 7 * CALLS.fetch_add(1, Ordering::Relaxed)) % 1000;
    let rows = (0..1000).map(|step| 3000 + (first + step) as u16 % 1000 * 6);
    let free = ports::is_free;
    let row_is_free = |row: &u16| (*row..row + count).all(|port| free(port) && free(port - 1000));
    rows.into_iter().find(row_is_free).unwrap()
}

#[test]
fn configurations_written_by_init_run_unchanged() {
    task::block_on(1, async {
        for nodes in [1, 3] {
            let folder = tempfile::tempdir().unwrap();
            let port = free_row(nodes);
            let mut init = Command::new(env!("CARGO_BIN_EXE_starling"));
            init.args(["init", "--nodes", &nodes.to_string(), "--port", &port.to_string()]);
            init.current_dir(folder.path());
            let done = init.output().unwrap();
            assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
            let output = String::from_utf8_lossy(&done.stdout).into_owned();
            let config = |number| {
                let file = format!("n{number}.yml");
                assert!(output.contains(&format!("serve --config {file}\n")), "{output}");
                folder.path().join(file)
            };
            let configs = (1..=nodes).map(config).collect();
            let http = (port..port + nodes).map(|port| ([127, 0, 0, 1], port).into()).collect();
            let credentials = encryption::credentials_in(folder.path());
            let processes = Processes::start_as(credentials, folder, configs, http).await;

            // A secret means tokens, also on loopback.
            let mut stranger = Client::new(processes.http[0]);
            let refused = stranger.send(Request::get("/v1/kv/fruit/apple"), soon()).await.unwrap();
            assert_eq!(refused.status, 401);
            let mut writer = processes.credentials.client(processes.http[0]);
            let put = writer.send(Request::put("/v1/kv/fruit/apple", "1"), soon()).await.unwrap();
            assert_eq!(put.status, 200, "{}", String::from_utf8_lossy(&put.body));
            let mut reader = processes.credentials.client(*processes.http.last().unwrap());
            let got = reader.send(Request::get("/v1/kv/fruit/apple"), soon()).await.unwrap();
            assert_eq!((got.status, &got.body[..]), (200, &b"1"[..]));
            // The data folder is relative to the configuration, not to the working directory.
            assert!(processes.folder.path().join("n1/identity").exists());
        }
    })
    .unwrap();
}

#[test]
fn a_node_without_a_secret_listens_only_on_loopback() {
    let folder = tempfile::tempdir().unwrap();
    for (http, rpc, more) in [
        ("127.0.0.1", "192.0.2.1", ""),
        ("192.0.2.1", "127.0.0.1", ""),
        ("127.0.0.1", "192.0.2.1", "security: {access: none}"),
    ] {
        let config = format!(
            "cluster: c\nnode: n1\nhttp: {http}:8001\nrpc: {rpc}:7001\nfounders: [n1]\n\
             seeds: ['{rpc}:7001']\nreplication: {{n: 1}}\n{more}"
        );
        std::fs::write(folder.path().join("n.yml"), config).unwrap();
        for words in [["config", "--check", "n.yml"], ["serve", "--config", "n.yml"]] {
            let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
            let done = command.args(words).current_dir(folder.path()).output().unwrap();
            let said = String::from_utf8_lossy(&done.stderr);
            assert!(said.contains("other machines can reach 192.0.2.1"), "{said}");
            assert_eq!(done.status.code(), Some(64));
        }
    }
}

#[test]
fn output_with_data_or_credentials_is_hidden_from_other_users() {
    use std::os::unix::fs::PermissionsExt as _;

    task::block_on(1, async {
        let processes = Processes::start_each(&["replication: {n: 1}"]).await;
        let folder = processes.folder.path();
        encryption::new_secret(folder);
        let node = format!("--node http://{}", processes.http[0]);
        for words in [
            format!("export b {node}"),
            format!("debug {node}"),
            "token --name t --read b --secret secret".to_owned(),
        ] {
            let line = format!("umask 022; rm -f out; \"$0\" {words} > out");
            let mut shell = Command::new("sh");
            shell.args(["-c", &line, env!("CARGO_BIN_EXE_starling")]).current_dir(folder);
            assert!(shell.output().unwrap().status.success(), "{words}");
            let mode = folder.join("out").metadata().unwrap().permissions().mode();
            assert_eq!(mode & 0o077, 0, "{words}");
        }
        assert_eq!(processes.directory(0).metadata().unwrap().permissions().mode() & 0o077, 0);
    })
    .unwrap();
}

#[test]
fn kill_of_one_node_fails_no_request() {
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        let remaining = processes.http[..2].to_vec();
        let load = Load::start(&remaining);
        load.reach(500).await;
        processes.kill(2);
        load.reach(1500).await;
        processes.boot(2);
        processes.ready().await;
        load.reach(2000).await;
        let written = load.end().await;
        assert_eq!(written.errors, Vec::<String>::new(), "two of three are a quorum");
        check(&written, &processes.http).await;
    })
    .unwrap();
}

/// Writes 30 keys, one after the other. Returns the answer for each.
async fn put_once(
    writer: usize,
    proxy: SocketAddr,
    answers: Arc<AtomicUsize>,
) -> Vec<(String, client::Response)> {
    let mut client = Client::new(proxy);
    let mut answered = Vec::new();
    for value in 0..30 {
        let key = format!("/v1/kv/once/{writer}-{value}");
        let request = Request::put(format!("{key}?timeout_ms=30000"), value.to_string());
        let answer = client.send(request, soon() + Duration::from_secs(30)).await.unwrap();
        answered.push((key, answer));
        answers.fetch_add(1, Ordering::Relaxed);
    }
    answered
}

#[test]
fn proxy_answers_correctly_when_a_coordinator_is_killed() {
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        let proxy = processes.add("vnodes: 0").await;
        let answers = Arc::new(AtomicUsize::new(0));
        let writers: Vec<_> =
            (0..64).map(|writer| task::spawn(put_once(writer, proxy, answers.clone()))).collect();
        until("a third of the writes is answered", async || {
            let answered = answers.load(Ordering::Relaxed);
            if answered >= 640 { Ok(()) } else { Err(format!("{answered} are")) }
        })
        .await;
        processes.kill(0);
        let mut failed = 0;
        let mut reader = Client::new(processes.http[1]);
        for writer in writers {
            for (key, answer) in writer.await.unwrap() {
                if answer.status == 200 {
                    let read = reader.send(Request::get(key.clone()), soon()).await.unwrap();
                    assert_eq!(read.status, 200, "{key} was acked");
                } else {
                    let body = String::from_utf8(answer.body.to_vec()).unwrap();
                    assert!(body.contains(r#""outcome":"unknown""#), "{body}");
                    failed += 1;
                }
            }
        }
        eprintln!("{failed} of 1920 writes failed");
    })
    .unwrap();
}

#[test]
fn acked_writes_survive_kill_9_of_all_nodes() {
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        for round in 1..=3 {
            let load = Load::start(&processes.http);
            load.reach(300 * round).await;
            for at in 0..NODES {
                processes.kill(at);
            }
            let written = load.end().await;
            for at in 0..NODES {
                processes.boot(at);
            }
            processes.ready().await;
            check(&written, &processes.http).await;
        }
    })
    .unwrap();
}

#[test]
fn isolated_node_finishes_its_requests_and_stops_soon() {
    const REQUEST: Duration = Duration::from_secs(4);
    /// Time for the process to end. On an idle machine it takes less than a second.
    const GRACE: Duration = Duration::from_secs(60);
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        // Stopped processes keep their connections and answer nothing.
        processes.signal(1, "STOP");
        processes.signal(2, "STOP");
        let mut client = Client::new(processes.http[0]);
        let target = format!("/v1/kv/b/k?w=all&timeout_ms={}", REQUEST.as_millis());
        let waiting =
            task::spawn(async move { client.send(Request::put(target, "1"), soon()).await });
        let mut watcher = Client::new(processes.http[0]);
        loop {
            let answer = watcher.send(Request::get("/v1/cluster"), soon()).await.unwrap();
            let view: serde_json::Value = serde_json::from_slice(&answer.body).unwrap();
            // This request may count itself.
            if view["requests_in_flight"].as_u64() >= Some(1) && !waiting.is_finished() {
                break;
            }
            assert!(!waiting.is_finished(), "the request did not wait for the other nodes");
        }
        let began = time::now();
        processes.signal(0, "TERM");
        let mut child = processes.children[0].take().unwrap();
        let status = loop {
            if let Some(status) = child.try_wait().unwrap() {
                break status;
            }
            if time::now().since(began) > REQUEST + GRACE {
                child.kill().unwrap();
            }
            time::sleep(Duration::from_millis(5)).await;
        };
        let took = time::now().since(began);
        assert!(status.success(), "{status} after {took:?}");
        let answer = waiting.await.unwrap();
        let refused = answer.as_ref().is_ok_and(|answer| matches!(answer.status, 503 | 504));
        assert!(refused, "the request was cut off: {answer:?}");
    })
    .unwrap();
}

#[test]
fn folder_in_use_and_missing_file_are_refused_with_a_reason() {
    let run = |config: &Path| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
        command.arg("serve").arg("--config").arg(config).output().unwrap()
    };
    let missing = run(Path::new("/nonexistent/node.yml"));
    assert!(!missing.status.success());
    let text = String::from_utf8_lossy(&missing.stderr).into_owned();
    assert!(text.contains("/nonexistent/node.yml"), "{text}");
    task::block_on(1, async {
        let processes = Processes::start().await;
        let text = std::fs::read_to_string(processes.folder.path().join("n0.yml")).unwrap();
        let twin = processes.folder.path().join("twin.yml");
        // The same data folder with other ports.
        let other = |line: &&str| !line.starts_with("http: ") && !line.starts_with("rpc: ");
        let text: Vec<&str> = text.lines().filter(other).collect();
        std::fs::write(&twin, text.join("\n")).unwrap();
        let second = run(&twin);
        let text = String::from_utf8_lossy(&second.stderr).into_owned();
        assert!(!second.status.success() && text.contains("in use"), "{text}");
    })
    .unwrap();
}

#[test]
fn copy_of_a_live_nodes_folder_is_refused() {
    task::block_on(1, async {
        let processes = Processes::start().await;
        let folder = processes.folder.path();
        let data = folder.join("data0");
        let copy = folder.join("copy");
        std::fs::create_dir(&copy).unwrap();
        for entry in std::fs::read_dir(&data).unwrap() {
            let entry = entry.unwrap();
            // The node may have renamed a temporary file meanwhile.
            if let Err(error) = std::fs::copy(entry.path(), copy.join(entry.file_name())) {
                assert_eq!(error.kind(), std::io::ErrorKind::NotFound, "{error}");
            }
        }
        // The same configuration with another folder and other addresses.
        let text = std::fs::read_to_string(folder.join("n0.yml")).unwrap();
        let changed =
            |line: &&str| !["data: ", "http: ", "rpc: "].iter().any(|l| line.starts_with(l));
        let mut lines: Vec<String> = text.lines().filter(changed).map(str::to_owned).collect();
        lines.push(format!("data: {}", copy.display()));
        lines.extend(["http", "rpc"].map(|what| format!("{what}: \"{}\"", ports::free())));
        let twin = folder.join("twin.yml");
        std::fs::write(&twin, lines.join("\n")).unwrap();
        let mut second = serve(&twin);
        let ended = until("the copy is refused", async || {
            second.try_wait().unwrap().ok_or_else(|| "it runs".to_owned())
        })
        .await;
        let log = |name: &str| std::fs::read_to_string(folder.join(name)).unwrap();
        assert!(
            !ended.success() && log("twin.log").contains("is n0 already"),
            "{}",
            log("twin.log")
        );
        assert!(
            log("n0.log").contains("refused another process that has this node's name"),
            "{}",
            log("n0.log")
        );
        let ready =
            Client::new(processes.http[0]).send(Request::get("/health/ready"), soon()).await;
        assert_eq!(ready.unwrap().status, 200);
    })
    .unwrap();
}

#[test]
fn snapshot_of_a_running_node_can_be_restored() {
    task::block_on(2, async {
        let mut processes = Processes::start().await;
        let mut client = Client::new(processes.http[0]);
        let put = |key: &str, value: &str| {
            Request::put(format!("/v1/kv/b/{key}?w=all"), value.to_owned())
        };
        assert_eq!(client.send(put("k", "1"), soon()).await.unwrap().status, 200);
        let starling = |line: &str| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
            let output = command.args(line.split(' ')).output().unwrap();
            let text =
                String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            (output.status.code(), text)
        };
        let data = processes.folder.path().join("data0");
        let snapshot = format!("snapshot --node http://{} --name s", processes.http[0]);
        let (code, text) = starling(&snapshot);
        let folder = data.join("snapshots/s");
        assert!(code == Some(0) && text.starts_with(folder.to_str().unwrap()), "{text}");
        assert_eq!(client.send(put("later", "2"), soon()).await.unwrap().status, 200);
        let (code, text) = starling(&snapshot);
        assert!(code == Some(64) && text.contains("there already"), "{code:?} {text}");
        assert_eq!(starling(&format!("{snapshot}/../x")).0, Some(64));

        let fsck = |folder: &Path| starling(&format!("fsck --data {}", folder.display()));
        let (code, text) = fsck(&folder);
        assert!(code == Some(0) && text.contains("healthy: 1 table with"), "{code:?} {text}");
        assert!(text.contains("ring 1: n0, n1, n2; 3 copies of a key, 64 partitions"), "{text}");
        let (code, text) = fsck(&data);
        assert!(code == Some(3) && text.contains("a node runs on it"), "{code:?} {text}");
        assert_eq!(fsck(&processes.folder.path().join("none")).0, Some(64));
        processes.kill(0);
        assert_eq!(fsck(&data).0, Some(0));

        let old = processes.folder.path().join("old");
        std::fs::rename(&data, &old).unwrap();
        std::fs::rename(old.join("snapshots/s"), &data).unwrap();
        std::fs::copy(old.join("members.json"), data.join("members.json")).unwrap();
        processes.boot(0);
        processes.ready().await;
        let (code, text) = starling(&format!("repair --wait --node {}", processes.http[0]));
        assert_eq!(code, Some(0), "{text}");
        // It has the keys of the snapshot and, from the other nodes, the later ones.
        for (key, value) in [("k", "1"), ("later", "2")] {
            let mut client = Client::new(processes.http[0]);
            let get = Request::get(format!("/v1/kv/b/{key}?r=all"));
            let answer = client.send(get, soon()).await.unwrap();
            assert_eq!((answer.status, &answer.body[..]), (200, value.as_bytes()), "{key}");
        }
        let mut client = Client::new(processes.http[0]);
        assert_eq!(client.send(put("new", "3"), soon()).await.unwrap().status, 200);
        processes.kill(0);
        // A folder without a manifest is damaged.
        let manifests = std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path());
        for path in manifests.filter(|p| p.display().to_string().contains("manifest-")) {
            std::fs::remove_file(path).unwrap();
        }
        let (code, text) = fsck(&data);
        assert!(code == Some(2) && text.contains("act first"), "{code:?} {text}");
    })
    .unwrap();
}

#[test]
fn repair_waits_for_a_node_that_is_still_joining() {
    task::block_on(2, async {
        let mut processes = Processes::start().await;
        let mut client = Client::new(processes.http[0]);
        let put = Request::put("/v1/kv/b/k?w=all", "1");
        assert_eq!(client.send(put, soon()).await.unwrap().status, 200);
        let url = processes.http[2].to_string();
        // Call `repair` right after the start, once with the old data and once without any.
        for wiped in [false, true] {
            processes.kill(2);
            if wiped {
                std::fs::remove_dir_all(processes.folder.path().join("data2")).unwrap();
            }
            processes.boot(2);
            let mut repair = Command::new(env!("CARGO_BIN_EXE_starling"));
            let done = repair.args(["repair", "--wait", "--json", "--node", &url]).output();
            let done = done.unwrap();
            let output = String::from_utf8_lossy(&done.stderr).into_owned();
            assert!(done.status.success(), "{output}");
            assert!(output.contains("waiting: "), "it did not wait: {output}");
            let answer: serde_json::Value = serde_json::from_slice(&done.stdout).unwrap();
            assert_eq!((&answer["busy"], &answer["unverified"]), (&false.into(), &0.into()));
            for partition in answer["partitions"].as_array().unwrap() {
                let exchanges = partition["exchanges"].as_array().unwrap();
                let compared = exchanges.iter().filter(|exchange| exchange["ago_ms"].is_u64());
                assert_eq!(compared.count(), NODES - 1, "{partition}");
            }
        }
    })
    .unwrap();
}

#[test]
fn command_line_lists_keys_and_conflicts() {
    task::block_on(2, async {
        let processes = Processes::start().await;
        let starling = |node: usize, line: &[&str]| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
            command.args(line).arg("--node").arg(processes.http[node].to_string());
            let done = command.output().unwrap();
            let stderr = String::from_utf8_lossy(&done.stderr).into_owned();
            (done.status.code(), String::from_utf8_lossy(&done.stdout).into_owned(), stderr)
        };
        for (node, key) in
            ["{ada}/1", "{ada}/2", "{ada}/2", "{bob}/1", "{bob}/1"].iter().enumerate()
        {
            let value = format!("{{\"node\":{node}}}");
            let (code, _, stderr) =
                starling(node % 3, &["put", "shop", key, &value, "--w", "all", "--beside"]);
            assert_eq!(code, Some(0), "{stderr}");
        }
        let (code, listed, stderr) = starling(1, &["list", "shop", "{ada}/"]);
        assert_eq!(
            (code, &*listed),
            (Some(0), "{ada}/1\t{\"node\":0}\n{ada}/2\t(2 values)\n"),
            "{stderr}"
        );
        let (_, listed, _) = starling(2, &["list", "shop", "{ada}/", "--reverse", "--json"]);
        let keys: Vec<serde_json::Value> =
            listed.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        assert_eq!((&keys[0]["key"], &keys[1]["key"]), (&"{ada}/2".into(), &"{ada}/1".into()));
        let (code, _, stderr) = starling(0, &["list", "shop", "ada", "--reverse"]);
        assert_eq!(code, Some(64), "{stderr}");
        let (code, conflicts, stderr) = starling(0, &["conflicts", "--bucket", "shop"]);
        assert_eq!(code, Some(0), "{stderr}");
        let mut keys: Vec<&str> =
            conflicts.lines().map(|line| line.split(": ").next().unwrap()).collect();
        keys.sort_unstable();
        assert_eq!(keys, ["shop/{ada}/2", "shop/{bob}/1"], "{conflicts}");
        assert_eq!(starling(0, &["conflicts", "--bucket", "none"]).1, "");
    })
    .unwrap();
}
