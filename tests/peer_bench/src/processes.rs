//! Three processes on loopback, with their data in a temporary folder.

use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::Result;
use crate::usage::Usage;

/// Dropping it kills the processes and removes their data.
pub struct Processes {
    /// Where clients connect.
    pub addresses: Vec<SocketAddr>,
    /// Where the processes talk to each other.
    pub internal: Vec<SocketAddr>,
    children: Vec<Child>,
    folder: tempfile::TempDir,
}

impl Processes {
    /// Chooses the addresses.
    pub fn new() -> Result<Self> {
        let listeners = (0..6).map(|_| TcpListener::bind("127.0.0.1:0"));
        let listeners = listeners.collect::<std::io::Result<Vec<_>>>()?;
        let addresses = listeners.iter().map(TcpListener::local_addr);
        let mut addresses = addresses.collect::<std::io::Result<Vec<_>>>()?;
        let internal = addresses.split_off(3);
        Ok(Self { addresses, internal, children: Vec::new(), folder: tempfile::tempdir()? })
    }

    /// The folder in which the processes run.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// The ids of the processes.
    pub fn ids(&self) -> Vec<u32> {
        self.children.iter().map(Child::id).collect()
    }

    /// Waits until the processes have no background work left, or for five minutes.
    pub async fn settle(&self) {
        const IDLE_US: f64 = 100_000.0;
        for _ in 0..150 {
            let before = Usage::of(&self.ids()).cpu_us;
            tokio::time::sleep(Duration::from_secs(2)).await;
            if Usage::of(&self.ids()).cpu_us - before < IDLE_US {
                return;
            }
        }
    }

    /// Starts `program` with the words of `line`.
    pub fn spawn(&mut self, program: &Path, line: &str) -> Result<()> {
        let mut command = Command::new(program);
        command.args(line.split_whitespace()).current_dir(self.folder());
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        self.children.push(child.map_err(|e| format!("cannot start {}: {e}", program.display()))?);
        Ok(())
    }

    /// Sends a signal, such as `STOP`, to the process at the place `at`.
    pub fn signal(&self, at: usize, signal: &str) -> Result<()> {
        let line = format!("kill -{signal} {}", self.children[at].id());
        let is_sent = Command::new("sh").args(["-c", &line]).status()?.success();
        if is_sent { Ok(()) } else { Err(format!("{line} failed").into()) }
    }

    /// Sends a signal to all processes.
    pub fn signal_all(&self, signal: &str) -> Result<()> {
        (0..self.children.len()).try_for_each(|at| self.signal(at, signal))
    }

    /// Waits until `probe` succeeds for the process at each place.
    pub async fn ready(
        self,
        probe: impl AsyncFn(&[SocketAddr], usize) -> Result<()>,
    ) -> Result<Self> {
        let give_up_at = Instant::now() + Duration::from_secs(60);
        for at in 0..self.addresses.len() {
            while let Err(error) = probe(&self.addresses, at).await {
                if Instant::now() >= give_up_at {
                    return Err(format!("{} is not ready: {error}", self.addresses[at]).into());
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
        Ok(self)
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        // The last first: a tracer would keep its process from ending.
        for child in self.children.iter_mut().rev() {
            // Both fail if it has ended already.
            let _ended = child.kill();
            let _ended = child.wait();
        }
    }
}

/// Finds a program.
pub fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(name)).find(|file| file.is_file())
}
