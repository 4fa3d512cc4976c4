//! The secret and access tokens, as operators use them: with commands and files.

use std::path::Path;
use std::process::{Command, Output};

use super::*;

mod commands;
mod lapse;

/// Runs a command in `folder`, with one variable of the environment.
fn starling(folder: &Path, variable: (&str, &str), arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    command.env_remove("STARLING_TOKEN").env_remove("STARLING_SECRET_FILE");
    command.current_dir(folder).env(variable.0, variable.1).args(arguments).output().unwrap()
}

fn stdout(output: &Output) -> String {
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout.clone()).unwrap().trim().to_owned()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

const NOTHING: (&str, &str) = ("NOTHING", "");

#[test]
fn node_that_others_can_reach_needs_a_private_secret_file() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let http = ports::free().port();
    let rpc = ports::free();
    let config = format!(
        "cluster: test\nnode: n1\nhttp: 0.0.0.0:{http}\nrpc: \"{rpc}\"\n\
         advertise: {{http: \"10.0.0.1:{http}\"}}\nfounders: [n1]\nseeds: [\"{rpc}\"]\n\
         replication: {{n: 1}}\n"
    );
    std::fs::write(folder.join("n1.yml"), &config).unwrap();
    let refusal = || {
        let refused = starling(folder, NOTHING, &["serve", "--config", "n1.yml"]);
        assert!(!refused.status.success());
        stderr(&refused)
    };
    let missing = refusal();
    assert!(missing.contains("type `starling secret > secret`"), "{missing}");
    assert!(missing.contains("add `secret_file: secret`"), "{missing}");

    let program = env!("CARGO_BIN_EXE_starling");
    let shell = |line: &str| {
        let done = Command::new("sh").arg("-c").arg(line).current_dir(folder).output().unwrap();
        assert!(done.status.success(), "{line}: {}", stderr(&done));
    };
    shell(&format!("umask 022; {program} secret > secret"));
    std::fs::write(folder.join("n1.yml"), config + "secret_file: secret\n").unwrap();
    stdout(&starling(folder, NOTHING, &["config", "--check", "n1.yml"]));
    shell("chmod 640 secret");
    let readable = refusal();
    assert!(readable.contains("chmod 600 secret"), "{readable}");
}

#[test]
fn commands_use_a_token_or_the_secret_and_the_secret_is_told_nowhere() {
    task::block_on(1, async {
        let folder = tempfile::tempdir().unwrap();
        let port = free_row(1);
        let init = ["init", "--port", &port.to_string()];
        stdout(&starling(folder.path(), NOTHING, &init));
        let config = folder.path().join("n1.yml");
        let text = std::fs::read_to_string(&config).unwrap();
        let more = "security: {access: required}\nlog: {level: trace}\n";
        std::fs::write(&config, text + more).unwrap();
        let mut node = serve(&config);
        let http = SocketAddr::from(([127, 0, 0, 1], port));
        let mut client = Client::new(http);
        until("the node is ready", async || {
            assert!(node.try_wait().unwrap().is_none(), "the node ended");
            match client.send(Request::get("/health/ready"), soon()).await {
                Ok(answer) if answer.status == 200 => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;

        let at = format!("http://{http}");
        let run = |variable, arguments: &[&str]| {
            starling(folder.path(), variable, &[arguments, &["--node", &at]].concat())
        };
        let refused = run(NOTHING, &["put", "cart", "a", "1"]);
        assert!(stderr(&refused).contains("STARLING_SECRET_FILE"), "{}", stderr(&refused));
        let with_secret = ("STARLING_SECRET_FILE", "secret");
        stdout(&run(with_secret, &["put", "cart", "a", "1"]));
        stdout(&run(with_secret, &["status"]));
        stdout(&run(with_secret, &["snapshot", "--name", "monday"]));

        let make = ["token", "--name", "till", "--read", "cart", "--config", "n1.yml"];
        let token = stdout(&starling(folder.path(), NOTHING, &make));
        let with_token = ("STARLING_TOKEN", &*token);
        assert_eq!(stdout(&run(with_token, &["get", "cart", "a"])), "1");
        let refused = run(with_token, &["put", "cart", "a", "2"]);
        assert!(stderr(&refused).contains("may not write cart/a"), "{}", stderr(&refused));

        // All that the node tells or writes.
        let secret_file = folder.path().join("secret");
        let secret = std::fs::read_to_string(&secret_file).unwrap();
        let secret = secret.lines().find(|line| line.starts_with("starling_secret_")).unwrap();
        let digits = &secret["starling_secret_".len()..][..64];
        let raw: Vec<u8> =
            (0..32).map(|at| u8::from_str_radix(&digits[2 * at..][..2], 16).unwrap()).collect();
        let make = ["token", "--name", "all", "--admin", "--secret", "secret"];
        let admin = stdout(&starling(folder.path(), NOTHING, &make));
        let mut client = client.with_authorization(Some(client::bearer(&admin).unwrap()));
        let mut told: Vec<(String, Vec<u8>)> = Vec::new();
        for path in [
            "/",
            "/metrics",
            "/openapi.json",
            "/v1/cluster",
            "/v1/cluster/ring",
            "/v1/cluster/work",
            "/v1/cluster/repair",
            "/v1/cluster/hints",
            "/v1/cluster/change",
            "/v1/cluster/conflicts",
        ] {
            let answer = client.send(Request::get(path), soon()).await.unwrap();
            assert_eq!(answer.status, 200, "{path}");
            told.push((path.to_owned(), answer.body.to_vec()));
        }
        std::fs::write(&secret_file, "nonsense").unwrap();
        let log = folder.path().join("n1.log");
        until("the node keeps the secret that it has read", async || {
            let log = std::fs::read_to_string(&log).unwrap();
            if log.contains("read before stays in use") { Ok(()) } else { Err(log) }
        })
        .await;
        let answer = client.send(Request::get("/metrics"), soon()).await.unwrap();
        assert_eq!(answer.status, 200);
        node.kill().unwrap();
        node.wait().unwrap();
        told.push(("the log".to_owned(), std::fs::read(&log).unwrap()));
        files(&folder.path().join("n1"), &mut told);
        assert!(told.iter().any(|(name, _)| name.contains("monday")), "the snapshot is among them");
        for (name, bytes) in &told {
            for secret in [digits.as_bytes(), &raw, token.as_bytes(), admin.as_bytes()] {
                let is_told = bytes.windows(secret.len()).any(|part| part == secret);
                assert!(!is_told, "{name} tells a secret");
            }
        }
    })
    .unwrap();
}

/// Adds all files in `folder`.
fn files(folder: &Path, found: &mut Vec<(String, Vec<u8>)>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files(&path, found);
        } else {
            found.push((path.display().to_string(), std::fs::read(&path).unwrap()));
        }
    }
}
