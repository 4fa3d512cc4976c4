//! The empty file `lost-entries`: a damaged table has lost entries, and no operator has accepted
//! that. It is there before the manifest forgets the table, and a snapshot gets it too.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use starling_runtime::fs::{self, File, OpenMode};

pub(super) const FILE: &str = "lost-entries";

/// Whether one folder has such a loss.
#[derive(Debug, Default)]
pub(super) struct LossMark {
    folder: PathBuf,
    /// True from the moment at which damage is met, which is before the file is written.
    is_set: AtomicBool,
}

impl LossMark {
    pub(super) fn new(folder: &Path, has_file: bool) -> Self {
        Self { folder: folder.to_owned(), is_set: AtomicBool::new(has_file) }
    }

    pub(super) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    /// Sets it in memory. That is enough while the damaged table is in use: a later process meets
    /// the damage again.
    pub(super) fn set(&self) {
        self.is_set.store(true, Ordering::Release);
    }

    /// Writes the file into `folder`, durably, if the mark is set.
    pub(super) async fn save_in(&self, folder: &Path) -> io::Result<()> {
        if !self.is_set() {
            return Ok(());
        }
        match File::open(&folder.join(FILE), OpenMode::CreateNew).await {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            Ok(_) | Err(_) => fs::sync_dir(folder).await,
        }
    }

    /// Removes the mark, durably.
    pub(super) async fn clear(&self) -> io::Result<()> {
        if !self.is_set() {
            return Ok(());
        }
        match fs::remove_file(&self.folder.join(FILE)).await {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => fs::sync_dir(&self.folder).await?,
        }
        self.is_set.store(false, Ordering::Release);
        Ok(())
    }
}
