//! The faults that hit single messages: those of requests, and those of connections with a step.
//!
//! One that holds a step up ends as soon as its purpose is met. Its length in the plan is a limit.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use starling_world::net::{TcpStream, middlebox};
use starling_world::{machine, system, time};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::oneshot;

use super::Faults;
use crate::plan::FaultKind;
use crate::plan::rows::Fault;
use crate::plan::step::{OF_MESSAGES, OF_REQUESTS};
use crate::report::steps::Medium;
use crate::run::host;
use crate::run::steps::{Repeatable, Seen};
use crate::sync::lock;

/// The pause between two looks at what a fault waits for.
const LOOK: Duration = Duration::from_millis(10);
/// A late message comes so long after its client has given up: after a retry, or a rollback.
const LATE_BY: Duration = Duration::from_secs(5);
/// The network of the machines that send copies.
const COPIERS: u8 = 4;

/// What the faults make of a step.
#[derive(Default)]
pub(super) struct Fate {
    pub(super) is_lost: bool,
    /// A call on a disk waits until this closes.
    pub(super) gate: Option<oneshot::Receiver<()>>,
    /// That call fails.
    pub(super) fails: bool,
    /// The task that makes that call gets this signal.
    pub(super) signal: Option<i32>,
    /// A fault has begun at the step.
    pub(super) has_fault: bool,
}

/// The step that an active fault has hit.
pub(super) struct Hit {
    seen: Seen,
    at_ns: u64,
    _gate: oneshot::Sender<()>,
}

/// What clients and the fault `overtaking` know of each other.
#[derive(Default)]
pub(crate) struct Overtaking {
    /// A step has begun to wait for another client.
    pub(crate) is_wanted: bool,
    /// The latest beginning of some work that has finished.
    latest_ns: u64,
}

impl Overtaking {
    /// Notes that a client has finished the work that it began at `from_ns`.
    pub(crate) fn note_finished(&mut self, from_ns: u64) {
        self.latest_ns = self.latest_ns.max(from_ns);
    }
}

impl Faults {
    /// True if this module injects the fault at `place`.
    pub(super) fn hits_messages(&self, place: usize) -> bool {
        let step = self.entry(place).step();
        self.common(place).map(FaultKind::kind).is_some_and(|kind| {
            OF_REQUESTS.contains(&kind)
                || step.is_some_and(|step| step.fails || OF_MESSAGES.contains(&kind))
                || kind == Fault::Signal && step.is_some_and(|step| step.task.is_some())
        })
    }

    /// True if the fault at `place`, which names no step, is meant for one like `seen`.
    pub(super) fn is_waiting_for(&self, place: usize, seen: &Seen) -> bool {
        let step = &seen.step;
        let server = if step.response { Some(step.machine) } else { step.to };
        let is_unused = || !lock(&self.state).hit_steps.contains_key(&place);
        match self.common(place).filter(|_| step.after_writes == 0) {
            Some(&FaultKind::HttpError { node, status }) => {
                seen.medium.is_http()
                    && server == Some(node.into())
                    && step.response == (status == 504)
            }
            Some(&FaultKind::DuplicateRequest { node, at_once }) => {
                seen.is_repeatable()
                    && server == Some(node.into())
                    && step.response != at_once
                    && is_unused()
            }
            Some(&FaultKind::Overtaking { node, skipped }) => {
                let is_own = step.machine == node.into() && seen.medium != Medium::Datagram;
                if !is_own || !seen.is_major() || !self.is_active(place) {
                    return false;
                }
                let mut state = lock(&self.state);
                let passed = state.passed_steps.entry(place).or_default();
                *passed += 1;
                *passed == u64::from(skipped) + 1
            }
            Some(_) | None => false,
        }
    }

    /// Lets the active fault at `place` hit `seen`.
    pub(super) fn hit(&self, place: usize, seen: &Seen, fate: &mut Fate) {
        let Some(kind) = self.common(place) else { return };
        let (gate, wait) = oneshot::channel();
        let cuts = self.entry(place).step().is_some_and(|step| step.cuts);
        match (kind, seen.direction) {
            (FaultKind::ConnectionReset { .. }, Some(direction)) if cuts => {
                direction.reset_sender()
            }
            // It must take effect first, so the reset comes when the fault ends.
            (FaultKind::ConnectionReset { .. }, _) if seen.step.after_writes > 0 => {}
            (FaultKind::ConnectionReset { .. }, Some(direction)) => direction.reset(),
            (FaultKind::IdleDrop { .. }, Some(direction)) => direction.drop_in_silence(),
            (FaultKind::HttpError { status, .. }, Some(direction)) => {
                let response = lock(&self.cluster.steps).error_response(seen, *status);
                direction.respond(&response);
            }
            (FaultKind::LossyDatagrams { .. }, _) => fate.is_lost = seen.medium == Medium::Datagram,
            (FaultKind::FailingWrites { .. }, _) => fate.fails = true,
            (FaultKind::Signal { number, .. }, _) => fate.signal = Some(number.cast_signed()),
            (_, Some(direction)) => direction.stall(place),
            (_, None) => fate.gate = Some(wait),
        }
        lock(&self.cluster.overtaking).is_wanted |= kind.kind() == Fault::Overtaking;
        let hit = Hit { seen: seen.clone(), at_ns: starling_world::now(), _gate: gate };
        lock(&self.state).hit_steps.insert(place, hit);
    }

    /// Returns when the fault at `place` has done what it is for.
    pub(super) async fn play_on_message(&self, place: usize, kind: Fault) {
        const INSTANT: [Fault; 5] = [
            Fault::ConnectionReset,
            Fault::LossyDatagrams,
            Fault::HttpError,
            Fault::FailingWrites,
            Fault::Signal,
        ];
        if INSTANT.contains(&kind) {
            return std::future::pending().await;
        }
        let (seen, at_ns) = loop {
            if let Some(hit) = lock(&self.state).hit_steps.get(&place) {
                break (hit.seen.clone(), hit.at_ns);
            }
            time::sleep(LOOK).await;
        };
        if kind == Fault::DuplicateRequest {
            self.duplicate(place, &seen).await;
        } else if kind == Fault::Overtaking {
            while lock(&self.cluster.overtaking).latest_ns < at_ns {
                time::sleep(LOOK).await;
            }
            system::count("step_overtaken");
        } else {
            while seen.direction.is_some_and(|direction| direction.connection().is_open()) {
                time::sleep(LOOK).await;
            }
            if kind == Fault::StalledConnection {
                time::sleep(LATE_BY).await;
            }
        }
    }

    /// Lets the step go on that the fault at `place` has held up.
    pub(super) fn release_message(&self, place: usize, kind: Fault) {
        middlebox::remove(place);
        let hit = lock(&self.state).hit_steps.remove(&place);
        let Some(Hit { seen, .. }) = hit else { return self.skip(place) };
        let Some(direction) = seen.direction else { return };
        if kind == Fault::ConnectionReset && seen.step.after_writes > 0 {
            direction.reset();
        } else if kind == Fault::IdleDrop && seen.medium == Medium::Http {
            // A stand-in for a web service may have one thread and no timeout.
            direction.time_out_at_dependency();
        }
    }

    /// Sends the request around `seen` again, from a new machine. Returns when the copy has its
    /// response. If the request itself is held up, both go on together.
    async fn duplicate(&self, place: usize, seen: &Seen) {
        let Some(request) = seen.repeatable.clone() else { return self.skip(place) };
        let is_together = seen.is_repeatable() && !seen.step.response;
        let address =
            self.cluster.servers.address(host(COPIERS, (place % usize::from(u16::MAX)) as u32 + 1));
        let (done, is_done) = oneshot::channel();
        machine::start(
            machine::add(&format!("copy.{place}.observer"), address),
            move || async move {
                let mut stream = TcpStream::connect(request.address).await?;
                system::count("request_duplicated");
                if is_together {
                    middlebox::remove(place);
                }
                exchange(&mut stream, request).await?;
                done.send(()).ok();
                // A server may cancel its work if the client leaves before the response has ended.
                let mut rest = [0; 1 << 10];
                while let Ok(Ok(1..)) = time::timeout(10 * LOOK, stream.read(&mut rest)).await {}
                io::Result::Ok(())
            },
        );
        // An error says that the server has refused the copy.
        is_done.await.ok();
    }
}

/// Sends what the client of `request` writes, until the final response begins.
async fn exchange(stream: &mut TcpStream, request: Arc<Repeatable>) -> io::Result<()> {
    let (mut sent, mut response) = (0, [0; 1 << 10]);
    loop {
        let more = lock(&request.bytes)[sent..].to_vec();
        stream.write_all(&more).await?;
        sent += more.len();
        if let Ok(len) = time::timeout(LOOK, stream.read(&mut response)).await
            && !response[..len?].starts_with(b"HTTP/1.1 100")
        {
            return Ok(());
        }
    }
}
