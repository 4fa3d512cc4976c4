//! Attacks on encrypted connections: by strangers without the secret of the cluster, by a member
//! that lies about its name, and by a network that reads and changes what passes.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling::client::{Client, ClientError, Request, bearer};
use starling::config::{Access, Config, Encryption, Log, LogFormat, LogLevel};
use starling::domain::access::rights::Rights;
use starling::domain::access::secret::{Secret, Secrets};
use starling::domain::causality::NodeId;
use starling::rpc::identity::LocalInfo;
use starling::rpc::{Options, PeerState, Peers};
use starling::runtime::net::TcpStream;
use starling::runtime::{rng, task, time};
use starling::tls::{self, Stream, Tls, Trust};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::watch;

use super::access::{secrets, token};
use super::alone::{resident_mb, run_alone};
use super::cluster::{Cluster, REQUEST_MS, json, run, text};
use super::founded::set_secret;
use super::wait::until;
use super::wire::{Flip, RECORD_HEAD_BYTES, To, Wire};

/// Part of the names of the cluster and of all members. No stranger may see it.
const NAME: &[u8] = b"hush";

/// A value that only clients with an access token may see.
const MARKER: &str = "\"whisper-whisper-whisper\"";

const KEY: &str = "/v1/kv/vault/a";

/// Encrypts everything, and gives the cluster and its members names that are easy to find.
fn hushed(config: &mut Config) {
    set_secret(config, "secret");
    config.security.access = Access::Required;
    config.security.tls = Encryption::Required;
    config.cluster = "hush-cluster".to_owned();
    config.node = format!("hush-{}", config.node);
    for member in &mut config.members {
        member.name = format!("hush-{}", member.name);
    }
}

/// A client with all rights, of the node at `address`. That may be a proxy.
fn client(cluster: &Cluster, address: SocketAddr) -> Client {
    let secrets = secrets(cluster);
    let token = token(1, Rights::all()).sign(&secrets.signing).unwrap();
    let trust = Trust::in_cluster(&secrets).unwrap();
    Client::new(address).with_authorization(Some(bearer(&token).unwrap())).with_tls(Some(trust))
}

/// Sends a request to the first node, on a new connection.
async fn ask(cluster: &Cluster, request: Request) -> (u16, String) {
    let deadline = time::now() + Duration::from_millis(REQUEST_MS);
    let mut client = client(cluster, cluster.addresses[0]);
    let answer = client.send(request, deadline).await.unwrap();
    (answer.status, text(&answer).to_owned())
}

/// Address of the first node for other nodes.
fn node_port(cluster: &Cluster) -> SocketAddr {
    cluster.nodes[0].app().config.rpc.parse().unwrap()
}

fn has(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// Encrypts as a node does that has these secrets.
fn tls(secrets: &Secrets, member: &str) -> Tls {
    // Without a sender the secrets never change.
    let (_, secrets) = watch::channel(Arc::new(secrets.clone()));
    let options = tls::Options { member: member.to_owned(), ..tls::Options::default() };
    Tls::new(secrets, options).unwrap()
}

/// What a stranger learns after its part of the handshake: the node's certificate, what comes on
/// the connection, and how it ends.
async fn overhear(mut stream: Stream) -> (Vec<u8>, String) {
    let mut learned = stream.certificate().unwrap().to_vec();
    // The node may have closed the connection already.
    let _sent = stream.write_all(b"hello?").await;
    let _sent = stream.flush().await;
    let read = time::timeout(Duration::from_secs(60), stream.read_to_end(&mut learned)).await;
    let end = read.expect("the node kept the connection open");
    (learned, end.map_or_else(|error| error.to_string(), |_| "closed".to_owned()))
}

#[test]
fn callers_without_a_certificate_of_the_cluster_learn_nothing() {
    run(async {
        let cluster = Cluster::start(1, hushed).await;
        let secrets = secrets(&cluster);
        let socket = async || TcpStream::connect(node_port(&cluster)).await.unwrap();

        // This stranger has the authority's certificate, which is not secret.
        let nameless = Trust::in_cluster(&secrets).unwrap().connect(socket().await).await.unwrap();
        let (learned, end) = overhear(nameless).await;
        assert!(!has(&learned, NAME), "{}", String::from_utf8_lossy(&learned));
        assert_eq!(end, "received fatal alert: CertificateRequired");

        // This one shows a certificate that another secret has signed.
        let foreign = Secret::random(&mut rng::fork("foreign"));
        let foreign = Secrets { other: Some(secrets.signing.clone()), ..Secrets::new(foreign) };
        let foreign = tls(&foreign, "hush-n1").connect(socket().await, None).await.unwrap();
        let (learned, end) = overhear(foreign).await;
        assert!(!has(&learned, NAME), "{}", String::from_utf8_lossy(&learned));
        assert!(end.starts_with("received fatal alert: "), "{end}");

        assert_eq!(ask(&cluster, Request::put(KEY, "1")).await.0, 200);
        cluster.stop().await;
    });
}

/// Calls the first node as the member `name`, with the certificate of `certified`. Returns the
/// state of the connection, and why it failed.
async fn call_as(cluster: &Cluster, name: &str, certified: &str) -> (PeerState, Option<String>) {
    let config = &cluster.nodes[0].app().config;
    // An unknown process without the cluster id would be refused for that.
    let member = cluster.nodes[0].app().gossip.member(name).unwrap();
    let local = LocalInfo::new(&config.cluster, name, NodeId(77), 1)
        .with_process(member.info.process)
        .with_policies(config.policies().digest())
        .with_tls(Some(tls(&secrets(cluster), certified)));
    let peers = Peers::start(&local, Vec::new(), Options::default());
    let peer = peers.connect(&config.node, &config.rpc);
    until("the node answers", async || match peer.status() {
        status if status.state == PeerState::Usable => Ok((status.state, None)),
        status if status.last_error.is_some() => {
            Ok((status.state, status.last_error.map(|error| error.to_string())))
        }
        status => Err(format!("{status:?}")),
    })
    .await
}

#[test]
fn member_cannot_take_the_name_of_another() {
    run(async {
        let cluster = Cluster::start(3, hushed).await;
        let (state, error) = call_as(&cluster, "hush-n2", "hush-n3").await;
        assert_ne!(state, PeerState::Usable);
        let error = error.unwrap();
        assert!(error.contains("its certificate is that of another member"), "{error}");
        // The certificate was all that was wrong.
        assert_eq!(call_as(&cluster, "hush-n3", "hush-n3").await, (PeerState::Usable, None));
        cluster.stop().await;
    });
}

/// A first message that offers TLS 1.2 only, with algorithms that are common there.
fn hello_of_tls_1_2() -> Vec<u8> {
    let extensions: &[&[u8]] = &[
        b"\x00\x0a\x00\x04\x00\x02\x00\x1d",         // groups: X25519
        b"\x00\x0b\x00\x02\x01\x00",                 // points: uncompressed
        b"\x00\x0d\x00\x06\x00\x04\x08\x07\x04\x03", // signatures: Ed25519, ECDSA
        b"\x00\x17\x00\x00",                         // extended master secret
    ];
    let extensions = extensions.concat();
    let mut hello = b"\x03\x03".to_vec();
    hello.extend([7; 32]);
    hello.extend(b"\x00\x00\x04\xc0\x2b\xc0\x2f\x01\x00");
    hello.extend((extensions.len() as u16).to_be_bytes());
    hello.extend(extensions);
    let message = [b"\x01\x00", &(hello.len() as u16).to_be_bytes()[..], &hello].concat();
    [b"\x16\x03\x01", &(message.len() as u16).to_be_bytes()[..], &message].concat()
}

#[test]
fn old_tls_is_refused() {
    run(async {
        let cluster = Cluster::start(1, hushed).await;
        for address in [cluster.addresses[0], node_port(&cluster)] {
            let answer = replay(address, &hello_of_tls_1_2()).await;
            // A fatal alert (2): the version of the protocol is not supported (70).
            assert_eq!(answer, b"\x15\x03\x03\x00\x02\x02\x46", "{address}");
        }
        assert_eq!(ask(&cluster, Request::put(KEY, "1")).await.0, 200);
        cluster.stop().await;
    });
}

/// Sends these bytes, and returns all that comes back until the connection ends.
async fn replay(address: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    // The node may close the connection before it has taken all.
    let _sent = stream.write_all(bytes).await;
    let mut answer = Vec::new();
    let read = time::timeout(Duration::from_secs(60), stream.read_to_end(&mut answer)).await;
    let _reset = read.expect("the node kept the connection open");
    answer
}

/// Every bit that a test flips: some in each record of each direction. The receiver ignores the
/// version in the head of a record, so it is left out.
fn flips_in(to: To, records: &[Vec<u8>]) -> Vec<Flip> {
    let mut flips = Vec::new();
    for (record, bytes) in records.iter().enumerate() {
        let contents = (RECORD_HEAD_BYTES..bytes.len()).step_by(23);
        for byte in [0, 3, 4].into_iter().chain(contents).chain([bytes.len() - 1]) {
            flips.push(Flip { to, record, byte, bit: flips.len() % 8 });
        }
    }
    flips
}

#[test]
fn one_flipped_bit_ends_the_connection_of_a_client() {
    run(async {
        let cluster = Cluster::start(1, hushed).await;
        let node = cluster.addresses[0];
        let put = |at: usize| Request::put(format!("{KEY}{at:04}"), format!("\"{at:08}\""));
        let soon = || time::now() + Duration::from_millis(REQUEST_MS);

        let good = Wire::start(node, None);
        let answer = client(&cluster, good.address).send(put(0), soon()).await.unwrap();
        assert_eq!(answer.status, 200);
        let seen = good.connections().remove(0);
        let flips = [flips_in(To::Node, &seen.to_node), flips_in(To::Caller, &seen.to_caller)];
        let flips = flips.concat();
        assert!(flips.len() > 60, "{}", flips.len());

        let mut attempts = Vec::new();
        for (at, flip) in flips.iter().copied().enumerate() {
            let wire = Wire::start(node, Some(flip));
            let mut client = client(&cluster, wire.address);
            let (put, soon) = (put(at + 1), soon());
            attempts.push((flip, wire, task::spawn(async move { client.send(put, soon).await })));
        }
        for (at, (flip, wire, attempt)) in attempts.into_iter().enumerate() {
            let outcome = attempt.await.unwrap();
            let seen = wire.connections().remove(0);
            assert!(seen.was_flipped, "{flip:?}");
            match outcome {
                Err(ClientError::Connect { .. } | ClientError::Broken { .. }) => {}
                other => panic!("{flip:?}: {other:?}"),
            }
            until("the connection has ended", async || match wire.connections()[0].has_ended() {
                true => Ok(()),
                false => Err(format!("{flip:?}")),
            })
            .await;
            let put = put(at + 1);
            let (status, stored) = ask(&cluster, Request::get(put.target)).await;
            // The node has the value only if the flipped bit was in its answer.
            let is_whole = flip.to == To::Caller && status == 200 && stored.as_bytes() == put.body;
            assert!(is_whole || status == 404, "{flip:?}: {status}, {stored}");
        }
        cluster.stop().await;
    });
}

/// Lets all nodes reach each other only through proxies, which are added to `wires`.
fn through_wires(config: &mut Config, wires: &Mutex<BTreeMap<String, Wire>>) {
    for member in &mut config.members {
        let mut wires = wires.lock().unwrap();
        let start = || Wire::start(member.rpc.parse().unwrap(), None);
        let wire = wires.entry(member.rpc.clone()).or_insert_with(start);
        member.rpc = wire.address.to_string();
        if member.name == config.node {
            config.advertise.rpc = member.rpc.clone();
        }
    }
}

#[test]
fn network_sees_neither_values_nor_tokens_nor_names() {
    run(async {
        let wires = Mutex::default();
        let cluster = Cluster::start(2, |config| {
            hushed(config);
            through_wires(config, &wires);
        })
        .await;
        let soon = || time::now() + Duration::from_millis(REQUEST_MS);
        let wire = Wire::start(cluster.addresses[0], None);
        let mut client = client(&cluster, wire.address);
        let put = client.send(Request::put(format!("{KEY}?w=all"), MARKER), soon()).await.unwrap();
        assert_eq!(put.status, 200, "{}", text(&put));
        let read = client.send(Request::get(format!("{KEY}?r=all")), soon()).await.unwrap();
        assert_eq!(text(&read), MARKER);

        let mut wires: Vec<Wire> = wires.into_inner().unwrap().into_values().collect();
        wires.push(wire);
        for wire in wires {
            let passed = wire.all_bytes();
            assert!(passed.len() > 1_000, "only {} bytes passed", passed.len());
            for hidden in [MARKER.as_bytes(), b"whisper", b"vault", b"Bearer", NAME] {
                assert!(!has(&passed, hidden), "{}", String::from_utf8_lossy(hidden));
            }
        }
        cluster.stop().await;
    });
}

#[test]
fn replayed_connections_do_nothing() {
    run(async {
        let wires = Mutex::default();
        let cluster = Cluster::start(2, |config| {
            hushed(config);
            through_wires(config, &wires);
        })
        .await;
        let soon = time::now() + Duration::from_millis(REQUEST_MS);
        let client_wire = Wire::start(cluster.addresses[0], None);
        let put = Request::put(format!("{KEY}?w=all"), "\"old\"");
        let answer = client(&cluster, client_wire.address).send(put, soon).await.unwrap();
        assert_eq!(answer.status, 200, "{}", text(&answer));
        let replace = Request::put(KEY, "\"new\"").with_context(Some("*".to_owned()));
        assert_eq!(ask(&cluster, replace).await.0, 200);

        let mut replayed = 0;
        let peer_wires = wires.into_inner().unwrap().into_values();
        for wire in peer_wires.chain([client_wire]) {
            for passed in wire.connections() {
                // The node waits for the rest of a handshake that was given up.
                if passed.to_node.len() < 3 {
                    continue;
                }
                let answer = replay(wire.node, &passed.to_node.concat()).await;
                assert!(!has(&answer, NAME), "{}", String::from_utf8_lossy(&answer));
                replayed += 1;
            }
        }
        assert!(replayed >= 3, "{replayed}");
        let read = ask(&cluster, Request::get(format!("{KEY}?r=all"))).await;
        assert_eq!(read, (200, "\"new\"".to_owned()));
        cluster.stop().await;
    });
}

/// Opens `count` connections to `address` that send the first byte of a handshake and wait. Then
/// replaces those that the node closes, up to 2,000 a second.
async fn flood(address: SocketAddr, count: usize, opened: watch::Sender<usize>) {
    let mut all: Vec<TcpStream> = Vec::new();
    loop {
        let open_now = if *opened.borrow() < count { count } else { 20 };
        for _ in 0..open_now {
            if all.len() == count {
                break;
            }
            let mut stream = TcpStream::connect(address).await.unwrap();
            // The node may have closed it already.
            let _sent = stream.write_all(b"\x16").await;
            all.push(stream);
            opened.send_modify(|opened| *opened += 1);
        }
        time::sleep(Duration::from_millis(10)).await;
        let is_silent = |stream: &TcpStream| {
            let read = stream.try_read(&mut [0]);
            read.is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
        };
        all.retain(is_silent);
    }
}

#[test]
fn slow_handshakes_keep_neither_clients_nor_nodes_out() {
    run_alone(async {
        let cluster = Cluster::start(3, hushed).await;
        let count = (starling::runtime::net::descriptors_max() / 5).clamp(2_000, 6_000);
        let before_mb = resident_mb();
        let mut good = client(&cluster, cluster.addresses[0]);
        let mut floods = Vec::new();
        for address in [cluster.addresses[0], node_port(&cluster)] {
            let (sender, mut opened) = watch::channel(0);
            floods.push(task::spawn(flood(address, count / 2, sender)));
            opened.wait_for(|opened| *opened >= count / 2).await.unwrap();
        }
        for at in 0..9 {
            // Before any slow handshake has timed out.
            let soon = time::now() + Duration::from_millis(REQUEST_MS);
            // Every third request needs a new connection.
            if at % 3 == 0 {
                good = client(&cluster, cluster.addresses[0]);
            }
            assert_eq!(good.send(Request::get("/metrics"), soon).await.unwrap().status, 200);
        }
        let grown_mb = resident_mb().saturating_sub(before_mb);
        assert!(grown_mb < 100, "{count} slow handshakes hold {grown_mb} MB");
        assert_eq!(call_as(&cluster, "hush-n3", "hush-n3").await, (PeerState::Usable, None));
        floods.iter().for_each(task::JoinHandle::abort);
        cluster.stop().await;
    });
}

#[test]
fn transition_counts_clients_that_are_not_ready_for_its_end() {
    run(async {
        let cluster = Cluster::start(1, |config| {
            hushed(config);
            config.security.transition = true;
        })
        .await;
        let soon = || time::now() + Duration::from_millis(REQUEST_MS);
        let status = async || {
            let answer = cluster.send(0, Request::get("/v1/cluster")).await;
            let status = json(&answer)["transition"].clone();
            (status["unready_requests"].as_u64().unwrap(), status["last_client"].clone())
        };
        assert_eq!(ask(&cluster, Request::put(KEY, "1")).await.0, 200);
        assert_eq!(status().await, (0, serde_json::Value::Null));
        // One without encryption, one without an access token.
        assert_eq!(cluster.send(0, Request::get(KEY)).await.status, 200);
        assert_eq!(status().await, (1, "127.0.0.1".into()));
        let trust = Trust::in_cluster(&secrets(&cluster)).unwrap();
        let mut no_token = Client::new(cluster.addresses[0]).with_tls(Some(trust));
        assert_eq!(no_token.send(Request::get(KEY), soon()).await.unwrap().status, 200);
        assert_eq!(status().await.0, 2);
        cluster.stop().await;
    });
}

#[test]
fn logs_show_neither_secrets_nor_values() {
    let Some(output) = run_alone(log_everything()) else { return };
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(log.contains("DEBUG") && log.contains("refused member"), "{log}");
    let told = String::from_utf8_lossy(&output.stdout);
    let hidden: Vec<&str> = told.lines().filter_map(|line| line.strip_prefix("hidden: ")).collect();
    assert_eq!(hidden.len(), 4, "{told}");
    for hidden in hidden {
        assert!(!log.contains(hidden), "the log shows {hidden}");
    }
}

/// Serves clients, members and strangers, with every log line there is. Prints what the log must
/// not show.
#[expect(clippy::print_stdout, reason = "the parent process reads it")]
async fn log_everything() {
    let log = Log { level: LogLevel::Trace, format: LogFormat::Text, slow_ms: 0 };
    starling::logging::init(&log).unwrap();
    let cluster = Cluster::start(3, hushed).await;
    let secret = secrets(&cluster).signing;
    let digits = secret.to_text().replace(starling::domain::access::secret::PREFIX, "");
    println!("\nhidden: {}", &digits[..32]);
    println!("hidden: {}", &digits[32..64]);
    println!("hidden: whisper");
    println!("hidden: {}", token(1, Rights::all()).sign(&secret).unwrap());
    assert_eq!(ask(&cluster, Request::put(KEY, MARKER)).await.0, 200);
    assert_eq!(ask(&cluster, Request::get(KEY)).await, (200, MARKER.to_owned()));
    call_as(&cluster, "hush-n2", "hush-n3").await;
    let stranger = Client::new(cluster.addresses[0]);
    let mut stranger = stranger.with_tls(Some(Trust::in_cluster(&secrets(&cluster)).unwrap()));
    let soon = time::now() + Duration::from_millis(REQUEST_MS);
    assert_eq!(stranger.send(Request::put(KEY, MARKER), soon).await.unwrap().status, 401);
    cluster.stop().await;
}
