//! One request or one response of a test, as far as it has arrived.

use std::collections::BTreeSet;

use crate::run::http::{Expected, Framing, Head, Piece, Unframed};

/// A longer HTTP message is passed on unread.
const HTTP_BYTES_MAX: usize = 8 << 20;
/// So much is kept of a message that is not read.
const UNREAD_BYTES_MAX: usize = 4 << 10;

pub(in crate::system::run) type Words = BTreeSet<String>;

#[derive(Clone, Default)]
pub(in crate::system::run) struct Message {
    /// As they were sent. Of an unread message, only the first ones.
    pub(super) bytes: Vec<u8>,
    pub(super) len: usize,
    pub(super) head: Option<Head>,
    /// Without the frames of its chunks.
    pub(super) body: Vec<u8>,
    pub(super) framing: Framing,
    pub(super) reading: Reading,
    /// The number of bytes that `head` and `body` account for.
    parsed: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Reading {
    /// It is in another protocol than HTTP/1, malformed, or too long.
    #[default]
    Unread,
    Partial(Expected),
    Whole,
}

impl Message {
    /// An HTTP message of which nothing has arrived.
    pub(super) fn http(expected: Expected) -> Self {
        Self { reading: Reading::Partial(expected), ..Self::default() }
    }

    /// Adds bytes. Returns the interim responses among them, such as `100 Continue`.
    pub(super) fn push(&mut self, bytes: &[u8]) -> Vec<u8> {
        self.len += bytes.len();
        let mut interim = Vec::new();
        if self.reading == Reading::Unread {
            let room = UNREAD_BYTES_MAX.saturating_sub(self.bytes.len());
            self.bytes.extend(bytes.iter().take(room));
            return interim;
        }
        self.bytes.extend_from_slice(bytes);
        while let Reading::Partial(expected) = self.reading {
            match self.framing.next(&self.bytes[self.parsed..], expected) {
                Ok((Piece::Head(Head { status: Some(100 | 102..200), .. }), len)) => {
                    interim.extend(self.bytes.drain(..len));
                }
                Ok((piece, len)) => {
                    match piece {
                        Piece::Head(head) => self.head = Some(head),
                        Piece::Body(data) => self.body.extend_from_slice(data),
                    }
                    self.parsed += len;
                    if self.framing == Framing::Head {
                        self.reading = Reading::Whole;
                    }
                }
                Err(Unframed::Partial) => break,
                Err(Unframed::Malformed) => self.reading = Reading::Unread,
            }
        }
        let has_more = self.is_whole() && self.parsed < self.bytes.len();
        let is_tunnel = self.status() == Some(101) || self.line().starts_with("CONNECT ");
        if has_more || is_tunnel || self.len > HTTP_BYTES_MAX {
            self.reading = Reading::Unread;
        }
        interim
    }

    /// Notes that its sender has ended the stream.
    pub(super) fn finish(&mut self) {
        if self.is_partial() && self.framing == Framing::Rest {
            self.reading = Reading::Whole;
        }
    }

    pub(super) fn is_whole(&self) -> bool {
        self.reading == Reading::Whole
    }

    pub(super) const fn is_partial(&self) -> bool {
        matches!(self.reading, Reading::Partial(_))
    }

    pub(super) fn asks_to_close(&self) -> bool {
        let value = self.head.as_ref().and_then(|head| head.header("connection"));
        value.is_some_and(|value| value.eq_ignore_ascii_case("close"))
    }

    pub(super) fn status(&self) -> Option<u16> {
        self.head.as_ref()?.status
    }

    /// Its first line without the version. Empty if it has none.
    pub(super) fn line(&self) -> &str {
        self.head.as_ref().map_or("", |head| &head.line)
    }

    /// What it says, without the headers and the status. A compressed body is left out.
    pub(super) fn text(&self) -> String {
        let Some(head) = &self.head else { return String::from_utf8_lossy(&self.bytes).into() };
        let is_plain = head.header("content-encoding").is_none();
        let body = String::from_utf8_lossy(if is_plain { &self.body } else { &[] });
        if head.status.is_some() { body.into() } else { format!("{} {body}", head.line) }
    }

    pub(super) fn words(&self) -> Words {
        words(&self.text()).map(str::to_owned).collect()
    }

    /// A response in a few words.
    pub(super) fn summary(&self) -> String {
        if !self.is_whole() {
            return "no whole response".to_owned();
        }
        let text = crate::text::as_text(format!("{} {}", self.line(), self.text()).as_bytes());
        format!("`{}`", crate::text::shorten(&text, 120))
    }
}

/// The words of `text`. An id, a time or a decimal number is one word.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(is_gap).map(|word| word.trim_matches(JOINTS)).filter(|word| !word.is_empty())
}

/// The signs that can stand within a word.
const JOINTS: [char; 4] = ['-', '_', '.', ':'];

pub(super) fn is_gap(letter: char) -> bool {
    !letter.is_alphanumeric() && !JOINTS.contains(&letter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_whole_with_its_last_byte_wherever_it_is_split() {
        let interim = "HTTP/1.1 100 Continue\r\n\r\n";
        for rest in [
            "Content-Length: 4\r\n\r\nmilk",
            "Transfer-Encoding: chunked\r\n\r\n1\r\nm\r\n3\r\nilk\r\n0\r\nA: b\r\n\r\n",
        ] {
            let all = format!("{interim}HTTP/1.1 200 OK\r\n{rest}").into_bytes();
            for at in 0..all.len() {
                let mut message = Message::http(Expected::Response);
                let mut early = message.push(&all[..at]);
                assert!(message.is_partial());
                early.extend(message.push(&all[at..]));
                assert!(message.is_whole() && message.body == b"milk");
                assert_eq!([early, message.bytes].concat(), all);
            }
        }
    }

    #[test]
    fn what_is_not_one_http_message_stays_unread() {
        for text in [
            "+OK\r\n",
            "HTTP/1.1 101 Go\r\n\r\n",
            "HTTP/1.1 204 None\r\n\r\nmore",
            "HTTP/1.1 200 OK\r\nContent-Length: -1\r\n\r\n",
        ] {
            let mut message = Message::http(Expected::Response);
            message.push(text.as_bytes());
            assert!(message.reading == Reading::Unread && message.bytes == text.as_bytes());
        }
    }
}
