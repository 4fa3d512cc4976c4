//! Entry points for fuzzers: the storage engine's decoders, on arbitrary bytes.
//!
//! No function may panic on bad bytes. If a value has only one encoding, it is encoded again and
//! compared. `tests/fuzz` runs these functions with libFuzzer. The test below runs them with
//! slightly changed records.

use std::path::Path;

use bytes::{Bytes, BytesMut};

use super::log::format::{BATCH_HEADER_BYTES, BatchHeader, SegmentHeader, decode_records};
use super::log::record::Record;
use super::manifest::read;
use super::ring_file::RingState;
use starling_domain::causality::NodeId;
use starling_domain::codec::Decoder;
use starling_domain::recovery::DirectoryState;

pub use super::table::fuzzing::{table_block, table_meta};

/// Decodes a record of the log.
pub fn log_record(bytes: &[u8]) {
    let mut from = Decoder::new(bytes);
    let Ok(record) = Record::decode(&mut from) else { return };
    let mut again = BytesMut::new();
    match &record {
        Record::Put { key, object } => Record::encode_put(key, &object.to_bytes(), &mut again),
        Record::Hint { owner, key, object, since_ms } => {
            Record::encode_hint(owner, key, object, *since_ms, &mut again);
        }
        Record::HintDone { owner, key, digest } => {
            Record::encode_hint_done(owner, key, *digest, &mut again);
        }
    }
    assert!(bytes.starts_with(&again), "a record has two encodings: {record:?}");
}

/// Decodes the headers of segments and batches, and the records of a batch.
pub fn log_headers(bytes: &[u8]) {
    if let Ok(header) = SegmentHeader::decode(bytes) {
        assert!(header.first_batch <= header.complete_through + 1, "{header:?}");
    }
    if let Some(header) = BatchHeader::decode(bytes)
        && bytes.len() >= BATCH_HEADER_BYTES
    {
        let batch = Bytes::copy_from_slice(bytes);
        let mut records = 0u64;
        let done = decode_records(&header, &batch, &mut |_, _| records += 1);
        assert!(done.is_err() || records == u64::from(header.records), "{records} records");
    }
}

/// Decodes a manifest.
pub fn manifest(bytes: &[u8]) {
    let found = read::read(Path::new("manifest"), bytes, 1, NodeId(1));
    if let Ok(Some(state)) = found {
        assert!(state.levels().is_ok(), "tables of a level overlap");
    }
}

/// Decodes the fields of an identity file, in each version.
pub fn identity(bytes: &[u8]) {
    use super::identity::Record;
    for version in 1..=3 {
        let Ok(record) = Record::decode(bytes, version) else { continue };
        // Version 1 lacks the last field.
        assert!(record.encode().starts_with(bytes), "an identity has two encodings: {record:?}");
    }
}

/// Decodes the fields of a ring file, in each version.
pub fn ring_file(bytes: &[u8]) {
    for version in 2..=3 {
        let Ok(state) = RingState::decode(bytes, version) else { continue };
        assert_eq!(RingState::decode(&state.encode(version), version), Ok(state));
    }
}

/// Decodes the fields of a recovery file.
pub fn recovery(bytes: &[u8]) {
    let Ok(state) = DirectoryState::decode(bytes) else { return };
    let mut again = Vec::new();
    state.encode(&mut again);
    assert_eq!(again, bytes, "a state has two encodings: {state:?}");
}

#[cfg(test)]
mod tests {
    use rand::{RngExt as _, SeedableRng as _};
    use rand_chacha::ChaCha8Rng;

    use super::*;
    use starling_domain::key::Key;
    use starling_domain::object::Object;

    /// Returns a put, a hint and the end of a hint, each with an empty object.
    fn records() -> Vec<BytesMut> {
        let key = Key::new("b", "k{t}").unwrap();
        let object = Object::new();
        let mut records = vec![BytesMut::new(); 3];
        Record::encode_put(&key, &object.to_bytes(), &mut records[0]);
        Record::encode_hint("n2", &key, &object, 300, &mut records[1]);
        Record::encode_hint_done("n2", &key, 77, &mut records[2]);
        records
    }

    #[test]
    fn log_decoders_survive_slightly_wrong_bytes() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let seeds = records();
        for seed in &seeds {
            assert!(Record::decode(&mut Decoder::new(seed)).is_ok(), "a seed is not a record");
        }
        for round in 0..30_000 {
            let mut bytes = seeds[round % seeds.len()].to_vec();
            for _ in 0..rng.random_range(1..4) {
                let at = rng.random_range(0..bytes.len());
                bytes[at] = rng.random();
            }
            bytes.truncate(rng.random_range(0..=bytes.len()));
            log_record(&bytes);
            let mut batch = vec![0; BATCH_HEADER_BYTES];
            batch[..4].copy_from_slice(&super::super::log::format::BATCH_MAGIC);
            batch[15] = rng.random_range(0..4);
            batch.extend_from_slice(&bytes);
            log_headers(&batch);
        }
    }
}
