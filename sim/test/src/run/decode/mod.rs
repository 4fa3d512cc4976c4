//! Puts the bytes of a connection into words, for the page of a failure.
//!
//! The first bytes of the client tell the protocol. Decoding ends at the first message that is
//! broken or cut short, and the page shows the rest as text.

mod http;
mod postgresql;
mod resp;
#[cfg(test)]
mod tests;

use starling_harness::internal::Decoded;

/// The length and the words of the message with which some bytes begin.
type Next = Option<(usize, String)>;

/// Gets what the client and the server have sent.
pub(super) fn decode(streams: [&[u8]; 2]) -> [Decoded; 2] {
    match streams[0] {
        [0x16, 3, ..] => streams.map(|bytes| each(bytes, tls)),
        [0, 0, _, _, 0, 3, 0, ..] | [0, 0, 0, _, 4, 210, 22, ..] => postgresql::decode(streams),
        [b'*', b'0'..=b'9', ..] => resp::decode(streams),
        _ => http::decode(streams),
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
