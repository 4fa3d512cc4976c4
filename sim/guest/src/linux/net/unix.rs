//! Unix sockets: streams, datagrams and sequenced packets. They connect the processes of a machine,
//! and of machines that share the volume of their file.
//!
//! Each socket has an inbox of messages. A stream's reader joins and splits them.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};

use libc::{
    EAGAIN, ECONNREFUSED, EINVAL, ENOTCONN, EOPNOTSUPP, EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT,
    EPOLLRDHUP, SOCK_DGRAM, SOCK_STREAM, SOL_SOCKET,
};

use super::address::Address;
use super::control::{self, Control};
use super::options::Options;
use super::socket::{Protocol, Received, Socket};
use crate::linux::fs::bell::{Bell, events};
use crate::linux::fs::file::{Direction, FileOps, Io};
use crate::linux::fs::names;
use crate::linux::fs::volume::Stored;
use crate::linux::memory::layouts::Plain as _;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, Waiting, errno, require};

/// The default send buffer of Linux, and what it counts there for each message.
pub(super) const BUFFER_BYTES: usize = 212_992;
const MESSAGE_OVERHEAD: usize = 768;
const NAME_BYTES_MAX: usize = 108;

/// Bound sockets, by file or abstract name.
type Bound = Rc<RefCell<BTreeMap<Vec<u8>, Weak<End>>>>;

thread_local! {
    /// Each run has its own thread.
    static ON_SHARED_VOLUMES: Bound = Bound::default();
}

#[derive(Default)]
pub(crate) struct State {
    names: Bound,
    /// Each descriptor in a message holds a clone.
    pub(super) in_flight: Rc<()>,
}

/// A socket. Others refer to its [`End`] weakly.
pub(crate) struct Unix(pub(crate) Rc<End>);

#[derive(Default)]
pub(crate) struct End {
    pub(crate) kind: i32,
    /// The most that it may have in the inbox of another socket.
    buffer_bytes: Cell<usize>,
    /// The process that has connected to it, or listens: `SO_PEERCRED`.
    peer_id: Cell<control::Peer>,
    pub(crate) error: Cell<i32>,
    name: RefCell<Vec<u8>>,
    peer: RefCell<Option<(Weak<End>, Vec<u8>)>>,
    /// The backlog and the connections that wait, if it listens.
    waiting: RefCell<Option<(usize, VecDeque<Unix>)>>,
    inbox: RefCell<VecDeque<Message>>,
    /// What the inbox counts against the buffers of senders.
    used: Cell<usize>,
    is_read_shut: Cell<bool>,
    is_write_shut: Cell<bool>,
    bell: Bell,
    /// Rings when the inbox or the backlog has more room.
    room: Bell,
}

struct Message {
    bytes: VecDeque<u8>,
    from: Vec<u8>,
    control: Control,
}

/// False for an abstract name.
fn is_path(name: &[u8]) -> bool {
    name.first().is_some_and(|first| *first != 0)
}

/// The bound sockets among which that of `file` is, and its key there.
fn place_of_file(t: &Thread, file: &Stored) -> (Bound, Vec<u8>) {
    let bound = match file.is_shared() {
        true => ON_SHARED_VOLUMES.with(Rc::clone),
        false => Rc::clone(&t.process.machine.state.unix.names),
    };
    (bound, format!("{:?}", file.key()).into())
}

fn name_of(address: &Address) -> Result<&[u8]> {
    let Address::Unix(name) = address else { return errno(EINVAL) };
    require(name.len() <= NAME_BYTES_MAX, EINVAL).map(|()| &name[..])
}

impl Unix {
    pub(crate) fn new(kind: i32) -> Result<Self> {
        let kind = if kind == libc::SOCK_RAW { SOCK_DGRAM } else { kind };
        let is_known = [SOCK_STREAM, SOCK_DGRAM, libc::SOCK_SEQPACKET].contains(&kind);
        require(is_known, libc::ESOCKTNOSUPPORT)?;
        Ok(Self(Rc::new(End { kind, buffer_bytes: BUFFER_BYTES.into(), ..End::default() })))
    }

    /// Two sockets that are connected.
    pub(crate) fn pair(t: &Thread, kind: i32) -> Result<[Self; 2]> {
        let one = Self::new(kind)?;
        one.join(Vec::new(), [control::peer(t); 2]).map(|other| [one, other])
    }

    /// Connects this socket to a new one called `name`, and returns that. `ids` are of the
    /// processes that this one and the new one see as their peers.
    fn join(&self, name: Vec<u8>, ids: [control::Peer; 2]) -> Result<Self> {
        let other = Self::new(self.0.kind)?;
        other.0.name.replace(name);
        for (own, peer, id) in [(&self.0, &other.0, ids[0]), (&other.0, &self.0, ids[1])] {
            own.peer.replace(Some((Rc::downgrade(peer), peer.name.borrow().clone())));
            own.peer_id.set(id);
        }
        self.0.bell.ring();
        Ok(other)
    }

    /// A path gets a file, which stays after the socket. Without a name it gets an abstract one.
    async fn take_name(&self, t: &Thread, address: &Address) -> Result<()> {
        let (bound, mut name) = (&t.process.machine.state.unix.names, name_of(address)?.to_vec());
        require(self.0.name.borrow().is_empty(), EINVAL)?;
        bound.borrow_mut().retain(|_, end| end.strong_count() > 0);
        if name.is_empty() {
            let mut all = (0..).map(|number: u32| format!("\0{number:05x}").into_bytes());
            name = all.find(|name| !bound.borrow().contains_key(name)).unwrap_or_default();
        }
        let (bound, key) = match is_path(&name) {
            true => place_of_file(t, &names::create_socket(t, &name).await?),
            false => (Rc::clone(bound), name.clone()),
        };
        bound.borrow_mut().retain(|_, end| end.strong_count() > 0);
        require(is_path(&name) || !bound.borrow().contains_key(&key), libc::EADDRINUSE)?;
        bound.borrow_mut().insert(key, Rc::downgrade(&self.0));
        self.0.name.replace(name);
        Ok(())
    }

    /// The socket of the same kind that is bound to `address`.
    pub(crate) async fn find(&self, t: &Thread, address: &Address) -> Result<Weak<End>> {
        let (bound, key) = match name_of(address)? {
            name if is_path(name) => place_of_file(t, &names::find_socket(t, name).await?),
            name => (Rc::clone(&t.process.machine.state.unix.names), name.to_vec()),
        };
        let found = bound.borrow().get(&key).and_then(Weak::upgrade);
        let found = found.ok_or(Error::Errno(ECONNREFUSED))?;
        require(found.kind == self.0.kind, libc::EPROTOTYPE).map(|()| Rc::downgrade(&found))
    }

    pub(crate) fn is_listening(&self) -> bool {
        self.0.waiting.borrow().is_some()
    }

    /// Fails with EAGAIN while the backlog of `target` is full.
    fn try_connect(&self, t: &Thread, target: &Weak<End>) -> Result<()> {
        let end = target.upgrade().ok_or(Error::Errno(ECONNREFUSED))?;
        let name = end.name.borrow().clone();
        if self.0.kind == SOCK_DGRAM {
            self.0.peer.replace(Some((target.clone(), name)));
            return Ok(());
        }
        require(self.0.peer.borrow().is_none(), libc::EISCONN)?;
        require(!self.is_listening(), EINVAL)?;
        require(!end.is_read_shut.get(), ECONNREFUSED)?;
        let Some((backlog, waiting)) = &mut *end.waiting.borrow_mut() else {
            return errno(ECONNREFUSED);
        };
        if waiting.len() >= *backlog {
            end.room.listen(self.0.bell.context().waker());
            return errno(EAGAIN);
        }
        waiting.push_back(self.join(name, [end.peer_id.get(), control::peer(t)])?);
        end.bell.ring();
        Ok(())
    }

    /// Undoes the `connect` of a datagram socket.
    fn disconnect(&self) -> Result<()> {
        require(self.0.kind == SOCK_DGRAM, EINVAL).map(|()| drop(self.0.peer.take()))
    }

    fn peer(&self) -> Option<Rc<End>> {
        self.0.peer.borrow().as_ref()?.0.upgrade()
    }

    /// Sends a part of `bytes` or one whole message, to `target` or the peer.
    pub(crate) fn put(
        &self,
        bytes: &[u8],
        target: Option<&Weak<End>>,
        control: &Control,
    ) -> Result<usize> {
        let (own, is_stream) = (&self.0, self.0.kind == SOCK_STREAM);
        let peer = own.peer.borrow().as_ref().map(|peer| peer.0.clone());
        let target = target.or(peer.as_ref()).ok_or(Error::Errno(ENOTCONN))?;
        require(is_stream || bytes.len() + 32 <= own.buffer_bytes.get(), libc::EMSGSIZE)?;
        require(!own.is_write_shut.get(), libc::EPIPE)?;
        let target = target.upgrade().ok_or(Error::Errno(ECONNREFUSED))?;
        require(!target.is_read_shut.get(), libc::EPIPE)?;
        let is_wanted = |peer: &(Weak<End>, _)| peer.0.as_ptr() == Rc::as_ptr(own);
        require(target.peer.borrow().as_ref().is_none_or(is_wanted), libc::EPERM)?;
        let room = own.buffer_bytes.get().saturating_sub(target.used.get());
        if is_stream && bytes.is_empty() {
            return Ok(0);
        } else if room == 0 {
            target.room.listen(own.bell.context().waker());
            return errno(EAGAIN);
        }
        let len = if is_stream { bytes.len().min(room) } else { bytes.len() };
        let (from, control) = (own.name.borrow().clone(), control.clone());
        target.inbox.borrow_mut().push_back(Message {
            bytes: bytes[..len].to_vec().into(),
            from,
            control,
        });
        target.used.set(target.used.get() + len + MESSAGE_OVERHEAD);
        target.bell.ring();
        Ok(len)
    }
}

impl Protocol for Unix {
    fn identity(&self) -> [i32; 3] {
        [libc::AF_UNIX, self.0.kind, 0]
    }

    fn bind<'a>(&'a self, t: &'a Thread, address: &'a Address) -> Waiting<'a, ()> {
        Box::pin(self.take_name(t, address))
    }

    fn connect<'a>(&'a self, io: Io<'a>, address: &'a Address) -> Waiting<'a, ()> {
        Box::pin(async move {
            if *address == Address::None {
                return self.disconnect();
            }
            let target = self.find(io.t, address).await?;
            io.blocking(Direction::Out, || self.try_connect(io.t, &target)).await
        })
    }

    fn listen(&self, t: &Thread, backlog: usize) -> Result<()> {
        require(self.0.kind != SOCK_DGRAM, EOPNOTSUPP)?;
        require(!self.0.name.borrow().is_empty() && self.0.peer.borrow().is_none(), EINVAL)?;
        self.0.waiting.borrow_mut().get_or_insert_default().0 = backlog;
        self.0.peer_id.set(control::peer(t));
        self.0.room.ring();
        Ok(())
    }

    fn accept(&self) -> Result<(Socket, Address)> {
        require(self.0.kind != SOCK_DGRAM, EOPNOTSUPP)?;
        let Some((_, waiting)) = &mut *self.0.waiting.borrow_mut() else { return errno(EINVAL) };
        let error = if self.0.is_read_shut.get() { EINVAL } else { EAGAIN };
        let accepted = waiting.pop_front().ok_or(Error::Errno(error))?;
        self.0.room.ring();
        accepted.address(true).map(|peer| (Socket::new(accepted), peer))
    }

    fn shutdown(&self, reads: bool, writes: bool) -> Result<()> {
        let peer = self.peer().filter(|_| self.0.kind != SOCK_DGRAM);
        let ends = [(Some(&self.0), reads, writes), (peer.as_ref(), writes, reads)];
        for (end, reads, writes) in ends {
            let Some(end) = end else { continue };
            end.is_read_shut.set(end.is_read_shut.get() || reads);
            end.is_write_shut.set(end.is_write_shut.get() || writes);
            end.bell.ring();
            end.room.ring();
        }
        Ok(())
    }

    fn address(&self, of_peer: bool) -> Result<Address> {
        let name = match &*self.0.peer.borrow() {
            _ if !of_peer => self.0.name.borrow().clone(),
            Some((_, name)) => name.clone(),
            None => return errno(ENOTCONN),
        };
        Ok(Address::Unix(name))
    }

    /// Reads one message, or up to `limit` bytes of a stream, but none behind descriptors.
    fn take(&self, limit: usize, peek: bool) -> Result<Received> {
        let (own, is_stream) = (&self.0, self.0.kind == SOCK_STREAM);
        let is_connected = own.kind == SOCK_DGRAM || own.peer.borrow().is_some();
        require(is_connected, if is_stream { EINVAL } else { ENOTCONN })?;
        let inbox = &mut *own.inbox.borrow_mut();
        let Some(first) = inbox.front() else {
            let error = own.error.take();
            require(error == 0, error)?;
            return require(own.is_read_shut.get(), EAGAIN).map(|()| Default::default());
        };
        let from = (!is_stream).then(|| Address::Unix(first.from.clone()));
        let (mut bytes, mut control, mut at) = (Vec::new(), Control::default(), 0);
        while let Some(message) = inbox.get_mut(at) {
            let whole = message.bytes.len();
            let len = if is_stream { whole.min(limit - bytes.len()) } else { whole };
            bytes.extend(message.bytes.range(..len));
            control = message.control.clone();
            if peek {
                at += 1;
            } else if len == whole {
                inbox.pop_front();
                own.used.set(own.used.get() - len - MESSAGE_OVERHEAD);
            } else {
                message.bytes.drain(..len);
                message.control.rights.clear();
                own.used.set(own.used.get() - len);
            }
            if !is_stream || bytes.len() == limit || !control.rights.is_empty() {
                break;
            }
        }
        own.room.ring();
        Ok(Received { bytes, from, control })
    }

    fn transmit<'a>(
        &'a self,
        io: Io<'a>,
        bytes: &'a [u8],
        to: Option<&'a Address>,
        control: Control,
    ) -> Waiting<'a, usize> {
        Box::pin(async move {
            let target = match (self.0.kind, to) {
                (SOCK_DGRAM, Some(to)) => Some(self.find(io.t, to).await?),
                (SOCK_STREAM, Some(_)) if self.address(true).is_ok() => {
                    return errno(libc::EISCONN);
                }
                (SOCK_STREAM, Some(_)) => return errno(EOPNOTSUPP),
                _ => None,
            };
            io.blocking(Direction::Out, || self.put(bytes, target.as_ref(), &control)).await
        })
    }

    fn apply(&self, _: &Thread, options: &Options) {
        let bytes = options.value::<u32>((SOL_SOCKET, libc::SO_SNDBUF));
        self.0.buffer_bytes.set(bytes.map_or(BUFFER_BYTES, |bytes| bytes as usize));
    }

    fn state(&self, name: (i32, i32)) -> Option<Vec<u8>> {
        Some(match name {
            (SOL_SOCKET, libc::SO_ERROR) => self.0.error.take().bytes().into(),
            (SOL_SOCKET, libc::SO_ACCEPTCONN) => i32::from(self.is_listening()).bytes().into(),
            (SOL_SOCKET, libc::SO_PEERCRED) => self.0.peer_id.get().map(u32::to_ne_bytes).concat(),
            _ => return None,
        })
    }
}

impl FileOps for Unix {
    fn mode(&self) -> u32 {
        libc::S_IFSOCK
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.0.bell)
    }

    fn events(&self) -> i32 {
        let own = &self.0;
        if let Some((_, waiting)) = &*own.waiting.borrow() {
            return events([
                (!waiting.is_empty(), EPOLLIN),
                (own.is_read_shut.get(), EPOLLIN | EPOLLRDHUP),
            ]);
        }
        // As on Linux, it is writable only while three quarters of its buffer are free.
        let full = self.peer().filter(|peer| peer.used.get() > own.buffer_bytes.get() / 4);
        full.as_ref().inspect(|peer| peer.room.listen(own.bell.context().waker()));
        let is_new = own.kind != SOCK_DGRAM && own.peer.borrow().is_none();
        events([
            (!own.inbox.borrow().is_empty(), EPOLLIN),
            (own.is_read_shut.get(), EPOLLIN | EPOLLRDHUP),
            (full.is_none(), EPOLLOUT),
            (is_new || own.is_read_shut.get() && own.is_write_shut.get(), EPOLLHUP),
            (own.error.get() != 0, EPOLLERR),
        ])
    }

    fn buffered(&self) -> usize {
        self.0.used.get()
    }

    fn unread(&self) -> usize {
        let count = if self.0.kind == SOCK_DGRAM { 1 } else { usize::MAX };
        self.0.inbox.borrow().iter().take(count).map(|message| message.bytes.len()).sum()
    }

    fn send(&self, bytes: &[u8]) -> Result<usize> {
        self.put(bytes, None, &Control::default())
    }
}

impl Drop for Unix {
    fn drop(&mut self) {
        if self.0.kind != SOCK_DGRAM && !self.0.inbox.borrow().is_empty() {
            self.peer().inspect(|peer| peer.error.set(libc::ECONNRESET));
        }
        self.shutdown(true, true).ok();
    }
}
