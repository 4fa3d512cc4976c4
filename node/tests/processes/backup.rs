//! Backup and restore of whole clusters.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;

use hyper::Method;
use serde_json::{Value, json};

use super::*;

const LWW: &str = "buckets: {sessions: {conflicts: lww}}\n";
const ALONE: &str = "replication: {n: 1}\n";

/// Runs commands in a directory of its own.
pub(super) struct Operator {
    home: tempfile::TempDir,
    variables: Vec<(&'static str, String)>,
}

impl Operator {
    pub(super) fn new() -> Self {
        Self { home: tempfile::tempdir().unwrap(), variables: Vec::new() }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Runs `line`, checks its exit code and that stderr has `message`, and returns stdout.
    #[track_caller]
    pub(super) fn run(&self, line: &str, code: i32, message: &str) -> String {
        let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
        command.current_dir(&self.home).args(line.split(' ')).envs(self.variables.clone());
        let output = command.output().unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{line}: {stderr}");
        assert!(stderr.contains(message), "{line}: {stderr}");
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Returns the `--node` argument that names all nodes.
pub(super) fn nodes(cluster: &Processes) -> String {
    let urls: Vec<String> = cluster.http.iter().map(|at| format!("http://{at}")).collect();
    format!("--node {}", urls.join(","))
}

pub(super) async fn send(cluster: &Processes, request: Request) -> client::Response {
    cluster.credentials.client(cluster.http[0]).send(request, soon()).await.unwrap()
}

pub(super) async fn write(cluster: &Processes, request: Request) -> client::Response {
    let response = send(cluster, request).await;
    assert_eq!(response.status, 200, "{response:?}");
    response
}

pub(super) fn put(key: &str, value: &str) -> Request {
    Request::put(format!("/v1/kv/{key}"), value.to_owned())
}

pub(super) fn delete(key: &str) -> Request {
    Request::delete(format!("/v1/kv/{key}"))
}

/// Writes `value` under each of `keys`, which are `bucket/name`.
pub(super) async fn fill(
    cluster: &Processes,
    keys: impl Iterator<Item = String>,
    value: &str,
) -> Vec<String> {
    let keys: Vec<String> = keys.collect();
    let names = keys.iter().map(|key| key.split_once('/').unwrap());
    let ops =
        names.map(|(bucket, key)| json!({"put": {"bucket": bucket, "key": key, "value": value}}));
    let body = json!({"ops": ops.collect::<Vec<_>>()}).to_string().into();
    write(cluster, Request { body, ..Request::new(Method::POST, "/v1/batch") }).await;
    keys
}

/// Returns all that a client sees of a key, but for its context.
pub(super) async fn read(cluster: &Processes, key: &str) -> String {
    let response = send(cluster, Request::get(format!("/v1/kv/{key}"))).await;
    let body = String::from_utf8(response.body.to_vec()).unwrap();
    match response.status {
        200 => body + &response.expires_at.unwrap_or_default(),
        300 => serde_json::from_str::<Value>(&body).unwrap()["siblings"].to_string(),
        404 => "absent".to_owned(),
        _ => panic!("{key}: {body}"),
    }
}

#[test]
fn three_nodes_are_restored_into_five_while_one_of_each_is_down() {
    task::block_on(1, async {
        let mut old = Processes::start_with(LWW).await;
        let mut keys = fill(&old, (0..60).map(|at| format!("b{}/{at}", at % 7)), "v").await;
        // These share a token, and fill more than a page and a batch.
        fill(&old, (0..130).map(|at| format!("big/{{t}}{at}")), &"x".repeat(9_000)).await;
        let deep = "[".repeat(500) + &"]".repeat(500);
        for (key, value) in [
            ("odd/null", "null"),
            ("odd/spaces", " [1,\r\n 2]\n"),
            ("odd/numbers", "[1318796827993409899, 1.50, 1e999]"),
            ("odd/surrogate", r#""\ud800""#),
            ("odd/deep", &deep),
            ("%C3%BC%22/%00%0A%22/", "1"),
            ("odd/siblings?ttl=5000", "1"),
            ("odd/siblings", "2\n"),
            ("odd/deleted", "1"),
            ("sessions/ada", "1"),
            ("sessions/ada?ttl=5000", "2"),
        ] {
            write(&old, put(key, value)).await;
            keys.push(key.split('?').next().unwrap().to_owned());
        }
        write(&old, delete("odd/deleted")).await;
        let third = write(&old, put("odd/siblings", "3")).await;
        write(&old, delete("odd/siblings").with_context(third.context)).await;
        assert!(read(&old, "odd/siblings").await.contains("deleted"));

        let operator = Operator::new();
        old.kill(2);
        operator.run(&format!("backup b {}", nodes(&old)), 0, "complete: 198 keys");
        let mut new = Processes::start_each(&[LWW; 5]).await;
        let restore = format!("restore b {}", nodes(&new));
        operator.run(&format!("{restore} {}", nodes(&old)), 64, "two different clusters");
        new.kill(4);
        operator.run(&restore, 0, "198 keys written");
        operator.run(&format!("{restore} --verify"), 0, "198 unchanged");
        for key in keys {
            assert_eq!(read(&new, &key).await, read(&old, &key).await, "{key}");
        }
    })
    .unwrap();
}

#[test]
fn mistaken_delete_is_undone_and_newer_writes_stay() {
    task::block_on(1, async {
        let cluster = Processes::start_with(LWW).await;
        let operator = Operator::new();
        let names = ["a-lost", "a-newer", "a-same", "other"];
        for bucket in ["cart", "sessions"] {
            fill(&cluster, names.iter().map(|name| format!("{bucket}/{name}")), "old").await;
        }
        operator.run(&format!("backup b {}", nodes(&cluster)), 0, "8 keys");
        for bucket in ["cart", "sessions"] {
            for name in ["a-lost", "a-newer", "other"] {
                write(&cluster, delete(&format!("{bucket}/{name}"))).await;
            }
            write(&cluster, put(&format!("{bucket}/a-newer"), "2")).await;
        }
        let restore = format!("restore b {}", nodes(&cluster));
        for bucket in ["cart", "sessions"] {
            let restore = format!("{restore} --bucket {bucket} --prefix a-");
            let plan = operator.run(&format!("{restore} --dry-run"), 0, "1 keys to write");
            let expected = [format!("write\t{bucket}/a-lost"), format!("keep\t{bucket}/a-newer")];
            assert_eq!(plan.lines().map(String::from).collect::<BTreeSet<_>>(), expected.into());
            operator.run(&format!("{restore} --verify"), 1, "1 keys missing, 1 different");
            operator.run(&restore, 2, "1 keys written, 1 kept another value, 1 unchanged");
            for (name, value) in names.iter().zip([r#""old""#, "2", r#""old""#, "absent"]) {
                assert_eq!(read(&cluster, &format!("{bucket}/{name}")).await, value, "{name}");
            }
        }
        operator.run(&format!("{restore} --bucket carts"), 1, "no key in bucket \"carts\"");
        operator.run(&format!("{restore} --prefix z"), 1, "no key that begins with \"z\"");
    })
    .unwrap();
}

#[test]
fn interrupted_backup_and_restore_resume() {
    task::block_on(1, async {
        let old = Processes::start_each(&[ALONE]).await;
        let mut new = Processes::start_each(&[ALONE; 2]).await;
        fill(&old, (0..400).map(|at| format!("b/{at}")), "v").await;
        let operator = Operator::new();
        let backup = format!("backup b --jobs 1 --file-bytes 1 {}", nodes(&old));
        // With one replica of each key, a node that is down stops a backup or restore.
        new.kill(1);
        let restore = format!("restore b {}", nodes(&new));

        // No cluster has this read level, so only the manifest is written.
        operator.run(&format!("{backup} --r 9"), 64, "incomplete");
        // A file in the middle of a range cannot be written.
        fs::create_dir(operator.path("b/07-000002.ndjson")).unwrap();
        operator.run(&backup, 3, "run the command again");
        fs::remove_dir(operator.path("b/07-000002.ndjson")).unwrap();
        operator.run("backup b --verify", 1, "incomplete: 9 of 16");
        operator.run(&restore, 1, "nothing was written");
        operator.run(&format!("{backup} --r one"), 64, "with --r quorum");
        let interrupted = fs::read(operator.path("b/manifest.json")).unwrap();

        // A file that was copied again would have default permissions.
        let finished = operator.path("b/07-000001.ndjson");
        fs::set_permissions(&finished, fs::Permissions::from_mode(0o400)).unwrap();
        fs::write(operator.path("b/07-000002.ndjson"), "{\"torn").unwrap();
        fs::write(operator.path("b/02-000001.ndjson"), "damaged").unwrap();
        operator.run(&backup, 0, "its range is copied again");
        assert!(fs::metadata(finished).unwrap().permissions().readonly());
        operator.run("backup b --verify", 0, "undamaged: 400 keys");
        operator.run(&backup, 64, "never overwritten");

        operator.run(&format!("backup c {} --retry-for 0", nodes(&new)), 3, "replicas");
        operator.run("backup c --verify", 1, "");
        operator.run(&format!("{restore} --retry-for 0"), 3, "--start 0");
        new.boot(1);
        new.ready().await;
        operator.run(&format!("{restore} --start 08-000000.ndjson"), 0, "restored");
        operator.run(&format!("{restore} --verify"), 1, "missing");
        operator.run(&restore, 0, "restored");
        operator.run(&format!("{restore} --verify"), 0, "400 unchanged");

        fs::write(operator.path("b/manifest.json"), interrupted).unwrap();
        operator.run(&format!("backup b {}", nodes(&new)), 64, "of another cluster");
    })
    .unwrap();
}

#[test]
fn damaged_backup_and_refused_keys_are_reported() {
    task::block_on(1, async {
        let old = Processes::start_each(&[ALONE]).await;
        fill(&old, (0..100).map(|at| format!("b/{at}")), "v").await;
        for (key, value) in
            [("sessions/two", "1"), ("sessions/two", "2"), ("c/big", &"1".repeat(200))]
        {
            write(&old, put(key, value)).await;
        }
        let new =
            Processes::start_each(&[&format!("{ALONE}{LWW}limits: {{pair_bytes: 99}}")]).await;
        let operator = Operator::new();
        operator.run(&format!("backup b {}", nodes(&old)), 0, "102 keys");
        operator.run(&format!("backup . {}", nodes(&old)), 64, "holds other files");
        let restore = format!("restore b --ignore-policies {}", nodes(&new));
        for name in ["15-000000.ndjson", "manifest.json"] {
            let path = operator.path("b").join(name);
            let whole = fs::read_to_string(&path).unwrap();
            let shorter = whole.split_once('\n').unwrap().1.to_owned();
            for damaged in [Some(whole.replacen('2', "3", 1)), Some(shorter), None] {
                damaged
                    .map_or_else(|| fs::remove_file(&path), |text| fs::write(&path, text))
                    .unwrap();
                operator.run("backup b --verify", 1, name);
                operator.run(&restore, 1, name);
            }
            fs::write(&path, whole).unwrap();
        }
        operator.run(&format!("{restore} --bucket b --verify"), 1, "100 keys missing");

        let (file, aside) = (operator.path("b/15-000000.ndjson"), operator.path("aside"));
        let lost = fs::read_to_string(&file).unwrap().matches(r#""bucket":"b""#).count();
        fs::rename(&file, &aside).unwrap();
        operator.run(&format!("{restore} --partial"), 1, &format!(" {} keys written", 100 - lost));
        fs::rename(&aside, &file).unwrap();
        operator.run(&restore, 64, "sessions/two: refused: it has siblings");
        operator.run(&restore, 64, "100 unchanged, 0 expired, 2 refused");
    })
    .unwrap();
}

#[test]
fn secured_cluster_needs_the_rights_for_all_that_is_copied() {
    task::block_on(1, async {
        let mut operator = Operator::new();
        let credentials = encryption::new_secret(operator.home.path());
        let (http, rpc, config) = (ports::free(), ports::free(), operator.path("n0.yml"));
        let settings = format!(
            "cluster: test\nnode: n0\ndata: n0\nhttp: \"{http}\"\nrpc: \"{rpc}\"\nfounders: [n0]\n\
             seeds: [\"{rpc}\"]\n{ALONE}{BUSY_MACHINE}\nsecret_file: secret\n\
             security: {{access: required, tls: required}}"
        );
        fs::write(&config, settings).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let cluster = Processes::start_as(credentials, folder, vec![config], vec![http]).await;
        write(&cluster, put("cart/a", "1")).await;
        let node = format!("--node https://{}", cluster.http[0]);
        operator.variables = vec![("STARLING_SECRET_FILE", "secret".to_owned())];
        operator.run(&format!("backup b {node}"), 0, "1 keys");
        for name in ["b", "b/manifest.json", "b/00-000000.ndjson"] {
            assert_eq!(fs::metadata(operator.path(name)).unwrap().permissions().mode() & 0o77, 0);
        }
        write(&cluster, delete("cart/a")).await;
        fs::write(operator.path("ca.pem"), operator.run("secret --authority secret", 0, ""))
            .unwrap();
        fs::write(operator.path("lines"), r#"{"key":"a","value":1}"#).unwrap();
        for (rights, command, code, message) in [
            ("--read cart --admin", "backup c", 64, "all of *"),
            ("--read *", "backup c", 0, "0 keys"),
            ("--read * --write *", "restore b", 64, "admin"),
            ("--read * --write other --admin", "restore b", 64, "1 refused"),
            ("--read cart --write cart --admin", "restore b", 0, "1 keys written"),
            ("--read new", "import new lines", 64, r#"line 1: the access token "t" may not write"#),
            ("--read new --write new", "import new lines", 0, "1 keys written"),
        ] {
            let token = operator.run(&format!("token --name t --secret secret {rights}"), 0, "");
            operator.variables =
                vec![("STARLING_TOKEN", token), ("STARLING_AUTHORITY", "ca.pem".into())];
            operator.run(&format!("{command} {node}"), code, message);
        }
    })
    .unwrap();
}
