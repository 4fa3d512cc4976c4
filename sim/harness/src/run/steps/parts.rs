//! Tells which messages a write begins or continues.
//!
//! All messages of one stream that begin in the same write are one step. In a protocol that no
//! decoder knows, each write is a message, named by its first words or by its size.

use std::ops::Range;

use crate::report::steps::{Effect, Medium, Undecoded};
use crate::run::decode::names::{NAME_CHARS_MAX, is_tls, name_of};
use crate::run::decode::reader::{Reading, Rest};
use crate::run::decode::{Frame, FrameKind};
use crate::text::{as_text, shorten};

/// What one write has for one stream.
pub(super) struct Part {
    pub(super) stream: u32,
    /// False: it is more of the last message, and its label has no name.
    pub(super) is_first: bool,
    pub(super) label: Label,
    /// See [`Frame::operation`].
    pub(super) operation: String,
    /// Where its bytes are in the write.
    pub(super) bytes: Vec<Range<usize>>,
}

/// A step in words.
pub(super) struct Label {
    pub(super) name: String,
    /// With its values.
    pub(super) text: String,
    pub(super) effect: Effect,
    pub(super) medium: Medium,
    /// Its length, if nothing else is known of it.
    pub(super) opaque_len: Option<usize>,
    /// Why it has no proper name.
    pub(super) undecoded: Option<Undecoded>,
}

impl Label {
    /// A step that may change anything.
    pub(super) const fn new(name: String, text: String, medium: Medium) -> Self {
        Self { name, text, effect: Effect::Lasting, medium, opaque_len: None, undecoded: None }
    }

    /// The label of bytes that no protocol knows.
    pub(super) fn unknown(bytes: &[u8], medium: Medium) -> Self {
        const WORDS_MAX: usize = 4;
        let start = &bytes[..bytes.len().min(64)];
        let is_text = |byte: &&u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
        if 10 * start.iter().filter(is_text).count() > 7 * start.len() && !is_tls(bytes) {
            let text = as_text(bytes);
            let words = text.split([' ', '·']).filter(|word| !word.is_empty());
            let name = name_of(&Vec::from_iter(words.take(WORDS_MAX)).join(" "));
            return Self::new(name, text, medium);
        }
        let (len, unit) = (bytes.len(), if is_tls(bytes) { "bytes of TLS" } else { "bytes" });
        let name = format!("up to {} {unit}", len.next_power_of_two());
        Self { opaque_len: Some(len), ..Self::new(name, format!("{len} {unit}"), medium) }
    }
}

/// The parts of the write `bytes`. It has none if no program has asked for it.
pub(super) fn of(reading: &Reading, bytes: &[u8]) -> Vec<Part> {
    let mut streams = Vec::new();
    for frame in reading.frames.iter().filter(|frame| is_of_message(frame)) {
        if !streams.contains(&frame.stream) {
            streams.push(frame.stream);
        }
    }
    if !streams.is_empty() {
        return streams.into_iter().map(|stream| of_stream(reading, stream)).collect();
    }
    let mut label = Label::unknown(bytes, Medium::Stream);
    let is_first = match reading.rest {
        Rest::Nothing if reading.earlier_len == 0 => return Vec::new(),
        Rest::Nothing | Rest::Pending => reading.earlier_len == 0,
        Rest::Skipped => false,
        Rest::Undecoded => {
            let what = if is_tls(bytes) { Undecoded::Tls } else { Undecoded::Unknown };
            label.undecoded = Some(what);
            true
        }
    };
    if !is_first {
        (label.text, label.effect) = (String::new(), Effect::Read);
    }
    let bytes = std::iter::once(0..bytes.len()).collect();
    vec![Part { stream: 0, is_first, label, operation: String::new(), bytes }]
}

const fn is_of_message(frame: &Frame) -> bool {
    !matches!(frame.kind, FrameKind::Control)
}

fn of_stream(reading: &Reading, stream: u32) -> Part {
    let (mut headings, mut text, mut operation) = (Vec::new(), String::new(), String::new());
    let mut is_first = None;
    for frame in reading.frames.iter().filter(|one| one.stream == stream && is_of_message(one)) {
        let mut gap = " ";
        if let FrameKind::Begins(heading) = &frame.kind {
            headings.push(heading);
            gap = " | ";
        }
        is_first.get_or_insert(!headings.is_empty());
        if !frame.text.is_empty() {
            text.extend([if text.is_empty() { "" } else { gap }, &frame.text]);
        }
        operation.extend([" ", &frame.operation]);
    }
    let mut medium = headings.first().map_or(Medium::Stream, |first| first.medium);
    let mut names = Vec::from_iter(headings.iter().map(|heading| heading.name.as_str()));
    names.dedup();
    if medium == Medium::Http {
        // Pipelined requests get their responses one by one.
        names.truncate(1);
    } else if !reading.was_server_between_frames {
        medium = Medium::Stream;
    }
    let name = shorten(&names.join(" | "), NAME_CHARS_MAX);
    let effect = headings.iter().map(|heading| heading.effect).max().unwrap_or(Effect::Read);
    let label = Label { effect, ..Label::new(name, as_text(text.as_bytes()), medium) };
    // The message of the earlier bytes has begun as an unknown one, on the stream 0.
    let is_first = is_first == Some(true) && (reading.earlier_len == 0 || stream != 0);
    Part { stream, is_first, label, operation, bytes: ranges(reading, stream) }
}

/// Where the messages of `stream` are in the write.
fn ranges(reading: &Reading, stream: u32) -> Vec<Range<usize>> {
    let (mut ranges, mut start) = (Vec::new(), 0_usize);
    let in_write = |at: usize| at.saturating_sub(reading.earlier_len);
    for frame in &reading.frames {
        if frame.stream == stream && is_of_message(frame) {
            ranges.push(in_write(start)..in_write(start + frame.len));
        }
        start += frame.len;
    }
    ranges
}

#[cfg(test)]
mod tests {
    use crate::run::decode::reader::Reader;

    /// What each write is, where a write that begins with `<` is the server's.
    fn parts(writes: &[&[u8]]) -> Vec<String> {
        let mut reader = Reader::newest(None);
        let read = |bytes: &&[u8]| {
            let reply = bytes.strip_prefix(b"<");
            let bytes = reply.unwrap_or(bytes);
            match super::of(&reader.read(reply.is_some(), bytes), bytes).pop() {
                Some(part) if part.is_first => part.label.name,
                Some(_) => "more".to_owned(),
                None => "silent".to_owned(),
            }
        };
        writes.iter().map(read).collect()
    }

    #[test]
    fn an_http_message_may_take_several_writes_until_the_protocol_changes() {
        let writes: [&[u8]; 7] = [
            b"PUT /a/7?key=x HTTP/1.1\r\nContent-Length: 4\r\n\r\n",
            b"<HTTP/1.1 100 Continue\r\n\r\n",
            b"body",
            b"<HTTP/1.1 204 Done\r\n\r\n",
            b"GET /ws HTTP/1.1\r\n\r\n",
            b"<HTTP/1.1 101 Go\r\n\r\n",
            b"\x81\0\0",
        ];
        let names =
            ["PUT /a/*", "silent", "more", "204 Done", "GET /ws", "101 Go", "up to 4 bytes"];
        assert_eq!(parts(&writes), names);
    }

    #[test]
    fn neither_a_body_nor_a_split_head_begins_a_message() {
        let writes: [&[u8]; 9] = [
            b"POST /a HTTP/1.1\r\n",
            b"Transfer-Encoding: chunked\r\n\r\n",
            b"13",
            b"\r\n",
            b"GET /b HTTP/1.1\r\n\r\n",
            b"\r\n",
            b"0\r\n\r\n",
            b"GET /c HTTP/1.1\r\nno header\r\n\r\n",
            b"GET /d HTTP/1.1\r\n\r\n",
        ];
        let names = ["POST /a", "more", "more", "more", "more", "more", "more", "GET /c", "GET /d"];
        assert_eq!(parts(&writes), names);
    }

    #[test]
    fn an_unknown_protocol_is_named_by_its_words_or_its_size() {
        let writes: [&[u8]; 3] = [b"PUB jobs 12\r\n", b"\x17\x03\x03\0\x01a", b""];
        assert_eq!(parts(&writes), ["PUB jobs *", "up to 8 bytes of TLS", "up to 1 bytes"]);
    }
}
