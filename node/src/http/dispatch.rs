//! Passes each request to its handler. Before that, the request gets an id, and its headers and the
//! rights of the client are checked. Afterwards it is timed and counted.
//!
//! ```text
//! /v1/kv/…       kv, list   without the router, which would take a tenth of the processor time
//! /v1/batch      batch
//! other paths    axum's router
//! ```
//!
//! hyper moves the future of each request several times. So whatever is rare or slow anyway is
//! boxed, here and in `kv`: the future of a plain GET or PUT stays small.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, HttpBody};
use axum::http::header::{CACHE_CONTROL, CONNECTION};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method};
use axum::response::{IntoResponse, Response};
use hyper::Request;
use hyper::body::Incoming;
use tower_service::Service;

use super::access::{self, Caller};
use super::body_memory::ALWAYS_GRANTED_BYTES;
use super::buckets;
use super::connections::{Connection, Entry};
use super::export;
use super::import;
use super::policies;
use super::problem::Problem;
use super::upload::Upload;
use super::write_method;
use super::{App, REQUEST_ID, batch, changes, copies, foreign_pages, kv, list, ops, routes};
use crate::domain::catalog::BucketPolicy;
use crate::domain::key::Printable;
use crate::runtime::time;
use crate::service::base::metrics::Answers;

/// Header of reads in a bucket without siblings. It tells clients that they cannot merge there.
const CONFLICT_POLICY: HeaderName = HeaderName::from_static("conflict-policy");

/// Answers the requests of a connection.
#[derive(Clone)]
pub struct Dispatcher {
    /// Answers requests for keys. None: every request goes to the router.
    app: Option<Arc<App>>,
    router: Router,
}

impl Dispatcher {
    /// Creates the dispatcher of a node that serves. `router` answers all paths but those of keys.
    pub fn of_node(app: Arc<App>, router: Router) -> Self {
        Self { app: Some(app), router }
    }

    /// Answers one request of the connection of `entry`.
    pub(super) async fn answer(&self, request: Request<Incoming>, entry: &Entry) -> Response {
        let mut response = match &self.app {
            Some(app) => answer(app, &self.router, request, entry).await,
            None => {
                if !request.body().is_end_stream() {
                    // The handler may not read the body.
                    entry.connection.leave_unread();
                }
                route(&self.router, request.map(Body::new)).await
            }
        };
        response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }
}

impl From<Router> for Dispatcher {
    fn from(router: Router) -> Self {
        Self { app: None, router }
    }
}

async fn route(router: &Router, request: Request<Body>) -> Response {
    let answered: Result<Response, Infallible> = router.clone().call(request).await;
    match answered {
        Ok(response) => response,
        Err(never) => match never {},
    }
}

/// Answers a request of a node that serves.
async fn answer(
    app: &Arc<App>,
    router: &Router,
    request: Request<Incoming>,
    entry: &Entry,
) -> Response {
    let id = app.request_id(request.headers());
    tracing::debug!(
        request_id = id,
        method = %request.method(),
        path = %Printable(request.uri().path()),
        "request"
    );
    let connection = &entry.connection;
    let (mut parts, incoming) = request.into_parts();
    write_method::apply(&mut parts);
    let method = Answers::place_of(parts.method.as_str());
    // Every route of GET also takes HEAD: hyper leaves out the body.
    if parts.method == Method::HEAD {
        parts.method = Method::GET;
    }
    let mut upload = Upload::new(incoming, &parts.headers, connection);
    let answered = match foreign_pages::check(app, connection.is_local(), &parts) {
        Ok(()) if entry.is_extra() && !ops::is_always_answered(parts.uri.path()) => {
            Err(app.overloaded())
        }
        Ok(()) => dispatch(app, id, router, connection, parts, &mut upload).await,
        Err(problem) => Err(problem),
    };
    let mut response = answered.unwrap_or_else(IntoResponse::into_response);
    if !upload.finish() {
        connection.leave_unread();
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
    app.metrics.answers.count(method, response.status().as_u16());
    tracing::debug!(request_id = id, status = response.status().as_u16(), "answer");
    response.headers_mut().insert(REQUEST_ID, hex(id));
    response
}

/// Passes a request to the handler of its path. A large answer to a read gets a reservation of
/// memory until it is sent.
async fn dispatch(
    app: &Arc<App>,
    id: u64,
    router: &Router,
    connection: &Connection,
    request: Parts,
    upload: &mut Upload<'_>,
) -> Result<Response, Problem> {
    let path = request.uri.path();
    let needs =
        routes::needs_for(&request.method, path).ok_or_else(|| Problem::no_such_route(path))?;
    if let Some(transition) = &app.transition {
        transition.note(app, connection, needs, &request);
    }
    let caller = Caller::identify(app, connection, needs, &request.headers)
        .inspect_err(|_| app.metrics.http_access_refused.increment())?;
    if let Some(bucket) = policies::unsettled_at(app, path) {
        Box::pin(policies::settled(app, &bucket)).await?;
        // Only now is it known whether the bucket takes conditions.
        foreign_pages::check(app, connection.is_local(), &request)?;
    }
    let reads = request.method == Method::GET;
    let response = if kv::is_key(path) {
        let started = time::now();
        let policy = if reads { policy_of(app, path) } else { None };
        let waits = reads && request.uri.query().is_some_and(|query| query.contains("wait="));
        let request = Request::from_parts(request, &mut *upload);
        let response = if waits {
            let read = kv::answer(app, id, &caller, request);
            Box::pin(access::while_valid(app, connection, read)).await?
        } else {
            kv::answer(app, id, &caller, request).await
        };
        let now = time::now();
        let took = now.since(started).saturating_sub(upload.waited());
        let histogram = if reads { &app.metrics.get_seconds } else { &app.metrics.put_seconds };
        histogram.record(took);
        app.metrics.foreground.note(now, reads, took);
        if let Some(policy) = policy {
            ([(CONFLICT_POLICY, HeaderValue::from_static(policy))], response).into_response()
        } else {
            response?
        }
    } else if path == batch::PATH {
        // A batch reserves the memory of its answer itself.
        let request = Request::from_parts(request, upload);
        return Box::pin(batch::answer(app, id, &caller, request)).await;
    } else if path == import::PATH || path == import::CLIENT_PATH {
        let request = Request::from_parts(request, upload);
        return Box::pin(import::answer(app, id, &caller, request)).await;
    } else if path == buckets::PATH {
        Box::pin(buckets::answer(app, id, &caller, &request)).await?
    } else if path == policies::PATH {
        policies::all(app, &caller, &request)?
    } else if path.starts_with(policies::BUCKET) {
        Box::pin(policies::one(app, &caller, Request::from_parts(request, upload))).await?
    } else if path == export::PATH {
        Box::pin(export::answer(app, id, &caller, &request)).await?
    } else if path == changes::PLAN || path == changes::COMMIT {
        return Box::pin(changes::answer(app, Request::from_parts(request, upload))).await;
    } else if let Some(bucket) = kv::bucket_of(path) {
        Box::pin(list::answer(app, id, &caller, bucket, &request)).await?
    } else if path.starts_with(copies::PATH) {
        Box::pin(copies::answer(app, id, &caller, &request)).await?
    } else {
        // No other route reads a body.
        Box::pin(route(router, Request::from_parts(request, Body::empty()))).await
    };
    let length = response.body().size_hint().lower() as usize;
    // The answer to a write is always sent: the write has happened.
    if length <= ALWAYS_GRANTED_BYTES || !reads {
        return Ok(response);
    }
    let memory = app.body_memory.reservation();
    if !memory.grow(length) {
        return Err(app.overloaded());
    }
    let (head, body) = response.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap_or_default();
    Ok(Response::from_parts(head, memory.until_sent(body).into()))
}

/// The policy of the key at `path`, which is `/v1/kv/{bucket}/{key}`; `None`: siblings.
fn policy_of(app: &App, path: &str) -> Option<&'static str> {
    let policy = policies::policy_at(app, path);
    (policy != BucketPolicy::Siblings).then_some(policy.word())
}

/// Formats a request id as 16 hex digits.
fn hex(id: u64) -> HeaderValue {
    let digit = |at: usize| b"0123456789abcdef"[(id >> (60 - 4 * at)) as usize & 15];
    let text: [u8; 16] = std::array::from_fn(digit);
    HeaderValue::from_bytes(&text).unwrap_or(HeaderValue::from_static("0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_id_has_sixteen_digits() {
        assert_eq!(hex(0), "0000000000000000");
        assert_eq!(hex(0x0123_4567_89ab_cdef), "0123456789abcdef");
    }
}
