//! Sends and receives on sockets and pipes, with addresses and control messages.

use std::mem::offset_of;
use std::rc::Rc;

use libc::{EAGAIN, MSG_DONTWAIT, MSG_PEEK, MSG_TRUNC, MSG_WAITALL, msghdr};

use super::sockets::is_set;
use super::transfer::{Buffers, blocking};
use crate::linux::fs::descriptor::Open;
use crate::linux::net::address::Address;
use crate::linux::net::control::Control;
use crate::linux::net::unix::Unix;
use crate::linux::task::thread::Thread;
use crate::linux::time::clocks::{self, Deadline};
use crate::linux::{Result, errno, require};

/// The most bytes that a socket or a pipe gets at a time. No message is longer.
const STEP_BYTES_MAX: usize = 512 << 10;

#[derive(Default)]
pub(crate) struct Got {
    pub(crate) copied: usize,
    /// More than `copied` if a message did not fit.
    whole: usize,
    from: Option<Address>,
    control: Control,
}

impl Got {
    fn result(&self, flags: i32) -> u64 {
        (if flags & MSG_TRUNC == 0 { self.copied } else { self.whole }) as u64
    }
}

pub(crate) async fn receive(t: &Thread, open: &Open, buffers: &Buffers, flags: i32) -> Result<Got> {
    require(flags & libc::MSG_OOB == 0, libc::EINVAL)?;
    require(flags & libc::MSG_ERRQUEUE == 0, EAGAIN)?;
    let (mut got, peek) = (Got::default(), flags & MSG_PEEK != 0);
    loop {
        let limit = buffers.len() - got.copied;
        let attempt = || match open.get::<Unix>() {
            Some(unix) => unix.take(limit, peek),
            None => Ok((open.device.receive(limit, peek)?, Control::default())),
        };
        let ((bytes, from), control) =
            match blocking(t, open, (flags, libc::SO_RCVTIMEO), attempt).await {
                Err(_) if got.copied > 0 => return Ok(got),
                received => received?,
            };
        let copied = got.copied + buffers.scatter(t, got.copied, &bytes)?;
        got = Got { copied, whole: got.whole + bytes.len(), from, control };
        let is_whole = got.from.is_some() || !got.control.rights.is_empty() || bytes.is_empty();
        if flags & MSG_WAITALL == 0 || peek || is_whole || copied == buffers.len() {
            return Ok(got);
        }
    }
}

pub(crate) async fn send(
    t: &Thread,
    open: &Open,
    buffers: &Buffers,
    flags: i32,
    (to, mut control): (Option<Address>, Control),
) -> Result {
    let target = match (open.get::<Unix>(), &to) {
        (Some(unix), Some(to)) if unix.0.kind == libc::SOCK_DGRAM => Some(unix.find(t, to).await?),
        (Some(unix), Some(_)) if unix.0.kind == libc::SOCK_STREAM => {
            return errno(if unix.address(true).is_ok() {
                libc::EISCONN
            } else {
                libc::EOPNOTSUPP
            });
        }
        _ => None,
    };
    let (mut done, len) = (0, buffers.len());
    loop {
        let bytes = buffers.gather(t, done, (len - done).min(STEP_BYTES_MAX))?;
        let attempt = || match open.get::<Unix>() {
            Some(unix) => unix.put(&bytes, target.as_ref(), &control),
            None => open.device.send(&bytes, to.as_ref()),
        };
        let sent = match blocking(t, open, (flags, libc::SO_SNDTIMEO), attempt).await {
            Err(_) if done > 0 => return Ok(done as u64),
            sent => sent?,
        };
        done += sent;
        if sent < bytes.len() && (open.has(libc::O_NONBLOCK) || flags & libc::MSG_DONTWAIT != 0) {
            // A look at a full device makes it ring when it has room again.
            open.device.events();
            return Ok(done as u64);
        }
        if done == len {
            return Ok(done as u64);
        }
        control.rights.clear();
    }
}

fn socket(t: &Thread, number: u64) -> Result<Rc<Open>> {
    let open = t.process.descriptors.get(number)?;
    require(open.device.mode() == libc::S_IFSOCK, libc::ENOTSOCK).map(|()| open)
}

/// Writes the address of a sender. One without a name has none.
fn write_sender(t: &Thread, got: &Got, at: u64, len_at: u64) -> Result<()> {
    let from = got.from.as_ref().filter(|from| **from != Address::Unix(Vec::new()));
    Address::write(from, t, at, len_at)
}

pub(crate) async fn receive_from(
    t: &Thread,
    [number, at, len, flags, from, from_len]: [u64; 6],
) -> Result {
    let got = receive(t, &*socket(t, number)?, &Buffers::one(at, len), flags as i32).await?;
    write_sender(t, &got, from, from_len)?;
    Ok(got.result(flags as i32))
}

pub(crate) async fn receive_message(t: &Thread, number: u64, at: u64, flags: i32) -> Result {
    let (memory, open) = (&t.process.memory, socket(t, number)?);
    let header: msghdr = memory.read(at)?;
    let buffers = Buffers::list(t, header.msg_iov as u64, header.msg_iovlen as u64)?;
    let got = receive(t, &open, &buffers, flags).await?;
    let field = |offset: usize| at + offset as u64;
    write_sender(t, &got, header.msg_name as u64, field(offset_of!(msghdr, msg_namelen)))?;
    let (result, is_longer) = (got.result(flags), got.whole > got.copied);
    let room = if header.msg_control.is_null() { 0 } else { header.msg_controllen };
    let has_credentials =
        got.control.sender != 0 && is_set(&open, (libc::SOL_SOCKET, libc::SO_PASSCRED));
    let (control, is_cut) = got.control.receive(t, room, flags, has_credentials);
    memory.write_bytes(header.msg_control as u64, &control)?;
    memory.write(field(offset_of!(msghdr, msg_controllen)), &(control.len() as u64))?;
    let told = if is_longer { MSG_TRUNC } else { 0 } | if is_cut { libc::MSG_CTRUNC } else { 0 };
    memory.write(field(offset_of!(msghdr, msg_flags)), &(told | flags & libc::MSG_CMSG_CLOEXEC))?;
    Ok(result)
}

pub(crate) async fn send_to(t: &Thread, [number, at, len, flags, to, to_len]: [u64; 6]) -> Result {
    let to = (to != 0).then(|| Address::read(t, to, to_len)).transpose()?;
    send(t, &*socket(t, number)?, &Buffers::one(at, len), flags as i32, (to, Control::of(t))).await
}

pub(crate) async fn send_message(t: &Thread, number: u64, at: u64, flags: i32) -> Result {
    let (open, header) = (socket(t, number)?, t.process.memory.read::<msghdr>(at)?);
    let (to, to_len) = (header.msg_name as u64, u64::from(header.msg_namelen));
    let to = (to != 0 && to_len > 0).then(|| Address::read(t, to, to_len)).transpose()?;
    let buffers = Buffers::list(t, header.msg_iov as u64, header.msg_iovlen as u64)?;
    let control = match open.get::<Unix>() {
        Some(_) => Control::read(t, header.msg_control as u64, header.msg_controllen as u64)?,
        None => Control::default(),
    };
    send(t, &open, &buffers, flags, (to, control)).await
}

/// `recvmmsg` if `receives`, or `sendmmsg`. An error after the first message only ends the call.
pub(crate) async fn many(
    t: &Thread,
    [number, list, count, flags, limit, _]: [u64; 6],
    receives: bool,
) -> Result {
    let end = clocks::limit(t, if receives { limit } else { 0 })?.map(Deadline::after);
    let (mut flags, count) = (flags as i32, u64::from(count as u32).min(libc::UIO_MAXIOV as u64));
    for index in 0..count {
        let at = list.wrapping_add(index * size_of::<libc::mmsghdr>() as u64);
        let moved = match receives {
            true => receive_message(t, number, at, flags).await,
            false => send_message(t, number, at, flags).await,
        };
        let len = match moved {
            Err(_) if index > 0 => return Ok(index),
            len => len? as u32,
        };
        t.process.memory.write(at + size_of::<msghdr>() as u64, &len)?;
        if end.is_some_and(|end| end.left().is_zero()) {
            return Ok(index + 1);
        } else if flags & libc::MSG_WAITFORONE != 0 {
            flags |= MSG_DONTWAIT;
        }
    }
    Ok(count)
}
