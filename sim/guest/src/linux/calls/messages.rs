//! Sends and receives on sockets, with addresses and control messages.

use std::mem::offset_of;
use std::time::Duration;

use libc::{MSG_DONTWAIT, MSG_PEEK, MSG_TRUNC, MSG_WAITALL};

use super::arguments::{Argument as _, Name, Reply};
use super::{sockets, transfer};
use crate::linux::Result;
use crate::linux::fs::file::{Direction, Io, Open};
use crate::linux::memory::layouts::{BatchEntry, MessageHeader};
use crate::linux::memory::pointer::{Buffers, Ptr};
use crate::linux::net::address::Address;
use crate::linux::net::control::Control;
use crate::linux::net::socket::Received;
use crate::linux::task::thread::Thread;
use crate::linux::time::clocks::Deadline;

#[derive(Default)]
struct Got {
    copied: usize,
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

fn transfer<'a>(t: &'a Thread, open: &'a Open, flags: i32) -> Io<'a> {
    Io::new(t, open).with(libc::O_NONBLOCK, flags & MSG_DONTWAIT != 0)
}

async fn receive(
    t: &Thread,
    open: &Open,
    buffers: &Buffers<'_>,
    flags: i32,
    sender: Reply<'_>,
) -> Result<Got> {
    let (socket, mut got, peek) = (sockets::of(open)?, Got::default(), flags & MSG_PEEK != 0);
    let discards = flags & MSG_TRUNC != 0 && socket.protocol.identity()[2] == libc::IPPROTO_TCP;
    loop {
        let attempt = || socket.protocol.take(buffers.len() - got.copied, peek);
        let Received { bytes, from, control } =
            match transfer(t, open, flags).blocking(Direction::In, attempt).await {
                Err(_) if got.copied > 0 => break,
                received => received?,
            };
        let copied = got.copied
            + if discards { bytes.len() } else { buffers.scatter(got.copied, &bytes)? };
        got = Got { copied, whole: got.whole + bytes.len(), from, control };
        let is_whole = got.from.is_some() || !got.control.rights.is_empty() || bytes.is_empty();
        if flags & MSG_WAITALL == 0 || peek || is_whole || copied == buffers.len() {
            break;
        }
    }
    // A sender without a name has no address.
    let from = got.from.as_ref().filter(|from| **from != Address::Unix(Vec::new()));
    sender.address(from.unwrap_or(&Address::None)).map(|_| got)
}

pub(super) async fn send(
    t: &Thread,
    open: &Open,
    buffers: Buffers<'_>,
    flags: i32,
    (to, mut control): (Option<Address>, Control),
) -> Result {
    let (socket, io) = (sockets::of(open)?, transfer(t, open, flags));
    transfer::in_steps(io, &buffers, async |bytes| {
        // Descriptors go with the first bytes.
        let control = std::mem::replace(&mut control, Control::of(t));
        socket.protocol.transmit(io, bytes, to.as_ref(), control).await
    })
    .await
}

pub(super) async fn receive_from(
    t: &Thread,
    open: &Open,
    buffers: Buffers<'_>,
    flags: i32,
    sender: Reply<'_>,
) -> Result {
    Ok(receive(t, open, &buffers, flags, sender).await?.result(flags))
}

pub(super) async fn receive_message(
    t: &Thread,
    open: &Open,
    at: Ptr<'_, MessageHeader>,
    flags: i32,
) -> Result {
    let (memory, header) = (&t.process.memory, at.read()?);
    let buffers = Buffers::list(memory.pointer(header.buffers), header.buffer_count)?;
    let sender = Reply {
        to: memory.pointer(header.name),
        len: at.field(offset_of!(MessageHeader, name_len)),
    };
    let got = receive(t, open, &buffers, flags, sender).await?;
    let (result, is_longer) = (got.result(flags), got.whole > got.copied);
    let room = if header.control == 0 { 0 } else { header.control_len as usize };

    let (control, is_cut) =
        got.control.receive(t, room, flags, (&sockets::of(open)?.options, got.from.as_ref()));
    memory.write_bytes(header.control, &control)?;
    let told = if is_longer { MSG_TRUNC } else { 0 } | if is_cut { libc::MSG_CTRUNC } else { 0 };
    let flags = told | flags & libc::MSG_CMSG_CLOEXEC;
    at.write(&MessageHeader { control_len: control.len() as u64, flags, ..at.read()? })?;
    Ok(result)
}

pub(super) async fn send_message(
    t: &Thread,
    open: &Open,
    at: Ptr<'_, MessageHeader>,
    flags: i32,
) -> Result {
    let header = at.read()?;
    let name = [header.name, header.name_len.into()];
    let to = (!name.contains(&0)).then(|| Name::decode(t, &name)).transpose()?;
    let buffers = Buffers::list(t.process.memory.pointer(header.buffers), header.buffer_count)?;
    let control = Control::read(t, header.control, header.control_len)?;
    send(t, open, buffers, flags, (to, control)).await
}

/// `recvmmsg` and `sendmmsg`. An error after the first message only ends the call.
pub(super) async fn many(
    (first, count): (Ptr<'_, BatchEntry>, u32),
    mut flags: i32,
    limit: Option<Duration>,
    one: impl AsyncFn(Ptr<'_, MessageHeader>, i32) -> Result,
) -> Result {
    let (end, count) = (limit.map(Deadline::after), u64::from(count).min(libc::UIO_MAXIOV as u64));
    for index in 0..count {
        let entry = first.element(index);
        let len = match one(entry.field(offset_of!(BatchEntry, header)), flags).await {
            Err(_) if index > 0 => return Ok(index),
            len => len? as u32,
        };
        entry.field(offset_of!(BatchEntry, len)).write(&len)?;
        if end.is_some_and(|end| end.left().is_zero()) {
            return Ok(index + 1);
        } else if flags & libc::MSG_WAITFORONE != 0 {
            flags |= MSG_DONTWAIT;
        }
    }
    Ok(count)
}
