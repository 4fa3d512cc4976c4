//! JSON schemas of parameters, for the [OpenAPI description](super::openapi). Those of bodies come
//! from their types.

use serde_json::{Value, json};
pub(super) use starling_api::schema::{all, bucket, context, key};

use super::query::TTL_MAX_S;

/// Refers to the schema called `name`.
pub(super) fn called(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// Time to live, in seconds.
pub(super) fn ttl() -> Value {
    json!({"type": "integer", "minimum": 1, "maximum": TTL_MAX_S})
}

/// A time.
pub(super) fn time() -> Value {
    json!({"type": "string", "format": "date-time"})
}
