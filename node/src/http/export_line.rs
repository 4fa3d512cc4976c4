//! The line format of exports and backups: one key with its values, as a JSON object.
//!
//! ```text
//! {"bucket":"b","key":"a","value":1,"written_at":"…","expires_at":"…"}
//! {"bucket":"b","key":"c","siblings":[{"value":1,"written_at":"…"},{"deleted":true,…}]}
//! {"bucket":"b","key":"d","value_text":"[1,\n2]\n","written_at":"…"}
//! ```
//!
//! `value_text` holds a value with line breaks or surrounding whitespace as a string, so that it
//! survives byte for byte. Lines of `starling export` have no `bucket`.

use std::fmt::Write as _;

use bytes::Bytes;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::cluster::text_of;
use super::date::rfc3339;
use crate::domain::key::Key;
use crate::domain::object::{Object, Sibling};

/// A line, or one of its siblings. `starling import` ignores `bucket` and `written_at`, so these
/// may have any type.
#[derive(Debug, Deserialize)]
pub(crate) struct Item<'a> {
    #[serde(default)]
    pub(crate) bucket: Value,
    #[serde(default)]
    pub(crate) key: String,
    #[serde(borrow, default, deserialize_with = "present")]
    value: Option<&'a RawValue>,
    #[serde(default, deserialize_with = "json_text")]
    value_text: Option<String>,
    #[serde(default)]
    pub(crate) written_at: Value,
    pub(crate) expires_at: Option<String>,
    /// Only in lines that users write. Exports have `expires_at`.
    #[serde(borrow, default)]
    pub(crate) ttl: Option<&'a RawValue>,
    #[serde(borrow, default)]
    siblings: Vec<Item<'a>>,
}

impl Item<'_> {
    /// Returns the JSON text of the value. `None`: there is none, as in a tombstone.
    pub(crate) fn json(&self) -> Option<&str> {
        self.value.map(RawValue::get).or(self.value_text.as_deref())
    }

    /// Returns the one value of a line, or its siblings.
    pub(crate) fn versions(&self) -> impl Iterator<Item = &Self> {
        self.json().map(|_| self).into_iter().chain(&self.siblings)
    }
}

/// Formats the line of `key`. `None`: all its values are deleted or expired.
pub(super) fn format(key: &Key, object: &Object, now_ms: u64) -> Option<String> {
    let (bucket, name) = (text_of(&json!(key.bucket())), text_of(&json!(key.name())));
    let mut line = String::with_capacity(object.size_bytes() + key.size_bytes() + 128);
    let _infallible = write!(line, r#"{{"bucket":{bucket},"key":{name},"#);
    match object.shown(now_ms).as_slice() {
        [] | [(_, None)] => return None,
        [(sibling, value)] => add_fields(&mut line, sibling, *value),
        siblings => {
            for (at, (sibling, value)) in siblings.iter().enumerate() {
                line.push_str(if at == 0 { r#""siblings":[{"# } else { "},{" });
                add_fields(&mut line, sibling, *value);
            }
            line.push_str("}]");
        }
    }
    line.push('}');
    Some(line)
}

fn add_fields(line: &mut String, sibling: &Sibling, value: Option<&Bytes>) {
    let fits_a_line = |json: &str| {
        json.trim_ascii().len() == json.len() && !json.contains('\n') && !json.contains('\r')
    };
    // Stored values are valid UTF-8. The strict check comes first since it is much faster.
    let json = value.map(|value| {
        str::from_utf8(value).map_or_else(|_| String::from_utf8_lossy(value), Into::into)
    });
    let _infallible = match json {
        Some(json) if fits_a_line(&json) => write!(line, r#""value":{json}"#),
        Some(json) => write!(line, r#""value_text":{}"#, json!(json)),
        None => write!(line, r#""deleted":true"#),
    };
    let _infallible = write!(line, r#","written_at":"{}""#, rfc3339(sibling.written_at_ms));
    if let Some(at_ms) = sibling.expires_at_ms {
        let _infallible = write!(line, r#","expires_at":"{}""#, rfc3339(at_ms));
    }
}

/// Reads a field that may be `null`, which serde would take for a missing one.
fn present<'de, D: Deserializer<'de>>(from: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(from).map(Some)
}

/// Reads a string that holds JSON.
fn json_text<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let text = String::deserialize(from)?;
    let wrong = |_| serde::de::Error::custom("value_text does not hold JSON");
    serde_json::from_str::<&RawValue>(&text).map_err(wrong)?;
    Ok(Some(text))
}
