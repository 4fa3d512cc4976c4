//! Unix sockets. They connect the processes of one machine.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};

use libc::{EADDRINUSE, EAGAIN, EINVAL, ENOTCONN, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP};

use super::super::descriptor::{Bell, Device, Open, Received};
use super::super::thread::Thread;
use super::super::{Error, Result, errno, require, unsupported};
use super::address::Address;
use super::pipes::{Queue, events};
use super::sockets;

const BACKLOG: usize = 1_024;

#[derive(Default)]
pub(super) struct State {
    /// The bound sockets, by file or abstract name.
    names: RefCell<BTreeMap<Vec<u8>, Weak<Open>>>,
}

pub(super) struct Unix {
    pub(super) kind: i32,
    name: RefCell<Vec<u8>>,
    role: RefCell<Role>,
    bell: Bell,
}

enum Role {
    New,
    Listening(VecDeque<Unix>),
    Connected { incoming: Rc<Queue>, outgoing: Rc<Queue>, peer: Vec<u8> },
}

/// False for an abstract name.
fn is_path(name: &[u8]) -> bool {
    name.first().is_some_and(|first| *first != 0)
}

/// The key among the bound sockets of the file with this `number`.
fn key_of_file(number: u64) -> Vec<u8> {
    number.to_string().into()
}

impl Unix {
    pub(super) fn new(kind: i32) -> Self {
        Self { kind, name: RefCell::default(), role: Role::New.into(), bell: Bell::default() }
    }

    /// Connects this socket to a new one called `name`, and returns that.
    fn join(&self, name: Vec<u8>) -> Self {
        let (other, has_messages) = (Self::new(self.kind), self.kind != libc::SOCK_STREAM);
        let incoming = Queue::new(&self.bell, &other.bell, has_messages);
        let outgoing = Queue::new(&other.bell, &self.bell, has_messages);
        let peer = self.name.borrow().clone();
        other.role.replace(Role::Connected {
            incoming: Rc::clone(&outgoing),
            outgoing: Rc::clone(&incoming),
            peer,
        });
        other.name.replace(name.clone());
        self.role.replace(Role::Connected { incoming, outgoing, peer: name });
        self.bell.ring();
        other
    }

    /// A path gets an empty file, which stays after the socket, as on Linux.
    pub(super) async fn bind(&self, t: &Thread, own: Weak<Open>, address: Address) -> Result<()> {
        let Address::Unix(name) = address else { return errno(EINVAL) };
        if self.kind == libc::SOCK_DGRAM {
            return unsupported(" of a Unix datagram socket");
        }
        let names = &t.process.machine.calls.unix.names;
        let key = match is_path(&name) {
            true => key_of_file(super::names::create_socket(t, &name).await?),
            false => name.clone(),
        };
        require(names.borrow().get(&key).and_then(Weak::upgrade).is_none(), EADDRINUSE)?;
        names.borrow_mut().insert(key, own);
        self.name.replace(name);
        Ok(())
    }

    pub(super) fn listen(&self) -> Result<()> {
        let role = &mut *self.role.borrow_mut();
        require(!self.name.borrow().is_empty() && !matches!(role, Role::Connected { .. }), EINVAL)?;
        if matches!(role, Role::New) {
            *role = Role::Listening(VecDeque::new());
        }
        Ok(())
    }

    pub(super) fn accept(&self) -> Result<Self> {
        let Role::Listening(waiting) = &mut *self.role.borrow_mut() else { return errno(EINVAL) };
        waiting.pop_front().ok_or(Error::Errno(EAGAIN))
    }

    pub(super) async fn connect(&self, t: &Thread, address: Address) -> Result<()> {
        let Address::Unix(name) = address else { return errno(EINVAL) };
        let key = match is_path(&name) {
            true => key_of_file(super::names::find_socket(t, &name).await?),
            false => name,
        };
        require(matches!(*self.role.borrow(), Role::New), libc::EISCONN)?;
        let open = t.process.machine.calls.unix.names.borrow().get(&key).and_then(Weak::upgrade);
        let listener: &Self =
            open.as_ref().and_then(|open| open.get()).ok_or(Error::Errno(libc::ECONNREFUSED))?;
        let Role::Listening(waiting) = &mut *listener.role.borrow_mut() else {
            return errno(libc::ECONNREFUSED);
        };
        require(listener.kind == self.kind, libc::EPROTOTYPE)?;
        require(waiting.len() < BACKLOG, EAGAIN)?;
        waiting.push_back(self.join(listener.name.borrow().clone()));
        listener.bell.ring();
        Ok(())
    }

    pub(super) fn shutdown(&self, reads: bool, writes: bool) -> Result<()> {
        let Role::Connected { incoming, outgoing, .. } = &*self.role.borrow() else {
            return errno(ENOTCONN);
        };
        if reads {
            incoming.shut(&incoming.is_read_shut);
        }
        if writes {
            outgoing.shut(&outgoing.is_write_shut);
        }
        Ok(())
    }

    pub(super) fn address(&self, of_peer: bool) -> Result<Address> {
        match &*self.role.borrow() {
            _ if !of_peer => Ok(Address::Unix(self.name.borrow().clone())),
            Role::Connected { peer, .. } => Ok(Address::Unix(peer.clone())),
            Role::New | Role::Listening(_) => errno(ENOTCONN),
        }
    }
}

impl Device for Unix {
    fn mode(&self) -> u32 {
        libc::S_IFSOCK
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        match &*self.role.borrow() {
            Role::New => EPOLLOUT | EPOLLHUP,
            Role::Listening(waiting) => events([(!waiting.is_empty(), EPOLLIN)]),
            Role::Connected { incoming, outgoing, .. } => events([
                (incoming.has_data(), EPOLLIN),
                (incoming.is_shut(), EPOLLIN | EPOLLRDHUP),
                (outgoing.has_room() || outgoing.is_shut(), EPOLLOUT),
                (incoming.is_shut() && outgoing.is_shut(), EPOLLHUP),
            ]),
        }
    }

    fn unread(&self) -> usize {
        let Role::Connected { incoming, .. } = &*self.role.borrow() else { return 0 };
        incoming.len()
    }

    fn receive(&self, limit: usize, peek: bool) -> Result<Received> {
        let Role::Connected { incoming, .. } = &*self.role.borrow() else { return errno(ENOTCONN) };
        incoming.read(limit, peek)
    }

    /// No datagram socket has a name, so one that is sent to a name finds nobody.
    fn send(&self, bytes: &[u8], to: Option<&Address>) -> Result<usize> {
        let Role::Connected { outgoing, .. } = &*self.role.borrow() else {
            return errno(if to.is_some() { libc::ENOENT } else { ENOTCONN });
        };
        outgoing.write(bytes)
    }
}

impl Drop for Unix {
    fn drop(&mut self) {
        self.shutdown(true, true).ok();
    }
}

pub(super) fn pair(t: &Thread, family: i32, kind: i32, to: u64) -> Result {
    require(family == libc::AF_UNIX, libc::EOPNOTSUPP)?;
    let (table, one) = (&t.process.descriptors, Unix::new(kind & sockets::KIND));
    let other = one.join(Vec::new());
    let numbers =
        [table.open(one, sockets::flags(kind))?, table.open(other, sockets::flags(kind))?];
    t.process.memory.write(to, &numbers.map(|number| number as i32)).map(|()| 0)
}
