//! The entry point for fuzzers of the files that an import reads.

use serde::de::IgnoredAny;

use super::csv::Quoting;
use super::source::{Format, Options, Source};

/// Reads `file` as CSV with a column `id`, in each dialect. Each row must give valid JSON, and no
/// message may pass the file's control characters on to a terminal.
pub fn fuzz_csv(file: &[u8]) {
    for (quoting, tidy) in [(None, false), (None, true), (Some(Quoting::None), false)] {
        let (key, format) = (Some("id".to_owned()), Some(Format::Csv));
        let options = Options { key, format, quoting, tidy, ..Options::default() };
        let read = Source::open(file, &options).and_then(|mut source| {
            while let Some(found) = source.next()? {
                if let Some(line) = found.entry.map(|entry| entry.to_line()) {
                    assert!(serde_json::from_str::<IgnoredAny>(&line).is_ok(), "{line:?}");
                }
                found.error.into_iter().chain(found.warning).for_each(check_message);
            }
            Ok(())
        });
        read.unwrap_or_else(|error| check_message(error.to_string()));
    }
}

fn check_message(message: String) {
    assert!(!message.contains(|c: char| c.is_control() && c != '\n'), "{message:?}");
}
