//! Generates load and measures it.
//!
//! A [running](Running) load is measured in phases, each with its own [`Measured`]. A request
//! counts for the phase in which its answer arrives. Before the first phase nothing is counted.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use hdrhistogram::Histogram;
use rand::RngExt as _;

use super::super::credentials::Credentials;
use super::super::token::now_s;
use super::{BenchArgs, BenchError};
use crate::client::{Client, ClientError, Request, Response, kv_target};
use crate::http::kv::ALL;
use crate::runtime::time::{self, Instant};
use crate::runtime::{rng, task};

const BUCKET: &str = "bench";
/// Bytes of the name of a key.
pub(super) const KEY_BYTES: u32 = 12;
const REQUEST_DEADLINE: Duration = Duration::from_secs(10);
/// Highest latency that is recorded: a minute, in microseconds.
const LATENCY_MAX_US: u64 = 60_000_000;
/// Phase in which nothing is counted.
const UNMEASURED: usize = usize::MAX;

/// Results of one phase.
#[derive(Clone)]
pub(super) struct Measured {
    /// Length of the phase in seconds.
    pub(super) seconds: f64,
    /// Latencies of answered GETs, in microseconds.
    pub(super) gets: Histogram<u64>,
    /// Latencies of answered PUTs, in microseconds.
    pub(super) puts: Histogram<u64>,
    /// Number of failed requests, by kind.
    pub(super) errors: BTreeMap<String, u64>,
}

impl Measured {
    pub(super) fn new() -> Self {
        let empty = || {
            Histogram::new_with_bounds(1, LATENCY_MAX_US, 3)
                .expect("1 to 60,000,000 in three digits is a range that the histogram takes")
        };
        Self { seconds: 0.0, gets: empty(), puts: empty(), errors: BTreeMap::new() }
    }

    fn add(&mut self, other: &Self) {
        self.gets.add(&other.gets).expect("histograms of equal bounds");
        self.puts.add(&other.puts).expect("histograms of equal bounds");
        for (kind, count) in &other.errors {
            *self.errors.entry(kind.clone()).or_default() += count;
        }
    }

    /// Latencies of all answered requests, in microseconds.
    pub(super) fn answered(&self) -> Histogram<u64> {
        let mut both = self.gets.clone();
        both.add(&self.puts).expect("histograms of equal bounds");
        both
    }

    /// Number of failed requests.
    pub(super) fn failed(&self) -> u64 {
        self.errors.values().sum()
    }

    /// Answered requests per second.
    pub(super) fn per_second(&self) -> f64 {
        (self.gets.len() + self.puts.len()) as f64 / self.seconds
    }
}

/// Load on one target.
pub(super) struct Load {
    addresses: Vec<SocketAddr>,
    connections: u32,
    reads: f64,
    keys: u32,
    preload: bool,
    warmup: Duration,
    duration: Duration,
    /// Time between two requests of one connection. None: no pause.
    interval: Option<Duration>,
    get_parameters: Option<String>,
    put_parameters: Option<String>,
    sloppy: Option<String>,
    /// Reads send the context of the last write.
    after: bool,
    value: Bytes,
    credentials: Credentials,
}

impl Load {
    pub(super) fn new(
        args: &BenchArgs,
        (addresses, credentials): (Vec<SocketAddr>, Credentials),
        quorums: bool,
        preload: bool,
    ) -> Self {
        let interval =
            args.rate.map(|rate| Duration::from_secs_f64(f64::from(args.connections) / rate));
        let sloppy = if quorums { args.sloppy } else { None };
        Self {
            addresses,
            connections: args.connections,
            reads: args.reads,
            keys: args.keys,
            preload,
            warmup: args.warmup,
            duration: args.duration,
            interval,
            get_parameters: args.r.clone().filter(|_| quorums),
            put_parameters: args.w.clone().filter(|_| quorums),
            sloppy: sloppy.map(|sloppy| sloppy.to_string()),
            after: args.after,
            value: json_value(args.value as usize),
            credentials,
        }
    }

    /// Writes all keys, warms up, and measures one phase.
    pub(super) async fn run(self) -> Result<Measured, BenchError> {
        let warmup = self.warmup;
        let duration = self.duration;
        let mut running = self.start(1).await?;
        time::sleep(warmup).await;
        running.enter(0);
        time::sleep(duration).await;
        running.stop().await.pop().ok_or_else(|| BenchError::Preload("nothing was measured".into()))
    }

    /// Writes all keys and starts the load. The caller enters each of the `phases`.
    pub(super) async fn start(self, phases: usize) -> Result<Running, BenchError> {
        let load = Arc::new(self);
        let phase = Arc::new(AtomicUsize::new(UNMEASURED));
        let stop = Arc::new(AtomicBool::new(false));
        let ready = Arc::new(tokio::sync::Semaphore::new(0));
        let (failed, mut failures) = tokio::sync::mpsc::channel(1);
        let workers = (0..load.connections)
            .map(|at| {
                let worker = Worker::new(load.clone(), at);
                let ready = ready.clone();
                let failed = failed.clone();
                let all = vec![Measured::new(); phases];
                task::spawn(worker.run(ready, failed, phase.clone(), stop.clone(), all))
            })
            .collect();
        // Each worker adds a permit after it has written its keys, or failed.
        let prepared = ready.acquire_many(load.connections).await;
        drop(prepared);
        if let Ok(reason) = failures.try_recv() {
            stop.store(true, Ordering::Relaxed);
            return Err(BenchError::Preload(reason));
        }
        Ok(Running { workers, phase, stop, entered: None, seconds: vec![0.0; phases] })
    }
}

/// A load that runs.
pub(super) struct Running {
    workers: Vec<task::JoinHandle<Vec<Measured>>>,
    phase: Arc<AtomicUsize>,
    stop: Arc<AtomicBool>,
    /// Current phase, and when it began.
    entered: Option<(usize, Instant)>,
    seconds: Vec<f64>,
}

impl Running {
    /// Starts a phase, and ends the one before.
    pub(super) fn enter(&mut self, phase: usize) {
        self.leave();
        self.phase.store(phase, Ordering::Relaxed);
        self.entered = Some((phase, time::now()));
    }

    fn leave(&mut self) {
        if let Some((phase, since)) = self.entered.take() {
            self.seconds[phase] += time::now().since(since).as_secs_f64();
        }
    }

    /// Stops the load and returns the results of all phases.
    pub(super) async fn stop(mut self) -> Vec<Measured> {
        self.stop.store(true, Ordering::Relaxed);
        self.leave();
        let mut all = vec![Measured::new(); self.seconds.len()];
        for worker in self.workers {
            // A task fails only if the process ends.
            for (sum, own) in all.iter_mut().zip(worker.await.unwrap_or_default()) {
                sum.add(&own);
            }
        }
        for (measured, seconds) in all.iter_mut().zip(self.seconds) {
            measured.seconds = seconds;
        }
        all
    }
}

/// One connection and its keys.
struct Worker {
    load: Arc<Load>,
    at: u32,
    client: Client,
    credentials: Credentials,
    rng: rng::Rng,
    /// Contexts of the keys that this worker writes: at, at + connections, ….
    contexts: Vec<Option<String>>,
}

impl Worker {
    fn new(load: Arc<Load>, at: u32) -> Self {
        let address = load.addresses[at as usize % load.addresses.len()];
        let own = load.keys.saturating_sub(at).div_ceil(load.connections).max(1);
        let contexts = vec![None; own as usize];
        let credentials = load.credentials.clone();
        let client = credentials.client(address);
        Self { load, at, client, credentials, rng: rng::fork("bench"), contexts }
    }

    /// Sends a request. A measurement may take longer than one access token is valid.
    async fn send(&mut self, request: Request) -> Result<Response, ClientError> {
        if let Some(renewed) = self.credentials.renew(now_s()) {
            self.client.set_authorization(renewed);
        }
        self.client.send(request, time::now() + REQUEST_DEADLINE).await
    }

    async fn run(
        mut self,
        ready: Arc<tokio::sync::Semaphore>,
        failed: tokio::sync::mpsc::Sender<String>,
        phase: Arc<AtomicUsize>,
        stop: Arc<AtomicBool>,
        mut phases: Vec<Measured>,
    ) -> Vec<Measured> {
        if let Err(reason) = self.prepare().await {
            // The channel is full if another worker has reported an error before.
            let _full = failed.try_send(reason);
            ready.add_permits(1);
            return phases;
        }
        ready.add_permits(1);
        // A random start spreads the requests of all connections over the interval.
        let mut due =
            time::now() + self.load.interval.unwrap_or_default().mul_f64(self.rng.random());
        while !stop.load(Ordering::Relaxed) {
            let Some(interval) = self.load.interval else {
                self.step(time::now(), &phase, &mut phases).await;
                continue;
            };
            // If the request before took too long, this one has waited since it was due, and that
            // time counts. A late timer does not count: it is no fault of the nodes.
            let is_late = time::now() >= due;
            time::sleep_until(due).await;
            let since = if is_late { due } else { time::now() };
            self.step(since, &phase, &mut phases).await;
            due += interval;
        }
        phases
    }

    /// Writes the keys of this worker. In later rounds the keys exist, and it reads their contexts.
    async fn prepare(&mut self) -> Result<(), String> {
        for own in 0..self.contexts.len() {
            let request = if self.load.preload {
                // An earlier run may have left values of the same keys.
                self.contexts[own] = Some(ALL.to_owned());
                self.put(own)
            } else {
                Request::get(self.target(self.key(own), &[]))
            };
            match self.send(request).await {
                Ok(answer) if answer.status == 200 || answer.status == 300 => {
                    self.contexts[own] = answer.context;
                }
                Ok(answer) => return Err(kind_of(&answer)),
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(())
    }

    async fn step(&mut self, since: Instant, phase: &AtomicUsize, phases: &mut [Measured]) {
        let reads = self.rng.random_bool(self.load.reads);
        let own = self.rng.random_range(0..self.contexts.len());
        let request = if reads { self.get(own) } else { self.put(own) };
        let answer = self.send(request).await;
        let measured = phases.get_mut(phase.load(Ordering::Relaxed));
        let us = u64::try_from(time::now().since(since).as_micros()).unwrap_or(LATENCY_MAX_US);
        match answer {
            Ok(answer) if answer.status == 200 || answer.status == 300 => {
                if !reads {
                    self.contexts[own] = answer.context;
                }
                if let Some(measured) = measured {
                    let histogram = if reads { &mut measured.gets } else { &mut measured.puts };
                    histogram.saturating_record(us.max(1));
                }
            }
            Ok(answer) => count(measured, kind_of(&answer)),
            Err(error) => {
                let kind = match &error {
                    ClientError::Invalid { .. } => "request invalid",
                    ClientError::Connect { .. } => "connect failed",
                    ClientError::Broken { .. } => "connection broke",
                    ClientError::Deadline { .. } => "no answer in 10 s",
                    ClientError::TooLarge { .. } => "answer too large",
                };
                count(measured, kind.to_owned());
                // Without a pause, a dead target would get requests in a tight loop.
                time::sleep(Duration::from_millis(10)).await;
            }
        }
    }

    fn key(&self, own: usize) -> u32 {
        (self.at + own as u32 * self.load.connections) % self.load.keys
    }

    fn target(&self, key: u32, parameters: &[(&str, &Option<String>)]) -> String {
        let sloppy = [("sloppy", &self.load.sloppy)];
        let all = parameters.iter().chain(&sloppy);
        let given = all.filter_map(|(name, value)| Some((*name, value.as_deref()?)));
        kv_target(BUCKET, &format!("key-{key:08}"), &given.collect::<Vec<_>>())
    }

    /// Reads any key, or its own one with the context that it has of it.
    fn get(&mut self, own: usize) -> Request {
        let (key, after) = match self.load.after {
            true => (self.key(own), &self.contexts[own]),
            false => (self.rng.random_range(0..self.load.keys), &None),
        };
        let parameters = [("r", &self.load.get_parameters), ("after", after)];
        Request::get(self.target(key, &parameters))
    }

    fn put(&self, own: usize) -> Request {
        let target = self.target(self.key(own), &[("w", &self.load.put_parameters)]);
        Request::put(target, self.load.value.clone()).with_context(self.contexts[own].clone())
    }
}

fn count(measured: Option<&mut Measured>, kind: String) {
    if let Some(measured) = measured {
        *measured.errors.entry(kind).or_default() += 1;
    }
}

/// Returns status and problem type of a failed request.
fn kind_of(answer: &Response) -> String {
    let problem: Option<serde_json::Value> = serde_json::from_slice(&answer.body).ok();
    let kind = problem.as_ref().and_then(|p| p["type"].as_str()).unwrap_or_default();
    format!("{} {kind}", answer.status)
}

/// Returns a JSON string of exactly `bytes` bytes. Its random letters do not compress well.
fn json_value(bytes: usize) -> Bytes {
    let mut rng = rng::fork("bench value");
    let mut text = String::with_capacity(bytes);
    text.push('"');
    while text.len() < bytes - 1 {
        text.push(char::from(rng.random_range(b'a'..=b'z')));
    }
    text.push('"');
    text.into()
}
