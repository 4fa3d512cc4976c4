//! Whether the node works and serves, for operators and orchestrators.

use std::sync::Arc;

use axum::extract::State;

use super::App;
use super::problem::Problem;

/// Returns true for paths that are answered even when the node is full.
pub(super) fn is_always_answered(path: &str) -> bool {
    path.starts_with("/health/") || path == "/metrics" || path.starts_with("/debug/")
}

/// `GET /health/live`: 200 while the process works.
pub async fn live() -> &'static str {
    "live\n"
}

/// `GET /health/ready`: 200 while the node serves.
///
/// # Errors
/// 503 with the reason: it starts or stops, cannot tell its cluster, hears no storage node, its
/// data is unverified, or its log takes no writes.
pub async fn ready(State(app): State<Arc<App>>) -> Result<&'static str, Problem> {
    if !app.is_ready() {
        return Err(Problem::not_ready("it is starting or stopping"));
    }
    if let Some(doubt) = app.gossip.doubt() {
        return Err(Problem::not_ready(&doubt.text()));
    }
    let view = app.coordinator.cluster().view();
    let serves = |node| Some(node) == view.me() || app.gossip.live(view.name(node)).is_some();
    if !view.ring().record().holders().into_iter().any(serves) {
        return Err(Problem::not_ready("it holds no data, and hears no node that does"));
    }
    if !app.anti_entropy.is_ready() {
        let (unverified, partitions) = app.anti_entropy.progress();
        return Err(Problem::not_ready(&format!(
            "it compares what it holds with the other replicas first, {unverified} of {partitions} \
             partitions are to be done: its data folder is new, restored or damaged"
        )));
    }
    match app.replica.engine().stats().stalled {
        None => Ok("ready\n"),
        Some(reason) => {
            Err(Problem::not_ready(&format!("its log takes no writes and is retried: {reason}")))
        }
    }
}
