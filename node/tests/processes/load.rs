//! Clients that write continuously, and a check that no acked write is lost.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use hyper::http::HeaderValue;
use starling::client::{Client, Request};
use starling::runtime::{task, time};
use starling::tls::Trust;

use super::soon;
use super::wait::until;

const WRITERS: usize = 8;

/// The pause after a write while the test waits for something other than acks, such as a ring
/// change. Writes are still under way most of the time, and other tests get the processor too.
pub(super) const PAUSE: Duration = Duration::from_millis(30);

/// What clients show to nodes, and which nodes they trust.
#[derive(Clone, Default)]
pub(super) struct Credentials {
    /// `None`: they show no access token.
    pub(super) authorization: Option<HeaderValue>,
    /// `None`: connections are not encrypted.
    pub(super) trust: Option<Trust>,
}

impl Credentials {
    pub(super) fn client(&self, address: SocketAddr) -> Client {
        let Self { authorization, trust } = self.clone();
        Client::new(address).with_authorization(authorization).with_tls(trust)
    }
}

/// Writers that each overwrite a few keys and remember the last acked values.
pub(super) struct Load {
    stop: Arc<AtomicBool>,
    acks: Arc<AtomicUsize>,
    /// Up to so many acks, the writers make no pauses.
    hurry_until: Arc<AtomicUsize>,
    writers: Vec<task::JoinHandle<Written>>,
}

#[derive(Default)]
pub(super) struct Written {
    pub(super) acked: BTreeMap<String, u64>,
    /// Failed writes. They may have been stored.
    pub(super) unknown: BTreeMap<String, u64>,
    pub(super) errors: Vec<String>,
}

impl Load {
    /// Starts clients that need no credentials.
    pub(super) fn start(addresses: &[SocketAddr]) -> Self {
        Self::start_with(&Credentials::default(), addresses)
    }

    pub(super) fn start_with(credentials: &Credentials, addresses: &[SocketAddr]) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acks = Arc::new(AtomicUsize::new(0));
        let hurry_until = Arc::new(AtomicUsize::new(0));
        let writers = (0..WRITERS)
            .map(|writer| {
                let address = addresses[writer % addresses.len()];
                let client = credentials.client(address);
                task::spawn(write(writer, client, stop.clone(), acks.clone(), hurry_until.clone()))
            })
            .collect();
        Self { stop, acks, hurry_until, writers }
    }

    pub(super) async fn reach(&self, acks: usize) {
        // The next step of the test, such as a kill, still meets the full load.
        self.hurry_until.store(acks + 200, Ordering::Relaxed);
        until(&format!("{acks} writes are acked"), async || {
            let reached = self.acks.load(Ordering::Relaxed);
            if reached >= acks {
                return Ok(());
            }
            let failed = self.writers.iter().filter(|writer| writer.is_finished()).count();
            Err(format!("{reached} are, and {failed} of {WRITERS} writers have failed"))
        })
        .await;
    }

    pub(super) async fn end(self) -> Written {
        self.stop.store(true, Ordering::Relaxed);
        let mut all = Written::default();
        for writer in self.writers {
            let one = writer.await.unwrap();
            all.acked.extend(one.acked);
            all.unknown.extend(one.unknown);
            all.errors.extend(one.errors);
        }
        all
    }
}

async fn write(
    writer: usize,
    mut client: Client,
    stop: Arc<AtomicBool>,
    acks: Arc<AtomicUsize>,
    hurry_until: Arc<AtomicUsize>,
) -> Written {
    let mut written = Written::default();
    let mut contexts: BTreeMap<String, String> = BTreeMap::new();
    for value in 1.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("/v1/kv/load/{writer}-{}", value % 5);
        let request = Request::put(key.clone(), value.to_string());
        let request = request.with_context(contexts.get(&key).cloned());
        match client.send(request, soon()).await {
            Ok(answer) if answer.status == 200 => {
                contexts.extend(answer.context.map(|context| (key.clone(), context)));
                written.acked.insert(key, value);
                if acks.fetch_add(1, Ordering::Relaxed) >= hurry_until.load(Ordering::Relaxed) {
                    time::sleep(PAUSE).await;
                }
            }
            other => {
                written.unknown.insert(key, value);
                written.errors.push(format!("{other:?}"));
                break;
            }
        }
    }
    written
}

/// Reads all acked keys from each node, and checks that the last acked writes are there.
pub(super) async fn check(written: &Written, addresses: &[SocketAddr]) {
    check_with(&Credentials::default(), written, addresses).await;
}

pub(super) async fn check_with(
    credentials: &Credentials,
    written: &Written,
    addresses: &[SocketAddr],
) {
    assert!(!written.acked.is_empty());
    for &address in addresses {
        let mut client = credentials.client(address);
        for (key, value) in &written.acked {
            let answer = client.send(Request::get(key.clone()), soon()).await.unwrap();
            let body = String::from_utf8_lossy(&answer.body).into_owned();
            let shows = |value: u64| match answer.status {
                200 => body == value.to_string(),
                _ => body.contains(&format!("\"value\":{value},")),
            };
            let unknown = written.unknown.get(key).copied();
            let superseded = unknown.is_some_and(shows);
            assert!(shows(*value) || superseded, "{key}: acked {value}, read {body}");
        }
    }
}
