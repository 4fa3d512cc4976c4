//! The `Causal-Context` token: a causal context as text that a client carries from a read to its
//! next write.
//!
//! The client does not have to understand it. It sends the token back, and the node learns which
//! values the client has seen.
//!
//! ```text
//! base64url, no padding, of:
//!   version 1 (1 byte) | fingerprint of the key (4) | context | crc32 of all before (4)
//!   version 2 (1 byte) | fingerprint of the key (4) | newest stamp, varint | context | crc32 (4)
//!   version 3 (1 byte) | as version 2, the context in its short encoding
//! ```
//!
//! Version 2 is for buckets where the last write wins. No write in the context has a higher stamp
//! than the newest one ([`lww`](super::object::lww)). In other buckets it is for keys with an
//! expired value, and the stamp is the latest expiry that has passed.
//!
//! Version 3 is for long contexts. Each replica bounds its own
//! ([`pruning`](super::object::pruning)), but a read joins those of several replicas, which after
//! an outage may have little in common. If even this form is too long, the token leaves out the
//! oldest actors. So a node accepts each token that a node has given. A write with such a token
//! does not replace the values of those actors: they stay beside it, and the next write with a new
//! token replaces them.
//!
//! - A token belongs to one key: the context of another key would claim writes that the client
//!   never saw.
//! - The checksum finds tokens that were cut, mixed up or mistyped.
//! - Equal contexts and stamps of one key give equal tokens.
//!
//! What it does not do: a token is neither secret nor signed. A client can forge one. Then its
//! write may replace siblings that it never read, which it could also do by reading them first. The
//! forged token may name dots that no node has minted yet. No forgery makes a node panic or use a
//! dot twice ([`mint`](super::mint)).

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::causality::CausalContext;
use super::codec::{Decoder, Encode as _};
use super::key::Key;
use crate::event;
use starling_runtime::mutant;

/// Longest token that is accepted, in characters. It has room for about 1,000 actors, or 300 if
/// each is of another node. Pruning leaves fewer in the context of a replica
/// (`starling::largest_object`).
pub const TOKEN_BYTES_MAX: usize = 8 * 1024;

const VERSION: u8 = 1;
/// Version of a token with a stamp.
const STAMPED: u8 = 2;
/// Version of a token that would be too long otherwise.
const SHORT: u8 = 3;
const CHECKSUM_BYTES: usize = 4;

/// Why a token is refused. Nothing was written: the client has to read the key again.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum TokenError {
    /// Longer than [`TOKEN_BYTES_MAX`].
    #[error(
        "causal context has {0} characters, at most {TOKEN_BYTES_MAX} are accepted: read the key \
         again and use the Causal-Context that it returns"
    )]
    TooLong(usize),
    /// Holds characters that base64url does not have.
    #[error(
        "causal context is not base64url: read the key again and use the Causal-Context that it \
         returns, as it is"
    )]
    NotBase64Url,
    /// Made by another version of this program.
    #[error(
        "causal context is of version {0}, which this node does not know: read the key again and \
         use the Causal-Context that it returns"
    )]
    UnknownVersion(u8),
    /// Cut or changed, or some other text.
    #[error(
        "causal context is damaged, or is none: read the key again and use the Causal-Context \
         that it returns"
    )]
    Damaged,
    /// Valid, but of another key.
    #[error(
        "causal context belongs to another key: read this key again and use the Causal-Context \
         that it returns"
    )]
    OtherKey,
}

/// Encodes `context` as a token for `key`, of at most [`TOKEN_BYTES_MAX`]. `newest_ms`: highest
/// stamp in the context, or an expiry; 0 if there is neither.
pub fn encode(context: &CausalContext, newest_ms: u64, key: &Key) -> String {
    let version = if newest_ms == 0 { VERSION } else { STAMPED };
    let mut token = encode_as(version, context, newest_ms, key);
    if token.len() > TOKEN_BYTES_MAX {
        if event::ARE_READ {
            event::TokenShortened { key: key.token(), actors: context.len() }.note();
        }
        token = encode_as(SHORT, context, newest_ms, key);
    }
    let mut rest = context.clone();
    while token.len() > TOKEN_BYTES_MAX {
        drop_oldest_eighth(&mut rest);
        token = encode_as(SHORT, &rest, newest_ms, key);
    }
    token
}

fn drop_oldest_eighth(context: &mut CausalContext) {
    let mut epochs: Vec<u64> = context.actors().map(|actor| actor.epoch).collect();
    epochs.sort_unstable();
    let last = epochs.get(epochs.len() / 8).copied().unwrap_or(u64::MAX);
    context.drop_actors(|actor| actor.epoch <= last);
}

fn encode_as(version: u8, context: &CausalContext, newest_ms: u64, key: &Key) -> String {
    let mut bytes = vec![version];
    bytes.extend_from_slice(&key.fingerprint().to_be_bytes());
    if version != VERSION {
        bytes.put_varint(newest_ms);
    }
    if version == SHORT {
        context.encode_short(&mut bytes)
    } else {
        context.encode(&mut bytes)
    }
    let checksum = crc32fast::hash(&bytes);
    bytes.extend_from_slice(&checksum.to_be_bytes());
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes a token that was made for `key`. Returns the context and its highest stamp, or 0 if the
/// token has none.
///
/// # Errors
/// [`TokenError`]: the client has to read the key again.
pub fn decode(token: &str, key: &Key) -> Result<(CausalContext, u64), TokenError> {
    if token.len() > TOKEN_BYTES_MAX {
        return Err(TokenError::TooLong(token.len()));
    }
    let bytes = URL_SAFE_NO_PAD.decode(token).map_err(|_| TokenError::NotBase64Url)?;
    // The checksum comes first: any other text would pass for a token of an unknown version.
    let (body, checksum) = bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or(TokenError::Damaged)?;
    if crc32fast::hash(body) != u32::from_be_bytes(*checksum) {
        return Err(TokenError::Damaged);
    }
    let version = match body.first() {
        Some(&known @ (VERSION | STAMPED | SHORT)) => known,
        Some(&other) => return Err(TokenError::UnknownVersion(other)),
        None => return Err(TokenError::Damaged),
    };
    let (fingerprint, context) = body[1..].split_first_chunk().ok_or(TokenError::Damaged)?;
    if u32::from_be_bytes(*fingerprint) != key.fingerprint()
        && !mutant("context-of-another-key-is-taken")
    {
        return Err(TokenError::OtherKey);
    }
    let mut from = Decoder::new(context);
    let damaged = |_| TokenError::Damaged;
    let newest_ms = if version == VERSION { 0 } else { from.varint("stamp").map_err(damaged)? };
    let context = if version == SHORT {
        CausalContext::decode_short(&mut from)
    } else {
        CausalContext::decode(&mut from)
    };
    let context = context.map_err(damaged)?;
    from.finish().map_err(damaged)?;
    if version == STAMPED && newest_ms == 0 {
        return Err(TokenError::Damaged);
    }
    Ok((context, newest_ms))
}

/// True if `text` is the token of some key.
pub fn is_token(text: &str) -> bool {
    let is_of = |key: Key| matches!(decode(text, &key), Ok(_) | Err(TokenError::OtherKey));
    Key::new("any", "any").is_ok_and(is_of)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::causality::{Actor, Dot, NodeId};

    fn key(name: &str) -> Key {
        Key::new("b", name).unwrap()
    }

    fn contexts() -> impl Strategy<Value = CausalContext> {
        let counter = prop_oneof![4 => 1..9u64, 1 => 1..=u64::MAX];
        let dot = (any::<u64>(), any::<u64>(), counter).prop_map(|(node, epoch, counter)| Dot {
            actor: Actor { node: NodeId(node % 3), epoch: epoch % 4 },
            counter,
        });
        prop::collection::vec(dot, 0..20).prop_map(|dots| dots.into_iter().collect())
    }

    /// Contexts of replicas that have nothing in common: each actor made one write, and the nodes
    /// take turns.
    fn long_context(actors: u64, nodes: u64) -> CausalContext {
        let actor = |at: u64| Actor {
            node: NodeId(u64::MAX / nodes * (at % nodes)),
            epoch: Actor::epoch_at(1_700_000_000 + at),
        };
        (0..actors).map(|at| Dot { actor: actor(at), counter: 1 }).collect()
    }

    #[test]
    fn node_accepts_the_token_of_a_long_context() {
        for (newest_ms, version) in [(0, VERSION), (5, STAMPED)] {
            for (actors, nodes, form) in [(300, 3, version), (900, 3, SHORT), (300, 300, version)] {
                let context = long_context(actors, nodes);
                let token = encode(&context, newest_ms, &key("k"));
                assert_eq!(URL_SAFE_NO_PAD.decode(&token).unwrap()[0], form, "{actors}, {nodes}");
                assert_eq!(decode(&token, &key("k")), Ok((context, newest_ms)));
            }
        }
    }

    #[test]
    fn token_that_would_be_too_long_leaves_out_the_oldest_actors() {
        let context = long_context(10_000, 3);
        let (left, _) = decode(&encode(&context, 0, &key("k")), &key("k")).unwrap();
        assert!((1_000..1_400).contains(&left.len()), "{}", left.len());
        let mut actors: Vec<Actor> = context.actors().collect();
        actors.sort_by_key(|actor| std::cmp::Reverse(actor.epoch));
        assert!(actors[..left.len()].iter().all(|actor| left.counter(*actor) == 1));
    }

    proptest! {
        #[test]
        fn token_round_trips_for_its_own_key_only(context in contexts(), newest_ms: u64) {
            let token = encode(&context, newest_ms, &key("k"));
            let short = encode_as(SHORT, &context, newest_ms, &key("k"));
            for token in [&token, &short] {
                prop_assert_eq!(decode(token, &key("k")), Ok((context.clone(), newest_ms)));
            }
            prop_assert_eq!(decode(&token, &key("other")), Err(TokenError::OtherKey));
        }

        #[test]
        fn flipped_bit_is_refused(
            context in contexts(), at: prop::sample::Index, bit in 0..8u8,
        ) {
            let token = encode(&context, 0, &key("k"));
            // A bit of the decoded bytes.
            let mut bytes = URL_SAFE_NO_PAD.decode(&token).unwrap();
            let byte = at.index(bytes.len());
            bytes[byte] ^= 1 << bit;
            prop_assert!(decode(&URL_SAFE_NO_PAD.encode(&bytes), &key("k")).is_err());
            // A bit of the text. Not the eighth, which would make it invalid UTF-8.
            let mut text = token.into_bytes();
            let byte = at.index(text.len());
            text[byte] ^= 1 << (bit % 7);
            prop_assert!(decode(std::str::from_utf8(&text).unwrap(), &key("k")).is_err());
        }

        #[test]
        fn cut_token_is_refused(context in contexts(), at: prop::sample::Index) {
            let token = encode(&context, 0, &key("k"));
            prop_assert!(decode(&token[..at.index(token.len())], &key("k")).is_err());
        }

        #[test]
        fn random_bytes_never_panic(text: String, version in VERSION..=SHORT, bytes: Vec<u8>) {
            prop_assert!(decode(&text, &key("k")).is_err());
            // Random bytes with a valid head and checksum reach the decoder of contexts.
            let mut whole = vec![version];
            whole.extend_from_slice(&key("k").fingerprint().to_be_bytes());
            whole.extend_from_slice(&bytes);
            whole.extend_from_slice(&crc32fast::hash(&whole).to_be_bytes());
            if let Ok((context, newest_ms)) = decode(&URL_SAFE_NO_PAD.encode(&whole), &key("k")) {
                let again = encode_as(version, &context, newest_ms, &key("k"));
                prop_assert_eq!(again, URL_SAFE_NO_PAD.encode(&whole));
            }
        }
    }

    #[test]
    fn every_refusal_says_what_to_do() {
        let token = encode(&CausalContext::new(), 0, &key("k"));
        insta::assert_snapshot!(token, @"AY7jbqsAAH4BLtw");
        let refused = |token: &str, name: &str| decode(token, &key(name)).unwrap_err();
        let rows = [
            refused(&"A".repeat(TOKEN_BYTES_MAX + 1), "k"),
            refused("not base64!", "k"),
            refused("", "k"),
            refused("AQ", "k"),
            refused(&token[..8], "k"),
            refused(&encode_as(255, &CausalContext::new(), 0, &key("k")), "k"),
            refused(&token, "other"),
        ];
        let text: Vec<String> = rows.iter().map(ToString::to_string).collect();
        insta::assert_snapshot!(text.join("\n").replace(": ", ":\n  "), @"
        causal context has 8193 characters, at most 8192 are accepted:
          read the key again and use the Causal-Context that it returns
        causal context is not base64url:
          read the key again and use the Causal-Context that it returns, as it is
        causal context is damaged, or is none:
          read the key again and use the Causal-Context that it returns
        causal context is damaged, or is none:
          read the key again and use the Causal-Context that it returns
        causal context is damaged, or is none:
          read the key again and use the Causal-Context that it returns
        causal context is of version 255, which this node does not know:
          read the key again and use the Causal-Context that it returns
        causal context belongs to another key:
          read this key again and use the Causal-Context that it returns
        ");
    }
}
