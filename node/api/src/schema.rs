//! The JSON schemas of all bodies, for the OpenAPI description.

use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};
use starling_domain::key::{BUCKET_BYTES_MAX, KEY_BYTES_MAX};

use crate::{admin, batch, bulk, change, cluster, data, overview, policy};

/// Returns every schema by its name.
pub fn all() -> Map<String, Value> {
    let all = [
        ("Value", json!({"description": "any JSON document"})),
        ("Batch", request::<batch::Batch>()),
        ("Changes", request::<change::Asked>()),
        ("Commit", request::<change::Commit>()),
        ("Import", response::<bulk::Import>()),
        ("Written", response::<data::Written>()),
        ("Sibling", response::<data::Sibling>()),
        ("Siblings", response::<data::Siblings>()),
        ("Page", response::<data::Page>()),
        ("Buckets", response::<policy::ListedBuckets>()),
        ("NewBucket", request::<policy::NewBucket>()),
        ("Bucket", response::<policy::NamedPolicy>()),
        ("Policies", response::<policy::Policies>()),
        ("Problem", response::<data::Problem>()),
        ("Results", response::<data::Results>()),
        ("Export", response::<bulk::Export>()),
        ("Imported", response::<bulk::Imported>()),
        ("Cluster", response::<cluster::FullCluster>()),
        ("Ring", response::<cluster::Ring>()),
        ("Place", response::<cluster::Place>()),
        ("Hints", response::<cluster::Hints>()),
        ("Copies", response::<cluster::Copies>()),
        ("Conflicts", response::<cluster::Conflicts>()),
        ("HotKeys", response::<cluster::HotKeys>()),
        ("Work", response::<cluster::Work>()),
        ("Overview", response::<overview::Overview>()),
        ("Plan", response::<change::Plan>()),
        ("Committed", response::<change::Committed>()),
        ("Change", response::<change::Change>()),
        ("MayStop", response::<change::MayStop>()),
        ("Repair", response::<admin::Repair>()),
        ("Compacted", response::<admin::Compacted>()),
        ("RepairBegun", response::<admin::RepairBegun>()),
        ("Snapshot", response::<admin::Snapshot>()),
        ("Quarantine", response::<admin::Quarantine>()),
        ("Event", response::<admin::Event>()),
        ("Gauges", response::<admin::Gauges>()),
        ("Settings", response::<admin::Settings>()),
        ("Index", response::<admin::Index>()),
        ("Description", response::<admin::Description>()),
    ];
    all.into_iter().map(|(name, schema)| (name.to_owned(), schema)).collect()
}

/// A field that has a default may be left out.
fn request<T: JsonSchema>() -> Value {
    schema::<T>(SchemaSettings::draft2020_12().for_deserialize())
}

/// A field that is always written is required.
fn response<T: JsonSchema>() -> Value {
    schema::<T>(SchemaSettings::draft2020_12().for_serialize())
}

fn schema<T: JsonSchema>(mut settings: SchemaSettings) -> Value {
    (settings.inline_subschemas, settings.meta_schema) = (true, None);
    // Defaults are for readers of other versions, and the formats of numbers are Rust's.
    let tidy = RecursiveTransform(|schema: &mut Schema| {
        schema.remove("default");
        if schema.get("format").is_some_and(|format| format != "date-time") {
            schema.remove("format");
        }
    });
    settings.with_transform(tidy).into_generator().into_root_schema_for::<T>().to_value()
}

/// Name of a bucket.
pub fn bucket() -> Value {
    json!({
        "type": "string", "minLength": 1, "maxLength": BUCKET_BYTES_MAX,
        "pattern": "^[^/\\u0000-\\u001f\\u007f-\\u009f]+$",
        "description": "at most 128 bytes, without slashes and control characters",
    })
}

/// Name of a key.
pub fn key() -> Value {
    json!({
        "type": "string", "minLength": 1, "maxLength": KEY_BYTES_MAX,
        "description": "at most 1024 bytes",
    })
}

/// Token of a causal context.
pub fn context() -> Value {
    json!({"type": "string", "description": "opaque: covers what came with it"})
}

pub(crate) fn bucket_schema(_: &mut SchemaGenerator) -> Schema {
    Schema::try_from(bucket()).expect("it is an object")
}

pub(crate) fn key_schema(_: &mut SchemaGenerator) -> Schema {
    Schema::try_from(key()).expect("it is an object")
}

pub(crate) fn context_schema(_: &mut SchemaGenerator) -> Schema {
    Schema::try_from(context()).expect("it is an object")
}
