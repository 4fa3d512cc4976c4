//! The hash trees of partitions, which [anti-entropy](crate::domain::anti_entropy) compares. Each
//! write changes the tree of its partition, and scans build trees.
//!
//! Trees are in memory only. After a start they are built one partition after the other, while
//! requests are served, and as fast as the [governor](crate::service::base::governor) allows: 200
//! MB take some 6 s when no client waits. A partition without a tree is not compared yet. An empty
//! folder needs no scan.
//!
//! Trees on disk would save little: after a crash a scan would have to prove that they match the
//! data. A start that reads everything also finds damaged files early.
//!
//! A write changes data and tree under the lock of the partition, so the tree never differs from
//! the data. Only damage of a table changes data without a write. Its [count](Engine::damages) is
//! watched, and the trees of unverified ranges are built again.

use crate::runtime::mutant;
use std::ops::Bound;
use std::sync::atomic::Ordering;
use std::sync::{Arc, MutexGuard};

use super::{Access, Partition, Partitions, up_to};
use crate::domain::anti_entropy::digest;
use crate::domain::anti_entropy::partition_tree::{PartitionTree, Progress};
use crate::domain::anti_entropy::tree::Tree;
use crate::domain::key::{Key, Token};
use crate::domain::listing::census::Footprint;
use crate::domain::object::Object;
use crate::domain::refusal::Refusal;
use crate::domain::ring::handover::Role;
use crate::runtime::time::Instant;
use crate::storage::{Engine, ReadError, TokenRange};

impl Partitions {
    /// Calls `look` with the tree of a partition that this node holds or copies. The partition is
    /// locked meanwhile. `None`: this node has no data of it.
    pub(crate) fn with_tree<T>(
        &self,
        partition: u32,
        look: impl FnOnce(&PartitionTree) -> T,
    ) -> Option<T> {
        if partition as usize >= self.by_number.len() {
            return None;
        }
        let held = self.lock(partition);
        held.has_tree().then(|| look(&held.tree))
    }

    /// Calls `look` with the tree of the partition of `token`, unless damage has outdated it.
    pub(in crate::service) fn with_tree_of<T>(
        &self,
        engine: &Engine,
        token: Token,
        look: impl FnOnce(&PartitionTree) -> Option<T>,
    ) -> Option<T> {
        if self.damages.load(Ordering::Acquire) != engine.damages() {
            return None;
        }
        self.with_tree(self.partition_of(token), look)?
    }

    /// Replaces `old` by `new` in `engine` and in the tree; an empty `new` removes the key. The
    /// caller holds the key's lock and has read `old` under it.
    ///
    /// `recent_at`: when the write came, if other replicas may be about to hear of it.
    ///
    /// # Errors
    /// [`Refusal::NotHolder`], if `access` does not allow the change.
    pub fn change<'a>(
        &'a self,
        key: &'a Key,
        old: Option<&Object>,
        new: &'a Object,
        recent_at: Option<Instant>,
        access: Access,
    ) -> Result<TreeChange<'a>, Refusal> {
        let footprints = (None, None);
        let mut change =
            TreeChange { partitions: self, key, new, footprints, recent_at, partition: None };
        if self.by_number.is_empty() {
            return Ok(change);
        }
        // Hashed before the lock is taken: others wait for it.
        let footprint = |object| Footprint::of(key, object);
        change.footprints = (old.map(footprint), (!new.is_empty()).then(|| footprint(new)));
        let partition = self.lock(self.partition_of(key.token()));
        if !access.allows(partition.holding) {
            return Err(self.not_holder());
        }
        if let Some(old) = old.filter(|old| partition.is_driver() && old.expires()) {
            self.candidates().note_replaced(self.partition_of(key.token()), key, old);
        }
        change.partition = Some(partition);
        Ok(change)
    }

    /// Drops the trees of ranges that were damaged since the last check. Returns true if there was
    /// damage.
    pub(crate) fn check_damage(&self, engine: &Engine) -> bool {
        let damages = engine.damages();
        if self.damages.swap(damages, Ordering::AcqRel) == damages {
            return false;
        }
        let unverified_ranges = engine.unverified_ranges();
        for partition in 0..self.by_number.len() as u32 {
            let mut held = self.lock(partition);
            let (first, last) = held.tree.range().tokens();
            let is_damaged = || {
                unverified_ranges.iter().any(|range| range.overlaps(&TokenRange { first, last }))
            };
            if held.holding.role == Role::Free
                || held.has_tree() && is_damaged() && !mutant("damaged-range-keeps-its-tree")
            {
                held.tree.discard();
            }
        }
        self.wanting.store(true, Ordering::Release);
        true
    }

    /// The partitions that should have no data, which nothing has proved since a start or damage. A
    /// file that is lost may bring back what was removed after it was written.
    pub(crate) fn maybe_left(&self) -> Vec<u32> {
        let is_unsure = |partition: &u32| {
            let held = self.lock(*partition);
            held.holding.role == Role::Free && held.tree.tree().is_none()
        };
        (0..self.by_number.len() as u32).filter(is_unsure).collect()
    }

    /// Notes that a scan found no data of `partition`, which this node does not hold.
    pub(crate) fn note_empty(&self, partition: u32) {
        let mut held = self.lock(partition);
        if held.holding.role == Role::Free {
            held.tree = PartitionTree::empty(*held.tree.range());
        }
    }

    /// Asks for a scan of `partition`, to find candidates that were not remembered.
    pub(crate) fn scan_again(&self, partition: u32) {
        self.lock(partition).tree.request_rescan();
        self.want_again();
    }

    /// The partitions that need a scan.
    pub(in crate::service) fn take_wanting(&self) -> Vec<u32> {
        if !self.wanting.swap(false, Ordering::AcqRel) {
            return Vec::new();
        }
        let wants =
            |partition: &u32| self.with_tree(*partition, PartitionTree::needs_build) == Some(true);
        (0..self.by_number.len() as u32).filter(wants).collect()
    }

    /// Says that some partition still needs a scan.
    pub(in crate::service) fn want_again(&self) {
        self.wanting.store(true, Ordering::Release);
    }

    /// Begins to build the tree of `partition` anew.
    pub(in crate::service) fn begin_build(&self, partition: u32) {
        self.lock(partition).tree.begin(0);
        self.candidates().begin_scan(partition);
    }

    /// Reads the next `page_bytes` or so of a scan. Returns how far it is, and the bytes that it
    /// read. `visit` sees each object.
    ///
    /// # Errors
    /// [`ReadError`]: the page may be tried again.
    pub(in crate::service) async fn build_page(
        &self,
        engine: &Engine,
        partition: u32,
        page_bytes: usize,
        visit: impl Fn(&Key, &Object),
    ) -> Result<(Progress, usize), ReadError> {
        let (from, last, is_driver) = {
            let mut held = self.lock(partition);
            let (_, last) = held.tree.range().tokens();
            let is_driver = held.is_driver();
            let Some(from) = held.tree.begin_page().filter(|_| held.has_tree()) else {
                return Ok((Progress::Abandoned, 0));
            };
            (from, last, is_driver)
        };
        let entries = engine.scan(from, up_to(last), page_bytes).await?;
        // The scan leaves out damaged blocks, so its result would not match the data.
        if self.check_damage(engine) {
            return Ok((Progress::Abandoned, 0));
        }
        entries.iter().for_each(|(key, object)| visit(key, object));
        let size = |(key, object): &(Key, Arc<Object>)| key.size_bytes() + object.size_bytes();
        let bytes = entries.iter().map(size).sum();
        for (key, object) in entries.iter().filter(|_| is_driver) {
            if let Some(at_ms) = object.collectable_at_ms()
                && !mutant("scan-finds-no-tombstones")
            {
                self.candidates().put_back(partition, key.clone(), at_ms);
            }
        }
        let page = entries.iter().map(|(key, object)| (key.clone(), Footprint::of(key, object)));
        let page: Vec<_> = page.collect();
        let progress = self.lock(partition).tree.add_page(&page);
        Ok((progress, bytes))
    }

    /// Remembers `key` if `object` can be collected. `is_driver`: this node collects in
    /// `partition`.
    fn note(&self, partition: u32, is_driver: bool, key: &Key, object: &Object) {
        if !is_driver {
            return;
        }
        if object.is_empty() {
            self.candidates().remove(partition, key);
        } else {
            self.candidates().note(partition, key, object);
        }
    }

    /// True if the tree of a home partition matches its data; `None`: there is no tree yet. For
    /// tests: it scans again until no write comes between.
    ///
    /// # Errors
    /// [`ReadError`].
    pub async fn is_right(
        &self,
        engine: &Engine,
        partition: u32,
    ) -> Result<Option<bool>, ReadError> {
        loop {
            self.check_damage(engine);
            let before =
                self.with_tree(partition, |tree| Some((*tree.range(), tree.tree()?.clone())));
            let Some((section, tree)) = before.flatten() else { return Ok(None) };
            let (first, last) = section.tokens();
            let mut from = Bound::Included(Key::lowest(first));
            let mut scanned = Tree::new(tree.bits());
            loop {
                let page = engine.scan(from, up_to(last), 64 << 10).await?;
                let Some((end, _)) = page.last() else { break };
                from = Bound::Excluded(end.clone());
                for (key, object) in &page {
                    let leaf = section.node_of(key.token(), tree.bits());
                    scanned.change(leaf, None, Some(digest(key, object)));
                }
            }
            self.check_damage(engine);
            let same = self.with_tree(partition, |now| now.tree() == Some(&tree));
            if same == Some(true) {
                return Ok(Some(scanned == tree));
            }
        }
    }
}

/// A change of one key's entry in its tree, which is locked until this is applied or dropped.
#[must_use = "the tree does not change before this is applied"]
pub struct TreeChange<'a> {
    partitions: &'a Partitions,
    key: &'a Key,
    new: &'a Object,
    /// Of the old object and of the new one.
    footprints: (Option<Footprint>, Option<Footprint>),
    recent_at: Option<Instant>,
    /// `None`: there is no ring.
    partition: Option<MutexGuard<'a, Partition>>,
}

impl TreeChange<'_> {
    /// Changes the tree: the engine has taken the write.
    pub fn apply(self) {
        if let Some(mut partition) = self.partition {
            let number = self.partitions.partition_of(self.key.token());
            self.partitions.note(number, partition.is_driver(), self.key, self.new);
            let tree = &mut partition.tree;
            tree.replace(self.key, self.footprints, self.recent_at);
            if tree.needs_build() {
                self.partitions.wanting.store(true, Ordering::Release);
            }
        }
    }
}
