//! Commands send no credentials before TLS, and print neither credentials nor unquoted keys.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Output};
use std::sync::mpsc;

use starling::runtime::task;

use super::{stderr, stdout};
use crate::Processes;
use crate::encryption::new_secret;

const SECRET: (&str, &str) = ("STARLING_SECRET_FILE", "secret");
const TOKEN: (&str, &str) = ("STARLING_TOKEN", "hunter2");
const AUTHORITY: (&str, &str) = ("STARLING_AUTHORITY", "ca.pem");
const TLS: &str = "STARLING_SECURITY__TLS";

/// Runs a line of bash, in which `starling` is the program under test.
fn run(folder: &Path, variables: &[(&str, &str)], line: &str) -> Output {
    let mut command = Command::new("bash");
    command.arg("-c").arg(format!("starling() {{ \"$PROGRAM\" \"$@\"; }}; {line}"));
    for name in [SECRET.0, TOKEN.0, AUTHORITY.0, TLS] {
        command.env_remove(name);
    }
    command.env("PROGRAM", env!("CARGO_BIN_EXE_starling")).envs(variables.iter().copied());
    command.current_dir(folder).output().unwrap()
}

/// Starts a plaintext server. It reports the first bytes of each connection before it responds.
fn recorder(status: u16) -> (SocketAddr, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let (report, received) = mpsc::channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut bytes = [0; 8192];
            let length = stream.read(&mut bytes).unwrap_or_default();
            let _ended = report.send(String::from_utf8_lossy(&bytes[..length]).into_owned());
            let head = format!("HTTP/1.1 {status} X\r\nconnection: close\r\n\r\n");
            let _gone = stream.write_all((head + r#"{"type":"not-encrypted"}"#).as_bytes());
        }
    });
    (address, received)
}

/// Names a loopback listener by an address that commands treat as remote.
fn as_remote(address: SocketAddr) -> String {
    format!("http://0.0.0.0:{}", address.port())
}

#[test]
fn nothing_secret_is_sent_before_tls() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    new_secret(folder);
    stdout(&run(folder, &[], "starling secret --authority secret > ca.pem"));
    let (tls_port, at_tls_port) = recorder(400);
    let (plain_port, at_plain_port) = recorder(200);
    let is_handshake = |sent: &String| sent.starts_with('\u{16}');
    for command in [
        "put private k 1 --node",
        "list private --node",
        "export private --node",
        "status --node",
        "debug --node",
        "health",
        "bench --duration 100ms --keys 1 --connections 1 --target",
    ] {
        for variables in [&[SECRET][..], &[TOKEN, AUTHORITY], &[TOKEN]] {
            // Whole-bucket commands may retry for a while, so they get the case that fails at once.
            if command.starts_with("export") && variables != [TOKEN] {
                continue;
            }
            run(folder, variables, &format!("starling {command} {}", as_remote(plain_port)));
            let sent: Vec<String> = at_plain_port.try_iter().collect();
            assert_eq!(sent.is_empty(), variables == [TOKEN], "{command}: {sent:?}");
            assert!(sent.iter().all(is_handshake), "{command}: {sent:?}");

            if variables != [TOKEN] {
                // A tunnel lets another machine respond on loopback.
                run(folder, variables, &format!("starling {command} http://{plain_port}"));
                let sent: Vec<String> = at_plain_port.try_iter().collect();
                assert!(!sent.is_empty() && sent.iter().all(is_handshake), "{command}: {sent:?}");
            }

            run(folder, variables, &format!("starling {command} http://{tls_port}"));
            let sent: String = at_tls_port.try_iter().collect();
            assert!(!sent.contains("Bearer") && !sent.contains("private"), "{command}: {sent}");
        }
    }
    run(folder, &[SECRET, (TLS, "required")], &format!("starling health {plain_port}"));
    assert!(is_handshake(&at_plain_port.try_recv().unwrap()));

    let put = format!("starling put b k 1 --node {}", as_remote(plain_port));
    for credential in [SECRET, TOKEN] {
        let refused = stderr(&run(folder, &[credential], &put));
        assert!(refused.contains("STARLING_SECURITY__TLS=none"), "{refused}");
        stdout(&run(folder, &[credential, (TLS, "none")], &put));
        assert!(at_plain_port.try_iter().any(|sent| sent.contains("Bearer")));
    }
}

#[test]
fn http_url_still_reaches_a_node_with_a_secret() {
    task::block_on(1, async {
        for tls in ["required", "auto", "none"] {
            let node = super::lapse::start(tls).await;
            let line = format!("starling put b k 7 --node http://{}", node.http[0]);
            stdout(&run(node.folder.path(), &[SECRET], &line));
            let line = format!("starling get b k --node http://{}", node.http[0]);
            assert_eq!(stdout(&run(node.folder.path(), &[SECRET], &line)), "7");
        }
    })
    .unwrap();
}

#[test]
fn secret_in_place_of_a_file_name_is_not_printed() {
    let folder = tempfile::tempdir().unwrap();
    let line = r#"starling token --name a --admin --secret "$(starling secret | tail -n 1)""#;
    let refused = stderr(&run(folder.path(), &[], line));
    assert!(refused.contains("in place of") && !refused.contains("starling_secret_"), "{refused}");
}

#[test]
fn suggested_commands_mean_the_same_key_in_a_shell() {
    task::block_on(1, async {
        let node = Processes::start_each(&["replication: {n: 1}"]).await;
        let at = format!("--node {}", node.http[0]);
        for key in ["a$(echo b)", "it's `a` \\ *", "-k", "~", "a\n'\u{1b}[2J\u{202e}7"] {
            let run = |line: &str| run(node.folder.path(), &[("KEY", key)], line);
            stdout(&run(&format!("starling put {at} -- 'b c' \"$KEY\" '\"\u{9b}\"'")));
            let put = stderr(&run(&format!("starling put {at} --beside -- 'b c' \"$KEY\" 2")));
            let get = format!("starling get {at} -- 'b c' \"$KEY\"");
            let advice = stderr(&run(&get));
            assert!(!advice.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{advice:?}");
            let (_, arguments) = advice.split_once("to resolve it: starling put").unwrap();
            assert!(put.contains(arguments), "{put}");
            let arguments = arguments.replace("VALUE", "3").replace("TOKEN", "'*'");
            stdout(&run(&format!("starling put {at} {arguments}")));
            assert_eq!(stdout(&run(&get)), "3");
        }
        let steps = stdout(&run(node.folder.path(), &[], "starling init --dir 'a $b'"));
        assert!(steps.contains("--config 'a $b/n1.yml'"), "{steps}");
    })
    .unwrap();
}
