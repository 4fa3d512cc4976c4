//! JSON schemas of all requests and answers, for the [OpenAPI description](super::openapi).

use serde_json::{Map, Value, json};

use super::batch::OPERATIONS_MAX;
use super::query::TTL_MAX_S;
use crate::domain::key::{BUCKET_BYTES_MAX, KEY_BYTES_MAX};

/// Returns every schema by its name.
pub(super) fn all() -> Value {
    let groups = [keys(), batches(), backups(), cluster(), operators()];
    let mut all = Map::new();
    for (name, schema) in groups.into_iter().flatten() {
        all.insert(name.to_owned(), schema);
    }
    Value::Object(all)
}

type Named = (&'static str, Value);

/// Refers to the schema called `name`.
pub(super) fn called(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// An object with these fields. Fields whose names end in `?` are optional. Later versions may add
/// fields.
fn object(fields: &[(&str, Value)]) -> Value {
    let name = |field: &str| field.trim_end_matches('?').to_owned();
    let required = fields.iter().filter(|(field, _)| !field.ends_with('?'));
    let required: Vec<&str> = required.map(|(field, _)| *field).collect();
    let properties: Map<String, Value> =
        fields.iter().map(|(field, schema)| (name(field), schema.clone())).collect();
    json!({"type": "object", "required": required, "properties": properties})
}

/// An [`object`] without other fields. Requests have this form: an unknown field in them is an
/// error.
fn exactly(fields: &[(&str, Value)]) -> Value {
    let mut schema = object(fields);
    schema["additionalProperties"] = json!(false);
    schema
}

fn list(of: &Value) -> Value {
    json!({"type": "array", "items": of})
}

fn text() -> Value {
    json!({"type": "string"})
}

fn count() -> Value {
    json!({"type": "integer", "minimum": 0})
}

fn number() -> Value {
    json!({"type": "number"})
}

fn truth() -> Value {
    json!({"type": "boolean"})
}

fn or_null(mut schema: Value) -> Value {
    schema["type"] = json!([schema["type"], "null"]);
    schema
}

/// Name of a bucket.
pub(super) fn bucket() -> Value {
    json!({
        "type": "string", "minLength": 1, "maxLength": BUCKET_BYTES_MAX,
        "pattern": "^[^/\\u0000-\\u001f\\u007f-\\u009f]+$",
        "description": "at most 128 bytes, without slashes and control characters",
    })
}

/// Name of a key.
pub(super) fn key() -> Value {
    json!({
        "type": "string", "minLength": 1, "maxLength": KEY_BYTES_MAX,
        "description": "at most 1024 bytes",
    })
}

/// Prefix of the keys in a listing. It holds a whole tag.
pub(super) fn prefix() -> Value {
    let mut prefix = key();
    prefix["pattern"] = json!("^[^{]*\\{[^}]+\\}");
    prefix
}

/// Time to live, in seconds.
pub(super) fn ttl() -> Value {
    json!({"type": "integer", "minimum": 1, "maximum": TTL_MAX_S})
}

/// A time.
pub(super) fn time() -> Value {
    json!({"type": "string", "format": "date-time"})
}

/// Token of a causal context.
pub(super) fn context() -> Value {
    json!({"type": "string", "description": "opaque: covers what came with it"})
}

fn keys() -> Vec<Named> {
    let acks = object(&[("required", count()), ("received", count()), ("hinted", count())]);
    let written =
        [("context", context()), ("acks", acks), ("siblings", count()), ("note?", text())];
    let sibling = object(&[
        ("value?", json!({})),
        ("deleted?", truth()),
        ("written_at", time()),
        ("expires_at?", time()),
    ]);
    let item = [("key", key()), ("value?", json!({})), ("siblings?", list(&called("Sibling")))];
    let item = [&item[..], &[("context", context()), ("expires_at?", time())]].concat();
    vec![
        ("Value", json!({"description": "any JSON document"})),
        ("Written", object(&written)),
        ("Sibling", sibling),
        ("Siblings", object(&[("siblings", list(&called("Sibling"))), ("context", context())])),
        ("Page", object(&[("items", list(&object(&item))), ("next", or_null(text()))])),
        // RFC 9457.
        (
            "Problem",
            object(&[
                ("type", json!({"type": "string", "description": "stable: what kind of problem"})),
                ("title", text()),
                ("status", count()),
                ("detail", json!({"type": "string", "description": "a sentence with what to do"})),
            ]),
        ),
    ]
}

fn backups() -> Vec<Named> {
    let cluster = ("cluster", object(&[("name", text()), ("members", list(&text()))]));
    let version = [
        ("value?", json!({})),
        ("value_text?", text()),
        ("deleted?", truth()),
        ("written_at?", time()),
        ("expires_at?", time()),
    ];
    let named = [("bucket", bucket()), ("key", key()), ("siblings?", list(&object(&version)))];
    let items = ("items", list(&object(&[&named[..], &version].concat())));
    let result = object(&[("status", count()), ("outcome?", text())]);
    vec![
        ("Export", object(&[cluster.clone(), items.clone(), ("next", or_null(text()))])),
        ("Import", object(&[items])),
        ("Imported", object(&[cluster, ("results", list(&result))])),
    ]
}

fn batches() -> Vec<Named> {
    // The schema has no limits of names and values: an operation beyond them is refused alone.
    let named = [("bucket", text()), ("key", text())];
    let get = exactly(&[&named[..], &[("after?", or_null(context()))]].concat());
    let delete = exactly(&[&named[..], &[("context?", or_null(context()))]].concat());
    let more =
        [("value", json!({})), ("context?", or_null(context())), ("ttl?", or_null(number()))];
    let put = exactly(&[&named[..], &more].concat());
    let one = [("get", get), ("put", put), ("delete", delete)];
    let one: Vec<Value> = one.into_iter().map(|field| exactly(&[field])).collect();
    let mut ops = list(&json!({"oneOf": one}));
    ops["maxItems"] = json!(OPERATIONS_MAX);
    ops["description"] = json!("each has the limits of a single request, and is refused alone");
    let result = json!({
        "type": "object", "required": ["status"], "properties": {"status": count()},
        "description": "what a single request is answered with: Written, Siblings, Problem, or \
                        value and context",
    });
    vec![("Batch", exactly(&[("ops", ops)])), ("Results", object(&[("results", list(&result))]))]
}

fn cluster() -> Vec<Named> {
    let member = object(&[
        ("name", text()),
        ("status", text()),
        ("zone", text()),
        ("datacenter", text()),
        ("vnodes", count()),
        ("http?", text()),
        ("rpc?", text()),
    ]);
    let ring = object(&[
        ("partitions", count()),
        ("n", count()),
        ("datacenters", object(&[])),
        ("digest", text()),
    ]);
    let transition = object(&[
        ("unready_requests", count()),
        ("last_client", or_null(text())),
        ("quiet_ms", count()),
    ]);
    let partition =
        object(&[("partition", count()), ("home", list(&text())), ("fallbacks", list(&text()))]);
    let place = list(&object(&[("name", text()), ("datacenter", text()), ("up", truth())]));
    let owner = object(&[("owner", text()), ("count", count()), ("bytes", count())]);
    let conflict = object(&[("bucket", bucket()), ("key", key()), ("siblings", count())]);
    let finding = object(&[("what", text()), ("since_ms", or_null(count())), ("todo", text())]);
    let told = object(&[("name", text()), ("health", text()), ("answers", text())]);
    let copy = object(&[("node", text()), ("holds", text()), ("is_answer", truth())]);
    vec![
        (
            "Cluster",
            object(&[
                ("cluster", text()),
                ("node", text()),
                ("version", text()),
                ("ready", truth()),
                ("ring", ring),
                ("members", list(&member)),
                ("storage", object(&[])),
                ("requests_in_flight", count()),
                ("transition", or_null(transition)),
            ]),
        ),
        (
            "Ring",
            object(&[
                ("digest", text()),
                ("n", count()),
                ("shares", object(&[])),
                ("partitions", list(&partition)),
            ]),
        ),
        (
            "Place",
            object(&[
                ("bucket", bucket()),
                ("key", key()),
                ("token", text()),
                ("partition", count()),
                ("home", place.clone()),
                ("fallbacks", place),
            ]),
        ),
        ("Hints", object(&[("node", text()), ("owners", list(&owner))])),
        (
            "Overview",
            object(&[
                ("cluster", text()),
                ("node", text()),
                ("age_ms", count()),
                ("findings", list(&finding)),
                ("ring", object(&[])),
                ("nodes", list(&told)),
            ]),
        ),
        (
            "Copies",
            object(&[
                ("bucket", bucket()),
                ("key", key()),
                ("token", text()),
                ("partition", count()),
                ("copies", list(&copy)),
                ("hints", list(&copy)),
                ("answer", object(&[])),
            ]),
        ),
        (
            "Conflicts",
            object(&[("node", text()), ("conflicts", list(&conflict)), ("next", or_null(text()))]),
        ),
    ]
}

fn operators() -> Vec<Named> {
    let partition = object(&[
        ("partition", count()),
        ("root", or_null(text())),
        ("unverified", truth()),
        ("exchanges", list(&object(&[("with", text()), ("ago_ms", or_null(count()))]))),
    ]);
    let worker = object(&[
        ("name", text()),
        ("doing", text()),
        ("done", or_null(count())),
        ("all", or_null(count())),
        ("of", or_null(text())),
        ("waits_for", or_null(text())),
    ]);
    let names = || list(&text());
    let share = object(&[
        ("name", text()),
        ("datacenter", text()),
        ("now", count()),
        ("then", count()),
        ("receives", count()),
        ("receives_bytes", count()),
        ("leaves", truth()),
    ]);
    let moving =
        object(&[("name", text()), ("leaves", truth()), ("answers", truth()), ("then", count())]);
    let change = [
        ("join?", names()),
        ("leave?", names()),
        ("remove?", names()),
        ("lost?", names()),
        ("replace?", object(&[])),
        ("weight?", object(&[])),
        ("zone?", object(&[])),
        ("copies?", count()),
        ("datacenter?", text()),
        ("fewer_zones?", truth()),
    ];
    let planned = [("after", count()), ("digest", text())];
    let hot_key = object(&[
        ("bucket", text()),
        ("key", text()),
        ("share", number()),
        ("reads_per_s", number()),
        ("writes_per_s", number()),
    ]);
    vec![
        (
            "HotKeys",
            object(&[
                ("node", text()),
                ("period_ms", count()),
                ("sampled", count()),
                ("keys", list(&hot_key)),
            ]),
        ),
        ("Changes", object(&change)),
        ("Commit", object(&[&planned[..], &change[..]].concat())),
        ("Committed", object(&[("ring", count())])),
        (
            "Plan",
            object(&[
                ("after", count()),
                ("ring", count()),
                ("digest", text()),
                ("copies", count()),
                ("datacenters", object(&[])),
                ("moves", count()),
                ("moves_bytes", count()),
                ("nodes", list(&share)),
            ]),
        ),
        ("Change", object(&[("ring", count()), ("open", truth()), ("nodes", list(&moving))])),
        ("MayStop", object(&[("node", text()), ("may_stop", truth()), ("reasons", names())])),
        ("Work", object(&[("node", text()), ("workers", list(&worker))])),
        (
            "Repair",
            object(&[
                ("node", text()),
                ("period_ms", count()),
                ("busy", truth()),
                ("bytes_per_s", number()),
                ("unverified", count()),
                ("partitions", list(&partition)),
            ]),
        ),
        ("Event", object(&[("time", text()), ("node", text()), ("event", text())])),
        ("Gauges", object(&[("time", text()), ("node", text())])),
        ("Settings", object(&[("cluster", text()), ("node", text())])),
        (
            "Quarantine",
            object(&[
                ("folder", text()),
                ("tables", count()),
                ("values", count()),
                ("overflow", count()),
            ]),
        ),
        ("RepairBegun", object(&[("partition", or_null(count()))])),
        (
            "Snapshot",
            object(&[
                ("folder", text()),
                ("tables", count()),
                ("bytes", count()),
                ("entries", count()),
                ("hints", count()),
            ]),
        ),
        (
            "Index",
            object(&[
                ("version", text()),
                ("description", text()),
                ("routes", object(&[])),
                ("limits", object(&[])),
            ]),
        ),
        ("Description", object(&[("openapi", text()), ("paths", object(&[]))])),
    ]
}
