//! Notices a disk that hangs.
//!
//! `CockroachDB` times its syncs too, and ends the process after 20 s. This node stays up: it can
//! still serve reads, and it holds no lease that others wait for. Writes are accepted while memory
//! has room, so a cluster whose disks are all slow goes on.
//!
//! It counts ticks, so a pause of the process is not taken for a hang.

use std::sync::Arc;

use super::TICK;
use crate::commits::group_commit::Pending;
use crate::shared::Shared;
use starling_domain::event;
use starling_runtime::time;

/// A sync of 2 s is noticed. A write may wait for two, which is nearly its default timeout.
const SYNC_TICKS: u32 = 7;
/// 10 s. A flush may have to wait for a compaction.
const FLUSH_TICKS: u32 = 40;

/// Counts the ticks for which one piece of work has been under way.
#[derive(Default)]
struct Progress {
    work: Option<u64>,
    ticks: u32,
}

impl Progress {
    /// `work`: the number of the piece that is under way. Returns its ticks so far.
    fn tick(&mut self, work: Option<u64>) -> u32 {
        let is_same = work.is_some() && work == self.work;
        self.ticks = if is_same { self.ticks.saturating_add(1) } else { 0 };
        self.work = work;
        self.ticks
    }
}

pub(super) async fn watch(shared: Arc<Shared>) {
    let (mut sync, mut flush) = (Progress::default(), Progress::default());
    let mut has_slow_syncs = false;
    while !shared.commits.is_closing() {
        let under_way = shared.commits.with(|pending| pending.sync_under_way());
        let (last_sync, _) = shared.commits.syncs();
        has_slow_syncs = sync.tick(under_way) >= SYNC_TICKS
            || (has_slow_syncs && last_sync >= TICK * SYNC_TICKS);
        if has_slow_syncs && under_way.is_none() {
            // Other nodes send no writes now, and only a quick sync ends that.
            shared.commits.with(Pending::probe);
        }
        let has_stuck_flush = flush.tick(shared.tree.awaited_flush()) >= FLUSH_TICKS;
        let reason = if has_slow_syncs {
            Some("its disk hangs: a sync takes 2 s or more")
        } else {
            has_stuck_flush
                .then_some("its memory is full, and its disk has taken no table for 10 s")
        };
        report(&shared, reason);
        time::sleep(TICK).await;
    }
}

fn report(shared: &Shared, reason: Option<&str>) {
    let before =
        shared.commits.with(|pending| std::mem::replace(&mut pending.hung, reason.map(Arc::from)));
    match (before, reason) {
        (None, Some(reason)) => {
            event::DiskHung.note();
            tracing::warn!(reason, "other nodes are told to do without this one in writes");
            shared.commits.room.notify_waiters();
        }
        (Some(_), None) => tracing::info!("the disk responds in time again"),
        (None, None) | (Some(_), Some(_)) => {}
    }
}
