//! A small replicated lock service and its simulation.
//!
//! Each server remembers on disk who has a lock. A client has it once a majority says so, so two
//! clients never do. With the mutant `grant-before-sync` the servers say yes too early.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use starling_harness::{Outcome, Rng, Server, client};
use starling_runtime::fs::{self, File, OpenMode};
use starling_runtime::net::{TcpListener, TcpStream, lookup_host};
use starling_runtime::{event, mutant, task, time};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::sync::Mutex;

fn main() -> ExitCode {
    starling_harness::main(|sim| {
        sim.role("locks", 3, serve).ready_on(7000);
        sim.clients(2..=6, Hold::draw, hold).no_timeout().per_second(5);
        sim.always("one holder", |seen: &[Change]| {
            let changes = seen.iter().filter(|change| change.lock == seen[seen.len() - 1].lock);
            changes.map(|change| if change.is_taken { 1 } else { -1 }).sum::<i32>() <= 1
        });
        sim.sometimes("a lock is contended", |seen: &[Refused]| !seen.is_empty());
        sim.mutant("grant-before-sync", "a lock is granted before its file's name is durable");
    })
}

/// The operation of a client: it takes a lock, and holds it for a while.
#[derive(Debug, Serialize, Deserialize)]
struct Hold {
    lock: String,
    for_ms: u64,
}

/// A client has got a lock, or gives it up.
#[derive(Clone, Debug)]
struct Change {
    lock: String,
    is_taken: bool,
}

/// A server has refused a lock.
#[derive(Clone, Debug)]
struct Refused;

impl Hold {
    fn draw(rng: &mut Rng) -> Self {
        Self { lock: rng.pick(&["a", "b"]).to_owned(), for_ms: rng.within(1, 3_000) }
    }
}

async fn hold(Hold { lock, for_ms }: Hold) -> Outcome<()> {
    let Ok(servers) = lookup_host("locks:7000").await else { return Outcome::Failed };
    let (client, mut rng) = (client().number.0, client().rng);
    loop {
        let number = time::now().as_nanos();
        let mut yes = 0;
        for server in &servers {
            let answer = tell(*server, &format!("take {lock} {client} {number}\n")).await;
            yes += usize::from(answer.as_deref() == Some("yes\n"));
        }
        let has_lock = yes > servers.len() / 2;
        if has_lock {
            event::observe(|| Change { lock: lock.clone(), is_taken: true });
            time::sleep(Duration::from_millis(for_ms)).await;
            event::observe(|| Change { lock: lock.clone(), is_taken: false });
        }
        for server in &servers {
            while tell(*server, &format!("end {lock} {client} {number}\n")).await.is_none() {}
        }
        if has_lock {
            return Outcome::Ok(());
        }
        time::sleep(Duration::from_millis(rng.within(1, 1_000))).await;
    }
}

/// What a server remembers. A client gives each of its tries a number, which only rises.
#[derive(Default, Serialize, Deserialize)]
struct Locks {
    /// For each lock that is taken, the client and the number of its try.
    taken: BTreeMap<String, (u32, u64)>,
    /// The last try that each client ended. A message of an older one may still come.
    ended: BTreeMap<u32, u64>,
}

async fn serve(server: Server) -> io::Result<()> {
    let file = server.folder.join("locks");
    let locks = Arc::new(Mutex::new(load(&file).await?));
    let listener = TcpListener::bind(SocketAddr::new(server.ip, 7000)).await?;
    loop {
        let (stream, _) = listener.accept().await?;
        let (locks, file) = (Arc::clone(&locks), file.clone());
        task::spawn(async move {
            let (mut stream, mut line) = (BufReader::new(stream), String::new());
            stream.read_line(&mut line).await?;
            let mut locks = locks.lock().await;
            let taken = locks.taken.len();
            let answer = locks.change(&line);
            let is_freed = locks.taken.len() < taken;
            save(&file, &locks, is_freed || !mutant("grant-before-sync")).await?;
            stream.write_all(answer.as_bytes()).await
        });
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
            event::observe(|| Refused);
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
