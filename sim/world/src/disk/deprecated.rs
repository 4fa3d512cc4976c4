//! Deprecated names of release 4ed1480. `node/docs/upgrading.md` describes them.
#![doc(hidden)]

use super::{Disk, HandleId};

pub use super::end_faults as heal;

#[doc(hidden)]
impl Disk {
    #[deprecated = "use `finishes_when_dropped`"]
    pub fn finishes_unwatched(&mut self) -> bool {
        self.finishes_when_dropped()
    }

    #[deprecated = "use `end_faults`"]
    pub fn heal(&mut self) {
        self.end_faults();
    }

    #[deprecated = "use `is_in_memory`"]
    pub fn is_warm(&self, handle: HandleId, offset: u64, bytes: usize) -> bool {
        self.is_in_memory(handle, offset, bytes)
    }
}
