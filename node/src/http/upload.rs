//! Receives a request's body, within a limit of size, of time, and of [memory](super::body_memory).
//!
//! Most bodies arrive together with their headers and need none of this. A body that is too large
//! by its `Content-Length` is refused before it is sent: the client gets no `100 Continue`. If a
//! refused body is under way already, the [connection](super::server) reads on for a while.
//! Otherwise the client could not read why it was refused.

use std::error::Error as _;
use std::io;
use std::time::Duration;

use axum::http::HeaderMap;
use axum::http::header::EXPECT;
use bytes::Bytes;
use futures_util::FutureExt;
use http_body_util::BodyExt;
use hyper::body::{Body, Frame, Incoming};

use super::body_memory::Reservation;
use super::connections::{Connection, Phase};
use super::problem::Problem;
use super::{App, access};
use crate::runtime::{mutant, time};

/// Body of a request, which may still be on its way.
pub(super) struct Upload<'a> {
    incoming: Incoming,
    connection: &'a Connection,
    /// The client waits for `100 Continue`. hyper sends it when the body is read for the first
    /// time.
    awaits_continue: bool,
    is_read: bool,
    waited: Duration,
}

/// A whole body, and the memory that it holds.
pub(super) struct Received {
    pub(super) bytes: Bytes,
    _memory: Option<Reservation>,
}

impl<'a> Upload<'a> {
    /// Wraps the body of a request with these `headers`.
    pub(super) fn new(incoming: Incoming, headers: &HeaderMap, connection: &'a Connection) -> Self {
        let is_read = incoming.is_end_stream();
        let awaits_continue = !is_read && headers.contains_key(EXPECT);
        Self { incoming, connection, awaits_continue, is_read, waited: Duration::ZERO }
    }

    /// Time in which the node did not work on the request: the client had not sent the body, or
    /// waited for a write of another client.
    pub(super) fn waited(&self) -> Duration {
        self.waited
    }

    /// Adds time to [`waited`](Self::waited).
    pub(super) fn add_wait(&mut self, waited: Duration) {
        self.waited += waited;
    }

    /// Receives the whole body, of at most `limit` bytes. A longer one is refused with the problem
    /// that `too_large` makes of the limit.
    ///
    /// # Errors
    /// 400, 401, 408, 413, 503.
    pub(super) async fn receive(
        &mut self,
        app: &App,
        limit: usize,
        too_large: impl Fn(usize) -> Problem,
    ) -> Result<Received, Problem> {
        if self.is_read {
            return Ok(Received { bytes: Bytes::new(), _memory: None });
        }
        if self.incoming.size_hint().lower() > limit as u64 {
            return Err(too_large(limit));
        }
        self.awaits_continue = false;
        let mut first = Bytes::new();
        if let Some(frame) = self.incoming.frame().now_or_never() {
            first = data(frame)?;
        }
        self.is_read = self.incoming.is_end_stream();
        if self.is_read {
            return Ok(Received { bytes: first, _memory: None });
        }
        let allowed = Duration::from_millis(app.config.timeouts.body_read_ms);
        let started = time::now();
        self.connection.enter(Phase::Body);
        let rest = gather(app, &mut self.incoming, first, limit, too_large);
        let rest = time::timeout(allowed, rest).await;
        self.connection.enter(Phase::Handling);
        self.waited = time::now().since(started);
        let received = rest.map_err(|time::Elapsed| Problem::body_too_slow(allowed))??;
        self.is_read = true;
        access::recheck(app, self.connection)?;
        Ok(received)
    }

    /// Returns true if the whole body was received. A part that has arrived and was not read is
    /// thrown away.
    pub(super) fn finish(&mut self) -> bool {
        if !self.is_read && !self.awaits_continue {
            let _unread = self.incoming.frame().now_or_never();
            self.is_read = self.incoming.is_end_stream();
        }
        self.is_read
    }
}

/// Receives the parts after `first` and copies all of them into one buffer. Kept as they come, each
/// would hold a buffer of its own, even if the client sends single bytes.
async fn gather(
    app: &App,
    incoming: &mut Incoming,
    first: Bytes,
    limit: usize,
    too_large: impl Fn(usize) -> Problem,
) -> Result<Received, Problem> {
    let memory = app.body_memory.reservation();
    let mut all = Vec::new();
    let mut part = first;
    loop {
        let length = all.len() + part.len();
        if length > limit {
            return Err(too_large(limit));
        }
        if length > all.capacity() {
            let capacity = (2 * all.capacity()).clamp(length, limit);
            if !memory.grow(capacity - all.capacity()) {
                return Err(app.overloaded());
            }
            all.reserve_exact(capacity - all.len());
        }
        all.extend_from_slice(&part);
        match incoming.frame().await {
            None => return Ok(Received { bytes: all.into(), _memory: Some(memory) }),
            frame => part = data(frame)?,
        }
    }
}

/// Returns the bytes of a frame. Trailers and the end of the body have none.
fn data(frame: Option<Result<Frame<Bytes>, hyper::Error>>) -> Result<Bytes, Problem> {
    let frame = frame.transpose().map_err(|error| {
        let cause = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
        // An error of the operating system says nothing about the request.
        match cause.filter(|cause| cause.raw_os_error().is_some()) {
            Some(cause) if !mutant("receive-error-blames-the-client") => Problem::body_lost(cause),
            _ => Problem::bad_request("bad-body", format!("the body could not be read: {error}")),
        }
    })?;
    Ok(frame.and_then(|frame| frame.into_data().ok()).unwrap_or_default())
}
