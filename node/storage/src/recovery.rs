//! The file `recovery`: the [state](DirectoryState) of a directory that is not current, and the
//! steps of a recovery that concern the engine alone.
//!
//! It is a small file, and a current directory has none. Evidence counts in memory at once.
//!
//! Invariant: the state is durable before anything hides its evidence, such as a new id, the
//! removal of a snapshot's marker, or a ring file without the replicas that have moved.

use std::io;
use std::path::Path;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::Notify;

use super::small::Kind;
use super::verified::ranges::TokenRange;
use super::verified::written_since::THIS_COPY;
use super::{Engine, OpenError};
use starling_domain::event;
use starling_domain::knob;
use starling_domain::recovery::{DirectoryState, Evidence};
use starling_runtime::sync::lock;
use starling_runtime::{fs, mutant};

const FILE: &str = "recovery";
pub(super) const TEMP: &str = "recovery.tmp";
const KIND: Kind = Kind {
    magic: b"\xffSTARRCV",
    version: 1,
    bytes_max: 64,
    foreign: "it is not a file about a recovery",
};

/// Bytes of hints that are set aside at a time.
const PAGE_BYTES: usize = 1 << 20;

/// The state of an open directory.
#[derive(Debug)]
pub(super) struct Recovery {
    states: Mutex<States>,
    /// The hint clock when the directory was opened. No hint of this process is older.
    opened_ms: u64,
    evidence: Notify,
}

#[derive(Clone, Copy, Debug)]
struct States {
    present: DirectoryState,
    /// What the file says; `None`: unknown.
    saved: Option<DirectoryState>,
}

impl Recovery {
    /// Reads the file of `folder`. A damaged one says that the directory is old.
    pub(super) async fn load(folder: &Path, opened_ms: u64) -> Result<Self, OpenError> {
        let path = folder.join(FILE);
        let invalid = |_| OpenError::damaged(&path, 0, "its fields are not valid");
        let read = KIND.read(&path).await.and_then(|found| {
            found.map(|(_, fields)| DirectoryState::decode(&fields).map_err(invalid)).transpose()
        });
        let saved = match read {
            Ok(_) if mutant("restart-forgets-the-recovery") => Some(DirectoryState::Current),
            Ok(found) => Some(found.unwrap_or_default()),
            Err(error @ OpenError::Damaged { .. }) => {
                tracing::warn!(%error, "the recovery of the data folder begins again");
                None
            }
            Err(error) => return Err(error),
        };
        let worst = || DirectoryState::Current.with(Evidence::Snapshot, opened_ms);
        let states = States { present: saved.unwrap_or_else(worst), saved };
        Ok(Self { states: Mutex::new(states), opened_ms, evidence: Notify::new() })
    }

    fn states(&self) -> MutexGuard<'_, States> {
        lock(&self.states)
    }
}

impl Engine {
    /// What is known about the age of the directory.
    pub fn directory(&self) -> DirectoryState {
        self.recovery.states().present
    }

    /// The last batch that the log had when it was opened. If an earlier process of this directory
    /// has [reached](Self::log_reached) a later one, the directory is old.
    pub fn log_opened_at(&self) -> u64 {
        self.shared.commits.opened_at
    }

    /// The last batch that this process has made durable; 0: none. It rises before any write of
    /// that batch is acked as durable.
    pub fn log_reached(&self) -> Arc<AtomicU64> {
        self.shared.commits.reached.clone()
    }

    /// Takes `evidence`, in memory. [`save_directory`](Self::save_directory) makes it durable.
    pub fn note_evidence(&self, evidence: Evidence) {
        let state = self.change_directory(|state| state.with(evidence, self.recovery.opened_ms));
        if state.findings().is_some() && !mutant("older-folder-is-trusted") {
            event::DirectoryFoundOld.note();
            // A disk that is full or slow must not leave old data in use. The steps wait for it.
            drop(self.shared.verification.unverify(TokenRange::ALL, true));
        }
        self.recovery.evidence.notify_one();
    }

    /// Completes when there was evidence since the last call.
    pub async fn evidence_noted(&self) {
        self.recovery.evidence.notified().await;
    }

    /// Changes the state in memory, and returns it.
    pub fn change_directory(
        &self,
        change: impl FnOnce(DirectoryState) -> DirectoryState,
    ) -> DirectoryState {
        let mut states = self.recovery.states();
        states.present = change(states.present);
        states.present
    }

    /// Makes the state durable, unless it is.
    pub async fn save_directory(&self) -> io::Result<()> {
        let States { present, saved } = *self.recovery.states();
        if saved == Some(present) {
            return Ok(());
        }
        let engine = self.clone();
        self.in_folder(async move {
            let state = engine.directory();
            engine.recovery.states().saved = None;
            save(&engine.folder, state).await?;
            engine.recovery.states().saved = Some(state);
            Ok(())
        })
        .await
    }

    /// Moves the hints that last grew at `through_ms` or before to the quarantine, durably. They
    /// may have been delivered since, and their keys deleted. They may also be the last copies of
    /// acked writes.
    pub async fn retire_hints(&self, through_ms: u64) -> io::Result<()> {
        let owners = self.hint_owners();
        let members = owners.iter().filter(|kept| kept.is_for_member()).map(|kept| &*kept.owner);
        let members: Vec<&str> = members.collect();
        let mut count = 0;
        for owner in members.into_iter().chain([THIS_COPY]) {
            let mut after = None;
            loop {
                let mut page =
                    self.hints_of(owner, after.as_ref(), knob::PAGE_BYTES.or(PAGE_BYTES));
                let Some(last) = page.last() else { break };
                after = Some(last.key.clone());
                page.retain(|hint| hint.since_ms <= through_ms);
                // Writes to this node's own copy are in that copy too.
                if owner != THIS_COPY {
                    let entries = page.iter().map(|hint| (hint.key.clone(), hint.object.clone()));
                    self.quarantine(entries.collect()).await?;
                }
                for hint in page {
                    let removed = self.remove_hint(owner, &hint.key, hint.object.digest());
                    count += u64::from(removed.map_err(io::Error::other)?);
                }
                self.synced().await.map_err(io::Error::other)?;
            }
        }
        event::OldHintsDropped { hints: count }.note();
        Ok(())
    }
}

async fn save(folder: &Path, state: DirectoryState) -> io::Result<()> {
    if state != DirectoryState::Current {
        let mut fields = Vec::new();
        state.encode(&mut fields);
        return KIND.replace(folder, (TEMP, FILE), &fields).await;
    }
    match fs::remove_file(&folder.join(FILE)).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => fs::sync_dir(folder).await,
    }
}
