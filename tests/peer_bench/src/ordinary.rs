//! Starling through an ordinary HTTP library, hyper. It writes without contexts, to an LWW bucket.

use std::net::SocketAddr;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;

use crate::Result;
use crate::load::{self, Work, name};

/// One connection.
pub struct Client(SendRequest<Full<Bytes>>);

/// Connects to the node at the place `at`.
pub async fn connect(all: &[SocketAddr], at: usize) -> Result<Client> {
    let stream = TcpStream::connect(all[at]).await?;
    stream.set_nodelay(true)?;
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::task::spawn_local(connection);
    Ok(Client(sender))
}

impl load::Client for Client {
    async fn request(&mut self, work: Work, keys: &[u32]) -> Result<()> {
        let path = format!("/v1/kv/lww/{}", name(keys[0]));
        let (request, body) = match work {
            Work::Put => (Request::put(path), load::value().to_vec()),
            Work::Get => (Request::get(path), Vec::new()),
            Work::GetOne => (Request::get(path + "?r=1&sloppy=true"), Vec::new()),
            Work::Batch => return Err("this client sends no batches".into()),
        };
        let request = request.header("host", "localhost").body(body.into())?;
        self.0.ready().await?;
        let (head, body) = self.0.send_request(request).await?.into_parts();
        let body = body.collect().await?.to_bytes();
        match head.status.is_success() {
            true => Ok(()),
            false => Err(format!("starling: {}", String::from_utf8_lossy(&body)).into()),
        }
    }
}
