//! Mock nodes, for responses that a real cluster cannot be made to give on demand.
//!
//! The `script` of a case has one exchange for each request that the client must send:
//!
//! | field | meaning |
//! |---|---|
//! | `has`, `lacks` | texts that must, or must not, be in the request's first line or body |
//! | `elsewhere` | it must come to another mock than the request before |
//! | `waits` | the response comes after the request's `wait` |
//! | `lost` | the connection is closed instead |
//! | `status`, `body` | the response; its context is `mock` |
//! | `page` | the body is HTML, as from a proxy |

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use starling::runtime::net::{TcpListener, TcpStream};
use starling::runtime::{task, time};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

const NAMES: [&str; 3] = ["mock 1", "mock 2", "mock 3"];

/// Three mocks. The access token of a request says which script it belongs to.
#[derive(Clone, Default)]
pub(super) struct Mocks(Arc<Mutex<BTreeMap<String, Script>>>);

struct Script {
    exchanges: VecDeque<Value>,
    /// The mock that got the last request.
    last: &'static str,
}

impl Mocks {
    /// Starts them, and adds their addresses to `nodes`.
    pub(super) async fn start(nodes: &mut Value) -> Self {
        let mocks = Self::default();
        for name in NAMES {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            nodes[name] = json!(format!("http://{}", listener.local_addr().unwrap()));
            let mocks = mocks.clone();
            task::spawn(async move {
                while let Ok((stream, _)) = listener.accept().await {
                    task::spawn(mocks.clone().respond(name, stream));
                }
            });
        }
        mocks
    }

    /// Points a case at the mocks, if it has a script.
    pub(super) fn take_over(&self, client: &str, case: &mut Value) {
        let Some(exchanges) = case["script"].as_array() else { return };
        let script = Script { exchanges: exchanges.clone().into(), last: "" };
        let token = format!("{client}: {}", case["case"].as_str().unwrap());
        case["nodes"] = json!(NAMES);
        case["token"] = json!(token);
        self.0.lock().unwrap().insert(token, script);
    }

    pub(super) fn assert_all_played(&self) {
        for (case, script) in self.0.lock().unwrap().iter() {
            assert!(script.exchanges.is_empty(), "{case}: not sent: {:?}", script.exchanges);
        }
    }

    async fn respond(self, name: &'static str, stream: TcpStream) {
        let mut stream = BufReader::new(stream);
        let Some((token, request)) = receive(&mut stream).await else { return };
        let exchange = self.next(name, &token, &request).unwrap_or_else(
            |why| json!({ "status": 400, "body": { "detail": format!("{why}: {request:.500}") } }),
        );
        if exchange["lost"] == true {
            return;
        }
        if exchange["waits"] == true {
            let (wait_ms, _) = request.split_once("wait=").unwrap().1.split_once("ms").unwrap();
            time::sleep(Duration::from_millis(wait_ms.parse().unwrap())).await;
        }
        let status = exchange["status"].as_u64().unwrap_or(200);
        let body = exchange.get("body").map(Value::to_string).unwrap_or_default();
        let body = if exchange["page"] == true { "<html>Sorry</html>" } else { &body };
        let response = format!(
            "HTTP/1.1 {status} Mock\r\nconnection: close\r\ncausal-context: mock\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(response.as_bytes()).await.unwrap();
    }

    /// Returns the exchange for a request, or says how the request differs from the script.
    fn next(&self, name: &'static str, token: &str, request: &str) -> Result<Value, String> {
        let mut scripts = self.0.lock().unwrap();
        let script = scripts.get_mut(token).ok_or("there is no such script")?;
        let exchange = script.exchanges.pop_front().ok_or("the script has ended")?;
        let has_moved = std::mem::replace(&mut script.last, name) != name;
        let found = |field: &str| {
            let texts = exchange[field].as_array().into_iter().flatten();
            texts.map(|text| request.contains(text.as_str().unwrap())).collect::<Vec<_>>()
        };
        let is_wrong = found("has").contains(&false)
            || found("lacks").contains(&true)
            || exchange["elsewhere"] == true && !has_moved;
        if is_wrong { Err(format!("expected {exchange}")) } else { Ok(exchange) }
    }
}

/// Reads a request. Returns its token, and its first line with its body.
async fn receive(stream: &mut BufReader<TcpStream>) -> Option<(String, String)> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        stream.read_line(&mut head).await.ok().filter(|length| *length > 0)?;
    }
    let header = |wanted: &str| {
        let mut fields = head.lines().filter_map(|line| line.split_once(": "));
        fields.find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
    };
    let mut body = vec![0; header("content-length").map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await.ok()?;
    let token = header("authorization")?.strip_prefix("Bearer ")?;
    Some((token.to_owned(), format!("{} {}", head.lines().next()?, String::from_utf8(body).ok()?)))
}
