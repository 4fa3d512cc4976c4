//! Puts what a node says of a ring change into words.

use serde_json::Value;

/// What a change waits for, from the response to `GET /v1/cluster/change`.
pub(super) fn in_words(progress: &Value) -> String {
    let (ring, mut waits) = (&progress["ring"], Vec::new());
    for node in progress["nodes"].as_array().into_iter().flatten() {
        let name = node["name"].as_str().unwrap_or("a node");
        if node["answers"] == false {
            waits.push(format!("{name} does not respond"));
        } else if node["ring"] != *ring {
            waits.push(format!("{name} has ring {}", node["ring"]));
        }
        waits.extend(node["stalled"].as_str().map(|why| format!("{name} is stalled ({why})")));
        for (field, what) in [
            ("to_give", "replicas to give"),
            ("to_receive", "replicas to receive"),
            ("unverified", "unverified partitions"),
            ("hints", "hints"),
        ] {
            let count = node[field].as_u64().filter(|count| *count > 0);
            waits.extend(count.map(|count| format!("{name} has {count} {what}")));
        }
    }
    if progress["open"] == false {
        format!("ring {ring} is closed")
    } else if waits.is_empty() {
        format!("all data of ring {ring} has moved, and no vote closes it")
    } else {
        format!("in ring {ring}, {}", waits.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn it_names_only_what_holds_a_change_up() {
        let done = json!({"name": "n1", "answers": true, "ring": 4, "to_give": 0});
        let behind = json!({"name": "n2", "answers": true, "ring": 3, "to_give": 7});
        let words = |nodes| in_words(&json!({"ring": 4, "open": true, "nodes": nodes}));
        assert_eq!(words(json!([done])), "all data of ring 4 has moved, and no vote closes it");
        assert_eq!(
            words(json!([done, behind])),
            "in ring 4, n2 has ring 3, n2 has 7 replicas to give"
        );
    }
}
