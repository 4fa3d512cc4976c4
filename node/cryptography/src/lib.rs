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
//! crates `sha2` and `hmac`. Nor do the signatures of P-256 certificates: see `ecdsa`.
#![forbid(unsafe_code)]

#[cfg(all(feature = "aws-lc-rs", not(madsim)))]
mod aws_lc;
mod ecdsa;
#[cfg(not(all(feature = "aws-lc-rs", not(madsim))))]
mod graviola;

#[cfg(all(feature = "aws-lc-rs", not(madsim)))]
pub use self::aws_lc::{
    P256_EXCHANGE, SigningKey, check_processor, decrypt, encrypt, of_connections,
};
pub use self::ecdsa::P256Key;
#[cfg(not(all(feature = "aws-lc-rs", not(madsim))))]
pub use self::graviola::{
    P256_EXCHANGE, SigningKey, check_processor, decrypt, encrypt, of_connections,
};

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

    #[test]
    fn signs_with_p256_as_every_other_library() {
        // Appendix A.2.5 of RFC 6979, with SHA-256.
        let scalar = bytes("c9afa9d845ba75166b5c215767b1d6934e50c3db36e89b127b8a622b120f6721");
        let signature = "3046\
            022100efd48b2aacb6a8fd1140dd9cd45e81d69d2c877b56aaf991c34d0ea84eaf3716\
            022100f7cb1c942d657c41d436c7a1b6e29f65f3e900dbb9aff4064dc4ab2f843acda8";
        assert_eq!(P256Key::new(&scalar).unwrap().sign(b"sample"), bytes::<72>(signature));
        assert!(P256Key::new(&[0; 32]).is_none() && P256Key::new(&[255; 32]).is_none());
    }
}
