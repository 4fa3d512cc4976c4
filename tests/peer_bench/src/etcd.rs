//! etcd over gRPC, with linearizable reads. Its two messages are encoded by hand.

use std::net::SocketAddr;
use std::path::Path;

use bytes::{BufMut, Bytes};
use h2::client::SendRequest;
use tokio::net::TcpStream;

use crate::Result;
use crate::load::{self, Client as _, VALUE_BYTES, Work, name};
use crate::processes::Processes;

/// Starts three members.
pub async fn start(program: &Path) -> Result<Processes> {
    let mut processes = Processes::new()?;
    let members =
        processes.internal.iter().zip(0..).map(|(peer, at)| format!("n{at}=http://{peer}"));
    let members = members.collect::<Vec<_>>().join(",");
    for at in 0..3 {
        let (client, peer) = (processes.addresses[at], processes.internal[at]);
        let line = format!(
            "--name n{at} --data-dir n{at} --initial-cluster {members} \
             --listen-client-urls http://{client} --advertise-client-urls http://{client} \
             --listen-peer-urls http://{peer} --initial-advertise-peer-urls http://{peer}"
        );
        processes.spawn(program, &line)?;
    }
    let probe =
        async |all: &[SocketAddr], at| connect(all, at).await?.request(Work::Put, &[0]).await;
    processes.ready(probe).await
}

/// One connection.
pub struct Client(SendRequest<Bytes>);

/// Connects to the member at the place `at`.
pub async fn connect(all: &[SocketAddr], at: usize) -> Result<Client> {
    let stream = TcpStream::connect(all[at]).await?;
    stream.set_nodelay(true)?;
    let (sender, connection) = h2::client::handshake(stream).await?;
    tokio::task::spawn_local(connection);
    Ok(Client(sender))
}

/// Appends a protobuf field of fewer than 16,384 bytes.
fn field(out: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    out.put_u8(number << 3 | 2);
    match bytes.len() {
        short @ ..128 => out.put_u8(short as u8),
        long => out.extend([long as u8 | 128, (long >> 7) as u8]),
    }
    out.extend(bytes);
}

impl load::Client for Client {
    async fn request(&mut self, work: Work, keys: &[u32]) -> Result<()> {
        let is_put = matches!(work, Work::Put);
        let mut message = vec![0; 5];
        field(&mut message, 1, name(keys[0]).as_bytes());
        if is_put {
            field(&mut message, 2, &load::value());
        }
        let length = (message.len() as u32 - 5).to_be_bytes();
        message[1..5].copy_from_slice(&length);
        let method = if is_put { "Put" } else { "Range" };
        let request = http::Request::post(format!("http://localhost/etcdserverpb.KV/{method}"));
        let request = request.header("content-type", "application/grpc").header("te", "trailers");
        std::future::poll_fn(|context| self.0.poll_ready(context)).await?;
        let (response, mut body) = self.0.send_request(request.body(())?, false)?;
        body.send_data(message.into(), true)?;
        let (mut body, mut bytes) = (response.await?.into_body(), 0);
        while let Some(data) = body.data().await.transpose()? {
            bytes += data.len();
            body.flow_control().release_capacity(data.len())?;
        }
        let trailers = body.trailers().await?.unwrap_or_default();
        let is_ok = trailers.get("grpc-status").is_some_and(|status| status == "0");
        match is_ok && (is_put || bytes > VALUE_BYTES) {
            true => Ok(()),
            false => Err(format!("etcd: {method} gave {bytes} bytes and {trailers:?}").into()),
        }
    }
}
