//! Generated cases at the limits of the API: unusual names, and batches that need several requests.

use serde_json::{Map, Value, json};

/// Returns cases for `cases` in the table.
pub(super) fn cases(client: &str, names: &Value) -> Vec<Value> {
    let names_of = |kind: &str, longest: String| {
        let mut names: Vec<String> = serde_json::from_value(names[kind].clone()).unwrap();
        names.push(longest);
        names
    };
    let buckets = names_of("buckets", "ü".repeat(64));
    let mut cases: Vec<Value> = buckets.iter().map(|name| in_bucket(name, client)).collect();
    cases.push(with_keys(client, &names_of("keys", "ü".repeat(512))));
    cases.extend(large_batches(client));
    cases
}

/// Every call reaches the bucket. A batch has the name in its body, so no URL can change it there.
fn in_bucket(bucket: &str, client: &str) -> Value {
    let key = format!("{{{client}}}");
    let steps = json!([
        { "batch": [{ "put": key, "value": { "a": 1 }, "as": "first" }] },
        { "update": key, "merge": "counter", "change": 1, "gives": 2 },
        { "prolong": key, "ttl": 3600 },
        { "batch": [{ "expiry": key, "gives": 1 }] },
        { "keys": key, "gives": [key] },
        { "delete": key },
        { "watch": key, "after": "first", "fails": { "error": "NotFound" } },
    ]);
    json!({ "case": format!("the bucket {bucket:?}"), "bucket": bucket, "steps": steps })
}

/// Every call reaches each key. A context is valid for one key only, so one from a batch proves
/// that the URL names the same key.
fn with_keys(client: &str, keys: &[String]) -> Value {
    let puts = keys.iter().map(|key| json!({ "put": key, "value": 0, "as": format!("of {key}") }));
    let mut steps = vec![json!({ "batch": puts.collect::<Vec<_>>() })];
    for key in keys {
        steps.extend([
            json!({ "put": key, "value": key, "context": format!("of {key}") }),
            json!({ "watch": key, "after": format!("of {key}"), "gives": key }),
        ]);
    }
    let all: Map<String, Value> = keys.iter().map(|key| (key.clone(), json!(key))).collect();
    steps.extend([
        json!({ "list": "", "page_size": 10, "gives": all }),
        json!({ "prolong": "..", "ttl": 3600 }),
        json!({ "expiry": "..", "gives": 1 }),
        json!({ "delete": ".." }),
        json!({ "get": "..", "fails": { "error": "NotFound" } }),
        json!({ "get": "k".repeat(1025), "fails": { "error": "Refused", "says": "1024" } }),
    ]);
    json!({ "case": "unusual keys", "bucket": format!("{client}-keys"), "steps": steps })
}

fn large_batches(client: &str) -> [Value; 2] {
    let batch = |step: &Value, count: usize, last: Value| {
        let mut steps = vec![step.clone(); count];
        steps.push(last);
        json!({ "batch": steps })
    };
    // Operations that a node refuses one by one are quick.
    let refused = json!({ "get": "", "fails": { "error": "Refused", "says": "key" } });
    let split = json!({
        "case": "a batch of over 1,000 operations is split",
        "bucket": format!("{client}-split"),
        "steps": [batch(&refused, 1000, json!({ "put": "k", "value": 1 }))],
    });
    let delete = |is_unknown: bool| json!({ "delete": "k", "fails": { "error": "Unavailable", "outcome_unknown": is_unknown } });
    let stopped = json!({
        "case": "a batch stops after a request without any result",
        "script": [{ "lost": true }],
        "steps": [batch(&delete(true), 1000, delete(false))],
    });
    [split, stopped]
}
