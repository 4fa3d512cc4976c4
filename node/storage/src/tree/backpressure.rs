//! Holds writes back while the disk cannot keep up.
//!
//! A write waits while too much is on its way to the log, or while memtables are full and wait to
//! become tables. If there is no room although it waited, it is refused.

use super::{Memory, SEALED_MAX, Tree};
use crate::commits::group_commit::{Backlog, Pending};
use crate::error::WriteError;
use starling_domain::event;
use starling_domain::key::Key;
use starling_domain::object::Object;
use starling_runtime::rare;

impl Tree {
    /// The number of the flush that writers have to wait for. `None`: memory has room.
    pub(crate) fn awaited_flush(&self) -> Option<u64> {
        let memory = self.lock();
        memory.is_full().then_some(memory.work.flushes)
    }

    /// Waits until there is room for writes, or the engine closes. A write that comes then is
    /// rarely refused for want of [memory](WriteError::Overloaded) or of a
    /// [log](WriteError::PendingFull) that keeps up.
    pub(crate) async fn room(&self) {
        loop {
            let notified = self.commits.room.notified();
            let waits = match self.commits.with(|pending| pending.backlog()) {
                // A write says at once what is wrong.
                Backlog::Refused => false,
                Backlog::Large => true,
                Backlog::Small => self.lock().is_full(),
            };
            if !waits {
                return;
            }
            notified.await;
        }
    }
}

impl Memory {
    /// Makes sure that `object` fits into the memtable. Seals the memtable if it is full, or if it
    /// keeps a [long log](super::LOG_SHARE): a few keys that are overwritten again and again fill
    /// no memtable.
    ///
    /// # Errors
    /// [`WriteError::Overloaded`]: nothing changed.
    pub(crate) fn make_room(
        &mut self,
        pending: &mut Pending,
        key: &Key,
        object: &Object,
    ) -> Result<(), WriteError> {
        if self.memtable.len() == 0 {
            return Ok(());
        }
        let limit = self.memtable_bytes_max;
        if self.memtable.bytes_with(key, object) <= limit
            && !rare::path(event::RareEarlyFlush::NAME)
        {
            self.shorten_log(pending);
            return Ok(());
        }
        if self.view.sealed.len() < SEALED_MAX {
            self.seal(pending);
            return Ok(());
        }
        // Writers that waited for room come in one rush: they get a quarter more, and the last of
        // them what it needs.
        let bytes = self.memtable.bytes();
        if bytes <= limit + limit / 4 {
            return Ok(());
        }
        Err(WriteError::Overloaded { bytes: bytes + self.view.sealed_bytes() })
    }

    fn is_full(&self) -> bool {
        self.memtable.bytes() >= self.memtable_bytes_max && self.view.sealed.len() >= SEALED_MAX
    }
}
