//! Starling over HTTP/1.1. A write sends the context of the last one, or its ETag.

use std::collections::HashMap;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::Result;
use crate::load::{self, VALUE_BYTES, Work, name};
use crate::processes::Processes;

const HEAD: &str = "HTTP/1.1\r\nhost: localhost\r\n";

/// Starts three nodes with one thread each, and default settings otherwise.
pub async fn start(binary: &Path) -> Result<Processes> {
    start_with_threads(binary, 1).await
}

/// [`start`] with so many threads. 0 is the default: one for each core.
pub async fn start_with_threads(binary: &Path, threads: usize) -> Result<Processes> {
    let mut processes = Processes::new()?;
    for at in 0..3 {
        write_settings(&processes, &format!("n{at}"), at, threads)?;
        processes.spawn(binary, &format!("serve --config n{at}.yml"))?;
    }
    processes.ready(probe).await
}

/// Starts a proxy, whose addresses take the place `at`. The node there gets no more clients.
pub async fn hide_behind_proxy(
    binary: &Path,
    mut processes: Processes,
    at: usize,
) -> Result<Processes> {
    let free = Processes::new()?;
    (processes.addresses[at], processes.internal[at]) = (free.addresses[0], free.internal[0]);
    write_settings(&processes, "proxy", at, 1)?;
    processes.spawn(binary, "proxy --config proxy.yml")?;
    processes.ready(probe).await
}

fn write_settings(processes: &Processes, name: &str, at: usize, threads: usize) -> Result<()> {
    let seeds: Vec<String> = processes.internal.iter().map(|rpc| format!("\"{rpc}\"")).collect();
    let (http, rpc, seeds) = (processes.addresses[at], processes.internal[at], seeds.join(", "));
    let settings = format!(
        "cluster: bench\nnode: {name}\ndata: {name}\nhttp: \"{http}\"\nrpc: \"{rpc}\"\n\
         threads: {threads}\nfounders: [n0, n1, n2]\nseeds: [{seeds}]\n\
         buckets: {{cas: {{conflicts: linearizable}}, lww: {{conflicts: lww}}}}\n"
    );
    Ok(std::fs::write(processes.folder().join(format!("{name}.yml")), settings)?)
}

async fn probe(all: &[SocketAddr], at: usize) -> Result<()> {
    let mut client = connect(all, at).await?;
    client.out.extend(b"GET /v1/buckets?r=all HTTP/1.1\r\nhost: localhost\r\n\r\n");
    client.exchange().await?;
    client.out.extend(b"GET /v1/kv/cas?limit=1 HTTP/1.1\r\nhost: localhost\r\n\r\n");
    client.exchange().await.map(drop)
}

/// Runs a command against `node`. Returns its stdout.
pub fn command(binary: &Path, node: SocketAddr, arguments: &[&str]) -> Result<String> {
    let done = Command::new(binary).args(arguments).args(["--node", &node.to_string()]).output()?;
    match done.status.success() {
        true => Ok(String::from_utf8(done.stdout)?),
        false => Err(String::from_utf8_lossy(&done.stderr).into()),
    }
}

/// One connection.
pub struct Client {
    stream: BufReader<TcpStream>,
    /// True: it uses the linearizable bucket, and each write is a compare-and-set.
    compares: bool,
    contexts: HashMap<u32, String>,
    out: Vec<u8>,
    line: String,
    body: Vec<u8>,
}

/// Connects to the node at the place `at`.
pub async fn connect(all: &[SocketAddr], at: usize) -> Result<Client> {
    let stream = TcpStream::connect(all[at]).await?;
    stream.set_nodelay(true)?;
    let (contexts, out, line, body) = Default::default();
    let stream = BufReader::with_capacity(64 << 10, stream);
    Ok(Client { stream, compares: false, contexts, out, line, body })
}

/// [`connect`] for the linearizable bucket.
pub async fn connect_comparing(all: &[SocketAddr], at: usize) -> Result<Client> {
    Ok(Client { compares: true, ..connect(all, at).await? })
}

impl Client {
    /// Writes a key that is new. Returns its context.
    pub async fn create(&mut self, key: u32, ttl_s: Option<u32>) -> Result<String> {
        let ttl = ttl_s.map(|ttl_s| format!("&ttl={ttl_s}")).unwrap_or_default();
        write!(self.out, "PUT /v1/kv/bench/{}?w=2{ttl} {HEAD}", name(key))?;
        write!(self.out, "content-length: {VALUE_BYTES}\r\n\r\n")?;
        self.out.extend(load::value());
        self.exchange().await
    }

    /// Deletes what `context` stands for.
    pub async fn delete(&mut self, key: u32, context: &str) -> Result<String> {
        write!(self.out, "DELETE /v1/kv/bench/{}?w=2 {HEAD}", name(key))?;
        write!(self.out, "causal-context: {context}\r\n\r\n")?;
        self.exchange().await
    }

    /// Sends `out`, and reads the response into `body`. Returns its context.
    async fn exchange(&mut self) -> Result<String> {
        self.stream.write_all(&self.out).await?;
        self.out.clear();
        let (mut is_ok, mut length, mut context) = (false, 0, String::new());
        loop {
            self.line.clear();
            self.stream.read_line(&mut self.line).await?;
            match self.line.trim_end().split_once(' ') {
                Some(("HTTP/1.1", status)) => is_ok = status.starts_with('2'),
                Some(("content-length:", number)) => length = number.parse()?,
                Some(("causal-context:", token)) => token.clone_into(&mut context),
                Some(("etag:", etag)) => etag.clone_into(&mut context),
                Some(_) => {}
                None => break,
            }
        }
        self.body.resize(length, 0);
        self.stream.read_exact(&mut self.body).await?;
        if is_ok {
            Ok(context)
        } else {
            Err(format!("starling: {}", String::from_utf8_lossy(&self.body)).into())
        }
    }
}

impl load::Client for Client {
    fn inherit(&mut self, earlier: Self) {
        self.contexts = earlier.contexts;
    }

    async fn request(&mut self, work: Work, keys: &[u32]) -> Result<()> {
        let (key, out) = (name(keys[0]), &mut self.out);
        let (bucket, header) =
            if self.compares { ("cas", "if-match") } else { ("bench", "causal-context") };
        match work {
            Work::Get => write!(out, "GET /v1/kv/{bucket}/{key}?r=2 {HEAD}\r\n")?,
            Work::GetOne => write!(out, "GET /v1/kv/bench/{key}?r=1&sloppy=true {HEAD}\r\n")?,
            Work::Put => {
                write!(out, "PUT /v1/kv/{bucket}/{key}?w=2 {HEAD}")?;
                if let Some(context) = self.contexts.get(&keys[0]) {
                    write!(out, "{header}: {context}\r\n")?;
                }
                write!(out, "content-length: {}\r\n\r\n", VALUE_BYTES)?;
                out.extend(load::value());
            }
            Work::Batch => {
                let get =
                    |key: &u32| format!(r#"{{"get":{{"bucket":"bench","key":"{}"}}}}"#, name(*key));
                let ops: Vec<String> = keys.iter().map(get).collect();
                let body = format!(r#"{{"ops":[{}]}}"#, ops.join(","));
                write!(
                    out,
                    "POST /v1/batch?r=1&sloppy=true {HEAD}content-length: {}\r\n\r\n{body}",
                    body.len()
                )?;
            }
        }
        let context = self.exchange().await?;
        if matches!(work, Work::Put) || self.compares {
            self.contexts.insert(keys[0], context);
        } else if self.body.len() < keys.len() * VALUE_BYTES {
            return Err("starling: a value is missing".into());
        }
        Ok(())
    }
}
