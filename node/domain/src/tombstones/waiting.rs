//! The rounds that wait for their second survey.
//!
//! They hold all keys that have died within one quiet time, which may be a million. So their keys
//! are packed, and the limit is one of bytes.

use std::collections::{BTreeSet, VecDeque};

use super::{Candidate, Round};
use crate::codec::{DecodeError, Decoder, Encode};
use crate::key::Key;
use crate::knob;
use crate::ring::{NodeIndex, RingNumber};
use starling_runtime::time::Instant;

/// No round begins while the others take so much. With names of 30 bytes and the default quiet
/// time, that is enough for 28,000 keys a second at each node.
const BYTES_MAX: usize = 128 << 20;
/// What a key takes in the set of fingerprints, and an owner in a round.
const FINGERPRINT_BYTES: usize = 16;
const OWNER_BYTES: usize = 64;

/// Rounds in the order in which they are due.
#[derive(Debug, Default)]
pub struct WaitingRounds {
    rounds: VecDeque<PackedRound>,
    fingerprints: BTreeSet<u64>,
    bytes: usize,
}

#[derive(Debug)]
struct PackedRound {
    again_at: Instant,
    ring: RingNumber,
    /// Without its candidates.
    round: Round,
    candidates: Box<[u8]>,
}

impl WaitingRounds {
    /// Adds a round that began in `ring`.
    pub fn push(&mut self, mut round: Round, ring: RingNumber, again_at: Instant) {
        let mut packed = Vec::new();
        for candidate in std::mem::take(&mut round.candidates) {
            self.fingerprints.insert(fingerprint(&candidate.key, candidate.digest));
            pack(&candidate, &mut packed);
        }
        let packed = PackedRound { again_at, ring, round, candidates: packed.into() };
        self.bytes += packed.bytes();
        let at = self.rounds.partition_point(|other| other.again_at <= again_at);
        self.rounds.insert(at, packed);
    }

    /// Takes the first round with its ring, if it has waited long enough.
    pub fn pop(&mut self, now: Instant) -> Option<(Round, RingNumber)> {
        if self.rounds.front()?.again_at > now {
            return None;
        }
        let mut packed = self.rounds.pop_front()?;
        self.bytes -= packed.bytes();
        let mut from = Decoder::new(&packed.candidates);
        while from.remaining() > 0 {
            let candidate = unpack(&mut from).expect("`pack` has written these bytes");
            self.fingerprints.remove(&fingerprint(&candidate.key, candidate.digest));
            packed.round.candidates.push(candidate);
        }
        Some((packed.round, packed.ring))
    }

    /// True if this object of `key` is in a round.
    pub fn contains(&self, key: &Key, digest: u64) -> bool {
        self.fingerprints.contains(&fingerprint(key, digest))
    }

    /// The number of keys in all rounds.
    pub fn keys(&self) -> usize {
        self.fingerprints.len()
    }

    /// True if no further round should begin.
    pub fn is_full(&self) -> bool {
        self.bytes + self.keys() * FINGERPRINT_BYTES >= knob::ROUNDS_BYTES.or(BYTES_MAX)
    }
}

impl PackedRound {
    fn bytes(&self) -> usize {
        self.candidates.len() + self.round.owners().len() * OWNER_BYTES
    }
}

fn fingerprint(key: &Key, digest: u64) -> u64 {
    key.word() ^ digest
}

fn pack(candidate: &Candidate, out: &mut impl Encode) {
    out.put_varint(candidate.partition.into());
    candidate.key.encode(out);
    out.put_u64(candidate.digest);
    out.put_varint(candidate.home.len() as u64);
    for home in &candidate.home {
        out.put_varint(home.0.into());
    }
}

fn unpack(from: &mut Decoder<'_>) -> Result<Candidate, DecodeError> {
    let partition = from.varint_u32("partition")?;
    let key = Key::decode(from)?;
    let digest = from.u64("digest")?;
    let mut home = Vec::new();
    for _ in 0..from.varint("home replicas")? {
        home.push(NodeIndex(from.varint("node")? as u16));
    }
    Ok(Candidate { partition, key, digest, home })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_round_comes_back_whole_at_its_time_and_leaves_nothing() {
        let home = vec![NodeIndex(0), NodeIndex(300)];
        let candidates = ["a", "{tag}b"].map(|name| {
            let key = Key::new("b", name).unwrap();
            Candidate { partition: 70_000, key, digest: 7, home: home.clone() }
        });
        let mut waiting = WaitingRounds::default();
        let round = Round::new(candidates.to_vec(), home);
        waiting.push(round, RingNumber::FIRST, Instant::from_nanos(5));
        assert!(waiting.contains(&candidates[1].key, 7));
        assert!(!waiting.contains(&candidates[1].key, 8), "a later delete needs its own round");
        assert!(waiting.pop(Instant::from_nanos(4)).is_none());
        assert_eq!(waiting.pop(Instant::from_nanos(5)).unwrap().0.candidates(), candidates);
        assert_eq!((waiting.keys(), waiting.bytes), (0, 0));
    }
}
