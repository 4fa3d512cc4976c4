//! Counts what a request costs with little and with much data: right after loading, and at rest.
//!
//! An update reads a key and then writes it, as a replica does. Its row includes the compaction
//! that it leaves behind, so an engine gains nothing by putting that off.

use std::path::Path;
use std::time::Instant;

use bytes::Bytes;
use rand::RngExt as _;
use starling_runtime::task;
use starling_storage::Engine;

use crate::data::{self, Values};
use crate::peer::{self, Peer, Syncing};
use crate::starling_side as ours;
use crate::usage::{self, Usage};

const GETS: u32 = 300_000;
/// Enough to compact the larger size more than once.
const UPDATES: u32 = 1_000_000;

const HEAD: &str = "\
    | request | a second | CPU µs | file reads | bytes from disk | bytes written | by compaction |\n\
    |---|---|---|---|---|---|---|";

/// An engine under test.
enum Store {
    Starling(Engine),
    Fjall { peer: Peer, _syncing: Syncing },
}

/// Prints a Markdown table, with a row for each engine, size and kind of request.
pub fn run(folder: &Path) {
    println!("{HEAD}");
    let parent = folder.to_path_buf();
    let work = async move {
        for keys in [100_000, 1_000_000] {
            let folder = tempfile::tempdir_in(&parent).expect("a folder");
            let engine = ours::open(folder.path(), ours::interval()).await;
            println!("| **starling, {keys} keys** |");
            Store::Starling(engine.clone()).measure(folder.path(), keys).await;
            engine.close().await.expect("the disk takes it");

            let folder = tempfile::tempdir_in(&parent).expect("a folder");
            let peer = Peer::open(folder.path());
            println!("| **fjall, {keys} keys** |");
            let store = Store::Fjall { _syncing: Syncing::start(&peer), peer };
            store.measure(folder.path(), keys).await;
        }
    };
    task::block_on(2, async move { task::spawn(work).await.expect("it ends") }).expect("a runtime");
}

impl Store {
    async fn measure(&self, folder: &Path, keys: u32) {
        let (mut values, mut rng) = (Values::new(1), data::dice(4));
        let load = async {
            for key in data::shuffled(keys, 2) {
                self.put(key, values.next()).await;
            }
        };
        self.row("load", keys, load).await;
        for when in ["get after loading", "get at rest"] {
            let gets = async {
                for _ in 0..GETS {
                    self.get(rng.random_range(0..keys)).await;
                }
            };
            self.row(when, GETS, gets).await;
            self.settle(folder).await;
            usage::fill_page_cache(folder);
        }
        let updates = async {
            for _ in 0..UPDATES {
                let key = rng.random_range(0..keys);
                self.get(key).await;
                self.put(key, values.next()).await;
            }
            self.settle(folder).await;
        };
        self.row("update", UPDATES, updates).await;
        let megabytes = crate::uses::folder_bytes(folder) / 1_000_000;
        println!("| then {megabytes} MB on disk |");
    }

    async fn row(&self, what: &str, requests: u32, work: impl Future<Output = ()>) {
        let (began, before, compacted) = (Instant::now(), Usage::of(&own()), self.compacted());
        work.await;
        let requests = f64::from(requests);
        let rate = requests / began.elapsed().as_secs_f64();
        let Usage { cpu_us, reads, disk_bytes, written_bytes } =
            Usage::of(&own()).each(before, requests);
        print!("| {what} | {rate:.0} | {cpu_us:.1} | {reads:.2} | {disk_bytes:.0} ");
        print!("| {written_bytes:.0} |");
        match self.compacted().zip(compacted) {
            Some((now, before)) => println!(" {:.0} |", (now - before) / requests),
            None => println!(" |"),
        }
    }

    /// Bytes that compaction has written; `None`: the engine does not count them.
    fn compacted(&self) -> Option<f64> {
        match self {
            Self::Starling(engine) => Some(engine.stats().compacted_bytes as f64),
            Self::Fjall { .. } => None,
        }
    }

    async fn get(&self, key: u32) {
        let name = data::name(key);
        let is_found = match self {
            Self::Starling(engine) => ours::get(engine, &name).await.is_some(),
            Self::Fjall { peer, .. } => peer.pairs.get(&name).expect("it reads").is_some(),
        };
        assert!(is_found, "{name} is missing");
    }

    async fn put(&self, key: u32, value: Bytes) {
        let name = data::name(key);
        match self {
            Self::Starling(engine) => ours::put(engine, &name, value, 1).await,
            Self::Fjall { peer, .. } => {
                peer.pairs.insert(name.as_bytes(), &value[..]).expect("the disk takes it");
            }
        }
    }

    async fn settle(&self, folder: &Path) {
        match self {
            Self::Starling(engine) => ours::settle(engine).await,
            Self::Fjall { .. } => peer::settle(folder),
        }
    }
}

fn own() -> [u32; 1] {
    [std::process::id()]
}
