//! Gets of existing and of missing keys, in [turns]. The data is several times as large as the
//! block caches.

use std::path::Path;

use starling_runtime::task;
use starling_storage::Engine;

use crate::data::{self, Values};
use crate::peer::{self, Peer};
use crate::starling_side;
use crate::turns::{Side, Turns};

/// Seeds of the orders in which all keys are written, once for each.
const PASSES: [u64; 3] = [2, 3, 6];

/// Prints gets a second of both engines, and the median of their ratios.
pub fn run(folder: &Path, pairs: u32) {
    let (one, other) = (tempfile::tempdir_in(folder), tempfile::tempdir_in(folder));
    let (one, other) = (one.expect("a folder"), other.expect("a folder"));
    eprintln!("loading fjall …");
    let peer = fill_theirs(other.path(), pairs);
    let one = one.path().to_path_buf();
    let (present, absent) = task::block_on(2, async move {
        // The client runs on a worker thread, like requests.
        task::spawn(async move {
            eprintln!("loading starling …");
            let engine = fill_ours(&one, pairs).await;
            let present = take(&engine, &peer, &data::shuffled(pairs, 4), true).await;
            let absent = take(&engine, &peer, &data::shuffled(pairs, 5), false).await;
            engine.close().await.expect("the disk takes it");
            (present, absent)
        })
        .await
        .expect("it ends")
    })
    .expect("a runtime");
    present.print("get, present", ["starling", "fjall"], folder);
    absent.print("get, absent", ["starling", "fjall"], folder);
}

async fn take(engine: &Engine, peer: &Peer, order: &[u32], there: bool) -> Turns {
    eprintln!("gets of {} …", if there { "existing keys" } else { "missing keys" });
    let name = if there { data::name } else { data::absent };
    // Both get the same keys in the same order, each at its own pace.
    let mut ours = order.iter().cycle();
    let mut theirs = order.iter().cycle();
    let mut turns = Turns::begin();
    while let Some(side) = turns.next() {
        let next = if side == Side::First { ours.next() } else { theirs.next() };
        let name = name(*next.expect("there are pairs"));
        let found = match side {
            Side::First => starling_side::get(engine, &name).await.is_some(),
            Side::Second => peer.pairs.get(name.as_bytes()).expect("it reads").is_some(),
        };
        assert_eq!(found, there, "{name}");
    }
    turns
}

async fn fill_ours(folder: &Path, pairs: u32) -> Engine {
    let engine = starling_side::open(folder, starling_side::interval()).await;
    let mut values = Values::new(1);
    for (counter, pass) in (1..).zip(PASSES) {
        for at in data::shuffled(pairs, pass) {
            starling_side::put(&engine, &data::name(at), values.next(), counter).await;
        }
    }
    engine.barrier().ackable().await.expect("the engine is open");
    starling_side::settle(&engine).await;
    engine
}

fn fill_theirs(folder: &Path, pairs: u32) -> Peer {
    let peer = Peer::open(folder);
    let mut values = Values::new(1);
    for pass in PASSES {
        for at in data::shuffled(pairs, pass) {
            let insert = peer.pairs.insert(data::name(at).as_bytes(), &values.next()[..]);
            insert.expect("the disk takes it");
        }
    }
    peer.sync();
    peer::settle(folder);
    peer
}
