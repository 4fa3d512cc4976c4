//! Splits one direction of an HTTP/1 connection into heads and pieces of bodies.

use std::collections::VecDeque;

use httparse::{EMPTY_HEADER, Header, Status};

use crate::page::sequence::Decoded;
use crate::text::as_text;

const HEADERS_MAX: usize = 128;

/// What comes next in one direction.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Framing {
    #[default]
    Head,
    /// A body of this length.
    Sized(usize),
    Chunk,
    /// A body that only the end of the connection ends.
    Rest,
}

/// The kind of the next message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Expected {
    Request,
    Response,
    /// The response to `HEAD`, which has no body whatever its headers say.
    ResponseToHead,
}

pub(crate) enum Piece<'a> {
    Head(Head),
    Body(&'a [u8]),
}

#[derive(Clone)]
pub(crate) struct Head {
    /// The method and the target, or the status and its reason.
    pub(crate) line: String,
    /// `None`: it is a request.
    pub(crate) status: Option<u16>,
    pub(crate) headers: Vec<(String, String)>,
}

/// Why there is no next piece.
pub(crate) enum Unframed {
    /// More bytes may complete it.
    Partial,
    Malformed,
}

impl Framing {
    /// The piece with which `bytes` begin, and the number of bytes that it takes.
    pub(crate) fn next<'a>(
        &mut self,
        bytes: &'a [u8],
        expected: Expected,
    ) -> Result<(Piece<'a>, usize), Unframed> {
        match *self {
            _ if bytes.is_empty() => Err(Unframed::Partial),
            Self::Head => {
                let (head, len) = Head::parse(bytes, expected)?;
                *self = head.framing(expected)?;
                Ok((Piece::Head(head), len))
            }
            Self::Sized(len) => {
                let body = bytes.get(..len).ok_or(Unframed::Partial)?;
                *self = Self::Head;
                Ok((Piece::Body(body), len))
            }
            Self::Chunk => {
                let (start, len) = complete(httparse::parse_chunk_size(bytes))?;
                let data = bytes[start..].get(..len as usize).ok_or(Unframed::Partial)?;
                // Only the last chunk can have trailers before its empty line.
                let mut trailers = [EMPTY_HEADER; HEADERS_MAX];
                let rest = &bytes[start + data.len()..];
                let (end, _) = complete(httparse::parse_headers(rest, &mut trailers))?;
                *self = if len == 0 { Self::Head } else { Self::Chunk };
                Ok((Piece::Body(data), start + data.len() + end))
            }
            Self::Rest => Ok((Piece::Body(bytes), bytes.len())),
        }
    }
}

impl Head {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        let (_, value) = self.headers.iter().find(|(own, _)| own.eq_ignore_ascii_case(name))?;
        Some(value)
    }

    /// The kind of the response to this request.
    pub(crate) fn response(&self) -> Expected {
        if self.line.starts_with("HEAD ") { Expected::ResponseToHead } else { Expected::Response }
    }

    pub(crate) fn parse(bytes: &[u8], expected: Expected) -> Result<(Self, usize), Unframed> {
        let mut room = [EMPTY_HEADER; HEADERS_MAX];
        if expected == Expected::Request {
            let mut request = httparse::Request::new(&mut room);
            let len = complete(request.parse(bytes))?;
            let (method, path) = request.method.zip(request.path).ok_or(Unframed::Malformed)?;
            return Ok((Self::new(format!("{method} {path}"), None, request.headers), len));
        }
        let mut response = httparse::Response::new(&mut room);
        let len = complete(response.parse(bytes))?;
        let (code, reason) = response.code.zip(response.reason).ok_or(Unframed::Malformed)?;
        Ok((Self::new(format!("{code} {reason}"), Some(code), response.headers), len))
    }

    fn new(line: String, status: Option<u16>, parsed: &[Header<'_>]) -> Self {
        let mut headers = Vec::new();
        for Header { name, value } in parsed {
            headers.push(((*name).to_owned(), String::from_utf8_lossy(value).into_owned()));
        }
        Self { line, status, headers }
    }

    /// What follows this head, by RFC 9112, section 6.3.
    fn framing(&self, expected: Expected) -> Result<Framing, Unframed> {
        if expected == Expected::ResponseToHead || matches!(self.status, Some(..200 | 204 | 304)) {
            return Ok(Framing::Head);
        } else if self.header("transfer-encoding").is_some() {
            return Ok(Framing::Chunk);
        }
        match self.header("content-length").map(str::parse) {
            Some(Ok(0)) => Ok(Framing::Head),
            Some(Ok(len)) => Ok(Framing::Sized(len)),
            Some(Err(_)) => Err(Unframed::Malformed),
            None if expected == Expected::Request => Ok(Framing::Head),
            None => Ok(Framing::Rest),
        }
    }
}

/// The first line and the body of each message of a client, and of its server.
pub fn decode([requests, responses]: [&[u8]; 2]) -> [Decoded; 2] {
    let mut awaited = VecDeque::new();
    [in_words(requests, false, &mut awaited), in_words(responses, true, &mut awaited)]
}

/// Each request adds the kind of its response to `awaited`, and each response takes one.
fn in_words(bytes: &[u8], is_reply: bool, awaited: &mut VecDeque<Expected>) -> Decoded {
    let (mut all, mut framing, mut start) = (Vec::new(), Framing::Head, 0);
    while framing != Framing::Rest {
        let response = awaited.front().copied().unwrap_or(Expected::Response);
        let expected = if is_reply { response } else { Expected::Request };
        let Ok((piece, len)) = framing.next(&bytes[start..], expected) else { break };
        let mut end = start + len;
        let text = match piece {
            Piece::Body(data) => as_text(data),
            Piece::Head(head) => {
                match head.status {
                    None => awaited.push_back(head.response()),
                    Some(..200) => {}
                    Some(_) => drop(awaited.pop_front()),
                }
                if let Framing::Sized(len) = framing {
                    let Some(body) = bytes[end..].get(..len) else { break };
                    (framing, end) = (Framing::Head, end + len);
                    match head.header("content-encoding") {
                        Some(how) => format!("{}: ({len} bytes of {how})", head.line),
                        None => format!("{}: {}", head.line, as_text(body)),
                    }
                } else {
                    head.line
                }
            }
        };
        all.push((start..end, text));
        start = end;
    }
    all
}

fn complete<T, E>(parsed: Result<Status<T>, E>) -> Result<T, Unframed> {
    match parsed {
        Ok(Status::Complete(value)) => Ok(value),
        Ok(Status::Partial) => Err(Unframed::Partial),
        Err(_) => Err(Unframed::Malformed),
    }
}
