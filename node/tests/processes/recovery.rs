//! Restored, older and damaged data directories, handled as the manual says.

use std::ops::Range;

use hyper::Method;

use super::*;

/// Few partitions, and tombstones that are collected soon.
async fn cluster(nodes: usize) -> Processes {
    let settings = format!("ring: {{partitions: 16}}\nreplication: {{n: {nodes}}}");
    let mut processes = Processes::start_each(&vec![&*settings; nodes]).await;
    processes.kill_all();
    for at in 0..nodes {
        let config = std::fs::read_to_string(&processes.configs[at]).unwrap();
        let timeouts = "timeouts: {request_ms: 2000, request_max_ms: 2000}";
        std::fs::write(&processes.configs[at], config.replace(BUSY_MACHINE, timeouts)).unwrap();
        processes.boot(at);
    }
    processes.ready().await;
    processes
}

/// One stopped node with 200 keys in a table that has a flipped bit, and a copy of that table.
/// `offset` chooses the byte, from the table's length.
async fn with_a_flipped_bit(offset: fn(usize) -> usize) -> (Processes, PathBuf) {
    let mut processes = cluster(1).await;
    processes.each_key(Method::PUT, 0..200).await;
    let snapshot = processes.snapshot_of(0);
    processes.kill_all();
    let files = std::fs::read_dir(&snapshot).unwrap().map(|entry| entry.unwrap().path());
    let table = files.filter(|path| path.extension() == Some("sst".as_ref())).max().unwrap();
    let mut bytes = std::fs::read(&table).unwrap();
    let at = offset(bytes.len());
    bytes[at] ^= 1;
    std::fs::write(&table, &bytes).unwrap();
    processes.put_back(0, Some(&snapshot));
    (processes, table)
}

impl Processes {
    pub(super) fn directory(&self, at: usize) -> PathBuf {
        self.folder.path().join(format!("data{at}"))
    }

    fn kill_all(&mut self) {
        (0..self.http.len()).for_each(|at| self.kill(at));
    }

    /// Runs a command against a node, and returns what it prints.
    fn command_at(&self, at: usize, words: &str, input: Stdio) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
        command.args(words.split(' ')).arg(format!("--node=http://{}", self.http[at]));
        let output = command.stdin(input).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    pub(super) async fn until_printed(&self, at: usize, words: &str, text: &str) {
        until(text, async || {
            let printed = self.command_at(at, words, Stdio::null());
            // Long lines are wrapped.
            if printed.replace('\n', " ").contains(text) || printed.contains(text) {
                Ok(())
            } else {
                Err(printed)
            }
        })
        .await;
    }

    /// Waits until the status says that an admission needs the node `absent`, and runs the command
    /// that it prints.
    pub(super) async fn admit_without(&self, at: usize, absent: &str) {
        let command = format!("cluster commit --without {absent}");
        self.until_printed(at, "status", &format!("--without {absent}`")).await;
        until(&command, async || match linearizable::starling(self.http[at], &command) {
            (0, _) => Ok(()),
            (_, printed) => Err(printed),
        })
        .await;
    }

    pub(super) async fn until_metric(&self, at: usize, line: &str) {
        let mut client = Client::new(self.http[at]);
        until(line, async || {
            time::sleep(Duration::from_millis(100)).await;
            let metrics = client.send(Request::get("/metrics"), soon()).await;
            let body = metrics.map_err(|error| error.to_string())?.body;
            let text = String::from_utf8_lossy(&body).into_owned();
            if text.lines().any(|found| found == line) { Ok(()) } else { Err(text) }
        })
        .await;
    }

    /// Sends a request for each key to all its replicas. Returns how many keys were there.
    async fn each_key(&self, method: Method, keys: Range<u32>) -> usize {
        let mut client = Client::new(self.http[0]);
        let mut found = 0;
        for key in keys {
            let level = if method == Method::GET { "r" } else { "w" };
            let target = format!("/v1/kv/b/{key}?{level}=all&sloppy=false");
            let request = match method == Method::PUT {
                true => Request::put(target, format!("[\n\"{key:0>100}\"]")),
                false => Request::new(method.clone(), target),
            };
            found += until("all replicas respond", async || {
                match client.send(request.clone(), soon()).await.unwrap() {
                    response if response.status >= 500 => Err(format!("{response:?}")),
                    response => Ok(usize::from(response.status == 200)),
                }
            })
            .await;
        }
        found
    }

    /// Makes `backup` the data directory of a stopped node; `None`: an empty one.
    pub(super) fn put_back(&self, at: usize, backup: Option<&Path>) {
        std::fs::remove_dir_all(self.directory(at)).unwrap();
        backup.inspect(|backup| copy(backup, &self.directory(at)));
    }

    pub(super) fn snapshot_of(&self, at: usize) -> PathBuf {
        self.command_at(at, "snapshot --name s", Stdio::null());
        let kept = self.folder.path().join(format!("snapshot{at}"));
        copy(&self.directory(at).join("snapshots/s"), &kept);
        kept
    }

    /// A copy of the directory of a running node, which does not know that it is one.
    fn image_of(&self, at: usize) -> PathBuf {
        let image = self.folder.path().join(format!("image{at}"));
        self.signal(at, "STOP");
        copy(&self.directory(at), &image);
        self.signal(at, "CONT");
        image
    }
}

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-R").args([from, to]).status().unwrap().success());
}

#[test]
fn every_key_of_any_snapshot_is_restored() {
    task::block_on(1, async {
        let mut processes = cluster(3).await;
        processes.each_key(Method::PUT, 0..10).await;
        let older = processes.snapshot_of(2);
        processes.each_key(Method::PUT, 10..100).await;
        let newer = processes.snapshot_of(1);
        for third in [Some(&*older), None] {
            processes.kill_all();
            for (at, backup) in [None, Some(&*newer), third].into_iter().enumerate() {
                processes.put_back(at, backup);
                processes.boot(at);
            }
            processes.ready().await;
            assert_eq!(processes.each_key(Method::GET, 0..100).await, 100);
            processes.until_printed(0, "status", "All is well").await;
        }
    })
    .unwrap();
}

#[test]
fn older_image_that_starts_first_brings_no_deleted_key_back() {
    task::block_on(1, async {
        let mut processes = cluster(3).await;
        processes.each_key(Method::PUT, 0..60).await;
        let image = processes.image_of(2);
        processes.each_key(Method::DELETE, 0..50).await;
        for at in 0..3 {
            processes.until_metric(at, "starling_tombstones_collected_total 50").await;
        }
        processes.kill_all();
        processes.put_back(2, Some(&image));
        processes.boot(2);
        processes.until_metric(2, "starling_unverified_partitions 0").await;
        processes.boot(0);
        processes.boot(1);
        processes.ready().await;
        processes.until_printed(0, "status", "n2 has quarantined").await;
        assert_eq!(processes.each_key(Method::GET, 0..50).await, 0);
        assert_eq!(processes.each_key(Method::GET, 50..60).await, 10);
        processes.until_printed(2, "quarantine show", "0 damaged tables, 50 values").await;

        let mut export = Command::new(env!("CARGO_BIN_EXE_starling"));
        export.args(["quarantine", "export"]).arg(processes.directory(2)).arg("b");
        let mut export = export.stdout(Stdio::piped()).spawn().unwrap();
        let told = processes.command_at(0, "import b", export.stdout.take().unwrap().into());
        assert!(export.wait().unwrap().success());
        assert_eq!(processes.each_key(Method::GET, 0..60).await, 60, "{told}");
    })
    .unwrap();
}

#[test]
fn image_of_a_running_node_is_recognized_by_a_peer_that_has_restarted() {
    task::block_on(1, async {
        let settings = "ring: {partitions: 16}\nbuckets: {cas: {conflicts: linearizable}}";
        let mut processes = Processes::start_each(&[settings; 3]).await;
        for node in &processes.http {
            linearizable::all_vote(*node).await;
        }
        let image = processes.image_of(1);
        // Only n0 and n1 know of the lock.
        processes.kill(2);
        let take = async |node| {
            until("a majority responds", async || {
                let line = "PUT /v1/kv/cas/lock";
                match linearizable::send(node, line, "If-None-Match: *", "1").await {
                    (status @ (200 | 201 | 412), ..) => Ok(status),
                    other => Err(format!("{other:?}")),
                }
            })
            .await
        };
        assert_ne!(take(processes.http[0]).await, 412);
        processes.kill(1);
        processes.signal(0, "TERM");
        processes.children[0].take().unwrap().wait().unwrap();
        processes.put_back(1, Some(&image));
        processes.boot(0);
        processes.boot(2);
        processes.until_metric(0, "starling_ready 1").await;
        processes.boot(1);
        processes.ready().await;
        linearizable::all_vote(processes.http[1]).await;
        // A ring has admitted the image.
        let overview = linearizable::send(processes.http[1], "GET /v1/cluster/overview", "", "");
        assert_eq!(overview.await.1["ring"]["number"], 2);
        processes.kill(0);
        assert_eq!(take(processes.http[1]).await, 412);
    })
    .unwrap();
}

#[test]
fn damaged_footer_of_the_only_replica_loses_nothing_and_is_reported() {
    task::block_on(1, async {
        let (mut processes, table) = with_a_flipped_bit(|table_bytes| table_bytes - 1).await;
        let bytes = std::fs::read(&table).unwrap();
        processes.boot(0);
        processes.ready().await;
        assert_eq!(processes.each_key(Method::GET, 0..200).await, 200);
        let name = table.file_name().unwrap();
        let in_use = processes.directory(0).join(name);
        let is_rewritten = async || (!in_use.exists()).then_some(()).ok_or_else(String::new);
        until("the table is rewritten", is_rewritten).await;

        processes.kill_all();
        processes.boot(0);
        processes.until_printed(0, "status", "n0 has quarantined 1 damaged table").await;
        assert_eq!(processes.each_key(Method::GET, 0..200).await, 200);
        processes.until_printed(0, "quarantine acknowledge", "acknowledged: 1 damaged").await;
        processes.until_printed(0, "status", "All is well").await;
        let kept = processes.directory(0).join("quarantine/acknowledged-1").join(name);
        assert!(std::fs::read(kept).unwrap() == bytes);
    })
    .unwrap();
}

#[test]
fn snapshot_from_before_a_ring_change_reaches_the_present_replicas() {
    task::block_on(1, async {
        let mut processes = cluster(1).await;
        processes.each_key(Method::PUT, 0..50).await;
        let before = processes.snapshot_of(0);
        processes.kill_all();
        processes.put_back(0, None);
        processes.boot(0);
        processes.add("").await;
        processes.command_at(0, "cluster commit --join n1", Stdio::null());
        // The restored node serves its old ring before it hears of the new one.
        processes.kill_all();
        processes.put_back(0, Some(&before));
        processes.boot(0);
        processes.until_metric(0, "starling_unverified_partitions 0").await;
        processes.boot(1);
        processes.ready().await;
        processes.http.swap(0, 1);
        until("the new node reads all keys", async || {
            let found = processes.each_key(Method::GET, 0..50).await;
            if found == 50 { Ok(()) } else { Err(format!("{found} keys")) }
        })
        .await;
    })
    .unwrap();
}

#[test]
fn restart_during_the_hand_off_of_a_snapshot_loses_no_key() {
    for policy in ["siblings", "lww", "linearizable"] {
        task::block_on(1, async {
            let buckets = format!("buckets: {{b: {{conflicts: {policy}}}}}");
            let settings = format!("ring: {{partitions: 16}}\nreplication: {{n: 1}}\n{buckets}");
            let mut processes = Processes::start_each(&[&settings]).await;
            processes.each_key(Method::PUT, 0..100).await;
            let mut client = Client::new(processes.http[0]);
            for key in 0..200 {
                let put = Request::put(format!("/v1/kv/large/{key}"), format!("\"{key:0>9000}\""));
                assert_eq!(client.send(put, soon()).await.unwrap().status, 200);
            }
            let before = processes.snapshot_of(0);
            processes.kill_all();
            processes.put_back(0, None);
            processes.boot(0);
            processes.add("").await;
            processes.command_at(0, "cluster commit --join n1", Stdio::null());

            // So slow that the node is killed with most partitions left.
            let config = std::fs::read_to_string(&processes.configs[0]).unwrap();
            let slow = format!("{config}\nanti_entropy: {{bytes_per_s: 65536}}");
            processes.kill(0);
            processes.put_back(0, Some(&before));
            std::fs::write(&processes.configs[0], slow).unwrap();
            processes.boot(0);
            processes.until_printed(1, "status", "n0 hands data of an old directory").await;
            processes.kill(0);
            std::fs::write(&processes.configs[0], config).unwrap();
            processes.boot(0);

            processes.ready().await;
            processes.until_printed(1, "status", "All is well").await;
            assert_eq!(processes.each_key(Method::GET, 0..100).await, 100, "{policy}");
            let state = processes.directory(0).join("recovery");
            let has_ended = async || (!state.exists()).then_some(()).ok_or_else(String::new);
            until("the recovery has ended", has_ended).await;
        })
        .unwrap();
    }
}

#[test]
fn writes_under_an_outdated_policy_are_readable_or_quarantined() {
    task::block_on(1, async {
        let mut processes = cluster(3).await;
        // Their only witness will be away.
        let backups = [1, 2].map(|at| processes.image_of(at));
        let [intact, old, _] = processes.http[..] else { panic!("there are three nodes") };
        let succeed = async |node, line: &str, body: &str| {
            until(line, async || match linearizable::send(node, line, "", body).await {
                (200, body, etag) => Ok((body, etag)),
                other => Err(format!("{other:?}")),
            })
            .await
        };
        succeed(intact, "PUT /v1/buckets/cas", r#"{"conflicts":"linearizable"}"#).await;
        for node in &processes.http {
            linearizable::all_vote(*node).await;
        }
        // So the intact node is in the majority of this write.
        processes.kill(2);
        let (_, first) = succeed(intact, "PUT /v1/kv/cas/taken", "1").await;
        [0, 1].into_iter().for_each(|at| processes.kill(at));
        for (at, backup) in (1..).zip(&backups) {
            processes.put_back(at, Some(backup));
            processes.boot(at);
        }
        processes.until_metric(1, "starling_ready 1").await;
        for (key, value) in [("free", "2"), ("taken", "3"), ("twins", "4"), ("twins", "5")] {
            assert_eq!(succeed(old, &format!("PUT /v1/kv/cas/{key}"), value).await.1, "");
        }
        processes.boot(0);
        processes.ready().await;
        for (key, value) in [("free", 2), ("taken", 1), ("twins", 5)] {
            let (found, etag) = succeed(intact, &format!("GET /v1/kv/cas/{key}"), "").await;
            assert_eq!(found, value);
            assert!(etag.parse::<u64>().unwrap() >= first.parse().unwrap(), "{key}: {etag}");
        }
        processes.until_printed(0, "status", "has quarantined").await;
        let export = |at| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
            command.args(["quarantine", "export"]).arg(processes.directory(at)).arg("cas");
            String::from_utf8(command.output().unwrap().stdout).unwrap()
        };
        let kept: String = (0..3).map(export).collect();
        assert!(kept.contains(r#"{"value":3}"#) && kept.contains(r#"{"value":4}"#), "{kept}");
        assert!(!kept.contains("free"), "{kept}");
    })
    .unwrap();
}

#[test]
fn restored_majority_waits_for_the_node_that_knows_a_later_bucket() {
    task::block_on(1, async {
        let mut processes = cluster(3).await;
        let backups = [1, 2].map(|at| processes.snapshot_of(at));
        let restored = processes.http[1];
        let created =
            linearizable::starling(restored, "bucket create cas --conflicts linearizable");
        assert_eq!(created.0, 0, "{}", created.1);
        processes.kill_all();
        for (at, backup) in (1..).zip(&backups) {
            processes.put_back(at, Some(backup));
            processes.boot(at);
        }
        processes.until_printed(1, "status", "--without n0`").await;
        assert_eq!(linearizable::send(restored, "PUT /v1/kv/cas/k", "", "1").await.0, 503);

        processes.boot(0);
        processes.ready().await;
        linearizable::all_vote(restored).await;
        let (status, _, etag) = linearizable::send(restored, "PUT /v1/kv/cas/k", "", "2").await;
        assert!(status == 200 && !etag.is_empty(), "{status} {etag:?}");
        processes.until_printed(1, "status", "All is well").await;
    })
    .unwrap();
}

#[test]
fn going_on_without_most_voters_admits_a_joining_node_too() {
    task::block_on(1, async {
        let mut processes = cluster(3).await;
        processes.each_key(Method::PUT, 0..20).await;
        processes.add("").await;
        // The ring cannot close without n2, so n3 gets no vote.
        processes.kill(2);
        processes.until_printed(0, "cluster commit --join n3 --no-wait", "committed").await;
        processes.kill(1);
        processes.kill(3);
        std::fs::remove_dir_all(processes.folder.path().join("data0-3")).unwrap();
        processes.boot(3);
        processes.until_printed(0, "status", "n3 has a new or old data directory").await;

        processes.admit_without(0, "n1,n2").await;
        until("n3 is admitted", async || {
            let (_, status) = linearizable::starling(processes.http[3], "status");
            let is_admitted = status.contains("2 of 4 members up") && !status.contains("admitted");
            if is_admitted { Ok(()) } else { Err(status) }
        })
        .await;

        processes.boot(1);
        processes.boot(2);
        processes.until_printed(0, "status", "All is well").await;
        assert_eq!(processes.each_key(Method::GET, 0..20).await, 20);
    })
    .unwrap();
}

#[test]
fn a_copy_that_was_rebuilt_without_a_replica_proves_no_absence() {
    task::block_on(1, async {
        let mut processes = cluster(3).await;
        processes.until_printed(0, "status", "All is well").await;
        processes.kill(2);
        let put = linearizable::send(processes.http[0], "PUT /v1/kv/b/k", "", "1").await;
        assert_eq!(put.0, 200);
        [0, 1].into_iter().for_each(|at| processes.kill(at));
        processes.put_back(1, None);
        [1, 2].into_iter().for_each(|at| processes.boot(at));
        processes.admit_without(2, "n0").await;
        processes.until_metric(1, "starling_unverified_ranges 0").await;
        // It does not forget that.
        processes.kill(1);
        processes.boot(1);
        processes.until_printed(2, "status", "n1 may lack writes").await;
        let folder = processes.folder.path().to_owned();
        let backup = |node, name: &str| {
            linearizable::starling(node, &format!("backup {}/{name}", folder.display()))
        };
        for node in [processes.http[1], processes.http[2]] {
            assert_eq!(backup(node, "whole --retry-for 1").0, 3);
            for list in ["GET /v1/kv/b", "GET /v1/kv/b?prefix=%7Bt%7D"] {
                assert_eq!(linearizable::send(node, list, "", "").await.0, 200);
                assert!(linearizable::send(node, list, "Prefer: complete", "").await.0 >= 503);
            }
        }
        assert_eq!(backup(processes.http[1], "rest --r one").0, 0);

        processes.boot(0);
        processes.until_printed(2, "status", "All is well").await;
        processes.kill(0);
        let (code, text) = backup(processes.http[2], "whole");
        assert!(code == 0 && text.contains("complete: 1 key"), "{text}");
    })
    .unwrap();
}

#[test]
fn lost_keys_of_the_only_replica_fail_until_the_loss_is_accepted() {
    task::block_on(1, async {
        let (mut processes, table) = with_a_flipped_bit(|_| 100).await;

        // A restart does not accept the loss, and neither does a snapshot of what is left.
        processes.boot(0);
        processes.until_printed(0, "status", "n0 has quarantined 1 damaged table").await;
        processes.kill_all();
        processes.boot(0);
        processes.until_printed(0, "status", "n0 has lost data").await;
        std::fs::remove_dir_all(table.parent().unwrap()).unwrap();
        let snapshot = processes.snapshot_of(0);
        processes.kill_all();
        processes.put_back(0, Some(&snapshot));
        processes.boot(0);
        processes.ready().await;
        let mut client = Client::new(processes.http[0]);
        for key in 0..200 {
            let read = client.send(Request::get(format!("/v1/kv/b/{key}")), soon()).await.unwrap();
            assert!(matches!(read.status, 200 | 503), "{read:?}");
        }
        let listing = client.send(Request::get("/v1/kv/b?limit=1000"), soon()).await.unwrap();
        assert!(listing.status >= 500, "{listing:?}");

        processes.until_printed(0, "quarantine acknowledge", "acknowledged").await;
        let left = processes.each_key(Method::GET, 0..200).await;
        assert!((100..200).contains(&left), "{left}");
    })
    .unwrap();
}

#[test]
fn a_cut_log_stops_the_start_until_the_loss_is_accepted() {
    task::block_on(1, async {
        let mut processes = cluster(1).await;
        processes.each_key(Method::PUT, 0..100).await;
        processes.kill_all();
        let data = processes.directory(0);
        let files = std::fs::read_dir(&data).unwrap().map(|entry| entry.unwrap().path());
        let newest = files.filter(|path| path.to_string_lossy().contains("/log-")).max().unwrap();
        let bytes = std::fs::read(&newest).unwrap();
        std::fs::write(&newest, &bytes[..10_000]).unwrap();

        let fsck = |flags: &[&str]| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
            command.arg("fsck").args(flags).arg("--data").arg(&data).output().unwrap().status.code()
        };
        assert_eq!(fsck(&[]), Some(2));
        assert!(!serve(&processes.configs[0]).wait().unwrap().success());
        assert_eq!(fsck(&["--accept-loss"]), Some(0));
        processes.boot(0);
        processes.ready().await;
        let left = processes.each_key(Method::GET, 0..100).await;
        assert!((10..100).contains(&left), "{left}");
    })
    .unwrap();
}
