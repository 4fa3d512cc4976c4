//! Writes since a copy became unverified, kept apart from it.
//!
//! An unverified copy may hold an old version that damage brought to light. Nothing in the copy
//! distinguishes it from a new write. So each write to an unverified key is kept twice: merged into
//! the copy, and apart, with all that its writer had seen. Only what is kept apart is sent to other
//! replicas. It is dropped once the key is verified, or its partition is removed from this node.
//!
//! ```text
//! copy of the key   old version? + new write     does not count
//! written since                    new write     counts
//! ```
//!
//! The log has these writes in the records of [hints](crate::hints), with an empty owner.
//! These writes have as much room for themselves as all hints: members that are away for long leave
//! room for what may be the only copy of an acked write.

use std::sync::Arc;

use super::ranges::TokenRange;
use crate::Engine;
use starling_domain::event;
use starling_domain::key::{Key, Token};
use starling_domain::knob;
use starling_domain::object::Object;
use starling_runtime::{mutant, task};

/// The owner that the log's records name for writes to this node's own copy. No member has an empty
/// name.
pub(crate) const THIS_COPY: &str = "";

/// Bytes that one step looks at.
const PAGE_BYTES: usize = 64 << 10;

impl Engine {
    /// The writes under `key` since it became unverified, merged. `None`: there were none. Without
    /// meaning for a verified key.
    pub fn written_since(&self, key: &Key) -> Option<Arc<Object>> {
        self.shared.hints.get(THIS_COPY, key).map(|kept| kept.object)
    }

    /// Drops what is kept apart of keys that are verified now. False: the log takes no more of it
    /// now.
    pub async fn drop_written_since(&self) -> bool {
        self.drop_written_since_or(|_| false).await
    }

    /// The same, and also for the tokens of which `is_removed` is true. Those stay unverified for
    /// good, and their records would keep tombstones from being collected.
    pub async fn drop_written_since_or(&self, is_removed: impl Fn(Token) -> bool) -> bool {
        let mut after: Option<Key> = None;
        loop {
            let page =
                self.shared.hints.page(THIS_COPY, after.as_ref(), knob::PAGE_BYTES.or(PAGE_BYTES));
            let Some(last) = page.last() else { return true };
            after = Some(last.key.clone());
            let unverified: Vec<TokenRange> = self.unverified_ranges();
            for kept in page {
                let token = kept.key.token();
                let is_removed = is_removed(token);
                if !is_removed
                    && unverified.iter().any(|range| range.contains(token))
                    && !mutant("writes-since-damage-are-dropped")
                {
                    continue;
                }
                let digest = kept.object.digest();
                if self.shared.hints.remove(THIS_COPY, &kept.key, digest).is_err() {
                    return false;
                }
                if event::ARE_READ && is_removed {
                    event::KeptWriteRemoved { key: token }.note();
                } else if event::ARE_READ {
                    event::KeptWriteDropped { key: token }.note();
                }
            }
            task::yield_now().await;
        }
    }
}
