//! Emits the [events](event::witness) by which the simulator checks each engine by itself. In
//! production it does nothing.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use super::{Engine, LocalCopy};
use starling_domain::event::{self, Promise};
use starling_domain::key::{Key, Token};
use starling_domain::object::{Content, Object, Sibling};
use starling_domain::ring::handover::Holding;
use starling_runtime::fs;

/// Follows the writes of one engine.
#[derive(Debug, Default)]
pub(crate) struct Witness {
    writes: AtomicU64,
    last_batch: AtomicU64,
}

/// A read that began after so many writes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading(u64);

impl Witness {
    pub(crate) fn written(&self, key: &Key, object: &Object, batch: u64) {
        if event::ARE_READ {
            self.writes.fetch_add(1, Relaxed);
            self.last_batch.store(batch, Relaxed);
            event::EngineWritten { batch }.note();
            note_entry(key, Some(object));
            let lasts = |sibling: &Sibling| {
                matches!(sibling.content, Content::Value(_)) && sibling.expires_at_ms.is_none()
            };
            if object.siblings().iter().any(lasts) {
                event::EntryLasts { digest: event::Hash(object.digest()) }.note();
            }
        }
    }

    pub(crate) fn begin_read(&self) -> Reading {
        Reading(if event::ARE_READ { self.writes.load(Relaxed) } else { 0 })
    }
}

impl Reading {
    pub(crate) fn found(self, key: &Key, copy: LocalCopy) -> LocalCopy {
        if event::ARE_READ {
            let (LocalCopy::Verified(object) | LocalCopy::Unverified(object)) = &copy;
            event::EngineRead { after: self.0, is_verified: copy.is_verified() }.note();
            note_entry(key, object.as_deref());
        }
        copy
    }

    /// A page that `is_full` ends at its last entry.
    pub(crate) fn scanned(
        self,
        (from, to): (&Bound<Key>, &Bound<Key>),
        entries: &[(Key, Arc<Object>)],
        is_full: bool,
    ) {
        if event::ARE_READ {
            let token = |bound: &Bound<Key>, end| match bound {
                Bound::Included(key) | Bound::Excluded(key) => key.token(),
                Bound::Unbounded => Token(end),
            };
            let last = entries.last().filter(|_| is_full).map(|(key, _)| key.token());
            // Its caller asks which ranges are verified.
            event::EngineRead { after: self.0, is_verified: false }.note();
            entries.iter().for_each(|(key, object)| note_entry(key, Some(object)));
            event::EntriesEnd { low: token(from, 0), high: last.unwrap_or(token(to, u64::MAX)) }
                .note();
        }
    }
}

fn note_entry(key: &Key, object: Option<&Object>) {
    let digest = object.filter(|object| !object.is_empty()).map_or(0, Object::digest);
    event::EntryAt { key: key.token() }.note();
    event::EntryIs { key: event::Word(key.word()), digest: event::Hash(digest) }.note();
}

/// Says which replicas the ring file lets the node serve.
pub(crate) fn holdings_stored(holdings: &[Holding]) {
    if !event::ARE_READ {
        return;
    }
    let mut masks: BTreeMap<(u32, u32), u64> = BTreeMap::new();
    for (partition, holding) in (0_u32..).zip(holdings) {
        if let Some(replica) = holding.served() {
            *masks.entry((replica.0.into(), partition / 64 * 64)).or_default() |=
                1 << (partition % 64);
        }
    }
    event::RingFileStored.note();
    for (of, mask) in masks {
        event::HoldingsStored { of, mask }.note();
    }
}

/// Says that the node relies on `path` from now on.
pub fn trust(promise: Promise, path: &Path) {
    if event::ARE_READ {
        event::FileTrusted { promise, is_durable: fs::is_durable(path) }.note();
    }
}

impl Engine {
    /// Returns a function that says that the node relies on all writes before this call.
    pub fn promise(&self, promise: Promise) -> impl FnOnce() + use<> {
        let batch = self.shared.witness.last_batch.load(Relaxed);
        move || {
            if event::ARE_READ {
                event::LogTrusted { promise, batch }.note();
            }
        }
    }
}
