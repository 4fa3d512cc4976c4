//! RESP 2 and 3, the protocols of Valkey and Redis.

use redis_protocol::resp2::types::OwnedFrame as Old;
use redis_protocol::resp3::types::{OwnedFrame as New, Resp3Frame as _};
use redis_protocol::{resp2, resp3};
use starling_harness::internal::{Effect, Frame, Next, Protocol, as_text};

/// The parsers recurse without a limit. A message with more lists is not decoded.
const LISTS_MAX: usize = 1_000;
/// A longer value, such as a script, would hide those behind it.
const CHARS_MAX: usize = 200;

/// The commands that change no key.
const READS: &str = "auth bitcount dbsize exists get getbit getrange hello hexists hget hgetall \
    hkeys hlen hmget hscan hvals info keys lindex llen lpos lrange mget ping pttl scan scard \
    select sismember smembers smismember sscan strlen time ttl type unwatch watch xlen xrange \
    xread xrevrange zcard zcount zrange zrangebyscore zrank zrevrange zrevrangebyscore zscan \
    zscore";

/// The length and the words of a message.
type Words = (usize, String);

#[derive(Default)]
pub(super) struct Resp {
    /// The client has sent `MULTI`, so its commands wait for `EXEC`.
    is_queueing: bool,
}

impl Protocol for Resp {
    fn next(&mut self, is_reply: bool, bytes: &[u8]) -> Next {
        let Some((len, text)) = snapshot(bytes).or_else(|| next(with_few_lists(bytes))) else {
            return Next::Partial;
        };
        // What the server sends without a request is news for the client.
        let effect = if is_reply { Effect::Lasting } else { self.effect(&text) };
        let name = name(&text).to_owned();
        Next::Frame(Frame::message(len, text, &name, effect))
    }
}

impl Resp {
    fn effect(&mut self, command: &str) -> Effect {
        let command = command.to_ascii_lowercase();
        let words = Vec::from_iter(command.split(' '));
        match words[..] {
            ["multi"] => {
                self.is_queueing = true;
                Effect::Uncommitted
            }
            ["exec" | "discard" | "reset"] => {
                self.is_queueing = false;
                Effect::Lasting
            }
            _ if self.is_queueing => Effect::Uncommitted,
            ["client", "setinfo" | "setname", ..] => Effect::Read,
            [verb, ..] if READS.split(' ').any(|read| read == verb) => Effect::Read,
            // With `NX` it takes a lock.
            ["setex" | "psetex", ..] | ["set", .., "ex" | "px", _] if !words.contains(&"nx") => {
                Effect::Expiring
            }
            _ => Effect::Lasting,
        }
    }
}

/// The command and its key, but no password.
fn name(text: &str) -> &str {
    let is_secret = text.get(..5).is_some_and(|start| start.eq_ignore_ascii_case("AUTH "));
    let end = text.match_indices(' ').nth(if is_secret { 0 } else { 1 });
    end.map_or(text, |(at, _)| &text[..at])
}

/// As much of `bytes` as the parsers can read without nesting too deeply.
fn with_few_lists(bytes: &[u8]) -> &[u8] {
    const LISTS: &[u8] = b"*%~>|";
    if !LISTS.contains(&bytes[0]) {
        return bytes;
    }
    let is_list = |at: &usize| {
        LISTS.contains(&bytes[at - 1]) && (bytes[*at].is_ascii_digit() || bytes[*at] == b'+')
    };
    &bytes[..(1..bytes.len()).filter(is_list).nth(LISTS_MAX).unwrap_or(bytes.len())]
}

/// What a primary sends to a new replica before its commands: empty lines, and then a file. That
/// has no CRLF behind it, and either a length or a mark for its end.
fn snapshot(bytes: &[u8]) -> Option<Words> {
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

fn next(bytes: &[u8]) -> Option<Words> {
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
