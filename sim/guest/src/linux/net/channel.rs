//! The descriptor between a client and the harness.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::task::Poll;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender};

use super::socket::Protocol;
use crate::linux::fs::bell::Bell;
use crate::linux::fs::file::FileOps;
use crate::linux::{Result, require};

/// A stream of bytes for the guest. The harness gets what the guest writes line by line.
pub(crate) struct Channel {
    bell: Bell,
    incoming: RefCell<(UnboundedReceiver<Vec<u8>>, VecDeque<u8>)>,
    outgoing: RefCell<(UnboundedSender<Vec<u8>>, Vec<u8>)>,
}

impl Channel {
    pub(crate) fn new(
        incoming: UnboundedReceiver<Vec<u8>>,
        outgoing: UnboundedSender<Vec<u8>>,
    ) -> Self {
        let (incoming, outgoing) =
            ((incoming, VecDeque::new()).into(), (outgoing, Vec::new()).into());
        Self { bell: Bell::default(), incoming, outgoing }
    }

    /// A pipe from the harness.
    pub(crate) fn input(incoming: UnboundedReceiver<Vec<u8>>) -> Self {
        Self::new(incoming, tokio::sync::mpsc::unbounded_channel().0)
    }
}

impl FileOps for Channel {
    fn mode(&self) -> u32 {
        libc::S_IFIFO
    }

    fn bell(&self) -> Option<&Bell> {
        Some(&self.bell)
    }

    fn events(&self) -> i32 {
        libc::EPOLLOUT | if self.unread() > 0 { libc::EPOLLIN } else { 0 }
    }

    fn unread(&self) -> usize {
        let (receiver, bytes) = &mut *self.incoming.borrow_mut();
        while let Poll::Ready(Some(more)) = receiver.poll_recv(&mut self.bell.context()) {
            bytes.extend(more);
        }
        bytes.len()
    }

    fn receive(&self, limit: usize, _: bool) -> Result<Vec<u8>> {
        let len = self.unread().min(limit);
        require(len > 0, libc::EAGAIN)?;
        Ok(self.incoming.borrow_mut().1.drain(..len).collect())
    }

    fn send(&self, bytes: &[u8]) -> Result<usize> {
        let (sender, line) = &mut *self.outgoing.borrow_mut();
        line.extend(bytes);
        if line.ends_with(b"\n") {
            sender.send(std::mem::take(line)).ok();
        }
        Ok(bytes.len())
    }
}

impl Protocol for Channel {
    fn identity(&self) -> [i32; 3] {
        [libc::AF_UNIX, libc::SOCK_STREAM, 0]
    }
}
