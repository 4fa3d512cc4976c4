//! Keeps the hash tree of a partition right while a scan builds it and writes change the data.
//!
//! A scan reads the partition page by page, in the order of keys. Writes go on meanwhile. Each key
//! has to count exactly once, with its newest digest. A *cursor* tells how far the tree has got:
//!
//! ```text
//!            cursor       page that is being read         not read yet
//!  ─────────────┼────────────────────┼───────────────────────────────▶ keys
//!  a write changes      a write is noted, and wins       nothing to do:
//!  the tree             over what the page says          the scan will see it
//! ```
//!
//! The caller must hold this value's lock while it writes an object and calls
//! [`change`](PartitionTree::change), and while it begins or ends a page. So a write falls either
//! before the end of a page, and is noted, or after it, and finds the digest that the page had.
//!
//! A tree that has become too small for its keys stays in use while a deeper one is built. The
//! census of buckets is built and changed with the tree.
//!
//! # Recent writes
//!
//! A write of the last [two seconds](RECENT) may still be on its way to the other replicas.
//! Exchanges skip such keys, so they are remembered here: the last `RECENT_MAX` of them. If there
//! are more, the oldest are dropped, and an exchange may send their objects a second time.

use std::collections::{BTreeMap, VecDeque};
use std::hint::black_box;
use std::ops::Bound;
use std::time::Duration;

use super::tree::Tree;
use super::{PartitionRange, mix, name_of};
use crate::key::{Key, Token};
use crate::knob;
use crate::listing::census::{Census, Footprint};
use starling_runtime::time::Instant;

/// Time for which a write counts as recent.
pub const RECENT: Duration = Duration::from_secs(2);

/// Number of recent writes that a partition remembers, 16 bytes each.
pub(crate) const RECENT_MAX: usize = 64;

/// Number of keys that are noted while a page is read. After more writes the page is read again.
const NOTED_MAX: usize = 4096;

/// The tree of one partition, its next version while that is built, and the recent writes.
#[derive(Clone, Debug)]
pub struct PartitionTree {
    section: PartitionRange,
    tree: Option<Tree>,
    /// Valid while there is a tree.
    census: Census,
    /// Boxed: it is seldom there, and the fields that each write changes stay close together.
    building: Option<Box<Building>>,
    /// A scan was requested, whatever the tree is like.
    rescan: bool,
    /// Time of each recent write, and the name of its key.
    recent: VecDeque<(Instant, u64)>,
}

/// A tree that a scan is building.
#[derive(Clone, Debug)]
struct Building {
    tree: Tree,
    census: Census,
    /// Last key that is in the tree.
    cursor: Option<Key>,
    /// While a page is read: keys that were written behind the cursor, with their digests.
    noted: Option<BTreeMap<Key, Option<Footprint>>>,
    /// More keys were written than `noted` can hold.
    overflowed: bool,
}

/// State of a build after a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// More pages follow.
    Reading,
    /// The tree is ready.
    Ready,
    /// The build was stopped in the meantime.
    Abandoned,
}

impl PartitionTree {
    /// Creates the value without a tree: the keys of the partition are not known yet.
    pub fn new(section: PartitionRange) -> Self {
        let (census, recent) = Default::default();
        Self { section, tree: None, census, building: None, rescan: false, recent }
    }

    /// Creates the value for a partition that has no keys.
    pub fn empty(section: PartitionRange) -> Self {
        Self { tree: Some(Tree::for_keys(0)), ..Self::new(section) }
    }

    /// Tokens of the partition.
    pub fn range(&self) -> &PartitionRange {
        &self.section
    }

    /// The tree; `None` until the first build is ready.
    pub fn tree(&self) -> Option<&Tree> {
        self.tree.as_ref()
    }

    /// The census; `None` until the first build is ready.
    pub fn census(&self) -> Option<&Census> {
        self.tree.as_ref().map(|_| &self.census)
    }

    /// The first and last token of each range that may have keys of `bucket`; `None`: unknown.
    pub fn ranges_of(&self, bucket: &str) -> Option<Vec<(Token, Token)>> {
        Some(self.census.ranges(&self.section, bucket, self.tree.as_ref()?.keys()))
    }

    /// True if a scan is needed: there is no tree, it is too small, or a scan was
    /// [requested](Self::request_rescan).
    pub fn needs_build(&self) -> bool {
        self.rescan || self.tree.as_ref().is_none_or(Tree::is_too_small)
    }

    /// Requests another scan, for a caller that has to see all keys again. The tree stays in use.
    pub fn request_rescan(&mut self) {
        self.rescan = true;
    }

    /// Records a write. `old` and `new`: digests of the object before and after it; `None`: there
    /// was none, or there is none now. `recent_at`: time of the write, if it may still be on its
    /// way to other replicas.
    pub fn change(
        &mut self,
        key: &Key,
        (old, new): (Option<u64>, Option<u64>),
        recent_at: Option<Instant>,
    ) {
        let footprints = (old.map(Footprint::of_digest), new.map(Footprint::of_digest));
        self.replace(key, footprints, recent_at);
    }

    /// [`change`](Self::change), with all that the census counts.
    pub fn replace(
        &mut self,
        key: &Key,
        (old, new): (Option<Footprint>, Option<Footprint>),
        recent_at: Option<Instant>,
    ) {
        let leaf = self.fetch(key);
        let name = name_of(key);
        let (old, new) = (old.map(|old| named(name, old)), new.map(|new| named(name, new)));
        if let Some(tree) = &mut self.tree {
            tree.change(leaf, old.map(|old| old.digest), new.map(|new| new.digest));
            self.census.change(&self.section, key, (old, new));
        }
        if let Some(building) = &mut self.building {
            building.change(&self.section, key, old, new);
        }
        if let Some(now) = recent_at {
            self.drop_old(now);
            if self.recent.len() == knob::SHORTCUTS.or(RECENT_MAX) {
                self.recent.pop_front();
            }
            self.recent.push_back((now, name));
        }
    }

    /// Returns the leaf of `key`, and loads the memory that the write will change. With hundreds of
    /// trees it is seldom in the processor's cache. So it arrives while the digests are computed.
    fn fetch(&self, key: &Key) -> u32 {
        let Some(tree) = &self.tree else { return 0 };
        let leaf = self.section.node_of(key.token(), tree.bits());
        black_box((tree.leaf(leaf), self.recent.front().copied()));
        leaf
    }

    /// True if `key` was written within [`RECENT`].
    pub fn is_recent(&self, now: Instant, key: &Key) -> bool {
        let name = name_of(key);
        let mut young = self.recent.iter().filter(|(at, _)| now.since(*at) < RECENT);
        young.any(|(_, recent)| *recent == name)
    }

    fn drop_old(&mut self, now: Instant) {
        while self.recent.front().is_some_and(|(at, _)| now.since(*at) >= RECENT) {
            self.recent.pop_front();
        }
        if self.recent.is_empty() {
            self.recent.shrink_to_fit();
        }
    }

    /// Drops the tree and any build: the data has changed without writes, such as by damage.
    pub fn discard(&mut self) {
        self.tree = None;
        self.census = Census::default();
        self.building = None;
    }

    /// Begins to build a new tree for about `keys` keys.
    pub fn begin(&mut self, keys: u64) {
        let known = self.tree.as_ref().map_or(0, Tree::keys);
        let tree = Tree::for_keys(known.max(keys));
        self.rescan = false;
        let census = Census::default();
        let building = Building { tree, census, cursor: None, noted: None, overflowed: false };
        self.building = Some(Box::new(building));
    }

    /// Begins a page. Returns where to read from; `None`: nothing is being built.
    pub fn begin_page(&mut self) -> Option<Bound<Key>> {
        let building = self.building.as_mut()?;
        building.noted = Some(BTreeMap::new());
        building.overflowed = false;
        let (first, _) = self.section.tokens();
        Some(building.cursor.clone().map_or(Bound::Included(Key::lowest(first)), Bound::Excluded))
    }

    /// Ends a page. `entries`: its keys and the digests of their objects, in order. An empty page
    /// ends the build.
    pub fn end_page(&mut self, entries: &[(Key, u64)]) -> Progress {
        let entries =
            entries.iter().map(|(key, digest)| (key.clone(), Footprint::of_digest(*digest)));
        self.add_page(&entries.collect::<Vec<_>>())
    }

    /// [`end_page`](Self::end_page), with all that the census counts.
    pub fn add_page(&mut self, entries: &[(Key, Footprint)]) -> Progress {
        let Some(building) = &mut self.building else { return Progress::Abandoned };
        let Some(mut noted) = building.noted.take() else { return Progress::Abandoned };
        if building.overflowed {
            return Progress::Reading;
        }
        let last = entries.last().map(|(key, _)| key);
        let read = entries.iter().map(|(key, object)| (key, Some(named(name_of(key), *object))));
        let mut page: BTreeMap<&Key, Option<Footprint>> = read.collect();
        if let Some(last) = last {
            noted.retain(|key, _| key <= last);
        }
        page.extend(noted.iter().map(|(key, digest)| (key, *digest)));
        for (key, object) in page {
            building.apply(&self.section, key, None, object);
        }
        if let Some(last) = last {
            building.cursor = Some(last.clone());
            return Progress::Reading;
        }
        if let Some(built) = self.building.take() {
            (self.tree, self.census) = (Some(built.tree), built.census);
        }
        Progress::Ready
    }
}

/// Mixes the `name` of a key into the digest of its object.
fn named(name: u64, object: Footprint) -> Footprint {
    Footprint { digest: mix(name, object.digest), ..object }
}

impl Building {
    fn apply(
        &mut self,
        section: &PartitionRange,
        key: &Key,
        old: Option<Footprint>,
        new: Option<Footprint>,
    ) {
        let leaf = section.node_of(key.token(), self.tree.bits());
        self.tree.change(leaf, old.map(|old| old.digest), new.map(|new| new.digest));
        self.census.change(section, key, (old, new));
    }

    fn change(
        &mut self,
        section: &PartitionRange,
        key: &Key,
        old: Option<Footprint>,
        new: Option<Footprint>,
    ) {
        if self.cursor.as_ref().is_some_and(|cursor| key <= cursor) {
            self.apply(section, key, old, new);
        } else if let Some(noted) = &mut self.noted {
            if noted.len() < knob::SHORTCUTS.or(NOTED_MAX) {
                noted.insert(key.clone(), new);
            } else {
                self.overflowed = true;
            }
        }
    }
}
