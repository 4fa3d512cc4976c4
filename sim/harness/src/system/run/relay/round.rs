//! The record of a *round*: one client's run of each test in turn.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use starling_world::net::divert::{Diverted, Mark};
use tokio::sync::SetOnce;

use super::exchange::{Exchange, Treatment};
use super::message::Words;
use super::turns::Lane;
use crate::sync::lock;

/// A round with more requests or bytes is no longer recorded.
const ENTRIES_MAX: usize = 20_000;
const BYTES_MAX: usize = 64 << 20;

/// What the relay does for a round, beside recording it.
#[derive(Default)]
pub(in crate::system::run) enum Handling {
    #[default]
    Nothing,
    /// It holds the tests during an outage, and resends their broken requests.
    Carry,
    /// It holds and resends where it did so for this round, although there is no fault.
    Imitate(Arc<Round>),
    /// It lets each request wait for its turn with another round.
    TakeTurns(Lane),
    /// It passes on so many responses. At the next good one, the round [stops](Round::stopped).
    StopAfter(usize),
}

pub(in crate::system::run) struct Round {
    pub(in crate::system::run) mark: Mark,
    pub(in crate::system::run) handling: Handling,
    pub(in crate::system::run) stopped: SetOnce<()>,
    /// The round before the faults.
    pub(super) usual: Option<Arc<Round>>,
    record: Mutex<Record>,
}

#[derive(Default)]
pub(super) struct Record {
    pub(super) entries: Vec<Arc<Entry>>,
    by_name: BTreeMap<String, Vec<Arc<Entry>>>,
    pub(super) tests: Vec<TestRun>,
    pub(super) bytes: usize,
    /// When the present test last sent or got anything.
    pub(super) active_ns: Option<u64>,
    pub(super) responses: usize,
}

/// One test of a round. Its times are on the tests' clock.
#[derive(Clone, Copy, Default)]
pub(super) struct TestRun {
    /// The relay may hold it, and repeat its requests.
    pub(super) is_carried: bool,
    pub(super) began_ns: u64,
    pub(super) ended_ns: Option<u64>,
    /// The time from its last request or response to its end.
    pub(super) last_pause_ns: u64,
    /// The machine that it ran on has gone down under it.
    pub(super) is_cut_off: bool,
}

/// An exchange, and its place in its round.
pub(super) struct Entry {
    /// The place of its test.
    pub(super) test: usize,
    pub(super) route: Diverted,
    /// Such as `GET /orders/*`, and how many before it had this name.
    pub(super) name: String,
    count: usize,
    /// Its place among all entries.
    place: usize,
    /// For how long the test had been silent before it.
    pub(super) pause_ns: u64,
    /// The same request in the round before the faults.
    pub(super) usual: Option<Arc<Entry>>,
    exchange: Mutex<Exchange>,
}

impl Round {
    pub(super) fn new(mark: Mark, handling: Handling, usual: Option<Arc<Self>>) -> Self {
        Self { mark, handling, usual, stopped: SetOnce::new(), record: Mutex::default() }
    }

    pub(super) fn record(&self) -> MutexGuard<'_, Record> {
        lock(&self.record)
    }

    /// Records an exchange that has just begun.
    pub(super) fn add(&self, route: Diverted, name: String, exchange: Exchange) -> Arc<Entry> {
        let mut record = self.record();
        let mut entry = Entry {
            test: record.tests.len().saturating_sub(1),
            route,
            count: record.by_name.get(&name).map_or(0, Vec::len),
            place: record.entries.len(),
            name,
            pause_ns: record.active_ns.map_or(0, |ns| exchange.began_ns.saturating_sub(ns)),
            usual: None,
            exchange: Mutex::new(exchange),
        };
        entry.usual = self.usual.as_ref().and_then(|usual| usual.counterpart(&entry));
        let entry = Arc::new(entry);
        if !record.is_full() {
            record.entries.push(Arc::clone(&entry));
            record.by_name.entry(entry.name.clone()).or_default().push(Arc::clone(&entry));
        }
        entry
    }

    /// The entry of this round that stands for one of another. A poll may repeat more often, and an
    /// id without digits gives a request another name.
    pub(super) fn counterpart(&self, other: &Entry) -> Option<Arc<Entry>> {
        let record = self.record();
        let method = |entry: &Entry| entry.name.split(' ').next().map(str::to_owned);
        match record.by_name.get(&other.name) {
            Some(alike) => alike.get(other.count).or(alike.last()).cloned(),
            None => {
                record.entries.get(other.place).filter(|own| method(own) == method(other)).cloned()
            }
        }
    }

    /// All entries but the openings of connections.
    pub(super) fn requests(&self) -> Vec<Arc<Entry>> {
        let mut all = self.record().entries.clone();
        all.retain(|entry| !entry.exchange().is_opening());
        all
    }

    /// What was done for the counterpart of `entry` in the round that this one imitates.
    pub(super) fn imitated(&self, entry: &Entry) -> Treatment {
        let Handling::Imitate(original) = &self.handling else { return Treatment::default() };
        let same = original.counterpart(entry).filter(|same| same.count == entry.count);
        same.map(|same| same.exchange().treatment).unwrap_or_default()
    }

    /// True if the test that runs now is to be carried through an outage.
    pub(super) fn is_carried(&self) -> bool {
        let is_due = |test: &TestRun| test.is_carried && test.ended_ns.is_none();
        matches!(self.handling, Handling::Carry) && self.record().tests.last().is_some_and(is_due)
    }

    /// The words of its targets and bodies.
    pub(super) fn sent_words(&self) -> Words {
        self.requests().iter().flat_map(|entry| entry.exchange().request.words()).collect()
    }

    /// True if it has sent just what the round before the faults did.
    pub(in crate::system::run) fn has_no_new_data(&self) -> bool {
        self.usual.as_ref().is_some_and(|usual| usual.sent_words() == self.sent_words())
    }
}

impl Record {
    pub(super) const fn is_full(&self) -> bool {
        self.entries.len() >= ENTRIES_MAX || self.bytes >= BYTES_MAX
    }
}

impl Entry {
    pub(super) fn exchange(&self) -> MutexGuard<'_, Exchange> {
        lock(&self.exchange)
    }

    /// Calls `compare` with its exchange and the usual one.
    pub(super) fn with_usual<T>(
        &self,
        compare: impl FnOnce(&Exchange, Option<&Exchange>) -> T,
    ) -> T {
        let usual = self.usual.as_ref().map(|usual| usual.exchange());
        compare(&self.exchange(), usual.as_deref())
    }

    /// Its request, for a sentence.
    pub(super) fn quoted(&self) -> String {
        let line = crate::text::as_text(self.exchange().request.line().as_bytes());
        format!("`{}`", crate::text::shorten(&line, 100))
    }
}
