//! Small clusters of whole nodes over simulated links, request by request. Random runs draw such
//! cases and judge them afterwards; here each has its exact answer.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use serde_json::Value;
use starling::client::{Client, ClientError, Request, Response, kv_target};
use starling::config::{Advertise, Bucket, Config, Conflicts, Member};
use starling::node::Node;
use starling_harness::machine::NodeNo;
use starling_sim::run::default_config;
use starling_world::link::{self, LinkSpec};
use starling_world::process::MachineId;
use starling_world::trace::Keep;
use starling_world::{machine, signal, time};
use tokio::sync::{mpsc, oneshot};

const KEY: &str = "/v1/kv/users/ada";
/// The bucket where the last write wins.
const LAST_WRITE: &str = "sessions";
/// The proxy of a cluster with four owners.
const PROXY: NodeNo = NodeNo(5);
/// The proxy of a cluster with three owners.
const PROXY_OF_THREE: NodeNo = NodeNo(4);

type Answer = Result<Response, ClientError>;

/// Nodes n1, n2, … and one client, each on a machine of its own.
struct Cluster {
    nodes: Vec<MachineId>,
    requests: mpsc::UnboundedSender<(SocketAddr, Request, oneshot::Sender<Answer>)>,
}

fn at(node: NodeNo, port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::from([10, 0, 0, node.0 as u8]), port)
}

fn config(node: NodeNo, owners: usize, proxies: usize) -> Config {
    let members = NodeNo::first(owners + proxies).map(|other| {
        let rpc = at(other, 7001).to_string();
        let http = at(other, 8001).to_string();
        let member = Member::new(&other.to_string(), rpc, http);
        Member { vnodes: if other.index() < owners { member.vnodes } else { 0 }, ..member }
    });
    let mut config = default_config("story", node, members.collect());
    config.data = "/data".into();
    config.http = at(node, 8001).to_string();
    config.rpc = at(node, 7001).to_string();
    config.advertise = Advertise { rpc: config.rpc.clone(), http: config.http.clone() };
    config.ring.partitions = 16;
    config.buckets.insert(LAST_WRITE.to_owned(), Bucket { conflicts: Conflicts::Lww });
    if node.index() >= owners {
        config.vnodes = 0;
    }
    config
}

/// The configuration of a node that joins the cluster of the others.
fn spare(node: NodeNo) -> Config {
    let seeds = vec![at(NodeNo(1), 7001).to_string()];
    Config { members: Vec::new(), seeds, ..config(node, node.0 as usize, 0) }
}

/// Starts another node, which runs until the story ends.
fn start_new(config: Config) {
    let node: std::net::SocketAddr = config.http.parse().expect("an address");
    let machine = machine::add(&config.node, node.ip());
    machine::start(machine, move || async move {
        let _node = Node::start(config).await.expect("a new node starts");
        std::future::pending::<()>().await;
    });
}

/// Runs `tell` with a cluster that is up: so many owners of data, then so many proxies.
fn story<F>(owners: usize, proxies: usize, tell: impl FnOnce(Cluster) -> F + Send + 'static)
where
    F: Future<Output = ()> + Send + 'static,
{
    let world = starling_world::Config {
        seed: 1,
        wall_start_ms: 1_767_225_600_000,
        keep_trace: Keep::Nothing,
    };
    starling_world::run(world, async move {
        let mut nodes = Vec::new();
        for node in NodeNo::first(owners + proxies) {
            let config = config(node, owners, proxies);
            let machine = machine::add(&config.node, at(node, 0).ip());
            machine::start(machine, move || async move {
                let node = Node::start(config).await.expect("a new node starts");
                signal::shutdown().await.expect("signals cannot fail in the simulated world");
                node.stop().await;
            });
            nodes.push(machine);
        }
        let client = machine::add("client", IpAddr::from([10, 0, 1, 1]));
        let (requests, mut asked) =
            mpsc::unbounded_channel::<(SocketAddr, Request, oneshot::Sender<Answer>)>();
        machine::start(client, move || async move {
            while let Some((node, request, answer)) = asked.recv().await {
                starling_world::task::spawn(async move {
                    let limit = time::now() + Duration::from_secs(30);
                    // A story may end before all its requests are answered.
                    answer.send(Client::new(node).send(request, limit).await).ok();
                });
            }
        });
        let cluster = Cluster { nodes, requests };
        for node in NodeNo::first(owners + proxies) {
            let ready = |answer: Answer| answer.is_ok_and(|answer| answer.status == 200);
            while !ready(cluster.begin(node, Request::get("/health/ready")).await) {
                time::sleep(Duration::from_millis(100)).await;
            }
        }
        // Every node has heard all others by then.
        time::sleep(Duration::from_secs(5)).await;
        tell(cluster).await;
    });
}

impl Cluster {
    /// Sends a request to a node. It is on its way at once; the answer may be waited for later.
    fn begin(&self, node: NodeNo, request: Request) -> impl Future<Output = Answer> + use<> {
        let (answer, answered) = oneshot::channel();
        self.requests.send((at(node, 8001), request, answer)).expect("the client runs");
        async { answered.await.expect("the client runs") }
    }

    async fn send(&self, node: NodeNo, request: Request) -> Response {
        self.begin(node, request).await.expect("the node answers")
    }

    /// Plans and commits a change of the ring.
    async fn change_ring(&self, mut wish: Value) {
        let plan = json(&self.send(NodeNo(1), post("/v1/cluster/plan", &wish)).await);
        wish["after"] = plan["after"].clone();
        wish["digest"] = plan["digest"].clone();
        let made = self.send(NodeNo(1), post("/v1/cluster/commit", &wish)).await;
        assert_eq!(made.status, 200, "{}", json(&made));
    }

    /// The nodes that hold the key, first of all its home replicas, then its fallbacks.
    async fn places(&self) -> (Vec<NodeNo>, Vec<NodeNo>) {
        let answer = self.send(NodeNo(1), Request::get("/v1/cluster/where/users/ada")).await;
        let body = json(&answer);
        let nodes = |field: &str| {
            let rows = body[field].as_array().unwrap_or_else(|| panic!("no {field} in {body}"));
            let name = |row: &Value| row["name"].as_str().expect("a name").to_owned();
            rows.iter().map(|row| NodeNo::try_from(name(row)).expect("n1, n2, …")).collect()
        };
        (nodes("home"), nodes("fallbacks"))
    }

    /// Makes packets between two nodes take so long, each way.
    fn slow(&self, one: NodeNo, other: NodeNo, delay: Duration) {
        let spec = LinkSpec { delay_min: delay, delay_max: delay, ..LinkSpec::default() };
        link::set(self.machine(one), self.machine(other), spec);
        link::set(self.machine(other), self.machine(one), spec);
    }

    /// Whether data moves, and the number of partitions that n4 holds.
    async fn share_of_n4(&self) -> (bool, u64) {
        let change = json(&self.send(NodeNo(1), Request::get("/v1/cluster/change")).await);
        let rows = change["nodes"].as_array().expect("nodes").clone();
        let row = rows.iter().find(|row| row["name"] == "n4");
        let held = row.and_then(|row| row["held"].as_u64());
        (change["open"] == true, held.unwrap_or(0))
    }

    async fn until_share(&self, is_right: fn((bool, u64)) -> bool) {
        for _ in 0..60 {
            time::sleep(Duration::from_secs(1)).await;
            if is_right(self.share_of_n4().await) {
                return;
            }
        }
        panic!("after a minute: {:?}", self.share_of_n4().await);
    }

    fn machine(&self, node: NodeNo) -> MachineId {
        self.nodes[node.index()]
    }
}

fn post(path: &str, body: &Value) -> Request {
    Request { body: body.to_string().into(), ..Request::new(hyper::Method::POST, path) }
}

fn json(response: &Response) -> Value {
    serde_json::from_slice(&response.body).expect("answers are JSON")
}

#[test]
fn a_strict_write_waits_for_a_slow_home_replica_and_a_sloppy_one_does_not() {
    story(4, 0, |cluster| async move {
        let (home, _) = cluster.places().await;
        // The ack takes 800 ms: longer than until a fallback is asked, shorter than the deadline.
        cluster.slow(home[0], home[1], Duration::from_millis(400));
        let put = |sloppy: bool| {
            Request::put(format!("{KEY}?w=all&timeout_ms=3000&sloppy={sloppy}"), "1")
        };
        let began = time::now();
        let strict = cluster.send(home[0], put(false)).await;
        let took = time::now().since(began);
        assert_eq!(strict.status, 200, "{}", json(&strict));
        let acks = &json(&strict)["acks"];
        assert_eq!((&acks["received"], &acks["hinted"]), (&3.into(), &0.into()));
        assert!(took >= Duration::from_millis(800), "{took:?}");

        let began = time::now();
        let sloppy = cluster.send(home[0], put(true)).await;
        let took = time::now().since(began);
        let acks = &json(&sloppy)["acks"];
        assert_eq!((&acks["received"], &acks["hinted"]), (&3.into(), &1.into()));
        assert!(took < Duration::from_millis(500), "{took:?}");
    });
}

#[test]
fn what_is_there_is_deleted_and_replaced_without_a_context() {
    story(4, 1, |cluster| async move {
        let (home, fallbacks) = cluster.places().await;
        let star = || Some("*".to_owned());
        for node in [home[0], home[2], fallbacks[0], PROXY] {
            let put = |value: &'static str| Request::put(KEY, value);
            assert_eq!(cluster.send(node, put("1")).await.status, 200);
            let two = json(&cluster.send(node, put("2")).await);
            assert_eq!(two["siblings"], 2, "it adds a sibling, and replaces the old delete: {two}");
            let note = two["note"].as_str().unwrap_or_default();
            assert!(note.contains("siblings"), "{two}");
            let one = json(&cluster.send(node, put("3").with_context(star())).await);
            assert_eq!((&one["siblings"], one.get("note")), (&1.into(), None));
            let got = cluster.send(home[1], Request::get(KEY)).await;
            assert_eq!((got.status, &got.body[..]), (200, &b"3"[..]), "through {node}");

            assert_eq!(cluster.send(node, Request::delete(KEY)).await.status, 200);
            let got = cluster.send(home[1], Request::get(KEY)).await;
            assert_eq!(got.status, 404, "it was deleted through {node}");
        }
    });
}

#[test]
fn batches_and_last_write_buckets_replace_what_is_there_too() {
    story(4, 1, |cluster| async move {
        for bucket in ["users", LAST_WRITE] {
            let key = format!(r#""bucket":"{bucket}","key":"eve""#);
            let batch = async |op: String| {
                let mut request = Request::new(hyper::Method::POST, "/v1/batch");
                request.body = format!(r#"{{"ops":[{op}]}}"#).into();
                json(&cluster.send(PROXY, request).await)["results"][0].clone()
            };
            let get = || Request::get(format!("/v1/kv/{bucket}/eve"));
            for value in 1..3 {
                let put = format!(r#"{{"put":{{{key},"value":{value}}}}}"#);
                assert_eq!(batch(put).await["status"], 200);
            }
            let put = format!(r#"{{"put":{{{key},"value":3,"context":"*"}}}}"#);
            assert_eq!(batch(put).await["siblings"], 1);
            assert_eq!(&cluster.send(NodeNo(1), get()).await.body[..], b"3");
            assert_eq!(batch(format!(r#"{{"delete":{{{key}}}}}"#)).await["status"], 200);
            assert_eq!(cluster.send(NodeNo(1), get()).await.status, 404);
        }
    });
}

#[test]
fn nothing_is_written_when_too_few_say_what_is_there() {
    story(3, 0, |cluster| async move {
        assert_eq!(
            cluster.send(NodeNo(1), Request::put(format!("{KEY}?w=all"), "1")).await.status,
            200
        );
        machine::kill_process(cluster.machine(NodeNo(2)));
        machine::kill_process(cluster.machine(NodeNo(3)));
        let refused = cluster.send(NodeNo(1), Request::delete(format!("{KEY}?w=one"))).await;
        let body = json(&refused);
        assert_eq!((refused.status, &body["outcome"]), (503, &"nothing-written".into()), "{body}");
        let got = cluster.send(NodeNo(1), Request::get(format!("{KEY}?r=one&sloppy=true"))).await;
        assert_eq!((got.status, &got.body[..]), (200, &b"1"[..]));
    });
}

#[test]
fn a_proxy_finds_the_writes_of_a_coordinator_that_was_killed() {
    story(3, 1, |cluster| async move {
        for (one, other) in [(1, 2), (2, 3), (3, 1)] {
            cluster.slow(NodeNo(one), NodeNo(other), Duration::from_millis(5));
        }
        let (home, _) = cluster.places().await;
        let target = |value: usize| kv_target("users", &format!("{{ada}}{value}"), &[]);
        // One each 100 µs, so that some are at every stage when the node dies.
        let mut answers = Vec::new();
        for value in 0..400 {
            let put = Request::put(target(value), value.to_string());
            answers.push(cluster.begin(PROXY_OF_THREE, put));
            if value == 200 {
                machine::kill_process(cluster.machine(home[0]));
            }
            time::sleep(Duration::from_micros(100)).await;
        }
        let mut failed = 0;
        for (value, answer) in answers.into_iter().enumerate() {
            let answer = answer.await.expect("the proxy answers");
            let shown = cluster.send(home[1], Request::get(target(value))).await.status;
            if answer.status == 200 {
                assert_eq!(shown, 200, "{value} was acked");
                continue;
            }
            // It was on its way to the node that died, and no other node has heard of it.
            assert_eq!(shown, 404, "{value} was written: {}", json(&answer));
            let detail = json(&answer)["detail"].to_string();
            assert!(detail.contains("read the key"), "{detail}");
            failed += 1;
        }
        assert!(failed < 20, "{failed} of 400 writes failed");
    });
}

#[test]
fn a_node_that_is_cut_off_stops_within_a_second_of_its_last_request() {
    story(3, 0, |cluster| async move {
        let stopped = async || {
            while !machine::exited(cluster.machine(NodeNo(1))) {
                time::sleep(Duration::from_millis(10)).await;
            }
        };
        // They hold their connections, and neither hear nor say anything.
        machine::pause(cluster.machine(NodeNo(2)));
        machine::pause(cluster.machine(NodeNo(3)));
        let put = Request::put(format!("{KEY}?w=all&timeout_ms=4000"), "1");
        let waiting = cluster.begin(NodeNo(1), put);
        time::sleep(Duration::from_millis(500)).await;
        machine::ask_to_stop(cluster.machine(NodeNo(1)));
        let answer = waiting.await.expect("the request ends before the node");
        assert!(matches!(answer.status, 503 | 504), "{}", json(&answer));

        let answered = time::now();
        stopped().await;
        let took = time::now().since(answered);
        assert!(took <= Duration::from_secs(1), "{took:?}");
    });
}

#[test]
fn a_new_node_joins_by_itself_once_and_stays_out_after_it_left() {
    story(3, 0, |cluster| async move {
        cluster.send(NodeNo(1), Request::put(KEY, "1")).await;
        let new = NodeNo(4);
        let config = Config { autojoin_s: 5, zone: "new".to_owned(), ..spare(new) };
        start_new(config);
        cluster.until_share(|(is_open, held)| !is_open && held > 8).await;
        assert_eq!(cluster.send(new, Request::get(KEY)).await.status, 200);

        cluster.change_ring(serde_json::json!({ "leave": ["n4"], "fewer_zones": true })).await;
        cluster.until_share(|(is_open, held)| !is_open && held == 0).await;
        time::sleep(Duration::from_secs(20)).await;
        assert_eq!(cluster.share_of_n4().await, (false, 0), "an operator took it out");
    });
}

#[test]
fn a_join_moves_hardly_more_bytes_than_the_new_node_holds() {
    const VALUE_BYTES: usize = 4_000;
    story(3, 0, |cluster| async move {
        let value = format!("\"{}\"", "x".repeat(VALUE_BYTES));
        for key in 0..1_000 {
            let put = Request::put(format!("/v1/kv/users/k{key}"), value.clone());
            assert_eq!(cluster.send(NodeNo(1), put).await.status, 200);
        }
        start_new(spare(NodeNo(4)));
        time::sleep(Duration::from_secs(5)).await;
        cluster.change_ring(serde_json::json!({ "join": ["n4"] })).await;
        let mut received = 0;
        loop {
            let change = json(&cluster.send(NodeNo(1), Request::get("/v1/cluster/change")).await);
            let nodes = change["nodes"].as_array().expect("a list").clone();
            let new = nodes.iter().find(|node| node["name"] == "n4").expect("it joins");
            received = received.max(new["received_bytes"].as_u64().unwrap_or(0));
            if change["open"] == false {
                let held = new["data_bytes"].as_u64().expect("a number");
                assert!(received >= held * 9 / 10, "{received} bytes for {held}");
                assert!(received <= held * 11 / 10, "{received} bytes for {held}");
                return;
            }
            time::sleep(Duration::from_millis(5)).await;
        }
    });
}
