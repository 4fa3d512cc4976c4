//! The bodies of Starling's HTTP API. The server writes them, the command line reads them, and the
//! OpenAPI description is made from them, with their doc comments.
//!
//! A missing field gets its default and an unknown one is ignored, since the other side may have
//! another version. The server writes reads, writes and listings of keys without these types, to
//! copy no value; a contract test of the node checks those responses against the schemas.
#![forbid(unsafe_code)]

use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// Declares structs that are bodies, or parts of them.
macro_rules! bodies {
    ($($body:item)*) => {$(
        #[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[serde(default)]
        $body
    )*};
}

pub mod admin;
mod batch;
mod bulk;
pub mod change;
pub mod cluster;
pub mod data;
pub mod overview;
pub mod policy;
pub mod schema;

/// True for a field that is left out.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Reads a field that is there. It may be `null`, which serde would take for a missing one.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Box<RawValue>>, D::Error> {
    Box::<RawValue>::deserialize(from).map(Some)
}
