//! What a node answers before it serves: that it is alive, and what it waits for.

use std::sync::{Arc, OnceLock};

use axum::Router;
use axum::http::HeaderValue;
use axum::http::header::CONNECTION;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde_json::{Value, json};

use super::dispatch::Dispatcher;
use super::ops;
use super::problem::Problem;
use crate::service::gossip::starting::{Progress, SilentSeed};

/// The [`Dispatcher`] that new connections get. It changes once, when the node begins to serve.
#[derive(Clone)]
pub struct CurrentDispatcher {
    starting: Dispatcher,
    serving: Arc<OnceLock<Dispatcher>>,
}

impl CurrentDispatcher {
    /// The dispatcher of a starting node. Answers `/health/live`, and all else with 503 and the
    /// reason.
    pub fn starting(progress: Arc<Progress>) -> Self {
        let refuse = move || {
            let progress = progress.clone();
            async move { refusal(&progress) }
        };
        let starting = Router::new().route("/health/live", get(ops::live)).fallback(refuse);
        Self { starting: starting.into(), serving: Arc::default() }
    }

    /// Gives `dispatcher` to new connections from now on.
    pub fn serve(&self, dispatcher: Dispatcher) {
        let is_first = self.serving.set(dispatcher).is_ok();
        assert!(is_first, "a node begins to serve once");
    }

    /// The dispatcher for a new connection.
    pub(super) fn get(&self) -> Dispatcher {
        self.serving.get().unwrap_or(&self.starting).clone()
    }
}

impl From<Router> for CurrentDispatcher {
    /// Serves `router` from the start.
    fn from(router: Router) -> Self {
        let dispatcher = Dispatcher::from(router);
        Self { serving: Arc::new(OnceLock::from(dispatcher.clone())), starting: dispatcher }
    }
}

/// Refuses a request, and closes the connection: a new one may find the node serving.
fn refusal(progress: &Progress) -> Response {
    let waiting_for = progress.waiting_for();
    let seed = |seed: &SilentSeed| json!({"seed": seed.address, "why": seed.reason});
    let seeds: Vec<Value> = waiting_for.seeds.iter().map(seed).collect();
    let problem = Problem::not_ready(&progress.text())
        .with("waits_for", waiting_for.founders.clone())
        .with("silent_seeds", seeds);
    let mut response = problem.into_response();
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    response
}
