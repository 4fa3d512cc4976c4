//! The cryptography of connections, certificates and gossip, from one of two libraries.
//!
//! | file | library | used |
//! |---|---|---|
//! | `graviola` | graviola, which is fast and builds in a second | by default, and in simulation |
//! | `aws_lc` | AWS-LC, which runs on every processor | with the feature `aws-lc-rs` |
//!
//! Both files have the same functions, and these return the same bytes. So a cluster may have nodes
//! of both kinds.
//!
//! Hashes do not depend on this choice: `access` signs tokens with the
//! crates `sha2` and `hmac`.
#![forbid(unsafe_code)]

#[cfg(all(feature = "aws-lc-rs", not(madsim)))]
mod aws_lc;
#[cfg(not(all(feature = "aws-lc-rs", not(madsim))))]
mod graviola;

#[cfg(all(feature = "aws-lc-rs", not(madsim)))]
pub use self::aws_lc::{SigningKey, check_processor, decrypt, encrypt, of_connections};
#[cfg(not(all(feature = "aws-lc-rs", not(madsim))))]
pub use self::graviola::{SigningKey, check_processor, decrypt, encrypt, of_connections};

/// Length of a key that encrypts.
pub const KEY_BYTES: usize = 32;
/// Length of the number that must be another one for each text.
pub const NONCE_BYTES: usize = 24;
/// Length of the proof that a text was not changed.
pub const TAG_BYTES: usize = 16;

/// The texts come from RFCs, so each library must agree with them, and so with the other.
#[cfg(test)]
mod tests {
    use super::*;

    fn bytes<const N: usize>(hex: &str) -> [u8; N] {
        std::array::from_fn(|at| u8::from_str_radix(&hex[2 * at..2 * at + 2], 16).unwrap())
    }

    #[test]
    fn encrypts_as_every_other_library() {
        // Appendix A.3.1 of draft-irtf-cfrg-xchacha-03.
        let text = b"Ladies and Gentlemen of the class of '99: If I could offer you only one tip \
            for the future, sunscreen would be it.";
        let key = std::array::from_fn(|at| 0x80 + at as u8);
        let nonce = std::array::from_fn(|at| 0x40 + at as u8);
        let clear: [u8; 12] = bytes("50515253c0c1c2c3c4c5c6c7");
        let mut hidden = *text;
        let mut tag = encrypt(&key, &nonce, &clear, &mut hidden);
        let expected = "bd6d179d3e83d43b9576579493c0e939572a1700252bfaccbed2902c21396cbb\
            731c7f1b0b4aa6440bf3a82f4eda7e39ae64c6708c54c216cb96b72e1213b452\
            2f8c9ba40db5d945b11b69b982c1bb9e3f3fac2bc369488f76b2383565d3fff9\
            21f9664c97637da9768812f615c68b13b52e";
        assert_eq!(hidden, bytes(expected));
        assert_eq!(tag, bytes("c0875924c1c7987947deafd8780acf49"));

        let mut opened = hidden;
        assert!(decrypt(&key, &nonce, &clear, &mut opened, &tag));
        assert_eq!(opened, *text);
        tag[0] ^= 1;
        assert!(!decrypt(&key, &nonce, &clear, &mut hidden, &tag));
    }

    #[test]
    fn signs_as_every_other_library() {
        // The first test of section 7.1 of RFC 8032.
        let seed = bytes("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60");
        let key = SigningKey::new(&seed);
        let public = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
        assert_eq!(key.public(), bytes(public));
        let signature = "e5564300c360ac729086e2cc806e828a84877f1eb8e5d974d873e06522490155\
            5fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b";
        assert_eq!(key.sign(b""), bytes(signature));
    }
}
