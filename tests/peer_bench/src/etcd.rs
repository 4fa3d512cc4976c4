//! etcd over gRPC, with linearizable reads. Its messages are encoded by hand.

use std::collections::HashMap;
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
    // No load has this key, so the first comparison of each of theirs finds none.
    let probe = async |all: &[SocketAddr], at| {
        connect(all, at).await?.request(Work::Put, &[u32::MAX]).await
    };
    processes.ready(probe).await
}

/// One connection.
pub struct Client {
    sender: SendRequest<Bytes>,
    /// The revision of each key, if each write is a compare-and-set.
    revisions: Option<HashMap<u32, u64>>,
}

/// Connects to the member at the place `at`.
pub async fn connect(all: &[SocketAddr], at: usize) -> Result<Client> {
    let stream = TcpStream::connect(all[at]).await?;
    stream.set_nodelay(true)?;
    let (sender, connection) = h2::client::handshake(stream).await?;
    tokio::task::spawn_local(connection);
    Ok(Client { sender, revisions: None })
}

/// [`connect`] for writes that are transactions on the key's revision.
pub async fn connect_comparing(all: &[SocketAddr], at: usize) -> Result<Client> {
    Ok(Client { revisions: Some(HashMap::new()), ..connect(all, at).await? })
}

/// A `TxnRequest` that does `put` if `key` has `revision`.
fn transaction(key: &[u8], mut revision: u64, put: &[u8]) -> Vec<u8> {
    let (mut compare, mut success, mut out) = (vec![2 << 3, 2], Vec::new(), Vec::new());
    field(&mut compare, 3, key);
    compare.push(6 << 3);
    while revision >= 128 {
        compare.push(revision as u8 | 128);
        revision >>= 7;
    }
    compare.push(revision as u8);
    field(&mut success, 2, put);
    field(&mut out, 1, &compare);
    field(&mut out, 2, &success);
    out
}

/// The revision in a `TxnResponse`; `None`: the comparison failed.
fn revision(response: &[u8]) -> Option<u64> {
    let (header, rest) = response.get(2..)?.split_at_checked(usize::from(response[1]))?;
    let varints = header.split_inclusive(|byte| *byte < 128);
    let mut numbers =
        varints.map(|bytes| bytes.iter().rfold(0, |n, b| n << 7 | u64::from(b & 127)));
    // Tags and values of the cluster's id, the member's id and the revision.
    numbers.nth(5).filter(|_| rest.starts_with(&[2 << 3, 1]))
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
    fn inherit(&mut self, earlier: Self) {
        self.revisions = earlier.revisions;
    }

    async fn request(&mut self, work: Work, keys: &[u32]) -> Result<()> {
        let is_put = matches!(work, Work::Put);
        let mut message = vec![0; 5];
        field(&mut message, 1, name(keys[0]).as_bytes());
        if is_put {
            field(&mut message, 2, &load::value());
        }
        let mut method = if is_put { "Put" } else { "Range" };
        if let Some(revisions) = self.revisions.as_ref().filter(|_| is_put) {
            let (last, put) = (revisions.get(&keys[0]).copied().unwrap_or(0), message.split_off(5));
            message.extend(transaction(name(keys[0]).as_bytes(), last, &put));
            method = "Txn";
        }
        let length = (message.len() as u32 - 5).to_be_bytes();
        message[1..5].copy_from_slice(&length);
        let request = http::Request::post(format!("http://localhost/etcdserverpb.KV/{method}"));
        let request = request.header("content-type", "application/grpc").header("te", "trailers");
        std::future::poll_fn(|context| self.sender.poll_ready(context)).await?;
        let (response, mut body) = self.sender.send_request(request.body(())?, false)?;
        body.send_data(message.into(), true)?;
        let (mut body, mut received) = (response.await?.into_body(), Vec::new());
        while let Some(data) = body.data().await.transpose()? {
            received.extend(&data);
            body.flow_control().release_capacity(data.len())?;
        }
        let trailers = body.trailers().await?.unwrap_or_default();
        if let Some(revisions) = self.revisions.as_mut().filter(|_| is_put) {
            let new = received.get(5..).and_then(revision).ok_or("etcd: a comparison failed")?;
            revisions.insert(keys[0], new);
        }
        let bytes = received.len();
        let is_ok = trailers.get("grpc-status").is_some_and(|status| status == "0");
        match is_ok && (is_put || bytes > VALUE_BYTES) {
            true => Ok(()),
            false => Err(format!("etcd: {method} gave {bytes} bytes and {trailers:?}").into()),
        }
    }
}
