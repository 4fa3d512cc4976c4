//! The network as an attacker sees it: a proxy before one node, which records what passes and can
//! flip a bit of it.

use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};

use starling::runtime::net::{TcpListener, TcpStream, UdpSocket};
use starling::runtime::task;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};

use super::ports;

/// Bytes before the contents of a TLS record: its type, version and length.
pub(crate) const RECORD_HEAD_BYTES: usize = 5;

/// The first byte of each direction of an encrypted connection: a record of the handshake.
const HANDSHAKE: u8 = 22;

/// The longest UDP datagram.
const DATAGRAM_BYTES_MAX: usize = 65_535;

/// Where bytes go to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum To {
    /// The node behind the proxy.
    Node,
    /// The client or node that has connected.
    Caller,
}

/// One bit of a connection that the proxy flips.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flip {
    pub(crate) to: To,
    /// Number of the TLS record in its direction, from 0.
    pub(crate) record: usize,
    /// Position in the record. Beyond its end, its last byte is meant.
    pub(crate) byte: usize,
    pub(crate) bit: usize,
}

/// What has passed on one connection: its TLS records, or parts of any length without TLS.
#[derive(Clone, Default)]
pub(crate) struct Passed {
    pub(crate) to_node: Vec<Vec<u8>>,
    pub(crate) to_caller: Vec<Vec<u8>>,
    pub(crate) was_flipped: bool,
    /// Directions that have ended.
    ended: usize,
}

impl Passed {
    pub(crate) fn has_ended(&self) -> bool {
        self.ended == 2
    }

    fn records(&mut self, to: To) -> &mut Vec<Vec<u8>> {
        match to {
            To::Node => &mut self.to_node,
            To::Caller => &mut self.to_caller,
        }
    }
}

/// The proxy. It lives until the test ends.
#[derive(Clone)]
pub(crate) struct Wire {
    pub(crate) address: SocketAddr,
    pub(crate) node: SocketAddr,
    flip: Option<Flip>,
    connections: Arc<Mutex<Vec<Passed>>>,
    datagrams: Arc<Mutex<Vec<Vec<u8>>>>,
}

impl Wire {
    /// Starts a proxy before `node`. `flip` is done on each connection.
    pub(crate) fn start(node: SocketAddr, flip: Option<Flip>) -> Self {
        let address = ports::free();
        let listener = std::net::TcpListener::bind(address).unwrap();
        listener.set_nonblocking(true).unwrap();
        let listener = TcpListener::from_std(listener).unwrap();
        let socket = std::net::UdpSocket::bind(address).unwrap();
        socket.set_nonblocking(true).unwrap();
        let socket = UdpSocket::from_std(socket).unwrap();
        let (connections, datagrams) = Default::default();
        let wire = Self { address, node, flip, connections, datagrams };
        task::spawn(wire.clone().accept(listener));
        task::spawn(wire.clone().pass_datagrams(socket));
        wire
    }

    /// What has passed so far, for each connection.
    pub(crate) fn connections(&self) -> Vec<Passed> {
        self.lock().clone()
    }

    /// All bytes that have passed, in both directions.
    pub(crate) fn all_bytes(&self) -> Vec<u8> {
        let connections = self.connections();
        let records = connections.iter().flat_map(|passed| [&passed.to_node, &passed.to_caller]);
        let mut all: Vec<u8> = records.flatten().flatten().copied().collect();
        all.extend(self.datagrams.lock().unwrap().iter().flatten());
        all
    }

    fn lock(&self) -> MutexGuard<'_, Vec<Passed>> {
        self.connections.lock().unwrap()
    }

    async fn accept(self, listener: TcpListener) {
        while let Ok((caller, _)) = listener.accept().await {
            let number = {
                let mut connections = self.lock();
                connections.push(Passed::default());
                connections.len() - 1
            };
            let wire = self.clone();
            task::spawn(async move {
                // If the node is down, the caller is dropped.
                let Ok(node) = TcpStream::connect(wire.node).await else { return };
                caller.set_nodelay(true).unwrap();
                node.set_nodelay(true).unwrap();
                let (from_caller, to_caller) = tokio::io::split(caller);
                let (from_node, to_node) = tokio::io::split(node);
                task::spawn(wire.clone().pass(number, To::Node, from_caller, to_node));
                task::spawn(wire.pass(number, To::Caller, from_node, to_caller));
            });
        }
    }

    /// Passes one direction of a connection until it ends.
    async fn pass(
        self,
        number: usize,
        to: To,
        from: ReadHalf<TcpStream>,
        mut out: WriteHalf<TcpStream>,
    ) {
        let flip = self.flip.filter(|flip| flip.to == to);
        let mut from = BufReader::new(from);
        let first = from.fill_buf().await.map(|bytes| bytes.first().copied());
        let is_encrypted = first.is_ok_and(|first| first == Some(HANDSHAKE));
        for at in 0.. {
            let next = match is_encrypted {
                true => next_record(&mut from).await,
                false => next_part(&mut from).await,
            };
            let Ok(mut record) = next else { break };
            if let Some(flip) = flip.filter(|flip| flip.record == at) {
                let byte = flip.byte.min(record.len() - 1);
                record[byte] ^= 1 << flip.bit;
                self.lock()[number].was_flipped = true;
            }
            self.lock()[number].records(to).push(record.clone());
            // The receiver of a record that seems longer would wait for the rest, until a timeout.
            let seems_longer = is_encrypted && claimed_bytes(&record) > record.len();
            if out.write_all(&record).await.is_err() || seems_longer {
                break;
            }
        }
        // The other side may have closed it already.
        let _closed = out.shutdown().await;
        self.lock()[number].ended += 1;
    }

    /// Passes gossip between the node and one other node.
    async fn pass_datagrams(self, socket: UdpSocket) {
        let mut buffer = vec![0; DATAGRAM_BYTES_MAX];
        let mut other = None;
        loop {
            // An error is the answer to an earlier datagram, to a port that is closed now.
            let Ok((length, from)) = socket.recv_from(&mut buffer).await else { continue };
            if from != self.node {
                other = Some(from);
            }
            let to = if from == self.node { other } else { Some(self.node) };
            let datagram = &buffer[..length];
            self.datagrams.lock().unwrap().push(datagram.to_vec());
            if let Some(to) = to {
                // Gossip bears a lost datagram.
                let _sent = socket.send_to(datagram, to).await;
            }
        }
    }
}

/// The length of a TLS record, as its head has it.
fn claimed_bytes(record: &[u8]) -> usize {
    RECORD_HEAD_BYTES + usize::from(u16::from_be_bytes([record[3], record[4]]))
}

/// Reads a whole TLS record.
async fn next_record(from: &mut BufReader<ReadHalf<TcpStream>>) -> io::Result<Vec<u8>> {
    let mut record = vec![0; RECORD_HEAD_BYTES];
    from.read_exact(&mut record).await?;
    record.resize(claimed_bytes(&record), 0);
    from.read_exact(&mut record[RECORD_HEAD_BYTES..]).await?;
    Ok(record)
}

/// Reads what has come of a connection that is not encrypted.
async fn next_part(from: &mut BufReader<ReadHalf<TcpStream>>) -> io::Result<Vec<u8>> {
    let part = from.fill_buf().await?.to_vec();
    from.consume(part.len());
    if part.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(part) }
}
