//! The ring changes while clients write, through the command line.

use std::net::SocketAddr;
use std::process::Command;

use starling::client::{Client, Request};
use starling::runtime::task;

use super::load::{Load, check};
use super::wait::until;
use super::{Processes, ports, soon};

/// Runs `starling cluster` with the words of `line`. Returns the exit code and all output.
fn cluster(processes: &Processes, asked: usize, line: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    command.arg("cluster").args(line.split(' '));
    let done = command.arg("--node").arg(processes.http[asked].to_string()).output().unwrap();
    let text = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
    (done.status.code(), text)
}

/// Waits until the node at `address` has all that the others have.
fn repair(address: SocketAddr) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    let done = command.args(["repair", "--wait", "--node", &address.to_string()]).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
}

#[test]
fn node_joins_and_another_leaves_while_no_request_fails() {
    // The command blocks its thread, and the writers go on in the other one.
    task::block_on(2, async {
        let mut processes = Processes::start_with("ring: {partitions: 64}\n").await;
        let load = Load::start(&processes.http[1..3]);
        load.reach(300).await;

        let spare = processes.add("").await;
        let (code, text) = cluster(&processes, 0, "commit --join n3");
        assert_eq!(code, Some(0), "{text}");
        load.reach(600).await;

        // A node takes partitions also after a restart. To kill it would fail the writes that
        // others have passed on to it.
        processes.signal(0, "TERM");
        let mut stopping = processes.children[0].take().unwrap();
        until("n0 has stopped", async || {
            stopping.try_wait().unwrap().ok_or_else(|| "it runs".to_owned())
        })
        .await;
        processes.boot(0);
        processes.ready().await;
        let (code, text) = cluster(&processes, 1, "leave --self --wait");
        assert_eq!(code, Some(0), "{text}");
        load.reach(900).await;
        let written = load.end().await;
        assert!(written.errors.is_empty(), "{:?}", written.errors);

        let mut left = Client::new(processes.http[1]);
        let answer = left.send(Request::get("/v1/cluster"), soon()).await.unwrap();
        let view: serde_json::Value = serde_json::from_slice(&answer.body).unwrap();
        let holds = (&view["storage"]["partitions"], &view["ring"]["open"]);
        assert_eq!(holds, (&0.into(), &false.into()), "n1 holds data: {view}");
        processes.kill(1);
        check(&written, &[processes.http[0], processes.http[2], spare]).await;

        let (code, text) = cluster(&processes, 0, "may-stop n2");
        assert_eq!(code, Some(0), "{text}");
        processes.kill(3);
        until("n2 must not stop while n3 is down", async || {
            let (code, text) = cluster(&processes, 0, "may-stop n2");
            let says_why = text.contains("n3 is unavailable");
            if code == Some(1) && says_why { Ok(()) } else { Err(format!("{code:?} {text}")) }
        })
        .await;
        until("n3 is refused, with all reasons", async || {
            let (code, text) = cluster(&processes, 0, "plan --leave n3,n9");
            let reasons = ["  n3 is down", "  no node called n9", "  2 nodes would be left"];
            let has_all = reasons.iter().all(|reason| text.contains(reason));
            if code == Some(64) && has_all { Ok(()) } else { Err(format!("{code:?} {text}")) }
        })
        .await;
    })
    .unwrap();
}

#[test]
fn three_nodes_become_one_and_three_again_while_no_request_fails() {
    task::block_on(2, async {
        let processes = Processes::start_with("ring: {partitions: 64}\n").await;
        let load = Load::start(&processes.http[..1]);
        load.reach(300).await;
        let lines = [
            ("commit --leave n1,n2", 64, "first ask for fewer --copies"),
            ("commit --copies 1", 0, "1 copy"),
            ("commit --leave n1,n2", 0, ""),
            ("commit --join n1,n2 --copies 3", 0, "3 copies"),
        ];
        for (at, (line, exit, says)) in (1..).zip(lines) {
            let (code, text) = cluster(&processes, 0, line);
            assert!(code == Some(exit) && text.contains(says), "{line}: {code:?} {text}");
            load.reach(300 + 100 * at).await;
        }
        let written = load.end().await;
        assert!(written.errors.is_empty(), "{:?}", written.errors);
        check(&written, &processes.http).await;
    })
    .unwrap();
}

#[test]
fn node_that_left_joins_by_itself_after_a_restart_and_one_that_lingers_does_not_count() {
    task::block_on(2, async {
        let mut processes = Processes::start_with("ring: {partitions: 16}\n").await;
        processes.add("autojoin_s: 1").await;
        for round in 0..2 {
            until("n3 has joined", async || {
                let (_, text) = cluster(&processes, 3, "watch --json");
                if text.contains(r#""name":"n3""#) { Ok(()) } else { Err(text) }
            })
            .await;
            if round == 0 {
                let (code, text) = cluster(&processes, 3, "leave --self --wait");
                assert_eq!(code, Some(0), "{text}");
                processes.kill(3);
                let file = std::fs::read_to_string(&processes.configs[3]).unwrap();
                let file = file.replace("timeouts: {", "timeouts: {linger_ms: 600000, ");
                std::fs::write(&processes.configs[3], file).unwrap();
                processes.boot(3);
            }
        }
        processes.signal(3, "TERM");
        until("n0 must not stop while n3 does", async || {
            let (code, text) = cluster(&processes, 0, "may-stop n0");
            if code == Some(1) && text.contains("n3 is stopping") { Ok(()) } else { Err(text) }
        })
        .await;
    })
    .unwrap();
}

#[test]
fn lost_majority_is_given_up_and_its_folders_are_kept() {
    task::block_on(2, async {
        let mut processes = Processes::start_with("ring: {partitions: 64}\n").await;
        let load = Load::start(&processes.http[..1]);
        load.reach(300).await;
        let written = load.end().await;
        let new = [processes.add("").await, processes.add("").await];
        repair(processes.http[0]);

        let (code, text) = cluster(&processes, 0, "plan --lost n1");
        assert!(code == Some(64) && text.contains("n1 is up"), "{code:?} {text}");
        processes.kill(1);
        processes.kill(2);
        until("a majority is needed without --lost", async || {
            let (code, text) = cluster(&processes, 0, "commit --join n3,n4 --leave n1,n2");
            if text.contains("n1 is down") { Ok(()) } else { Err(format!("{code:?} {text}")) }
        })
        .await;
        until("n1 and n2 are given up", async || {
            let (code, text) = cluster(&processes, 0, "commit --lost n1,n2 --join n3,n4");
            if code == Some(0) { Ok(()) } else { Err(format!("{code:?} {text}")) }
        })
        .await;
        check(&written, &[processes.http[0], new[0], new[1]]).await;

        processes.boot(1);
        let mut back = processes.children[1].take().unwrap();
        until("n1 stops by itself", async || {
            let status = back.try_wait().unwrap().ok_or_else(|| "it runs".to_owned())?;
            if status.success() { Err("it ended well".to_owned()) } else { Ok(()) }
        })
        .await;
    })
    .unwrap();
}

#[test]
fn dead_node_is_removed_and_holds_nothing_when_it_comes_back() {
    task::block_on(2, async {
        let mut processes = Processes::start_with("ring: {partitions: 64}\n").await;
        let load = Load::start(&processes.http[..1]);
        load.reach(300).await;
        let spare = processes.add("").await;
        let (code, text) = cluster(&processes, 0, "commit --join n3 --remove n2");
        assert!(code == Some(64) && text.contains("n2 is up: use --leave"), "{code:?} {text}");
        processes.kill(2);
        until("n2 is removed, and n3 has its place", async || {
            let (code, text) = cluster(&processes, 0, "commit --replace n2=n3");
            if code == Some(0) { Ok(()) } else { Err(format!("{code:?} {text}")) }
        })
        .await;
        load.reach(600).await;
        let written = load.end().await;
        check(&written, &[processes.http[0], processes.http[1], spare]).await;

        processes.boot(2);
        until("n2 holds nothing", async || {
            let mut client = Client::new(processes.http[2]);
            let answer = client.send(Request::get("/v1/cluster"), soon()).await;
            let body = answer.map_err(|error| error.to_string())?.body;
            let view: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
            let is_empty = view["storage"]["partitions"] == 0 && view["ring"]["open"] == false;
            if is_empty { Ok(()) } else { Err(view.to_string()) }
        })
        .await;
    })
    .unwrap();
}

#[test]
fn first_admin_request_through_an_idle_proxy_reaches_every_node() {
    task::block_on(2, async {
        let mut processes = Processes::start_with("ring: {partitions: 16}\n").await;
        processes.http.iter().copied().for_each(repair);
        let routes = [("may-stop/n1", r#""may_stop":true"#, 1), ("change", r#""answers":true"#, 3)];
        for (route, expected, times) in routes {
            let mut proxy = Client::new(processes.add("vnodes: 0").await);
            let response = proxy.send(Request::get(format!("/v1/cluster/{route}")), soon()).await;
            let body: serde_json::Value = serde_json::from_slice(&response.unwrap().body).unwrap();
            assert_eq!(body.to_string().matches(expected).count(), times, "{route}: {body}");
        }
    })
    .unwrap();
}

#[test]
fn node_that_was_told_to_leave_does_not_join_by_itself_until_it_restarts() {
    task::block_on(1, async {
        let mut processes = Processes::start_with("ring: {partitions: 16}\n").await;
        // While most founders are down, the node cannot join.
        processes.kill(1);
        processes.kill(2);
        let http = ports::free();
        let file = std::fs::read_to_string(&processes.configs[0]).unwrap();
        let seeds = file.lines().find(|line| line.starts_with("seeds")).unwrap();
        let (config, rpc) = (processes.folder.path().join("n3.yml"), ports::free());
        let own = format!("node: n3\ndata: new\nhttp: \"{http}\"\nrpc: \"{rpc}\"\nautojoin_s: 1");
        std::fs::write(&config, format!("cluster: test\n{own}\n{seeds}\n")).unwrap();
        processes.http.push(http);
        processes.configs.push(config);
        processes.children.push(None);
        processes.boot(3);
        until("n3 is told to stay out", async || match cluster(&processes, 3, "leave --self") {
            (Some(0), _) => Ok(()),
            (_, text) => Err(text),
        })
        .await;
        processes.boot(1);
        processes.boot(2);
        processes.ready().await;

        // A later node, which waits longer, joins first.
        processes.add("autojoin_s: 3").await;
        let holds = async |at: usize, processes: &Processes| {
            let view =
                Client::new(processes.http[at]).send(Request::get("/v1/cluster"), soon()).await;
            let view: serde_json::Value = serde_json::from_slice(&view.unwrap().body).unwrap();
            if view["storage"]["partitions"].as_u64() > Some(0) {
                Ok(())
            } else {
                Err(view.to_string())
            }
        };
        until("n4 has joined", async || holds(4, &processes).await).await;
        assert!(holds(3, &processes).await.is_err());
        processes.kill(3);
        processes.boot(3);
        processes.ready().await;
        until("n3 has joined", async || holds(3, &processes).await).await;
    })
    .unwrap();
}

#[test]
fn proxy_without_any_node_is_not_ready() {
    task::block_on(1, async {
        let mut processes = Processes::start_with("ring: {partitions: 16}\n").await;
        let mut proxy = Client::new(processes.add("vnodes: 0").await);
        (0..3).for_each(|at| processes.kill(at));
        until("the proxy is not ready", async || {
            let ready = proxy.send(Request::get("/health/ready"), soon()).await.unwrap();
            if ready.status == 503 { Ok(()) } else { Err(format!("{ready:?}")) }
        })
        .await;
        (0..3).for_each(|at| processes.boot(at));
        processes.ready().await;
    })
    .unwrap();
}

#[test]
fn each_reason_of_a_refusal_has_its_code() {
    let processes = task::block_on(1, Processes::start()).unwrap();
    for (line, part) in [
        ("commit --join n1", "leave it out of --join [already-joined]"),
        ("plan --join n7", "[node-unknown]"),
        ("plan --copies 3", "[same-copies]"),
        ("leave n2", "[too-few-nodes]"),
        ("plan --remove n2 --json", r#""codes":["node-up","too-few-nodes"]"#),
    ] {
        let (code, text) = cluster(&processes, 0, line);
        assert!(code == Some(64) && text.contains(part), "{line}: {code:?} {text}");
    }
}
