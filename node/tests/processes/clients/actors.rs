//! Users of each client and of the command line, which append what they see to a log.
//!
//! | role | does | logs |
//! |---|---|---|
//! | `contend` | takes a lock eight times | `ready`, `enter TOKEN`, `leave TOKEN` |
//! | `hold` | holds a lock until it is lost or told to stop | those, then `lost` or `released` |
//! | `attempt` | waits a second for a lock | `acquired` or `unavailable` |
//! | `follow` | follows the key `k` of a bucket | `sees VALUE`, `outage` |
//! | `write` | makes the call that each key names | the key, then `done`, `unknown` or `refused` |

use std::io::Write as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use starling::runtime::{task, time};
use starling_client::merges::Counter;
use starling_client::{Error, LockOptions, Operation, Options, Quorum, Store};

use super::{PLAYERS, clients};
use crate::{Processes, until};

const BUCKETS: &str = "ring: {partitions: 16}\n\
                       buckets: {cas: {conflicts: linearizable}, lww: {conflicts: lww}}\n";

/// The roles of `starling lock`. `$0` is the program, and the other arguments are an actor's.
const SHELL: &str = r#"
export LOG=$4
enter='echo "command enter $FENCING_TOKEN" >> "$LOG"'
leave='echo "command leave $FENCING_TOKEN" >> "$LOG"'
[ "$1" = hold ] && exec "$0" lock cas "$3" --node "$2" --ttl "$5" -- sh -c "
    leave() { $leave; exit; }; trap leave TERM; $enter
    until [ -e \"\$LOG.stop\" ]; do sleep 0.05; done; leave"
if [ "$1" = attempt ]; then
    "$0" lock cas "$3" --node "$2" --ttl "$5" --wait 1s -- true 2>/dev/null
    case $? in 0) echo command acquired;; 3) echo command unavailable;; esac >> "$LOG"
    exit
fi
echo "command ready" >> "$LOG"
for round in 1 2 3 4 5 6 7 8; do
    "$0" lock cas "$3" --node "$2" --ttl "$5" -- sh -c "$enter; sleep 0.02; $leave" || exit
done
"#;

/// A file that several processes append lines to. Each line begins with the name of its actor.
#[derive(Clone)]
pub(super) struct Log(PathBuf);

/// An actor that runs. That for Rust is a thread with a runtime of its own.
pub(super) struct Actor {
    pub(super) name: &'static str,
    pub(super) child: Option<Child>,
    is_paused: Arc<AtomicBool>,
}

/// Starts `count` nodes with the buckets `cas` and `lww`, and waits until they vote.
pub(super) async fn cluster(count: usize) -> Processes {
    let settings = format!("{BUCKETS}replication: {{n: {count}}}\n");
    let processes = Processes::start_each(&vec![&*settings; count]).await;
    for node in &processes.http {
        crate::linearizable::all_vote(*node).await;
    }
    processes
}

pub(super) fn urls(processes: &Processes) -> String {
    processes.http.iter().map(|node| format!("http://{node}")).collect::<Vec<_>>().join(",")
}

pub(super) fn store(urls: &str, timeout_s: u64) -> Store {
    let options = Options { timeout: Duration::from_secs(timeout_s), ..Options::default() };
    Store::new(&urls.split(',').collect::<Vec<_>>(), options).unwrap()
}

/// The clients that can run on this machine.
pub(super) fn languages() -> Vec<&'static str> {
    let players = PLAYERS.iter().filter(|player| player.can_play());
    players.map(|player| player.name).chain(["rust"]).collect()
}

/// A shell for `starling lock`, in a process group of its own.
pub(super) fn shell_for_lock() -> Command {
    let mut shell = Command::new("sh");
    shell.process_group(0);
    shell
}

pub(super) fn send_signal(signal: &str, pid: impl std::fmt::Display) {
    let line = format!("kill -{signal} {pid}");
    assert!(Command::new("sh").arg("-c").arg(line).status().unwrap().success());
}

impl Log {
    pub(super) fn new(processes: &Processes, name: &str) -> Self {
        Self(processes.folder.path().join(name))
    }

    pub(super) fn say(&self, line: &str) {
        let file = std::fs::File::options().create(true).append(true).open(&self.0);
        // An actor may outlive its test's folder.
        file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
            .unwrap_or_default();
    }

    pub(super) fn text(&self) -> String {
        std::fs::read_to_string(&self.0).unwrap_or_default()
    }

    /// Waits until the log has `part` so often.
    pub(super) async fn has(&self, count: usize, part: &str) {
        until(&format!("the log has {count} times {part:?}"), async || {
            let text = self.text();
            if text.matches(part).count() >= count { Ok(()) } else { Err(text) }
        })
        .await;
    }

    /// Tells the holders that write this log to release their locks.
    pub(super) fn stop(&self) {
        std::fs::write(self.0.with_extension("stop"), "").unwrap();
    }
}

impl Actor {
    pub(super) fn start(
        name: &'static str,
        [role, urls, key]: [&str; 3],
        log: &Log,
        ttl: u64,
    ) -> Self {
        let is_paused = Arc::new(AtomicBool::new(false));
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/processes/clients");
        let mut command;
        match name {
            "python" => {
                command = Command::new("python3");
                command.arg("-B").arg(folder.join("actor.py"));
                command.env("PYTHONPATH", clients().join("python"));
            }
            "typescript" => {
                command = Command::new("node");
                command.arg(folder.join("actor.mjs"));
            }
            "command" => {
                command = shell_for_lock();
                command.args(["-c", SHELL, env!("CARGO_BIN_EXE_starling")]);
            }
            _ => {
                let store = store(urls, if role == "follow" { 1 } else { 60 });
                let (role, key, log) = (role.to_owned(), key.to_owned(), log.clone());
                let options = LockOptions::default().ttl(Duration::from_secs(ttl));
                let actor = InRust { store, key, log, options, is_paused: is_paused.clone() };
                std::thread::spawn(move || task::block_on(1, actor.play(&role)).unwrap());
                return Self { name, child: None, is_paused };
            }
        }
        command.args([role, urls, key]).arg(&log.0).arg(ttl.to_string());
        Self { name, child: Some(command.spawn().unwrap()), is_paused }
    }

    pub(super) fn pause(&self, is_paused: bool) {
        self.is_paused.store(is_paused, Ordering::Relaxed);
        if let Some(child) = &self.child {
            send_signal(if is_paused { "STOP" } else { "CONT" }, child.id());
        }
    }

    /// Waits until a holder has ended. True if it says that it has lost its lock.
    pub(super) async fn has_lost(&mut self, log: &Log) -> bool {
        until(&format!("{} has ended", self.name), async || {
            let (text, name) = (log.text(), self.name);
            let said = |word| text.contains(&format!("{name} {word}"));
            let ended = self.child.as_mut().and_then(|child| child.try_wait().unwrap());
            match ended.filter(|_| name == "command").map(|status| status.code().unwrap()) {
                Some(code @ (0 | 75)) => Ok(code == 75),
                _ if said("lost") || said("released") => Ok(said("lost")),
                _ => Err(format!("{ended:?}: {text}")),
            }
        })
        .await
    }
}

impl Drop for Actor {
    fn drop(&mut self) {
        if let Some(child) = &mut self.child {
            child.kill().unwrap_or_default();
            child.wait().unwrap();
        }
    }
}

struct InRust {
    store: Store,
    key: String,
    log: Log,
    options: LockOptions,
    is_paused: Arc<AtomicBool>,
}

impl InRust {
    async fn play(&self, role: &str) {
        match role {
            "contend" => self.contend().await,
            "hold" => self.hold().await,
            "attempt" => self.attempt().await,
            "follow" => self.follow().await,
            _ => self.write().await,
        }
    }

    async fn enter(&self) -> starling_client::Lock {
        let lock = self.store.bucket("cas").lock(&self.key, self.options.clone()).await;
        let lock = lock.unwrap().unwrap();
        self.log.say(&format!("rust enter {}", lock.token()));
        lock
    }

    async fn attempt(&self) {
        let options = self.options.clone().wait(Duration::from_secs(1));
        self.log.say(match self.store.bucket("cas").lock(&self.key, options).await {
            Ok(Some(_)) => "rust acquired",
            Err(Error::Unavailable { .. }) => "rust unavailable",
            Ok(None) | Err(_) => "rust refused",
        });
    }

    async fn contend(&self) {
        self.log.say("rust ready");
        for _ in 0..8 {
            let lock = self.enter().await;
            time::sleep(Duration::from_millis(20)).await;
            self.log.say(&format!("rust leave {}", lock.token()));
            lock.release().await;
            time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn hold(&self) {
        let (lock, tick) = (self.enter().await, Duration::from_millis(10));
        while time::timeout(tick, lock.lost()).await.is_err()
            && !self.log.0.with_extension("stop").exists()
        {
            while self.is_paused.load(Ordering::Relaxed) {
                // This blocks the runtime, and so the renewals.
                std::thread::sleep(tick);
            }
        }
        self.log.say(&format!("rust leave {}", lock.token()));
        self.log.say(if lock.release().await { "rust released" } else { "rust lost" });
    }

    /// Ends after the value 3, since a thread cannot be killed.
    async fn follow(&self) {
        let log = self.log.clone();
        let states = self.store.bucket(&self.key).follow("k");
        let mut states = states.on_error(move |_| log.say("rust outage"));
        while !self.log.text().contains("rust sees 3") {
            let state = states.next().await.unwrap();
            let value = state.values.first().map_or("nothing", |value| value.get());
            self.log.say(&format!("rust sees {value}"));
        }
    }

    async fn write(&self) {
        for key in self.key.split(',') {
            let outcome = match self.one_write(key).await {
                Ok(()) => "done".to_owned(),
                Err(Error::Refused { .. }) => "refused".to_owned(),
                Err(Error::Unavailable { outcome_unknown: true, .. }) => "unknown".to_owned(),
                Err(error) => error.to_string(),
            };
            self.log.say(&format!("rust {key} {outcome}"));
        }
    }

    async fn one_write(&self, key: &str) -> Result<(), Error> {
        let [_, _, bucket, call] = key.split('-').collect::<Vec<_>>()[..] else { panic!("{key}") };
        let (keys, ttl) = (self.store.bucket(bucket), Duration::from_secs(600));
        let entry = keys.get_raw(key).await?;
        let (context, etag) = (&entry.context, entry.etag.as_deref().unwrap_or("1"));
        let batch = async |one| self.store.batch(&[one], Quorum::default()).await.remove(0);
        match call {
            "create" => keys.create(key, &1).await.map(drop),
            "put" => keys.put(key, &1, "").await.map(drop),
            "put_context" => keys.put(key, &1, context).await.map(drop),
            "delete" => keys.delete(key, "").await,
            "delete_context" => keys.delete(key, context).await,
            "prolong" => keys.prolong(key, ttl, "").await.map(drop),
            "prolong_all" => keys.prolong(key, ttl, "*").await.map(drop),
            "prolong_context" => keys.prolong(key, ttl, context).await.map(drop),
            "merge" | "merge_new" => keys.update(key, |count| count + 1, &Counter).await.map(drop),
            "update" => keys.update_exactly(key, |_| Some(serde_json::json!(1))).await.map(drop),
            "set_if" => keys.compare_and_set(key, etag, &1).await.map(drop),
            "prolong_if" => keys.compare_and_prolong(key, etag, ttl).await.map(drop),
            "delete_if" => keys.compare_and_delete(key, etag).await.map(drop),
            "batch_put" => batch(Operation::put(bucket, key, &1, "")?).await.map(drop),
            "batch_delete" => batch(Operation::delete(bucket, key, "")).await.map(drop),
            _ => panic!("there is no call {call}"),
        }
    }
}
