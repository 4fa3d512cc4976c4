//! What an update may keep after it has lost a race in a linearizable bucket.

use serde_json::Value;

use crate::merges::Merge;
use crate::{Error, RawEntry};

/// Checks that `new` has all of `old`, so that a change of `old` brings nothing deleted back.
pub(crate) fn check_is_kept(
    old: &RawEntry,
    new: &RawEntry,
    merge: &impl Merge,
) -> Result<(), Error> {
    let new_with = |other: &RawEntry| {
        let merged =
            merge.merge(vec![new.decode()?.stored(merge)?, other.decode()?.stored(merge)?]);
        Ok::<_, Error>(serde_json::to_value(merged).map(sorted).unwrap_or_default())
    };
    if old.values.is_empty() || !new.values.is_empty() && new_with(old)? == new_with(new)? {
        return Ok(());
    }
    let text = format!("{} was deleted or replaced during the update: call it again", old.key);
    Err(Error::Refused { text, status: 412, kind: "precondition-failed".to_owned() })
}

/// A custom merge may store a hash set, whose order means nothing.
fn sorted(value: Value) -> Value {
    match value {
        Value::Array(items) => {
            let mut items: Vec<_> = items.into_iter().map(sorted).collect();
            items.sort_by_cached_key(Value::to_string);
            items.into()
        }
        Value::Object(fields) => {
            fields.into_iter().map(|(name, one)| (name, sorted(one))).collect()
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => value,
    }
}
