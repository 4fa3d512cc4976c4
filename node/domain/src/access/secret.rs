//! The secret of a cluster, and the file that holds it.
//!
//! A secret is 256 random bits. Its text begins with [`PREFIX`] and ends with a checksum, so that a
//! typo is told from another secret:
//!
//! ```text
//! starling_secret_1f0c…9a 5d21e0b7
//!                 └ 64 ─┘ └─ 8 ──┘  hex digits
//! ```
//!
//! Each use has a key of its own, derived with HKDF-SHA-256 (RFC 5869). Who learns one key learns
//! neither the secret nor another key.
//!
//! # The secret file
//!
//! ```text
//! # The first secret signs. Both are accepted.
//! starling_secret_…
//! starling_secret_…
//! # Access tokens that are not accepted any more, by their ids.
//! revoke 09ab12cd34ef5678
//! ```
//!
//! Two secrets let a cluster change its secret while it serves. Each step ends when all nodes have
//! the new file:
//!
//! 1. Add the new secret as the second one. All nodes accept it, and none uses it yet.
//! 2. Swap the two lines. All nodes sign with the new one, and still accept the old one.
//! 3. Make new access tokens, and remove the old secret.

use std::collections::BTreeSet;
use std::fmt::{self, Write as _};
use std::str::FromStr;

use hkdf::Hkdf;
use rand::Rng;
use sha2::Sha256;

use super::token::{self, AccessTokenId};
use crate::text::unquoted;

/// First letters of a secret as text. Tools that search files for secrets can look for it.
pub const PREFIX: &str = "starling_secret_";

/// Highest number of bytes in a secret file.
pub const FILE_BYTES_MAX: usize = 256 << 10;

const SECRET_BYTES: usize = 32;
const CHECKSUM_BYTES: usize = 4;

/// The secret of a cluster. `Debug` shows only its [fingerprint](Self::fingerprint).
#[derive(Clone, PartialEq, Eq)]
pub struct Secret {
    bytes: [u8; SECRET_BYTES],
    /// Derived only once, since each request of a client needs it.
    token_key: [u8; 32],
}

/// The text is no secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretError {
    /// It begins with something else.
    #[error("a secret begins with {PREFIX}: `starling secret` makes one")]
    Prefix,
    /// Letters are missing, or there are too many.
    #[error("the secret has {0} letters after {PREFIX}, not 72: copy it again, all of it")]
    Length(usize),
    /// A letter is wrong.
    #[error("the secret has a typo: copy it again")]
    Typo,
}

impl Secret {
    /// Makes a new secret.
    pub fn random(rng: &mut impl Rng) -> Self {
        let mut bytes = [0; SECRET_BYTES];
        rng.fill_bytes(&mut bytes);
        Self::new(bytes)
    }

    fn new(bytes: [u8; SECRET_BYTES]) -> Self {
        Self { bytes, token_key: derive(&bytes, "access tokens") }
    }

    /// The secret as text, for a secret file. Nothing else may show it.
    pub fn to_text(&self) -> String {
        let checksum = crc32fast::hash(&self.bytes).to_be_bytes();
        let mut text = PREFIX.to_owned();
        for byte in self.bytes.iter().chain(&checksum) {
            let _infallible = write!(text, "{byte:02x}");
        }
        text
    }

    /// Seed of the Ed25519 key with which the cluster's certificate authority signs.
    pub fn authority_seed(&self) -> [u8; 32] {
        derive(&self.bytes, "certificate authority")
    }

    /// Key that encrypts gossip.
    pub fn gossip_key(&self) -> [u8; 32] {
        derive(&self.bytes, "gossip")
    }

    /// Key that signs access tokens.
    pub(crate) fn token_key(&self) -> [u8; 32] {
        self.token_key
    }

    /// What stands for the name of a member where strangers can see it. Without the secret they can
    /// neither read it nor try names.
    pub fn hidden_name(&self, member: &str) -> [u8; 16] {
        derive(&self.bytes, &format!("member {member}"))
    }

    /// Name of the secret in messages: 8 hex digits. It is not secret.
    pub fn fingerprint(&self) -> String {
        format!("{:08x}", u32::from_be_bytes(derive(&self.bytes, "fingerprint")))
    }
}

/// Derives a key for one use. Keys with other labels are independent of it.
fn derive<const N: usize>(secret: &[u8; SECRET_BYTES], label: &str) -> [u8; N] {
    let mut key = [0; N];
    let label = format!("starling {label}");
    let derived = Hkdf::<Sha256>::new(None, secret).expand(label.as_bytes(), &mut key);
    derived.expect("HKDF-SHA-256 gives up to 8160 bytes");
    key
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Secret({})", self.fingerprint())
    }
}

impl FromStr for Secret {
    type Err = SecretError;

    fn from_str(text: &str) -> Result<Self, SecretError> {
        let digits = text.strip_prefix(PREFIX).ok_or(SecretError::Prefix)?;
        if digits.chars().count() != 2 * (SECRET_BYTES + CHECKSUM_BYTES) {
            return Err(SecretError::Length(digits.chars().count()));
        }
        let mut bytes = [0; SECRET_BYTES + CHECKSUM_BYTES];
        let (pairs, _) = digits.as_bytes().as_chunks::<2>();
        for (byte, pair) in bytes.iter_mut().zip(pairs) {
            *byte = hex_byte(*pair).ok_or(SecretError::Typo)?;
        }
        let (secret, checksum) =
            bytes.split_first_chunk::<SECRET_BYTES>().ok_or(SecretError::Typo)?;
        if crc32fast::hash(secret).to_be_bytes() != checksum {
            return Err(SecretError::Typo);
        }
        Ok(Self::new(*secret))
    }
}

fn hex_byte([high, low]: [u8; 2]) -> Option<u8> {
    let digit = |letter: u8| char::from(letter).to_digit(16);
    u8::try_from(digit(high)? * 16 + digit(low)?).ok()
}

/// Contents of a secret file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Secrets {
    /// Signs, and is accepted.
    pub signing: Secret,
    /// Is accepted too, while the cluster changes its secret.
    pub other: Option<Secret>,
    /// Access tokens that are refused.
    pub revoked: BTreeSet<AccessTokenId>,
}

/// The text is no secret file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SecretsError {
    /// A line holds neither a secret nor `revoke ID`. Lines count from one.
    #[error("line {line}: {problem}")]
    Line {
        /// Number of the line.
        line: usize,
        /// What is wrong, and what to do.
        problem: String,
    },
    /// It has more than [`FILE_BYTES_MAX`] bytes.
    #[error("it has more than {FILE_BYTES_MAX} bytes: remove old `revoke` lines")]
    TooLong,
    /// No line holds a secret.
    #[error("there is no secret in it: `starling secret` makes one")]
    Empty,
}

impl Secrets {
    /// The contents of a file with one secret.
    pub fn new(secret: Secret) -> Self {
        Self { signing: secret, other: None, revoked: BTreeSet::new() }
    }

    /// Reads the contents of a secret file.
    ///
    /// # Errors
    /// [`SecretsError`], which names the line and says what to do. It never shows a secret.
    pub fn from_file(bytes: &[u8]) -> Result<Self, SecretsError> {
        if bytes.len() > FILE_BYTES_MAX {
            return Err(SecretsError::TooLong);
        }
        // Comments may be in any code page: all that counts is ASCII.
        match starling_text::decode_lossy(bytes) {
            Ok(text) => text.parse(),
            Err(error) => Err(SecretsError::Line { line: 1, problem: error.to_string() }),
        }
    }

    /// Returns all secrets that are accepted. The first one signs.
    pub fn accepted(&self) -> impl Iterator<Item = &Secret> {
        std::iter::once(&self.signing).chain(&self.other)
    }
}

impl fmt::Display for Secrets {
    /// Names the secrets by their fingerprints.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<String> = self.accepted().map(Secret::fingerprint).collect();
        write!(f, "{} ({} revoked access tokens)", names.join(" and "), self.revoked.len())
    }
}

impl FromStr for Secrets {
    type Err = SecretsError;

    fn from_str(text: &str) -> Result<Self, SecretsError> {
        let mut secrets: Vec<Secret> = Vec::new();
        let mut revoked = BTreeSet::new();
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        for (at, line) in text.split(['\n', '\r']).enumerate() {
            let wrong = |problem: String| SecretsError::Line { line: at + 1, problem };
            let line = unquoted(line.split('#').next().unwrap_or_default());
            if line.is_empty() {
                continue;
            }
            if let Some(id) = revoked_id(line) {
                let id: AccessTokenId = id.parse().map_err(|error| wrong(format!("{error}")))?;
                revoked.insert(id);
                continue;
            }
            if let Some(problem) = misplaced(line) {
                return Err(wrong(problem.to_owned()));
            }
            let secret: Secret = line.parse().map_err(|error| wrong(format!("{error}")))?;
            if secrets.contains(&secret) {
                return Err(wrong("the same secret again: remove this line".to_owned()));
            }
            if secrets.len() == 2 {
                return Err(wrong("a third secret: keep the one in use and one more".to_owned()));
            }
            secrets.push(secret);
        }
        let mut secrets = secrets.into_iter();
        let signing = secrets.next().ok_or(SecretsError::Empty)?;
        Ok(Self { signing, other: secrets.next(), revoked })
    }
}

/// Returns the rest of a line that begins with `revoke`.
fn revoked_id(line: &str) -> Option<&str> {
    let (word, id) = line.split_once(|letter: char| letter.is_whitespace() || letter == ':')?;
    word.eq_ignore_ascii_case("revoke").then(|| unquoted(id))
}

/// Explains a line that holds something else than one secret.
fn misplaced(line: &str) -> Option<&'static str> {
    if line.contains(token::PREFIX) {
        return Some("this is an access token, not a secret: commands take it in STARLING_TOKEN");
    }
    if line.contains('\u{1b}') {
        return Some("it has colour codes of a terminal: remove them");
    }
    let is_alone = line.starts_with(PREFIX) && !line.contains(char::is_whitespace);
    (line.contains(PREFIX) && !is_alone)
        .then_some("a secret stands alone on its line, without spaces: begin a comment with #")
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng;
    use rand_chacha::ChaCha8Rng;

    use super::*;

    fn secret(seed: u64) -> Secret {
        Secret::random(&mut ChaCha8Rng::seed_from_u64(seed))
    }

    #[test]
    fn text_and_keys_never_change() {
        // Computed in Python from RFC 5869.
        let secret = Secret::new([7; 32]);
        let hex = |key: [u8; 32]| key.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
        insta::assert_snapshot!(secret.to_text(), @"starling_secret_0707070707070707070707070707070707070707070707070707070707070707a3d824cb");
        insta::assert_snapshot!(format!("{secret:?}"), @"Secret(f406c119)");
        insta::assert_snapshot!(hex(secret.authority_seed()), @"399d037532351e9bb792cbe5a9343b0d5b2b67f92f805fb08116eb20eed6642b");
        insta::assert_snapshot!(hex(secret.gossip_key()), @"9500137a93b4d23bba142d2772989c12803911d74ed0faee9932dead0c13745b");
        insta::assert_snapshot!(hex(secret.token_key()), @"67ae8c26b0077ae3b8698c09cfb21670178fbf014c1564fd95ff7a6f6dbe2322");
    }

    #[test]
    fn every_typo_is_noticed() {
        let text = secret(1).to_text();
        assert_eq!(text.parse(), Ok(secret(1)));
        for at in 0..text.len() {
            for letter in "0123456789abcdef OolI-é".chars() {
                let typo: String = text
                    .chars()
                    .enumerate()
                    .map(|(i, c)| if i == at { letter } else { c })
                    .collect();
                assert_eq!(typo.parse::<Secret>().is_ok(), typo == text, "{typo}");
            }
            assert!(text[..at].parse::<Secret>().is_err());
            // Two letters that changed places.
            let mut swapped = text.clone().into_bytes();
            swapped.swap(at, (at + 1) % text.len());
            let swapped = String::from_utf8(swapped).unwrap();
            assert_eq!(swapped.parse::<Secret>().is_ok(), swapped == text, "{swapped}");
        }
    }

    #[test]
    fn file_holds_two_secrets_and_revoked_tokens() {
        let text = format!(
            "# shop\n\n  {}  # since May\r\n{}\nrevoke 00000000000000ff # lost\nrevoke  0000000000000001",
            secret(1).to_text(),
            secret(2).to_text()
        );
        let revoked = BTreeSet::from([AccessTokenId(1), AccessTokenId(255)]);
        let expected = Secrets { signing: secret(1), other: Some(secret(2)), revoked };
        assert_eq!(text.parse(), Ok(expected));
        assert_eq!(secret(1).to_text().parse(), Ok(Secrets::new(secret(1))));
    }

    #[test]
    fn file_may_be_saved_and_pasted_in_many_ways() {
        let one = secret(1).to_text();
        let clean = format!("{one}\nrevoke 00000000000000ff\n");
        let utf16 = format!("\u{feff}{clean}").encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [
            utf16,
            [b"# Zo\xeb\r\n", clean.as_bytes()].concat(),
            format!("\"{one}\"\nRevoke:\t00000000000000FF").into_bytes(),
            format!("```\n{one}\u{200b}\nrevoke\u{a0}00000000000000ff\n```").into_bytes(),
        ] {
            assert_eq!(Secrets::from_file(&bytes), Ok(clean.parse().unwrap()), "{bytes:?}");
        }
        for (text, cause) in [
            ("starling_access_AAAA".to_owned(), "line 1: this is an access token"),
            (format!("\u{1b}[32m{one}"), "line 1: it has colour codes"),
            (format!("SECRET={one}"), "line 1: a secret stands alone"),
            (format!("{one} (new)"), "line 1: a secret stands alone"),
            ("{\\rtf1".to_owned(), "line 1: it is RTF"),
        ] {
            let error = Secrets::from_file(text.as_bytes()).unwrap_err().to_string();
            assert!(error.starts_with(cause), "{error}");
        }
    }

    #[test]
    fn wrong_file_is_refused_with_its_line() {
        let [one, two, three] = [1, 2, 3].map(|seed| secret(seed).to_text());
        let files = [
            "# nothing\n".to_owned(),
            "\nhush".to_owned(),
            format!("{one}\n{}", &two[..80]),
            format!("{one}\n{}", two.replace('0', "O")),
            format!("{one}\n{one}"),
            format!("{one}\n{two}\n{three}"),
            format!("{one}\nrevoke 12"),
        ];
        let errors = files.map(|text| text.parse::<Secrets>().unwrap_err().to_string());
        for error in &errors {
            assert!(!error.contains(&two[PREFIX.len()..][..8]), "it tells the secret: {error}");
        }
        insta::assert_snapshot!(errors.join("\n"), @"
        there is no secret in it: `starling secret` makes one
        line 2: a secret begins with starling_secret_: `starling secret` makes one
        line 2: the secret has 64 letters after starling_secret_, not 72: copy it again, all of it
        line 2: the secret has a typo: copy it again
        line 2: the same secret again: remove this line
        line 3: a third secret: keep the one in use and one more
        line 2: the id of an access token has 16 hex digits, such as 09ab12cd34ef5678
        ");
    }
}
