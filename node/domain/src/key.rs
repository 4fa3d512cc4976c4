//! Keys and tokens: where on the ring a key lives, and in which order stores keep keys.
//!
//! ```text
//! bucket "cart", name "user:7"   ── murmur3 ──▶   token: the key's place on the ring
//! name "{user:7}.items"          ── only "user:7" is hashed ──▶   the same token
//! ```
//!
//! Names with the same `{tag}` have the same token. So their keys live on the same replicas, next
//! to each other, and can be [listed](super::listing).

use std::cmp::Ordering;
use std::fmt;

use bytes::Bytes;
use starling_text::misleads;

use super::codec::{DecodeError, Decoder, Encode};
use super::hash::WordHash;

/// Longest bucket name, in bytes.
pub const BUCKET_BYTES_MAX: usize = 128;
/// Longest key name, in bytes.
pub const KEY_BYTES_MAX: usize = 1024;

/// Point on the ring: the first 64 bits of murmur3 x64 128, seed 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Token(pub u64);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// Computes murmur3 x64 128 of `bytes` with seed 0. Returns its first and its second 64 bits.
pub fn murmur3(bytes: &[u8]) -> (u64, u64) {
    let hash = murmur3::murmur3_x64_128_of_slice(bytes, 0);
    (hash as u64, (hash >> 64) as u64)
}

/// Why a bucket or key name is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The bucket name is empty or too long.
    #[error("bucket name has {0} bytes: use 1 to {BUCKET_BYTES_MAX}")]
    BucketLength(usize),
    /// The bucket name holds a slash or a control character.
    #[error("bucket name holds a slash or a control character: use other characters")]
    BucketCharacter,
    /// The key name is empty or too long.
    #[error("key has {0} bytes: use 1 to {KEY_BYTES_MAX}")]
    KeyLength(usize),
}

/// A bucket and a name within it, with their token.
///
/// Keys are ordered by (token, bucket, name). So each partition, an arc of tokens, is one
/// contiguous range of keys.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Key {
    token: Token,
    /// `bucket 0x00 name`
    raw: Bytes,
    bucket_len: u8,
}

impl Key {
    /// Creates a key.
    ///
    /// # Errors
    /// [`KeyError`] if one of the names is not allowed: the client has to fix its request.
    pub fn new(bucket: &str, name: &str) -> Result<Self, KeyError> {
        if bucket.is_empty() || bucket.len() > BUCKET_BYTES_MAX {
            return Err(KeyError::BucketLength(bucket.len()));
        }
        if bucket.chars().any(|c| c == '/' || c.is_control()) {
            return Err(KeyError::BucketCharacter);
        }
        if name.is_empty() || name.len() > KEY_BYTES_MAX {
            return Err(KeyError::KeyLength(name.len()));
        }
        let mut raw = Vec::with_capacity(bucket.len() + 1 + name.len());
        raw.extend_from_slice(bucket.as_bytes());
        raw.push(0);
        raw.extend_from_slice(name.as_bytes());
        let token = match tag(name) {
            None => Token(murmur3(&raw).0),
            Some(tag) => {
                let mut tagged = raw[..=bucket.len()].to_vec();
                tagged.extend_from_slice(tag.as_bytes());
                Token(murmur3(&tagged).0)
            }
        };
        Ok(Self { token, raw: raw.into(), bucket_len: bucket.len() as u8 })
    }

    /// Bound for scans that sorts before every key of `token`, and after all keys of lower tokens.
    /// No stored key equals it.
    pub fn lowest(token: Token) -> Self {
        Self { token, raw: Bytes::from_static(b"\0"), bucket_len: 0 }
    }

    /// Bound for scans within `token`. It sorts like a key with this [raw](Self::raw) form, which
    /// need not be a valid one.
    pub fn bound(token: Token, raw: Bytes) -> Self {
        Self { token, raw, bucket_len: 0 }
    }

    /// Bound for scans that sorts after all keys of the same token whose names begin with this
    /// name.
    pub(crate) fn behind_extensions(&self) -> Self {
        // Names are UTF-8, which has no byte 0xff.
        let raw: Vec<u8> = self.raw.iter().copied().chain([0xff]).collect();
        Self::bound(self.token, raw.into())
    }

    /// True if the name holds a whole `{tag}`. Then all keys whose names begin with this name have
    /// the same token.
    pub fn is_tagged(&self) -> bool {
        tag(self.name()).is_some()
    }

    /// The key's place on the ring.
    pub fn token(&self) -> Token {
        self.token
    }

    /// Number that stands for the key in the simulator's trace. Unlike the token, it differs for
    /// keys with the same `{tag}`.
    pub fn word(&self) -> u64 {
        WordHash::default().with_bytes(&self.raw).finish()
    }

    /// Name of the bucket.
    pub fn bucket(&self) -> &str {
        std::str::from_utf8(&self.raw[..usize::from(self.bucket_len)]).unwrap_or_default()
    }

    /// Name within the bucket.
    pub fn name(&self) -> &str {
        std::str::from_utf8(&self.raw[usize::from(self.bucket_len) + 1..]).unwrap_or_default()
    }

    /// Length of bucket and name, in bytes.
    pub fn size_bytes(&self) -> usize {
        self.raw.len() - 1
    }

    /// Raw form, `bucket 0x00 name`. It orders the keys of one token.
    pub fn raw(&self) -> &[u8] {
        &self.raw
    }

    /// Creates a key from its [raw](Self::raw) form and its token. The token is not computed again,
    /// so both must come from a place with a checksum.
    ///
    /// # Errors
    /// [`DecodeError::Invalid`] if no key has this raw form.
    pub fn from_raw(token: Token, raw: Bytes) -> Result<Self, DecodeError> {
        let invalid = DecodeError::Invalid("key");
        let text = std::str::from_utf8(&raw).map_err(|_| invalid)?;
        // A bucket holds no control character, so the first one ends it.
        let (bucket, name) = text.split_once('\0').ok_or(invalid)?;
        let lengths = (1..=BUCKET_BYTES_MAX).contains(&bucket.len())
            && (1..=KEY_BYTES_MAX).contains(&name.len());
        if !lengths || bucket.chars().any(|c| c == '/' || c.is_control()) {
            return Err(invalid);
        }
        let bucket_len = bucket.len() as u8;
        Ok(Self { token, raw, bucket_len })
    }

    /// The same key, stored in `raw`, which holds equal bytes. Used to pack many keys into one
    /// buffer.
    pub fn with_raw(&self, raw: Bytes) -> Self {
        assert_eq!(self.raw, raw, "another key's raw form");
        Self { raw, ..*self }
    }

    /// The same key in memory of its own, so that it does not keep a shared buffer alive.
    pub fn detached(&self) -> Self {
        self.with_raw(Bytes::copy_from_slice(&self.raw))
    }

    /// 32 bits that tell this key from others. Binds a client's context to its key.
    pub fn fingerprint(&self) -> u32 {
        murmur3(&self.raw).1 as u32
    }

    /// Appends bucket and name, each after its length.
    pub fn encode(&self, out: &mut impl Encode) {
        out.put_block(self.bucket().as_bytes());
        out.put_block(self.name().as_bytes());
    }

    /// Reads a key from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes hold no valid key.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let bucket = from.str("bucket")?;
        let name = from.str("key")?;
        Self::new(bucket, name).map_err(|_| DecodeError::Invalid("key"))
    }
}

/// Part of a name between its first `{` and the next `}`; `None` if there is none or it is empty.
fn tag(name: &str) -> Option<&str> {
    let open = name.find('{')?;
    let rest = &name[open + 1..];
    let tag = &rest[..rest.find('}')?];
    (!tag.is_empty()).then_some(tag)
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        self.token.cmp(&other.token).then_with(|| self.raw.cmp(&other.raw))
    }
}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Text for people, escaped as by [`Printable`]. Programs use [`Key::bucket`] and [`Key::name`].
impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.bucket(), Printable(self.name()))
    }
}

/// Escapes text from a client for logs, errors and terminals.
///
/// A key may hold line breaks, colour codes and characters that reverse text. Unescaped, these
/// could forge log lines and hide what a command prints.
#[derive(Clone, Copy, Debug)]
pub struct Printable<'a>(pub &'a str);

impl fmt::Display for Printable<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0;
        while let Some(at) = rest.find(misleads) {
            let (plain, odd) = rest.split_at(at);
            f.write_str(plain)?;
            let mut letters = odd.chars();
            letters.next().map_or(Ok(()), |letter| write!(f, "{}", letter.escape_default()))?;
            rest = letters.as_str();
        }
        f.write_str(rest)
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}@{}", self.token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_one_tag_share_a_token_and_are_ordered_by_name() {
        let a = Key::new("b", "{user:1}.a").unwrap();
        let b = Key::new("b", "~{user:1}.b").unwrap();
        let other = Key::new("b", "user:1").unwrap();
        assert_eq!(a.token(), b.token());
        assert_eq!(a.token(), other.token(), "the tag alone is hashed, as if it were the name");
        assert!(a < b);
        assert_ne!(Key::new("c", "{user:1}").unwrap().token(), a.token(), "buckets differ");
        assert_ne!(Key::new("b", "{}x").unwrap().token(), Key::new("b", "{}y").unwrap().token());
    }

    #[test]
    fn names_out_of_bounds_are_refused() {
        assert_eq!(Key::new("", "k"), Err(KeyError::BucketLength(0)));
        assert_eq!(Key::new("a/b", "k"), Err(KeyError::BucketCharacter));
        assert_eq!(Key::new("b", ""), Err(KeyError::KeyLength(0)));
        assert_eq!(Key::new("b", &"k".repeat(1025)), Err(KeyError::KeyLength(1025)));
        assert!(Key::new("b", &"k".repeat(1024)).is_ok());
    }

    #[test]
    fn printed_keys_hold_no_control_characters() {
        let key = Key::new("b", "a\nERROR \u{1b}[31m\u{9b}\u{202e}ü {x}\\").unwrap();
        assert_eq!(key.to_string(), r"b/a\nERROR \u{1b}[31m\u{9b}\u{202e}ü {x}\");
        assert_eq!(Printable("").to_string(), "");
    }

    #[test]
    fn encoding_round_trips() {
        let key = Key::new("büro", "a/b {c}\u{0}").unwrap();
        let mut buf = Vec::new();
        key.encode(&mut buf);
        assert_eq!(Key::decode(&mut Decoder::new(&buf)), Ok(key.clone()));
        let raw = Bytes::copy_from_slice(key.raw());
        assert_eq!(Key::from_raw(key.token(), raw), Ok(key));
    }

    #[test]
    fn invalid_raw_forms_are_refused() {
        for raw in ["", "\0", "b", "b\0", "\0k", "a/b\0k", "\u{1}\0k"] {
            assert!(Key::from_raw(Token(0), Bytes::from(raw)).is_err(), "{raw:?}");
        }
        assert!(Key::from_raw(Token(0), Bytes::from_static(b"b\0\xff")).is_err());
        assert!(Key::from_raw(Token(0), Bytes::from("b".repeat(129) + "\0k")).is_err());
    }
}
