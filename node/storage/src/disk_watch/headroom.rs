//! Keeps enough of the disk free for the work that frees more.
//!
//! A delete is a write, and a compaction writes its tables before it removes the old ones. So a
//! disk that is filled to its last byte stays full. Writes are refused earlier, by what they add:
//!
//! | [`Growth`] | needs this much free |
//! |---|---|
//! | a live value | the working space and the margin |
//! | an expired value | the working space and half of the margin |
//! | no new value | the working space and a quarter of the margin |
//! | the delete of its values | the memtable and a quarter of the margin |
//! | the removal of a key | nothing |
//!
//! The *working space* is what it takes to flush all memtables, log all hints again, and compact
//! level 0. The *margin* is a sixteenth of the disk, up to [`MARGIN_BYTES_MAX`].

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use super::{LOOK_EVERY, TICK};
use crate::Engine;
use crate::commits::group_commit::record_bytes_max;
use crate::shared::Shared;
use starling_domain::event;
use starling_domain::key::Key;
use starling_domain::object::{Content, Object};
use starling_domain::refusal::Refusal;
use starling_runtime::sync::lock;
use starling_runtime::{fs, mutant, time};

/// Room for about a million deletes.
const MARGIN_BYTES_MAX: u64 = 256 << 20;

/// No node writes this much between two looks, so above it writes are not counted.
const AMPLE_BYTES: u64 = 4 << 30;

/// What a write adds to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Growth {
    LiveValue,
    /// A key is collected only once all its replicas have it.
    ExpiredValue,
    /// A renewal, the promise of a register, or a tombstone that frees nothing. The whole object is
    /// written again, with the values that it had.
    NoNewValue,
    /// It may use the working space, since the next compaction then has less to write.
    Delete,
    Removal,
}

/// The free space of an engine's disk.
#[derive(Debug, Default)]
pub(crate) struct Headroom {
    is_tight: AtomicBool,
    /// `None`: the disk is not watched.
    account: Mutex<Option<Account>>,
}

/// The last look at the disk, and the writes since. All numbers are bytes.
#[derive(Clone, Copy, Debug, Default)]
struct Account {
    free: u64,
    working: u64,
    /// What it takes to flush the open memtable.
    memtable: u64,
    margin: u64,
    /// True while live values are refused.
    is_low: bool,
    /// What was logged since the last compaction for space.
    logged: u64,
    /// By how much objects have shrunk since then.
    shrunk: u64,
}

impl Engine {
    /// Checks that the disk has room for `after` in the place of `before`, and counts it.
    ///
    /// # Errors
    /// [`Refusal::Storage`], which says how much space is missing.
    pub fn claim_space(
        &self,
        key: &Key,
        before: Option<&Object>,
        after: &Object,
    ) -> Result<(), Refusal> {
        let headroom = &self.shared.headroom;
        if !headroom.is_tight.load(Ordering::Relaxed) {
            return Ok(());
        }
        let growth = Growth::of(before, after, time::wall_clock_ms());
        let mut account = headroom.account();
        let Some(account) = account.as_mut() else { return Ok(()) };
        if !account.admit(growth, record_bytes_max(key, after) as u64) {
            return Err(Refusal::Storage { reason: account.shortage() });
        }
        let bytes_before = before.map_or(0, Object::size_bytes);
        account.shrunk += bytes_before.saturating_sub(after.size_bytes()) as u64;
        Ok(())
    }

    /// How much space is missing, in words. `None`: new values are accepted.
    pub fn why_no_new_values(&self) -> Option<String> {
        let account = (*self.shared.headroom.account())?;
        account.is_low.then(|| account.shortage())
    }
}

impl Headroom {
    /// True if a compaction may write so many `bytes` before it frees any.
    pub(crate) fn has_room_for(&self, bytes: u64) -> bool {
        self.account().is_none_or(|account| bytes <= account.spare())
    }

    fn account(&self) -> MutexGuard<'_, Option<Account>> {
        lock(&self.account)
    }
}

impl Growth {
    fn of(before: Option<&Object>, after: &Object, now_ms: u64) -> Self {
        if after.is_empty() {
            return Self::Removal;
        }
        let has_value = |object: &Object| {
            object.siblings().iter().any(|sibling| sibling.content != Content::Tombstone)
        };
        if before.is_some_and(has_value) && !has_value(after) {
            return Self::Delete;
        }
        let mut growth = Self::NoNewValue;
        for sibling in after.siblings() {
            let is_new = before.is_none_or(|before| before.sibling(sibling.dot).is_none());
            if is_new && sibling.visible(now_ms).is_some() {
                return Self::LiveValue;
            } else if is_new && sibling.content != Content::Tombstone {
                growth = Self::ExpiredValue;
            }
        }
        growth
    }
}

impl Account {
    /// The free space that a write needs.
    fn needed(&self, growth: Growth) -> u64 {
        match growth {
            // The gap keeps a node from changing its state with each write.
            Growth::LiveValue if self.is_low => self.working + self.margin + self.margin / 4,
            Growth::LiveValue => self.working + self.margin,
            Growth::ExpiredValue => self.working + self.margin / 2,
            Growth::NoNewValue if !mutant("rewrites-take-the-working-space") => {
                self.working + self.margin / 4
            }
            Growth::NoNewValue | Growth::Delete => self.memtable + self.margin / 4,
            Growth::Removal => 0,
        }
    }

    fn spare(&self) -> u64 {
        self.free.saturating_sub(self.needed(Growth::LiveValue))
    }

    fn admit(&mut self, growth: Growth, bytes: u64) -> bool {
        if self.free < self.needed(growth) {
            return false;
        }
        // They are logged now, and flushed later.
        self.free = self.free.saturating_sub(bytes);
        self.working += bytes;
        self.memtable += bytes;
        self.logged = self.logged.saturating_add(bytes);
        self.is_low = self.free < self.needed(Growth::LiveValue);
        true
    }

    /// A compaction rewrites all tables. It is worth that if it may double the spare space, or if
    /// the writes that lead to a collection wait for it.
    fn wants_compaction(&self) -> bool {
        let gain = self.shrunk.saturating_add(if self.is_low { self.logged } else { 0 });
        let is_urgent = self.free < self.needed(Growth::NoNewValue);
        gain >= self.spare().max(self.margin / if is_urgent { 32 } else { 4 })
    }

    fn shortage(&self) -> String {
        format!(
            "its disk is nearly full: {} KiB are free, and new values need {} KiB",
            self.free >> 10,
            self.needed(Growth::LiveValue).div_ceil(1 << 10)
        )
    }
}

pub(super) async fn watch(shared: Arc<Shared>, folder: Arc<Path>) {
    let mut was_low = false;
    while !shared.commits.is_closing() && !mutant("values-fill-the-whole-disk") {
        // Some file systems tell no size.
        if let Ok(space @ fs::Space { size: 1.., .. }) = fs::space(&folder).await {
            let account = update(&shared, space);
            if account.is_low && !was_low {
                event::DiskLow { free: account.free }.note();
                tracing::warn!(reason = account.shortage(), "this node takes no new values");
            } else if was_low && !account.is_low {
                tracing::info!("the disk has room for new values again");
            }
            was_low = account.is_low;
            make_room(&shared, account);
        }
        let is_tight = shared.headroom.is_tight.load(Ordering::Relaxed);
        time::sleep(if is_tight { TICK } else { LOOK_EVERY }).await;
    }
}

fn make_room(shared: &Shared, account: Account) {
    // A flush that cannot succeed would only take the last room from the log.
    if !account.wants_compaction() || account.free < account.memtable {
        return;
    }
    let has_begun = if shared.tree.is_reclaiming() {
        // A compaction that lacks room fails until it knows of the keys that have gone since.
        account.free < account.working
            && account.shrunk >= account.margin / 4
            && shared.try_compact_memtable()
    } else {
        shared.try_begin_compaction()
    };
    if has_begun && let Some(account) = shared.headroom.account().as_mut() {
        (account.logged, account.shrunk) = (0, 0);
    }
}

fn update(shared: &Shared, space: fs::Space) -> Account {
    let (stats, view) = (shared.stats(), shared.tree.view());
    let level0: u64 =
        view.version.levels.iter().take(1).flatten().map(|live| live.meta.bytes).sum();
    let one_part = stats.table_bytes.saturating_sub(level0).min(shared.options.table_bytes);
    // A flush ends only once the log has taken another batch, with the zeros behind that.
    let zeros = shared.options.segment_bytes.min(shared.options.prefill_bytes as u64);
    let flush = stats.memtable_bytes + zeros;
    let mut account = shared.headroom.account();
    // What earlier processes have left is unknown, so it is worth one compaction.
    let account = account.get_or_insert(Account { logged: u64::MAX, ..Account::default() });
    account.free = space.free.saturating_sub(stats.pending_bytes);
    account.working = flush + stats.hint_bytes + level0 + one_part;
    account.memtable = flush.saturating_sub(view.sealed_bytes());
    account.margin = (space.size / 16).min(MARGIN_BYTES_MAX);
    account.is_low = account.free < account.needed(Growth::LiveValue);
    shared.headroom.is_tight.store(account.spare() < AMPLE_BYTES, Ordering::Relaxed);
    *account
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_write_leaves_room_for_the_next() {
        let mut account = Account { free: 2_000, working: 600, margin: 400, ..Account::default() };
        let kinds = [
            Growth::LiveValue,
            Growth::ExpiredValue,
            Growth::NoNewValue,
            Growth::Delete,
            Growth::Removal,
        ];
        let admitted = kinds.map(|growth| (0..999).filter(|_| account.admit(growth, 10)).count());
        assert_eq!(admitted, [51, 10, 5, 30, 999]);
        assert!(account.is_low && account.wants_compaction());
    }

    #[test]
    fn refused_rewrites_get_their_room_back_by_a_compaction() {
        let mut account = Account { free: 800, working: 600, margin: 400, ..Account::default() };
        while account.free >= account.needed(Growth::NoNewValue) {
            assert!(!account.wants_compaction() && account.admit(Growth::NoNewValue, 10));
        }
        assert!(account.wants_compaction() && account.free >= account.working);
    }

    #[test]
    fn a_disk_with_room_is_compacted_only_for_as_much_again() {
        let account = Account { free: 2_000, margin: 400, logged: u64::MAX, ..Account::default() };
        assert!(!Account { shrunk: 1_599, ..account }.wants_compaction());
        assert!(Account { shrunk: 1_600, ..account }.wants_compaction());
    }
}
