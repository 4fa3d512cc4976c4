//! Reads the top-level fields of a JSON object in bounded memory, however many it has.

use std::collections::BTreeMap;
use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;

/// Fields that are kept only so that a message can name them.
pub(super) const OTHERS_MAX: usize = 64;

/// Some fields of a JSON object.
pub(super) type Fields<'a> = BTreeMap<String, &'a RawValue>;

/// Checks that `json` is an object. Returns its `wanted` fields, and the first others.
pub(super) fn fields_of<'a>(json: &'a str, wanted: &[&str]) -> serde_json::Result<Fields<'a>> {
    let mut from = serde_json::Deserializer::from_str(json);
    let fields = from.deserialize_map(Wanted(wanted))?;
    from.end().map(|()| fields)
}

struct Wanted<'w>(&'w [&'w str]);

impl<'de> Visitor<'de> for Wanted<'_> {
    type Value = Fields<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'de>>(self, mut from: M) -> Result<Self::Value, M::Error> {
        let mut fields = Fields::new();
        while let Some((name, value)) = from.next_entry::<String, _>()? {
            if fields.len() < OTHERS_MAX || self.0.contains(&name.as_str()) {
                fields.insert(name, value);
            }
        }
        Ok(fields)
    }
}
