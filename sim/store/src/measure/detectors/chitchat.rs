//! Runs chitchat in the simulation: scuttlebutt gossip with a phi accrual detector.
//!
//! chitchat exposes no protocol machine, only a server: a tokio task over a `Transport`. So each
//! member has a tokio runtime with a paused clock. This adapter moves the clock to the simulated
//! time, passes datagrams in, and runs the task until it waits again.
//!
//! This has three consequences:
//! - chitchat does not expose the bytes of its messages. A `MessageStore` keeps the messages, and
//!   a datagram holds only the number of one. Its size is the one that chitchat's in-process
//!   transport reports. If a datagram arrives twice, chitchat sees it once.
//! - chitchat draws random numbers from the operating system and iterates hash sets. **Only its
//!   rows do not follow from the seed**: they vary a little from run to run.
//! - Each member keeps 1,000 samples of each other member. 1,000 members would need 8 GB, so this
//!   size is not run.
//!
//! chitchat also reports members as dead before it first finds them alive. So a member counts as
//! down only after it was up.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use chitchat::transport::{ChannelTransport, RecvOutcome, SendOutcome, Socket, Transport};
use chitchat::{
    ChitchatConfig, ChitchatEnvelope, ChitchatHandle, ChitchatId, FailureDetectorConfig,
    ProtocolVersion, spawn_chitchat,
};
use rand_chacha::ChaCha8Rng;
use starling::runtime::time::Instant;
use starling_harness::internal::lock;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::{Belief, Detector, Factory, MemberIndex, Outbox, StartInfo, address_of, index_of};

const INTERVAL: Duration = Duration::from_secs(1);

/// Resolution of the timers of tokio, which round up.
const TIMER_GRAIN: Duration = Duration::from_millis(1);

/// Number of turns that the server task gets in a step. It needs fewer to handle a message and
/// a timer, and to wait again.
const YIELDS: usize = 4;

/// Starts chitchat servers.
#[derive(Debug, Default)]
pub struct ChitchatFactory {
    messages: Arc<Mutex<MessageStore>>,
}

impl Factory for ChitchatFactory {
    fn name(&self) -> &'static str {
        "chitchat"
    }

    fn settings(&self) -> String {
        "chitchat 0.13.0, FailureDetectorConfig::default(): gossip every 1 s with 3, phi 8 on an \
         exponential, 1,000 samples, first guess 5 s; protocol V1; randomness not from the seed; \
         down counts only after up"
            .to_owned()
    }

    fn limit(&self) -> Option<(usize, &'static str)> {
        Some((200, "its windows would take 8 GB"))
    }

    fn slowness(&self) -> u64 {
        8
    }

    fn start(&self, info: StartInfo) -> Box<dyn Detector> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .expect("a runtime without sockets and threads needs nothing of the system");
        let own = address_of(info.index);
        let config = ChitchatConfig {
            chitchat_id: ChitchatId::new(info.index.to_string(), info.starts, own),
            cluster_id: "laboratory".to_owned(),
            gossip_interval: INTERVAL,
            listen_addr: own,
            seed_nodes: info.seeds.iter().map(|seed| address_of(*seed).to_string()).collect(),
            failure_detector_config: FailureDetectorConfig::default(),
            marked_for_deletion_grace_period: Duration::from_secs(3_600),
            catchup_callback: None,
            extra_liveness_predicate: None,
            protocol_version: ProtocolVersion::V1,
        };
        let (sender, inbound) = unbounded_channel();
        let sent = Arc::new(Mutex::new(Vec::new()));
        let transport =
            SimTransport { inbound: Mutex::new(Some(inbound)), sent: Arc::clone(&sent) };
        let handle = runtime
            .block_on(spawn_chitchat(config, Vec::new(), &transport))
            .expect("the transport opens, and no name needs to be looked up");
        Box::new(ChitchatDetector {
            runtime,
            handle,
            inbound: sender,
            sent,
            messages: Arc::clone(&self.messages),
            now: info.now,
            // The first tick of a tokio interval is due at once.
            next_tick: info.now + TIMER_GRAIN,
            up: vec![false; info.members],
        })
    }
}

/// Messages in flight, by number. Lost ones stay until they are the oldest.
#[derive(Debug, Default)]
struct MessageStore {
    last: u64,
    messages: BTreeMap<u64, ChitchatEnvelope>,
}

impl MessageStore {
    /// More than are ever in flight, even if the longest pause delays them.
    const MESSAGES_MAX: usize = 50_000;

    fn put(&mut self, message: ChitchatEnvelope) -> Vec<u8> {
        self.last += 1;
        self.messages.insert(self.last, message);
        if self.messages.len() > Self::MESSAGES_MAX {
            self.messages.pop_first();
        }
        self.last.to_le_bytes().to_vec()
    }

    fn take(&mut self, number: &[u8]) -> Option<ChitchatEnvelope> {
        let number = u64::from_le_bytes(number.try_into().ok()?);
        self.messages.remove(&number)
    }
}

type Sent = Arc<Mutex<Vec<(SocketAddr, ChitchatEnvelope, usize)>>>;

/// Connects the server to the simulated network.
struct SimTransport {
    inbound: Mutex<Option<UnboundedReceiver<RecvOutcome>>>,
    sent: Sent,
}

#[async_trait]
impl Transport for SimTransport {
    async fn open(&self, listen_addr: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let inbound = lock(&self.inbound).take();
        let inbound = inbound.ok_or_else(|| anyhow::anyhow!("there is one socket"))?;
        let channel = ChannelTransport::default();
        let channel_out = channel.open(channel_out_address()).await?;
        let channel_in = channel.open(listen_addr).await?;
        Ok(Box::new(SimSocket {
            listen_addr,
            inbound,
            sent: Arc::clone(&self.sent),
            channel_in,
            channel_out,
        }))
    }
}

fn channel_out_address() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 1).into()
}

struct SimSocket {
    listen_addr: SocketAddr,
    inbound: UnboundedReceiver<RecvOutcome>,
    sent: Sent,
    /// chitchat's in-process transport. A message passes through it only to learn its encoded size.
    channel_in: Box<dyn Socket>,
    /// The other end of `channel_in`.
    channel_out: Box<dyn Socket>,
}

#[async_trait]
impl Socket for SimSocket {
    fn local_addr(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.listen_addr)
    }

    async fn send(
        &mut self,
        to: SocketAddr,
        message: ChitchatEnvelope,
    ) -> anyhow::Result<SendOutcome> {
        let outcome = self.channel_in.send(channel_out_address(), message).await?;
        let received = self.channel_out.recv().await?;
        let mut sent = lock(&self.sent);
        sent.push((to, received.envelope, outcome.num_bytes_sent));
        Ok(outcome)
    }

    async fn recv(&mut self) -> anyhow::Result<RecvOutcome> {
        self.inbound.recv().await.ok_or_else(|| anyhow::anyhow!("the simulation has ended"))
    }
}

struct ChitchatDetector {
    runtime: tokio::runtime::Runtime,
    handle: ChitchatHandle,
    inbound: UnboundedSender<RecvOutcome>,
    sent: Sent,
    messages: Arc<Mutex<MessageStore>>,
    /// The simulated time that the runtime's clock shows.
    now: Instant,
    next_tick: Instant,
    up: Vec<bool>,
}

impl ChitchatDetector {
    /// Moves the clock to `now`, and runs the server until it waits.
    fn run(&mut self, now: Instant, out: &mut Outbox) {
        let passed = now.since(self.now);
        self.now = now;
        self.runtime.block_on(async {
            if !passed.is_zero() {
                tokio::time::advance(passed).await;
            }
            for _ in 0..YIELDS {
                tokio::task::yield_now().await;
            }
        });
        let sent = std::mem::take(&mut *lock(&self.sent));
        let mut messages = lock(&self.messages);
        for (to, message, bytes) in sent {
            out.send_as(index_of(to), messages.put(message), bytes);
        }
    }

    fn report_beliefs(&mut self, out: &mut Outbox) {
        let mut up = vec![false; self.up.len()];
        let chitchat = self.handle.chitchat();
        let guard = self.runtime.block_on(chitchat.lock());
        for id in guard.live_nodes() {
            up[index_of(id.gossip_advertise_addr)] = true;
        }
        for (index, up) in up.into_iter().enumerate() {
            let was = std::mem::replace(&mut self.up[index], up);
            if was != up {
                out.believe(index, if up { Belief::Up } else { Belief::Down });
            }
        }
    }
}

impl Detector for ChitchatDetector {
    fn next_tick(&self) -> Instant {
        self.next_tick
    }

    fn tick(&mut self, now: Instant, _rng: &mut ChaCha8Rng, out: &mut Outbox) {
        self.run(now, out);
        // chitchat updates its beliefs only at the end of a gossip round.
        self.report_beliefs(out);
        while self.next_tick <= now {
            self.next_tick += INTERVAL;
        }
    }

    fn receive(
        &mut self,
        now: Instant,
        from: MemberIndex,
        content: &[u8],
        _rng: &mut ChaCha8Rng,
        out: &mut Outbox,
    ) {
        let found = lock(&self.messages).take(content);
        let Some(envelope) = found else { return };
        let from_addr = address_of(from);
        let outcome = RecvOutcome { from_addr, envelope, num_bytes_received: content.len() };
        self.inbound.send(outcome).expect("the server holds the other end");
        self.run(now, out);
    }
}
