//! What the tests of several crates share.

pub mod browser;

use serde_json::Value;
pub use starling_runners::needs;

/// True if the plan `new` has all that a release has saved as `old`. Its version may differ, and it
/// lacks the switches of version 1.
pub fn keeps_plan(old: &Value, new: &Value) -> bool {
    let dropped = ["version", "linux_tcp", "awaits_ready", "wide_last_links", "digests_verdict"];
    let Some(fields) = old.as_object() else { return false };
    fields.iter().all(|(name, value)| dropped.contains(&name.as_str()) || keeps(value, &new[name]))
}

/// True if `new` is `old`, perhaps with more fields.
fn keeps(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Object(old), _) => old.iter().all(|(name, value)| keeps(value, &new[name])),
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(old, new)| keeps(old, new))
        }
        _ => old == new,
    }
}
