//! A tree that a scan builds while writes go on equals the tree of the final data.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use proptest::prelude::*;

use super::replica::{Replica, key, rebuilt, whole_ring, write};
use crate::anti_entropy::partition_tree::{PartitionTree, Progress, RECENT, RECENT_MAX};
use crate::anti_entropy::tree::{BITS_MIN, LEAF_KEYS};
use crate::key::Key;
use crate::object::Object;
use starling_runtime::time::Instant;

/// An event during a build.
#[derive(Clone, Debug)]
enum Event {
    Write(u32),
    PageBegins,
    /// The scan reads this number of keys.
    Read(usize),
    PageEnds,
}

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        4 => (0..60u32).prop_map(Event::Write),
        2 => Just(Event::PageBegins),
        2 => (1..8usize).prop_map(Event::Read),
        2 => Just(Event::PageEnds),
    ]
}

/// The data, and the page that is being read.
#[derive(Default)]
struct Scan {
    data: BTreeMap<Key, Arc<Object>>,
    writes: u64,
    from: Option<Bound<Key>>,
    page: Option<Vec<(Key, u64)>>,
}

impl Scan {
    fn write(&mut self, partition: &mut PartitionTree, number: u32) {
        self.writes += 1;
        let key = key(number);
        let old = self.data.get(&key).cloned();
        let new = write(old.as_deref(), 1, self.writes, "v");
        partition.change(&key, (old.map(|old| old.digest()), Some(new.digest())), None);
        self.data.insert(key, Arc::new(new));
    }

    fn read(&mut self, count: usize) {
        if let (Some(from), None) = (&self.from, &self.page) {
            let range = self.data.range((from.clone(), Bound::Unbounded)).take(count);
            self.page = Some(range.map(|(key, object)| (key.clone(), object.digest())).collect());
        }
    }

    fn end(&mut self, partition: &mut PartitionTree) -> Progress {
        let Some(page) = self.page.take() else { return Progress::Reading };
        self.from = None;
        partition.end_page(&page)
    }
}

proptest! {
    #[test]
    fn tree_built_during_writes_matches_the_data(
        before in prop::collection::vec(0..60u32, 0..40),
        events in prop::collection::vec(event(), 0..120),
    ) {
        let mut partition = PartitionTree::new(whole_ring());
        let mut scan = Scan::default();
        before.into_iter().for_each(|number| scan.write(&mut partition, number));
        partition.begin(0);
        let mut ready = false;
        for event in events {
            match event {
                Event::Write(number) => scan.write(&mut partition, number),
                Event::PageBegins if scan.from.is_none() => scan.from = partition.begin_page(),
                Event::PageBegins => {}
                Event::Read(count) => scan.read(count),
                Event::PageEnds => ready |= scan.end(&mut partition) == Progress::Ready,
            }
        }
        while !ready {
            if scan.from.is_none() {
                scan.from = partition.begin_page();
            }
            scan.read(3);
            ready = scan.end(&mut partition) == Progress::Ready;
        }
        let tree = partition.tree().unwrap();
        prop_assert_eq!(tree, &rebuilt(scan.data.iter(), tree.bits()));
        scan.write(&mut partition, 7);
        let tree = partition.tree().unwrap();
        prop_assert_eq!(tree, &rebuilt(scan.data.iter(), tree.bits()));
    }
}

#[test]
fn small_tree_stays_in_use_while_a_deeper_one_is_built() {
    let mut replica = Replica::new();
    let most = (LEAF_KEYS << BITS_MIN) as u32;
    for number in 0..most {
        replica.put(key(number), write(None, 1, u64::from(number) + 1, "v"), None);
    }
    assert!(!replica.partition.needs_build());
    replica.put(key(most), write(None, 1, u64::from(most) + 1, "v"), None);
    assert!(replica.partition.needs_build());
    replica.partition.begin(0);
    let root = replica.tree().root();
    assert!(replica.partition.begin_page().is_some());
    let page: Vec<(Key, u64)> =
        replica.data.iter().map(|(key, object)| (key.clone(), object.digest())).collect();
    assert_eq!(replica.partition.end_page(&page), Progress::Reading);
    assert_eq!((replica.tree().bits(), replica.tree().root()), (BITS_MIN, root));
    assert!(replica.partition.begin_page().is_some());
    assert_eq!(replica.partition.end_page(&[]), Progress::Ready);
    assert_eq!((replica.tree().bits(), replica.tree().root()), (11, root));
    assert!(!replica.partition.needs_build());
}

#[test]
fn abandoned_build_makes_no_tree() {
    let mut partition = PartitionTree::new(whole_ring());
    assert!(partition.begin_page().is_none(), "nothing is being built");
    partition.begin(0);
    assert!(partition.begin_page().is_some());
    partition.discard();
    assert_eq!(partition.end_page(&[]), Progress::Abandoned);
    assert!(partition.tree().is_none() && partition.needs_build());
}

#[test]
fn few_recent_writes_are_remembered_for_a_while() {
    let mut partition = PartitionTree::empty(whole_ring());
    let now = Instant::from_nanos(1);
    partition.change(&key(1), (None, Some(1)), Some(now));
    partition.change(&key(2), (None, Some(1)), None);
    assert!(partition.is_recent(now, &key(1)));
    assert!(!partition.is_recent(now, &key(2)), "it came from an exchange");
    assert!(!partition.is_recent(now + RECENT, &key(1)));
    for number in 0..RECENT_MAX as u32 {
        partition.change(&key(100 + number), (None, Some(1)), Some(now));
    }
    assert!(!partition.is_recent(now, &key(1)), "newer writes took its place");
    assert!(partition.is_recent(now, &key(100)));
}
