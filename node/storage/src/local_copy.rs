//! This node's copy of one key, and whether it counts.

use std::sync::Arc;

use starling_domain::object::Object;

/// This node's copy of one key. `None`: it holds no object under the key.
///
/// The two cases are an enum, so that each caller decides what an unverified copy means to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalCopy {
    /// Every write that was acked here is in it.
    Verified(Option<Arc<Object>>),
    /// Damage may have taken acked writes. The copy does not count in reads, and a write on top of
    /// it needs an actor that is younger than the damage.
    Unverified(Option<Arc<Object>>),
}

impl LocalCopy {
    /// The copy whose newest version is `object`. An empty one marks a removed key.
    pub(super) fn new(object: Option<Arc<Object>>, unverified: bool) -> Self {
        let object = object.filter(|object| !object.is_empty());
        if unverified { Self::Unverified(object) } else { Self::Verified(object) }
    }

    /// True if the copy counts.
    pub fn is_verified(&self) -> bool {
        matches!(self, Self::Verified(_))
    }

    /// The object, for callers that need it whether it counts or not.
    pub fn into_unchecked(self) -> Option<Arc<Object>> {
        match self {
            Self::Verified(object) | Self::Unverified(object) => object,
        }
    }
}
