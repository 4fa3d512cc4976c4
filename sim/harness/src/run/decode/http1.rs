//! The decoder of HTTP/1. It keeps no body, so a message may have any size.

use std::collections::VecDeque;

use super::names::{name_of, without_query};
use super::{Frame, FrameKind, Heading, Medium, Next, Protocol};
use crate::report::steps::Effect;
use crate::run::http::{Expected, Framing, Head, Piece, Unframed};
use crate::text::as_text;

/// The most requests whose responses are awaited.
const AWAITED_MAX: usize = 1_024;
/// Bytes without a line break are no start line if they are more than this.
const LINE_BYTES_MAX: usize = 8 << 10;
/// Headers such as `X-Amz-Target` and `SOAPAction` name the operation of a request.
const OPERATION_HEADER_ENDS: [&str; 5] = ["target", "action", "operation", "method", "override"];

#[derive(Default)]
pub(super) struct Http1 {
    /// The client's, and the server's.
    sides: [Side; 2],
    /// The kinds of the responses that are due.
    awaited: VecDeque<Expected>,
    /// The connection has become a tunnel, or has changed its protocol.
    is_over: bool,
}

#[derive(Default)]
struct Side {
    framing: Framing,
    /// The start line of the next head has had its frame.
    has_begun: bool,
    /// The body is compressed, and its length has been shown in its place.
    is_hidden: bool,
}

impl Protocol for Http1 {
    fn next(&mut self, is_reply: bool, bytes: &[u8]) -> Next {
        let side = &mut self.sides[usize::from(is_reply)];
        if self.is_over {
            return Next::Foreign;
        } else if side.framing == Framing::Head && !side.has_begun {
            return self.begin(is_reply, bytes);
        }
        let response = self.awaited.front().copied().unwrap_or(Expected::Response);
        let is_sized = matches!(side.framing, Framing::Sized(_));
        match side.framing.next(bytes, if is_reply { response } else { Expected::Request }) {
            Ok((Piece::Head(head), len)) => Next::Frame(self.end_head(is_reply, &head, len)),
            Ok((Piece::Body(data), len)) => {
                let text = if side.is_hidden { String::new() } else { as_text(data) };
                let kind = if is_sized { FrameKind::Rest } else { FrameKind::Item };
                let mut frame = Frame::new(len, kind, text);
                if !is_reply {
                    frame.operation = str::from_utf8(data).unwrap_or_default().to_owned();
                }
                Next::Frame(frame)
            }
            Err(Unframed::Partial) if side.has_begun => Next::Partial,
            // The line of a chunk belongs to the message too.
            Err(Unframed::Partial) => Next::Frame(Frame::new(0, FrameKind::Item, String::new())),
            Err(Unframed::Malformed) => {
                *side = Side::default();
                unframed(bytes)
            }
        }
    }

    fn error_response(&self, _stream: u32, status: u32) -> Vec<u8> {
        let head = match status {
            429 => "Too Many Requests\r\nRetry-After: 1",
            503 => "Service Unavailable",
            504 => "Gateway Timeout",
            _ => "Error",
        };
        let rest = "Content-Length: 0\r\nConnection: close";
        format!("HTTP/1.1 {status} {head}\r\n{rest}\r\n\r\n").into_bytes()
    }
}

impl Http1 {
    /// Names a message by its start line, since the rest of its head may come in later writes.
    fn begin(&mut self, is_reply: bool, bytes: &[u8]) -> Next {
        let Some(line) = (if is_reply { http_status(bytes) } else { http_target(bytes) }) else {
            let may_grow = bytes.len() < LINE_BYTES_MAX && bytes.iter().all(is_of_line);
            return if may_grow { Next::Partial } else { unframed(bytes) };
        };
        self.sides[usize::from(is_reply)] = Side { has_begun: true, ..Side::default() };
        self.is_over = line.starts_with("101") || line.starts_with("CONNECT ");
        let (text, is_read) = (as_text(line.as_bytes()), is_safe(line));
        let kind = if is_reply && line.starts_with('1') && !self.is_over {
            FrameKind::Control
        } else {
            let name = if is_reply { text.clone() } else { name_of(without_query(line)) };
            let effect = if is_read { Effect::Read } else { Effect::Lasting };
            let medium = if self.is_over { Medium::Stream } else { Medium::Http };
            FrameKind::Begins(Heading::new(name, effect, medium))
        };
        Next::Frame(Frame::new(if self.is_over { bytes.len() } else { 0 }, kind, text))
    }

    fn end_head(&mut self, is_reply: bool, head: &Head, len: usize) -> Frame {
        let mut frame = Frame::new(len, FrameKind::Rest, String::new());
        match head.status {
            None => {
                if self.awaited.len() < AWAITED_MAX {
                    self.awaited.push_back(head.response());
                }
                frame.operation.clone_from(&head.line);
                for (name, value) in &head.headers {
                    if OPERATION_HEADER_ENDS.iter().any(|end| name.to_lowercase().ends_with(end)) {
                        frame.operation.extend([" ", value]);
                    }
                }
            }
            Some(..200) => frame.kind = FrameKind::Control,
            Some(_) => drop(self.awaited.pop_front()),
        }
        let side = &mut self.sides[usize::from(is_reply)];
        side.has_begun = false;
        if let (Framing::Sized(len), Some(how)) = (side.framing, head.header("content-encoding")) {
            side.is_hidden = true;
            frame.text = as_text(format!("({len} bytes of {how})").as_bytes());
        }
        frame
    }
}

/// The method and the target of the request with which `bytes` begin.
pub(crate) fn http_target(bytes: &[u8]) -> Option<&str> {
    let (request, version) = first_line(bytes)?.rsplit_once(' ')?;
    let is_method = request.split_once(' ')?.0.bytes().all(|byte| byte.is_ascii_uppercase());
    (is_method && version.starts_with("HTTP/1.")).then_some(request)
}

fn http_status(bytes: &[u8]) -> Option<&str> {
    Some(first_line(bytes)?.strip_prefix("HTTP/1.")?.split_once(' ')?.1)
}

fn first_line(bytes: &[u8]) -> Option<&str> {
    Some(str::from_utf8(&bytes[..memchr::memchr(b'\n', bytes)?]).ok()?.trim_end())
}

const fn is_of_line(byte: &u8) -> bool {
    matches!(byte, b' ' | b'\r') || byte.is_ascii_graphic()
}

/// True if RFC 9110 calls the request with this start line safe.
fn is_safe(line: &str) -> bool {
    ["GET ", "HEAD ", "OPTIONS "].iter().any(|method| line.starts_with(method))
}

/// Bytes that fit no framing count as more of the last message, up to the next start line.
fn unframed(bytes: &[u8]) -> Next {
    Next::Frame(Frame::new(bytes.len(), FrameKind::Item, as_text(bytes)))
}
