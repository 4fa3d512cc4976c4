//! Tests of the calls that guests use.

use std::sync::{Arc, Mutex};

use super::{BTreeSet, ChaCha8Rng, Disk, ErrorKind, HandleId, SeedableRng as _, Synced};
use super::{content, durable, durable_file, every_crash, lose_everything, path};
use crate::disk::Mirror;

const PAGE: usize = 4_096;

#[derive(Debug, Default)]
struct Mapped(Mutex<Vec<u8>>);

impl Mirror for Mapped {
    fn read(&self, offset: usize, bytes: &mut [u8]) {
        bytes.copy_from_slice(&self.0.lock().unwrap()[offset..][..bytes.len()]);
    }

    fn write(&self, offset: usize, bytes: &[u8]) {
        self.0.lock().unwrap()[offset..][..bytes.len()].copy_from_slice(bytes);
    }

    fn resize(&self, len: usize) {
        self.0.lock().unwrap().resize(len, 0);
    }
}

fn map(disk: &mut Disk, file: HandleId) -> Arc<Mapped> {
    let mapped = Arc::<Mapped>::default();
    disk.set_mirror(file, Some(mapped.clone())).unwrap();
    disk.allow_stores(file, 0..1 << 20).unwrap();
    mapped
}

fn open_again(disk: &mut Disk) -> HandleId {
    disk.open_node(disk.metadata(path("/f")).unwrap().inode).unwrap()
}

fn syncs(disk: &mut Disk, file: HandleId) -> bool {
    matches!(disk.sync_some(file, None).unwrap(), Synced::Done(_))
}

#[test]
fn a_write_fails_only_if_it_has_stored_nothing() {
    let mut results = BTreeSet::new();
    for seed in 0..20 {
        let mut disk = Disk::new(seed);
        let file = durable_file(&mut disk, "/f", b"");
        disk.fail_writes(1);
        let written = disk.write_some(file, 0, &[1; 100]).ok();
        assert_eq!(disk.len(file).unwrap(), written.unwrap_or(0) as u64);
        results.insert(written.map(|len| len < 100));
    }
    assert!(results.contains(&None) && results.contains(&Some(true)), "{results:?}");
}

#[test]
fn filling_a_hole_needs_space_unless_it_was_allocated() {
    let mut disk = Disk::new(1);
    let file = durable_file(&mut disk, "/f", b"");
    disk.limit_capacity(Some(2 * PAGE as u64));
    disk.resize(file, 100 * PAGE as u64).unwrap();
    disk.allocate(file, 0..1).unwrap();
    assert_eq!(disk.allocate(file, 0..3 * PAGE as u64).unwrap_err().kind(), ErrorKind::StorageFull);
    assert_eq!(disk.write_some(file, 5 * PAGE as u64, &[1; 2 * PAGE]).unwrap(), PAGE);
    let refused = disk.write_some(file, 6 * PAGE as u64, &[1]).unwrap_err();
    assert_eq!(
        (refused.kind(), disk.write_some(file, 9, &[1]).unwrap()),
        (ErrorKind::StorageFull, 1)
    );
    assert!(syncs(&mut disk, file));
    lose_everything(&mut disk);
    assert_eq!(disk.used(), 2 * PAGE as u64);
    let file = open_again(&mut disk);
    disk.resize(file, 10).unwrap();
    assert_eq!(disk.used(), 10);
}

#[test]
fn each_open_handle_hears_of_a_failed_sync_once() {
    let mut disk = Disk::new(1);
    let (first, second) = (durable_file(&mut disk, "/f", b"a"), open_again(&mut disk));
    disk.write_some(first, 0, b"b").unwrap();
    disk.fail_syncs(1);
    assert!(!syncs(&mut disk, first));
    let late = open_again(&mut disk);
    let results = [first, late, second, second].map(|file| syncs(&mut disk, file));
    assert_eq!(results, [true, true, false, true]);
}

#[test]
fn pages_of_a_failed_sync_are_evicted_unless_they_are_written_again() {
    let mut stories = BTreeSet::new();
    for seed in 0..30 {
        let mut disk = Disk::new(seed);
        let file = durable_file(&mut disk, "/f", &[1; 2 * PAGE]);
        let mapped = map(&mut disk, file);
        disk.write_some(file, 0, &[2; 2 * PAGE]).unwrap();
        disk.fail_syncs(1);
        assert!(!syncs(&mut disk, file));
        let first = content(&disk, "/f").unwrap();
        disk.write_some(file, 1, &[3]).unwrap();
        assert!(syncs(&mut disk, file));
        (0..600).for_each(|_| drop(disk.read_some(file, 0, 1)));
        let last = disk.read_some(file, 0, 2 * PAGE).unwrap();
        assert!(last == durable(&disk, "/f") && last == *mapped.0.lock().unwrap());
        assert!(last[2..PAGE] == first[2..PAGE]);
        stories.insert((first[PAGE], last[PAGE]));
    }
    assert!(stories.contains(&(2, 1)), "{stories:?}");
}

#[test]
fn stores_outlast_their_process_and_reach_the_disk_in_any_order() {
    let mut disk = Disk::new(1);
    let file = durable_file(&mut disk, "/f", &[0; PAGE + 1]);
    let mapped = map(&mut disk, file);
    mapped.write(PAGE, &[1]);
    mapped.write(0, &[1]);
    disk.process_died();
    let both = |disk: &Disk| content(disk, "/f").map(|bytes| (bytes[0], bytes[PAGE])).unwrap();
    assert_eq!(both(&disk), (1, 1));
    assert_eq!(every_crash(&disk, both), BTreeSet::from([(0, 0), (0, 1), (1, 0), (1, 1)]));
}

#[test]
fn a_sync_of_some_pages_leaves_the_other_stores_unsynced() {
    let mut disk = Disk::new(1);
    let file = durable_file(&mut disk, "/f", &[0; 2 * PAGE]);
    map(&mut disk, file).write(PAGE - 1, &[1, 1]);
    disk.sync_some(file, Some(0..PAGE as u64)).unwrap();
    assert_eq!(durable(&disk, "/f")[PAGE - 1..][..2], [1, 0]);
}

#[test]
fn garbage_is_only_in_new_blocks_of_appends_and_only_if_asked_for() {
    let has_garbage = |is_on: bool, is_allocated: bool| {
        let outcome = |seed| {
            let mut disk = Disk::new(seed);
            disk.expose_garbage(is_on);
            let file = durable_file(&mut disk, "/f", &[1; 10]);
            if is_allocated {
                disk.allocate(file, 0..2 * PAGE as u64).unwrap();
            }
            disk.write_some(file, 10, &[1; 2 * PAGE - 10]).unwrap();
            disk.power_loss_by(&mut ChaCha8Rng::seed_from_u64(seed));
            let first = content(&disk, "/f").unwrap().iter().position(|byte| *byte > 1);
            first.inspect(|at| assert!(*at >= PAGE)).is_some()
        };
        (0..30).filter(|seed| outcome(*seed)).count() > 0
    };
    assert_eq!(
        [has_garbage(true, false), has_garbage(true, true), has_garbage(false, false)],
        [true, false, false]
    );
}
