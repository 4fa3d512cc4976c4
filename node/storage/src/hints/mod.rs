//! Hints: objects that this node keeps for members that could not take them.
//!
//! One merged object is kept for each owner and key, however many writes it stands for. The log has
//! each change of it, in the same batches as the data, so one sync covers both. Hints are in the
//! log and in memory alone. Source: DeCandia et al., "Dynamo" (2007), 4.6.
//!
//! Writes to an unverified copy are [kept apart](super::verified::written_since) in the same way
//! and in the same records of the log. Their owner is empty.
//!
//! Invariant: a hint is in memory only if a batch that is pending or durable has it.

mod clock;
pub(super) mod kept;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::BytesMut;

use self::clock::HintClock;
pub(super) use self::kept::Hints;
use self::kept::Position;
pub use self::kept::{Hint, HintStats};
use super::Options;
use super::commits::group_commit::{Pending, Urgency, record_bytes_max};
use super::commits::{Commits, Ticket};
use super::error::WriteError;
use super::log::record::{RECORD_OVERHEAD_BYTES, Record};
use super::stats::Stats;
use super::tree::Tree;
use super::verified::written_since::THIS_COPY;
use starling_domain::event;
use starling_domain::key::{Key, murmur3};
use starling_domain::knob;
use starling_domain::object::Object;
use starling_runtime::mutant;
use starling_runtime::sync::lock;

/// Hints that are copied or removed at most while the lock is held once.
const HINT_STEP: usize = 256;

/// Bytes of hints, about, that are logged again while the lock is held once.
const CARRY_STEP_BYTES: usize = 128 << 10;

/// The hints of an open engine.
#[derive(Debug)]
pub(super) struct HintStore {
    /// [`Options::hint_bytes_max`], unless a simulation has lifted it.
    pub(super) bytes_max: AtomicU64,
    options: Options,
    commits: Arc<Commits>,
    tree: Arc<Tree>,
    clock: HintClock,
    hints: Mutex<Hints>,
}

/// A change of one hint. It holds the lock of the hints.
pub(super) struct Update<'a> {
    hints: MutexGuard<'a, Hints>,
    hint_bytes_max: u64,
    owner: &'a str,
    key: &'a Key,
    object: Arc<Object>,
    since_ms: u64,
}

impl Update<'_> {
    /// Bytes that the record takes at most.
    pub(super) fn bytes_max(&self) -> usize {
        self.owner.len() + record_bytes_max(self.key, &self.object)
    }

    /// Checks that the hint fits into memory.
    ///
    /// # Errors
    /// [`WriteError::HintsFull`], [`WriteError::WrittenSinceFull`].
    pub(super) fn check_room(&self) -> Result<(), WriteError> {
        let bytes = self.hints.bytes_beside(self.owner);
        let limit = self.hint_bytes_max;
        if self.hints.bytes_with(self.owner, self.key, &self.object) <= limit.max(bytes) {
            return Ok(());
        }
        if event::ARE_READ && self.owner == THIS_COPY {
            event::KeptWriteRefused { key: self.key.token() }.note();
        }
        Err(match self.owner {
            THIS_COPY => WriteError::WrittenSinceFull { bytes, limit },
            _ => WriteError::HintsFull { bytes, limit },
        })
    }

    /// Puts the hint into the open batch and into memory.
    pub(super) fn apply(mut self, pending: &mut Pending) {
        let bytes_max = self.bytes_max();
        let Self { owner, key, object, since_ms, .. } = &self;
        let encode = |out: &mut BytesMut| Record::encode_hint(owner, key, object, *since_ms, out);
        pending.push(bytes_max, Urgency::Now, encode);
        if event::ARE_READ {
            event::HintLogged { hint: event::Hash(word(owner, key)), batch: pending.open_batch() }
                .note();
            // What it has already may come again.
            let kept = self.hints.get(owner, key).map(|hint| hint.object.digest());
            if kept != Some(object.digest()) {
                event::HintKey { key: event::Word(key.word()) }.note();
                event::HintGrown { key: key.token(), owner: event::Member::named(owner) }.note();
            }
        }
        self.hints.insert(self.owner, self.key, self.object, self.since_ms, pending.open_batch());
    }
}

impl HintStore {
    pub(super) fn new(
        options: Options,
        commits: Arc<Commits>,
        tree: Arc<Tree>,
        hints: Hints,
    ) -> Self {
        if event::ARE_READ {
            for ((owner, key), batch) in hints.walk(None, usize::MAX) {
                event::HintRecovered { hint: event::Hash(word(&owner, &key)), batch }.note();
            }
            event::HintsOpened.note();
        }
        let clock = HintClock::after(&hints);
        let bytes_max = AtomicU64::new(options.hint_bytes_max);
        Self { bytes_max, options, commits, tree, clock, hints: Mutex::new(hints) }
    }

    fn lock(&self) -> MutexGuard<'_, Hints> {
        lock(&self.hints)
    }

    /// Now, by the clock by which hints age.
    pub(super) fn now_ms(&self) -> u64 {
        self.clock.now_ms()
    }

    /// Merges `object` into what is kept for `owner` under `key`. `None`: that has it already.
    pub(super) fn update<'a>(
        &'a self,
        owner: &'a str,
        key: &'a Key,
        object: Arc<Object>,
        now_ms: u64,
    ) -> Option<Update<'a>> {
        let hints = self.lock();
        let hint_bytes_max = self.bytes_max.load(Ordering::Relaxed);
        let Some(held) = hints.get(owner, key) else {
            return Some(Update { hints, hint_bytes_max, owner, key, object, since_ms: now_ms });
        };
        let mut merged = Object::clone(&held.object);
        if !merged.merge(&object) {
            return None;
        }
        // Each write that a fallback coordinates brings an actor, and there may be many.
        for actor in merged.prune(self.options.pruning) {
            event::VectorPruned { key: key.token(), actor: event::Hash(actor.word()) }.note();
        }
        let since_ms = if mutant("grown-hint-keeps-its-age") {
            held.since_ms
        } else {
            held.since_ms.max(now_ms)
        };
        Some(Update { hints, hint_bytes_max, owner, key, object: Arc::new(merged), since_ms })
    }

    /// Merges `object` into what is kept for `owner` under `key`, or changes nothing.
    pub(super) fn put(
        &self,
        owner: &str,
        key: &Key,
        object: Arc<Object>,
        now_ms: u64,
    ) -> Result<Ticket, WriteError> {
        self.commits.append(|pending| {
            let Some(update) = self.update(owner, key, object, now_ms) else {
                if pending.is_closing() {
                    return Err(WriteError::Closed);
                }
                if mutant("repeated-hint-waits-for-no-sync") {
                    return Ok(0);
                }
                return Ok(pending.awaited_through());
            };
            pending.admit(&[update.bytes_max()])?;
            update.check_room()?;
            self.tree.lock().shorten_log(pending);
            update.apply(pending);
            Ok(pending.open_batch())
        })
    }

    /// Removes the hint if its object still has `digest`. True if it had.
    ///
    /// # Errors
    /// [`WriteError`]: the log cannot note the end now, so the hint is kept. Else other hints would
    /// take its room, and a restart, which brings it back, would find more than there may be.
    pub(super) fn remove(&self, owner: &str, key: &Key, digest: u64) -> Result<bool, WriteError> {
        self.commits.with(|pending| remove(&mut self.lock(), pending, owner, key, digest))
    }

    /// Removes all hints, and adds their number to `removed`.
    ///
    /// # Errors
    /// [`WriteError`]: the log takes no more now, so the remaining hints are kept.
    pub(super) fn remove_all(&self, removed: &mut u64) -> Result<(), WriteError> {
        loop {
            let step = self.commits.with(|pending| {
                let mut hints = self.lock();
                let some = hints.walk(None, knob::STEP_ENTRIES.or(HINT_STEP));
                for ((owner, key), _batch) in &some {
                    let digest = hints.get(owner, key).map_or(0, |hint| hint.object.digest());
                    *removed += u64::from(remove(&mut hints, pending, owner, key, digest)?);
                }
                Ok::<_, WriteError>(some.len())
            })?;
            if step < knob::STEP_ENTRIES.or(HINT_STEP) {
                return Ok(());
            }
        }
    }

    /// Hints of `owner` behind `after`, until they weigh `limit_bytes`; one at least, if there is
    /// one.
    pub(super) fn page(&self, owner: &str, after: Option<&Key>, limit_bytes: usize) -> Vec<Hint> {
        self.lock().page(owner, after, limit_bytes as u64, knob::STEP_ENTRIES.or(HINT_STEP))
    }

    pub(super) fn get(&self, owner: &str, key: &Key) -> Option<Hint> {
        self.lock().get(owner, key)
    }

    /// All objects that are kept under `key`, merged.
    pub(super) fn merged(&self, key: &Key) -> Option<Arc<Object>> {
        self.lock().merged(key)
    }

    /// For each range, whether it has the key of a hint.
    pub(super) fn are_in(&self, ranges: &[super::TokenRange]) -> Vec<bool> {
        let hints = self.lock();
        ranges.iter().map(|range| hints.holds(range.first, range.last)).collect()
    }

    /// The numbers of each member for which there are hints.
    pub(super) fn owners(&self) -> Vec<HintStats> {
        let mut stats = self.lock().stats();
        stats.retain(HintStats::is_for_member);
        stats
    }

    /// The weight of all hints in memory, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.lock().bytes()
    }

    pub(super) fn add_stats(&self, stats: &mut Stats) {
        let hints = self.lock();
        stats.hints = hints.count();
        stats.hint_bytes = hints.bytes();
        stats.written_since_bytes = hints.bytes_beside(THIS_COPY);
    }
}

/// Hints in a log that loses its front.
impl HintStore {
    /// Looks at some of the hints behind `after`. Returns the lowest and the highest batch that
    /// holds one of them, and where to go on (`None`: these were the last). Batches only rise, so
    /// the lowest of all such answers is never too high.
    pub(super) fn batches(&self, after: Option<&Position>) -> ((u64, u64), Option<Position>) {
        let some = self.lock().walk(after, knob::STEP_ENTRIES.or(HINT_STEP));
        let oldest = some.iter().map(|(_, batch)| *batch).min().unwrap_or(u64::MAX);
        let newest = some.iter().map(|(_, batch)| *batch).max().unwrap_or(0);
        let more = some.len() == knob::STEP_ENTRIES.or(HINT_STEP)
            && !mutant("log-is-kept-for-the-first-hints");
        ((oldest, newest), some.into_iter().next_back().map(|(last, _)| last).filter(|_| more))
    }

    /// Logs some of the hints behind `after` again that only a batch below `below` has, so that the
    /// log may lose that batch. Returns where to go on (`None`: these were the last).
    ///
    /// # Errors
    /// [`WriteError`]: not now. Those that were logged again stay so.
    pub(super) fn carry(
        &self,
        after: Option<&Position>,
        below: u64,
    ) -> Result<Option<Position>, WriteError> {
        self.commits.with(|pending| {
            let mut hints = self.lock();
            let some = hints.walk(after, knob::STEP_ENTRIES.or(HINT_STEP));
            let more = some.len() == knob::STEP_ENTRIES.or(HINT_STEP);
            let mut last = None;
            let mut bytes = 0;
            for (position, batch) in some {
                if bytes > knob::PAGE_BYTES.or(CARRY_STEP_BYTES) {
                    break;
                }
                let (owner, key) = &position;
                if batch < below
                    && let Some(Hint { object, since_ms, .. }) = hints.get(owner, key)
                {
                    let bytes_max = owner.len() + record_bytes_max(key, &object);
                    pending.admit(&[bytes_max])?;
                    pending.push(bytes_max, Urgency::Soon, |out| {
                        Record::encode_hint(owner, key, &object, since_ms, out);
                    });
                    hints.carried(&position, pending.open_batch());
                    if event::ARE_READ {
                        event::HintLogged {
                            hint: event::Hash(word(owner, key)),
                            batch: pending.open_batch(),
                        }
                        .note();
                    }
                    bytes += bytes_max;
                }
                last = Some(position);
            }
            Ok(last.filter(|_| more || bytes > knob::PAGE_BYTES.or(CARRY_STEP_BYTES)))
        })
    }
}

fn remove(
    hints: &mut Hints,
    pending: &mut Pending,
    owner: &str,
    key: &Key,
    digest: u64,
) -> Result<bool, WriteError> {
    let bytes_max = RECORD_OVERHEAD_BYTES + owner.len() + key.size_bytes();
    pending
        .admit_hint_end(bytes_max)
        .inspect_err(|_| event::HintEndRefused { key: key.token() }.note())?;
    let is_same = hints.remove(owner, key, digest);
    if is_same {
        pending.push(bytes_max, Urgency::Soon, |out| {
            Record::encode_hint_done(owner, key, digest, out);
        });
        if event::ARE_READ {
            event::HintUnlogged {
                hint: event::Hash(word(owner, key)),
                batch: pending.open_batch(),
            }
            .note();
        }
    }
    Ok(is_same)
}

/// The number that stands for a hint in events.
fn word(owner: &str, key: &Key) -> u64 {
    key.word() ^ murmur3(owner.as_bytes()).0
}
