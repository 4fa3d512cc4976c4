//! HTTP/1: the first line and the body of each message.

use std::collections::VecDeque;

use httparse::{EMPTY_HEADER, Header, Status};
use starling_harness::internal::{Decoded, as_text};

use super::{Next, each};

const HEADERS_MAX: usize = 128;

/// What comes next in one direction.
#[derive(Clone, Copy, Default)]
enum Part {
    #[default]
    Head,
    Chunk,
    /// Bytes up to the end of the connection.
    Rest,
}

pub(super) fn decode([requests, responses]: [&[u8]; 2]) -> [Decoded; 2] {
    let (mut parts, mut are_head) = ([Part::Head; 2], VecDeque::new());
    let requests = each(requests, |bytes| {
        parts[0].next(bytes, |part| {
            let mut headers = [EMPTY_HEADER; HEADERS_MAX];
            let mut request = httparse::Request::new(&mut headers);
            let Status::Complete(len) = request.parse(bytes).ok()? else { return None };
            are_head.push_back(request.method == Some("HEAD"));
            part.with_body(
                (len, format!("{} {}", request.method?, request.path?)),
                request.headers,
                bytes,
            )
        })
    });
    let responses = each(responses, |bytes| {
        parts[1].next(bytes, |part| {
            let mut headers = [EMPTY_HEADER; HEADERS_MAX];
            let mut response = httparse::Response::new(&mut headers);
            let Status::Complete(len) = response.parse(bytes).ok()? else { return None };
            let (code, reason) = response.code.zip(response.reason)?;
            let head = (len, format!("{code} {reason}"));
            if code < 200 || are_head.pop_front() == Some(true) || [204, 304].contains(&code) {
                return Some(head);
            }
            *part = Part::Rest;
            part.with_body(head, response.headers, bytes)
        })
    });
    [requests, responses]
}

impl Part {
    fn next(&mut self, bytes: &[u8], head: impl FnOnce(&mut Self) -> Next) -> Next {
        match self {
            Self::Head => head(self),
            Self::Rest => None,
            Self::Chunk => {
                let Status::Complete((start, len)) = httparse::parse_chunk_size(bytes).ok()? else {
                    return None;
                };
                let data = bytes[start..].get(..len as usize)?;
                // Only the last chunk can have trailers before its empty line.
                let mut trailers = [EMPTY_HEADER; HEADERS_MAX];
                let Status::Complete((end, _)) =
                    httparse::parse_headers(&bytes[start + data.len()..], &mut trailers).ok()?
                else {
                    return None;
                };
                *self = if len == 0 { Self::Head } else { Self::Chunk };
                Some((start + data.len() + end, as_text(data)))
            }
        }
    }

    /// Adds a body of a known length to the head with which `bytes` begin.
    fn with_body(
        &mut self,
        (len, line): (usize, String),
        headers: &[Header<'_>],
        bytes: &[u8],
    ) -> Next {
        let value = |name: &str| {
            str::from_utf8(headers.iter().find(|one| one.name.eq_ignore_ascii_case(name))?.value)
                .ok()
        };
        if value("transfer-encoding").is_some() {
            *self = Self::Chunk;
        } else if let Some(more) = value("content-length") {
            *self = Self::Head;
            let body = bytes[len..].get(..more.parse().ok()?)?;
            let text = value("content-encoding")
                .map_or_else(|| as_text(body), |how| format!("({more} bytes of {how})"));
            return Some((
                len + body.len(),
                if body.is_empty() { line } else { format!("{line}: {text}") },
            ));
        }
        Some((len, line))
    }
}
