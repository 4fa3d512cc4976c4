//! Tests that objects newer than a damaged table are kept apart from old versions that the damage
//! may bring back.

use super::*;
use crate::{LocalCopy, TokenRange};

/// Keys 1 and 2 in a table of level 1, and key 1 again: in memory, or in a table of level 0.
async fn written(dir: &Path, in_table: bool) -> Engine {
    let engine = open(dir, plain()).await;
    put(&engine, 1, "old").await;
    flushed(&engine, 1).await;
    put(&engine, 2, "old").await;
    flushed(&engine, 2).await;
    while engine.stats().compactions == 0 {
        starling_runtime::time::sleep(Duration::from_millis(1)).await;
    }
    put(&engine, 1, "new").await;
    if in_table {
        flushed(&engine, 3).await;
    }
    engine
}

async fn flushed(engine: &Engine, flushes: u64) {
    drop(engine.snapshot().await.unwrap());
    while engine.stats().flushes < flushes {
        starling_runtime::time::sleep(Duration::from_millis(1)).await;
    }
}

/// The table of level 1.
fn old_table(dir: &Path) -> PathBuf {
    dir.join("table-0000000003.sst")
}

/// Flips a bit of its first block.
async fn damage_block(dir: &Path) {
    let file = File::open(&old_table(dir), OpenMode::ReadWrite).await.unwrap();
    let byte = file.read_at(20, 1).await.unwrap()[0];
    file.write_all_at(20, Bytes::copy_from_slice(&[byte ^ 1])).await.unwrap();
}

/// The objects of keys 1 and 2 that are kept apart.
fn kept_apart(engine: &Engine) -> [Option<Arc<Object>>; 2] {
    [1, 2].map(|n| engine.written_since(&key(n)))
}

#[test]
fn objects_newer_than_a_damaged_block_are_kept_apart() {
    run(async {
        for in_table in [false, true] {
            let dir = temp_dir();
            let engine = written(dir.path(), in_table).await;
            damage_block(dir.path()).await;

            assert_eq!(
                engine.get(&key(1)).await.unwrap(),
                Some(object("new")),
                "no read met the damage yet"
            );
            assert_eq!(engine.local_copy(&key(2)).await, Ok(LocalCopy::Unverified(None)));
            engine.salvaged().await;
            assert_eq!(kept_apart(&engine), [Some(object("new")), None], "in a table: {in_table}");
            // It outlives the process, and the manifest knows the unverified range.
            engine.close().await.unwrap();
            let engine = open(dir.path(), plain()).await;
            assert!(!engine.local_copy(&key(1)).await.unwrap().is_verified());
            assert_eq!(kept_apart(&engine), [Some(object("new")), None]);
            engine.close().await.unwrap();
        }
    });
}

#[test]
fn objects_newer_than_a_lost_table_are_kept_apart() {
    run(async {
        for in_table in [false, true] {
            let dir = temp_dir();
            written(dir.path(), in_table).await.close().await.unwrap();
            fs::remove_file(&old_table(dir.path())).await.unwrap();
            let engine = open(dir.path(), plain()).await;
            let copy = engine.local_copy(&key(1)).await.unwrap();
            assert_eq!(copy, LocalCopy::Unverified(Some(object("new"))));
            assert_eq!(kept_apart(&engine), [Some(object("new")), None], "in a table: {in_table}");
            engine.close().await.unwrap();
        }
    });
}

#[test]
fn objects_that_were_unverified_before_are_not_kept_apart() {
    run(async {
        let dir = temp_dir();
        let engine = written(dir.path(), false).await;
        // It may have been written on top of an old version.
        engine.unverify_all().await.unwrap();
        damage_block(dir.path()).await;
        assert_eq!(engine.local_copy(&key(2)).await, Ok(LocalCopy::Unverified(None)));
        engine.salvaged().await;
        assert_eq!(kept_apart(&engine), [None, None]);
        assert!(engine.unverified_ranges().contains(&TokenRange::ALL));
        engine.close().await.unwrap();
    });
}
