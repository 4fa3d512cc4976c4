//! RESP 2 and 3, the protocols of Valkey and Redis.

use redis_protocol::resp2::types::OwnedFrame as Old;
use redis_protocol::resp3::types::{OwnedFrame as New, Resp3Frame as _};
use redis_protocol::{resp2, resp3};
use starling_harness::internal::{Decoded, Protocol, as_text};

use super::{Next, each};

/// The parsers recurse without a limit. A message with more lists is not decoded.
const LISTS_MAX: usize = 1_000;
/// A longer value, such as a script, would hide those behind it.
const CHARS_MAX: usize = 200;

pub(super) struct Resp;

impl Protocol for Resp {
    fn decode(&mut self, _is_reply: bool, all: &[u8]) -> Decoded {
        let lists = Vec::from_iter((1..all.len()).filter(|at| {
            b"*%~>|".contains(&all[at - 1]) && (all[*at].is_ascii_digit() || all[*at] == b'+')
        }));
        each(all, |bytes| {
            let start = all.len() - bytes.len();
            let end = lists.get(lists.partition_point(|at| *at < start) + LISTS_MAX);
            snapshot(bytes).or_else(|| next(&all[start..*end.unwrap_or(&all.len())]))
        })
    }

    /// The command and its key, but no password.
    fn name<'a>(&self, text: &'a str) -> &'a str {
        let is_secret = text.get(..5).is_some_and(|start| start.eq_ignore_ascii_case("AUTH "));
        let end = text.match_indices(' ').nth(if is_secret { 0 } else { 1 });
        end.map_or(text, |(at, _)| &text[..at])
    }
}

/// What a primary sends to a new replica before its commands: empty lines, and then a file. That
/// has no CRLF behind it, and either a length or a mark for its end.
fn snapshot(bytes: &[u8]) -> Next {
    if bytes.first() == Some(&b'\n') {
        return Some((1, String::new()));
    }
    let (head, rest) = bytes.split_at(bytes.iter().take(64).position(|byte| *byte == b'\n')? + 1);
    let head_text = str::from_utf8(head).ok()?.strip_prefix('$')?.trim_end();
    let len = match head_text.strip_prefix("EOF:").filter(|mark| !mark.is_empty()) {
        Some(mark) => {
            rest.windows(mark.len()).position(|part| part == mark.as_bytes())? + mark.len()
        }
        None => head_text.parse().ok()?,
    };
    let is_file = [&b"REDIS"[..], b"VALKEY"].iter().any(|magic| rest.starts_with(magic))
        && !rest.get(len..)?.starts_with(b"\r");
    is_file.then(|| (head.len() + len, "(a snapshot)".to_owned()))
}

fn next(bytes: &[u8]) -> Next {
    let (len, text) = match resp2::decode::decode(bytes) {
        Ok(found) => found.map(|(frame, len)| (len, old(&frame)))?,
        Err(_) => {
            resp3::decode::complete::decode(bytes).ok()?.map(|(frame, len)| (len, new(&frame)))?
        }
    };
    let is_list = bytes[0] == b'*' && text.starts_with('[') && text.len() > 2;
    Some((len, if is_list { text[1..text.len() - 1].to_owned() } else { text }))
}

fn old(frame: &Old) -> String {
    match frame {
        Old::SimpleString(bytes) | Old::BulkString(bytes) => word(bytes),
        Old::Error(text) => format!("(error) {text}"),
        Old::Integer(number) => number.to_string(),
        Old::Array(all) => list(all.iter().map(old)),
        Old::Null => "(nil)".to_owned(),
    }
}

#[expect(clippy::wildcard_enum_match_arm, reason = "the library has a text for each scalar")]
fn new(frame: &New) -> String {
    let sorted =
        |all: &mut dyn Iterator<Item = String>| list(std::collections::BTreeSet::from_iter(all));
    match frame {
        New::Array { data, .. } | New::Push { data, .. } => list(data.iter().map(new)),
        New::Set { data, .. } => sorted(&mut data.iter().map(new)),
        New::Map { data, .. } => {
            sorted(&mut data.iter().map(|(key, value)| format!("{}={}", new(key), new(value))))
        }
        New::Boolean { data, .. } => data.to_string(),
        _ => frame
            .as_bytes()
            .map(word)
            .or_else(|| frame.to_string())
            .unwrap_or_else(|| "(nil)".to_owned()),
    }
}

fn list(all: impl IntoIterator<Item = String>) -> String {
    format!("[{}]", Vec::from_iter(all).join(" "))
}

fn word(bytes: &[u8]) -> String {
    let mut text = as_text(bytes);
    if let Some((at, _)) = text.char_indices().nth(CHARS_MAX) {
        text.replace_range(at.., "…");
    }
    if text.is_empty() || text.contains(' ') { format!("'{text}'") } else { text }
}
