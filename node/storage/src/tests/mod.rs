//! Tests of the engine on real files. The simulator tests it on a disk that loses unsynced writes.

mod checkpoint;
mod damage;
mod engine;
mod failure;
mod fsck;
mod hints;
mod identity;
mod lost_log;
mod model;
mod quarantine;
mod salvage;
mod tables;

use std::collections::BTreeMap;
use std::future::Future;
use std::io::ErrorKind;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tempfile::TempDir;

use super::log::format::u64_at;
use super::{Engine, OpenError, Options, last_batch};
use starling_domain::causality::{Actor, CausalContext, Dot, NodeId};
use starling_domain::key::Key;
use starling_domain::object::{Content, Object, Sibling};
use starling_runtime::fs::{self, File, OpenMode};
use starling_runtime::{task, time};

const CLUSTER: &str = "test";

type Contents = BTreeMap<Key, Arc<Object>>;

/// Runs a test, which must not hang.
fn run<F: Future>(main: F) -> F::Output {
    task::block_on(2, time::timeout(Duration::from_secs(300), main)).unwrap().unwrap()
}

/// A new folder, in memory if possible: these tests make thousands of files, and a real disk would
/// show nothing more.
fn temp_dir() -> TempDir {
    TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap()
}

fn key(n: u64) -> Key {
    Key::new("bucket", &format!("key-{n}")).unwrap()
}

fn object(value: &str) -> Arc<Object> {
    let dot = Dot { actor: Actor { node: NodeId(7), epoch: 3 }, counter: 1 };
    let content = Content::Value(Bytes::copy_from_slice(value.as_bytes()));
    let mut object = Object::new();
    let sibling = Sibling { dot, content, written_at_ms: 1_700_000_000_000, expires_at_ms: None };
    object.write(&CausalContext::new(), sibling);
    Arc::new(object)
}

/// Options without zeros ahead of the log, so that files end where the log ends.
fn plain() -> Options {
    Options { prefill_bytes: 0, gather: Duration::ZERO, ..Options::default() }
}

/// Options so small that a few writes seal, flush and compact.
fn tiny() -> Options {
    Options {
        segment_bytes: 8192,
        memtable_bytes: 4096,
        table_bytes: 8192,
        block_bytes: 512,
        cache_bytes: 16 << 10,
        ..plain()
    }
}

async fn open(dir: &Path, options: Options) -> Engine {
    Engine::open(dir, CLUSTER, options).await.unwrap()
}

/// Opens a folder whose last engine was dropped and may still be flushing.
async fn open_when_free(dir: &Path, options: Options) -> Engine {
    loop {
        match Engine::open(dir, CLUSTER, options).await {
            Err(OpenError::Locked(_)) => time::sleep(Duration::from_millis(1)).await,
            other => return other.unwrap(),
        }
    }
}

async fn put(engine: &Engine, n: u64, value: &str) {
    engine.room().await;
    engine.put(&key(n), &object(value)).unwrap().durable().await.unwrap();
}

async fn contents(engine: &Engine) -> Contents {
    let mut all = Contents::new();
    let mut from = Bound::Unbounded;
    loop {
        let page = engine.scan(from, Bound::Unbounded, 1000).await.unwrap();
        let Some((last, _)) = page.last() else { return all };
        from = Bound::Excluded(last.clone());
        all.extend(page);
    }
}

/// Waits until nothing is on its way to the disk.
async fn settle(engine: &Engine) {
    let busy =
        |stats: &crate::Stats| stats.pending_bytes > 0 || stats.sealed > 0 || stats.compacting;
    let mut idle = 0;
    while idle < 5 {
        time::sleep(Duration::from_millis(1)).await;
        idle = if busy(&engine.stats()) { 0 } else { idle + 1 };
    }
}

/// The bytes of every file of a folder, by name, as a power loss may leave them: all is synced, but
/// the file `last-batch` is set back to 0.
type Image = BTreeMap<String, Vec<u8>>;

async fn image(dir: &Path) -> Image {
    'again: loop {
        let mut files = Image::new();
        let entries = fs::read_dir(dir).await.unwrap().into_iter();
        for entry in entries.filter(|entry| !entry.is_dir) {
            let file = match File::open(&dir.join(&entry.name), OpenMode::Read).await {
                Ok(file) => file,
                // The engine removes obsolete files at any time.
                Err(gone) if gone.kind() == ErrorKind::NotFound => continue 'again,
                Err(error) => panic!("{}: {error}", entry.name),
            };
            let bytes = file.read_at(0, entry.len as usize).await.unwrap();
            files.insert(entry.name, bytes.to_vec());
        }
        if let Some(bytes) = files.get_mut(last_batch::FILE) {
            set_back(bytes);
        }
        return files;
    }
}

/// Sets the bytes of a file `last-batch` to batch 0, unless a test has damaged them.
fn set_back(bytes: &mut Vec<u8>) {
    let folder_id = NodeId(u64_at(bytes, 16));
    if *bytes == last_batch::encode(folder_id, u64_at(bytes, 24)) {
        *bytes = last_batch::encode(folder_id, 0).to_vec();
    }
}

/// A new folder with these files.
async fn folder(files: &Image) -> TempDir {
    let dir = temp_dir();
    for (name, bytes) in files {
        let file = File::open(&dir.path().join(name), OpenMode::CreateNew).await.unwrap();
        file.write_all_at(0, Bytes::copy_from_slice(bytes)).await.unwrap();
    }
    dir
}

fn segments(files: &Image) -> Vec<String> {
    files.keys().filter(|name| name.starts_with("log-")).cloned().collect()
}

/// The damaged file that an open failed on, and where. Panics on any other result.
fn damage(result: Result<Engine, OpenError>) -> (PathBuf, u64) {
    match result {
        Err(OpenError::Damaged { file, offset, .. }) => (file, offset),
        other => panic!("expected damage, got {other:?}"),
    }
}
