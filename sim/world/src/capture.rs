//! Records the packets of a run, as `tcpdump` on each machine would. That does not change the run.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Mutex;

use bytes::Bytes;

use crate::net::connection::ConnId;
use crate::net::kernel::{InFlight, Packet};
use crate::sync::lock;
use crate::world::World;

/// The most memory that a capture takes.
const BYTES_MAX: usize = 512 << 20;

/// The same for one that nobody has asked for. It is read only if the run fails.
const KEPT_BYTES_MAX: usize = 32 << 20;

/// The packets of one run, in the order of their times.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Capture {
    /// A packet is here when it is sent, and again when it arrives.
    pub packets: Vec<Seen>,
    /// Later packets had no room.
    pub is_cut: bool,
    /// The way to each end of a connection.
    flows: BTreeMap<ConnId, Flow>,
    bytes: usize,
    /// Somebody has asked for it with [`during`].
    is_requested: bool,
}

/// One direction of a connection, or the way of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Flow {
    /// No other connection or datagram has this number. An arriving datagram has a new one.
    pub connection: usize,
    /// It comes from the end that has accepted the connection.
    pub is_reply: bool,
    /// The sender.
    pub source: SocketAddr,
    /// The receiver.
    pub target: SocketAddr,
}

/// A packet at one of its two machines.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Seen {
    /// The time of the run.
    pub at_ns: u64,
    /// False: it is being sent.
    pub is_arrival: bool,
    /// The numbers of the machines that send and receive it.
    pub machines: [u32; 2],
    /// Its addresses.
    pub flow: Flow,
    /// What it is for.
    pub kind: Kind,
    /// The position of `data` in its stream.
    pub offset: u64,
    /// Its payload.
    pub data: Bytes,
}

/// What a packet is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// It asks for a connection, or accepts one.
    Syn,
    /// It only acknowledges.
    Ack,
    /// It has bytes of a stream.
    Data,
    /// It ends a stream, and may have its last bytes.
    Fin,
    /// It refuses or breaks a connection.
    Reset,
    /// UDP.
    Datagram,
}

/// `Some` while runs of this process are recorded: that of the last one.
static LAST: Mutex<Option<Capture>> = Mutex::new(None);

fn last<T>(access: impl FnOnce(&mut Option<Capture>) -> T) -> T {
    access(&mut lock(&LAST))
}

/// Records the last world that `run` starts.
pub fn during<T>(run: impl FnOnce() -> T) -> (T, Capture) {
    last(|last| *last = Some(Capture::default()));
    (run(), last(Option::take).unwrap_or_default())
}

/// Records the packets of this world for its [trace](crate::trace::Trace::capture).
pub fn keep() {
    crate::world::with(|w| {
        w.capture.get_or_insert_default();
    });
}

impl Flow {
    /// The other direction.
    #[must_use]
    pub const fn back(self) -> Self {
        Self { is_reply: !self.is_reply, source: self.target, target: self.source, ..self }
    }
}

impl Capture {
    pub(crate) fn requested() -> Option<Self> {
        last(|last| last.as_ref().map(|_| Self { is_requested: true, ..Self::default() }))
    }

    pub(crate) fn finish(&self) {
        last(|last| last.as_mut().map(|last| last.clone_from(self)));
    }

    #[cold]
    fn add(&mut self, flight: &InFlight, at_ns: u64, is_arrival: bool) -> Option<()> {
        self.is_cut = self.bytes > if self.is_requested { BYTES_MAX } else { KEPT_BYTES_MAX };
        (!self.is_cut).then_some(())?;
        let new = |source, target| Flow {
            connection: self.packets.len(),
            is_reply: false,
            source,
            target,
        };
        let (flow, kind, offset, data) = match flight.packet.clone() {
            Packet::Syn { source, target, client, .. } => (
                self.flows.entry(client).or_insert(new(source, target).back()).back(),
                Kind::Syn,
                0,
                None,
            ),
            Packet::SynAck { client, server, .. } => {
                let flow = *self.flows.get(&client)?;
                self.flows.insert(server, flow.back());
                (flow, Kind::Syn, 0, None)
            }
            Packet::Data { to, segment, .. } => {
                let kind = if segment.fin { Kind::Fin } else { Kind::Data };
                (*self.flows.get(&to)?, kind, segment.seq, Some(segment.data))
            }
            Packet::Ack { to, .. } | Packet::Keepalive { to, .. } => {
                (*self.flows.get(&to)?, Kind::Ack, 0, None)
            }
            Packet::Reset { to } => (*self.flows.get(&to)?, Kind::Reset, 0, None),
            Packet::Datagram { source, target, data } => {
                (new(source, target), Kind::Datagram, 0, Some(data))
            }
            Packet::Unreachable { .. } => return None,
        };
        let (machines, data) = ([flight.from.0, flight.to.0], data.unwrap_or_default());
        self.bytes += size_of::<Seen>() + if is_arrival { 0 } else { data.len() };
        self.packets.push(Seen { at_ns, is_arrival, machines, flow, kind, offset, data });
        Some(())
    }
}

impl World {
    #[inline]
    pub(crate) fn capture(&mut self, flight: &InFlight, is_arrival: bool) {
        if self.capture.is_some() {
            let now = self.now();
            self.capture.as_mut().and_then(|capture| capture.add(flight, now, is_arrival));
        }
    }
}
