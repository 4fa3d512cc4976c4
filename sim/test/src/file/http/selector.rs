//! Selectors: what names a part of an HTTP response.

use std::borrow::Cow;

use regex::Regex;
use serde_json_path::JsonPath;

use crate::file::Read;
use crate::file::node::Node;
use crate::file::placeholders::fill;
use crate::file::requests::check_placeholders;
use crate::file::text::shown;

/// The time to parse a JSONPath is exponential in its nesting, and the time to run it in its `..`.
const PATH_BYTES_MAX: usize = 1_000;
const NESTING_MAX: usize = 6;
const DESCENTS_MAX: usize = 2;

#[derive(Debug)]
pub(crate) struct Selector {
    kind: Kind,
    /// As the file has it, with its placeholders.
    pub(crate) text: String,
    /// The file and the line, for messages.
    pub(crate) place: String,
    /// `None`: it has placeholders.
    fixed: Option<Pattern>,
}

#[derive(Clone, Copy, Debug)]
enum Kind {
    Pointer,
    Path,
    Header,
    Cookie,
    Regex,
}

/// A selector whose placeholders are filled.
#[derive(Clone, Debug)]
pub(crate) enum Pattern {
    Pointer(String),
    Path { text: String, path: JsonPath, is_singular: bool },
    Header(String),
    Cookie(String),
    Regex(Regex),
}

impl Selector {
    /// Reads `node`, whose placeholders may be the `known` ones.
    pub(super) fn read(node: &Node, known: &[&str]) -> Read<Self> {
        let keys = [("header", Kind::Header), ("cookie", Kind::Cookie), ("regex", Kind::Regex)];
        let mut given = keys.into_iter().filter_map(|(key, kind)| Some((kind, node.get(key)?)));
        let (kind, node) = match (given.next(), given.next()) {
            (Some(one), None) => one,
            (None, _) if node.text().starts_with('/') => (Kind::Pointer, node),
            (None, _) if node.text().starts_with('$') => (Kind::Path, node),
            _ => {
                return node.refuse(
                    "write a JSONPath such as `$.items[*].id`, a JSON pointer such as /value, or \
                     a map with one of `header`, `cookie` and `regex`",
                );
            }
        };
        check_placeholders(node, [node.text()].into_iter(), known)?;
        let file = node.origin.and_then(|origin| origin.file.file_name()).unwrap_or_default();
        let place = format!("{}:{}", file.display(), node.line);
        let mut selector = Self { kind, text: node.text().to_owned(), place, fixed: None };
        // A placeholder may stand for a number or for a name.
        let sample = |other: &str| {
            let value = |name: &str| if name == "key" { "a" } else { other }.to_owned();
            selector.pattern(value).map(Cow::into_owned)
        };
        let pattern = sample("1").or_else(|_| sample("a")).map_err(|why| node.problem(why))?;
        let is_fixed = fill(&selector.text, |_| Err(String::new())).is_ok();
        selector.fixed = is_fixed.then_some(pattern);
        Ok(selector)
    }

    /// The pattern in which each placeholder has its `value`.
    pub(crate) fn pattern(
        &self,
        value: impl Fn(&str) -> String,
    ) -> Result<Cow<'_, Pattern>, String> {
        if let Some(pattern) = &self.fixed {
            return Ok(Cow::Borrowed(pattern));
        }
        let text = fill(&self.text, |name| {
            Ok(match self.kind {
                Kind::Pointer => value(name).replace('~', "~0").replace('/', "~1"),
                Kind::Regex => regex::escape(&value(name)),
                Kind::Path | Kind::Header | Kind::Cookie => value(name),
            })
        })?;
        Ok(Cow::Owned(match self.kind {
            Kind::Pointer => Pattern::Pointer(text),
            Kind::Path => json_path(text)?,
            Kind::Header => Pattern::Header(text),
            Kind::Cookie => Pattern::Cookie(text),
            Kind::Regex => Pattern::Regex(Regex::new(&text).map_err(|error| {
                let error = error.to_string();
                let cause = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
                format!("`{}` is no regular expression: {cause}", shown(&text))
            })?),
        }))
    }
}

fn json_path(text: String) -> Result<Pattern, String> {
    if text.len() > PATH_BYTES_MAX
        || nesting(&text) > NESTING_MAX
        || text.matches("..").count() > DESCENTS_MAX
    {
        return Err(format!(
            "a JSONPath may have {PATH_BYTES_MAX} bytes, {NESTING_MAX} levels of brackets and \
             {DESCENTS_MAX} times `..`"
        ));
    }
    let path = JsonPath::parse(&text)
        .map_err(|error| format!("`{}` is no JSONPath: {error}", shown(&text)))?;
    // RFC 9535 lets a filter compare only a path that selects one value at most.
    let is_singular = JsonPath::parse(&format!("$[?{text}==1]")).is_ok();
    Ok(Pattern::Path { text, path, is_singular })
}

/// The most brackets that are open at once, outside of quotes.
fn nesting(path: &str) -> usize {
    let (mut depth, mut most, mut quote) = (0_usize, 0, None);
    let mut letters = path.chars();
    while let Some(letter) = letters.next() {
        match (quote, letter) {
            (Some(_), '\\') => drop(letters.next()),
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '"') => quote = Some(letter),
            (None, '[' | '(') => depth += 1,
            (None, ']' | ')') => depth = depth.saturating_sub(1),
            _ => {}
        }
        most = most.max(depth);
    }
    most
}
