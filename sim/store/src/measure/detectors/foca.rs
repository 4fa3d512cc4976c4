//! Runs foca in the simulation: SWIM with the extensions of `Config::new_lan`.
//!
//! foca has no clock and asks its caller for timers. This adapter keeps them in the order of foca's
//! own agent example. The identity of a member comes from that example too: an address, and a
//! number that grows when the member rejoins.
//!
//! An announcement can be lost. So a member that knows no other member announces itself every
//! second.
//!
//! foca reports members as up or down, but not as suspect.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use foca::{
    Config, Foca, Identity, NoCustomBroadcast, Notification, PostcardCodec, Runtime, Timer,
};
use rand::Rng as _;
use rand_chacha::ChaCha8Rng;
use serde::{Deserialize, Serialize};
use starling::runtime::time::Instant;

use super::{Belief, Detector, Factory, MemberIndex, Outbox, StartInfo, address_of, index_of};

/// Time between announcements of a member that knows no other member.
const ANNOUNCE_EVERY: Duration = Duration::from_secs(1);

/// Starts foca machines.
#[derive(Clone, Copy, Debug, Default)]
pub struct FocaFactory;

impl Factory for FocaFactory {
    fn name(&self) -> &'static str {
        "foca"
    }

    fn settings(&self) -> String {
        "foca 2.0.0, Config::new_lan(members): probe every 1 s, answer within 0.5 s, 3 indirect \
         probes, suspect to down after 4 s up to 10 members and 8 s at 100, gossip every 0.2 s to \
         3; identities renew themselves"
            .to_owned()
    }

    fn start(&self, info: StartInfo) -> Box<dyn Detector> {
        let members = u32::try_from(info.members).ok().and_then(NonZeroU32::new);
        let config = Config::new_lan(members.expect("a run has members, and not very many"));
        // An identity raises its number when it renews itself. A step of 1,000 keeps the numbers of
        // two starts apart.
        let own = Id { addr: address_of(info.index), bump: info.starts * 1_000 };
        let machine = Foca::new(own, config, info.rng, PostcardCodec);
        let timers = Timers { now: info.now, heap: BinaryHeap::new(), order: 0 };
        Box::new(FocaDetector { machine, timers, seeds: info.seeds, announce_at: info.now })
    }
}

/// The identity of a member: its address, and a number that is higher for newer processes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Id {
    addr: SocketAddr,
    bump: u64,
}

impl Identity for Id {
    type Addr = SocketAddr;

    fn renew(&self) -> Option<Self> {
        Some(Self { addr: self.addr, bump: self.bump.wrapping_add(1) })
    }

    fn addr(&self) -> SocketAddr {
        self.addr
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.bump > adversary.bump
    }
}

/// Pending timers, by time, then by foca's order, then by age.
struct Timers {
    now: Instant,
    heap: BinaryHeap<Reverse<(Instant, Timer<Id>, u64)>>,
    order: u64,
}

/// Receives what foca sends, reports and schedules.
struct Callbacks<'a> {
    timers: &'a mut Timers,
    out: &'a mut Outbox,
}

impl Runtime<Id> for Callbacks<'_> {
    fn notify(&mut self, notification: Notification<'_, Id>) {
        match notification {
            Notification::MemberUp(id) => self.out.believe(index_of(id.addr), Belief::Up),
            Notification::MemberDown(id) => self.out.believe(index_of(id.addr), Belief::Down),
            Notification::Rename(..)
            | Notification::Active
            | Notification::Idle
            | Notification::Defunct
            | Notification::Rejoin(_) => {}
        }
    }

    fn send_to(&mut self, to: Id, data: &[u8]) {
        self.out.send(index_of(to.addr), data.to_vec());
    }

    fn submit_after(&mut self, event: Timer<Id>, after: Duration) {
        self.timers.order += 1;
        self.timers.heap.push(Reverse((self.timers.now + after, event, self.timers.order)));
    }
}

struct FocaDetector {
    machine: Foca<Id, PostcardCodec, ChaCha8Rng, NoCustomBroadcast>,
    timers: Timers,
    seeds: Vec<MemberIndex>,
    announce_at: Instant,
}

impl FocaDetector {
    fn announce(&mut self, rng: &mut ChaCha8Rng, out: &mut Outbox) {
        self.announce_at = self.timers.now + ANNOUNCE_EVERY;
        if self.machine.num_members() > 0 || self.seeds.is_empty() {
            return;
        }
        let pick = rng.next_u64() % self.seeds.len() as u64;
        let seed = self.seeds[usize::try_from(pick).expect("below a length")];
        let dst = Id { addr: address_of(seed), bump: 0 };
        let callbacks = Callbacks { timers: &mut self.timers, out };
        self.machine.announce(dst, callbacks).expect("an announcement fits into a datagram");
    }
}

impl Detector for FocaDetector {
    fn next_tick(&self) -> Instant {
        let timer = self.timers.heap.peek().map(|Reverse((at, ..))| *at);
        timer.map_or(self.announce_at, |at| at.min(self.announce_at))
    }

    fn tick(&mut self, now: Instant, rng: &mut ChaCha8Rng, out: &mut Outbox) {
        self.timers.now = now;
        while let Some(Reverse((at, ..))) = self.timers.heap.peek() {
            if *at > now {
                break;
            }
            let Some(Reverse((_, timer, _))) = self.timers.heap.pop() else { break };
            let callbacks = Callbacks { timers: &mut self.timers, out };
            // foca documents these errors as harmless. Its example only logs them.
            drop(self.machine.handle_timer(timer, callbacks));
        }
        if self.announce_at <= now {
            self.announce(rng, out);
        }
    }

    fn receive(
        &mut self,
        now: Instant,
        _from: MemberIndex,
        content: &[u8],
        _rng: &mut ChaCha8Rng,
        out: &mut Outbox,
    ) {
        self.timers.now = now;
        let callbacks = Callbacks { timers: &mut self.timers, out };
        drop(self.machine.handle_data(content, callbacks));
    }
}
