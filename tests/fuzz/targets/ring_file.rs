//! The ring file: ring, vote, holdings and bucket policies.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    starling::storage::fuzzing::ring_file(bytes);
});
