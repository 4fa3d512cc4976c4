//! What the tests of several crates share.

pub mod browser;

use serde_json::Value;
pub use starling_runners::needs;

/// True if `new` is `old`, perhaps with more fields.
pub fn keeps(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Object(old), _) => old.iter().all(|(name, value)| keeps(value, &new[name])),
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(old, new)| keeps(old, new))
        }
        _ => old == new,
    }
}
