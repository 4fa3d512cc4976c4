//! Deprecated names of release 4ed1480. `node/docs/upgrading.md` describes them.
#![doc(hidden)]
#![expect(deprecated, reason = "`Engine::known` returns `Known`")]
#![expect(non_upper_case_globals, reason = "these constants were variants")]

use std::ops::RangeInclusive;
use std::sync::Arc;

use super::{Engine, ReadError, Ticket, TokenRange, Urgency, Write, WriteError};
use starling_domain::key::{Key, Token};
use starling_domain::object::Object;

#[deprecated = "use `LocalCopy`"]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Known {
    pub object: Option<Arc<Object>>,
    pub doubtful: bool,
}

#[doc(hidden)]
impl Engine {
    #[deprecated = "use `unverify_all`"]
    pub async fn doubt_all(&self) -> Result<(), ReadError> {
        self.unverify_all().await
    }

    #[deprecated = "use `unverified_ranges`"]
    pub fn doubts(&self) -> Vec<TokenRange> {
        self.unverified_ranges()
    }

    #[deprecated = "use `local_copy`"]
    pub async fn known(&self, key: &Key) -> Result<Known, ReadError> {
        let copy = self.local_copy(key).await?;
        Ok(Known { doubtful: !copy.is_verified(), object: copy.into_unchecked() })
    }

    #[deprecated = "use `write`"]
    pub fn put_fresh(
        &self,
        key: &Key,
        object: &Object,
        fresh: Arc<Object>,
        _now_ms: u64,
    ) -> Result<Ticket, WriteError> {
        self.write(Write { written_since: Some(fresh), ..Write::new(key, object, Urgency::Now) })
    }

    #[deprecated = "use `write`"]
    pub fn put_soon(&self, key: &Key, object: &Object) -> Result<Ticket, WriteError> {
        self.write(Write::new(key, object, Urgency::Soon))
    }

    #[deprecated = "use `put` with an empty object"]
    pub fn remove(&self, key: &Key) -> Result<Ticket, WriteError> {
        self.put(key, &Object::new())
    }

    #[deprecated = "use `mark_verified`"]
    pub async fn trust(&self, range: TokenRange, damages: u64) -> Result<bool, ReadError> {
        self.mark_verified(range, damages).await
    }
}

#[doc(hidden)]
impl ReadError {
    #[deprecated = "use `Unverified`"]
    pub const Doubtful: Self = Self::Unverified;
}

#[doc(hidden)]
impl super::table::TableError {
    #[deprecated = "use `unverified`"]
    pub fn doubtful(&self) -> Option<RangeInclusive<Token>> {
        self.unverified()
    }
}
