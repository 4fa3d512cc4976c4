//! Repeats the reads of a test after the recovery: to see whether its data is still there, or
//! whether what it has waited for has come.
//!
//! Responses have times, counters and random tokens. So only their status and their *firm* words
//! count: those that the round has sent itself, and those that the round before the faults got too.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Relay;
use super::message::{Message, Words};
use super::resend::{Backoff, fetch};
use super::round::{Entry, Handling, Round};
use crate::plan::rows::Fault;

/// The most reads of one test that are repeated.
const READS_MAX: usize = 8;
/// A test that is silent for this long has slept.
const PAUSE_NS: u64 = 40_000_000;
/// A test has waited in vain if it is silent for so much longer than usual. It also takes some time
/// to report a failure.
const LONGER_NS: u64 = 250_000_000;

/// A read that no longer gets what the test got.
pub(in crate::system::run) struct Loss {
    entry: Arc<Entry>,
    response: Message,
    missing: Words,
}

impl Loss {
    /// The place of its test.
    pub(in crate::system::run) fn test(&self) -> usize {
        self.entry.test
    }

    pub(in crate::system::run) fn sentences(&self) -> String {
        let (request, before) = (self.entry.quoted(), self.entry.exchange().response.summary());
        let lacks = self
            .missing
            .first()
            .map(|word| format!(", which lacks `{}`", crate::text::shorten(word, 60)));
        format!(
            "the test has passed, but what it has read is gone after the recovery.\n\
             {request} got {before}.\nNow it gets {}{}.",
            self.response.summary(),
            lacks.unwrap_or_default()
        )
    }

    /// True if the same read of a `control` round, which has met no fault, keeps what this lost.
    pub(in crate::system::run) async fn is_kept_in(
        &self,
        original: &Round,
        control: &Round,
    ) -> bool {
        let Some(entry) = control.counterpart(&self.entry) else { return false };
        if !entry.exchange().is_read() {
            return false;
        }
        let response = fetch(&entry).await;
        // A word such as a process id is firm only up to the next restart.
        let lasting = &original.sent_words() | &response.words();
        let has_lost =
            !is_same_status(&self.entry, &self.response) || !self.missing.is_disjoint(&lasting);
        has_lost && Self::of(control, &entry, response).is_none()
    }

    fn of(round: &Round, entry: &Arc<Entry>, response: Message) -> Option<Self> {
        let firm = firm_words(round, entry);
        let missing = &(&entry.exchange().response.words() & &firm) - &response.words();
        let is_kept = is_same_status(entry, &response) && missing.is_empty();
        (!is_kept).then(|| Self { entry: Arc::clone(entry), response, missing })
    }
}

impl Relay {
    /// Repeats the reads that follow the last write of each test. Returns those that do not get
    /// their data within the time for readiness.
    pub(in crate::system::run) async fn losses(&self, round: &Round) -> Vec<Loss> {
        let (mut reads, mut backoff) = (last_reads(round), Backoff::within(self.ready_within));
        reads.retain(|entry| !self.leads_to_restarted(&entry.route));
        loop {
            let mut losses = Vec::new();
            for entry in &reads {
                starling_world::system::count("read_repeated");
                losses.extend(Loss::of(round, entry, fetch(entry).await));
            }
            if losses.is_empty() || !backoff.next().await {
                return losses;
            }
            reads = losses.into_iter().map(|loss| loss.entry).collect();
        }
    }

    /// True if the `test` of `round` may have failed only because it has not waited long enough.
    /// If it has waited with reads, one of those must get another response in time.
    pub(in crate::system::run) async fn was_waiting(&self, round: &Round, test: usize) -> bool {
        let is_longer = round
            .usual
            .as_ref()
            .is_none_or(|usual| silence_ns(round, test) >= silence_ns(usual, test) + LONGER_NS);
        if !is_longer && self.is_request_overtaken() {
            return false;
        }
        let run = round.record().tests[test];
        let mut waits = self.waits(round, test);
        let is_repeatable = |entry: &Arc<Entry>| run.is_carried && entry.exchange().is_read();
        let is_blind = if waits.is_empty() {
            run.last_pause_ns >= PAUSE_NS
        } else {
            !waits.iter().all(is_repeatable)
        };
        // A test that was held has had its usual time after the outage.
        if is_blind && (is_longer || !matches!(round.handling, Handling::Carry)) {
            return true;
        }
        waits.retain(is_repeatable);
        let (reads, mut backoff) = (latest(waits), Backoff::within(self.ready_within));
        while !reads.is_empty() && backoff.next().await {
            for entry in &reads {
                if has_moved_on(round, entry, &fetch(entry).await) {
                    return true;
                }
            }
        }
        false
    }

    /// The requests since the fault that follow a pause or repeat the one before, and the reads
    /// right behind those.
    fn waits(&self, round: &Round, test: usize) -> Vec<Arc<Entry>> {
        let (mut waits, mut previous, mut is_wait) = (Vec::new(), Vec::new(), false);
        for entry in self.since_fault(round, test).iter().filter(|entry| entry.test == test) {
            let exchange = entry.exchange();
            if exchange.is_opening() {
                continue;
            }
            is_wait = entry.pause_ns >= PAUSE_NS
                || previous == exchange.request.bytes
                || is_wait && exchange.is_read();
            previous.clone_from(&exchange.request.bytes);
            if is_wait {
                waits.push(Arc::clone(entry));
            }
        }
        waits
    }

    /// True if the step that has waited for another client is part of a request, and not the work
    /// of a worker.
    fn is_request_overtaken(&self) -> bool {
        let Some(from_ns) = self.began_ns(Fault::Overtaking) else { return false };
        let rounds = self.state().rounds.clone();
        let [.., first, second] = &rounds[..] else { return false };
        let to_ns = second.requests().last().map_or(u64::MAX, |last| last.exchange().began_ns);
        first.requests().iter().any(|entry| entry.exchange().spans(from_ns, to_ns))
    }
}

/// A test without a write has none: its next run repeats its reads.
fn last_reads(round: &Round) -> Vec<Arc<Entry>> {
    let mut all = Vec::new();
    for own in round.requests().chunk_by(|one, next| one.test == next.test) {
        let Some(write) = own.iter().rposition(|entry| !entry.exchange().is_read()) else {
            continue;
        };
        if round.record().tests[own[write].test].is_carried {
            all.extend(latest(own[write + 1..].to_vec()));
        }
    }
    all.retain(|entry| {
        entry.with_usual(|own, usual| own.response.is_whole() && !own.is_error_response(usual))
    });
    all
}

/// The last read of each of the last targets.
fn latest(reads: Vec<Arc<Entry>>) -> Vec<Arc<Entry>> {
    let mut by_target = BTreeMap::new();
    for entry in reads.into_iter().rev() {
        let target = (entry.route.target, entry.exchange().request.line().to_owned());
        if by_target.len() < READS_MAX {
            by_target.entry(target).or_insert(entry);
        }
    }
    by_target.into_values().collect()
}

/// The time that a test has spent between its requests, and after the last.
fn silence_ns(round: &Round, test: usize) -> u64 {
    let last_ns = round.record().tests.get(test).map_or(0, |run| run.last_pause_ns);
    let own = round.requests().into_iter().filter(|entry| entry.test == test);
    last_ns + own.map(|entry| entry.pause_ns).sum::<u64>()
}

fn firm_words(round: &Round, entry: &Entry) -> Words {
    let usual = entry.usual.as_ref().map(|usual| usual.exchange().response.words());
    &round.sent_words() | &usual.unwrap_or_default()
}

fn is_same_status(entry: &Entry, response: &Message) -> bool {
    response.is_whole() && response.status() == entry.exchange().response.status()
}

/// True if `response` has another status than the test got, or other words than times and tokens.
fn has_moved_on(round: &Round, entry: &Entry, response: &Message) -> bool {
    /// A longer number may be a time.
    const COUNT_DIGITS_MAX: usize = 4;
    let (firm, before) = (firm_words(round, entry), entry.exchange().response.clone());
    let matters = |word: &String| {
        firm.contains(word) || word.len() <= COUNT_DIGITS_MAX || !word.contains(char::is_numeric)
    };
    let is_compressed = response.text().is_empty() && response.body != before.body;
    response.is_whole()
        && (response.status() != before.status()
            || is_compressed
            || response.words().symmetric_difference(&before.words()).any(matters))
}
