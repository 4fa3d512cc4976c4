//! Scans from the last key to the first, as forward scans of short windows.
//!
//! Files are read forward, so a page is cut from the end. A window is as long as the last block or
//! two of the table that has the most entries there, or a stretch of the memtable, whichever is
//! shorter. It is read forward and reversed. The next window ends where this one began.
//!
//! ```text
//! table 1     …  ┃a b c┃d e f┃g h│       a window begins where a source begins its last block;
//! table 2     ┃a           f           h│ the other sources have no more than that there
//! window                    └───────┘ end
//! ```

use std::ops::Bound;
use std::sync::Arc;

use super::Engine;
use super::error::ReadError;
use super::tree::version::View;
use starling_domain::key::Key;
use starling_domain::knob;
use starling_domain::object::Object;

/// Entries of a memtable that a window has at most.
const MEMORY_WINDOW: usize = 256;
/// Bytes of a window that are read at a time.
const STEP_BYTES: usize = 256 << 10;

impl Engine {
    /// [`scan`](Self::scan), from the last entry to the first: the next page ends before
    /// (`Bound::Excluded`) the last entry of this one.
    ///
    /// # Errors
    /// As of [`scan`](Self::scan).
    pub async fn scan_back(
        &self,
        from: Bound<Key>,
        mut to: Bound<Key>,
        limit_bytes: usize,
    ) -> Result<Vec<(Key, Arc<Object>)>, ReadError> {
        let mut page = Vec::new();
        let mut left = limit_bytes.max(1);
        while left > 0 {
            let begin = self.window(&from, &to)?;
            let mut window = Vec::new();
            let mut low = begin.clone().map_or_else(|| from.clone(), Bound::Included);
            loop {
                let step = self.scan(low, to.clone(), knob::PAGE_BYTES.or(STEP_BYTES)).await?;
                let Some((last, _)) = step.last() else { break };
                low = Bound::Excluded(last.clone());
                window.extend(step);
            }
            for (key, object) in window.into_iter().rev() {
                if left == 0 {
                    break;
                }
                left = left.saturating_sub(key.size_bytes() + object.size_bytes());
                page.push((key, object));
            }
            // A window may be empty: what was there is damaged.
            let Some(begin) = begin else { break };
            to = Bound::Excluded(begin);
        }
        Ok(page)
    }

    /// Where the last window before `to` begins; `None`: at `from`.
    fn window(&self, from: &Bound<Key>, to: &Bound<Key>) -> Result<Option<Key>, ReadError> {
        let range = (from.as_ref(), to.as_ref());
        let memory = self.shared.tree.begin_of_last(range, knob::STEP_ENTRIES.or(MEMORY_WINDOW));
        let (memory, view) = memory.ok_or(ReadError::Closed)?;
        let begin = memory.into_iter().chain(beneath(&view, from, to)).max();
        Ok(begin.filter(|begin| match from {
            Bound::Included(from) | Bound::Excluded(from) => begin > from,
            Bound::Unbounded => true,
        }))
    }
}

/// The keys at which the sources beneath the memtable would begin a window.
fn beneath(view: &View, from: &Bound<Key>, to: &Bound<Key>) -> Vec<Key> {
    let mut begins = Vec::new();
    for sealed in &view.sealed {
        begins.extend(
            sealed
                .memtable
                .begin_of_last((from.as_ref(), to.as_ref()), knob::STEP_ENTRIES.or(MEMORY_WINDOW)),
        );
    }
    let levels = view.version.levels.iter();
    // Tables of the first level overlap; in the others the last one before the end is enough.
    let tables = levels.enumerate().flat_map(|(level, tables)| {
        let starts_before = |first: &Key| match to {
            Bound::Included(to) => first <= to,
            Bound::Excluded(to) => first < to,
            Bound::Unbounded => true,
        };
        let before = tables.iter().rev().filter(move |live| starts_before(&live.meta.first));
        before.take(if level == 0 { usize::MAX } else { 1 })
    });
    begins.extend(tables.map(|live| {
        let begin = live.file.table.begin_of_last(to.as_ref());
        begin.unwrap_or_else(|| live.meta.first.clone())
    }));
    begins
}
