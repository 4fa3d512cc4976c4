//! Keeps the objects that damage did not touch in a range that it makes unverified.
//!
//! An object in an unverified copy may be an old version that the damage brought to light, so it is
//! dropped unless another replica has it too. But an object in a memtable, or in a newer table than
//! the damaged one, is no such version: it was written on top of what the table held while that
//! could be read. It may be the only copy of a write that only this node acked. So these objects
//! are [kept apart](super::written_since) until the range is verified.
//!
//! ```text
//! damage met ──► unverified for reads ──► newer objects to the log ──► unverified in the manifest
//! ```
//!
//! In between, an exchange must drop nothing of the range ([`Verification::salvaged`]). After a
//! crash in between the range counts as verified, and the damage is met again. Ranges that were
//! unverified before are left out: their objects may have been written on top of an old version
//! already.
//!
//! Limits: objects that find no room are not kept. A start that finds a table lost writes the range
//! to the manifest first, so a crash within that start costs what this would have kept.
//!
//! [`Verification::salvaged`]: super::Verification::salvaged

use std::ops::Bound;
use std::sync::Arc;

use super::ranges::{TokenRange, UnverifiedRanges};
use super::written_since::THIS_COPY;
use crate::error::WriteError;
use crate::shared::Shared;
use crate::tree::merge::Merge;
use crate::tree::version::{Version, View};
use starling_domain::event;
use starling_domain::key::{Key, Token};
use starling_domain::knob;
use starling_domain::object::Object;
use starling_runtime::task;

/// Entries that are looked at before other tasks get a turn.
const STEP: usize = 64;
/// Bytes of these entries, at most.
const STEP_BYTES: u64 = 64 << 10;

/// Damage of a table that was met.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Damage {
    /// The range that it makes unverified.
    pub(crate) range: TokenRange,
    /// The level of the damaged table.
    pub(crate) level: u8,
    /// The number of the damaged table.
    pub(crate) table: u64,
}

impl Shared {
    /// Notes damage. Its ranges are unverified when this returns, and soon in the manifest too.
    pub(crate) fn note_damage(self: &Arc<Self>, damage: &[Damage]) {
        if !damage.is_empty() {
            self.loss.set();
        }
        let ranges: Vec<TokenRange> = damage.iter().map(|damage| damage.range).collect();
        let Some((before, new)) = self.verification.mark_unverified(&ranges) else { return };
        let shared = self.clone();
        let damage = damage.to_vec();
        drop(task::spawn(async move {
            salvage(&shared, &before, &damage).await;
            shared.verification.end_salvage(&new);
        }));
    }
}

/// Keeps what `damage` did not touch, of keys that were verified `before`.
pub(crate) async fn salvage(shared: &Arc<Shared>, before: &UnverifiedRanges, damage: &[Damage]) {
    for damage in damage {
        if let Err(error) = salvage_from(shared, before, *damage).await {
            let first = damage.range.first.0;
            let last = damage.range.last.0;
            tracing::warn!(
                first,
                last,
                %error,
                "cannot keep the objects that are newer than a damaged table"
            );
        }
    }
}

async fn salvage_from(
    shared: &Arc<Shared>,
    before: &UnverifiedRanges,
    damage: Damage,
) -> Result<(), WriteError> {
    let keep = |key: &Key, encoded: &[u8]| {
        // Bytes with a right checksum that are no object were written by another release.
        let object = Object::from_bytes(encoded).unwrap_or_default();
        if object.is_empty() || before.contains(key.token()) {
            return Ok(());
        }
        match shared.hints.put(THIS_COPY, key, Arc::new(object), shared.hints.now_ms()) {
            Ok(_soon_durable) => {
                event::ObjectSalvaged { key: key.token(), table: damage.table }.note()
            }
            // A smaller one may find room.
            Err(WriteError::WrittenSinceFull { .. }) => {
                shared.verification.count_unsalvaged();
                event::ObjectUnsalvaged { key: key.token(), table: damage.table }.note();
                tracing::warn!(
                    %key,
                    "no room to keep an object that is newer than a damaged table: \
                     raise hints.bytes_max"
                );
            }
            Err(error) => return Err(error),
        }
        Ok(())
    };
    let start = Bound::Included(Key::lowest(damage.range.first));
    let to = match damage.range.last.0.checked_add(1) {
        Some(behind) => Bound::Excluded(Key::lowest(Token(behind))),
        None => Bound::Unbounded,
    };
    let mut from = start.clone();
    loop {
        let range = (from.as_ref(), to.as_ref());
        let page = shared
            .tree
            .page(range, knob::STEP_ENTRIES.or(STEP), STEP_BYTES)
            .ok_or(WriteError::Closed)?;
        for (key, encoded) in &page.entries {
            keep(key, encoded)?;
        }
        match page.entries.into_iter().next_back() {
            Some((last, _)) if page.more => from = Bound::Excluded(last),
            Some(_) | None => break,
        }
        task::yield_now().await;
    }
    // A memtable that was sealed meanwhile is in this view.
    let view = newer(&shared.tree.view(), damage);
    let mut merge = Merge::of_view(&view, Vec::new(), &start, to);
    let mut count = 0_usize;
    while let Ok(Some((key, encoded))) = merge.next().await {
        keep(&key, &encoded)?;
        count += 1;
        if count.is_multiple_of(knob::STEP_ENTRIES.or(STEP)) {
            task::yield_now().await;
        }
    }
    shared.note_damage(&merge.damage);
    Ok(())
}

/// The part of `view` that is newer than the damaged table.
fn newer(view: &View, damage: Damage) -> View {
    let mut version = Version::default();
    let is_newer = |level: usize, id: u64| match level.cmp(&usize::from(damage.level)) {
        std::cmp::Ordering::Less => true,
        std::cmp::Ordering::Equal => level == 0 && id > damage.table,
        std::cmp::Ordering::Greater => false,
    };
    for (level, tables) in view.version.levels.iter().enumerate() {
        let newer = tables.iter().filter(|live| is_newer(level, live.meta.id));
        newer.for_each(|live| version.add(live.clone()));
    }
    View {
        sealed: view.sealed.clone(),
        version: version.into(),
        unverified_ranges: view.unverified_ranges.clone(),
    }
}
