//! Splits one direction of an HTTP/1 connection into heads and pieces of bodies.

use httparse::{EMPTY_HEADER, Header, Status};

const HEADERS_MAX: usize = 128;

/// What comes next in one direction.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Framing {
    #[default]
    Head,
    /// So many more bytes of a body.
    Sized(usize),
    /// The line with the size of a chunk.
    Chunk,
    /// So many more bytes of a chunk, and then its line break.
    InChunk(usize),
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
            Self::Sized(left) => {
                let len = left.min(bytes.len());
                *self = if len == left { Self::Head } else { Self::Sized(left - len) };
                Ok((Piece::Body(&bytes[..len]), len))
            }
            Self::Chunk => {
                let (start, len) = complete(httparse::parse_chunk_size(bytes))?;
                let len = usize::try_from(len).map_err(|_| Unframed::Malformed)?;
                // Only the last chunk can have trailers before its empty line.
                let end = if len == 0 { up_to_empty_line(&bytes[start..])? } else { 0 };
                *self = if len == 0 { Self::Head } else { Self::InChunk(len) };
                Ok((Piece::Body(&[]), start + end))
            }
            Self::InChunk(0) => {
                let len = up_to_empty_line(bytes)?;
                *self = Self::Chunk;
                Ok((Piece::Body(&[]), len))
            }
            Self::InChunk(left) => {
                let len = left.min(bytes.len());
                *self = Self::InChunk(left - len);
                Ok((Piece::Body(&bytes[..len]), len))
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

    fn parse(bytes: &[u8], expected: Expected) -> Result<(Self, usize), Unframed> {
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

/// The length of the header lines with which `bytes` begin, and of the empty line behind them.
fn up_to_empty_line(bytes: &[u8]) -> Result<usize, Unframed> {
    Ok(complete(httparse::parse_headers(bytes, &mut [EMPTY_HEADER; HEADERS_MAX]))?.0)
}

fn complete<T, E>(parsed: Result<Status<T>, E>) -> Result<T, Unframed> {
    match parsed {
        Ok(Status::Complete(value)) => Ok(value),
        Ok(Status::Partial) => Err(Unframed::Partial),
        Err(_) => Err(Unframed::Malformed),
    }
}
