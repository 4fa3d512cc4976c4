//! The load: 64 connections on one thread, each with one request at a time and keys of its own.

use std::fmt;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use tokio::task::spawn_local;

use crate::Result;
use crate::processes::Processes;
use crate::usage::Usage;

const CONNECTIONS: u32 = 64;
/// The keys of one batch.
const BATCH: usize = 50;
/// How often [`Load::choose`] tries each place, and for how long.
const PROBES: u32 = 4;
const PROBE: Duration = Duration::from_millis(600);

/// The size of each value.
pub const VALUE_BYTES: usize = 1_000;

/// A new JSON string of random letters, so that no store gains from equal values.
pub fn value() -> [u8; VALUE_BYTES] {
    let mut value = [0; VALUE_BYTES];
    fastrand::fill(&mut value);
    value.iter_mut().for_each(|byte| *byte = b'_' + *byte % 32);
    (value[0], value[VALUE_BYTES - 1]) = (b'"', b'"');
    value
}

/// The name of a key.
pub fn name(key: u32) -> String {
    format!("key-{key:08}")
}

/// A kind of request.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    /// A write that is durable on two of three processes.
    Put,
    /// A read that shows all acked writes.
    Get,
    /// A read from one process.
    GetOne,
    /// Many of those in one request.
    Batch,
}

/// One connection to a store. Any response but success is an error.
pub trait Client: Sized + 'static {
    /// Does `work` with `keys`: one, unless it is a batch.
    async fn request(&mut self, work: Work, keys: &[u32]) -> Result<()>;

    /// Takes over what an earlier connection knew of its keys.
    fn inherit(&mut self, _earlier: Self) {}
}

/// A store that has its keys, and the connections to it.
pub struct Load<C> {
    clients: Vec<C>,
    keys: u32,
    /// The store.
    pub processes: Processes,
}

/// The result of one turn.
#[derive(Clone, Copy)]
pub struct Measured {
    /// Keys a second.
    pub rate: f64,
    /// What the store's processes used for each key.
    pub store: Usage,
    /// The client's CPU time for each key. At 100 % of its one thread, the client is the limit.
    client_us: f64,
}

impl Measured {
    /// The result of `turns` of equal length together.
    pub fn mean(turns: &[Self]) -> Self {
        let rates: f64 = turns.iter().map(|turn| turn.rate).sum();
        let mean = |of: fn(&Self) -> f64| turns.iter().map(|t| of(t) * t.rate / rates).sum();
        let store = Usage {
            cpu_us: mean(|turn| turn.store.cpu_us),
            reads: mean(|turn| turn.store.reads),
            disk_bytes: mean(|turn| turn.store.disk_bytes),
            written_bytes: mean(|turn| turn.store.written_bytes),
        };
        Self { rate: rates / turns.len() as f64, store, client_us: mean(|turn| turn.client_us) }
    }
}

impl fmt::Display for Measured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rate, store, client_us } = self;
        let busy = rate * client_us / 10_000.0;
        write!(f, "{rate:.0}/s, {store}; client {client_us:.1} us, {busy:.0} % busy")
    }
}

impl<C: Client> Load<C> {
    /// Connects, and writes `keys` keys. `connect` gets all addresses, and the place of its own.
    pub async fn fill(
        processes: Processes,
        keys: u32,
        connect: impl AsyncFn(&[SocketAddr], usize) -> Result<C>,
    ) -> Result<Self> {
        let mut tasks = Vec::new();
        for at in 0..CONNECTIONS {
            let addresses = &processes.addresses;
            let mut client = connect(addresses, at as usize % addresses.len()).await?;
            tasks.push(spawn_local(async move {
                for key in (at..keys).step_by(CONNECTIONS as usize) {
                    client.request(Work::Put, &[key]).await?;
                }
                Result::Ok(client)
            }));
        }
        let mut clients = Vec::new();
        for task in tasks {
            clients.push(task.await??);
        }
        Ok(Self { clients, keys, processes })
    }

    /// Connects to all processes or to one of them, whichever does `work` fastest.
    ///
    /// A leader saves a hop, and on few cores one busy process may beat three that take turns.
    pub async fn choose(
        &mut self,
        work: Work,
        connect: impl AsyncFn(&[SocketAddr], usize) -> Result<C>,
    ) -> Result<(&mut Self, Work)> {
        let mut places = [None, Some(0), Some(1), Some(2)].map(|place| (place, 0.0));
        // The places take turns, so that a slow moment of the machine does not decide.
        for _ in 0..PROBES {
            for (place, rates) in &mut places {
                self.reconnect(*place, &connect).await?;
                *rates += self.measure(work, PROBE).await?.rate;
            }
        }
        places.sort_by(|a, b| b.1.total_cmp(&a.1));
        self.reconnect(places[0].0, &connect).await?;
        Ok((self, work))
    }

    /// Connects again: to the process at `place`, or else to all.
    async fn reconnect(
        &mut self,
        place: Option<usize>,
        connect: impl AsyncFn(&[SocketAddr], usize) -> Result<C>,
    ) -> Result<()> {
        let all = &self.processes.addresses;
        for (at, client) in self.clients.iter_mut().enumerate() {
            let new = connect(all, place.unwrap_or(at % all.len())).await?;
            let earlier = std::mem::replace(client, new);
            client.inherit(earlier);
        }
        Ok(())
    }

    /// Does `work` for `duration`.
    pub async fn measure(&mut self, work: Work, duration: Duration) -> Result<Measured> {
        let used = || [self.processes.ids(), vec![std::process::id()]].map(|ids| Usage::of(&ids));
        let before = used();
        let (began, own) = (Instant::now(), self.keys / CONNECTIONS);
        let count = if matches!(work, Work::Batch) { BATCH } else { 1 };
        let run = |(at, mut client): (u32, C)| {
            spawn_local(async move {
                let (mut done, mut keys) = (0, vec![0; count]);
                while began.elapsed() < duration {
                    keys.fill_with(|| at + CONNECTIONS * fastrand::u32(..own));
                    client.request(work, &keys).await?;
                    done += count;
                }
                Result::Ok((client, done))
            })
        };
        let tasks: Vec<_> = (0..).zip(self.clients.drain(..)).map(run).collect();
        let mut total = 0;
        for task in tasks {
            let (client, done) = task.await??;
            self.clients.push(client);
            total += done;
        }
        let (total, took, [store, client]) = (total as f64, began.elapsed(), used());
        Ok(Measured {
            rate: total / took.as_secs_f64(),
            store: store.each(before[0], total),
            client_us: client.each(before[1], total).cpu_us,
        })
    }
}
