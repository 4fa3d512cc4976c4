//! Clients that are not ready for the end of a transition.
//!
//! While a running cluster changes over to a secret, its nodes take requests without encryption and
//! without access tokens. Later they refuse them. So the operator has to know if such requests
//! still come, and from where.
//!
//! Requests for `/v1/cluster…` do not count. They come from commands, which encrypt once they have
//! credentials.

use std::net::IpAddr;
use std::sync::Mutex;

use axum::http::request::Parts;
use starling_api::cluster as api;

use super::App;
use super::access::{Needs, token_of};
use super::connections::Connection;
use crate::config::Config;
use crate::runtime::sync::lock;
use crate::runtime::time::{self, Instant};

/// Begins the paths that commands use.
const OF_COMMANDS: &str = "/v1/cluster";

/// Remembers the last request that will be refused after the transition.
pub(super) struct Transition {
    began: Instant,
    /// True if clients will have to encrypt.
    needs_encryption: bool,
    /// True if clients will need access tokens.
    needs_access_tokens: bool,
    last: Mutex<Option<(Instant, IpAddr)>>,
}

impl Transition {
    /// `None`: the node is in no transition.
    pub(super) fn of(config: &Config) -> Option<Self> {
        config.security.transition.then(|| Self {
            began: time::now(),
            needs_encryption: config.encrypts_clients(),
            needs_access_tokens: config.will_need_access_tokens(),
            last: Mutex::default(),
        })
    }

    /// Counts a request if it will be refused after the transition.
    pub(super) fn note(&self, app: &App, connection: &Connection, needs: Needs, request: &Parts) {
        let is_plain = self.needs_encryption && !connection.is_encrypted();
        let has_no_token = || {
            let needs_token = self.needs_access_tokens && needs != Needs::Nothing;
            needs_token && token_of(app, connection, &request.headers).is_err()
        };
        let is_of_command = request.uri.path().starts_with(OF_COMMANDS);
        if is_of_command || !(is_plain || has_no_token()) {
            return;
        }
        app.metrics.http_transition_unready.increment();
        let mut last = lock(&self.last);
        *last = Some((time::now(), connection.client));
    }

    /// What `GET /v1/cluster` says of it.
    pub(super) fn status(&self, app: &App) -> api::Transition {
        let last = *lock(&self.last);
        let since = last.map_or(self.began, |(at, _)| at);
        api::Transition {
            unready_requests: app.metrics.http_transition_unready.get(),
            last_client: last.map(|(_, client)| client.to_string()),
            quiet_ms: time::now().since(since).as_millis() as u64,
        }
    }
}
