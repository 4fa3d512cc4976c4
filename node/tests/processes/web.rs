//! A node with TLS and access tokens, as browsers, curl and nginx meet it.

use std::path::{Path, PathBuf};

use starling::domain::causality::{Actor, CausalContext, Dot, NodeId};
use starling::domain::context_token;
use starling::domain::key::Key;
use starling_tests::browser::{self, Browser};
use starling_tests::needs;

use super::*;

/// Is in `security.names`, and in the certificates of the fixtures.
const NAME: &str = "kv.example";
const NGINX_CONFIG: &str = include_str!("../../deploy/nginx/starling.conf");

fn stdout(command: &mut Command) -> String {
    let done = command.output().unwrap();
    assert!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).unwrap()
}

/// One node, with `ca.pem` in its folder.
struct Secured {
    processes: Processes,
    token: String,
}

impl Secured {
    async fn start() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let credentials = encryption::new_secret(folder.path());
        let bearer = credentials.authorization.as_ref().unwrap().to_str().unwrap();
        let token = bearer.strip_prefix("Bearer ").unwrap().to_owned();
        let mut secret = Command::new(env!("CARGO_BIN_EXE_starling"));
        secret.args(["secret", "--authority", "secret"]).current_dir(folder.path());
        std::fs::write(folder.path().join("ca.pem"), stdout(&mut secret)).unwrap();
        let (http, rpc, config) = (ports::free(), ports::free(), folder.path().join("n1.yml"));
        let text = format!(
            "cluster: test\nnode: n1\ndata: n1\nhttp: \"{http}\"\nrpc: \"{rpc}\"\nthreads: 1\n\
             founders: [n1]\nseeds: [\"{rpc}\"]\nreplication: {{n: 1}}\nring: {{partitions: 8}}\n\
             {BUSY_MACHINE}\nsecret_file: secret\n\
             security: {{access: required, tls: required, names: [{NAME}]}}\n"
        );
        std::fs::write(&config, text).unwrap();
        let processes = Processes::start_as(credentials, folder, vec![config], vec![http]).await;
        Self { processes, token }
    }

    fn folder(&self) -> &Path {
        self.processes.folder.path()
    }

    /// Imports `ca` as the manual says, opens the page at `origin`, and writes a key from there.
    async fn use_page(&self, ca: &Path, origin: &str) {
        let (Some(chromium), Some(certutil)) = (browser::find(), needs::CERTUTIL.find()) else {
            return;
        };
        let store = self.folder().join(".pki/nssdb");
        std::fs::create_dir_all(&store).unwrap();
        let store = format!("sql:{}", store.display());
        stdout(Command::new(&certutil).args(["-d", &store, "-N", "--empty-password"]));
        let import = ["-d", &store, "-A", "-t", "C,,", "-n", "starling", "-i"];
        stdout(Command::new(&certutil).args(import).arg(ca));

        let mut page = Browser::open_as(&chromium, origin, self.folder());
        let shows = async |page: &mut Browser, id: &str, part: &str| {
            until(&format!("the page shows {part}"), async || match page.text(id) {
                text if text.contains(part) => Ok(()),
                _ => Err(page.value("document.body.innerText").to_string()),
            })
            .await;
        };
        shows(&mut page, "what", "needs an access token").await;
        page.enter("token", &self.token);
        assert!(page.click("#access", "Use it"));

        let mut client = self.processes.credentials.client(self.processes.http[0]);
        for value in ["1", "2"] {
            client.send(Request::put("/v1/kv/cart/7", value), soon()).await.unwrap();
        }
        shows(&mut page, "about", "n1").await;
        page.enter("bucket", "cart");
        page.enter("key", "7");
        assert!(page.click("#find", "Look it up"));
        shows(&mut page, "answer", "2 writes").await;
        assert!(page.click("#answer .card:nth-child(2)", "Keep this value"));
        shows(&mut page, "told", "Settled").await;
    }
}

#[test]
fn browser_uses_the_page_over_tls() {
    task::block_on(1, async {
        let node = Secured::start().await;
        let origin = format!("https://{NAME}:{}/", node.processes.http[0].port());
        node.use_page(&node.folder().join("ca.pem"), &origin).await;
    })
    .unwrap();
}

/// nginx with the shipped configuration. It ends with the test.
struct Nginx {
    process: Child,
    at: SocketAddr,
}

impl Nginx {
    /// Of its three upstream servers, only `upstream` is up. Its certificate is a fixture.
    async fn start(program: &Path, node: &Secured, upstream: SocketAddr) -> Self {
        let (at, folder) = (ports::free(), node.folder());
        let own = fixture("ecdsa.pem").display().to_string();
        let mut site = NGINX_CONFIG.to_owned();
        for (example, here) in [
            ("10.0.0.1:8001", ports::free().to_string()),
            ("10.0.0.2:8001", upstream.to_string()),
            ("10.0.0.3:8001", ports::free().to_string()),
            ("listen 443", format!("listen {at}")),
            ("/etc/nginx/starling/kv.pem", own.clone()),
            ("/etc/nginx/starling/kv.key", own),
            ("/etc/nginx/starling/ca.pem", folder.join("ca.pem").display().to_string()),
        ] {
            assert!(site.contains(example), "{example}");
            site = site.replace(example, &here);
        }
        let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"];
        let temporary = temporary.map(|kind| format!("{kind}_temp_path {kind};")).concat();
        let config = format!(
            "daemon off; master_process off; pid nginx.pid; events {{}}\n\
             http {{ access_log off; {temporary}\n{site}}}\n"
        );
        std::fs::write(folder.join("nginx.conf"), config).unwrap();
        let mut command = Command::new(program);
        command.args(["-e", "nginx.log", "-c", "nginx.conf", "-p"]).arg(folder);
        let mut this = Self { process: command.spawn().unwrap(), at };
        until("nginx listens", async || {
            assert_eq!(this.process.try_wait().unwrap(), None, "nginx has ended");
            std::net::TcpStream::connect(at).map_err(|error| error.to_string())
        })
        .await;
        this
    }
}

impl Nginx {
    /// What curl prints for a request with the token of `node`.
    fn curl(&self, program: &Path, node: &Secured, target: &str, arguments: &[&str]) -> String {
        let port = self.at.port();
        let mut curl = Command::new(program);
        curl.args(["-sS", "--tlsv1.3", "--path-as-is", "--noproxy", "*", "--cacert"]);
        curl.arg(fixture("authority.pem")).current_dir(node.folder());
        curl.args(["--resolve", &format!("{NAME}:{port}:127.0.0.1")]);
        curl.args(["-H", &format!("Authorization: Bearer {}", node.token)]);
        stdout(curl.args(arguments).arg(format!("https://{NAME}:{port}{target}")))
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _result = self.process.kill();
        let _result = self.process.wait();
    }
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/certificates").join(name)
}

/// The context of `key` after `writers` other nodes have written it today.
fn long_context(key: &Key, writers: u64) -> String {
    let mut context = CausalContext::default();
    let epoch = Actor::epoch_at(time::wall_clock_ms() / 1000 - 60);
    for writer in 1..=writers {
        let actor = Actor { node: NodeId(u64::MAX - writer), epoch: epoch + writer };
        context.add(Dot { actor, counter: 1 });
    }
    context_token::encode(&context, 0, key)
}

#[test]
fn nginx_passes_long_contexts_odd_keys_and_large_batches() {
    let (Some(program), Some(curl)) = (needs::NGINX.find(), needs::CURL.find()) else { return };
    task::block_on(1, async {
        let node = Secured::start().await;
        let nginx = Nginx::start(&program, &node, node.processes.http[0]).await;
        let port = nginx.at.port();
        let curl = |target: &str, arguments: &[&str]| nginx.curl(&curl, &node, target, arguments);

        let key = Key::new("cart", "old").unwrap();
        let longest = long_context(&key, 1000);
        let put = ["-X", "PUT", "-d", "1", "-H", &format!("Causal-Context: {longest}")];
        assert!(curl("/v1/kv/cart/old", &put).contains("acks"));
        let head = curl("/v1/kv/cart/old", &["--head"]);
        let context = head.lines().find_map(|line| line.strip_prefix("causal-context: "));
        let context = context.unwrap_or_else(|| panic!("{head}"));
        assert!(context.len() > 4096, "{} bytes fit into nginx's default buffer", context.len());
        let watch = curl(&format!("/v1/kv/cart/old?after={context}&wait=1ms"), &["-i"]);
        assert!(watch.starts_with("HTTP/1.1 304"), "{watch}");

        let mut direct = node.processes.credentials.client(node.processes.http[0]);
        for odd in ["a//b", "a/../b", "a%2Fb%20c%3F%25"] {
            let target = format!("/v1/kv/cart/{odd}");
            assert!(curl(&target, &["-X", "PUT", "-d", "2"]).contains("acks"), "{odd}");
            assert_eq!(direct.send(Request::get(target), soon()).await.unwrap().body, "2", "{odd}");
        }

        let get = r#"{"ops":[{"get":{"bucket":"cart","key":"old"}}]}"#;
        std::fs::write(node.folder().join("batch"), " ".repeat(2 << 20) + get).unwrap();
        let results = curl("/v1/batch?r=all&w=all", &["--data-binary", "@batch"]);
        assert!(results.contains(r#""status":200"#), "{results}");

        node.use_page(&fixture("authority.pem"), &format!("https://{NAME}:{port}/")).await;
    })
    .unwrap();
}

/// Passes connections on to `node`. While `drops` is above 0, it closes a connection in place of
/// passing on the node's next bytes, and counts down.
fn lossy_relay(node: SocketAddr, drops: Arc<AtomicUsize>) -> SocketAddr {
    use std::io::{Read as _, Write as _};
    use std::net::{Shutdown, TcpListener, TcpStream};

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut client in listener.incoming().flatten() {
            let mut server = TcpStream::connect(node).unwrap();
            let mut requests = client.try_clone().unwrap();
            let mut onward = server.try_clone().unwrap();
            std::thread::spawn(move || std::io::copy(&mut requests, &mut onward));
            let drops = drops.clone();
            std::thread::spawn(move || {
                let mut bytes = [0; 4096];
                while let Ok(len @ 1..) = server.read(&mut bytes) {
                    let count_down = |left: usize| left.checked_sub(1);
                    if drops.try_update(Ordering::SeqCst, Ordering::SeqCst, count_down).is_ok() {
                        break;
                    }
                    client.write_all(&bytes[..len]).unwrap();
                }
                client.shutdown(Shutdown::Both)
            });
        }
    });
    address
}

#[test]
fn nginx_passes_a_write_over_dead_nodes_and_never_repeats_it() {
    let (Some(program), Some(curl)) = (needs::NGINX.find(), needs::CURL.find()) else { return };
    task::block_on(1, async {
        let node = Secured::start().await;
        let drops = Arc::new(AtomicUsize::new(0));
        let relay = lossy_relay(node.processes.http[0], drops.clone());
        let nginx = Nginx::start(&program, &node, relay).await;
        let write = |method: &str, key: &str| {
            let mut arguments = vec!["-X", method, "-o", "/dev/null", "-w", "%{http_code}"];
            if method == "PUT" {
                arguments.extend(["-d", "1"]);
            }
            nginx.curl(&curl, &node, &format!("/v1/kv/cart/{key}"), &arguments)
        };
        for method in ["PUT", "DELETE"] {
            // This also leaves a connection whose handshake is over.
            assert_eq!(write(method, "first"), "200");
            drops.store(1, Ordering::SeqCst);
            assert_eq!(write(method, method), "502");
        }
        // A second PUT would have added a sibling.
        let mut direct = node.processes.credentials.client(node.processes.http[0]);
        assert_eq!(direct.send(Request::get("/v1/kv/cart/PUT"), soon()).await.unwrap().status, 200);
    })
    .unwrap();
}
