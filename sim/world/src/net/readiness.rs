//! The calls on TCP connections that wait without moving bytes, or move bytes without waiting.
//!
//! A connection wakes one reader and one writer: the task that has polled last.

use std::future::poll_fn;
use std::io;
use std::task::{Context, Poll, Waker};

use tokio::io::ReadBuf;

use super::address::os_error;
use super::connection::{Fin, State};
use super::stream::{End, OwnedReadHalf, OwnedWriteHalf, ReadHalf, TcpStream, WriteHalf};
use crate::world;

macro_rules! reads {
    ($stream:ty $(, $unique:tt)?) => {
        impl $stream {
            /// Waits for bytes and copies them. They stay unread. Returns 0 at the stream's end.
            ///
            /// # Errors
            /// Those of a read.
            pub async fn peek(&$($unique)? self, buf: &mut [u8]) -> io::Result<usize> {
                self.readable().await?;
                self.end.peek(buf)
            }

            /// Waits until a read would not wait.
            ///
            /// # Errors
            /// None in simulation.
            pub async fn readable(&self) -> io::Result<()> {
                poll_fn(|cx| ready_if(self.end.is_readable(Some(cx)))).await
            }

            /// Reads the bytes that have arrived.
            ///
            /// # Errors
            /// `WouldBlock` if there are none, or those of a read.
            pub fn try_read(&self, buf: &mut [u8]) -> io::Result<usize> {
                let mut buf = ReadBuf::new(buf);
                attempt(self.end.is_readable(None), |cx| self.end.poll_read(cx, &mut buf))?;
                Ok(buf.filled().len())
            }
        }
    };
}

macro_rules! writes {
    ($stream:ty) => {
        impl $stream {
            /// Waits until a write would not wait.
            ///
            /// # Errors
            /// None in simulation.
            pub async fn writable(&self) -> io::Result<()> {
                poll_fn(|cx| ready_if(self.end.is_writable(Some(cx)))).await
            }

            /// Writes the bytes for which there is room.
            ///
            /// # Errors
            /// `WouldBlock` if there is none, or those of a write.
            pub fn try_write(&self, buf: &[u8]) -> io::Result<usize> {
                let bufs = [io::IoSlice::new(buf)];
                attempt(self.end.is_writable(None), |cx| self.end.poll_write(cx, &bufs))
            }
        }
    };
}

reads!(TcpStream);
reads!(OwnedReadHalf, mut);
reads!(ReadHalf<'_>, mut);
writes!(TcpStream);
writes!(OwnedWriteHalf);
writes!(WriteHalf<'_>);

fn ready_if(is_ready: bool) -> Poll<io::Result<()>> {
    if is_ready { Poll::Ready(Ok(())) } else { Poll::Pending }
}

/// Polls only a call that `is_ready`. Any other would take the place of a task that waits.
fn attempt<T>(
    is_ready: bool,
    poll: impl FnOnce(&Context<'_>) -> Poll<io::Result<T>>,
) -> io::Result<T> {
    if is_ready && let Poll::Ready(result) = poll(&Context::from_waker(Waker::noop())) {
        return result;
    }
    Err(io::ErrorKind::WouldBlock.into())
}

impl End {
    /// If false, `waiter` is woken when that may have changed.
    fn is_readable(&self, waiter: Option<&Context<'_>>) -> bool {
        world::with(|w| {
            let Some(c) = w.net.connections.get_mut(self.id) else { return false };
            let is_ready = c.incoming.unread() > 0 || c.incoming.fin || c.state == State::Broken;
            if !is_ready && let Some(cx) = waiter {
                c.wait_to_read(cx);
            }
            is_ready
        })
    }

    /// If false, `waiter` is woken when that may have changed.
    fn is_writable(&self, waiter: Option<&Context<'_>>) -> bool {
        world::with(|w| {
            let Some(c) = w.net.connections.get_mut(self.id) else { return false };
            let has_room = c.is_muted || c.out.room(c.tuning.send_buffer(&w.net.tcp)) > 0;
            let is_ready = has_room || c.out.fin != Fin::Open || c.state == State::Broken;
            if !is_ready && let Some(cx) = waiter {
                c.wait_to_write(cx);
            }
            is_ready
        })
    }

    /// For a connection that is readable.
    fn peek(&self, buf: &mut [u8]) -> io::Result<usize> {
        world::with(|w| {
            let Some(c) = w.net.connections.get_mut(self.id) else { return Ok(0) };
            if c.incoming.unread() == 0
                && let Some(error) = c.error.take()
            {
                return Err(os_error(error));
            }
            let bytes = c.incoming.peek(buf.len());
            buf[..bytes.len()].copy_from_slice(&bytes);
            Ok(bytes.len())
        })
    }
}
