//! A request that is kept open ends when its token is revoked, expires or loses its secret.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use starling::client::Request;
use starling::domain::access::rights::Rights;
use starling::domain::access::secret::{Secret, Secrets};
use starling::domain::access::token::{AccessToken, AccessTokenId};
use starling::runtime::net::TcpStream;
use starling::runtime::{task, time};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{NOTHING, starling, stdout};
use crate::encryption::new_secret;
use crate::{Processes, ports, soon};

/// Starts one node that needs tokens and accepts the secrets in the files `secret` and `old`.
pub(super) async fn start(tls: &str) -> Processes {
    let folder = tempfile::tempdir().unwrap();
    let mut credentials = new_secret(folder.path());
    credentials.trust.take_if(|_| tls == "none");
    let old = stdout(&starling(folder.path(), NOTHING, &["secret"]));
    fs::write(folder.path().join("old"), &old).unwrap();
    mount(folder.path(), "first", &old);
    let (http, rpc) = (ports::free(), ports::free());
    let config = folder.path().join("n1.yml");
    let text = format!(
        "cluster: test\nnode: n1\ndata: n1\nhttp: \"{http}\"\nrpc: \"{rpc}\"\nfounders: [n1]\n\
         seeds: [\"{rpc}\"]\nreplication: {{n: 1}}\nsecret_file: mounted/secret\n\
         security: {{access: required, tls: {tls}}}\n\
         timeouts: {{request_ms: 60000, body_read_ms: 60000}}\n"
    );
    fs::write(&config, text).unwrap();
    Processes::start_as(credentials, folder, vec![config], vec![http]).await
}

/// Publishes the file `secret` with `more` lines as Kubernetes does, by swapping a symlink. The
/// file begins with a byte order mark, as some editors write it.
fn mount(folder: &Path, version: &str, more: &str) {
    let secret = fs::read_to_string(folder.join("secret")).unwrap();
    fs::create_dir(folder.join(version)).unwrap();
    let file = folder.join(version).join("secret");
    fs::write(&file, format!("\u{feff}{secret}{more}")).unwrap();
    fs::set_permissions(file, fs::Permissions::from_mode(0o400)).unwrap();
    symlink(version, folder.join("next")).unwrap();
    fs::rename(folder.join("next"), folder.join("mounted")).unwrap();
}

fn token(id: u64, secret: &Secret, valid_s: u64) -> String {
    let expires_at_s = time::wall_clock_ms() / 1000 + valid_s;
    let (id, name) = (AccessTokenId(id), "test".to_owned());
    AccessToken { id, name, rights: Rights::all(), expires_at_s }.sign(secret).unwrap()
}

async fn assert_response(mut stream: TcpStream, status: &str, text: &str) {
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    let has_status = response.starts_with(&format!("HTTP/1.1 {status}"));
    assert!(has_status && response.contains(text), "{response}");
}

#[test]
fn open_requests_end_with_their_token() {
    task::block_on(1, async {
        let node = start("none").await;
        let folder = node.folder.path();
        let [current, old] = ["secret", "old"]
            .map(|name| Secrets::from_file(&fs::read(folder.join(name)).unwrap()).unwrap().signing);
        let mut client = node.credentials.client(node.http[0]);
        let seen = client.send(Request::put("/v1/kv/b/k", "1"), soon()).await.unwrap().context;
        let open = async |request: &str, token: String, length: usize| {
            let mut stream = TcpStream::connect(node.http[0]).await.unwrap();
            let head = format!(
                "{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
                 authorization: Bearer {token}\r\ncontent-length: {length}\r\n\r\n"
            );
            stream.write_all(head.as_bytes()).await.unwrap();
            stream
        };
        let wait = format!("GET /v1/kv/b/k?wait=60s&after={}", seen.as_ref().unwrap());
        let batch = br#"{"ops":[{"get":{"bucket":"b","key":"k"}}]}"#;
        let mut slow = open("POST /v1/batch", token(1, &current, 3600), batch.len()).await;
        let revoked = open(&wait, token(1, &current, 3600), 0).await;
        let rotated = open(&wait, token(2, &old, 3600), 0).await;
        let valid = open(&wait, token(3, &current, 3600), 0).await;
        let expiring = open(&wait, token(4, &current, 3), 0).await;

        assert_response(expiring, "401", "has expired").await;
        mount(folder, "second", &format!("# leaked\rrevoke {}\r\n", AccessTokenId(1)));
        assert_response(revoked, "401", "was revoked").await;
        assert_response(rotated, "401", "another cluster").await;
        let put = Request::put("/v1/kv/b/k", "\"news\"").with_context(seen);
        assert_eq!(client.send(put, soon()).await.unwrap().status, 200);
        assert_response(valid, "200", "news").await;
        slow.write_all(batch).await.unwrap();
        assert_response(slow, "401", "was revoked").await;
    })
    .unwrap();
}
