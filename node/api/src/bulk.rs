//! The whole bodies of export and import: those of [`data`](crate::data), with what carries ETags
//! from one cluster to another.

use schemars::JsonSchema;
use serde::Serialize;

use crate::data;

/// A key in an export. It has the fields of one version, or siblings.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Line {
    #[serde(flatten)]
    line: data::Line,
    /// In a linearizable bucket: the ETag of the value. An import gives it a higher one.
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<String>,
}

/// A page of an export.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Export {
    #[serde(flatten)]
    page: data::Export<Line>,
    /// At least every ETag that this part of the ring has had, also of deleted keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    etag_floor: Option<String>,
}

/// Keys of an export that are to be written.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Import {
    /// The keys.
    items: Vec<Line>,
    /// Only for `/v1/admin/import`: all new ETags of the cluster will be higher than this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    etag_floor: Option<String>,
}

/// What became of one key.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Outcome {
    #[serde(flatten)]
    outcome: data::Outcome,
    /// In a linearizable bucket: the ETag of the value that was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    etag: Option<String>,
}

/// The results of an import, in the order of its keys.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Imported {
    #[serde(flatten)]
    imported: data::Imported<Outcome>,
    /// Always true: new ETags are higher than those of the request.
    etags_rise: bool,
}
