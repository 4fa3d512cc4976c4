//! Wrong clocks, what nodes hear of them, and the error that the manual allows a node for that.
//!
//! The rules are those of `node/docs/consistency-reference.md#wrong-clocks`.

use starling::domain::clocks::{Clocks, LocalTime, MajorityTime, Reading};
use starling::domain::quorum::Need;
use starling_harness::plan::draw::signed;

use super::super::name;
use super::cluster::{Cluster, Event, instant};
use super::promises::Window;
use crate::dice::Die;

/// The error of a time by right clocks, beside a round trip.
const ERROR_MS: u64 = 100;

/// Clocks are read each second. So a node surely still counts a reading of this age.
const COUNTED_MS: u64 = 2_000;

/// No node counts an older reading.
pub(super) const FORGOTTEN_MS: u64 = 5_000;

/// The last response of a replica to a ping.
#[derive(Clone, Copy)]
pub(super) struct Pong {
    pub(super) reading: Reading,
    /// The true times of the ping and of its response.
    pub(super) sent_ms: u64,
    pub(super) heard_ms: u64,
    /// True if the clock was right.
    pub(super) is_right: bool,
}

/// The wrong clocks of an episode.
#[derive(Default)]
pub(super) struct Skew {
    /// The most by which any clock was behind, and ahead.
    behind_ms: u64,
    ahead_ms: u64,
}

/// The time of a request.
#[derive(Clone, Copy)]
pub(super) struct RequestTime {
    /// What its node works out.
    pub(super) time: MajorityTime,
    /// The times from which a TTL may count.
    pub(super) start: Window,
    /// The times by which values may be hidden.
    pub(super) end: Window,
    /// The times that it may be ordered by.
    pub(super) order: Window,
}

impl Cluster {
    pub(super) fn local_time(&self, node: usize) -> LocalTime {
        let node = &self.nodes[node];
        LocalTime {
            monotonic: instant(self.elapsed_ms() - node.suspended_ms),
            wall_ms: self.now_ms().saturating_add_signed(node.offset_ms),
        }
    }

    /// Steps the clock of `node` to a wrong time, or to the right one.
    pub(super) fn set_clock(&mut self, node: usize, die: &mut Die) {
        let offset_ms = if die.chance(25) { 0 } else { signed(die, 30, 100_000) };
        // A clock that was wrong a moment ago still counts as wrong for those that have read it.
        let now_ms = self.now_ms();
        let is_wrong = |other: &usize| {
            let other = &self.nodes[*other];
            other.offset_ms != 0 || now_ms < other.corrected_ms + FORGOTTEN_MS
        };
        let others_wrong = self.replicas().filter(|other| *other != node).filter(is_wrong).count();
        if offset_ms == 0 || node == self.proxy() || 2 * (others_wrong + 1) <= self.proxy() {
            self.step_clock(node, offset_ms);
        }
    }

    /// The clock of `node` is wrong for a while, and then another one. The correction of the first
    /// may go unheard.
    pub(super) fn move_wrong_clock(&mut self, node: usize, die: &mut Die) {
        self.set_clock(node, die);
        self.run_for(COUNTED_MS);
        if die.chance(50) {
            self.cut_links(node, die);
        }
        self.step_clock(node, 0);
        self.run_for(FORGOTTEN_MS);
        self.set_clock(die.index(self.nodes.len()), die);
        self.run_for(COUNTED_MS);
    }

    pub(super) fn step_clock(&mut self, node: usize, offset_ms: i64) {
        let now_ms = self.now_ms();
        let stepped = &mut self.nodes[node];
        if stepped.offset_ms == offset_ms {
            return;
        }
        stepped.offset_ms = offset_ms;
        stepped.corrected_ms = now_ms;
        stepped.doubts_before_ms = now_ms + 1;
        if offset_ms < 0 {
            self.skew.behind_ms = self.skew.behind_ms.max(offset_ms.unsigned_abs());
        } else {
            self.skew.ahead_ms = self.skew.ahead_ms.max(offset_ms.unsigned_abs());
        }
        self.journal.say(format!("the clock of {} is off by {offset_ms} ms", name(node)));
    }

    /// Lets `node` ask each replica that it reaches for its clock.
    pub(super) fn ping_all(&mut self, node: usize) {
        let sent = self.local_time(node);
        let sent_ms = self.now_ms();
        for replica in self.replicas() {
            if replica == node || !self.reaches(node, replica) {
                continue;
            }
            let there_ms = self.die.within(0, self.delay_max_ms);
            let back_ms = self.die.within(0, self.delay_max_ms);
            let wall_ms = self.local_time(replica).wall_ms + there_ms;
            let reading = Reading { wall_ms, sent, heard: sent.monotonic };
            let is_right = self.nodes[replica].offset_ms == 0;
            let pong = Pong { reading, sent_ms, heard_ms: sent_ms, is_right };
            self.send(node, there_ms + back_ms, Event::Pong { from: replica, pong });
        }
    }

    pub(super) fn take_pong(&mut self, node: usize, from: usize, mut pong: Pong) {
        pong.reading.heard = self.local_time(node).monotonic;
        pong.heard_ms = self.now_ms();
        let known = &mut self.nodes[node].pongs[from];
        if known.is_none_or(|known| known.sent_ms <= pong.sent_ms) {
            *known = Some(pong);
        }
    }

    /// The time of a request at `node`, and what the manual allows it to be.
    pub(super) fn request_time(&self, node: usize) -> RequestTime {
        let now_ms = self.now_ms();
        let own = &self.nodes[node];
        // The replicas whose clocks it surely knows, and the right ones among them.
        let mut known = usize::from(node != self.proxy());
        let mut right = usize::from(node != self.proxy() && own.offset_ms == 0);
        let mut round_trip_ms = 0;
        for pong in own.pongs.iter().flatten() {
            if now_ms <= pong.heard_ms + FORGOTTEN_MS + own.suspended_ms {
                round_trip_ms = round_trip_ms.max(pong.heard_ms - pong.sent_ms);
            }
            if now_ms <= pong.sent_ms + COUNTED_MS && pong.sent_ms >= own.doubts_before_ms {
                known += 1;
                right += usize::from(pong.is_right);
            }
        }
        // A suspend is no part of a round trip.
        let error_ms = ERROR_MS + round_trip_ms.min(FORGOTTEN_MS);
        let exact = Window { earliest_ms: now_ms - error_ms, latest_ms: now_ms + error_ms };
        let time = self.majority_time(node);
        if right >= self.majority() {
            return RequestTime { time, start: exact, end: exact, order: exact };
        }
        // Values may live longer by the offset of any clock.
        let order = Window {
            earliest_ms: exact.earliest_ms - self.skew.behind_ms,
            latest_ms: exact.latest_ms + self.skew.ahead_ms,
        };
        // They end no earlier than a majority says, or without one than the own clock does.
        let own_ms = if known >= self.majority() { 0 } else { own.offset_ms };
        let start =
            Window { earliest_ms: exact.earliest_ms.saturating_add_signed(own_ms.min(0)), ..order };
        let end =
            Window { latest_ms: exact.latest_ms.saturating_add_signed(own_ms.max(0)), ..order };
        RequestTime { time, start, end, order }
    }

    /// Asks the node's own code for the time.
    fn majority_time(&self, node: usize) -> MajorityTime {
        let now = self.local_time(node);
        let mut replicas = Vec::new();
        let mut heard = Vec::new();
        for replica in self.replicas() {
            if replica == node {
                replicas.push((replica, Reading::own(now)));
            } else if let Some(pong) = self.nodes[node].pongs[replica] {
                replicas.push((replica, pong.reading));
                heard.push(pong.reading);
            }
        }
        let majority = Need { of: self.replicas().collect(), required: self.majority() as u8 };
        Clocks { now, replicas, majorities: vec![majority] }.time(|| heard)
    }
}
