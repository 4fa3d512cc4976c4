//! Access tokens: what a client sends with each request to show what it may do.
//!
//! ```text
//! starling_access_ base64url( version │ id │ expiry │ name │ rights │ HMAC-SHA-256 )
//! ```
//!
//! The key of the HMAC comes from the [secret](super::secret) of the cluster. So every node can
//! check a token alone. A token is not encrypted: its holder can read what it allows.
//!
//! It has nothing to do with a [token on the ring](crate::key::Token) or with a
//! [context token](crate::context_token).

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use super::rights::{KeyPattern, Rights};
use super::secret::{Secret, Secrets};
use crate::codec::{DecodeError, Decoder, Encode};
use starling_runtime::mutant;

/// First letters of each access token. Tools that search files for secrets can look for it.
pub const PREFIX: &str = "starling_access_";

/// Highest number of characters in an access token. Request headers have room for it.
pub(crate) const ACCESS_TOKEN_BYTES_MAX: usize = 4096;

/// Highest number of bytes in the name of an access token.
pub const NAME_BYTES_MAX: usize = 64;

const VERSION: u8 = 1;
const MAC_BYTES: usize = 32;

/// Name of one access token, by which a secret file revokes it: 16 hex digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AccessTokenId(pub u64);

/// Content of an access token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessToken {
    /// Random, so that the token can be revoked.
    pub id: AccessTokenId,
    /// Who uses it, for people.
    pub name: String,
    /// What its holder may do.
    pub rights: Rights,
    /// Unix seconds from which on it is refused.
    pub expires_at_s: u64,
}

/// Why an access token is refused. The client needs another one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// It was changed, cut, or made with another secret.
    #[error("the access token is damaged, or of another cluster")]
    Invalid,
    /// Its time is over.
    #[error("the access token {0:?} has expired")]
    Expired(String),
    /// The secret file revokes it.
    #[error("the access token {0:?} was revoked")]
    Revoked(String),
}

/// The access token would have more than `ACCESS_TOKEN_BYTES_MAX` characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an access token has no room for so many keys: name fewer, or make several tokens")]
pub struct TooManyRights;

impl AccessToken {
    /// Returns the token as text, signed with `secret`.
    ///
    /// # Errors
    /// [`TooManyRights`].
    pub fn sign(&self, secret: &Secret) -> Result<String, TooManyRights> {
        let mut bytes = vec![VERSION];
        bytes.extend_from_slice(&self.id.0.to_be_bytes());
        bytes.put_varint(self.expires_at_s);
        bytes.put_block(self.name.as_bytes());
        bytes.push(u8::from(self.rights.metrics) | u8::from(self.rights.admin) << 1);
        for patterns in [&self.rights.read, &self.rights.write] {
            bytes.put_varint(patterns.len() as u64);
            patterns.iter().for_each(|pattern| bytes.put_block(pattern.to_string().as_bytes()));
        }
        let mac = mac_of(secret, &bytes).finalize().into_bytes();
        bytes.extend_from_slice(&mac);
        let text = PREFIX.to_owned() + &URL_SAFE_NO_PAD.encode(bytes);
        if text.len() > ACCESS_TOKEN_BYTES_MAX { Err(TooManyRights) } else { Ok(text) }
    }

    /// Reads a token that a client sent, at the time `now_s` in Unix seconds.
    ///
    /// # Errors
    /// [`Refused`].
    pub fn verify(text: &str, secrets: &Secrets, now_s: u64) -> Result<Self, Refused> {
        if text.len() > ACCESS_TOKEN_BYTES_MAX {
            return Err(Refused::Invalid);
        }
        let encoded = text.strip_prefix(PREFIX).ok_or(Refused::Invalid)?;
        let bytes = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| Refused::Invalid)?;
        let (body, mac) = bytes.split_last_chunk::<MAC_BYTES>().ok_or(Refused::Invalid)?;
        // `verify_slice` compares in constant time.
        let is_signed = |secret: &Secret| mac_of(secret, body).verify_slice(mac).is_ok();
        if !secrets.accepted().any(is_signed)
            || (mutant("second-secret-signs-no-token") && !is_signed(&secrets.signing))
        {
            return Err(Refused::Invalid);
        }
        // Only now is it known that a node or an operator wrote these bytes.
        let token = Self::decode(body).map_err(|_| Refused::Invalid)?;
        if secrets.revoked.contains(&token.id) && !mutant("revoked-token-is-accepted") {
            return Err(Refused::Revoked(token.name));
        }
        if now_s >= token.expires_at_s {
            return Err(Refused::Expired(token.name));
        }
        Ok(token)
    }

    /// Reads what a token claims, without checking its signature. Only for a client's own token.
    pub fn claims(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text.strip_prefix(PREFIX)?).ok()?;
        Self::decode(bytes.split_last_chunk::<MAC_BYTES>()?.0).ok()
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut from = Decoder::new(bytes);
        if from.u8("version")? != VERSION {
            return Err(DecodeError::Invalid("version"));
        }
        let id = AccessTokenId(from.u64("id")?);
        let expires_at_s = from.varint("expiry")?;
        let name = from.str("name")?.to_owned();
        let flags = from.u8("flags")?;
        let read = patterns(&mut from)?;
        let write = patterns(&mut from)?;
        from.finish()?;
        let rights = Rights { read, write, metrics: flags & 1 != 0, admin: flags & 2 != 0 };
        Ok(Self { id, name, rights, expires_at_s })
    }
}

/// The last access token that was accepted on a connection. Most clients send the same one with
/// each request, and comparing it takes less time than verifying it again.
#[derive(Debug, Default)]
pub struct LastAccessToken {
    last: Option<Accepted>,
}

#[derive(Debug)]
struct Accepted {
    text: Box<[u8]>,
    token: Arc<AccessToken>,
    /// Those that it was verified with. Other ones may revoke it.
    secrets: Arc<Secrets>,
}

impl LastAccessToken {
    /// Does what [`AccessToken::verify`] does.
    ///
    /// # Errors
    /// [`Refused`].
    pub fn verify(
        &mut self,
        text: &str,
        secrets: &Arc<Secrets>,
        now_s: u64,
    ) -> Result<Arc<AccessToken>, Refused> {
        if let Some(last) = &self.last
            && (Arc::ptr_eq(&last.secrets, secrets) || mutant("cached-token-outlives-its-secret"))
            && (now_s < last.token.expires_at_s || mutant("cached-token-never-expires"))
            && is_equal(&last.text, text.as_bytes())
        {
            return Ok(last.token.clone());
        }
        let token = Arc::new(AccessToken::verify(text, secrets, now_s)?);
        let text = text.as_bytes().into();
        self.last = Some(Accepted { text, token: token.clone(), secrets: secrets.clone() });
        Ok(token)
    }

    /// Verifies the last accepted token again, for a request that is still running.
    pub fn verify_again(&self, secrets: &Secrets, now_s: u64) -> Result<AccessToken, Refused> {
        let last = self.last.as_ref().ok_or(Refused::Invalid)?;
        AccessToken::verify(&String::from_utf8_lossy(&last.text), secrets, now_s)
    }
}

/// Takes the same time wherever the texts differ. Otherwise a client that shares the connection of
/// a proxy with another one could guess its token letter by letter.
fn is_equal(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |all, (a, b)| all | (a ^ b)) == 0
}

fn mac_of(secret: &Secret, body: &[u8]) -> Hmac<Sha256> {
    let mac = Hmac::<Sha256>::new_from_slice(&secret.token_key());
    mac.expect("HMAC takes keys of any length").chain_update(body)
}

fn patterns(from: &mut Decoder<'_>) -> Result<Vec<KeyPattern>, DecodeError> {
    let count = from.count(1, "patterns")?;
    let pattern = |_| from.str("pattern")?.parse().map_err(|_| DecodeError::Invalid("pattern"));
    (0..count).map(pattern).collect()
}

impl fmt::Display for AccessTokenId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// The text is no id of an access token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the id of an access token has 16 hex digits, such as 09ab12cd34ef5678")]
pub struct NoAccessTokenId;

impl FromStr for AccessTokenId {
    type Err = NoAccessTokenId;

    fn from_str(text: &str) -> Result<Self, NoAccessTokenId> {
        let is_hex = text.len() == 16 && text.bytes().all(|letter| letter.is_ascii_hexdigit());
        let id = is_hex.then(|| u64::from_str_radix(text, 16).ok()).flatten();
        id.map(Self).ok_or(NoAccessTokenId)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;

    const NOW_S: u64 = 1_800_000_000;

    fn secret(seed: u64) -> Secret {
        Secret::random(&mut ChaCha8Rng::seed_from_u64(seed))
    }

    fn checkout() -> AccessToken {
        let cart = |text: &str| vec![text.parse().unwrap()];
        let rights = Rights { read: cart("cart"), write: cart("cart/a*"), ..Rights::default() };
        AccessToken {
            id: AccessTokenId(0x09ab),
            name: "checkout".to_owned(),
            rights,
            expires_at_s: NOW_S + 60,
        }
    }

    #[test]
    fn format_never_changes() {
        let text = checkout().sign(&secret(1)).unwrap();
        insta::assert_snapshot!(text, @"starling_access_AQAAAAAAAAmrvKSn2gYIY2hlY2tvdXQAAQRjYXJ0AQdjYXJ0L2Eq8H8Pqy61Vaarl-WmEWYoOW4Xbq_yf6TLCD2hw0xjrbk");
        assert_eq!(AccessToken::verify(&text, &Secrets::new(secret(1)), NOW_S), Ok(checkout()));
    }

    #[test]
    fn every_changed_bit_and_every_cut_is_refused() {
        let text = checkout().sign(&secret(1)).unwrap();
        let secrets = Secrets::new(secret(1));
        let is_refused = |text: &str| {
            let refused = AccessToken::verify(text, &secrets, NOW_S) == Err(Refused::Invalid);
            assert!(refused, "{text}");
        };
        for at in 0..text.len() {
            is_refused(&text[..at]);
            is_refused(&text[at + 1..]);
            // Not the eighth bit, which would make it invalid UTF-8.
            for bit in 0..7 {
                let mut changed = text.clone().into_bytes();
                changed[at] ^= 1 << bit;
                is_refused(std::str::from_utf8(&changed).unwrap());
            }
        }
        for more in ["A", "=", " ", "AAAA"] {
            is_refused(&(text.clone() + more));
        }
        is_refused(&text.repeat(ACCESS_TOKEN_BYTES_MAX));
    }

    #[test]
    fn expired_revoked_and_foreign_tokens_are_refused() {
        let token = checkout();
        let text = token.sign(&secret(1)).unwrap();
        let verify = |secrets: &Secrets, now_s| AccessToken::verify(&text, secrets, now_s).err();
        let mut secrets = Secrets::new(secret(1));
        let name = || "checkout".to_owned();
        assert_eq!(verify(&secrets, token.expires_at_s - 1), None);
        assert_eq!(verify(&secrets, token.expires_at_s), Some(Refused::Expired(name())));
        secrets.revoked.insert(token.id);
        assert_eq!(verify(&secrets, NOW_S), Some(Refused::Revoked(name())));
        assert_eq!(verify(&Secrets::new(secret(2)), NOW_S), Some(Refused::Invalid));
    }

    #[test]
    fn last_token_is_verified_again_when_anything_changes() {
        let token = checkout();
        let text = token.sign(&secret(1)).unwrap();
        let secrets = Arc::new(Secrets::new(secret(1)));
        let mut last = LastAccessToken::default();
        let first = last.verify(&text, &secrets, NOW_S).unwrap();
        let again = last.verify(&text, &secrets, NOW_S).unwrap();
        assert!(Arc::ptr_eq(&first, &again), "it was not verified again");

        let name = || "checkout".to_owned();
        let expired = last.verify(&text, &secrets, token.expires_at_s);
        assert_eq!(expired, Err(Refused::Expired(name())));
        for at in 0..text.len() {
            let mut changed = text.clone().into_bytes();
            changed[at] ^= 1;
            let changed = String::from_utf8(changed).unwrap();
            assert_eq!(last.verify(&changed, &secrets, NOW_S), Err(Refused::Invalid));
            assert_eq!(last.verify(&text[..at], &secrets, NOW_S), Err(Refused::Invalid));
        }
        let mut revoking = Secrets::new(secret(1));
        revoking.revoked.insert(token.id);
        let revoked = last.verify(&text, &Arc::new(revoking), NOW_S);
        assert_eq!(revoked, Err(Refused::Revoked(name())));
        assert_eq!(last.verify(&text, &secrets, NOW_S).as_deref(), Ok(&token));
    }

    #[test]
    fn token_is_accepted_until_its_secret_is_gone() {
        let text = checkout().sign(&secret(1)).unwrap();
        let is_accepted = |signing, other: Option<u64>| {
            let secrets = Secrets { other: other.map(secret), ..Secrets::new(secret(signing)) };
            AccessToken::verify(&text, &secrets, NOW_S).is_ok()
        };
        assert!(is_accepted(1, None) && is_accepted(1, Some(2)) && is_accepted(2, Some(1)));
        assert!(!is_accepted(2, None));
    }

    #[test]
    fn too_many_keys_are_refused() {
        let read = (0..1000).map(|at| format!("bucket{at}").parse().unwrap()).collect();
        let token = AccessToken { rights: Rights { read, ..Rights::default() }, ..checkout() };
        assert_eq!(token.sign(&secret(1)), Err(TooManyRights));
    }

    proptest! {
        /// Bytes that are signed but are no token, as from a later release.
        #[test]
        fn random_signed_bytes_never_panic(bytes: Vec<u8>) {
            let body = [&[VERSION][..], &bytes].concat();
            let mac = mac_of(&secret(1), &body).finalize().into_bytes();
            let text = PREFIX.to_owned() + &URL_SAFE_NO_PAD.encode([&body[..], &mac[..]].concat());
            let _refused = AccessToken::verify(&text, &Secrets::new(secret(1)), NOW_S);
        }
    }
}
