//! Tests of a log whose files another program has cut, removed or replaced.

use std::os::unix::fs::PermissionsExt as _;

use super::*;
use crate::fsck::{self, Verdict};
use crate::log::format::BATCH_MAGIC;
use crate::{Salvaged, accept_loss};

const OLDER: &str = "log-0000000001.log";
const NEWEST: &str = "log-0000000002.log";

/// A killed engine that has acked the keys 0 to 2 in one segment, and 3 to 5 in the next.
async fn killed() -> Image {
    let dir = temp_dir();
    let engine = open(dir.path(), plain()).await;
    engine.claim("n1").await.unwrap();
    for n in 0..3 {
        put(&engine, n, "value").await;
    }
    engine.close().await.unwrap();
    let engine = open(dir.path(), plain()).await;
    for n in 3..6 {
        put(&engine, n, "value").await;
    }
    let mut files = image(dir.path()).await;
    let last_batch = fs::read(dir.path().join("last-batch")).await.unwrap();
    files.insert("last-batch".to_owned(), last_batch);
    files
}

/// Where the batch with this place among those of a segment begins.
fn batch_at(segment: &[u8], place: usize) -> usize {
    (0..segment.len()).filter(|at| segment[*at..].starts_with(&BATCH_MAGIC)).nth(place).unwrap()
}

fn cut_newest(files: &mut Image, batches: usize, more_bytes: usize) {
    let segment = files.get_mut(NEWEST).unwrap();
    segment.truncate(batch_at(segment, batches) + more_bytes);
}

fn flip_in_batch(files: &mut Image, name: &str, place: usize) {
    let segment = files.get_mut(name).unwrap();
    let at = batch_at(segment, place) + 50;
    segment[at] ^= 1;
}

#[test]
fn each_loss_is_refused_until_it_is_accepted_and_the_rest_is_kept() {
    type Harm = fn(&mut Image);
    let cases: [(&str, Harm, &[u64]); 12] = [
        ("a cut between batches", |files| cut_newest(files, 1, 0), &[0, 1, 2, 3]),
        ("a cut in the last batch", |files| cut_newest(files, 2, 50), &[0, 1, 2, 3, 4]),
        ("rot in the last batch", |files| flip_in_batch(files, NEWEST, 2), &[0, 1, 2, 3, 4]),
        ("rot in an early batch", |files| flip_in_batch(files, OLDER, 1), &[0, 2, 3, 4, 5]),
        ("no newest segment", |files| drop(files.remove(NEWEST)), &[0, 1, 2]),
        ("no older segment", |files| drop(files.remove(OLDER)), &[3, 4, 5]),
        ("no log", |files| files.retain(|name, _| !name.starts_with("log-")), &[]),
        ("only the identity", |files| files.retain(|name, _| name == "identity"), &[]),
        (
            "no manifest",
            |files| files.retain(|name, _| !name.starts_with("manifest-")),
            &[0, 1, 2, 3, 4, 5],
        ),
        ("no last batch", |files| drop(files.remove("last-batch")), &[0, 1, 2, 3, 4, 5]),
        (
            "a rotten last batch",
            |files| files.get_mut("last-batch").unwrap()[20] ^= 1,
            &[0, 1, 2, 3, 4, 5],
        ),
        ("junk", |files| files.get_mut("identity").unwrap().fill(1), &[0, 1, 2, 3, 4, 5]),
    ];
    run(async {
        let whole = killed().await;
        for (name, harm, left) in cases {
            let mut files = whole.clone();
            harm(&mut files);
            let dir = folder(&files).await;
            assert_eq!(
                fsck::check(dir.path()).await.unwrap().verdict(),
                Verdict::Refuses,
                "{name}"
            );
            damage(Engine::open(dir.path(), CLUSTER, plain()).await);

            let Salvaged { records, lost_batches } =
                accept_loss(dir.path(), CLUSTER).await.unwrap();
            assert_eq!(records, left.len() as u64, "{name}");
            if files.contains_key("last-batch") {
                assert_eq!(lost_batches > 0, left.len() < 6, "{name}");
            }
            // As after a crash of the command.
            assert_eq!(accept_loss(dir.path(), CLUSTER).await.unwrap().records, records);
            assert_eq!(
                fsck::check(dir.path()).await.unwrap().verdict(),
                Verdict::Healthy,
                "{name}"
            );
            let mut expected: Contents = left.iter().map(|n| (key(*n), object("value"))).collect();
            for later in 10..12 {
                let engine = open(dir.path(), plain()).await;
                assert_eq!(contents(&engine).await, expected, "{name}");
                put(&engine, later, "later").await;
                expected.insert(key(later), object("later"));
                engine.close().await.unwrap();
            }
        }
    });
}

#[test]
fn a_batch_that_was_replayed_and_never_acked_is_missed_too() {
    run(async {
        let mut files = killed().await;
        set_back(files.get_mut("last-batch").unwrap());
        let dir = folder(&files).await;
        let engine = open(dir.path(), plain()).await;
        assert_eq!(contents(&engine).await.len(), 6);

        // The last batch was carried over into the newest segment, which is lost now.
        let mut files = image(dir.path()).await;
        let last_batch = fs::read(dir.path().join("last-batch")).await.unwrap();
        files.insert("last-batch".to_owned(), last_batch);
        files.remove("log-0000000003.log").unwrap();
        cut_newest(&mut files, 2, 0);
        let dir = folder(&files).await;
        damage(Engine::open(dir.path(), CLUSTER, plain()).await);
    });
}

#[test]
fn a_start_notes_a_replayed_hint_and_keeps_the_note_through_further_starts() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), plain()).await;
        engine.claim("n1").await.unwrap();
        put(&engine, 0, "value").await;
        engine.put_hint("n2", &key(1), object("hint"), 0).unwrap().ackable().await.unwrap();
        let noted = fs::read(&dir.path().join("last-batch")).await.unwrap();

        // In the image the note is set back, as if neither write had been acked.
        let dir = folder(&image(dir.path()).await).await;
        for _ in 0..3 {
            let engine = open(dir.path(), plain()).await;
            assert_eq!(fs::read(&dir.path().join("last-batch")).await.unwrap(), noted);
            assert!(engine.hinted(&key(1)).is_some());
            engine.close().await.unwrap();
        }
    });
}

#[test]
fn whichever_files_are_lost_a_start_has_all_keys_or_is_refused() {
    run(async {
        let whole = killed().await;
        let names = [OLDER, NEWEST, "last-batch", "manifest-0000000002.log"];
        for lost in 0..1 << names.len() {
            let mut files = whole.clone();
            for (bit, name) in names.iter().enumerate() {
                if lost >> bit & 1 == 1 {
                    files.remove(*name).unwrap();
                }
            }
            let dir = folder(&files).await;
            let verdict = fsck::check(dir.path()).await.unwrap().verdict();
            let opened = Engine::open(dir.path(), CLUSTER, plain()).await;
            if verdict == Verdict::Healthy {
                assert_eq!(contents(&opened.unwrap()).await.len(), 6, "{lost:04b}");
            } else {
                damage(opened);
            }
        }
    });
}

#[test]
fn a_snapshot_without_its_manifest_is_refused_until_that_is_accepted() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), plain()).await;
        put(&engine, 1, "value").await;
        let snapshot = image(&engine.checkpoint("monday").await.unwrap().folder).await;
        // After a start it is no snapshot any more, and its log still lacks the earlier writes.
        let restored = folder(&snapshot).await;
        open(restored.path(), plain()).await.close().await.unwrap();
        let started = image(restored.path()).await;
        let cases = [
            (&snapshot, &["identity", "log-"][..]),
            (&snapshot, &["identity"]),
            (&started, &["identity", "log-", "last-batch"]),
        ];
        for (whole, kept) in cases {
            let mut files = whole.clone();
            files.retain(|name, _| kept.iter().any(|start| name.starts_with(start)));
            let copy = folder(&files).await;
            assert_eq!(fsck::check(copy.path()).await.unwrap().verdict(), Verdict::Refuses);
            damage(Engine::open(copy.path(), CLUSTER, plain()).await);
            accept_loss(copy.path(), CLUSTER).await.unwrap();
            assert!(contents(&open(copy.path(), plain()).await).await.is_empty());
        }
    });
}

#[test]
fn a_running_engine_writes_a_lost_last_batch_again() {
    run(async {
        for is_killed in [false, true] {
            let dir = temp_dir();
            let engine = open(dir.path(), plain()).await;
            put(&engine, 1, "before").await;
            fs::remove_file(&dir.path().join("last-batch")).await.unwrap();
            if is_killed {
                put(&engine, 1, "after").await;
            } else {
                engine.close().await.unwrap();
            }
            let copy = folder(&image(dir.path()).await).await;
            assert_eq!(contents(&open(copy.path(), plain()).await).await.len(), 1);
        }
    });
}

#[test]
fn a_closing_engine_leaves_a_folder_alone_that_has_replaced_its_own() {
    run(async {
        let parent = temp_dir();
        let dir = parent.path().join("data");
        let engine = open(&dir, plain()).await;
        put(&engine, 100, "moved away").await;
        let other = folder(&killed().await).await;
        fs::rename(&dir, &parent.path().join("moved")).await.unwrap();
        fs::rename(other.path(), &dir).await.unwrap();
        let before = fs::read(&dir.join("last-batch")).await.unwrap();
        // It cannot write its last batch, which is empty.
        drop(engine.close().await);
        assert_eq!(fs::read(&dir.join("last-batch")).await.unwrap(), before);
        assert_eq!(contents(&open(&dir, plain()).await).await.len(), 6);
    });
}

#[test]
fn the_first_write_after_a_change_of_a_file_waits_until_that_is_undone() {
    run(async {
        for name in ["identity", OLDER, "manifest-0000000001.log"] {
            let dir = temp_dir();
            let engine = open(dir.path(), plain()).await;
            put(&engine, 1, "before").await;
            let path = dir.path().join(name);
            let whole = fs::read(&path).await.unwrap();
            fs::write(&path, &whole[..whole.len() - 1]).await.unwrap();

            let ticket = engine.put(&key(2), &object("after")).unwrap();
            let acked = task::spawn(async move { ticket.durable().await });
            while engine.stats().stalled.is_none() {
                assert!(!acked.is_finished(), "{name}");
                time::sleep(Duration::from_millis(1)).await;
            }
            assert!(engine.stats().stalled.unwrap().contains(name));
            fs::write(&path, whole).await.unwrap();
            acked.await.unwrap().unwrap();
            engine.close().await.unwrap();
            assert_eq!(contents(&open(dir.path(), plain()).await).await.len(), 2);
        }
    });
}

#[test]
fn a_start_hides_the_data_of_a_copy_from_other_users() {
    run(async {
        let dir = folder(&killed().await).await;
        let mode = |name: &str| dir.path().join(name).metadata().unwrap().permissions().mode();
        let chmod = |name: &str, mode: &str| {
            let mut command = std::process::Command::new("chmod");
            assert!(command.arg(mode).arg(dir.path().join(name)).status().unwrap().success());
        };
        chmod(OLDER, "644");
        chmod(NEWEST, "640");
        let _engine = open(dir.path(), plain()).await;
        let modes = [OLDER, NEWEST, "log-0000000003.log"].map(|name| mode(name) & 0o777);
        assert_eq!(modes, [0o600, 0o640, 0o600]);
    });
}
