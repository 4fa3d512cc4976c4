//! Deprecated names of release 4ed1480. `node/docs/upgrading.md` describes them.
#![doc(hidden)]

#[deprecated = "use `client::InvalidPart`"]
pub type Unfit = crate::client::InvalidPart;
