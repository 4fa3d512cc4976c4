//! The cluster id, names that do not resolve, and a repair that cannot ask every replica.

use std::process::Output;

use super::*;

impl Processes {
    /// Waits until the node has a cluster id, also on its disk.
    async fn cluster_id(&self, at: usize) -> String {
        until("the node has an id", async || {
            let answer = Client::new(self.http[at]).send(Request::get("/v1/cluster"), soon()).await;
            let body = answer.map_err(|error| error.to_string())?.body;
            let body: serde_json::Value = serde_json::from_slice(&body).unwrap();
            let is_saved = self.directory(at).join("cluster").exists();
            body["cluster_id"]
                .as_str()
                .filter(|_| is_saved)
                .map(str::to_owned)
                .ok_or(body.to_string())
        })
        .await
    }

    fn repair_at(&self, at: usize) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
        command.args(["repair", "--wait"]).env("STARLING_URL", self.http[at].to_string());
        command.output().unwrap()
    }
}

#[test]
fn a_snapshot_of_another_cluster_is_refused_until_it_is_given_the_id() {
    task::block_on(1, async {
        let (mut live, other) = (Processes::start().await, Processes::start().await);
        let (id, other_id) = (live.cluster_id(0).await, other.cluster_id(2).await);
        assert_eq!(live.cluster_id(1).await, id);
        let put = Request::put("/v1/kv/b/k?w=all", "1");
        assert_eq!(Client::new(other.http[2]).send(put, soon()).await.unwrap().status, 200);
        live.kill(2);
        live.put_back(2, Some(&other.snapshot_of(2)));
        live.boot(2);
        live.until_printed(0, "status", "refuses nodes of another cluster: n2 at").await;
        live.until_printed(0, "status", &other_id).await;
        let read = Client::new(live.http[0]).send(Request::get("/v1/kv/b/k"), soon()).await;
        assert_eq!(read.unwrap().status, 404);
        let config = live.configs[2].display();
        let command = format!("STARLING_CLUSTER_ID={id} starling serve --config {config}");
        live.until_printed(2, "status", &command).await;
        let ready = Client::new(live.http[2]).send(Request::get("/health/ready"), soon()).await;
        assert!(String::from_utf8_lossy(&ready.unwrap().body).contains(&command));

        live.kill(2);
        live.children[2] = Some(serve_with(&live.configs[2], &[("STARLING_CLUSTER_ID", &id)]));
        live.ready().await;
        live.kill(2);
        live.boot(2);
        live.until_printed(0, "status", "All is well").await;
        assert_eq!(live.cluster_id(2).await, id);
    })
    .unwrap();
}

#[test]
fn a_proxy_follows_a_cluster_that_is_founded_again() {
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        let old = processes.cluster_id(0).await;
        processes.add("vnodes: 0").await;
        (0..=NODES).for_each(|at| processes.kill(at));
        for at in 0..NODES {
            processes.put_back(at, None);
            processes.boot(at);
        }
        assert_ne!(processes.cluster_id(0).await, old);
        processes.boot(NODES);
        processes.ready().await;
    })
    .unwrap();
}

#[test]
fn a_snapshot_brings_its_keys_into_a_new_deployment() {
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        let old = processes.cluster_id(2).await;
        let put = Request::put("/v1/kv/b/k?w=all", "17");
        assert_eq!(Client::new(processes.http[2]).send(put, soon()).await.unwrap().status, 200);
        let snapshot = processes.snapshot_of(2);
        for at in 0..NODES {
            processes.kill(at);
            processes.put_back(at, None);
        }
        for at in 0..NODES {
            processes.boot(at);
        }
        assert_ne!(processes.cluster_id(1).await, old);
        processes.kill(2);
        processes.put_back(2, Some(&snapshot));
        processes.boot(2);
        processes.ready().await;
        processes.until_printed(0, "get b k --r all", "17").await;
    })
    .unwrap();
}

#[test]
fn a_running_cluster_takes_a_configured_id_in_a_rolling_restart() {
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        let check = |id: &str| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
            command.args(["config", "--check"]).arg(&processes.configs[0]);
            command.env("STARLING_CLUSTER_ID", id).output().unwrap()
        };
        let new = "01234567-89ab-cdef";
        assert_eq!(check("\"shop\"").status.code(), Some(64));
        assert!(String::from_utf8_lossy(&check(new).stdout).contains(new));
        for at in 0..NODES {
            assert_ne!(processes.cluster_id(at).await, new);
            processes.kill(at);
            let variables = [("STARLING_CLUSTER_ID", new)];
            processes.children[at] = Some(serve_with(&processes.configs[at], &variables));
            processes.ready().await;
        }
        for at in 0..NODES {
            processes.until_printed(at, "status", &format!("cluster id {new}\n")).await;
        }
    })
    .unwrap();
}

#[test]
fn an_own_name_that_does_not_resolve_is_named_as_the_cause() {
    let folder = tempfile::tempdir().unwrap();
    let (config, http, rpc) = (folder.path().join("n0.yml"), ports::free(), ports::free());
    // No resolver sends a query for a label of this length.
    let name = "x".repeat(64);
    let text = format!(
        "cluster: test\nnode: n0\nhttp: '{http}'\nrpc: '{rpc}'\nseeds: ['{rpc}']\n\
         advertise: {{rpc: '{name}.invalid:7001'}}"
    );
    std::fs::write(&config, text).unwrap();
    let code = serve(&config).wait().unwrap().code();
    let log = std::fs::read_to_string(config.with_extension("log")).unwrap();
    assert!(
        code == Some(3) && log.contains("check DNS") && !log.contains("another process"),
        "{log}"
    );
}

#[test]
fn a_repair_names_a_replica_that_is_down_and_fails_if_it_needs_that() {
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        processes.until_printed(0, "status", "All is well").await;
        processes.kill(1);
        processes.kill(2);
        processes.put_back(1, None);
        processes.boot(1);
        let unadmitted = processes.repair_at(1);
        let text = String::from_utf8_lossy(&unadmitted.stderr);
        assert_eq!(unadmitted.status.code(), Some(3), "{text}");
        assert!(text.contains("is not admitted without n2"), "{text}");
        processes.admit_without(0, "n2").await;
        for (at, code) in [(1, 3), (0, 0)] {
            let done = processes.repair_at(at);
            let text = String::from_utf8_lossy(&done.stderr);
            assert!(
                done.status.code() == Some(code) && text.contains("with n2, and may"),
                "{text}"
            );
        }
        processes.boot(2);
        processes.ready().await;
        assert!(processes.repair_at(1).status.success());
    })
    .unwrap();
}
