//! The clients for applications in `node/clients`. All play one table of cases against one cluster,
//! and count one key up together while a node is killed.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::{Arc, Mutex};

use serde_json::{Value, json};
use starling::runtime::net::{TcpListener, TcpStream};
use starling::runtime::task;
use starling_client::merges::Counter;
use starling_client::{Options, Store};
use starling_tests::needs::{self, Need};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::encryption::new_secret;
use super::{BUSY_MACHINE, Processes, free_row, ports, serve, until};

mod actors;
mod generated;
mod limits;
mod lock_command;
#[cfg(target_os = "linux")]
mod lock_signals;
mod locks;
mod mock;
mod outages;
mod packages;
mod proxy;
mod readme;
mod rust;
mod values;

/// Plays the cases with the client for one language.
struct Player {
    /// Its folder in `node/clients`.
    name: &'static str,
    program: &'static str,
    need: Need,
    /// Its file in `node/clients`.
    file: &'static str,
}

const PLAYERS: &[Player] = &[
    Player { name: "python", program: "python3", need: needs::PYTHON, file: "python/run_cases.py" },
    Player {
        name: "typescript",
        program: "node",
        need: needs::NODE,
        file: "typescript/run_cases.js",
    },
];

impl Player {
    /// True if this machine has its program.
    fn can_play(&self) -> bool {
        !self.need.is_missing()
    }

    /// Starts to play `table` with the files in `folder`. Returns the file with its errors too.
    fn start(&self, table: &Value, folder: &Path) -> (Child, PathBuf) {
        let cases = folder.join(self.name).with_extension("json");
        std::fs::write(&cases, table.to_string()).unwrap();
        let mut command = Command::new(self.program);
        command.arg(clients().join(self.file));
        command.args([cases, folder.join("cluster.json")]);
        command.env("PYTHONDONTWRITEBYTECODE", "1");
        command.env("NODE_EXTRA_CA_CERTS", folder.join("ca.pem"));
        let log = folder.join(self.program);
        command.stderr(std::fs::File::create(&log).unwrap());
        (command.spawn().unwrap(), log)
    }
}

fn clients() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("clients")
}

/// Returns all cases for one client, and gives their scripts to `mocks`.
fn table_of(client: &str, mocks: &mock::Mocks) -> Value {
    let table = std::fs::read_to_string(clients().join("cases.json")).unwrap();
    let mut table: Value = table.replace("$client", client).parse().unwrap();
    table["merges"].as_array_mut().unwrap().extend(generated::cases());
    let at_limits = limits::cases(client, &table["names"]);
    let cases = table["cases"].as_array_mut().unwrap();
    cases.extend(at_limits);
    cases.iter_mut().for_each(|case| mocks.take_over(client, case));
    table
}

/// Starts three nodes that need access tokens. The first two encrypt what clients send.
async fn start() -> Processes {
    let folder = tempfile::tempdir().unwrap();
    let port = free_row(3);
    let init = ["init", "--nodes", "3", "--port", &port.to_string()];
    run(folder.path(), &init);
    let credentials = new_secret(folder.path());
    let mut configs = Vec::new();
    for (name, tls) in [("n1", "required"), ("n2", "required"), ("n3", "none")] {
        let config = folder.path().join(name).with_extension("yml");
        let text = std::fs::read_to_string(&config).unwrap();
        let security = format!("security: {{access: required, tls: {tls}}}");
        let buckets = "buckets: {cas: {conflicts: linearizable}}";
        std::fs::write(&config, format!("{text}{BUSY_MACHINE}\n{security}\n{buckets}\n")).unwrap();
        configs.push(config);
    }
    let children = configs.iter().map(|config| Some(serve(config))).collect();
    let address = |port: u16| ([127, 0, 0, 1], port).into();
    let http = vec![address(port), address(port + 1)];
    let mut processes = Processes { folder, configs, http, children, credentials };
    processes.ready().await;
    processes.http.push(address(port + 2));
    processes
}

/// Runs a command in `folder`, and returns what it prints.
fn run(folder: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    let done = command.current_dir(folder).args(arguments).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap().trim().to_owned()
}

/// Accepts connections and passes requests on to `node`. It loses the answer to the first PUT of
/// each path.
async fn forget(listener: TcpListener, node: SocketAddr) {
    let written = Arc::new(Mutex::new(BTreeSet::new()));
    while let Ok((client, _)) = listener.accept().await {
        let written = written.clone();
        let is_first = move |path: &str| written.lock().unwrap().insert(path.to_owned());
        let node = TcpStream::connect(node).await.unwrap();
        task::spawn(pass_on(client, node, is_first));
    }
}

/// Passes bytes on until one side closes. Closes both sides instead of answering a PUT to a path
/// that `loses` says.
async fn pass_on(mut client: TcpStream, mut node: TcpStream, loses: impl Fn(&str) -> bool) {
    let mut is_lost = false;
    let mut request = [0; 4096];
    let mut answer = [0; 4096];
    loop {
        tokio::select! {
            biased;
            read = client.read(&mut request) => {
                let Ok(length @ 1..) = read else { return };
                let text = String::from_utf8_lossy(&request[..length]);
                let put = text.split('?').next().filter(|_| text.contains("ethod: PUT\r\n"));
                is_lost |= put.is_some_and(&loses);
                node.write_all(&request[..length]).await.unwrap();
            }
            read = node.read(&mut answer) => {
                let Ok(length @ 1..) = read else { return };
                if is_lost || client.write_all(&answer[..length]).await.is_err() {
                    return;
                }
            }
        }
    }
}

#[test]
fn clients_play_their_cases_and_count_together_while_a_node_dies() {
    let players: Vec<&Player> = PLAYERS.iter().filter(|player| player.can_play()).collect();
    task::block_on(1, async {
        let mut processes = start().await;
        let folder = processes.folder.path().to_owned();
        let authority = run(&folder, &["secret", "--authority", "secret"]);
        std::fs::write(folder.join("ca.pem"), authority).unwrap();
        let token = |rights: &[&str]| {
            run(&folder, &[&["token", "--name", "test", "--secret", "secret"], rights].concat())
        };
        let [first, second, third] = processes.http[..] else { panic!("there are three nodes") };
        // The system accepts connections to it, and nothing answers.
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let forgetful = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut cluster = json!({
            "nodes": {
                "first": format!("https://{first}"),
                "second": format!("https://{second}"),
                "third": format!("http://{third}"),
                "closed": format!("http://{}", ports::free()),
                "silent": format!("http://{}", silent.local_addr().unwrap()),
                "forgetful": format!("http://{}", forgetful.local_addr().unwrap()),
            },
            "tokens": {
                "all": token(&["--read", "*", "--write", "*"]),
                "reader": token(&["--read", "*"]),
                "wrong": "wrong",
            },
            "authority": folder.join("ca.pem"),
        });
        task::spawn(forget(forgetful, third));
        let mocks = mock::Mocks::start(&mut cluster["nodes"]).await;

        std::fs::write(folder.join("cluster.json"), cluster.to_string()).unwrap();
        let play = |player: &&Player| player.start(&table_of(player.name, &mocks), &folder);
        let mut playing: Vec<_> = players.iter().map(play).collect();
        let table = table_of("rust", &mocks);

        let options = Options {
            token: cluster["tokens"]["reader"].as_str().map(str::to_owned),
            authority: Some(folder.join("ca.pem")),
            ..Options::default()
        };
        let shared = Store::new(&[format!("https://{first}")], options).unwrap().bucket("shared");
        let together = &table["together"];
        let each = together["writers"].as_i64().unwrap() * together["times"].as_i64().unwrap();
        let in_rust = std::thread::spawn(move || rust::play(&table, &cluster));
        until("the clients count together", async || {
            let count = shared.get("count").await.map(|entry| entry.merged(&Counter).unwrap());
            // The last one counts too: it is done with its cases, which need all nodes.
            let of_others = each * players.len() as i64;
            let all_count = count.as_ref().is_ok_and(|count| *count > of_others);
            // One that fails does not count.
            let mut others = playing.iter_mut();
            let have_ended = in_rust.is_finished()
                && others.all(|(child, _)| child.try_wait().unwrap().is_some());
            if all_count || have_ended { Ok(()) } else { Err(format!("{count:?}")) }
        })
        .await;
        processes.kill(1);
        until("the client for Rust is done", async || {
            if in_rust.is_finished() { Ok(()) } else { Err("it is not".to_owned()) }
        })
        .await;
        in_rust.join().unwrap();
        for (mut child, log) in playing {
            let ended = until("the other clients are done", async || {
                child.try_wait().unwrap().ok_or_else(|| "they are not".to_owned())
            });
            let is_success = ended.await.success();
            assert!(is_success, "{}", std::fs::read_to_string(log).unwrap());
        }
        mocks.assert_all_played();
        let count = shared.get("count").await.unwrap().merged(&Counter).unwrap();
        assert_eq!(count, each * (1 + players.len() as i64));
    })
    .unwrap();
}
