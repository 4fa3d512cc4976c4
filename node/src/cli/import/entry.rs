//! Turns one JSON record into the key and values to import.
//!
//! Errors are the rest of a sentence that begins with the record's place: "line 7 needs a key".

use std::collections::BTreeSet;
use std::fmt;

use serde_json::value::RawValue;

use super::fields::{Fields, OTHERS_MAX, fields_of};
use super::input::text_of;
use super::json::{Record, compact};
use crate::config::PAIR_BYTES_MAX;
use crate::domain::key::{KEY_BYTES_MAX, Printable};
use crate::http::batch::BATCH_BYTES;
use crate::http::date::{duration, rfc3339};
use crate::http::expires_at;
use crate::http::export_line::{COORDINATORS_MAX, Item, Version};
use crate::http::query::TTL_MAX_S;

/// Longest record. A key with all its siblings is shorter.
pub(super) const RECORD_BYTES_MAX: usize = BATCH_BYTES;
/// The most siblings of a key in any cluster: `limits.siblings` is at most 10,000.
pub(super) const SIBLINGS_MAX: usize = 10_000 * COORDINATORS_MAX;
/// Fields of export lines and of their siblings.
const EXPORT_FIELDS: [&str; 11] = [
    "bucket",
    "context",
    "deleted",
    "etag",
    "expires_at",
    "key",
    "siblings",
    "ttl",
    "value",
    "value_text",
    "written_at",
];

/// Where a record begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) line: usize,
    /// Its number in an array, from one. A whole array may be on one line.
    pub(super) item: Option<usize>,
}

/// A key to import.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) place: Place,
    pub(super) key: String,
    pub(super) values: Vec<Value>,
    /// The ETag that it had in a linearizable bucket. It gets a higher one.
    pub(super) etag: Option<u64>,
}

/// One value of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Value {
    /// On one line, like in an export.
    pub(super) json: String,
    /// `None`: it does not expire.
    pub(super) expiry: Option<Expiry>,
}

/// When a value expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expiry {
    /// At this time, in Unix milliseconds.
    At(u64),
    /// This many seconds after it is written.
    After(u64),
}

impl Place {
    pub(super) fn line(line: usize) -> Self {
        Self { line, item: None }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}", self.line)?;
        self.item.map_or(Ok(()), |item| write!(f, " (item {item})"))
    }
}

impl Entry {
    /// Reads a line of an export.
    pub(super) fn of_export(record: &Record, now_ms: u64) -> Result<Self, String> {
        let (text, fields) = object_of(record, &EXPORT_FIELDS)?;
        if !["value", "value_text", "siblings"].iter().any(|name| fields.contains_key(*name))
            || !fields.contains_key("key")
        {
            return Err(format!(
                "needs a key, and a value or siblings, but has {}: to store whole records, add \
                 --key FIELD",
                listed(fields.keys())
            ));
        }
        if fields.get("key").is_some_and(|key| !key.get().starts_with('"')) {
            return Err("has a key that is not a string: put it in quotes".to_owned());
        }
        // The indentation of a pretty-printed record is no part of its value.
        let text = if text.contains(['\n', '\r']) { &compact(text) } else { text };
        let item = Item::parse(text, SIBLINGS_MAX)
            .map_err(|error| format!("is not {{\"key\":…,\"value\":…}}: {}", cause(&error)))?;
        if item.key.is_empty() || item.versions().next().is_none() {
            return Err("needs a key, and a value or siblings".to_owned());
        }
        let values = values_in(&item)?;
        let latest_ms = now_ms + TTL_MAX_S * 1_000;
        if values.iter().any(|value| matches!(value.expiry, Some(Expiry::At(at)) if at > latest_ms))
        {
            return Err("expires in more than 100 years: leave expires_at out".to_owned());
        }
        let siblings = fields.get("siblings").map(|siblings| serde_json::from_str(siblings.get()));
        let siblings: Vec<&RawValue> = siblings.and_then(Result::ok).unwrap_or_default();
        let of_siblings = siblings.iter().filter_map(|one| fields_of(one.get(), &[]).ok());
        let names = fields.into_keys().chain(of_siblings.flat_map(Fields::into_keys));
        let mut seen = BTreeSet::new();
        let is_new =
            |name: &String| !EXPORT_FIELDS.contains(&name.as_str()) && seen.insert(name.clone());
        // Such a field may be data, or a misspelt expiry.
        let unknown: Vec<String> = names.filter(is_new).take(OTHERS_MAX).collect();
        if !unknown.is_empty() {
            return Err(format!(
                "has {}, which no export line has: an expiry is ttl or expires_at. To store whole \
                 records, add --key FIELD",
                listed(&unknown)
            ));
        }
        Self { place: record.place, key: item.key, values, etag: item.etag }.checked()
    }

    /// Reads an object that is the value as a whole, and has its key in `field`.
    pub(super) fn of_object(record: &Record, field: &str) -> Result<Self, String> {
        let (text, fields) = object_of(record, &[field])?;
        let Some(key) = fields.get(field).map(|key| key.get()) else {
            return Err(format!("has no field {}, but {}", shown(field), listed(fields.keys())));
        };
        // A whole number keeps its digits, however many. 1.0 and 1e3 have several spellings.
        let key = match key.trim_start_matches('-').bytes().all(|byte| byte.is_ascii_digit()) {
            true => key.to_owned(),
            false => serde_json::from_str(key).map_err(|_| {
                let (key, field) = (cut(key), shown(field));
                format!("has {key} in {field}: a key is a string or a whole number")
            })?,
        };
        Self::of_record(record.place, key, compact(text))
    }

    /// Makes the entry of a record that is stored as `json`.
    pub(super) fn of_record(place: Place, key: String, json: String) -> Result<Self, String> {
        Self { place, key, values: vec![Value { json, expiry: None }], etag: None }.checked()
    }

    /// Formats the entry as a line of an export.
    pub(super) fn to_line(&self) -> String {
        format!("{{{}}}\n", self.fields())
    }

    /// The fields of its [line](Self::to_line), without the braces.
    pub(super) fn fields(&self) -> String {
        let fields = |Value { json, expiry }: &Value| match expiry {
            None => format!(r#""value":{json}"#),
            Some(Expiry::At(ms)) => format!(r#""value":{json},"expires_at":"{}""#, rfc3339(*ms)),
            Some(Expiry::After(seconds)) => format!(r#""value":{json},"ttl":{seconds}"#),
        };
        let key = serde_json::Value::from(&*self.key);
        let etag = self.etag.map(|etag| format!(r#""etag":"{etag}","#)).unwrap_or_default();
        if let [value] = &self.values[..] {
            return format!(r#""key":{key},{etag}{}"#, fields(value));
        }
        let siblings: Vec<_> = self.values.iter().map(|v| format!("{{{}}}", fields(v))).collect();
        format!(r#""key":{key},{etag}"siblings":[{}]"#, siblings.join(","))
    }

    /// Checks the limits that hold in every cluster.
    fn checked(self) -> Result<Self, String> {
        let length = self.key.len();
        if !(1..=KEY_BYTES_MAX).contains(&length) {
            return Err(format!("has a key of {length} bytes; allowed: 1 to {KEY_BYTES_MAX}"));
        }
        match self.values.iter().map(|value| value.json.len()).find(|&n| n > PAIR_BYTES_MAX) {
            Some(n) => Err(format!("has a value of {n} bytes; allowed: at most {PAIR_BYTES_MAX}")),
            None => Ok(self),
        }
    }
}

/// Returns all values of a line, or of what a batch has read, that are not deleted. The expiry of a
/// line holds for its siblings that have none.
pub(super) fn values_in(item: &Item<'_>) -> Result<Vec<Value>, String> {
    let shared = expiry_of(&item.own)?;
    let values = item.versions().filter_map(|one| Some((one.json()?, one)));
    let values = values.map(|(json, one)| {
        let json = json.trim_ascii().replace(['\n', '\r'], " ");
        Ok(Value { json, expiry: expiry_of(one)?.or(shared) })
    });
    values.collect()
}

/// Quotes a user's text for a message.
pub(super) fn shown(text: &str) -> String {
    format!("\"{}\"", cut(text))
}

/// Lists the first of some field names for a message.
pub(super) fn listed<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let mut names = names.into_iter();
    let first: Vec<String> = names.by_ref().take(12).map(|name| shown(name)).collect();
    let more = if names.next().is_some() { ", …" } else { "" };
    if first.is_empty() { "no fields".to_owned() } else { first.join(", ") + more }
}

/// Escapes a user's text for a message, and cuts it if it is long.
fn cut(text: &str) -> String {
    match text.char_indices().nth(40) {
        Some((end, _)) => format!("{}…", Printable(&text[..end])),
        None => Printable(text).to_string(),
    }
}

/// As in a PUT, `expires_at` wins over `ttl`.
fn expiry_of(item: &Version<'_>) -> Result<Option<Expiry>, String> {
    if let Some(text) = &item.expires_at {
        let at =
            expires_at::parse(text).map_err(|why| format!("expires at {}: {why}", cut(text)))?;
        return Ok(Some(Expiry::At(at)));
    }
    let Some(ttl) = item.ttl else { return Ok(None) };
    let text = ttl.get().trim_matches('"');
    let seconds = text.parse().ok().or_else(|| Some(duration(text)?.as_secs_f64()));
    match seconds.filter(|s: &f64| s.fract() == 0.0 && (1.0..=TTL_MAX_S as f64).contains(s)) {
        Some(seconds) => Ok(Some(Expiry::After(seconds as u64))),
        None => Err(format!(
            "has the ttl {}; allowed: whole seconds from 1 to {TTL_MAX_S}, or such as \"12h\"",
            cut(ttl.get())
        )),
    }
}

/// Checks that a record is a JSON object. Returns its text, its `wanted` fields, and some others.
fn object_of<'a>(record: &'a Record, wanted: &[&str]) -> Result<(&'a str, Fields<'a>), String> {
    if record.bytes.len() > RECORD_BYTES_MAX {
        return Err(format!("is longer than {RECORD_BYTES_MAX} bytes"));
    }
    let text = text_of(&record.bytes)?;
    if !text.starts_with('{') {
        return Err(format!("is not a JSON object: {}", cut(text)));
    }
    let fields = fields_of(text, wanted).map_err(|error| {
        if error.is_eof() {
            return "is not JSON: it ends before its closing quote or brace".to_owned();
        }
        let line = text.split('\n').nth(error.line().saturating_sub(1)).unwrap_or_default();
        let starts = (0..error.column()).rev();
        let rest = starts.filter_map(|start| line.get(start..)).next().unwrap_or(line);
        let below = match error.line() {
            0 | 1 => String::new(),
            line => format!(" in line {}", record.place.line + line - 1),
        };
        // Within a value that it only checks, serde_json blames the bracket.
        let before = text.split_inclusive('\n').take(error.line().saturating_sub(1));
        let before = &text[..before.map(str::len).sum::<usize>() + line.len() - rest.len()];
        let cause = match before.trim_end().ends_with(',') && rest.starts_with(['}', ']']) {
            true => "trailing comma".to_owned(),
            false => cause(&error),
        };
        format!("is not JSON: {cause}{below}, at: {}", cut(rest.trim_end()))
    })?;
    Ok((text, fields))
}

/// The text of an error without its position, which counts from the record and not from the file.
fn cause(error: &serde_json::Error) -> String {
    let text = error.to_string();
    let cause = text.rsplit_once(" at line ").map_or(&*text, |(cause, _)| cause);
    Printable(&cause.chars().take(200).collect::<String>()).to_string()
}
