//! Nodes find each other by gossip, take each other's writes, and come back.

use std::path::Path;

use starling::client::{Request, Response};
use starling::node::Node;
use starling::runtime::task::{self, JoinHandle};

use super::cluster::{json, run, text};
use super::founded::{Founded, set_secret};
use super::ports;
use super::wait::until;

#[test]
fn fallbacks_take_writes_for_stopped_home_replicas_and_hand_them_off() {
    run(async {
        let names = ["n1", "n2", "n3", "n4", "n5"];
        let mut cluster = Founded::new(&names, &[], |_| {});
        cluster.start(&names).await;
        let (homes, fallbacks) = cluster.homes("b/k").await;
        for home in &homes[1..] {
            cluster.stop(home).await;
        }
        let (home, fallback) = (homes[0].as_str(), fallbacks[0].as_str());
        let put = cluster.send(home, Request::put("/v1/kv/b/k?sloppy=true", "1")).await;
        assert_eq!(put.status, 200, "{}", text(&put));
        let acks = json(&put)["acks"].clone();
        // The first two acks count. Both come from fallbacks if the home replica has the slowest
        // disk.
        assert_eq!(acks["received"], 2, "{acks}");
        assert!(matches!(acks["hinted"].as_u64(), Some(1 | 2)), "{acks}");
        // Requests are strict by default, and fail: too few home replicas are up.
        let strict = cluster.send(home, Request::put("/v1/kv/b/k", "2")).await;
        assert_eq!(
            (strict.status, &json(&strict)["hinted"]),
            (503, &0.into()),
            "{}",
            text(&strict)
        );
        let strict = cluster.send(home, Request::get("/v1/kv/b/k")).await;
        assert_eq!(strict.status, 503, "{}", text(&strict));
        let read = cluster.send(fallback, Request::get("/v1/kv/b/k?sloppy=true")).await;
        assert!(matches!(read.status, 200 | 300), "{}", text(&read));
        // The stopped nodes may have values that no other node has.
        let delete = cluster.send(fallback, Request::delete("/v1/kv/b/k?sloppy=true")).await;
        assert_eq!(json(&delete)["outcome"], "nothing-written", "{}", text(&delete));

        let back: Vec<&str> = homes[1..].iter().map(String::as_str).collect();
        cluster.start(&back).await;
        for name in cluster.nodes.keys() {
            let none = |view: &serde_json::Value| view["owners"].as_array().unwrap().is_empty();
            cluster.until(name, "/v1/cluster/hints", none).await;
        }
        for home in &homes[1..] {
            let own = cluster.nodes[home].storage();
            let key = starling::domain::key::Key::new("b", "k").unwrap();
            assert!(own.get(&key).await.unwrap().is_some(), "{home} got no hint");
        }
        cluster.stop_all().await;
    });
}

#[test]
fn fallback_coordinates_writes_without_any_home_replica() {
    run(async {
        let names = ["n1", "n2", "n3", "n4", "n5"];
        let mut cluster = Founded::new(&names, &[], |config| {
            config.replication.n = 2;
            config.replication.sloppy = true;
        });
        cluster.start(&names).await;
        let (homes, fallbacks) = cluster.homes("b/k").await;
        for home in &homes {
            cluster.stop(home).await;
        }
        let first = cluster.send(&fallbacks[0], Request::put("/v1/kv/b/k", "1")).await;
        assert_eq!(first.status, 200, "{}", text(&first));
        assert_eq!(json(&first)["acks"]["hinted"], 2);
        let metrics = cluster.send(&fallbacks[0], Request::get("/metrics")).await;
        let own = "starling_hints_stored_total 1\n";
        assert!(text(&metrics).contains(own), "its own copy is a hint: {}", text(&metrics));
        // A second write through the same fallback, with the context of the first one, replaces it.
        let second = Request::put("/v1/kv/b/k", "2").with_context(first.context);
        let second = cluster.send(&fallbacks[0], second).await;
        assert_eq!(second.status, 200, "{}", text(&second));
        let back: Vec<&str> = homes.iter().map(String::as_str).collect();
        cluster.start(&back).await;
        for name in cluster.nodes.keys() {
            let none = |view: &serde_json::Value| view["owners"].as_array().unwrap().is_empty();
            cluster.until(name, "/v1/cluster/hints", none).await;
        }
        let read = cluster.send(&homes[0], Request::get("/v1/kv/b/k?r=all&sloppy=false")).await;
        assert_eq!((read.status, text(&read)), (200, "2"));
        cluster.stop_all().await;
    });
}

#[test]
fn a_sloppy_delete_without_a_context_can_do_without_one_node_only() {
    run(async {
        let names = ["n1", "n2", "n3", "n4", "n5"];
        let mut cluster = Founded::new(&names, &[], |config| config.replication.sloppy = true);
        cluster.start(&names).await;
        let (homes, fallbacks) = cluster.homes("b/k").await;
        let put = cluster.send(&homes[0], Request::put("/v1/kv/b/k", "1")).await;
        cluster.stop(&fallbacks[0]).await;
        let delete = cluster.send(&homes[0], Request::delete("/v1/kv/b/k")).await;
        assert_eq!(delete.status, 200, "{}", text(&delete));

        // These two could have acked a write together.
        cluster.stop(&fallbacks[1]).await;
        let delete = cluster.send(&homes[0], Request::delete("/v1/kv/b/k")).await;
        assert_eq!(json(&delete)["outcome"], "nothing-written", "{}", text(&delete));
        let with_context = Request::delete("/v1/kv/b/k").with_context(put.context);
        for delete in [with_context, Request::delete("/v1/kv/b/k?sloppy=false")] {
            assert_eq!(cluster.send(&homes[0], delete).await.status, 200);
        }
        cluster.stop_all().await;
    });
}

#[test]
fn proxy_stores_nothing_and_forwards_all_requests() {
    run(async {
        let mut cluster = Founded::new(&["n1", "n2", "n3"], &["p"], |_| {});
        cluster.start(&["n1", "n2", "n3", "p"]).await;
        for at in 0..20 {
            let path = format!("/v1/kv/b/k{at}");
            let put = cluster.send("p", Request::put(path.clone(), format!("{at}"))).await;
            assert_eq!(put.status, 200, "{}", text(&put));
            assert_eq!(text(&cluster.send("p", Request::get(path)).await), format!("{at}"));
        }
        assert_eq!(cluster.nodes["p"].storage().stats().keys, 0);
        cluster.stop("n2").await;
        for at in 0..20 {
            let got = cluster.send("p", Request::get(format!("/v1/kv/b/k{at}"))).await;
            assert_eq!(text(&got), format!("{at}"));
            let put = cluster.send("p", Request::put(format!("/v1/kv/b/new{at}"), "1")).await;
            assert_eq!(put.status, 200, "{}", text(&put));
        }
        let view = cluster.send("p", Request::get("/v1/cluster")).await;
        let members = json(&view)["members"].as_array().unwrap().clone();
        let n2 = members.iter().find(|member| member["name"] == "n2").unwrap();
        assert_eq!(n2["status"], "stopped", "{n2}");
        cluster.stop_all().await;
    });
}

#[test]
fn founders_wait_for_each_other_at_the_first_start_only() {
    run(async {
        let mut cluster = Founded::new(&["n1", "n2", "n3"], &[], |_| {});
        let first = task::spawn(Node::start(cluster.config("n1")));
        let waits = until("n1 waits for n2 and n3", async || {
            match cluster.try_send("n1", Request::get("/health/ready")).await {
                Ok(answer) if text(&answer).contains("n2, n3") => Ok(answer),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        assert_eq!(waits.status, 503, "{}", text(&waits));
        let refused = cluster.send("n1", Request::put("/v1/kv/b/k", "1")).await;
        assert_eq!(refused.status, 503, "a write was taken before there was a ring");
        assert_eq!(cluster.send("n1", Request::get("/health/live")).await.status, 200);
        let others =
            [cluster.config("n2"), cluster.config("n3")].map(|c| task::spawn(Node::start(c)));
        cluster.nodes.insert("n1".to_owned(), first.await.unwrap().unwrap());
        for (name, node) in ["n2", "n3"].into_iter().zip(others) {
            cluster.nodes.insert(name.to_owned(), node.await.unwrap().unwrap());
        }
        assert_eq!(cluster.send("n3", Request::put("/v1/kv/b/k?w=all", "1")).await.status, 200);
        for name in ["n1", "n2", "n3"] {
            cluster.stop(name).await;
        }
        // Later starts need no other founder: they remember all of them.
        cluster.start(&["n3", "n1"]).await;
        assert_eq!(text(&cluster.send("n1", Request::get("/v1/kv/b/k")).await), "1");
        cluster.stop_all().await;
    });
}

#[test]
fn moved_member_is_found_at_its_new_address() {
    run(async {
        let mut cluster = Founded::new(&["n1", "n2", "n3"], &[], |_| {});
        cluster.start(&["n1", "n2", "n3"]).await;
        cluster.stop("n2").await;
        // Only n2 knows its new address. The seeds of the others have the old one.
        cluster.addresses.insert("n2".to_owned(), (ports::free(), ports::free()));
        cluster.start(&["n2"]).await;
        let put = cluster.send("n1", Request::put("/v1/kv/b/k?w=all&sloppy=false", "1")).await;
        assert_eq!(put.status, 200, "{}", text(&put));
        // n1 saves the new address for its next start.
        let file = cluster.data("n1").join("members.json");
        let address = cluster.addresses["n2"].0.to_string();
        until("n1 has saved the new address of n2", async || {
            let saved = std::fs::read_to_string(&file).unwrap_or_default();
            if saved.contains(&address) { Ok(()) } else { Err(saved) }
        })
        .await;
        cluster.stop_all().await;
    });
}

#[test]
fn second_process_of_a_name_and_wrong_secrets_are_refused() {
    run(async {
        let mut cluster = Founded::new(&["n1", "n2", "n3"], &["twin", "spy"], |config| {
            set_secret(config, "right");
            // A name is taken if three heartbeats come within four intervals. A busy machine needs
            // long ones.
            config.gossip.interval_ms = 500;
        });
        cluster.start(&["n1", "n2", "n3"]).await;
        let mut twin = cluster.config("twin");
        "n2".clone_into(&mut twin.node);
        twin.vnodes = 64;
        let refused = Node::start(twin).await.err().map(|error| error.to_string());
        assert!(refused.as_deref().is_some_and(|text| text.contains("n2 already")), "{refused:?}");
        let mut spy = cluster.config("spy");
        set_secret(&mut spy, "wrong");
        let spy = task::spawn(Node::start(spy));
        let dropped = |text: &str| {
            let name = "starling_gossip_dropped_total{reason=\"wrong_secret\"}";
            let line = text.lines().find(|line| line.starts_with(name));
            line.is_some_and(|line| !line.ends_with(" 0"))
        };
        until("datagrams of the spy are dropped", async || {
            let metrics = cluster.send("n1", Request::get("/metrics")).await;
            if dropped(text(&metrics)) { Ok(()) } else { Err(text(&metrics).to_owned()) }
        })
        .await;
        let view = json(&cluster.send("n1", Request::get("/v1/cluster")).await);
        assert_eq!(view["members"].as_array().unwrap().len(), 3, "{view}");
        spy.abort();
        cluster.stop_all().await;
    });
}

#[test]
fn start_with_another_ring_than_the_data_has_is_refused() {
    run(async {
        let mut cluster = Founded::new(&["n1", "n2", "n3"], &[], |config| config.replication.n = 2);
        cluster.start(&["n1", "n2", "n3"]).await;
        for at in 0..20 {
            let put = Request::put(format!("/v1/kv/b/k{at}?w=all"), format!("{at}"));
            assert_eq!(cluster.send("n1", put).await.status, 200);
        }
        for name in ["n1", "n2", "n3"] {
            cluster.stop(name).await;
        }
        // Other partitions, founders or N are refused. The error shows both values.
        let mut partitions = cluster.config("n1");
        partitions.ring.partitions = 128;
        let mut founders = cluster.config("n1");
        founders.founders.extend(["n4", "n5", "n6"].map(str::to_owned));
        let mut copies = cluster.config("n1");
        copies.replication.n = 3;
        for (config, was, is) in [
            (partitions, "ring.partitions: 64", "128"),
            (founders, "founders: n1, n2, n3", "n1, n2, n3, n4, n5, n6"),
            (copies, "replication.n: 2", "3"),
        ] {
            let error = Node::start(config).await.err().map(|error| error.to_string());
            let error = error.unwrap_or_else(|| format!("it starts although the data has {was}"));
            assert!(error.contains(was) && error.contains(is), "{error}");
        }
        // Another address and another order of founders do not change the ring.
        cluster.addresses.insert("n2".to_owned(), (ports::free(), ports::free()));
        cluster.founders.reverse();
        // A folder without a recorded ring records the one of its next start.
        let ring = cluster.data("n3").join("ring");
        std::fs::remove_file(&ring).unwrap();
        cluster.start(&["n1", "n2", "n3"]).await;
        assert!(ring.exists());
        for at in 0..20 {
            let get = Request::get(format!("/v1/kv/b/k{at}?r=one"));
            assert_eq!(text(&cluster.send("n3", get).await), format!("{at}"));
        }
        cluster.stop_all().await;
    });
}

#[test]
fn waiting_node_reports_missing_founders_and_silent_seeds() {
    run(async {
        let waiting = ["other", "guesser", "lonely", "east", "west"];
        let mut cluster = Founded::new(&["n1", "n2", "n3"], &waiting, |config| {
            set_secret(config, "right");
        });
        cluster.start(&["n1", "n2", "n3"]).await;
        let mut configs = waiting.map(|name| cluster.config(name));
        // Founders wait for the others. Any other node would join their cluster.
        for config in &mut configs {
            config.founders.push(config.node.clone());
        }
        let [other, guesser, lonely, east, west] = &mut configs;
        "other".clone_into(&mut other.cluster);
        set_secret(guesser, "wrong");
        lonely.seeds = vec![ports::free().to_string(), "no-such-host.invalid:7001".to_owned()];
        // These two have each other as seeds, and different clusters.
        east.seeds = vec![west.rpc.clone()];
        west.seeds = vec![east.rpc.clone()];
        "west".clone_into(&mut west.cluster);
        let starting = configs.map(|config| task::spawn(Node::start(config)));
        for (name, reasons) in [
            ("other", &["a node of cluster \"test\" is there, and this one is of \"other\""][..]),
            ("guesser", &["it has the secret", "give both the same secret file"]),
            (
                "lonely",
                &["nothing answers there", "no-such-host.invalid:7001: its name does not resolve"],
            ),
            ("east", &["the node there is of another cluster"]),
            ("west", &["the node there is of another cluster"]),
        ] {
            let answer = until("a node says why it waits", async || {
                match cluster.try_send(name, Request::get("/health/ready")).await {
                    Ok(answer) if reasons.iter().all(|why| detail(&answer).contains(why)) => {
                        Ok(answer)
                    }
                    Ok(answer) => Err(format!("{name} says: {}", text(&answer))),
                    Err(error) => Err(error.to_string()),
                }
            })
            .await;
            assert_eq!(answer.status, 503);
            assert!(detail(&answer).contains("n1, n2, n3"), "{}", text(&answer));
            assert_eq!(json(&answer)["waits_for"][2], "n3");
        }
        starting.iter().for_each(JoinHandle::abort);
        cluster.stop_all().await;
    });
}

fn detail(answer: &Response) -> String {
    json(answer)["detail"].as_str().unwrap_or_default().to_owned()
}

#[test]
fn rolled_back_folder_gets_a_new_id_before_it_mints() {
    run(async {
        let mut cluster = Founded::new(&["n1", "n2", "n3"], &[], |_| {});
        cluster.start(&["n1", "n2", "n3"]).await;
        cluster.stop("n2").await;
        let data = cluster.data("n2");
        let copy = cluster.data("copy");
        copy_folder(&data, &copy);
        cluster.start(&["n2"]).await;
        let id = |cluster: &Founded| cluster.nodes["n2"].storage().identity().node;
        let before = id(&cluster);
        assert_eq!(cluster.send("n2", Request::put("/v1/kv/b/k?w=all", "1")).await.status, 200);
        cluster.stop("n2").await;
        std::fs::remove_dir_all(&data).unwrap();
        copy_folder(&copy, &data);
        cluster.start(&["n2"]).await;
        assert_ne!(id(&cluster), before, "the older copy kept its id");
        // The write that the copy lacks is still there, beside a new write without a context.
        let put = cluster.send("n2", Request::put("/v1/kv/b/k", "2")).await;
        assert_eq!(put.status, 200, "{}", text(&put));
        let read = cluster.send("n1", Request::get("/v1/kv/b/k?r=all")).await;
        assert_eq!(json(&read)["siblings"].as_array().map(Vec::len), Some(2), "{}", text(&read));
        cluster.stop_all().await;
    });
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_folder(&entry.path(), &to);
        } else {
            std::fs::copy(entry.path(), to).unwrap();
        }
    }
}

#[test]
fn an_embedded_node_without_a_secret_listens_only_on_loopback() {
    task::block_on(1, async {
        let folder = tempfile::tempdir().unwrap();
        let member = starling::config::Member::new("n1", "127.0.0.1:1", "127.0.0.1:2");
        let mut config = starling::config::Config::new("test", "n1", vec![member]);
        config.data = folder.path().join("n1");
        config.http = ports::free().to_string();
        config.rpc = format!("0.0.0.0:{}", ports::free().port());
        config.security.access = starling::config::Access::None;
        let error = Node::start(config).await.err().expect("it must not start").to_string();
        assert!(error.contains("other machines can reach 0.0.0.0"), "{error}");
    })
    .unwrap();
}
