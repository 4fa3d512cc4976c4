//! Finds the messages in the writes of a connection, and names them.
//!
//! A name leaves out what varies between runs of the same code, such as ids and values. HTTP/1 is
//! built in, and a system may add other [protocols](Protocol). Of all the rest, each write is a
//! message, named by its first words or by its size.

use crate::page::sequence::Decoded;
use crate::report::steps::Undecoded;
use crate::run::http::{Expected, Head};
use crate::text::{as_text, shorten};

const NAME_CHARS_MAX: usize = 100;
/// A protocol is given up if it finds no message in so many writes in a row, or bytes.
const PENDING_WRITES_MAX: u32 = 64;
const PENDING_BYTES_MAX: usize = 1 << 20;
/// So many responses to earlier requests may come during a large message.
const SKIPPED_TURNS_MAX: u32 = 4;

/// The decoder of one connection.
pub trait Protocol: Send {
    /// The whole messages with which `bytes` begin. The next call gets the rest again.
    fn decode(&mut self, is_reply: bool, bytes: &[u8]) -> Decoded;

    /// The part of a message's words that says what it asks for.
    fn name<'a>(&self, text: &'a str) -> &'a str;
}

/// Gets the first bytes of a client. `None`: it does not know their protocol.
pub type Detector = fn(&[u8]) -> Option<Box<dyn Protocol>>;

/// What one write is.
pub(super) enum Part {
    /// The beginning of a message.
    First(Label),
    /// More of the last message, as text.
    More(String),
    /// Nothing that a program has asked for, such as `100 Continue`.
    Silent,
}

/// A message in words.
pub(super) struct Label {
    pub(super) name: String,
    /// With its values.
    pub(super) text: String,
    /// Its length, if nothing else is known of it.
    pub(super) opaque_len: Option<usize>,
}

/// Reads both directions of one connection.
#[derive(Default)]
pub(super) enum Reader {
    #[default]
    New,
    Http,
    Decoded(Box<dyn Protocol>, [Pending; 2]),
    Unknown,
}

/// The beginning of a message that is not whole yet.
#[derive(Default)]
pub(super) struct Pending {
    bytes: Vec<u8>,
    writes: u32,
    /// How often the other side has taken its turn since the message began.
    turns: u32,
    /// The other side has written since the last write of this one.
    is_answered: bool,
    /// The message is too large to keep, and is skipped.
    is_skipped: bool,
}

impl Reader {
    pub(super) fn read(&mut self, is_reply: bool, bytes: &[u8], detect: Option<Detector>) -> Part {
        if matches!(self, Self::New | Self::Unknown) && !is_reply && http_target(bytes).is_some() {
            *self = Self::Http;
        } else if matches!(self, Self::New) {
            let protocol = detect.filter(|_| !is_reply).and_then(|detect| detect(bytes));
            *self = protocol.map_or(Self::Unknown, |own| Self::Decoded(own, Default::default()));
        }
        let part = match self {
            Self::New | Self::Unknown => None,
            Self::Http => Some(self.read_http(is_reply, bytes)),
            Self::Decoded(protocol, pending) => {
                pending[usize::from(is_reply)].read(&mut **protocol, is_reply, bytes)
            }
        };
        part.unwrap_or_else(|| {
            *self = Self::Unknown;
            Part::First(unknown(bytes))
        })
    }

    /// True if the next write is more of a message that is too large to decode. Such a message ends
    /// when the other side responds. If that has responded all along, the protocol is another one.
    pub(super) fn skips(&mut self, is_reply: bool) -> bool {
        let Self::Decoded(_, pending) = self else { return false };
        pending[usize::from(!is_reply)].is_answered = true;
        let own = &mut pending[usize::from(is_reply)];
        let is_answered = std::mem::take(&mut own.is_answered);
        if own.is_stuck() && own.turns <= SKIPPED_TURNS_MAX {
            *own = Pending { is_skipped: true, ..Pending::default() };
        }
        own.turns = if own.bytes.is_empty() { 0 } else { own.turns + u32::from(is_answered) };
        own.is_skipped &= !is_answered;
        own.is_skipped
    }

    /// Why it could not decode `bytes`, which it has just read.
    pub(super) fn undecoded(&self, bytes: &[u8]) -> Option<Undecoded> {
        let what = if is_tls(bytes) { Undecoded::Tls } else { Undecoded::Unknown };
        matches!(self, Self::Unknown).then_some(what)
    }

    fn read_http(&mut self, is_reply: bool, bytes: &[u8]) -> Part {
        let head = if is_reply { http_status(bytes) } else { http_target(bytes) };
        let Some(head) = head else { return Part::More(as_text(bytes)) };
        if head.starts_with("101") || head.starts_with("CONNECT ") {
            *self = Self::Unknown;
        } else if head.starts_with('1') {
            return Part::Silent;
        }
        let body = memchr::memmem::find(bytes, b"\r\n\r\n").map_or(&[][..], |at| &bytes[at..]);
        let name = if is_reply { as_text(head.as_bytes()) } else { name_of(without_query(head)) };
        let text = format!("{} {}", as_text(head.as_bytes()), as_text(body));
        Part::First(Label { name, text, opaque_len: None })
    }
}

impl Pending {
    const fn is_stuck(&self) -> bool {
        self.writes >= PENDING_WRITES_MAX || self.bytes.len() > PENDING_BYTES_MAX
    }

    /// `None`: the protocol cannot read the stream from here on.
    fn read(&mut self, protocol: &mut dyn Protocol, is_reply: bool, bytes: &[u8]) -> Option<Part> {
        let is_first = self.bytes.is_empty();
        if self.is_stuck() || is_first && is_tls(bytes) {
            return None;
        }
        self.bytes.extend_from_slice(bytes);
        let decoded = protocol.decode(is_reply, &self.bytes);
        self.bytes.drain(..decoded.last().map_or(0, |(part, _)| part.end));
        self.writes = if decoded.is_empty() { self.writes + 1 } else { 0 };

        let mut texts = Vec::from_iter(decoded.iter().map(|(_, text)| text.as_str()));
        texts.retain(|text| !text.is_empty());
        let text = as_text(texts.join(" | ").as_bytes());
        Some(if !is_first {
            Part::More(text)
        } else if !texts.is_empty() {
            let mut names = Vec::from_iter(texts.iter().map(|text| name_of(protocol.name(text))));
            names.dedup();
            let name = shorten(&names.join(" | "), NAME_CHARS_MAX);
            Part::First(Label { name, text, opaque_len: None })
        } else if self.bytes.is_empty() {
            Part::Silent
        } else {
            Part::First(unknown(bytes))
        })
    }
}

/// The label of bytes that no protocol knows.
pub(super) fn unknown(bytes: &[u8]) -> Label {
    const WORDS_MAX: usize = 4;
    let start = &bytes[..bytes.len().min(64)];
    let is_text = |byte: &&u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    if 10 * start.iter().filter(is_text).count() > 7 * start.len() && !is_tls(bytes) {
        let text = as_text(bytes);
        let words = text.split([' ', '·']).filter(|word| !word.is_empty());
        let name = name_of(&Vec::from_iter(words.take(WORDS_MAX)).join(" "));
        return Label { name, text, opaque_len: None };
    }
    let (len, unit) = (bytes.len(), if is_tls(bytes) { "bytes of TLS" } else { "bytes" });
    let name = format!("up to {} {unit}", len.next_power_of_two());
    Label { name, text: format!("{len} {unit}"), opaque_len: Some(len) }
}

pub(crate) fn is_tls(bytes: &[u8]) -> bool {
    matches!(bytes, [20..=23, 3, 0..=4, ..])
}

fn first_line(bytes: &[u8]) -> Option<&str> {
    Some(str::from_utf8(&bytes[..memchr::memchr(b'\n', bytes)?]).ok()?.trim_end())
}

/// The method and the target of the request with which `bytes` begin.
pub(crate) fn http_target(bytes: &[u8]) -> Option<&str> {
    let (request, version) = first_line(bytes)?.rsplit_once(' ')?;
    let is_method = request.split_once(' ')?.0.bytes().all(|byte| byte.is_ascii_uppercase());
    (is_method && version.starts_with("HTTP/1.")).then_some(request)
}

/// The part of a write of an HTTP request that can tell the operations of one route apart: the
/// query, a body of text, and headers such as `X-Amz-Target` and `SOAPAction`.
pub(super) fn operation(bytes: &[u8]) -> String {
    const HEADER_ENDS: [&str; 5] = ["target", "action", "operation", "method", "override"];
    let (mut text, mut body) = (String::new(), bytes);
    if let Ok((head, len)) = Head::parse(bytes, Expected::Request) {
        (text, body) = (head.line, &bytes[len..]);
        for (name, value) in &head.headers {
            if HEADER_ENDS.iter().any(|end| name.to_lowercase().ends_with(end)) {
                text.extend([" ", value]);
            }
        }
    }
    text + " " + str::from_utf8(body).unwrap_or_default()
}

fn http_status(bytes: &[u8]) -> Option<&str> {
    Some(first_line(bytes)?.strip_prefix("HTTP/1.")?.split_once(' ')?.1)
}

pub(crate) fn without_query(request: &str) -> &str {
    request.split_once('?').map_or(request, |(path, _)| path)
}

/// `text` with a star for each literal in single quotes, and for each id.
pub(crate) fn name_of(text: &str) -> String {
    // Two quotes in a row stand for one within a literal.
    let text = as_text(text.as_bytes()).replace("''", "");
    let bare = Vec::from_iter(text.split('\'').step_by(2)).join("*");
    shorten(&masked(&bare), NAME_CHARS_MAX)
}

/// `text` with a star for each word with a digit. The version of an API stays.
pub(super) fn masked(text: &str) -> String {
    let is_letter = |c: char| c.is_alphanumeric() || "-_".contains(c);
    let mut masked = String::new();
    for piece in text.split_inclusive(|c| !is_letter(c)) {
        let word = piece.trim_end_matches(|c| !is_letter(c));
        let is_version = word.len() == 2 && word.starts_with('v') && masked.ends_with('/');
        masked += if word.contains(char::is_numeric) && !is_version { "*" } else { word };
        masked += &piece[word.len()..];
    }
    masked
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What each write is, where a write that begins with `<` is the server's.
    fn parts(writes: &[&[u8]]) -> Vec<String> {
        let mut reader = Reader::default();
        let read = |bytes: &&[u8]| {
            let reply = bytes.strip_prefix(b"<");
            match reader.read(reply.is_some(), reply.unwrap_or(bytes), None) {
                Part::First(label) => label.name,
                Part::More(_) => "more".to_owned(),
                Part::Silent => "silent".to_owned(),
            }
        };
        writes.iter().map(read).collect()
    }

    #[test]
    fn a_name_has_no_ids_or_values() {
        assert_eq!(name_of("GET /v1/orders/0a1b-cdef-77/items"), "GET /v1/orders/*/items");
        assert_eq!(name_of("SET a = 'it''s',\n b = -1.5"), "SET a = *, b = *.*");
    }

    #[test]
    fn an_http_message_may_take_several_writes_until_the_protocol_changes() {
        let writes: [&[u8]; 7] = [
            b"PUT /a/7?key=x HTTP/1.1\r\n\r\n",
            b"<HTTP/1.1 100 Continue\r\n\r\n",
            b"body",
            b"<HTTP/1.1 201 Created\r\n\r\n",
            b"GET /ws HTTP/1.1\r\n\r\n",
            b"<HTTP/1.1 101 Go\r\n\r\n",
            b"\x81\0\0",
        ];
        let names =
            ["PUT /a/*", "silent", "more", "201 Created", "GET /ws", "101 Go", "up to 4 bytes"];
        assert_eq!(parts(&writes), names);
    }

    #[test]
    fn an_unknown_protocol_is_named_by_its_words_or_its_size() {
        let writes: [&[u8]; 3] = [b"PUB jobs 12\r\n", b"\x17\x03\x03\0\x01a", b""];
        assert_eq!(parts(&writes), ["PUB jobs *", "up to 8 bytes of TLS", "up to 1 bytes"]);
    }
}
