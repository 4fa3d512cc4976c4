//! Samples the gauges of the flight recorder.

use std::sync::Arc;

use super::Node;
use crate::http::debug::{Process, SAMPLE_EVERY};
use crate::runtime::{task, time};

impl Node {
    /// Begins to take samples for `GET /debug/gauges`, until the node is gone. `memory_bytes`
    /// returns the resident memory of the process.
    pub fn record_gauges(&self, memory_bytes: fn() -> u64) {
        let app = Arc::downgrade(&self.app);
        let connections = self.http.connection_counter();
        task::spawn(async move {
            while let Some(app) = app.upgrade() {
                let connections = connections() as u64;
                app.gauges.sample(&app, Process { connections, memory_bytes: memory_bytes() });
                drop(app);
                time::sleep(SAMPLE_EVERY).await;
            }
        });
    }
}
