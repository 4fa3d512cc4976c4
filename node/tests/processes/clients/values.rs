//! Clients keep values and their expiry exactly, or refuse.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use serde_json::value::RawValue;
use serde_json::{Value, json};
use starling::client::{Client, Request, Response, kv_target};
use starling::runtime::task;
use starling_client::merges::{Cart, Counter, Map, Merge, Set};
use starling_client::{Bucket, Error, Operation, Options, Outcome, Quorum, Store};

use super::{PLAYERS, clients, packages};
use crate::{Processes, soon};

/// One node, with a client of its bucket `b`.
struct Fixture {
    node: Processes,
    store: Store,
    bucket: Bucket,
}

impl Fixture {
    fn run(test: impl AsyncFnOnce(Self)) {
        task::block_on(1, async {
            let settings = "replication: {n: 1}\nbuckets: {lww: {conflicts: lww}, cas: {conflicts: linearizable}}";
            let node = Processes::start_each(&[settings]).await;
            let options = Options { timeout: Duration::from_secs(90), ..Options::default() };
            let store = Store::new(&[format!("http://{}", node.http[0])], options).unwrap();
            test(Self { node, bucket: store.bucket("b"), store }).await;
        })
        .unwrap();
    }

    async fn put(&self, key: &str, text: &str, parameters: &[(&str, &str)]) {
        let put = Request::put(kv_target("b", key, parameters), text.to_owned());
        assert_eq!(Client::new(self.node.http[0]).send(put, soon()).await.unwrap().status, 200);
    }

    async fn get(&self, key: &str) -> Response {
        let get = Request::get(kv_target("b", key, &[]));
        Client::new(self.node.http[0]).send(get, soon()).await.unwrap()
    }
}

fn is_refused<T>(result: &Result<T, Error>, expected: &str) -> bool {
    matches!(result, Err(Error::Refused { kind, .. }) if kind == expected)
}

#[test]
fn python_and_typescript_pass_their_own_tests_when_installed() {
    Fixture::run(async |at| {
        for player in PLAYERS.iter().filter(|player| player.can_play()) {
            let folder = tempfile::tempdir().unwrap();
            let mut command = Command::new(player.program);
            command.arg(packages::install_with_tests(player, folder.path()));
            command.env("NODE_URL", format!("http://{}", at.node.http[0]));
            let done = command.env("PYTHONDONTWRITEBYTECODE", "1").output().unwrap();
            let output = [done.stdout, done.stderr].concat();
            assert!(done.status.success(), "{}", String::from_utf8_lossy(&output));
        }
    });
}

#[test]
fn update_keeps_other_fields_or_refuses_and_a_listing_goes_on() {
    Fixture::run(async |at| {
        let table: Value = include_str!("../../../clients/values.json").parse().unwrap();
        let texts = |name| serde_json::from_value::<Vec<String>>(table[name].clone()).unwrap();
        let (kept, mut refused) = (texts("everywhere"), texts("beyond_serde_json"));
        refused.push("[".repeat(4000) + &"]".repeat(4000));
        for (index, text) in refused.iter().chain(&kept).enumerate() {
            let key = format!("{{t}}{index:02}");
            let field = format!(r#""odd":{{"value":{text},"version":[1,"a"]}}"#);
            at.put(&key, &format!("{{{field}}}"), &[]).await;
            let change = |mut map: BTreeMap<String, Value>| {
                map.insert("other".to_owned(), json!(1));
                map
            };
            let updated = at.bucket.update(&key, change, &Map).await;
            assert_eq!(updated.is_ok(), kept.contains(text), "{text}");
            assert_eq!(is_refused(&updated, "unreadable-value"), refused.contains(text), "{text}");
            let raw = at.bucket.get_raw(&key).await.unwrap();
            at.bucket.put_raw(&key, &raw.values[0], &raw.context).await.unwrap();
            assert!(String::from_utf8_lossy(&at.get(&key).await.body).contains(&field), "{text}");
        }
        let mut listing = at.bucket.list("{t}");
        for _ in &kept {
            assert!(listing.next().await.unwrap().is_some());
        }
        for _ in &refused {
            assert!(is_refused(&listing.next().await, "unreadable-value"));
        }
        assert!(listing.next().await.unwrap().is_none());

        for (index, text) in refused.iter().chain(&kept).enumerate() {
            let (key, value) = (index.to_string(), RawValue::from_string(text.clone()).unwrap());
            let batch = async |one| at.store.batch(&[one], Quorum::default()).await.remove(0);
            batch(Operation::put_raw("b", &key, &value, "")).await.unwrap();
            let read = batch(Operation::get("b", &key)).await.unwrap();
            assert!(matches!(read, Outcome::Read(raw) if raw.values[0].get() == text), "{text}");
        }
    });
}

#[test]
fn writes_that_would_lose_data_are_refused() {
    Fixture::run(async |at| {
        let deep = (0..200).fold(json!(1), |inner, _| json!([inner]));
        for result in [
            at.bucket.put("k", &f64::NAN, "").await,
            at.bucket.put("k", &BTreeMap::from([("a", vec![Some(f32::INFINITY)])]), "").await,
            at.bucket.put("k", &u128::MAX, "").await,
            at.bucket.put("k", &deep, "").await,
        ] {
            assert!(matches!(result, Err(Error::Invalid(_))), "{result:?}");
        }
        assert_eq!(at.get("k").await.status, 404);

        at.put("sum", &json!({"a": i64::MAX, "b": 1}).to_string(), &[]).await;
        assert!(is_refused(&at.bucket.update("sum", |_| 0, &Counter).await, "unreadable-value"));
        for wanted in [i64::MAX, i64::MIN, i64::MAX] {
            assert_eq!(at.bucket.update("far", |_| wanted, &Counter).await.unwrap(), wanted);
        }

        let lww = at.store.bucket("lww");
        assert!(is_refused(&lww.update("k", |n| n + 1, &Counter).await, "lww-bucket"));
        lww.put("k", &json!({}), "").await.unwrap();
        assert!(is_refused(&lww.update("k", |n| n + 1, &Counter).await, "lww-bucket"));
    });
}

#[test]
fn batch_of_over_8_mib_is_split() {
    Fixture::run(async |at| {
        let long = RawValue::from_string(format!("\"{}\"", "ü".repeat(2 << 20))).unwrap();
        let puts = vec![Operation::put_raw("b", "k", &long, ""); 2];
        // The node refuses each value, and not the request.
        let results = at.store.batch(&puts, Quorum::default()).await;
        let refused: Vec<_> = results.iter().map(|one| is_refused(one, "pair-too-large")).collect();
        assert_eq!(refused, [true, true]);
    });
}

#[test]
fn spawned_task_can_run_a_batch_a_watch_and_a_listing() {
    Fixture::run(async |at| {
        let (store, bucket) = (at.store.clone(), at.bucket.clone());
        // This compiles only if their futures are `Send`.
        let calls = task::spawn(async move {
            let put = [Operation::put("b", "k", &1, "").unwrap()];
            let before = bucket.get_raw("k").await.unwrap().context;
            store.batch(&put, Quorum::default()).await.remove(0).unwrap();
            bucket.prolong("k", Duration::from_secs(9000), "").await.unwrap();
            let watched = bucket.watch("k", &before, Duration::MAX).await.unwrap().unwrap();
            let listed = bucket.list("").next_raw().await.unwrap().unwrap();
            (watched.expires_at, listed.expires_at)
        });
        let (watched, listed) = calls.await.unwrap();
        assert!(watched.is_some());
        assert_eq!(watched, listed);
    });
}

#[test]
fn update_keeps_the_latest_expiry() {
    Fixture::run(async |at| {
        let update = async |bucket: &Bucket| {
            bucket.update("k", |n| n + 1, &Counter).await.unwrap();
            at.get("k").await.expires_at
        };
        at.put("k", r#"{"a":1}"#, &[("ttl", "9000")]).await;
        let expires_at = at.get("k").await.expires_at;
        assert_eq!(update(&at.bucket).await, expires_at);
        at.put("k", r#"{"b":1}"#, &[("ttl", "5000")]).await;
        assert_eq!(update(&at.bucket).await, expires_at);
        let longer = at.bucket.clone().expiring_after(Duration::from_secs(20_000));
        assert!(update(&longer).await > expires_at);
        at.put("k", r#"{"c":1}"#, &[]).await;
        assert_eq!(update(&at.bucket).await, None);
    });
}

#[test]
fn token_is_trimmed_and_not_in_debug_output() {
    let options = Options { token: Some("hunter2\n".to_owned()), ..Options::default() };
    assert!(!format!("{options:?}").contains("hunter2"));
    assert!(Store::new(&["http://127.0.0.1:8001"], options).is_ok());
}

#[test]
fn token_goes_to_no_other_machine_in_plaintext() {
    let options = || Options { token: Some("hunter2".to_owned()), ..Options::default() };
    for url in ["http://localhost:1", "http://127.0.0.2:1", "http://[::1]:1"] {
        assert!(Store::new(&[url], options()).is_ok(), "{url}");
    }
    for url in ["http://kv.example:1", "http://192.0.2.1:1", "http://127.0.0.1.example:1"] {
        let refused = Store::new(&["http://localhost:1", url], options()).err().unwrap();
        assert!(refused.to_string().contains("plaintext"), "{refused}");
        assert!(Store::new(&[url], Options::default()).is_ok(), "{url}");
    }
}

/// Returns the number of steps whose result a node accepts under a key of 20 bytes.
async fn capacity<M: Merge>(at: &Fixture, step: impl Fn(M::Stored, usize) -> M::Stored) -> usize {
    let key = "k".repeat(19);
    let mut value = M::Stored::default();
    let mut count = 0;
    loop {
        value = step(value, count);
        // Smaller values surely fit, and writing each would take seconds.
        if serde_json::to_vec(&value).unwrap().len() > 10_000
            && let Err(error) = at.bucket.put(&key, &value, "*").await
        {
            assert!(matches!(error, Error::Refused { status: 413, .. }), "{error}");
            return count;
        }
        count += 1;
    }
}

#[test]
fn readme_states_the_capacity_of_each_merge() {
    Fixture::run(async |at| {
        let counter = capacity::<Counter>(&at, |mut all, _| {
            all.extend(Counter.write(BTreeMap::new(), 1));
            all
        });
        let set =
            capacity::<Set>(&at, |all, index| Set.write(all, [format!("{index:036}")].into()));
        let map = capacity::<Map>(&at, |mut all, index| {
            let text = format!("{index:010}");
            all.extend(Map.write(BTreeMap::new(), [(text.clone(), json!(text))].into()));
            all
        });
        let cart = capacity::<Cart>(&at, |all, _| {
            Cart.write(Cart.write(all, [("milk".to_owned(), 1)].into()), BTreeMap::new())
        });
        let stated = [
            format!("{} processes", counter.await),
            format!("{} UUIDs", set.await),
            format!("{} fields", map.await),
            format!("{} additions", cart.await),
        ];
        let readme = std::fs::read_to_string(clients().join("README.md")).unwrap();
        assert!(stated.iter().all(|text| readme.contains(text)), "{stated:?}");
    });
}
