//! TCP and UDP, on the world's network.
//!
//! Machines have IPv4 addresses. An IPv6 socket reaches them as `::ffff:a.b.c.d`, and its own
//! machine as `::1` too.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::Future;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::pin::{Pin, pin};
use std::task::Poll;

use libc::{
    EAGAIN, EINVAL, ENOTCONN, EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP, IPPROTO_TCP,
    SOL_SOCKET,
};
use starling_world::net::{TcpListener, TcpStream, UdpSocket, names};
use starling_world::system::{self, Reuse, StreamState, Tuning};
use tokio::io::{AsyncRead as _, AsyncWrite as _, ReadBuf};

use super::address::Address;
use super::control::Control;
use super::options::Options;
use super::resolver;
use super::socket::{Protocol, Received, Socket};
use crate::linux::fs::bell::{Bell, events};
use crate::linux::fs::file::{Direction, FileOps, Io, Open};
use crate::linux::memory::layouts::Plain as _;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, Waiting, done, errno, require};

pub(crate) struct Inet {
    pub(crate) family: i32,
    pub(crate) kind: i32,
    /// True if closing it resets the connection.
    resets: Cell<bool>,
    is_v6_only: Cell<bool>,
    reuse: Cell<Reuse>,
    is_read_shut: Cell<bool>,
    /// True until `connect` has returned the outcome of an attempt.
    is_untold: Cell<bool>,
    tuning: Cell<Tuning>,
    state: RefCell<State>,
    bell: Bell,
}

enum State {
    New,
    /// A listener without a backlog holds the port.
    Bound(TcpListener),
    /// With its backlog.
    Listening(TcpListener, usize),
    Connected(TcpStream),
    /// With its peer, if it is connected.
    Datagrams(UdpSocket, Option<SocketAddr>),
}

impl Inet {
    pub(crate) fn new(family: i32, kind: i32) -> Self {
        let (resets, is_v6_only, is_read_shut, is_untold, tuning, bell) = Default::default();
        Self {
            family,
            kind,
            resets,
            is_v6_only,
            is_read_shut,
            is_untold,
            tuning,
            reuse: Reuse::Nothing.into(),
            state: State::New.into(),
            bell,
        }
    }

    /// The bell of `open`, if that is the connection with this local and remote address.
    pub(crate) fn bell_of(open: &Open, ends: [SocketAddr; 2]) -> Option<&Bell> {
        let socket: &Socket = open.expect(libc::ENOTSOCK).ok()?;
        let own: &Self = (&*socket.protocol as &dyn Any).downcast_ref()?;
        let State::Connected(stream) = &*own.state.try_borrow().ok()? else { return None };
        ([stream.local_addr().ok()?, stream.peer_addr().ok()?] == ends).then_some(&own.bell)
    }

    /// Tells the world and those who wait of a new state or new settings.
    fn changed(&self) {
        let with = |backlog| {
            let mut tuning = self.tuning.get();
            tuning.backlog = Some(backlog);
            tuning
        };
        match &*self.state.borrow() {
            State::Bound(listener) => system::tune_listener(listener, with(0)),
            State::Listening(listener, backlog) => system::tune_listener(listener, with(*backlog)),
            State::Connected(stream) => system::tune_stream(stream, self.tuning.get()),
            State::New | State::Datagrams(..) => {}
        }
        self.bell.ring();
    }

    /// The result of a call of the world, or EAGAIN if it would wait.
    fn now<T>(&self, call: impl Future<Output = io::Result<T>>) -> Result<T> {
        ready(pin!(call).poll(&mut self.bell.context()))
    }

    /// The address as the world knows it.
    fn inward(&self, address: &Address) -> Result<SocketAddr> {
        let Address::Inet(address) = address else { return errno(libc::EAFNOSUPPORT) };
        require(address.is_ipv4() || self.family == libc::AF_INET6, libc::EAFNOSUPPORT)?;
        Ok(SocketAddr::new(address.ip().to_canonical(), address.port()))
    }

    /// The address as this socket's family has it.
    fn outward(&self, address: SocketAddr) -> Address {
        Address::Inet(match address {
            SocketAddr::V4(v4) if self.family == libc::AF_INET6 => {
                (v4.ip().to_ipv6_mapped(), v4.port()).into()
            }
            SocketAddr::V4(_) | SocketAddr::V6(_) => address,
        })
    }

    fn any(&self) -> Address {
        let ip: IpAddr = match self.family {
            libc::AF_INET6 => Ipv6Addr::UNSPECIFIED.into(),
            _ => Ipv4Addr::UNSPECIFIED.into(),
        };
        Address::Inet((ip, 0).into())
    }

    fn bind_now(&self, address: &Address) -> Result<()> {
        require(matches!(*self.state.borrow(), State::New), EINVAL)?;
        let mut address = self.inward(address)?;
        if self.is_v6_only.get() && address.ip() == Ipv6Addr::UNSPECIFIED {
            address.set_ip(Ipv6Addr::LOCALHOST.into());
        }
        self.state.replace(match self.kind {
            libc::SOCK_STREAM => {
                State::Bound(self.now(system::bind_listener(address, self.reuse.get()))?)
            }
            _ => State::Datagrams(self.now(system::bind_socket(address, self.reuse.get()))?, None),
        });
        self.changed();
        Ok(())
    }

    fn bind_if_new(&self) -> Result<()> {
        let is_new = matches!(*self.state.borrow(), State::New);
        if is_new { self.bind_now(&self.any()) } else { Ok(()) }
    }

    pub(crate) fn is_listening(&self) -> bool {
        matches!(*self.state.borrow(), State::Listening(..))
    }

    /// `tcpi_state`: established, SYN sent, closed, waiting to be closed, or listening.
    fn tcp_state(&self) -> u8 {
        match &*self.state.borrow() {
            State::Connected(stream) => match self.of(stream) {
                StreamState { is_connecting: true, .. } => 2,
                StreamState { is_closed: true, .. } => 7,
                StreamState { is_ended: true, .. } => 8,
                _ => 1,
            },
            State::Listening(..) => 10,
            State::New | State::Bound(_) | State::Datagrams(..) => 7,
        }
    }

    fn next_connection(&self) -> Result<(Self, SocketAddr)> {
        require(self.kind == libc::SOCK_STREAM, libc::EOPNOTSUPP)?;
        let State::Listening(listener, _) = &*self.state.borrow() else { return errno(EINVAL) };
        let accepted = Self::new(self.family, self.kind);
        let (stream, peer) = self.now(listener.accept())?;
        accepted.state.replace(State::Connected(stream));
        Ok((accepted, peer))
    }

    /// Begins to connect.
    fn begin(&self, address: &Address) -> Result<()> {
        if self.kind == libc::SOCK_DGRAM {
            self.bind_if_new()?;
        }
        match &mut *self.state.borrow_mut() {
            State::Datagrams(socket, peer) => {
                *peer = (*address != Address::None).then(|| self.inward(address)).transpose()?;
                system::set_peer(socket, *peer);
            }
            State::Connected(stream) if self.of(stream).is_connecting => {
                return errno(libc::EALREADY);
            }
            State::Connected(_) => return require(self.is_untold.get(), libc::EISCONN),
            State::Listening(..) => return errno(libc::EISCONN),
            state @ (State::New | State::Bound(_)) => {
                let port = if let State::Bound(own) = state {
                    Some(own.local_addr()?.port())
                } else {
                    None
                };
                let begun = system::begin_tuned(self.inward(address)?, port, self.tuning.get());
                *state = State::Connected(self.now(begun)?);
                self.is_untold.set(true);
            }
        }
        self.bell.ring();
        Ok(())
    }

    /// The outcome of [`begin`](Self::begin), or EAGAIN.
    fn connected(&self) -> Result<()> {
        let state = &mut *self.state.borrow_mut();
        let State::Connected(stream) = state else { return Ok(()) };
        require(!self.of(stream).is_connecting, EAGAIN)?;
        self.is_untold.set(false);
        let aborted = || self.of(stream).is_closed.then_some(libc::ECONNABORTED);
        let Some(error) = system::take_error(stream).or_else(aborted) else { return Ok(()) };
        *state = State::New;
        errno(error)
    }

    fn take_error(&self) -> i32 {
        match &*self.state.borrow() {
            State::Connected(stream) => system::take_error(stream).unwrap_or(0),
            State::Datagrams(socket, _) if take_refusal(socket).is_err() => libc::ECONNREFUSED,
            State::New | State::Bound(_) | State::Listening(..) | State::Datagrams(..) => 0,
        }
    }

    /// Resets the connections that wait. `accept` then fails.
    fn stop_listening(&self) {
        while let Ok((waiting, _)) = self.next_connection() {
            waiting.resets.set(true);
        }
        if let State::Listening(listener, _) = self.state.replace(State::New) {
            self.state.replace(State::Bound(listener));
        }
        self.changed();
    }

    fn put(&self, bytes: &[u8], to: Option<&Address>) -> Result<usize> {
        if system::is_dying(starling_world::process::current().machine) {
            // To others it is dead already.
            return Ok(bytes.len());
        }
        if self.kind == libc::SOCK_DGRAM {
            self.bind_if_new()?;
        }
        match &mut *self.state.borrow_mut() {
            State::Connected(stream) => {
                require(self.of(stream).is_writable, EAGAIN)?;
                ready(Pin::new(stream).poll_write(&mut self.bell.context(), bytes))
            }
            State::Datagrams(socket, peer) => {
                take_refusal(socket)?;
                let to = to.map(|to| self.inward(to)).transpose()?.or(*peer);
                if to == Some(resolver::ADDRESS)
                    && let faults = names::begin_lookup()
                    && let Some(response) = resolver::respond(bytes, faults.is_down)
                    && let Ok(server) = self.now(UdpSocket::bind(resolver::ADDRESS))
                {
                    if !faults.delay.is_zero() {
                        let client = socket.local_addr()?;
                        names::respond_after(
                            faults.delay,
                            resolver::ADDRESS,
                            client,
                            response.into(),
                        );
                        return Ok(bytes.len());
                    }
                    return self
                        .now(server.send_to(&response, socket.local_addr()?))
                        .map(|_| bytes.len());
                }
                self.now(socket.send_to(bytes, to.ok_or(Error::Errno(libc::EDESTADDRREQ))?))
            }
            State::New | State::Bound(_) | State::Listening(..) => errno(libc::EPIPE),
        }
    }

    fn of(&self, stream: &TcpStream) -> StreamState {
        system::stream_state(stream, &self.bell.context())
    }

    /// The next datagram. Those of others than `peer` are dropped.
    fn next(&self, socket: &UdpSocket, peer: Option<SocketAddr>) -> Option<(SocketAddr, Vec<u8>)> {
        loop {
            let (from, bytes) = system::peek_datagram(socket, &self.bell.context())?;
            if peer.is_none_or(|peer| peer == from) {
                return Some((from, bytes.into()));
            }
            self.now(socket.recv_from(&mut [])).ok()?;
        }
    }
}

/// Fails once after a datagram has met a closed port.
fn take_refusal(socket: &UdpSocket) -> Result<()> {
    require(!system::refusal(socket, std::mem::take), libc::ECONNREFUSED)
}

fn ready<T>(poll: Poll<io::Result<T>>) -> Result<T> {
    match poll {
        Poll::Ready(result) => Ok(result?),
        Poll::Pending => errno(EAGAIN),
    }
}

impl FileOps for Inet {
    fn mode(&self) -> u32 {
        libc::S_IFSOCK
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        match &*self.state.borrow() {
            State::New | State::Bound(_) => {
                events([(true, EPOLLOUT), (self.kind == libc::SOCK_STREAM, EPOLLHUP)])
            }
            State::Listening(listener, _) => {
                events([(system::has_waiting(listener, &self.bell.context()), EPOLLIN)])
            }
            State::Datagrams(socket, peer) => events([
                (true, EPOLLOUT),
                (system::refusal(socket, |is_set| *is_set), EPOLLERR),
                (self.next(socket, *peer).is_some() || self.is_read_shut.get(), EPOLLIN),
            ]),
            State::Connected(stream) => {
                let state = self.of(stream);
                events([
                    (state.unread > 0, EPOLLIN),
                    (state.is_ended || self.is_read_shut.get(), EPOLLIN | EPOLLRDHUP),
                    (state.is_writable, EPOLLOUT),
                    (state.is_closed, EPOLLHUP),
                    (state.has_error, EPOLLERR),
                ])
            }
        }
    }

    fn send(&self, bytes: &[u8]) -> Result<usize> {
        self.put(bytes, None)
    }

    fn unread(&self) -> usize {
        match &*self.state.borrow() {
            State::Connected(stream) => self.of(stream).unread,
            State::Datagrams(socket, peer) => {
                self.next(socket, *peer).map_or(0, |next| next.1.len())
            }
            State::New | State::Bound(_) | State::Listening(..) => 0,
        }
    }
}

impl Protocol for Inet {
    fn identity(&self) -> [i32; 3] {
        let is_stream = self.kind == libc::SOCK_STREAM;
        [self.family, self.kind, if is_stream { IPPROTO_TCP } else { libc::IPPROTO_UDP }]
    }

    fn bind<'a>(&'a self, _: &'a Thread, address: &'a Address) -> Waiting<'a, ()> {
        done(self.bind_now(address))
    }

    fn accept(&self) -> Result<(Socket, Address)> {
        self.next_connection().map(|(accepted, peer)| (Socket::new(accepted), self.outward(peer)))
    }

    fn connect<'a>(&'a self, io: Io<'a>, address: &'a Address) -> Waiting<'a, ()> {
        Box::pin(async move {
            let mut tuning = self.tuning.get();
            tuning.mark = io.t.process.entry.job.as_ref().and_then(|job| job.mark);
            self.tuning.set(tuning);
            let begun = self.begin(address);
            if begun != errno(libc::EALREADY) || io.has(libc::O_NONBLOCK) {
                begun?;
            }
            let connected = io.blocking(Direction::Out, || self.connected()).await;
            require(connected != errno(EAGAIN), libc::EINPROGRESS).and(connected)
        })
    }

    fn listen(&self, _: &Thread, backlog: usize) -> Result<()> {
        require(self.kind == libc::SOCK_STREAM, libc::EOPNOTSUPP)?;
        self.bind_if_new()?;
        require(!matches!(*self.state.borrow(), State::Connected(_)), EINVAL)?;
        if let State::Bound(listener) | State::Listening(listener, _) =
            self.state.replace(State::New)
        {
            self.state.replace(State::Listening(listener, backlog));
        }
        self.changed();
        Ok(())
    }

    fn shutdown(&self, reads: bool, writes: bool) -> Result<()> {
        if self.is_listening() {
            reads.then(|| self.stop_listening());
            return Ok(());
        }
        let state = &mut *self.state.borrow_mut();
        let State::Connected(stream) = state else {
            // A datagram socket wakes its reader even if the call fails.
            self.is_read_shut
                .set(self.kind == libc::SOCK_DGRAM && (reads || self.is_read_shut.get()));
            self.bell.ring();
            return require(matches!(state, State::Datagrams(_, Some(_))), ENOTCONN);
        };
        self.is_read_shut.set(self.is_read_shut.get() || reads);
        if writes {
            ready(Pin::new(stream).poll_shutdown(&mut self.bell.context()))?;
        }
        self.bell.ring();
        Ok(())
    }

    fn address(&self, of_peer: bool) -> Result<Address> {
        let is_open = |state: StreamState| !state.is_connecting && !state.has_error;
        Ok(self.outward(match (&*self.state.borrow(), of_peer) {
            (State::Connected(stream), true) if is_open(self.of(stream)) => stream.peer_addr()?,
            (State::Datagrams(_, Some(peer)), true) => *peer,
            (_, true) => return errno(ENOTCONN),
            (State::New, false) => return Ok(self.any()),
            (State::Bound(listener) | State::Listening(listener, _), false) => {
                listener.local_addr()?
            }
            (State::Connected(stream), false) => stream.local_addr()?,
            (State::Datagrams(socket, peer), false) => {
                let own = socket.local_addr()?;
                let peer = peer.filter(|_| own.ip().is_unspecified());
                peer.map_or(own, |peer| (system::source_ip(peer.ip()), own.port()).into())
            }
        }))
    }

    fn take(&self, limit: usize, peek: bool) -> Result<Received> {
        match &mut *self.state.borrow_mut() {
            State::Connected(stream) => {
                let unread = self.of(stream).unread;
                if peek && unread > 0 || limit == 0 || unread == 0 && self.is_read_shut.get() {
                    return Ok(system::peek(stream, limit).into());
                }
                let mut bytes = vec![0; unread.clamp(1, limit)];
                let mut buffer = ReadBuf::new(&mut bytes);
                ready(Pin::new(stream).poll_read(&mut self.bell.context(), &mut buffer))?;
                let len = buffer.filled().len();
                bytes.truncate(len);
                Ok(bytes.into())
            }
            State::Datagrams(socket, peer) => {
                take_refusal(socket)?;
                let Some((from, bytes)) = self.next(socket, *peer) else {
                    return require(self.is_read_shut.get(), EAGAIN).map(|()| Received::default());
                };
                if !peek {
                    self.now(socket.recv_from(&mut []))?;
                }
                Ok(Received { from: Some(self.outward(from)), ..bytes.into() })
            }
            State::New if self.kind == libc::SOCK_DGRAM => errno(EAGAIN),
            State::New | State::Bound(_) | State::Listening(..) => errno(ENOTCONN),
        }
    }

    fn transmit<'a>(
        &'a self,
        io: Io<'a>,
        bytes: &'a [u8],
        to: Option<&'a Address>,
        _: Control,
    ) -> Waiting<'a, usize> {
        Box::pin(io.blocking(Direction::Out, move || self.put(bytes, to)))
    }

    fn apply(&self, t: &Thread, options: &Options) {
        let linger = options.value::<[i32; 2]>((SOL_SOCKET, libc::SO_LINGER));
        self.resets.set(linger.is_some_and(|[is_on, seconds]| is_on != 0 && seconds == 0));
        self.is_v6_only.set(options.is_on((libc::IPPROTO_IPV6, libc::IPV6_V6ONLY)));
        self.reuse.set(
            match [libc::SO_REUSEADDR, libc::SO_REUSEPORT]
                .map(|name| options.is_on((SOL_SOCKET, name)))
            {
                [_, true] => Reuse::Port,
                [true, false] => Reuse::Address,
                [false, false] => Reuse::Nothing,
            },
        );
        self.tuning.set(options.tuning(t.process.program.tcp_timeout));
        self.changed();
    }

    fn state(&self, name: (i32, i32)) -> Option<Vec<u8>> {
        Some(match name {
            (SOL_SOCKET, libc::SO_ERROR) => self.take_error().bytes().into(),
            (SOL_SOCKET, libc::SO_ACCEPTCONN) => i32::from(self.is_listening()).bytes().into(),
            (IPPROTO_TCP, libc::TCP_INFO) => [&[self.tcp_state()][..], &[0; 231]].concat(),
            _ => return None,
        })
    }
}

impl Drop for Inet {
    fn drop(&mut self) {
        if let (State::Connected(stream), true) = (self.state.get_mut(), self.resets.get()) {
            system::reset(stream);
        }
    }
}
