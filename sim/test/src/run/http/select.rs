//! What a selector finds in a response.

use serde_json::Value;
use serde_json_path::JsonPath;

use super::cookies::Jar;
use super::exchange::Response;
use crate::file::http::selector::Pattern;

/// A response, with its body parsed once.
pub(super) struct Page<'a> {
    pub(super) response: &'a Response,
    pub(super) json: Option<Value>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Found {
    /// The match of a selector that can have no more.
    One(Value),
    /// The matches of a selector that can have any number. There is one at least.
    Many(Vec<Value>),
    /// The value of a header or a cookie.
    InHead(String),
    /// No match, since the selector leads through something empty, such as `[]`.
    Empty,
    /// No match, though there is something else.
    Nothing,
    /// The selector needs JSON, and the body is none.
    NoJson,
}

impl Found {
    pub(super) fn into_values(self) -> Vec<Value> {
        match self {
            Self::One(value) => vec![value],
            Self::Many(all) => all,
            Self::InHead(text) => vec![text.into()],
            Self::Empty | Self::Nothing | Self::NoJson => Vec::new(),
        }
    }
}

impl<'a> Page<'a> {
    pub(super) fn new(response: &'a Response) -> Self {
        Self { response, json: serde_json::from_str(response.body.trim()).ok() }
    }

    /// The start of a number or of a plain text is one too. Other JSON shows its end.
    pub(super) fn may_be_cut_short(&self) -> bool {
        let Response { has_length, has_met_death, body, .. } = self.response;
        let is_doubtful = match &self.json {
            Some(json) => json.is_number() && *has_met_death,
            None => *has_met_death || body.trim().is_empty(),
        };
        !has_length && is_doubtful
    }

    pub(super) fn select(&self, pattern: &Pattern, jar: &Jar) -> Found {
        let in_head = |text: Option<&str>| text.map_or(Found::Nothing, |t| Found::InHead(t.into()));
        match (pattern, &self.json) {
            (Pattern::Header(name), _) => in_head(self.response.header(name).next()),
            (Pattern::Cookie(name), _) => in_head(jar.value(name)),
            (Pattern::Regex(regex), _) => {
                let mut all = Vec::new();
                for groups in regex.captures_iter(&self.response.body) {
                    let group = groups.iter().skip(1).flatten().next();
                    all.push(group.map_or(&groups[0], |group| group.as_str()).into());
                }
                match (all.is_empty(), self.response.body.trim()) {
                    (false, _) => Found::Many(all),
                    (true, "") => Found::Empty,
                    (true, _) => Found::Nothing,
                }
            }
            (Pattern::Pointer(_) | Pattern::Path { .. }, None) => Found::NoJson,
            (Pattern::Pointer(pointer), Some(json)) => match json.pointer(pointer) {
                Some(value) => Found::One(value.clone()),
                None => dead_end(pointer, &['/'], |start| Vec::from_iter(json.pointer(start))),
            },
            (Pattern::Path { text, path, is_singular }, Some(json)) => {
                match path.query(json).all().as_slice() {
                    [] => dead_end(text, &['.', '['], |start| {
                        JsonPath::parse(start).map_or(Vec::new(), |path| path.query(json).all())
                    }),
                    [one] if *is_singular => Found::One((*one).clone()),
                    all => Found::Many(all.iter().copied().cloned().collect()),
                }
            }
        }
    }
}

/// Why `path` has no match, by its longest start that has one. `marks` begin its segments.
fn dead_end<'a>(path: &str, marks: &[char], query: impl Fn(&str) -> Vec<&'a Value>) -> Found {
    let is_empty = |value: &&Value| match value {
        Value::Null => true,
        Value::Array(all) => all.is_empty(),
        Value::Object(all) => all.is_empty(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    };
    for (at, _) in path.rmatch_indices(marks) {
        let reached = query(&path[..at]);
        if !reached.is_empty() {
            return if reached.iter().all(is_empty) { Found::Empty } else { Found::Nothing };
        }
    }
    Found::Nothing
}
