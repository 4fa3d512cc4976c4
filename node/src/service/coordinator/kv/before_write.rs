//! The read on which a write depends: for a write that replaces all values, and for a renewal.

use std::sync::Arc;

use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::quorum::Level;
use crate::domain::refusal::Refusal;
use crate::rpc::message::RequestHead;
use crate::runtime::{mutant, time};
use crate::service::coordinator::{After, Coordinator, Wanted};

/// What a write needs to know of its key.
pub(crate) enum Basis<'a> {
    /// All values, also those that only fallbacks have.
    AllValues,
    /// What a GET would return.
    Present,
    /// A state that covers the context of a client.
    After(&'a After),
}

impl Coordinator {
    /// Reads `key` from a quorum, or from more replicas if `usual` asks for more. `usual` is what
    /// a GET without parameters needs.
    ///
    /// # Errors
    /// The read has failed, or has left no time for the write.
    pub(crate) async fn read_before_write(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        basis: Basis<'_>,
        usual: Wanted,
    ) -> Result<Option<Arc<Object>>, Refusal> {
        let mut wanted = usual;
        if self.replies_for(usual.level) < self.replies_for(Level::Quorum) {
            wanted.level = Level::Quorum;
        }
        if mutant("replace-all-reads-one-copy") {
            wanted.level = Level::One;
        }
        let object = match basis {
            Basis::AllValues => self.read_to_replace(head, key, wanted).await?,
            Basis::Present => self.read(head, key, wanted).await?,
            Basis::After(after) => Box::pin(self.read_after(head, key, wanted, after)).await?,
        };
        if time::now() >= head.deadline {
            let required = self.replies_for(wanted.level);
            return Err(Refusal::DeadlineExceeded { required, received: required, hinted: 0 });
        }
        Ok(object)
    }

    fn replies_for(&self, level: Level) -> u8 {
        let replicas = self.cluster.view().copies();
        level.of(replicas).unwrap_or(replicas)
    }
}
