//! Buckets are counted, listed by prefix and deleted, within the scope of an access token.

use serde_json::{Value, json};

use super::*;

/// Runs `starling` with the words of `line`. Returns the exit code, stdout and stderr.
fn starling(node: SocketAddr, token: Option<&str>, line: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    command.args(line.split(' ')).args(["--node", &node.to_string()]);
    let done = command.envs(token.map(|token| ("STARLING_TOKEN", token))).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (done.status.code().unwrap(), text(done.stdout), text(done.stderr))
}

fn sorted(lines: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = lines.lines().collect();
    lines.sort_unstable();
    lines
}

async fn put(client: &mut Client, bucket: &str, keys: &[String], ttl: Option<u64>) {
    let put = |key| json!({"put": {"bucket": bucket, "key": key, "value": 12, "ttl": ttl}});
    let body = json!({"ops": keys.iter().map(put).collect::<Vec<_>>()}).to_string().into();
    let request = Request { body, ..Request::new(hyper::Method::POST, "/v1/batch?w=all") };
    let results = client.send(request, soon()).await.unwrap().body;
    let results: Value = serde_json::from_slice(&results).unwrap();
    let results = results["results"].as_array().unwrap();
    assert!(results.iter().all(|result| result["status"] == 200), "{results:?}");
}

fn names(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|at| format!("{prefix}{at:03}")).collect()
}

#[test]
fn buckets_are_counted_listed_and_deleted() {
    task::block_on(1, async {
        let mut processes = Processes::start_with("ring: {partitions: 64}\n").await;
        let node = processes.http[0];
        let run = |line: &str| starling(node, None, line);
        let mut client = Client::new(node);
        // More keys than a page share a token, and sort before the prefix.
        for keys in [names("a{t}", 900), names("b{t}", 5), names("b:", 300), names("c:", 900)] {
            put(&mut client, "shop", &keys, None).await;
        }
        put(&mut client, "sessions", &names("s", 40), Some(1)).await;
        put(&mut client, "sessions", &names("t", 2), Some(9_000)).await;
        let shop =
            r#"{"bytes":16545,"exact":true,"conflicts":"siblings","keys":2105,"name":"shop"}"#;
        let sessions =
            r#"{"bytes":12,"exact":true,"conflicts":"siblings","keys":2,"name":"sessions"}"#;
        let buckets = || {
            let lines = run("buckets --json").1;
            lines.lines().map(|line| serde_json::from_str(line).unwrap()).collect::<Vec<Value>>()
        };
        let [shop, sessions] =
            [shop, sessions].map(|row| serde_json::from_str::<Value>(row).unwrap());
        until("expired keys are not counted", async || match buckets() {
            rows if rows == [sessions.clone(), shop.clone()] => Ok(()),
            rows => Err(format!("{rows:?}")),
        })
        .await;

        let with_b = [names("b:", 300), names("b{t}", 5)].concat();
        assert_eq!(sorted(&run("list shop b --keys-only").1), with_b);
        let (code, keys, told) = run("delete shop --prefix b --dry-run");
        assert_eq!((code, told.trim()), (0, "would delete 305 keys of shop/b*"));
        assert_eq!(sorted(&keys), with_b);
        assert_eq!(run("delete shop").0, 64);

        processes.kill(2);
        assert_eq!(run("delete shop --prefix b").2.trim(), "deleted 305 keys of shop/b*");
        // The node that missed the deletes does not bring its keys back into the count.
        processes.boot(2);
        processes.ready().await;
        assert_eq!(buckets()[1]["keys"], 1_800);
        assert_eq!(run("delete shop --all").2.trim(), "deleted 1800 keys of shop");
        assert_eq!(buckets(), [sessions]);
    })
    .unwrap();
}

#[test]
fn token_for_a_prefix_sees_and_deletes_nothing_else() {
    task::block_on(1, async {
        let folder = tempfile::tempdir().unwrap();
        encryption::new_secret(folder.path());
        let secret = folder.path().join("secret");
        let token = |rights: &str| {
            let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
            command.args(["token", "--name", "t"]).args(rights.split(' '));
            let made = command.env("STARLING_SECRET_FILE", &secret).output().unwrap();
            String::from_utf8(made.stdout).unwrap().trim().to_owned()
        };
        let all = token("--read * --write * --metrics");
        let authorization = client::bearer(&all).ok();
        let credentials = Credentials { authorization, ..Credentials::default() };
        let (http, rpc) = (ports::free(), ports::free());
        let config = folder.path().join("n1.yml");
        let settings = format!(
            "cluster: test\nnode: n1\ndata: data\nhttp: \"{http}\"\nrpc: \"{rpc}\"\nfounders: [n1]\n\
             replication: {{n: 1}}\nring: {{partitions: 16}}\nsecret_file: {}\n\
             security: {{access: required}}\n{BUSY_MACHINE}\n",
            secret.display()
        );
        std::fs::write(&config, settings).unwrap();
        let mut client = credentials.client(http);
        let _processes = Processes::start_as(credentials, folder, vec![config], vec![http]).await;
        put(&mut client, "shop", &[names("mine", 3), names("secret", 900)].concat(), None).await;
        put(&mut client, "other", &names("mine", 7), None).await;

        let own = token("--read shop/mine* --write shop/mine*");
        let run = |line: &str| starling(http, Some(&own), line);
        assert_eq!(run("buckets").1, "BUCKET  KEYS  SIZE  CONFLICTS\nshop    3     27 B  siblings\n");
        assert_eq!(sorted(&run("list shop mine --keys-only").1), names("mine", 3));
        for refused in ["list shop", "list shop m", "delete shop --all", "delete other --prefix mine"] {
            assert_eq!(run(refused).0, 64, "{refused}");
        }
        let reader = token("--read shop");
        let (code, _, told) = starling(http, Some(&reader), "delete shop --all --dry-run");
        assert!(code == 64 && told.contains("may not write"), "{told}");
        assert_eq!(run("delete shop --prefix mine").2.trim(), "deleted 3 keys of shop/mine*");
        assert_eq!(starling(http, Some(&all), "list shop --keys-only").1.lines().count(), 900);
    })
    .unwrap();
}
