//! What clients do when a response is lost or the store is down.

use std::process::Command;
use std::time::Duration;

use starling::runtime::{task, time};
use starling_client::merges::Counter;

use super::actors::{Actor, Log, cluster, languages, store, urls};
use super::proxy::{PREFIX, Proxy};

const BUCKETS: [&str; 3] = ["siblings", "lww", "cas"];

/// What the caller learns if the response to its write is lost, and how many writes were sent.
type Outcome = (&'static str, usize);

const ONCE: Outcome = ("unknown", 1);
const NO_CONDITIONS: Outcome = ("refused", 1);
/// The second write renews the same value.
const REPEATED: Outcome = ("done", 2);
/// The second write makes an equal sibling. A third merges the two, and is repeated too.
const MERGED: Outcome = ("done", 4);
/// The second write names a version, which the first has replaced.
const REPEATED_IN_VAIN: Outcome = ("unknown", 2);

/// Each call that writes, with its outcome in each of [`BUCKETS`].
const CALLS: [(&str, [Outcome; 3]); 16] = [
    ("put", [ONCE; 3]),
    ("put_context", [ONCE; 3]),
    ("delete", [ONCE; 3]),
    ("delete_context", [ONCE; 3]),
    ("batch_put", [ONCE; 3]),
    ("batch_delete", [ONCE; 3]),
    ("prolong", [ONCE; 3]),
    ("prolong_all", [ONCE; 3]),
    ("prolong_context", [REPEATED, REPEATED, REPEATED_IN_VAIN]),
    ("merge", [MERGED, ("refused", 0), REPEATED_IN_VAIN]),
    ("merge_new", [MERGED, ("refused", 0), ONCE]),
    ("create", [NO_CONDITIONS, NO_CONDITIONS, ONCE]),
    ("update", [NO_CONDITIONS, NO_CONDITIONS, ONCE]),
    ("set_if", [NO_CONDITIONS, NO_CONDITIONS, ONCE]),
    ("prolong_if", [NO_CONDITIONS, NO_CONDITIONS, ONCE]),
    ("delete_if", [NO_CONDITIONS, NO_CONDITIONS, ONCE]),
];

#[test]
fn only_harmless_writes_are_repeated_after_a_lost_response() {
    task::block_on(1, async {
        let node = cluster(1).await;
        let (direct, proxy) = (store(&urls(&node), 60), Proxy::start(node.http[0]));
        let (log, mut expected, mut actors) = (Log::new(&node, "log"), Vec::new(), Vec::new());
        for language in languages() {
            let mut keys = Vec::new();
            for (call, outcomes) in CALLS {
                for (bucket, outcome) in BUCKETS.into_iter().zip(outcomes) {
                    let key = format!("{PREFIX}{language}-{bucket}-{call}");
                    if !matches!(call, "create" | "merge_new") {
                        direct.bucket(bucket).put(&key, &serde_json::json!({}), "").await.unwrap();
                    }
                    keys.push(key.clone());
                    expected.push((key, outcome));
                }
            }
            // With two addresses, a repeat needs no pause.
            let urls = format!("{0},{0}", proxy.url);
            actors.push(Actor::start(language, ["write", &urls, &keys.join(",")], &log, 0));
        }
        log.has(expected.len(), "\n").await;
        let text = log.text();
        for (key, (outcome, count)) in expected {
            let said = text.split(&format!("{key} ")).nth(1).unwrap().lines().next().unwrap();
            assert_eq!((said, proxy.writes(&key).sent), (outcome, count), "{key}");
            if (outcome, count) == MERGED {
                let entry = direct.bucket("siblings").get(&key).await.unwrap();
                assert_eq!(entry.merged(&Counter).unwrap(), 1, "{key}");
            }
        }

        for bucket in BUCKETS {
            for (verb, more) in [("put", Some("1")), ("prolong", Some("600")), ("delete", None)] {
                let key = format!("{PREFIX}command-{bucket}-{verb}");
                direct.bucket(bucket).put(&key, &0, "").await.unwrap();
                let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
                command.args([verb, bucket, &key]).args(more).args(["--node", &proxy.url]);
                let done = command.output().unwrap();
                assert_eq!((done.status.code(), proxy.writes(&key).sent), (Some(3), 1), "{key}");
                assert!(String::from_utf8_lossy(&done.stderr).contains("may have taken effect"));
            }
        }
    })
    .unwrap();
}

#[test]
fn follow_and_locks_outlast_a_restart_of_the_only_node() {
    task::block_on(1, async {
        let mut node = cluster(1).await;
        let (urls, languages) = (urls(&node), languages());
        let (direct, count) = (store(&urls, 60), languages.len());
        let (logs, held) = (BUCKETS.map(|name| Log::new(&node, name)), Log::new(&node, "held"));
        let mut followers = Vec::new();
        for (bucket, log) in BUCKETS.iter().zip(&logs) {
            let follow =
                |name: &&'static str| Actor::start(name, ["follow", &urls, bucket], log, 0);
            followers.extend(languages.iter().map(follow));
        }
        let all_say = async |times: usize, part: &str| {
            for (log, name) in logs.iter().flat_map(|log| languages.iter().map(move |n| (log, n))) {
                log.has(times, &format!("{name} {part}\n")).await;
            }
        };
        let put = async |value: u32| {
            for bucket in BUCKETS {
                direct.bucket(bucket).put("k", &value, "*").await.unwrap();
            }
            all_say(1, &format!("sees {value}")).await;
        };
        all_say(1, "sees nothing").await;
        put(1).await;
        let hold = |name| Actor::start(name, ["hold", &urls, name], &held, 24);
        let mut holders: Vec<Actor> =
            languages.iter().copied().chain(["command"]).map(hold).collect();
        held.has(count + 1, "enter").await;

        node.kill(0);
        all_say(1, "outage").await;
        node.boot(0);
        put(2).await;
        for bucket in BUCKETS {
            direct.bucket(bucket).delete("k", "").await.unwrap();
        }
        all_say(2, "sees nothing").await;
        put(3).await;

        let locks = direct.bucket("cas");
        for holder in &holders {
            let first =
                held.text().split(&format!("{} enter ", holder.name)).nth(1).map(str::to_owned);
            let token = first.as_ref().and_then(|rest| rest.lines().next());
            let mut states = locks.follow(holder.name);
            // Until it is renewed.
            while states.next().await.unwrap().etag.as_deref() == token {}
        }
        held.stop();
        for holder in &mut holders {
            assert!(!holder.has_lost(&held).await, "{}", holder.name);
            assert!(locks.get_raw(holder.name).await.unwrap().values.is_empty(), "{}", holder.name);
        }
    })
    .unwrap();
}

#[test]
fn a_short_wait_for_a_lock_ends_in_an_outage_but_outlasts_one_node() {
    task::block_on(1, async {
        let node = cluster(1).await;
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let (live, hung) = (urls(&node), format!("http://{}", silent.local_addr().unwrap()));
        // It is bound and does not listen, so connections are refused.
        let bound = tokio::net::TcpSocket::new_v4().unwrap();
        bound.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let down = format!("http://{}", bound.local_addr().unwrap());
        let names = [languages(), vec!["command"]].concat();
        for (case, urls, said) in [
            ("hung", hung.clone(), "unavailable"),
            ("down", down, "unavailable"),
            ("spare", format!("{hung},{live}"), "acquired"),
        ] {
            // On a busy machine, a live node may be too slow for such a wait too.
            let mut attempts = 0;
            crate::until(case, async || {
                attempts += 1;
                let log = Log::new(&node, &format!("{case}{attempts}"));
                let start = |name: &&'static str| {
                    Actor::start(name, ["attempt", &urls, &format!("{name}{attempts}")], &log, 600)
                };
                let _actors: Vec<Actor> = names.iter().map(start).collect();
                // Less than the timeout of any of them.
                let all = time::timeout(Duration::from_secs(9), log.has(names.len(), said)).await;
                all.map(drop).map_err(|_| log.text())
            })
            .await;
        }
    })
    .unwrap();
}

#[test]
fn a_short_wait_for_a_lock_learns_the_outcome_of_its_write() {
    task::block_on(1, async {
        let node = cluster(1).await;
        let (proxy, log) = (Proxy::start(node.http[0]), Log::new(&node, "log"));
        proxy.stall(Duration::from_secs(3));
        let names = [languages(), vec!["command"]].concat();
        let start = |name: &&'static str| {
            Actor::start(name, ["attempt", &proxy.url, &format!("{PREFIX}{name}")], &log, 600)
        };
        let _actors: Vec<Actor> = names.iter().map(start).collect();
        log.has(names.len(), "\n").await;
        for name in names {
            // On a busy machine the first read may use the wait up.
            let has_written = proxy.has_stalled(&format!("{PREFIX}{name}"));
            assert_eq!(log.text().contains(&format!("{name} acquired")), has_written, "{name}");
        }
    })
    .unwrap();
}
