//! Notices that the directory or its files were removed, moved or replaced under the running node.
//!
//! Writes to an open file succeed although it has no name, and a restart finds none of them. They
//! are still acked for up to one [`LOOK_EVERY`]: a check at each sync would slow all writes down.
//!
//! A copy has the name of its original, so the files that the engine has open are compared by id.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::LOOK_EVERY;
use crate::log::segment_path;
use crate::manifest::manifest_path;
use crate::shared::Shared;
use crate::{Engine, identity};
use starling_runtime::fs::{self, FileId};

/// Watches the files that a restart needs to find new writes.
pub(super) struct Watch {
    shared: Arc<Shared>,
    folder: Arc<Path>,
    manifest_number: Arc<AtomicU64>,
    /// The files that must stay the same, as the first look at each has found them.
    originals: BTreeMap<PathBuf, FileId>,
}

/// What has to be at a path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Need {
    /// A copy would do: the engine appends nothing to it.
    AnyFile,
    SameFile,
}

/// What is at a path.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    InPlace,
    Missing,
    Replaced,
}

impl Watch {
    pub(super) fn new(engine: &Engine) -> Self {
        Self {
            shared: engine.shared.clone(),
            folder: engine.folder.clone(),
            manifest_number: engine.manifest_number.clone(),
            originals: BTreeMap::new(),
        }
    }

    /// Watches until the engine closes.
    pub(super) async fn run(mut self) {
        while !self.shared.commits.is_closing() {
            let needed = self.needed();
            self.originals.retain(|path, _| needed.contains_key(path));
            for (path, need) in needed {
                let found = self.look(&path, need).await;
                // The engine itself may have closed or removed the file meanwhile.
                if found.is_ok_and(|found| found != Presence::InPlace)
                    && self.needed().get(&path) == Some(&need)
                {
                    self.refuse_writes_until_back(&path, need).await;
                }
            }
            if !self.shared.commits.is_closing() {
                self.set_reason(None);
            }
            self.shared.commits.pause(LOOK_EVERY).await;
        }
    }

    fn needed(&self) -> BTreeMap<PathBuf, Need> {
        let folder = &self.folder;
        let mut needed = BTreeMap::from([
            (folder.to_path_buf(), Need::SameFile),
            (folder.join(identity::FILE), Need::AnyFile),
        ]);
        if let number @ 1.. = self.manifest_number.load(Ordering::Acquire) {
            needed.insert(manifest_path(folder, number), Need::SameFile);
        }
        if let Some((oldest, newest)) = self.shared.commits.with(|log| log.outer_segments()) {
            needed.insert(segment_path(folder, oldest), Need::AnyFile);
            needed.insert(segment_path(folder, newest), Need::SameFile);
        }
        needed
    }

    /// An error says nothing about the file.
    async fn look(&mut self, path: &Path, need: Need) -> io::Result<Presence> {
        let id = match fs::file_id(path).await {
            Ok(id) => id,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Presence::Missing),
            Err(error) => return Err(error),
        };
        let is_in_place = match need {
            Need::AnyFile => true,
            Need::SameFile => *self.originals.entry(path.to_path_buf()).or_insert(id) == id,
        };
        Ok(if is_in_place { Presence::InPlace } else { Presence::Replaced })
    }

    /// It does not help if the engine goes on in a new file: that one continues the lost one.
    async fn refuse_writes_until_back(&mut self, path: &Path, need: Need) {
        let name = path.display();
        while !self.shared.commits.is_closing() {
            match self.look(path, need).await {
                Ok(Presence::InPlace) => return,
                Ok(Presence::Missing) => self.set_reason(Some(format!(
                    "{name} was removed or moved while the node ran; move it back, or restart the \
                     node with an empty data directory"
                ))),
                Ok(Presence::Replaced) => self.set_reason(Some(format!(
                    "{name} was replaced while the node ran; move the original back, or restart \
                     the node"
                ))),
                Err(_) => {}
            }
            self.shared.commits.pause(LOOK_EVERY).await;
        }
    }

    /// Says why writes are refused. `None`: they are not.
    fn set_reason(&self, reason: Option<String>) {
        let (commits, reason) = (&self.shared.commits, reason.map(Arc::<str>::from));
        let before =
            commits.with(|pending| std::mem::replace(&mut pending.missing_file, reason.clone()));
        if before == reason {
            return;
        }
        if let Some(reason) = reason {
            tracing::error!(%reason, "this node takes no writes, since a restart would lose them");
            commits.room.notify_waiters();
        } else {
            tracing::info!("the files are back: taking writes");
        }
    }
}
