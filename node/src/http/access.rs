//! Checks who sent a request, and what that client may do.
//!
//! ```text
//! dispatch ──> Caller::identify: the token, and the right that the route needs
//!                  │
//!                  └──> kv, list, batch ──> Caller::may: each key that the request names
//! ```
//!
//! Both checks come before the node reads the request's body. Only the keys of a batch are in the
//! body, so each of its operations is checked when it begins. The answer to a refused request does
//! not depend on whether there is such a key.
//!
//! A client can keep a request open, with `wait=` or with a slow body. Its token is then checked
//! again, since it may have expired, been revoked, or lost its secret meanwhile.

use std::sync::Arc;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::AUTHORIZATION;

use super::App;
use super::connections::Connection;
use super::problem::Problem;
use crate::domain::access::rights::{Right, Rights};
use crate::domain::access::token::{AccessToken, Refused};
use crate::domain::key::Key;
use crate::runtime::sync::lock;
use crate::runtime::time;

/// Longest time between two checks of a waiting request's token. The wall clock may jump.
const RECHECK_EVERY: Duration = Duration::from_secs(60);

/// What a client needs to use a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Needs {
    /// Nothing.
    Nothing,
    /// The right to read or write the keys that the request names. The handler checks each key,
    /// with [`Caller::may`].
    Keys,
    /// [`Right::Metrics`].
    Metrics,
    /// [`Right::Admin`].
    Admin,
}

impl Needs {
    /// Words for the OpenAPI description.
    pub(super) fn about(self) -> &'static str {
        match self {
            Self::Nothing => "needs no access token",
            Self::Keys => "needs the right to read or write each key that it names",
            Self::Metrics => "needs the right metrics or admin",
            Self::Admin => "needs the right admin",
        }
    }
}

/// The client that sent a request.
#[derive(Debug)]
pub(super) enum Caller {
    /// The node needs no access tokens: each client may do everything.
    Trusted,
    /// It uses a route that needs nothing.
    Unknown,
    /// It has an access token.
    Holder(Arc<AccessToken>),
}

impl Caller {
    /// Finds out who sent a request with these `headers` on `connection`, to a route that `needs`
    /// this.
    ///
    /// # Errors
    /// 401: no token, or one that is not accepted. 403: the token lacks the right.
    pub(super) fn identify(
        app: &App,
        connection: &Connection,
        needs: Needs,
        headers: &HeaderMap,
    ) -> Result<Self, Problem> {
        if !app.needs_access_tokens {
            return Ok(Self::Trusted);
        }
        if needs == Needs::Nothing {
            return Ok(Self::Unknown);
        }
        let token = token_of(app, connection, headers)?;
        let rights = &token.rights;
        let missing = match needs {
            // It may use no key at all, so the body of a batch need not be read.
            Needs::Keys if rights.read.is_empty() && rights.write.is_empty() => Some(Right::Read),
            Needs::Metrics if !rights.cover(Right::Metrics, "", "") => Some(Right::Metrics),
            Needs::Admin if !rights.cover(Right::Admin, "", "") => Some(Right::Admin),
            Needs::Nothing | Needs::Keys | Needs::Metrics | Needs::Admin => None,
        };
        match missing {
            Some(right) => Err(Problem::no_right(&token.name, right, None)),
            None => Ok(Self::Holder(token)),
        }
    }

    /// Checks that the client has `right` for `key`, and for all keys of its bucket whose names
    /// begin with that name.
    ///
    /// # Errors
    /// 403.
    pub(super) fn may(&self, right: Right, key: &Key) -> Result<(), Problem> {
        match self {
            Self::Trusted => Ok(()),
            Self::Holder(token) if token.rights.cover(right, key.bucket(), key.name()) => Ok(()),
            Self::Holder(token) => Err(Problem::no_right(&token.name, right, Some(key))),
            Self::Unknown => Err(Problem::no_access_token()),
        }
    }

    /// Returns the client's rights, if they let it read any key.
    ///
    /// # Errors
    /// 403.
    pub(super) fn reading_rights(&self) -> Result<Rights, Problem> {
        match self {
            Self::Trusted => Ok(Rights::all()),
            Self::Holder(token) if !token.rights.read.is_empty() => Ok(token.rights.clone()),
            Self::Holder(token) => Err(Problem::no_right(&token.name, Right::Read, None)),
            Self::Unknown => Err(Problem::no_access_token()),
        }
    }

    /// Checks that the client may read all keys of `bucket`.
    ///
    /// # Errors
    /// 403.
    pub(super) fn may_read_all(&self, bucket: &str) -> Result<(), Problem> {
        match self {
            Self::Trusted => Ok(()),
            Self::Holder(token) if token.rights.cover(Right::Read, bucket, "") => Ok(()),
            Self::Holder(token) => {
                let all = format!("all of {bucket}");
                Err(Problem::no_right(&token.name, Right::Read, Some(&all)))
            }
            Self::Unknown => Err(Problem::no_access_token()),
        }
    }
}

/// Runs `read` for as long as the token of the request on `connection` is valid.
///
/// # Errors
/// 401, as soon as it is not. The result of `read` is then dropped.
pub(super) async fn while_valid<T>(
    app: &App,
    connection: &Connection,
    read: impl Future<Output = T>,
) -> Result<T, Problem> {
    let mut read = std::pin::pin!(read);
    let mut secrets = app.secrets.clone();
    while let Some(valid_for) = recheck(app, connection)? {
        tokio::select! {
            biased;
            result = &mut read => return recheck(app, connection).map(|_| result),
            () = secrets.changed() => {}
            () = time::sleep(valid_for.min(RECHECK_EVERY)) => {}
        }
    }
    Ok(read.await)
}

/// Checks the token of the request on `connection` again. Returns the time until it expires, or
/// `None` if the node needs no tokens.
///
/// # Errors
/// 401.
pub(super) fn recheck(app: &App, connection: &Connection) -> Result<Option<Duration>, Problem> {
    if !app.needs_access_tokens {
        return Ok(None);
    }
    let secrets = app.secrets.get().ok_or_else(|| Problem::bad_access_token(&Refused::Invalid))?;
    let now_s = time::wall_clock_ms() / 1000;
    // A connection has one request at a time, so its last token is that of this request.
    let last = lock(&connection.access_token);
    let token = last.verify_again(&secrets, now_s).map_err(|refused| {
        app.metrics.http_access_refused.increment();
        Problem::bad_access_token(&refused)
    })?;
    Ok(Some(Duration::from_secs(token.expires_at_s - now_s)))
}

/// Returns the access token in `headers`.
pub(super) fn token_of(
    app: &App,
    connection: &Connection,
    headers: &HeaderMap,
) -> Result<Arc<AccessToken>, Problem> {
    let header = headers.get(AUTHORIZATION).ok_or_else(Problem::no_access_token)?;
    let (scheme, text) = header.to_str().unwrap_or_default().split_once(' ').unwrap_or_default();
    if !scheme.eq_ignore_ascii_case("bearer") {
        return Err(Problem::no_access_token());
    }
    // A node that needs access tokens does not start without a secret.
    let secrets = app.secrets.get().ok_or_else(|| Problem::bad_access_token(&Refused::Invalid))?;
    let now_s = time::wall_clock_ms() / 1000;
    let mut last = lock(&connection.access_token);
    last.verify(text.trim(), &secrets, now_s).map_err(|refused| Problem::bad_access_token(&refused))
}
