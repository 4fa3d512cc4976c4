//! One HTTP/1.1 connection over any stream: the core of the Rust client, and of the client that the
//! command line and the simulator use.
//!
//! It tells whether a request that failed may have been sent, and bounds the size of a response. It
//! uses no runtime: the caller connects, spawns the driver and sets timeouts.
#![forbid(unsafe_code)]

pub mod io;

use std::future::Future;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1;
use tokio::io::{AsyncRead, AsyncWrite};

use io::HyperIo;

/// Time between two requests after which a connection is not used again. It is shorter than the
/// time after which a node closes idle connections, so that no request meets that moment.
pub const IDLE_MAX: Duration = Duration::from_secs(4);

/// A request with its whole body.
pub type Request = hyper::Request<Full<Bytes>>;

/// An open connection, for one request at a time.
#[derive(Debug)]
pub struct Connection(http1::SendRequest<Full<Bytes>>);

/// Why there is no response.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The connection was closed before any of the request was sent. It can be sent on another one.
    #[error("{1}")]
    NotSent(Box<Request>, hyper::Error),
    /// The connection broke. The request may have taken effect.
    #[error(transparent)]
    Broken(#[from] hyper::Error),
    /// The body of the response, which has this status, is longer than the limit.
    #[error("the response, with status {0}, is too long")]
    TooLarge(u16),
}

impl Connection {
    /// Begins HTTP on `stream`. The caller spawns the returned driver, which ends with the
    /// connection, and then waits until it is [`ready`](Self::ready).
    ///
    /// # Errors
    /// Those of hyper's handshake.
    pub async fn open<S>(stream: S) -> hyper::Result<(Self, impl Future<Output = ()> + Send)>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let (sender, driver) = http1::handshake(HyperIo::new(stream)).await?;
        // The sender gets its errors too.
        Ok((Self(sender), async move { drop(driver.await) }))
    }

    /// Waits until a request can be sent.
    ///
    /// # Errors
    /// The connection is closed.
    pub async fn ready(&mut self) -> hyper::Result<()> {
        self.0.ready().await
    }

    /// True if the connection is known to be closed.
    pub fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    /// Sends `request`, and reads a response whose body has at most `limit_bytes`.
    ///
    /// # Errors
    /// [`Error`]. The connection must not be used after one, or after this future was dropped.
    pub async fn send(
        &mut self,
        request: Request,
        limit_bytes: usize,
    ) -> Result<hyper::Response<Bytes>, Error> {
        let response =
            self.0.try_send_request(request).await.map_err(|mut refused| {
                match refused.take_message() {
                    Some(request) => Error::NotSent(request.into(), refused.into_error()),
                    None => Error::Broken(refused.into_error()),
                }
            })?;
        let (head, body) = response.into_parts();
        let body = read(body, limit_bytes).await?.ok_or(Error::TooLarge(head.status.as_u16()))?;
        Ok(hyper::Response::from_parts(head, body))
    }
}

/// Reads a whole body. `None`: it has more than `limit_bytes`.
async fn read(mut body: Incoming, limit_bytes: usize) -> hyper::Result<Option<Bytes>> {
    if body.size_hint().lower() > limit_bytes as u64 {
        return Ok(None);
    }
    let (mut first, mut rest) = (Bytes::new(), BytesMut::new());
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame?.into_data() else { continue };
        if first.len() + rest.len() + data.len() > limit_bytes {
            return Ok(None);
        }
        // Most responses come in one piece and need no copy.
        if first.is_empty() {
            first = data;
        } else {
            rest.extend_from_slice(&data);
        }
    }
    Ok(Some(if rest.is_empty() { first } else { [first, rest.freeze()].concat().into() }))
}
