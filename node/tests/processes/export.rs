//! Export and import of a bucket, and what the command line tells of itself.

use std::io::Write;
use std::process::Output;

use serde_json::Value;

use super::*;

/// Runs a command with this input.
fn starling(arguments: &[&str], input: &str) -> (i32, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    let mut child = command
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A command that reads nothing closes the pipe.
    let _closed = child.stdin.take().unwrap().write_all(input.as_bytes());
    let Output { status, stdout, stderr } = child.wait_with_output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (status.code().unwrap(), text(stdout), text(stderr))
}

/// Returns key and values of each line, and whether they expire, in order.
fn contents(export: &str) -> Vec<(String, Vec<String>, bool)> {
    let content = |line: &str| {
        let line: Value = serde_json::from_str(line).unwrap();
        let siblings = line["siblings"].as_array().cloned().unwrap_or_else(|| vec![line.clone()]);
        let mut values: Vec<String> =
            siblings.iter().map(|sibling| sibling["value"].to_string()).collect();
        values.sort_unstable();
        (line["key"].as_str().unwrap().to_owned(), values, line["expires_at"].is_string())
    };
    let mut contents: Vec<_> = export.lines().map(content).collect();
    contents.sort_unstable();
    contents
}

#[test]
fn imported_bucket_is_like_the_exported_one() {
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        let node = format!("http://{}", processes.http[0]);
        let mut client = Client::new(processes.http[0]);
        let mut send = async |request| {
            let answer = client.send(request, soon()).await.unwrap();
            assert_eq!(answer.status, 200, "{}", String::from_utf8_lossy(&answer.body));
        };
        for key in 0..300 {
            let path = client::kv_target("shop", &format!("{key}/\"é\""), &[]);
            send(Request::put(path, format!("[{key},\n{key}]"))).await;
        }
        for value in ["null", "1", "2"] {
            send(Request::put("/v1/kv/shop/siblings", value)).await;
        }
        send(Request::put("/v1/kv/shop/short?ttl=5000", "1")).await;

        let (code, export, told) = starling(&["export", "shop", "--node", &node], "");
        assert_eq!((code, &*told), (0, "exported 302 keys of shop\n"));
        assert_eq!(export.lines().count(), 302);

        // Two of three nodes are enough.
        processes.kill(2);
        let import = ["import", "copy", "--node", &node];
        let half = export.len() / 2;
        let (code, _, told) = starling(&import, &export[..half]);
        assert!(code == 64 || export[..half].ends_with('}'), "a line was cut: {told}");
        let (code, _, told) = starling(&import, &export);
        assert_eq!(code, 0, "{told}");
        let (_, copy, _) = starling(&["export", "copy", "--node", &node], "");
        assert_eq!(contents(&copy), contents(&export));
        let again = "imported copy: 0 keys written, 302 were there or expired\n";
        assert_eq!(starling(&import, &export), (0, String::new(), again.to_owned()));

        // What changed since the export stays.
        let put = Request::put("/v1/kv/copy/short", "7").with_context(Some("*".to_owned()));
        send(put).await;
        let (code, _, told) = starling(&import, &export);
        assert!(code == 2 && told.contains("short: not written"), "{code}: {told}");
        let (_, value, _) = starling(&["get", "copy", "short", "--node", &node], "");
        assert_eq!(value, "7\n");
        let (code, _, told) = starling(&["prolong", "copy", "short", "60", "--node", &node], "");
        assert_eq!(code, 0, "{told}");
        let (_, _, told) = starling(&["get", "copy", "short", "--node", &node], "");
        assert!(told.contains("expires: "), "{told}");
    })
    .unwrap();
}

#[test]
fn files_of_users_are_imported_and_every_bad_line_is_named() {
    task::block_on(1, async {
        let processes = Processes::start_each(&["replication: {n: 1}"]).await;
        let node = format!("http://{}", processes.http[0]);
        let run = |arguments: &[&str], input: &str| {
            starling(&[arguments, &["--node", &node]].concat(), input)
        };

        // The first value of a key wins, whether the second is in the same chunk or not.
        let line = |key: &str, value: &str| format!("{{\"key\":\"{key}\",\"value\":{value}}}\n");
        let mut lines = [line("near", "1"), line("near", "2"), line("far", "1")].concat();
        lines += &(line("near", "1").repeat(500) + &line("far", "2"));
        let (code, _, told) = run(&["import", "twice"], &lines);
        assert_eq!(code, 2, "{told}");
        for (key, line) in [("near", 2), ("far", 504)] {
            let named = format!("{key}: not written, has another value than line {line}\n");
            assert!(told.contains(&named), "{told}");
            assert_eq!(run(&["get", "twice", key], "").1, "1\n");
        }

        let large = line("large", &format!("\"{}\"", "x".repeat(1_000_000)));
        let lines = format!("{{\n{large}{}", r#"{"key":"brief","value":1,"ttl":6000}"#);
        let (code, _, told) = run(&["import", "some"], &lines);
        assert!(code == 64 && told.contains("line 1 is not JSON"), "{told}");
        assert!(told.contains("some/large, line 2: ") && told.contains("2 bad records"), "{told}");
        let stored = contents(&run(&["export", "some"], "").1);
        assert_eq!(stored, [("brief".to_owned(), vec!["1".to_owned()], true)]);

        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("users.csv");
        let table = "\u{feff}Users\r\n\r\nid\tname\r\n007\tZoë\r\n".encode_utf16();
        std::fs::write(&path, table.flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
        let import = ["import", "users", path.to_str().unwrap(), "--key", "id"];
        let value = r#"{"id":"007","name":"Zoë"}"#;
        assert_eq!(run(&[&import[..], &["--dry-run"]].concat(), "").1, line("007", value));
        assert_eq!(run(&["get", "users", "007"], "").0, 1);
        assert_eq!(run(&import, "").0, 0);
        assert_eq!(run(&["get", "users", "007"], "").1.trim(), value);
    })
    .unwrap();
}

#[test]
fn configuration_and_secret_in_utf_16_are_read() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).to_str().unwrap().to_owned();
    assert_eq!(starling(&["init", "--nodes", "3", "--dir", &path("")], "").0, 0);
    let check = || starling(&["config", "--check", &path("n1.yml")], "");
    let fingerprint = || {
        let bytes = std::fs::read(path("secret")).unwrap();
        starling::domain::access::secret::Secrets::from_file(&bytes).unwrap().to_string()
    };
    let clean = (check(), fingerprint());
    assert_eq!(clean.0.0, 0, "{clean:?}");
    for name in ["n1.yml", "secret"] {
        let text = std::fs::read_to_string(path(name)).unwrap().replace('\n', "\r\n");
        let text = format!("\u{feff}{text}");
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        std::fs::write(path(name), bytes).unwrap();
    }
    assert_eq!((check(), fingerprint()), clean);
}

#[test]
fn completions_and_man_pages_know_all_commands() {
    for shell in ["bash", "zsh", "fish"] {
        let (code, script, _) = starling(&["completions", shell], "");
        assert!(code == 0 && script.contains("may-stop"), "{shell}");
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().join("man1");
    assert_eq!(starling(&["man", folder.to_str().unwrap()], "").0, 0);
    for page in ["starling.1", "starling-export.1", "starling-cluster-may-stop.1"] {
        let page = std::fs::read_to_string(folder.join(page)).unwrap();
        assert!(page.contains(".SH SYNOPSIS"), "{page}");
    }
}
