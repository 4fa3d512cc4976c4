//! Claims about timeouts and batching. On a real machine, they would depend on its load.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use starling::client::{self, Client, ClientError};
use starling::config::{Config, Member};
use starling::domain::causality::{Actor, CausalContext, Dot, NodeId};
use starling::domain::key::Key;
use starling::domain::object::{Content, Object, Sibling};
use starling::node::Node;
use starling::rpc::identity::LocalInfo;
use starling::rpc::message::{Ping, Reply, Request, RequestHead};
use starling::rpc::{self, CallError, Caller, Handled, Handler, PeerState, Peers};
use starling::storage::{Engine, Options, SyncPolicy};
use starling_world::net::{TcpListener, TcpStream};
use starling_world::time::{self, Instant};
use starling_world::trace::Keep;
use starling_world::{machine, task};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

const HTTP: &str = "127.0.0.1:8000";

/// Runs `test` on a machine, with several seeds.
fn run<F: Future<Output = ()> + Send + 'static>(test: fn() -> F) {
    for seed in 1..=3 {
        let config = starling_world::Config {
            seed,
            wall_start_ms: 1_790_000_000_000,
            keep_trace: Keep::Nothing,
        };
        starling_world::run(config, async move {
            let here = machine::add("n1", [10, 0, 0, 1]);
            machine::start(here, test);
            time::sleep(Duration::from_secs(60)).await;
            assert!(machine::exited(here), "seed {seed}: the test got stuck");
        });
    }
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

#[track_caller]
fn assert_passed(since: Instant, expected_ms: std::ops::Range<u128>) {
    let passed = time::now().since(since);
    assert!(expected_ms.contains(&passed.as_millis()), "{passed:?}");
}

fn key(number: u64) -> Key {
    Key::new("b", &number.to_string()).unwrap()
}

fn object() -> Arc<Object> {
    let dot = Dot { actor: Actor { node: NodeId(7), epoch: 3 }, counter: 1 };
    let content = Content::Value("1".into());
    let mut object = Object::new();
    object.write(
        &CausalContext::new(),
        Sibling { dot, content, written_at_ms: 1, expires_at_ms: None },
    );
    Arc::new(object)
}

async fn open(options: Options) -> Engine {
    Engine::open(Path::new("/data"), "test", options).await.unwrap()
}

#[test]
fn concurrent_writers_share_syncs() {
    run(|| async {
        let engine = open(Options::default()).await;
        let mut writers = Vec::new();
        for writer in 0..64 {
            let engine = engine.clone();
            writers.push(task::spawn(async move {
                for n in 0..20 {
                    engine.put(&key(writer * 100 + n), &object()).unwrap().durable().await.unwrap();
                }
            }));
        }
        for writer in writers {
            writer.await.unwrap();
        }
        let stats = engine.stats();
        assert!(stats.records == 1_280 && stats.syncs * 16 <= stats.records, "{stats:?}");
    });
}

#[test]
fn interval_policy_syncs_many_writes_together() {
    run(|| async {
        let sync = SyncPolicy::Interval { lag: ms(10) };
        let engine = open(Options { sync, ..Options::default() }).await;
        for n in 0..100 {
            engine.put(&key(n), &object()).unwrap().ackable().await.unwrap();
            time::sleep(ms(1)).await;
        }
        time::sleep(ms(10)).await;
        let stats = engine.stats();
        assert!(stats.records == 100 && stats.syncs <= 25, "{stats:?}");
    });
}

#[test]
fn end_of_a_hint_costs_no_sync_of_its_own() {
    run(|| async {
        let engine = open(Options::default()).await;
        for n in 0..10 {
            engine.put_hint("n2", &key(n), object(), 1).unwrap().durable().await.unwrap();
        }
        let syncs = engine.stats().syncs;
        for n in 0..10 {
            assert!(engine.remove_hint("n2", &key(n), object().digest()).unwrap());
            time::sleep(Duration::from_micros(100)).await;
        }
        engine.put(&key(1), &object()).unwrap().durable().await.unwrap();
        assert_eq!(engine.stats().syncs, syncs + 1);
    });
}

struct Pongs;

impl Handler for Pongs {
    fn handle(&self, _: RequestHead, _: &Caller<'_>, _: Request) -> Handled {
        Handled::Now(Ok(Reply::Pong))
    }

    fn is_member(&self, _: &str) -> bool {
        true
    }
}

#[test]
fn silent_peer_fails_calls_and_is_disconnected() {
    const ADDRESS: &str = "10.0.0.2:7001";
    run(|| async {
        let other = machine::add("n2", [10, 0, 0, 2]);
        machine::start(other, async || {
            let local = LocalInfo::new("test", "n2", NodeId(2), 1);
            let server = rpc::Server::new(&local, Arc::new(Pongs), rpc::Options::default());
            server.serve(TcpListener::bind(ADDRESS).await.unwrap(), std::future::pending()).await;
        });
        let options = rpc::Options {
            ping_interval: ms(50),
            silent_after: ms(1_000),
            dead_after: ms(3_000),
            ..rpc::Options::default()
        };
        let local = LocalInfo::new("test", "n1", NodeId(1), 1);
        let peers = Peers::start(&local, vec![("n2".to_owned(), ADDRESS.to_owned())], options);
        let peer = peers.get("n2").unwrap();
        assert!(peer.wait_usable(time::now() + ms(5_000)).await);
        machine::pause(other);

        let paused = time::now();
        let head = |within| RequestHead { request_id: 1, deadline: paused + within };
        let patient = peer.call(head(ms(30_000)), &Ping);
        assert_eq!(peer.call(head(ms(30)), &Ping).await, Err(CallError::Deadline));
        assert_passed(paused, 30..60);
        time::sleep_until(paused + ms(1_100)).await;
        assert_eq!((peer.status().state, peer.is_usable()), (PeerState::Silent, false));
        let error = patient.await.unwrap_err();
        assert!(matches!(&error, CallError::Lost(why) if why.contains("nothing was heard")));
        assert_passed(paused, 2_900..3_100);
        assert_eq!(peer.status().counters.deadlines, 1);
    });
}

/// All that comes until the other side closes the connection.
async fn rest(stream: &mut TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    text
}

#[test]
fn deadline_of_a_client_closes_its_connection() {
    run(|| async {
        let listener = TcpListener::bind(HTTP).await.unwrap();
        let server = task::spawn(async move {
            for part in ["", "HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\no"] {
                let (mut stream, _) = listener.accept().await.unwrap();
                stream.read_u8().await.unwrap();
                stream.write_all(part.as_bytes()).await.unwrap();
                rest(&mut stream).await;
            }
        });
        let mut client = Client::new(HTTP.parse::<std::net::SocketAddr>().unwrap());
        let get = || client::Request::get("/");
        for _ in 0..2 {
            let began = time::now();
            let error = client.send(get(), began + ms(50)).await.unwrap_err();
            assert!(matches!(error, ClientError::Deadline { sent: true, .. }), "{error}");
            assert_passed(began, 50..51);
        }
        server.await.unwrap();
        let error = client.send(get(), Instant::from_nanos(0)).await.unwrap_err();
        assert!(matches!(error, ClientError::Deadline { sent: false, .. }), "{error}");
    });
}

/// Starts a node that gives a head and an idle connection 200 ms.
async fn start_node() -> Node {
    let rpc = "127.0.0.1:7001".to_owned();
    let mut config =
        Config::new("test", "n1", vec![Member::new("n1", rpc.clone(), HTTP.to_owned())]);
    (config.data, config.http, config.rpc) = ("/data".into(), HTTP.to_owned(), rpc);
    config.ring.partitions = 16;
    (config.timeouts.header_read_ms, config.timeouts.idle_ms) = (200, 200);
    Node::start(config).await.unwrap()
}

async fn connect_and_send(text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(HTTP).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

#[test]
fn slow_heads_and_idle_connections_are_closed() {
    run(|| async {
        let node = start_node().await;
        for sent in ["GET /health/live HTTP/1.1\r\nho", ""] {
            let began = time::now();
            assert_eq!(rest(&mut connect_and_send(sent).await).await, "");
            assert_passed(began, 200..1_300);
        }
        let whole = "GET /health/live HTTP/1.1\r\nhost: localhost\r\n\r\n";
        assert!(rest(&mut connect_and_send(whole).await).await.starts_with("HTTP/1.1 200"));
        node.stop().await;
    });
}

#[test]
fn request_timeout_begins_after_the_body() {
    run(|| async {
        let node = start_node().await;
        let part = "PUT /v1/kv/b/k?timeout_ms=1000 HTTP/1.1\r\nhost: localhost\r\n\
                    content-length: 9\r\n\r\n\"ha";
        let mut slow = connect_and_send(part).await;
        time::sleep(ms(1_100)).await;
        slow.write_all(b"lf ok\"").await.unwrap();
        let response = rest(&mut slow).await;
        assert!(response.starts_with("HTTP/1.1 200"), "{response}");
        node.stop().await;
    });
}
