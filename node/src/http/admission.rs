//! Limits the requests for keys that are under way at the same time. Further ones are refused at
//! once: a client can try another node, and this one keeps its memory.
//!
//! A request that waits for a write is not under way: it costs a connection and little memory, but
//! no work. Such requests have a limit of their own, half of all connections. So however many
//! clients wait, others can connect, and their requests are not refused for it.
//!
//! One write may wake all of them at once. So a request that waits is admitted once, and its reads
//! then queue for [`WAITING_READS_MAX`] places of their own. None of them is refused.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::Semaphore;

use super::App;
use super::problem::Problem;
use crate::runtime::mutant;

/// The reads of waiting requests that run at once. Peers take many more.
pub(super) const WAITING_READS_MAX: usize = 256;

impl App {
    /// Counts a request as under way until the result is dropped. Handlers call it when the body
    /// has arrived.
    ///
    /// # Errors
    /// 503: `limits.requests_in_flight` are under way.
    pub(super) fn begin_request(&self) -> Result<RequestUnderWay<'_>, Problem> {
        let before = self.in_flight.fetch_add(1, Ordering::Relaxed);
        let request = RequestUnderWay { in_flight: &self.in_flight };
        if before < self.config.limits.requests_in_flight || mutant("requests-have-no-limit") {
            Ok(request)
        } else {
            Err(self.overloaded())
        }
    }

    /// Counts a request as waiting for a write until the result is dropped.
    ///
    /// # Errors
    /// 503: half of `limits.connections` wait.
    pub(super) fn begin_waiting(&self) -> Result<Waiting<'_>, Problem> {
        let before = self.waiting.fetch_add(1, Ordering::Relaxed);
        let request = RequestUnderWay { in_flight: &self.waiting };
        if before < self.config.limits.connections.div_ceil(2) {
            Ok(Waiting { _counted: request, reads: &self.waiting_reads })
        } else {
            Err(self.overloaded())
        }
    }

    /// Returns a 503 that refuses a request, and counts it.
    pub(super) fn overloaded(&self) -> Problem {
        self.metrics.http_overloaded.increment();
        Problem::overloaded(Duration::from_secs(1))
    }

    pub(crate) fn work_in_flight(&self) -> [(&'static str, usize); 4] {
        [
            ("requests of clients", self.in_flight()),
            ("waiting requests", self.waiting.load(Ordering::Relaxed)),
            (
                "reads of waiting requests",
                WAITING_READS_MAX - self.waiting_reads.available_permits(),
            ),
            ("queues of contenders", self.contenders.keys()),
        ]
    }

    /// Number of requests for keys that are under way.
    pub fn in_flight(&self) -> usize {
        self.in_flight.load(Ordering::Relaxed)
    }

    /// Number of requests that wait for a write. For tests.
    pub fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }
}

/// A request that counts as waiting until this is dropped.
pub(super) struct Waiting<'a> {
    _counted: RequestUnderWay<'a>,
    reads: &'a Semaphore,
}

impl Waiting<'_> {
    /// Runs `read` when its turn has come. Its deadline must be set already: the reads before it
    /// then end by that time too.
    pub(super) async fn in_turn<T>(&self, read: impl Future<Output = T>) -> T {
        // The semaphore is never closed.
        let _place = self.reads.acquire().await;
        read.await
    }
}

/// A request that counts as under way, or as waiting, until this is dropped.
pub(super) struct RequestUnderWay<'a> {
    in_flight: &'a AtomicUsize,
}

impl Drop for RequestUnderWay<'_> {
    fn drop(&mut self) {
        self.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}
