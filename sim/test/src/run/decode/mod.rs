//! Puts the bytes of a connection into words, for the page of a failure and the names of steps.
//!
//! The first bytes of the client tell the protocol. Decoding ends at the first message that is
//! broken or cut short, and the page shows the rest as text.

mod postgresql;
mod resp;
#[cfg(test)]
mod tests;

use starling_harness::internal::{Decoded, Protocol, decode_http};

/// The length and the words of the message with which some bytes begin.
type Next = Option<(usize, String)>;

/// Gets what the client and the server have sent.
pub(super) fn decode(streams: [&[u8]; 2]) -> [Decoded; 2] {
    match (streams[0], detect(streams[0])) {
        ([0x16, 3, ..], _) => streams.map(|bytes| each(bytes, tls)),
        (_, Some(mut protocol)) => {
            [protocol.decode(false, streams[0]), protocol.decode(true, streams[1])]
        }
        (_, None) => decode_http(streams),
    }
}

/// The protocol of a client that begins with these bytes. The harness knows HTTP and TLS itself.
pub(super) fn detect(bytes: &[u8]) -> Option<Box<dyn Protocol>> {
    match bytes {
        [0, 0, _, _, 0, 3, 0, ..] | [0, 0, 0, _, 4, 210, 22, ..] => {
            Some(Box::new(postgresql::Postgresql::default()))
        }
        [b'*', b'0'..=b'9', ..] => Some(Box::new(resp::Resp)),
        _ => None,
    }
}

fn each(bytes: &[u8], mut next: impl FnMut(&[u8]) -> Next) -> Decoded {
    let (mut all, mut start) = (Vec::new(), 0);
    while let Some((len, text)) =
        next(&bytes[start..]).filter(|(len, _)| (1..=bytes.len() - start).contains(len))
    {
        all.push((start..start + len, text));
        start += len;
    }
    all
}

fn tls(bytes: &[u8]) -> Next {
    let [20..=23, 3, _, high, low, ..] = *bytes else { return None };
    let len = usize::from(u16::from_be_bytes([high, low]));
    Some((5 + len, format!("TLS, {len} bytes")))
}
