//! `/openapi.json`: the OpenAPI 3.1 description of the HTTP interface, made from the table of
//! routes.
//!
//! The last part of some paths may hold slashes. OpenAPI cannot express that, so the parameter's
//! description says it.

use std::sync::Arc;

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use serde_json::{Map, Value, json};
use starling_api::admin::Index;

use super::App;
use super::access::Needs;
use super::batch::{BATCH_BYTES, OPERATIONS_MAX};
use super::cluster::{Json, value_of};
use super::query::{self, PAGE_MAX};
use super::routes::{ALWAYS, ROUTES, Route, Shape};
use super::schemas::{self, called};
use crate::config::Config;
use crate::domain::key::{BUCKET_BYTES_MAX, KEY_BYTES_MAX};

/// Path of the description.
pub const PATH: &str = "/openapi.json";

/// Name of the security scheme in the description.
const ACCESS_TOKEN: &str = "accessToken";

/// `GET /openapi.json`.
pub async fn document(State(app): State<Arc<App>>) -> Json {
    let description = description(&Bounds::of(&app));
    ([(CONTENT_TYPE, "application/json")], format!("{description:#}\n"))
}

/// `GET /` for all clients but browsers: a summary of routes and limits.
pub async fn index(State(app): State<Arc<App>>) -> Json {
    ([(CONTENT_TYPE, "application/json")], format!("{:#}\n", summary(&app.config)))
}

fn summary(config: &Config) -> Value {
    let routes = ROUTES.iter().map(|route| {
        let query = if route.query.is_empty() { "" } else { "; query: " };
        let name = format!("{} {}", route.method.to_uppercase(), route.path.replace("{*", "{"));
        (name, format!("{}{query}{}", route.summary, route.query))
    });
    let Config { limits, timeouts, .. } = config;
    let limits = [
        ("bucket_bytes", BUCKET_BYTES_MAX as u64),
        ("key_bytes", KEY_BYTES_MAX as u64),
        ("pair_bytes", limits.pair_bytes as u64),
        ("siblings", limits.siblings as u64),
        ("batch_operations", OPERATIONS_MAX as u64),
        ("batch_bytes", BATCH_BYTES as u64),
        ("page_items", PAGE_MAX as u64),
        ("timeout_ms", timeouts.request_max_ms),
        ("header_bytes", limits.header_bytes as u64),
    ];
    value_of(&Index {
        version: env!("CARGO_PKG_VERSION").to_owned(),
        description: PATH.to_owned(),
        routes: routes.collect(),
        limits: limits.into_iter().map(|(name, limit)| (name.to_owned(), limit)).collect(),
    })
}

/// Bounds of parameters that depend on the configuration.
struct Bounds {
    replicas: usize,
    timeout_max_ms: u64,
}

impl Bounds {
    fn of(app: &App) -> Self {
        Self {
            replicas: app.coordinator.cluster().view().ring().n(),
            timeout_max_ms: app.config.timeouts.request_max_ms,
        }
    }
}

fn description(bounds: &Bounds) -> Value {
    let mut paths: Map<String, Value> = Map::new();
    for route in ROUTES {
        // OpenAPI writes `{key}` for `{*key}`.
        let path = paths.entry(route.path.replace("{*", "{")).or_insert_with(|| json!({}));
        path[route.method] = operation(route, bounds);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Starling",
            "version": env!("CARGO_PKG_VERSION"),
            "summary": "A replicated key-value store",
            "description": "Every path that takes GET also takes HEAD.",
            "license": {"name": "Apache-2.0", "identifier": "Apache-2.0"},
        },
        "paths": paths,
        "components": {
            "schemas": schemas::all(),
            "securitySchemes": {ACCESS_TOKEN: {
                "type": "http", "scheme": "bearer",
                "description": "what `starling token` prints; a node that only its own machine can \
                                reach needs none, unless security.access is required",
            }},
        },
    })
}

fn content(shape: Shape) -> Value {
    match shape {
        Shape::Json(schema) => json!({"application/json": {"schema": called(schema)}}),
        Shape::Lines(schema) => json!({"application/jsonl": {"schema": called(schema)}}),
        Shape::Line => json!({"text/plain": {"schema": {"type": "string"}}}),
        Shape::Metrics => {
            json!({"application/openmetrics-text": {"schema": {"type": "string"}}})
        }
        Shape::Nothing => json!({}),
    }
}

fn operation(route: &Route, bounds: &Bounds) -> Value {
    let mut responses = Map::new();
    for (status, meaning, shape) in route.answers {
        let mut answer = json!({"description": meaning, "content": content(*shape)});
        if route.contexts {
            let about = "covers what the answer shows: send it with the next write of the key";
            answer["headers"] =
                json!({"Causal-Context": {"description": about, "schema": {"type": "string"}}});
        }
        if matches!(route.method, "get" | "head") && route.contexts && *status == 200 {
            let about = "when the value expires; left out if it does not";
            answer["headers"]["Expires-At"] =
                json!({"description": about, "schema": schemas::time()});
        }
        if matches!(route.method, "get" | "head") && route.contexts {
            let about = "lww or linearizable in such a bucket, also with status 404; else left out";
            answer["headers"]["Conflict-Policy"] =
                json!({"description": about, "schema": {"type": "string"}});
        }
        if route.contexts && route.method != "delete" && *status != 300 {
            let about = "in a linearizable bucket: a number that rises with each write of the key";
            answer["headers"]["ETag"] = json!({"description": about, "schema": {"type": "string"}});
        }
        responses.insert(status.to_string(), answer);
    }
    let needs_token = route.needs != Needs::Nothing;
    let unauthorized = needs_token.then_some(&401);
    for status in ALWAYS.iter().chain(unauthorized).chain(route.problems) {
        let schema = called("Problem");
        let mut answer = json!({
            "description": "the problem, and what to do",
            "content": {"application/problem+json": {"schema": schema}},
        });
        if route.contexts && *status == 404 {
            let about = "covers no live value: send it with the next write of the key";
            answer["headers"] =
                json!({"Causal-Context": {"description": about, "schema": {"type": "string"}}});
        }
        responses.insert(status.to_string(), answer);
    }
    let mut operation = json!({
        "summary": route.summary, "operationId": id(route),
        "parameters": parameters(route, bounds), "responses": responses,
    });
    if needs_token {
        operation["security"] = json!([{ACCESS_TOKEN: []}]);
        operation["description"] = json!(route.needs.about());
    }
    if let Some(body) = route.body {
        operation["requestBody"] = json!({
            "required": true, "content": {"application/json": {"schema": called(body)}},
        });
    }
    operation
}

/// Makes a unique name of an operation from its method and path.
fn id(route: &Route) -> String {
    let words = route.path.split(|c: char| !c.is_ascii_alphanumeric());
    std::iter::once(route.method)
        .chain(words.filter(|word| !word.is_empty()))
        .collect::<Vec<_>>()
        .join("_")
}

fn parameters(route: &Route, bounds: &Bounds) -> Vec<Value> {
    let mut parameters = Vec::new();
    for part in route.path.split('/') {
        let Some(name) = part.strip_prefix('{').and_then(|part| part.strip_suffix('}')) else {
            continue;
        };
        let about = match name.starts_with('*') {
            true => "the rest of the path, percent-encoded; it may hold slashes",
            false => "percent-encoded",
        };
        parameters.push(json!({
            "name": name.trim_start_matches('*'), "in": "path", "required": true,
            "description": about, "schema": part_of_path(name),
        }));
    }
    for name in route.query.split(", ").filter(|name| !name.is_empty()) {
        let (about, schema) = match name {
            "after" if route.contexts => (AFTER, schemas::context()),
            _ => meaning(name, bounds),
        };
        let needed = name == "ttl" && route.method == "patch";
        parameters.push(json!({
            "name": name, "in": "query", "required": needed, "description": about, "schema": schema,
        }));
    }
    if route.contexts && matches!(route.method, "put" | "patch" | "delete") {
        parameters.push(json!({
            "name": "Causal-Context", "in": "header", "required": false,
            "description": "the token of the last answer about this key: a write replaces what it \
                            covers; *: all that is there",
            "schema": schemas::context(),
        }));
    }
    for (name, about) in CONDITIONS.iter().filter(|_| route.contexts) {
        parameters.push(json!({
            "name": name, "in": "header", "required": false,
            "description": format!("in a linearizable bucket: {about}"),
            "schema": {"type": "string", "minLength": 1},
        }));
    }
    if route.contexts && route.method == "put" {
        parameters.push(json!({
            "name": "Expires-At", "in": "header", "required": false,
            "description": "when the value expires, as a read has returned it; overrides ttl",
            "schema": schemas::time(),
        }));
    }
    parameters
}

/// The conditional headers of requests for a key.
const CONDITIONS: [(&str, &str); 2] = [
    ("If-Match", "the value must have one of these ETags; *: there must be a value"),
    ("If-None-Match", "the value must have none of these ETags; *: there must be no value"),
];

/// Description of `after` in reads of a key.
const AFTER: &str = "the Causal-Context of an earlier response about this key: this one covers at \
                     least as much";

/// Pattern of allowed names of snapshots.
const SNAPSHOT_NAME: &str = "^[A-Za-z0-9_-][A-Za-z0-9._-]{0,63}$";

fn part_of_path(name: &str) -> Value {
    match name {
        "bucket" => schemas::bucket(),
        "*key" => schemas::key(),
        _ => json!({"type": "string", "pattern": SNAPSHOT_NAME}),
    }
}

/// Returns the description and schema of a query parameter.
fn meaning(name: &str, bounds: &Bounds) -> (&'static str, Value) {
    let from_to = |min: u64, max: u64| json!({"type": "integer", "minimum": min, "maximum": max});
    let level = || {
        let number = from_to(1, bounds.replicas as u64);
        let names: Vec<&str> = query::LEVELS.split(", ").collect();
        json!({"oneOf": [{"type": "string", "enum": names}, number]})
    };
    let text = || json!({"type": "string", "minLength": 1});
    match name {
        "r" => (
            "R, the local replicas that must respond: one, quorum (or local), all or a number; each: a \
             quorum in each datacenter; global: a quorum of all",
            level(),
        ),
        "w" => (
            "W, the local replicas that must ack: one, quorum (or local), all or a number; each: a \
             quorum in each datacenter; global: a quorum of all",
            level(),
        ),
        "sloppy" => (
            "whether fallback nodes count towards the quorum; default: replication.sloppy",
            json!({"type": "boolean"}),
        ),
        "timeout_ms" => {
            ("timeout of the request, in milliseconds", from_to(1, bounds.timeout_max_ms))
        }
        "wait" => (
            "how long to wait for a change since `after`, or without it for a value, such as 30s; \
             it has the upper limit of `timeout_ms`",
            json!({"type": "string", "pattern": "^[0-9]+(ms|s)$"}),
        ),
        "ttl" => ("seconds until the value expires", schemas::ttl()),
        "limit" => ("the most items on a page", from_to(1, PAGE_MAX as u64)),
        "reverse" => ("list in descending order", json!({"type": "boolean", "default": false})),
        "prefix" => {
            ("only keys that begin so; in order, if it holds a whole {tag}", schemas::key())
        }
        "keys_only" => ("leave out the values", json!({"type": "boolean", "default": false})),
        "range" => ("only this token range", from_to(0, super::export::RANGES as u64 - 1)),
        "dry_run" => ("write nothing", json!({"type": "boolean", "default": false})),
        "start" => ("`next` of the previous page, or a key of the tag", text()),
        "after" => ("for conflicts: `next` of the previous page, or bucket/key", text()),
        "bucket" => ("only this bucket", schemas::bucket()),
        "seconds" => ("of so many seconds, until now", from_to(0, u64::from(u32::MAX))),
        "partition" => ("this one alone", from_to(0, u64::from(u32::MAX))),
        _ => ("", text()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    const BOUNDS: Bounds = Bounds { replicas: 3, timeout_max_ms: 60_000 };

    #[test]
    fn every_referenced_schema_exists() {
        let all = description(&BOUNDS);
        let text = all.to_string();
        for named in text.split("#/components/schemas/").skip(1) {
            let name = named.split('"').next().unwrap();
            assert!(all["components"]["schemas"][name].is_object(), "{name}");
        }
    }

    #[test]
    fn every_route_and_parameter_is_described() {
        let ids: BTreeSet<String> = ROUTES.iter().map(id).collect();
        assert_eq!(ids.len(), ROUTES.len());
        for route in ROUTES {
            for name in route.query.split(", ").filter(|name| !name.is_empty()) {
                assert!(
                    !meaning(name, &BOUNDS).0.is_empty(),
                    "{}: the parameter {name} has no description",
                    route.path
                );
            }
        }
        let all = description(&BOUNDS);
        let count = |path: &Value| path.as_object().map_or(0, Map::len);
        let described: usize =
            all["paths"].as_object().map_or(0, |paths| paths.values().map(count).sum());
        assert_eq!(described, ROUTES.len());
        insta::assert_snapshot!(format!("{:#}", all["paths"]["/v1/kv/{bucket}/{key}"]["delete"]));
    }
}
