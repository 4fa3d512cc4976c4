//! The file `cluster`: the [id](ClusterId) of the cluster that the directory belongs to.
//!
//! Snapshots have it too. Earlier releases ignore it.

use std::io;

use super::small::Kind;
use super::{Engine, OpenError};
use starling_domain::membership::ClusterId;

pub(super) const FILE: &str = "cluster";
const TEMP: &str = "cluster.tmp";
const KIND: Kind = Kind {
    magic: b"\xffSTARCLU",
    version: 1,
    bytes_max: 64,
    foreign: "it is not the id of a cluster",
};

impl Engine {
    /// Reads the file. `None`: there is none, or it is damaged.
    #[doc(hidden)]
    pub async fn load_cluster_id(&self) -> Result<Option<ClusterId>, OpenError> {
        match KIND.read(&self.folder.join(FILE)).await {
            Err(error @ OpenError::Damaged { .. }) => {
                tracing::warn!(%error, "this node gets the cluster id from the others");
                Ok(None)
            }
            read => {
                let bytes = read?.and_then(|(_, fields)| fields.try_into().ok());
                Ok(bytes.map(|bytes| ClusterId(u64::from_be_bytes(bytes))))
            }
        }
    }

    /// Writes the file, durably.
    #[doc(hidden)]
    pub async fn save_cluster_id(&self, id: ClusterId) -> io::Result<()> {
        let (engine, fields) = (self.clone(), id.0.to_be_bytes());
        self.in_folder(async move { KIND.replace(&engine.folder, (TEMP, FILE), &fields).await })
            .await
    }
}
