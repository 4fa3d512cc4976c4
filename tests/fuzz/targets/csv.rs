//! CSV files of `starling import`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    starling::cli::fuzz_csv(bytes);
});
