//! Short reads and writes: those that move fewer bytes than they could.
//!
//! Each looks as if the rest had arrived, or had found room, right after the call. So it wakes the
//! caller, which an edge-triggered epoll needs, and no read is cut once the stream's end is known.

use std::task::Context;

use rand::RngExt as _;
use starling_events::{Packed, world as events};

use super::connection::{ConnId, Fin, State};
use crate::world::World;

impl World {
    /// Returns how many of `len` bytes a read may take now.
    pub(super) fn read_limit(&mut self, id: ConnId, len: usize, cx: &Context<'_>) -> usize {
        let open = self.net.connections.get(id).filter(|c| c.state == State::Established);
        let possible = open.filter(|c| !c.incoming.fin).map_or(0, |c| c.incoming.unread());
        let event = |bytes, possible| events::TcpShortRead { bytes, possible }.pack();
        self.cut_short(event, possible.min(len), cx).unwrap_or(len)
    }

    /// Returns how many of `len` bytes a write may give now.
    pub(super) fn write_limit(&mut self, id: ConnId, len: usize, cx: &Context<'_>) -> usize {
        let open = self.net.connections.get(id).filter(|c| c.state == State::Established);
        let open = open.filter(|c| c.out.fin == Fin::Open);
        let possible = open.map_or(0, |c| c.out.room(c.tuning.send_buffer(&self.net.tcp)));
        let event = |bytes, possible| events::TcpShortWrite { bytes, possible }.pack();
        self.cut_short(event, possible.min(len), cx).unwrap_or(len)
    }

    /// Fewer than the `possible` bytes, if this call is to be short.
    fn cut_short(
        &mut self,
        event: fn(usize, usize) -> Packed<'static>,
        possible: usize,
        cx: &Context<'_>,
    ) -> Option<usize> {
        let share = self.net.tcp.short_io;
        if share <= 0.0 || possible < 2 || !self.net.rng.random_bool(share.min(1.0)) {
            return None;
        }
        let moved = self.net.rng.random_range(1..possible);
        self.emit(self.current(), event(moved, possible));
        self.wake.push(cx.waker().clone());
        Some(moved)
    }
}
