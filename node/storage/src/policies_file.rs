//! The file `policies`: the node's [base](starling_domain::catalog) of bucket policies.
//!
//! With it, a changed config cannot change the policy of a bucket that has keys. It is written
//! once, and no longer counts when the ring has a catalog. Snapshots leave it out.

use std::io;

use super::small::Kind;
use super::{Engine, OpenError};
use starling_domain::catalog::Catalog;
use starling_domain::codec::Decoder;

const FILE: &str = "policies";
const TEMP: &str = "policies.tmp";
const KIND: Kind = Kind {
    magic: b"\xffSTARPOL",
    version: 1,
    bytes_max: 1 << 20,
    foreign: "it is not a file about bucket policies",
};

impl Engine {
    /// Reads the file. `None`: there is none, or it is damaged.
    pub async fn load_base_policies(&self) -> Result<Option<Catalog>, OpenError> {
        match KIND.read(&self.folder.join(FILE)).await {
            Err(error @ OpenError::Damaged { .. }) => {
                tracing::warn!(%error, "this node takes its bucket policies from its config");
                Ok(None)
            }
            read => Ok(read?.and_then(|(_, all)| Catalog::decode(&mut Decoder::new(&all)).ok())),
        }
    }

    /// Writes the file, durably.
    pub async fn save_base_policies(&self, base: &Catalog) -> io::Result<()> {
        let (engine, mut fields) = (self.clone(), Vec::new());
        base.encode(&mut fields);
        self.in_folder(async move { KIND.replace(&engine.folder, (TEMP, FILE), &fields).await })
            .await
    }
}
