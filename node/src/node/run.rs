//! Runs a node until it is asked to stop.
//!
//! ```text
//! SIGTERM ──> says "not ready", and still serves ──> ends keep-alive connections ──> stops
//!                  timeouts.linger_ms, or a second SIGTERM
//! ```
//!
//! Load balancers learn late that a node stops. The requests that they send meanwhile would fail if
//! it stopped at once.

use std::time::Duration;

use super::{MustStop, Node};
use crate::runtime::time;

impl Node {
    /// Serves until `shutdown` completes, lingers, then [stops](Self::stop). `shutdown_now` ends
    /// the lingering, and is polled only from then on. All acked writes are durable afterwards,
    /// under either sync policy.
    ///
    /// # Errors
    /// [`MustStop`], if that made the node stop earlier.
    pub async fn run_until(
        self,
        shutdown: impl Future<Output = ()>,
        shutdown_now: impl Future<Output = ()>,
    ) -> Result<(), MustStop> {
        let asked = async {
            shutdown.await;
            self.app.set_ready(false);
            self.app.ring.note_stopping();
            self.linger(shutdown_now).await;
            self.http.dismiss_clients(self.drain).await;
        };
        let ended = tokio::select! {
            biased;
            () = asked => Ok(()),
            why = self.must_stop() => Err(why),
        };
        self.stop().await;
        ended
    }

    /// Still serves, until `timeouts.linger_ms` have passed or `shutdown_now` completes.
    async fn linger(&self, shutdown_now: impl Future<Output = ()>) {
        let config = &self.app.config;
        let linger_ms = config.timeouts.linger_ms;
        if linger_ms == 0 {
            return;
        }
        tracing::info!(node = %config.node, linger_ms, "asked to stop, and serves a little longer");
        tokio::select! {
            biased;
            () = shutdown_now => {}
            () = time::sleep(Duration::from_millis(linger_ms)) => {}
        }
    }
}
