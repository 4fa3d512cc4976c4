//! What the engine does when its folder turns out to be an older copy: a snapshot or a disk image.
//!
//! The hints of such a folder may have been delivered since, and their keys deleted. They may also
//! be the last copies of acked writes. So they go to the [quarantine](super::quarantine).

use std::io;
use std::sync::atomic::Ordering;

use super::Engine;
use super::verified::written_since::THIS_COPY;

/// Bytes of hints that are set aside at a time.
const PAGE_BYTES: usize = 1 << 20;

impl Engine {
    /// True if this process found that its folder is an older copy.
    #[doc(hidden)]
    pub fn is_older_copy(&self) -> bool {
        self.is_older_copy.load(Ordering::Acquire)
    }

    /// Notes that the folder has missed a part of the cluster's history.
    #[doc(hidden)]
    pub fn note_older_copy(&self) {
        self.is_older_copy.store(true, Ordering::Release);
    }

    /// Moves the hints that last grew at `through_ms` or before to the quarantine, durably, and
    /// notes that the folder is an older copy. Returns their number.
    #[doc(hidden)]
    pub async fn retire_hints(&self, through_ms: u64) -> io::Result<u64> {
        self.note_older_copy();
        let owners = self.hint_owners();
        let members = owners.iter().filter(|kept| kept.is_for_member()).map(|kept| &*kept.owner);
        let members: Vec<&str> = members.collect();
        let mut count = 0;
        for owner in members.into_iter().chain([THIS_COPY]) {
            let mut after = None;
            loop {
                let mut page = self.hints_of(owner, after.as_ref(), PAGE_BYTES);
                let Some(last) = page.last() else { break };
                after = Some(last.key.clone());
                page.retain(|hint| hint.since_ms <= through_ms);
                // Writes to this node's own copy are in that copy too.
                if owner != THIS_COPY {
                    let entries = page.iter().map(|hint| (hint.key.clone(), hint.object.clone()));
                    self.quarantine(entries.collect()).await?;
                }
                for hint in page {
                    let removed = self.remove_hint(owner, &hint.key, hint.object.digest());
                    count += u64::from(removed.map_err(io::Error::other)?);
                }
                self.synced().await.map_err(io::Error::other)?;
            }
        }
        Ok(count)
    }
}
