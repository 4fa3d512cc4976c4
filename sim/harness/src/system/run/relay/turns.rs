//! Lets two rounds send their requests in a given order, one at a time.
//!
//! No two requests then meet in a server. So tests that still fail disturb each other through their
//! data. A round keeps its turn until it comes to its next request, or to its end.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use starling_world::time;

use super::exchange::Exchange;
use super::round::Round;
use crate::sync::lock;

const LOOK: Duration = Duration::from_millis(2);

/// The round, 0 or 1, that has each turn. Its start is its first one. After these, they alternate.
pub(in crate::system::run) type Order = VecDeque<usize>;

/// The part of one round in the turns.
#[derive(Clone)]
pub(in crate::system::run) struct Lane {
    number: usize,
    turns: Arc<Mutex<Turns>>,
}

#[derive(Default)]
struct Turns {
    order: Order,
    last: usize,
    /// The round `last` still has its turn.
    is_taken: bool,
    have_left: [bool; 2],
}

impl Lane {
    pub(in crate::system::run) fn pair(order: Order) -> [Self; 2] {
        let turns = Arc::new(Mutex::new(Turns { order, ..Turns::default() }));
        [0, 1].map(|number| Self { number, turns: Arc::clone(&turns) })
    }

    pub(in crate::system::run) async fn take_turn(&self) {
        while !lock(&self.turns).try_take(self.number) {
            time::sleep(LOOK).await;
        }
    }

    pub(in crate::system::run) fn leave(&self) {
        lock(&self.turns).have_left[self.number] = true;
    }
}

impl Turns {
    fn try_take(&mut self, lane: usize) -> bool {
        if self.have_left.contains(&true) {
            return true;
        }
        self.is_taken &= self.last != lane;
        let next = self.order.front().copied().unwrap_or(1 - self.last);
        if self.is_taken || next != lane {
            return false;
        }
        self.order.pop_front();
        (self.last, self.is_taken) = (lane, true);
        true
    }
}

/// The orders in which the requests of two `rounds` may have taken effect: by their beginnings, by
/// their responses, and in strict alternation.
pub(in crate::system::run) fn orders(rounds: [&Round; 2]) -> Vec<Order> {
    let by = |time_ns: fn(&Exchange) -> u64| {
        let mut turns = Vec::new();
        for (lane, round) in rounds.iter().enumerate() {
            turns.extend(round.record().tests.first().map(|test| (test.began_ns, lane)));
            turns.extend(round.requests().iter().map(|one| (time_ns(&one.exchange()), lane)));
        }
        turns.sort_unstable();
        turns.into_iter().map(|(_, lane)| lane).collect()
    };
    let mut all =
        vec![by(|one| one.began_ns + one.took_ns()), by(|one| one.began_ns), Order::new()];
    all.dedup();
    all
}
