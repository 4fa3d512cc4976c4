//! A proxy in front of a real node. It loses responses to writes that the node has applied.
//! Like nginx, it then repeats a PUT or DELETE.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, Once};
use std::thread;
use std::time::Duration;

/// Each key that goes through the proxy begins so, which finds it in a path and in a batch.
pub(super) const PREFIX: &str = "key-";

#[derive(Clone)]
pub(super) struct Proxy {
    pub(super) url: String,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    writes: BTreeMap<String, Writes>,
    is_cut: bool,
    /// For how long all requests of a key wait, from its first write on.
    stall: Option<Duration>,
    stalled_keys: BTreeMap<String, Arc<Once>>,
}

/// The writes of one key.
#[derive(Clone, Copy, Default)]
pub(super) struct Writes {
    pub(super) sent: usize,
    /// Those with status 200. The first, third and so on lose their response.
    pub(super) applied: usize,
}

impl Proxy {
    pub(super) fn start(node: SocketAddr) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let proxy = Self { url, state: Arc::default() };
        let shared = proxy.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let shared = shared.clone();
                thread::spawn(move || shared.serve(client, node));
            }
        });
        proxy
    }

    pub(super) fn writes(&self, key: &str) -> Writes {
        self.state.lock().unwrap().writes.get(key).copied().unwrap_or_default()
    }

    /// From now on, requests go nowhere and get no response.
    pub(super) fn cut(&self) {
        self.state.lock().unwrap().is_cut = true;
    }

    /// From now on no response is lost, but each key stalls for `time` at its first write.
    pub(super) fn stall(&self, time: Duration) {
        self.state.lock().unwrap().stall = Some(time);
    }

    pub(super) fn has_stalled(&self, key: &str) -> bool {
        self.state.lock().unwrap().stalled_keys.contains_key(key)
    }

    fn wait_for_key(&self, request: &str, time: Duration) {
        let mut state = self.state.lock().unwrap();
        if !request.starts_with("GET ") && !state.stalled_keys.contains_key(key(request)) {
            state.stalled_keys.insert(key(request).to_owned(), Arc::new(Once::new()));
        }
        let stall = state.stalled_keys.get(key(request)).cloned();
        drop(state);
        if let Some(stall) = stall {
            stall.call_once(|| thread::sleep(time));
        }
    }

    fn serve(&self, client: TcpStream, node: SocketAddr) -> io::Result<()> {
        let (mut client, mut node) =
            (BufReader::new(client), BufReader::new(TcpStream::connect(node)?));
        loop {
            let request = message(&mut client)?;
            if self.state.lock().unwrap().is_cut {
                continue;
            }
            let stall = self.state.lock().unwrap().stall;
            if let Some(time) = stall {
                self.wait_for_key(&request, time);
            }
            node.get_mut().write_all(request.as_bytes())?;
            let mut response = message(&mut node)?;
            if stall.is_none() && !request.starts_with("GET ") && self.loses(&request, &response) {
                if !request.starts_with("PUT ") && !request.starts_with("DELETE ") {
                    return Ok(());
                }
                node.get_mut().write_all(request.as_bytes())?;
                response = message(&mut node)?;
            }
            client.get_mut().write_all(response.as_bytes())?;
        }
    }

    fn loses(&self, write: &str, response: &str) -> bool {
        let mut state = self.state.lock().unwrap();
        let writes = state.writes.entry(key(write).to_owned()).or_default();
        let is_applied = response.starts_with("HTTP/1.1 200");
        writes.sent += 1;
        writes.applied += usize::from(is_applied);
        is_applied && writes.applied % 2 == 1
    }
}

fn key(request: &str) -> &str {
    request[request.find(PREFIX).unwrap()..].split(['?', ' ', '"']).next().unwrap()
}

/// Reads a request or a response.
fn message(stream: &mut BufReader<TcpStream>) -> io::Result<String> {
    let mut text = String::new();
    while !text.ends_with("\r\n\r\n") {
        if stream.read_line(&mut text)? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    let length = |line: &str| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok();
    let length = text.lines().find_map(length).unwrap_or(0);
    stream.take(length).read_to_string(&mut text)?;
    Ok(text)
}
