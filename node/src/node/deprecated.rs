//! Deprecated names of release 4ed1480. `node/docs/upgrading.md` describes them.
#![doc(hidden)]

use std::sync::Arc;

use crate::domain::ring::Ring;

#[doc(hidden)]
impl super::Node {
    #[deprecated = "use `view().ring()`"]
    pub fn ring(&self) -> Arc<Ring> {
        Arc::new(self.view().ring().clone())
    }
}
