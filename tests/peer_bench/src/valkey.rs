//! Valkey over RESP: a primary and two replicas, which all sync each write.
//!
//! A write waits until the primary and one replica have it on disk. The log is never rewritten,
//! which Valkey would by default do every few seconds under this load.

use std::io::Write as _;
use std::net::SocketAddr;
use std::path::Path;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::Result;
use crate::load::{self, Client as _, VALUE_BYTES, Work, name};
use crate::processes::Processes;

/// Starts the three servers.
pub async fn start(program: &Path) -> Result<Processes> {
    let mut processes = Processes::new()?;
    let primary = processes.addresses[0].port();
    for at in 0..3 {
        let port = processes.addresses[at].port();
        std::fs::create_dir(processes.folder().join(port.to_string()))?;
        let follows =
            if at == 0 { String::new() } else { format!("replicaof 127.0.0.1 {primary}") };
        let settings = format!(
            "bind 127.0.0.1\nport {port}\ndir {port}\nsave \"\"\nappendonly yes\n\
             appendfsync always\nauto-aof-rewrite-percentage 0\n\
             repl-diskless-sync-delay 0\n{follows}\n"
        );
        std::fs::write(processes.folder().join(format!("{port}.conf")), settings)?;
        processes.spawn(program, &format!("{port}.conf"))?;
    }
    let probe = async |all: &[SocketAddr], at| {
        let mut client = connect(all, at).await?;
        client.request(Work::Put, &[0]).await?;
        client.request(Work::GetOne, &[0]).await
    };
    processes.ready(probe).await
}

/// A connection for writes and one for reads.
pub struct Client {
    primary: BufReader<TcpStream>,
    own: BufReader<TcpStream>,
    out: Vec<u8>,
    line: String,
}

/// Connects to the primary, and to the server at the place `at`.
pub async fn connect(all: &[SocketAddr], at: usize) -> Result<Client> {
    let open = async |address| {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Result::Ok(BufReader::with_capacity(64 << 10, stream))
    };
    let (primary, own) = (open(all[0]).await?, open(all[at]).await?);
    Ok(Client { primary, own, out: Vec::new(), line: String::new() })
}

fn command(out: &mut Vec<u8>, words: &[&[u8]]) -> Result<()> {
    write!(out, "*{}\r\n", words.len())?;
    for word in words {
        write!(out, "${}\r\n", word.len())?;
        out.extend(*word);
        out.extend(b"\r\n");
    }
    Ok(())
}

/// Reads a line, which must begin with one of `allowed`.
async fn expect(
    from: &mut BufReader<TcpStream>,
    line: &mut String,
    allowed: &[&str],
) -> Result<()> {
    line.clear();
    from.read_line(line).await?;
    match allowed.iter().any(|start| line.starts_with(start)) {
        true => Ok(()),
        false => Err(format!("valkey: {line:?} in place of {allowed:?}").into()),
    }
}

impl load::Client for Client {
    async fn request(&mut self, work: Work, keys: &[u32]) -> Result<()> {
        let Self { primary, own, out, line } = self;
        let names: Vec<String> = keys.iter().map(|key| name(*key)).collect();
        out.clear();
        if matches!(work, Work::Put) {
            command(out, &[b"SET", names[0].as_bytes(), &load::value()])?;
            command(out, &[b"WAITAOF", b"1", b"1", b"10000"])?;
            primary.write_all(out).await?;
            for allowed in [&["+OK"][..], &["*2"], &[":1"], &[":1", ":2"]] {
                expect(primary, line, allowed).await?;
            }
            return Ok(());
        }
        let is_batch = matches!(work, Work::Batch);
        let verb = if is_batch { "MGET" } else { "GET" };
        let words = [verb.as_bytes()].into_iter().chain(names.iter().map(String::as_bytes));
        command(out, &words.collect::<Vec<_>>())?;
        own.write_all(out).await?;
        if is_batch {
            expect(own, line, &["*"]).await?;
        }
        for _ in keys {
            expect(own, line, &["$1000\r"]).await?;
            own.read_exact(&mut [0; VALUE_BYTES + 2]).await?;
        }
        Ok(())
    }
}
