//! A small replicated lock service and its test. `sim/docs/your-system.md` explains it.
//!
//! Each server remembers on disk who has a lock. A client has it once a majority says so, so two
//! clients never do. With `BUG=1` the servers say yes before their disks have it for good.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starling_runtime::fs::{self, File, OpenMode};
use starling_runtime::net::{TcpListener, TcpStream};
use starling_runtime::{task, time};
use starling_sim::system::{Done, Request, Server, System};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::Mutex;

/// What a server remembers. A client gives each of its tries a number, which only rises.
#[derive(Default, Serialize, Deserialize)]
struct Locks {
    /// For each lock that is taken, the client and the number of its try.
    taken: BTreeMap<String, (u32, u64)>,
    /// The last try that each client ended. A message of an older one may still come.
    ended: BTreeMap<u32, u64>,
}

struct LockServer {
    has_bug: bool,
}

impl System for LockServer {
    /// When a client had its lock.
    type Seen = Range<u64>;

    async fn serve(&self, server: Server) -> io::Result<()> {
        let file = server.folder.join("locks");
        let locks = Arc::new(Mutex::new(load(&file).await?));
        let listener = TcpListener::bind(server.address()).await?;
        loop {
            let (stream, _) = listener.accept().await?;
            let (locks, file, has_bug) = (Arc::clone(&locks), file.clone(), self.has_bug);
            task::spawn(async move {
                let (mut stream, mut line) = (BufReader::new(stream), String::new());
                stream.read_line(&mut line).await?;
                let mut locks = locks.lock().await;
                let answer = locks.change(&line);
                save(&file, &locks, !has_bug || line.starts_with("end")).await?;
                stream.write_all(answer.as_bytes()).await
            });
        }
    }

    async fn ask(&self, mut request: Request) -> Range<u64> {
        let Request { servers, client, key, .. } = request.clone();
        loop {
            let number = request.now_ns();
            let mut yes = 0;
            for server in &servers {
                let answer = tell(*server, &format!("take {key} {client} {number}\n")).await;
                yes += usize::from(answer.as_deref() == Some("yes\n"));
            }
            let (from_ns, has_lock) = (request.now_ns(), yes > servers.len() / 2);
            let pause = Duration::from_millis(request.die.within(1, 1_000));
            time::sleep(if has_lock { pause } else { Duration::ZERO }).await;
            let had = from_ns..request.now_ns();
            for server in &servers {
                while tell(*server, &format!("end {key} {client} {number}\n")).await.is_none() {}
            }
            if has_lock {
                return had;
            }
            time::sleep(pause).await;
        }
    }

    fn judge(&self, history: &[Done<Range<u64>>]) -> Result<(), String> {
        for (at, one) in history.iter().enumerate() {
            for other in history[..at].iter().filter(|other| other.key == one.key) {
                if one.seen.start < other.seen.end && other.seen.start < one.seen.end {
                    let (a, b, key) = (other.client, one.client, &one.key);
                    return Err(format!("c{a} and c{b} had the lock {key} at the same time"));
                }
            }
        }
        Ok(())
    }
}

impl Locks {
    /// Does what a line asks for, `take` or `end`, and returns the answer.
    fn change(&mut self, line: &str) -> &'static str {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [what, key, client, number] = words[..] else { return "what?\n" };
        let (Ok(client), Ok(number)) = (client.parse(), number.parse::<u64>()) else {
            return "who?\n";
        };
        let ended = self.ended.entry(client).or_default();
        if what == "end" {
            *ended = number.max(*ended);
            self.taken.retain(|_, holder| *holder != (client, number));
        } else if number <= *ended
            || *self.taken.entry(key.to_owned()).or_insert((client, number)) != (client, number)
        {
            return "no\n";
        }
        "yes\n"
    }
}

/// Sends `line` to a server and returns its answer. `None`: it may have done it, or not.
async fn tell(server: SocketAddr, line: &str) -> Option<String> {
    let talk = async {
        let mut stream = BufReader::new(TcpStream::connect(server).await.ok()?);
        stream.write_all(line.as_bytes()).await.ok()?;
        let mut answer = String::new();
        stream.read_line(&mut answer).await.ok().filter(|bytes| *bytes > 0).map(|_| answer)
    };
    let answer = time::timeout(Duration::from_millis(500), talk).await.ok().flatten();
    time::sleep(Duration::from_millis(if answer.is_none() { 50 } else { 0 })).await;
    answer
}

async fn load(path: &Path) -> io::Result<Locks> {
    let file = match File::open(path, OpenMode::Read).await {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Locks::default()),
        opened => opened?,
    };
    Ok(serde_json::from_slice(&file.read_at(0, file.len().await? as usize).await?)?)
}

/// Replaces the file in one step.
async fn save(path: &Path, locks: &Locks, is_synced: bool) -> io::Result<()> {
    let new = path.with_extension("new");
    fs::remove_file(&new).await.ok();
    let file = File::open(&new, OpenMode::CreateNew).await?;
    file.write_all_at_and_sync(0, serde_json::to_vec(locks)?.into()).await?;
    fs::rename(&new, path).await?;
    if is_synced { fs::sync_dir(path.parent().unwrap_or(path)).await } else { Ok(()) }
}

fn main() -> ExitCode {
    starling_sim::system::main(LockServer { has_bug: std::env::var_os("BUG").is_some() })
}
