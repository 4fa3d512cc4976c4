//! The decoders of the protocols that the harness does not know itself. It has HTTP/1.
//!
//! They name the steps of `explore`, tell what each can change, and put the messages on a page into
//! words. The first bytes of a connection tell its protocol.

mod http2;
mod mysql;
mod postgresql;
mod resp;
mod sql;
#[cfg(test)]
mod tests;

use starling_harness::internal::Protocol;

/// The most prepared statements that a decoder remembers for one connection.
const STATEMENTS_MAX: usize = 4_096;

/// The protocol of a connection whose first write has these bytes.
pub(super) fn detect(is_reply: bool, bytes: &[u8]) -> Option<Box<dyn Protocol>> {
    match bytes {
        _ if http2::is_opening(is_reply, bytes) => Some(Box::new(http2::Http2::new())),
        _ if is_reply => mysql::Mysql::greeted_with(bytes).map(|own| Box::new(own) as _),
        [0, 0, _, _, 0, 3, 0, ..] | [0, 0, 0, _, 4, 210, 22, ..] => {
            Some(Box::new(postgresql::Postgresql::default()))
        }
        [b'*', b'0'..=b'9', ..] => Some(Box::new(resp::Resp::default())),
        _ => None,
    }
}
