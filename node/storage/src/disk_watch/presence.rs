//! Notices that the directory was removed, moved or emptied under the running node.
//!
//! Writes to an open file succeed although it has no name, and a restart finds none of them. They
//! are still acked for up to one [`LOOK_EVERY`]: a check at each sync would slow all writes down.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::LOOK_EVERY;
use crate::identity;
use crate::log::segment_path;
use crate::shared::Shared;
use starling_runtime::{fs, time};

pub(super) async fn watch(shared: Arc<Shared>, folder: Arc<Path>) {
    while !shared.commits.is_closing() {
        let reason: Option<Arc<str>> = find_missing(&shared, &folder).await.map(|path| {
            format!(
                "{} was removed or moved while the node ran; move it back, or restart the node \
                 with an empty data directory",
                path.display()
            )
            .into()
        });
        let replace = |missing: &mut _| std::mem::replace(missing, reason.clone());
        match (shared.commits.with(|pending| replace(&mut pending.missing_file)), &reason) {
            (None, Some(reason)) => {
                tracing::error!(%reason, "this node takes no writes, since a restart would lose them");
                shared.commits.room.notify_waiters();
            }
            (Some(_), None) => tracing::info!("the files are back: taking writes"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        time::sleep(LOOK_EVERY).await;
    }
}

/// A file that a restart needs to find new writes, and that is gone.
async fn find_missing(shared: &Shared, folder: &Path) -> Option<PathBuf> {
    let needed = || {
        let segments = shared.commits.with(|pending| pending.outer_segments());
        let mut paths = vec![folder.join(identity::FILE)];
        paths.extend(segments.into_iter().map(|number| segment_path(folder, number)));
        paths
    };
    for path in needed() {
        // The engine itself may have removed a segment meanwhile.
        if matches!(fs::try_exists(&path).await, Ok(false)) && needed().contains(&path) {
            return Some(path);
        }
    }
    None
}
