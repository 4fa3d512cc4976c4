//! The files with the [ids](StoredIds) of the cluster that the directory belongs to.
//!
//! ```text
//! cluster           the current id (8)
//! cluster-history   the digest of the seeds, or 0 (8) ─ each id, oldest first (8)
//! ```
//!
//! Snapshots have both. They are two so that a release which knows only the first can be started
//! again.

use std::io;

use super::small::Kind;
use super::{Engine, OpenError};
use starling_domain::membership::{ClusterId, StoredIds};

pub(super) const FILE: &str = "cluster";
pub(super) const HISTORY_FILE: &str = "cluster-history";
const TEMP: &str = "cluster.tmp";
const KIND: Kind = Kind {
    magic: b"\xffSTARCLU",
    version: 1,
    bytes_max: 64,
    foreign: "it is not the id of a cluster",
};
const HISTORY: Kind = Kind {
    magic: b"\xffSTARCLH",
    version: 1,
    bytes_max: 1024,
    foreign: "it is not the history of a cluster's ids",
};

impl Engine {
    /// Reads the files. One that is damaged counts as missing.
    pub async fn load_cluster_ids(&self) -> Result<StoredIds, OpenError> {
        let mut ids = StoredIds::default();
        let mut history = self.read_numbers(&HISTORY, HISTORY_FILE).await?.into_iter();
        ids.seeds = history.next().filter(|digest| *digest != 0);
        ids.former = history.map(ClusterId).collect();
        ids.current = self.read_numbers(&KIND, FILE).await?.pop().map(ClusterId);
        ids.former.retain(|id| Some(*id) != ids.current);
        Ok(ids)
    }

    /// Writes the files, durably. The history is first, so that a crash loses no id.
    pub async fn save_cluster_ids(&self, ids: &StoredIds) -> io::Result<()> {
        let Some(current) = ids.current else { return Ok(()) };
        let mut history = ids.seeds.unwrap_or(0).to_be_bytes().to_vec();
        for id in ids.former.iter().chain([&current]) {
            history.extend(id.0.to_be_bytes());
        }
        let engine = self.clone();
        self.in_folder(async move {
            HISTORY.replace(&engine.folder, (TEMP, HISTORY_FILE), &history).await?;
            KIND.replace(&engine.folder, (TEMP, FILE), &current.0.to_be_bytes()).await
        })
        .await
    }

    async fn read_numbers(&self, kind: &Kind, name: &str) -> Result<Vec<u64>, OpenError> {
        match kind.read(&self.folder.join(name)).await {
            Err(error @ OpenError::Damaged { .. }) => {
                tracing::warn!(%error, "this node starts without that file");
                Ok(Vec::new())
            }
            read => {
                let (_, fields) = read?.unwrap_or_default();
                Ok(fields.as_chunks().0.iter().copied().map(u64::from_be_bytes).collect())
            }
        }
    }
}
