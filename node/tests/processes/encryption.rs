//! A running cluster changes over to encryption, and clients get the operator's own certificate.

use std::path::Path;
use std::process::Command;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use starling::client::{Client, Request, bearer};
use starling::domain::access::secret::Secrets;
use starling::runtime::net::TcpStream;
use starling::runtime::task;
use starling::tls::Trust;

use super::load::{Credentials, Load, check_with};
use super::{NODES, Processes, ports, soon, until};

/// Nodes on loopback need neither tokens nor encryption, unless their files say so.
const STRICT: &str = "access: required, tls: required";

/// Writes a new secret file, and returns credentials that allow everything.
pub(super) fn new_secret(folder: &Path) -> Credentials {
    std::fs::write(folder.join("secret"), run_in(folder, &["secret"])).unwrap();
    let chmod = Command::new("chmod").arg("600").arg(folder.join("secret")).status().unwrap();
    assert!(chmod.success());
    credentials_in(folder)
}

fn run_in(folder: &Path, arguments: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO_BIN_EXE_starling"));
    let done = command.current_dir(folder).args(arguments).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap()
}

/// What a client needs for the cluster whose file `secret` is in `folder`.
pub(super) fn credentials_in(folder: &Path) -> Credentials {
    let all = ["--read", "*", "--write", "*", "--admin", "--secret", "secret"];
    let token = run_in(folder, &[&["token", "--name", "test"], &all[..]].concat());
    let secrets: Secrets = std::fs::read_to_string(folder.join("secret")).unwrap().parse().unwrap();
    Credentials {
        authorization: Some(bearer(token.trim()).unwrap()),
        trust: Some(Trust::in_cluster(&secrets).unwrap()),
    }
}

/// Stops a node, adds `settings` to its first file, and starts it again. Meanwhile clients write
/// through the other two, and no write may fail.
async fn restart(processes: &mut Processes, at: usize, first_file: &str, settings: &str) {
    let credentials = processes.credentials.clone();
    let others: Vec<_> = (0..NODES).filter(|&other| other != at).collect();
    let others: Vec<_> = others.into_iter().map(|other| processes.http[other]).collect();
    // The others have to reach each other, which may take them a few attempts.
    for &address in &others {
        let mut client = credentials.client(address);
        until("the node may be stopped", async || {
            let ask = Request::get(format!("/v1/cluster/may-stop/n{at}"));
            match client.send(ask, soon()).await {
                Ok(answer)
                    if String::from_utf8_lossy(&answer.body).contains("\"may_stop\":true") =>
                {
                    Ok(())
                }
                answer => Err(format!("{answer:?}")),
            }
        })
        .await;
    }
    let load = Load::start_with(&credentials, &others);
    load.reach(200).await;
    processes.signal(at, "TERM");
    let mut child = processes.children[at].take().unwrap();
    until("the node ends", async || match child.try_wait().unwrap() {
        Some(status) if status.success() => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
    std::fs::write(&processes.configs[at], format!("{first_file}{settings}\n")).unwrap();
    processes.boot(at);
    processes.ready().await;
    load.reach(1_000).await;
    let written = load.end().await;
    assert_eq!(written.errors, Vec::<String>::new(), "n{at} restarted with {settings}");
    check_with(&credentials, &written, &processes.http).await;
}

#[test]
fn running_cluster_changes_over_to_encryption_while_clients_write() {
    task::block_on(1, async {
        let mut processes = Processes::start().await;
        let first_files: Vec<String> = processes
            .configs
            .iter()
            .map(|config| std::fs::read_to_string(config).unwrap())
            .collect();
        let with_secret = new_secret(processes.folder.path());

        let transition = format!("secret_file: secret\nsecurity: {{{STRICT}, transition: true}}");
        for at in [0, 1, 2] {
            restart(&mut processes, at, &first_files[at], &transition).await;
        }
        processes.credentials = with_secret;
        let strict = format!("secret_file: secret\nsecurity: {{{STRICT}}}");
        for at in [2, 0, 1] {
            restart(&mut processes, at, &first_files[at], &strict).await;
        }

        for &address in &processes.http {
            let mut stranger = Client::new(address);
            let refused = stranger.send(Request::get("/v1/kv/load/0-1"), soon()).await.unwrap();
            let body = String::from_utf8_lossy(&refused.body);
            assert!(refused.status == 400 && body.contains("not-encrypted"), "{body}");
        }
    })
    .unwrap();
}

/// A certificate and its key, signed by `authority.pem` for `kv.example`.
fn pem(name: &str) -> Vec<u8> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/certificates");
    std::fs::read(folder.join(name).with_extension("pem")).unwrap()
}

#[test]
fn renewed_certificate_reaches_clients_without_a_restart() {
    task::block_on(1, async {
        let folder = tempfile::tempdir().unwrap();
        let http = ports::free();
        let rpc = ports::free();
        let with_secret = new_secret(folder.path());
        let config = folder.path().join("n1.yml");
        let text = format!(
            "cluster: test\nnode: n1\ndata: n1\nhttp: \"{http}\"\nrpc: \"{rpc}\"\n\
             founders: [n1]\nseeds: [\"{rpc}\"]\nreplication: {{n: 1}}\nsecret_file: secret\n\
             security: {{{STRICT}, certificate: kv.pem, key: kv.pem}}\n"
        );
        std::fs::write(&config, text).unwrap();
        let certificate = folder.path().join("kv.pem");
        std::fs::write(&certificate, pem("rsa")).unwrap();
        let chmod = |mode: &str| {
            let changed = Command::new("chmod").arg(mode).arg(&certificate).status().unwrap();
            assert!(changed.success());
        };
        chmod("644");
        let refused = Command::new(env!("CARGO_BIN_EXE_starling"))
            .args(["serve", "--config"])
            .arg(&config)
            .output()
            .unwrap();
        let refusal = String::from_utf8_lossy(&refused.stderr);
        assert!(!refused.status.success() && refusal.contains("chmod 600"), "{refusal}");
        chmod("600");

        let mut processes =
            Processes::start_as(with_secret, folder, vec![config.clone()], vec![http]).await;
        let authority = CertificateDer::from_pem_slice(&pem("authority")).unwrap();
        let trust = Trust::in_authorities(vec![authority], "kv.example").unwrap();
        let shown = async || {
            let stream = TcpStream::connect(http).await.unwrap();
            let certificate = trust.connect(stream).await.ok()?.certificate().unwrap();
            ["rsa", "ecdsa"]
                .into_iter()
                .find(|name| certificate == CertificateDer::from_pem_slice(&pem(name)).unwrap())
        };
        assert_eq!(shown().await, Some("rsa"));

        // As if only the certificate were there yet.
        std::fs::write(&certificate, [pem("authority"), pem("ecdsa")].concat()).unwrap();
        let log = config.with_extension("log");
        until("the node says that it keeps the old certificate", async || {
            let log = std::fs::read_to_string(&log).unwrap();
            let is_kept = log.contains("does not belong") && log.contains("stays in use");
            if is_kept { Ok(()) } else { Err(log) }
        })
        .await;
        assert_eq!(shown().await, Some("rsa"));

        let mut client = processes.credentials.client(http);
        let mut read = async |target: &str| {
            let response = client.send(Request::get(target), soon()).await.unwrap();
            String::from_utf8(response.body.to_vec()).unwrap()
        };
        assert!(read("/metrics").await.contains("certificate_expiry_seconds 253402300799\n"));
        assert!(!read("/v1/cluster/overview").await.contains("certificate"));
        std::fs::write(&certificate, pem("expired")).unwrap();
        let mut check = Command::new(env!("CARGO_BIN_EXE_starling"));
        let checked = check.args(["config", "--check"]).arg(&config).output().unwrap();
        let printed = String::from_utf8(checked.stdout).unwrap();
        assert!(checked.status.success() && printed.contains("kv.pem expired"), "{printed}");
        until("the status names the expiry", async || {
            let overview = read("/v1/cluster/overview").await;
            if overview.contains("The certificate of n1 expired") { Ok(()) } else { Err(overview) }
        })
        .await;
        assert!(read("/metrics").await.contains("certificate_expiry_seconds 1585612801\n"));

        std::fs::write(&certificate, pem("ecdsa")).unwrap();
        until("clients get the new certificate", async || match shown().await {
            Some("ecdsa") => Ok(()),
            other => Err(format!("{other:?}")),
        })
        .await;
        processes.ready().await;
    })
    .unwrap();
}
