//! Entry point for fuzzers: a datagram from any process that knows the port.

use super::seal::Seal;
use super::wire::decode;

/// Decodes `bytes` as they are, and again with a right checksum. Must not panic.
pub fn datagram(bytes: &[u8]) {
    let seal = Seal::default();
    // Take the cluster's hash from the datagram, so that decoding gets past it.
    let cluster = bytes
        .get(3..11)
        .and_then(|eight| eight.first_chunk())
        .map_or(0, |b| u64::from_be_bytes(*b));
    decode(cluster, bytes, &seal).ok();
    let mut sealed = bytes.to_vec();
    seal.close(&mut sealed);
    decode(cluster, &sealed, &seal).ok();
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;

    #[test]
    fn no_short_datagram_panics() {
        let mut dice = ChaCha8Rng::seed_from_u64(1);
        for _ in 0..30_000 {
            let len = dice.random_range(0..60);
            let mut bytes: Vec<u8> =
                (0..len).map(|_| dice.random::<u8>() >> dice.random_range(0u32..8)).collect();
            if let Some(start) = bytes.first_chunk_mut::<3>() {
                *start = [0xf5, b'G', 1];
            }
            datagram(&bytes);
        }
    }
}
