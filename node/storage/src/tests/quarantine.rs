//! A damaged table loses only its damaged blocks, and its file is kept.

use super::*;

const KEYS: usize = 60;
/// No block of [`one_table`] has more entries.
const ENTRIES_A_BLOCK: usize = 8;

/// A folder whose keys are all in one table, and the name of that table.
async fn one_table() -> (Image, String) {
    let dir = temp_dir();
    let engine = open(dir.path(), Options { block_bytes: 512, ..plain() }).await;
    for n in 0..KEYS as u64 {
        put(&engine, n, &format!("{n:0>30}")).await;
    }
    let files = image(&engine.checkpoint("s").await.unwrap().folder).await;
    let name = files.keys().find(|name| name.ends_with(".sst")).unwrap().clone();
    (files, name)
}

/// Opens `files`, and waits until the table `name` is out of use and quarantined as it was. Returns
/// the number of lost keys.
async fn lost(files: &Image, name: &str) -> usize {
    let dir = folder(files).await;
    let engine = open(dir.path(), plain()).await;
    let left = contents(&engine).await;
    for key in (0..KEYS as u64).map(key) {
        let copy = engine.local_copy(&key).await.unwrap();
        assert!(left.contains_key(&key) || !copy.is_verified(), "{key} is lost in silence");
        assert_eq!(copy.into_unchecked().as_ref(), left.get(&key));
    }
    while dir.path().join(name).exists() {
        time::sleep(Duration::from_millis(1)).await;
    }
    engine.close().await.unwrap();
    let engine = open(dir.path(), plain()).await;
    assert_eq!(contents(&engine).await, left);
    assert_eq!(engine.unverified_ranges().is_empty(), left.len() == KEYS);
    assert!(engine.quarantined().tables > 0);
    assert!(image(&dir.path().join("quarantine")).await[name] == files[name]);
    KEYS - left.len()
}

fn flipped(files: &Image, name: &str, places: &[usize]) -> Image {
    let mut files = files.clone();
    places.iter().for_each(|at| files.get_mut(name).unwrap()[*at] ^= 1 << (at % 8));
    files
}

#[test]
fn only_damaged_blocks_are_lost() {
    run(async {
        let (files, name) = one_table().await;
        let table = &files[&name];
        let offset = |at: usize| u64::from_be_bytes(*table[at..].first_chunk().unwrap()) as usize;
        let footer = table.len() - 72;
        let (filter, index) = (offset(footer), offset(footer + 8));
        for at in (index..table.len()).step_by(7) {
            assert_eq!(lost(&flipped(&files, &name, &[at]), &name).await, 0, "byte {at}");
        }
        // Each byte of a block's header, and some of every block.
        for at in (0..13).chain((13..filter).step_by(97)) {
            for places in [&[at][..], &[at, footer]] {
                let lost = lost(&flipped(&files, &name, places), &name).await;
                assert!((1..=ENTRIES_A_BLOCK).contains(&lost), "{lost} lost by {places:?}");
            }
        }
        for (len, expected) in
            [(filter, 0..=0), (filter - 1, 1..=ENTRIES_A_BLOCK), (5, KEYS..=KEYS)]
        {
            let mut cut = files.clone();
            cut.get_mut(&name).unwrap().truncate(len);
            assert!(expected.contains(&lost(&cut, &name).await), "cut at {len}");
        }
    });
}

#[test]
fn unlisted_table_is_kept_if_a_listed_one_is_missing() {
    run(async {
        let (mut files, name) = one_table().await;
        let (unlisted, table) = ("table-0000000077.sst", files.remove(&name).unwrap());
        files.insert(unlisted.to_owned(), table);
        assert_eq!(lost(&files, unlisted).await, KEYS);
    });
}

/// Whether an engine that starts on `files` knows of a loss. `None`: it refuses to start.
async fn knows_of_a_loss(files: &Image) -> Option<bool> {
    let dir = folder(files).await;
    let engine = Engine::open(dir.path(), CLUSTER, plain()).await.ok()?;
    Some(engine.has_unacknowledged_damage())
}

#[test]
fn loss_is_known_until_it_is_acknowledged_whichever_file_is_removed() {
    run(async {
        let (whole, name) = one_table().await;
        assert_eq!(knows_of_a_loss(&whole).await, Some(false));
        let mut without_table = whole.clone();
        without_table.remove(&name);
        // A start finds the first loss, and only a read finds the second.
        for damaged in [without_table, flipped(&whole, &name, &[100])] {
            let dir = folder(&damaged).await;
            let engine = open(dir.path(), plain()).await;
            assert!(contents(&engine).await.len() < KEYS);
            while dir.path().join(&name).exists() {
                time::sleep(Duration::from_millis(1)).await;
            }
            let snapshot = image(&engine.checkpoint("s").await.unwrap().folder).await;
            engine.close().await.unwrap();
            let notes = crate::fsck::check(dir.path()).await.unwrap().notes;
            assert!(notes.iter().any(|note| note.contains("has lost entries")), "{notes:?}");

            for files in [image(dir.path()).await, snapshot] {
                assert_eq!(knows_of_a_loss(&files).await, Some(true));
                for removed in files.keys() {
                    let mut rest = files.clone();
                    rest.remove(removed);
                    assert_ne!(knows_of_a_loss(&rest).await, Some(false), "without {removed}");
                }
            }

            let engine = open(dir.path(), plain()).await;
            engine.acknowledge_quarantine().await.unwrap();
            assert!(!engine.has_unacknowledged_damage());
            assert_eq!(knows_of_a_loss(&image(dir.path()).await).await, Some(false));
        }
    });
}

#[test]
fn hints_of_a_restored_snapshot_are_quarantined() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), plain()).await;
        engine.put_hint("n2", &key(1), object("1"), 0).unwrap().durable().await.unwrap();
        let snapshot = engine.checkpoint("s").await.unwrap().folder;
        let restored = open(&snapshot, Options { unverified_at_birth: true, ..plain() }).await;
        assert_eq!((restored.stats().hints, restored.quarantined().values), (0, 1));
    });
}

#[test]
fn values_that_come_one_by_one_share_their_files() {
    run(async {
        let dir = temp_dir();
        let (engine, folder) = (open(dir.path(), plain()).await, dir.path().join("quarantine"));
        let entries: Vec<_> = (0..100).map(|n| (key(n), object(&"1".repeat(1_000)))).collect();
        engine.quarantine(entries[..1].to_vec()).await.unwrap();
        engine.acknowledge_quarantine().await.unwrap();
        for pair in entries.chunks(2) {
            let add = |at: usize| engine.quarantine(vec![pair[at].clone()]);
            tokio::try_join!(biased; add(0), add(1)).unwrap();
        }
        let (files, mut found) = (starling_runtime::fs::read_dir(&folder).await.unwrap(), vec![]);
        for file in &files {
            found.extend(crate::quarantine::read_values(&folder, &file.name).await.unwrap());
        }
        assert!(found == entries && files.len() == 3, "{files:?}");
        engine.close().await.unwrap();
        assert_eq!(open(dir.path(), plain()).await.quarantined(), engine.quarantined());
    });
}
