//! Tests of hints: merged, durable, bounded, and removed only when they should be.

use proptest::prelude::*;

use super::*;
use crate::{Hint, Ticket, Urgency, Write, WriteError};

/// The object that one write by `node` makes on top of nothing.
fn written(node: u64, value: &str) -> Arc<Object> {
    let dot = Dot { actor: Actor { node: NodeId(node), epoch: 1 }, counter: 1 };
    let content = Content::Value(Bytes::copy_from_slice(value.as_bytes()));
    let mut object = Object::new();
    let sibling = Sibling { dot, content, written_at_ms: 1, expires_at_ms: None };
    object.write(&CausalContext::new(), sibling);
    Arc::new(object)
}

fn merged(objects: &[Arc<Object>]) -> Arc<Object> {
    let mut all = Object::new();
    for object in objects {
        all.merge(object);
    }
    Arc::new(all)
}

async fn hint(engine: &Engine, owner: &str, n: u64, object: Arc<Object>, now_ms: u64) {
    engine.put_hint(owner, &key(n), object, now_ms).unwrap().durable().await.unwrap();
}

/// Everything that is kept, by owner and key.
fn kept(engine: &Engine) -> BTreeMap<(String, Key), (Arc<Object>, u64)> {
    let mut all = BTreeMap::new();
    for stats in engine.hint_owners() {
        let hints = all_hints(engine, &stats.owner, 1);
        assert_eq!(stats.count, hints.len() as u64);
        assert_eq!(Some(stats.oldest_ms), hints.iter().map(|hint| hint.since_ms).min());
        for Hint { key, object, since_ms } in hints {
            all.insert((stats.owner.to_string(), key), (object, since_ms));
        }
    }
    let stats = engine.stats();
    assert_eq!(stats.hints, all.len() as u64);
    let bytes: u64 = engine.hint_owners().iter().map(|owner| owner.bytes).sum();
    assert_eq!(stats.hint_bytes, bytes);
    all
}

fn all_hints(engine: &Engine, owner: &str, page_bytes: usize) -> Vec<Hint> {
    let mut all: Vec<Hint> = Vec::new();
    loop {
        let page = engine.hints_of(owner, all.last().map(|hint| &hint.key), page_bytes);
        if page.is_empty() {
            return all;
        }
        all.extend(page);
    }
}

#[test]
fn one_object_is_kept_for_each_owner_and_key() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), plain()).await;
        let (a, b) = (written(1, "a"), written(2, "b"));
        hint(&engine, "n2", 1, a.clone(), 1000).await;
        hint(&engine, "n2", 1, b.clone(), 3000).await;
        hint(&engine, "n3", 1, a.clone(), 2000).await;
        hint(&engine, "n3", 2, b.clone(), 2000).await;
        let both = merged(&[a.clone(), b.clone()]);
        let expected = BTreeMap::from([
            (("n2".to_owned(), key(1)), (both.clone(), 3000)),
            (("n3".to_owned(), key(1)), (a.clone(), 2000)),
            (("n3".to_owned(), key(2)), (b, 2000)),
        ]);
        assert_eq!(kept(&engine), expected);
        assert_eq!(engine.hinted(&key(1)), Some(both));
        assert_eq!(engine.hinted(&key(3)), None);
        assert_eq!(engine.get(&key(1)).await, Ok(None), "a hint is no data of this node");
        // An object that is in the hint already changes nothing, and is confirmed.
        let records = engine.stats().records;
        hint(&engine, "n2", 1, a, 9000).await;
        assert_eq!(engine.stats().records, records);
        assert_eq!(kept(&engine), expected);

        let crashed = folder(&image(dir.path()).await).await;
        assert_eq!(kept(&open(crashed.path(), plain()).await), expected);
        engine.close().await.unwrap();
        assert_eq!(kept(&open(dir.path(), plain()).await), expected);
    });
}

#[test]
fn hint_that_grew_is_not_removed_by_its_old_digest() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), plain()).await;
        let (a, b) = (written(1, "a"), written(2, "b"));
        hint(&engine, "n2", 1, a.clone(), 1).await;
        hint(&engine, "n2", 1, b.clone(), 1).await;
        assert!(!engine.remove_hint("n2", &key(1), a.digest()).unwrap());
        assert!(!engine.remove_hint("n3", &key(1), a.digest()).unwrap());
        let both = merged(&[a, b]);
        assert_eq!(engine.hinted(&key(1)), Some(both.clone()));
        assert!(engine.remove_hint("n2", &key(1), both.digest()).unwrap());
        assert!(!engine.remove_hint("n2", &key(1), both.digest()).unwrap());
        assert!(kept(&engine).is_empty());
        engine.close().await.unwrap();
        assert!(kept(&open(dir.path(), plain()).await).is_empty());
    });
}

#[test]
fn end_of_a_hint_becomes_durable_with_or_without_a_write() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), plain()).await;
        for n in 0..10 {
            hint(&engine, "n2", n, object("hinted"), 1).await;
        }
        for n in 0..10 {
            assert!(engine.remove_hint("n2", &key(n), object("hinted").digest()).unwrap());
        }
        // No caller waits for them, so the barrier does not either.
        engine.barrier().durable().await.unwrap();
        put(&engine, 1, "one").await;
        engine.remove_hint("n2", &key(1), 0).unwrap();
        // Without a write they go by themselves.
        hint(&engine, "n2", 1, object("hinted"), 1).await;
        engine.remove_hint("n2", &key(1), object("hinted").digest()).unwrap();
        while engine.stats().pending_bytes > 0 {
            time::sleep(Duration::from_millis(1)).await;
        }
        let crashed = folder(&image(dir.path()).await).await;
        assert!(kept(&open(crashed.path(), plain()).await).is_empty());
    });
}

#[test]
fn node_with_only_hints_keeps_a_short_log() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), tiny()).await;
        let mut logged = 0;
        for round in 1..=300 {
            for n in 0..6 {
                let new = written(round, &format!("{n}-{round:0>300}"));
                if let Some(old) = all_hints(&engine, "n2", 1).iter().find(|h| h.key == key(n)) {
                    assert!(engine.remove_hint("n2", &key(n), old.object.digest()).unwrap());
                }
                logged += new.size_bytes() as u64;
                hint(&engine, "n2", n, new, round).await;
            }
        }
        settle(&engine).await;
        let (stats, expected) = (engine.stats(), kept(&engine));
        assert!(logged > 500_000 && stats.log_bytes < 60_000, "{logged} bytes; {stats:?}");
        assert_eq!((stats.tables, stats.flushes), (0, 0), "there is nothing to put into one");
        let crashed = folder(&image(dir.path()).await).await;
        assert_eq!(kept(&open(crashed.path(), tiny()).await), expected);
        // Later puts come back in order.
        put(&engine, 1, "one").await;
        engine.close().await.unwrap();
        let engine = open(dir.path(), tiny()).await;
        assert_eq!(kept(&engine), expected);
        assert_eq!(engine.get(&key(1)).await, Ok(Some(object("one"))));
    });
}

#[test]
fn hints_past_the_limit_are_refused() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), Options { hint_bytes_max: 3000, ..plain() }).await;
        let mut accepted = 0;
        let refused = loop {
            match engine.put_hint("n2", &key(accepted), object("value"), 1) {
                Ok(ticket) => ticket.durable().await.unwrap(),
                Err(error) => break error,
            }
            accepted += 1;
        };
        let bytes = engine.stats().hint_bytes;
        assert_eq!(refused, WriteError::HintsFull { bytes, limit: 3000 });
        assert!(bytes <= 3000 && accepted > 2, "{accepted} hints weigh {bytes}");
        assert_eq!(engine.stats().hints, accepted);
        // A known hint cannot grow either, nor one for another owner be stored; data can.
        let grown = engine.put_hint("n2", &key(0), written(9, &"x".repeat(3000)), 1);
        assert!(matches!(grown, Err(WriteError::HintsFull { .. })), "{grown:?}");
        let other = engine.put_hint("n3", &key(0), object("value"), 1);
        assert!(matches!(other, Err(WriteError::HintsFull { .. })), "{other:?}");
        assert_eq!(engine.hinted(&key(0)), Some(object("value")));
        // Writes to an unverified copy have room of their own, as much again.
        let apart = |n| write_apart(&engine, n, "copy", &object("value"));
        let kept = (0..100).take_while(|n| apart(*n).is_ok()).count() as u64;
        assert!(kept > 2 && kept < 100, "{kept}");
        // The copy is verified.
        assert!(engine.drop_written_since().await);
        assert_eq!(engine.written_since(&key(0)), None);
        put(&engine, 1, "data").await;
        assert!(engine.remove_hint("n2", &key(0), object("value").digest()).unwrap());
        hint(&engine, "n3", 0, object("value"), 1).await;
        engine.close().await.unwrap();

        // A lower limit drops nothing of what was acked.
        let engine = open(dir.path(), Options { hint_bytes_max: 0, ..plain() }).await;
        assert_eq!(engine.stats().hints, accepted);
        assert!(engine.put_hint("n2", &key(77), object("value"), 1).is_err());
    });
}

#[test]
fn dropped_hints_stay_gone() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), plain()).await;
        for n in 0..600 {
            drop(engine.put_hint("n2", &key(n), object("old"), 1000).unwrap());
        }
        write_apart(&engine, 1, "copy", &object("new")).unwrap().durable().await.unwrap();
        assert_eq!(engine.drop_hints().await, Ok(601));
        assert_eq!(kept(&engine).len(), 0);
        engine.close().await.unwrap();
        assert_eq!(kept(&open(dir.path(), plain()).await).len(), 0);
    });
}

#[test]
fn hints_age_by_the_time_that_the_engine_is_open() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), plain()).await;
        // An earlier process had a clock that was far ahead.
        let ahead_ms = time::wall_clock_ms() + 1_000_000_000;
        hint(&engine, "n2", 1, object("old"), ahead_ms - 5000).await;
        hint(&engine, "n3", 1, object("new"), ahead_ms).await;
        engine.close().await.unwrap();
        time::sleep(Duration::from_millis(50)).await;
        let reopened = time::now();
        let engine = open(dir.path(), plain()).await;
        time::sleep(Duration::from_millis(20)).await;
        let aged_ms = engine.hint_now_ms() - ahead_ms;
        assert!(aged_ms >= 20, "it stands still: {aged_ms}");
        let open_ms = time::now().since(reopened).as_millis() as u64;
        assert!(aged_ms <= open_ms, "it counts time for which the engine was closed");
    });
}

#[test]
fn closed_engine_takes_no_hint() {
    run(async {
        let dir = temp_dir();
        let engine = open(dir.path(), plain()).await;
        hint(&engine, "n2", 1, object("one"), 1).await;
        engine.close().await.unwrap();
        for value in ["one", "two"] {
            let refused = engine.put_hint("n2", &key(1), object(value), 1);
            assert!(matches!(refused, Err(WriteError::Closed)), "{refused:?}");
        }
        let refused = engine.remove_hint("n2", &key(1), object("one").digest());
        assert_eq!(refused, Err(WriteError::Closed));
    });
}

/// Writes `copy` under key `n`, and has `alone` kept apart.
fn write_apart(
    engine: &Engine,
    n: u64,
    copy: &str,
    alone: &Arc<Object>,
) -> Result<Ticket, WriteError> {
    let written_since = Some(alone.clone());
    let (key, object) = (key(n), object(copy));
    engine.write(Write { written_since, ..Write::new(&key, &object, Urgency::Now) })
}

/// Seed 99402134: a write to an unverified copy was kept apart, but memory had no room for the
/// copy. So its dot was minted again for another write.
#[test]
fn write_is_in_the_copy_and_apart_or_in_neither() {
    run(async {
        let dir = temp_dir();
        let small = Options { hint_bytes_max: 2000, ..tiny() };
        let engine = open(dir.path(), small).await;
        let alone = object("alone");
        write_apart(&engine, 1, "both", &alone).unwrap().durable().await.unwrap();
        write_apart(&engine, 1, "newer", &alone).unwrap().durable().await.unwrap();
        let crashed = folder(&image(dir.path()).await).await;
        let other = open(crashed.path(), small).await;
        assert_eq!(other.get(&key(1)).await.unwrap(), Some(object("newer")));
        assert_eq!(other.written_since(&key(1)), Some(alone.clone()));
        other.close().await.unwrap();

        let large = object(&"x".repeat(2000));
        let refused = write_apart(&engine, 2, "copy", &large);
        assert!(matches!(refused, Err(WriteError::WrittenSinceFull { .. })), "{refused:?}");
        assert_eq!(engine.stats().written_since_refused, 1);
        assert_eq!((engine.get(&key(2)).await, engine.written_since(&key(2))), (Ok(None), None));
        // A folder where the next tables should be: nothing can be written there, and memory fills.
        for n in 1..200 {
            fs::create_dir_all(&dir.path().join(format!("table-{n:010}.sst"))).await.unwrap();
        }
        while engine.put(&key(3), &object(&"y".repeat(500))).is_ok() {}
        let refused = write_apart(&engine, 2, &"z".repeat(500), &alone);
        assert!(matches!(refused, Err(WriteError::Overloaded { .. })), "{refused:?}");
        assert_eq!((engine.get(&key(2)).await, engine.written_since(&key(2))), (Ok(None), None));
        // It cannot be closed in order before its memtables are tables; the process ends here.
    });
}

#[derive(Clone, Debug)]
enum Step {
    Hint { owner: u8, key: u64, node: u64, now_ms: u64 },
    Remove { owner: u8, key: u64 },
    RemoveOther { owner: u8, key: u64 },
    Drop,
    Reopen,
}

fn step() -> impl Strategy<Value = Step> {
    let (owner, key, node, ms) = (0..3u8, 0..6u64, 1..5u64, 0..50u64);
    prop_oneof![
        6 => (owner.clone(), key.clone(), node, ms)
            .prop_map(|(owner, key, node, now_ms)| Step::Hint { owner, key, node, now_ms }),
        3 => (owner.clone(), key.clone()).prop_map(|(owner, key)| Step::Remove { owner, key }),
        1 => (owner, key).prop_map(|(owner, key)| Step::RemoveOther { owner, key }),
        1 => Just(Step::Drop),
        1 => Just(Step::Reopen),
    ]
}

async fn follow(steps: Vec<Step>) {
    let dir = temp_dir();
    let mut engine = open(dir.path(), plain()).await;
    let mut model: BTreeMap<(String, Key), (Arc<Object>, u64)> = BTreeMap::new();
    let name = |owner: u8| format!("n{owner}");
    for step in steps {
        match step {
            Step::Hint { owner, key: n, node, now_ms } => {
                let new = written(node, "value");
                let ticket = engine.put_hint(&name(owner), &key(n), new.clone(), now_ms).unwrap();
                drop(ticket);
                let held = model.entry((name(owner), key(n))).or_default();
                if Arc::make_mut(&mut held.0).merge(&new) {
                    held.1 = held.1.max(now_ms);
                }
            }
            Step::Remove { owner, key: n } => {
                let held = model.remove(&(name(owner), key(n)));
                let digest = held.as_ref().map_or(0, |(object, _)| object.digest());
                assert_eq!(
                    engine.remove_hint(&name(owner), &key(n), digest).unwrap(),
                    held.is_some()
                );
            }
            Step::RemoveOther { owner, key: n } => {
                assert!(
                    !engine
                        .remove_hint(&name(owner), &key(n), written(99, "other").digest())
                        .unwrap()
                );
            }
            Step::Drop => {
                assert_eq!(engine.drop_hints().await, Ok(model.len() as u64));
                model.clear();
            }
            Step::Reopen => {
                engine.close().await.unwrap();
                engine = open(dir.path(), plain()).await;
            }
        }
        assert_eq!(kept(&engine), model);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn hints_are_a_durable_merging_map(steps in prop::collection::vec(step(), 1..40)) {
        run(follow(steps));
    }
}

#[test]
fn hints_are_dropped_only_while_the_disk_has_room() {
    run(async {
        let dir = temp_dir();
        // The ends of all hints do not fit into the log at once.
        let small = Options {
            batch_bytes_max: 4096,
            pending_bytes_max: 8192,
            record_bytes_max: 4096,
            ..plain()
        };
        let engine = open(dir.path(), small).await;
        for n in 0..600 {
            hint(&engine, "n2", n, object("old"), 1).await;
        }
        engine.shared.commits.reserve_missing("no space");
        let refused = engine.drop_hints().await;
        assert!(matches!(refused, Err(WriteError::Stalled { .. })), "{refused:?}");
        assert_eq!(engine.stats().hints, 600);

        engine.shared.commits.reserve_held();
        assert_eq!(engine.drop_hints().await, Ok(600));
    });
}
