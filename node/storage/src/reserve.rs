//! Room on the disk that is kept for the next start: the file `reserve`, which holds zeros.
//!
//! A start writes the next generation, a new manifest, and the log's last batch once more. On a
//! full disk it could not, and the node would not even answer reads. So the file is removed when
//! the engine opens, and the start has its room.
//! [`Engine::hold_reserve`](super::Engine::hold_reserve) makes the file again once the node has
//! written all that it needs:
//!
//! ```text
//! open ──► removed ──► identity, manifest, log, epochs ──► hold_reserve ──► held: writes, tables
//!                                                             │ disk full
//!                                                             ▼
//!                         reads alone; tried again every 2 s, until there is room
//! ```
//!
//! Invariant: until the reserve is held no table is written, so this node does not take the room
//! that a start needs. A start replaces files and adds none that lasts, so any number of starts
//! fit.
//!
//! A node whose disk is full must still follow changes of the ring, or it could never leave. So the
//! reserve is [lent](lend) for that: the node then is as after a start on a full disk.
//!
//! What this module cannot do: keep other programs from the disk. What they take between two starts
//! is gone.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Mutex;

use super::identity::IdentityFile;
use super::shared::Shared;
use starling_domain::event;
use starling_runtime::fs::{self, File, OpenMode};
use starling_runtime::task;

pub(super) const FILE: &str = "reserve";

/// The pauses between tries while the disk is full.
const RETRY_MIN: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);

/// How long the reserve is lent at least: a stalled log tries again within this time.
const LENT_FOR: Duration = Duration::from_secs(3);

/// Gives the room back to the disk, for a start. If that fails, the start may still find room.
pub(super) async fn release(folder: &Path) {
    let path = folder.join(FILE);
    let released = match fs::remove_file(&path).await {
        // Some filesystems reuse the room only once the removal is durable.
        Ok(()) => fs::sync_dir(folder).await,
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    };
    if let Err(error) = released {
        tracing::warn!(
            path = %path.display(),
            %error,
            "cannot use the room that was kept for this start"
        );
    }
}

/// Makes the reserve, and goes on trying in the background if that fails.
pub(super) async fn hold(shared: &Arc<Shared>, folder: &Arc<Mutex<Option<IdentityFile>>>) {
    if try_to_hold(shared, folder).await {
        return;
    }
    hold_later(shared, folder, RETRY_MIN);
}

/// Gives the room back to the disk, and refuses writes until the reserve is held again. False: it
/// was not held.
pub(super) async fn lend(shared: &Arc<Shared>, folder: &Arc<Mutex<Option<IdentityFile>>>) -> bool {
    let open = folder.lock().await;
    let bytes = shared.options.reserve_bytes;
    let Some(file) = open.as_ref().filter(|_| bytes > 0 && shared.commits.holds_reserve()) else {
        return false;
    };
    shared.commits.reserve_missing(&format!(
        "the disk must have {} KiB free before this node takes writes",
        bytes >> 10
    ));
    hold_later(shared, folder, LENT_FOR);
    event::ReserveLent { bytes }.note();
    tracing::warn!("the disk is full: using the reserve to follow a change of the ring");
    release(file.folder()).await;
    true
}

/// Tries to make the reserve after `pause`, and then until that works.
fn hold_later(
    shared: &Arc<Shared>,
    folder: &Arc<Mutex<Option<IdentityFile>>>,
    mut pause: Duration,
) {
    let shared = shared.clone();
    let folder = folder.clone();
    drop(task::spawn(async move {
        while !shared.commits.is_closing() {
            shared.commits.pause(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
            if try_to_hold(&shared, &folder).await {
                return;
            }
        }
    }));
}

/// Makes the reserve. True if it is there now, or the engine has ended.
async fn try_to_hold(shared: &Shared, folder: &Mutex<Option<IdentityFile>>) -> bool {
    // Held meanwhile: once it is gone, another process may have the folder.
    let open = folder.lock().await;
    let Some(file) = open.as_ref() else { return true };
    let path = file.folder().join(FILE);
    let bytes = shared.options.reserve_bytes;
    let Err(error) = make(&path, bytes).await else {
        if shared.reserve_held() {
            event::ReserveRestored { bytes }.note();
            let path = path.display();
            tracing::info!(%path, "there is room on the disk again: taking writes");
        }
        return true;
    };
    let reason = format!(
        "{}: {error}; the disk must have {} KiB free before this node takes writes",
        path.display(),
        bytes >> 10
    );
    if shared.commits.reserve_missing(&reason) {
        event::ReserveMissing { bytes }.note();
        tracing::warn!(reason, "the disk is full: this node answers reads and takes no writes");
    }
    false
}

async fn make(path: &Path, bytes: u64) -> io::Result<()> {
    let file = File::open(path, OpenMode::CreateNew).await?;
    let zeros = Bytes::from(vec![0; usize::try_from(bytes).unwrap_or(usize::MAX)]);
    // Synced only if all of it fits: a try on a full disk costs little.
    let written = match file.write_all_at(0, zeros).await {
        Ok(()) => file.sync_data().await,
        Err(full) => Err(full),
    };
    drop(file);
    if written.is_err()
        && let Err(error) = fs::remove_file(path).await
    {
        tracing::debug!(path = %path.display(), %error, "half a reserve stays");
    }
    written
}
