//! Decodes the files that users write: configs, secret files, imports and `starling.yml`.
//!
//! A file is UTF-8, unless it has a byte order mark (BOM) or the user names an encoding. Nothing is
//! guessed. Malformed input stays malformed, so that a caller can name the place and alters
//! nothing. `encoding_rs_io` would replace it with U+FFFD.

use std::io::{self, BufRead, BufReader, Cursor, Read};

pub use encoding_rs::Encoding;
use encoding_rs::{Decoder, DecoderResult, UTF_8};

/// Stands for a malformed sequence of another encoding. UTF-8 never has this byte.
const MALFORMED: u8 = 0xff;
/// The length of the longest BOM or signature of a format.
const START_BYTES: u64 = 5;

/// A file that cannot be read as text.
#[derive(Debug, thiserror::Error)]
pub enum TextError {
    /// Its first bytes are the signature of another format.
    #[error("it is {format}: {fix}")]
    Format {
        /// Name of the format.
        format: &'static str,
        /// What to do.
        fix: &'static str,
    },
    /// It has bytes that its encoding does not allow.
    #[error("line {line} is not valid text: save the file as UTF-8")]
    Malformed {
        /// Counts from one.
        line: usize,
    },
    /// It cannot be read at all.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// Reads `file` as UTF-8, without its BOM. A BOM overrides the `given` encoding.
///
/// # Errors
/// [`TextError::Format`] or [`TextError::Io`].
pub fn reader<'a>(
    mut file: impl Read + 'a,
    given: Option<&'static Encoding>,
) -> Result<Box<dyn Read + 'a>, TextError> {
    let mut start = Vec::new();
    file.by_ref().take(START_BYTES).read_to_end(&mut start)?;
    refuse_other_formats(&start)?;
    let (encoding, bom_bytes) = Encoding::for_bom(&start).unwrap_or((given.unwrap_or(UTF_8), 0));
    if encoding == UTF_8 && start.contains(&0) {
        let format = "binary, or UTF-16 without a byte order mark";
        return Err(TextError::Format { format, fix: "save it as UTF-8" });
    }
    let source = Cursor::new(start.split_off(bom_bytes)).chain(file);
    if encoding == UTF_8 {
        return Ok(Box::new(source));
    }
    Ok(Box::new(Transcoder {
        source: BufReader::new(source),
        decoder: Some(encoding.new_decoder_without_bom_handling()),
        decoded: Cursor::default(),
    }))
}

/// Decodes a whole file.
///
/// # Errors
/// [`TextError`], which never shows the contents.
pub fn decode(file: &[u8]) -> Result<String, TextError> {
    String::from_utf8(read_all(file)?).map_err(|error| {
        let before = String::from_utf8_lossy(&error.as_bytes()[..error.utf8_error().valid_up_to()]);
        let line = before.replace("\r\n", "\n").matches(['\n', '\r']).count() + 1;
        TextError::Malformed { line }
    })
}

/// Decodes a whole file whose comments may be in any code page. Malformed bytes become U+FFFD.
///
/// # Errors
/// [`TextError::Format`].
pub fn decode_lossy(file: &[u8]) -> Result<String, TextError> {
    Ok(String::from_utf8_lossy(&read_all(file)?).into_owned())
}

fn read_all(file: &[u8]) -> Result<Vec<u8>, TextError> {
    let mut text = Vec::new();
    reader(file, None)?.read_to_end(&mut text)?;
    Ok(text)
}

/// Names the formats that people give in place of text.
fn refuse_other_formats(start: &[u8]) -> Result<(), TextError> {
    let other = |format, fix| Err(TextError::Format { format, fix });
    match start {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => other("UTF-32", "save it as UTF-8"),
        [0x1f, 0x8b, ..] => other("compressed with gzip", "decompress it"),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => other("compressed with zstd", "decompress it"),
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
            other("a spreadsheet, a document or a ZIP archive", "save it as CSV or plain text")
        }
        [b'{', b'\\', b'r', b't', b'f', ..] => other("RTF", "save it as plain text"),
        _ => Ok(()),
    }
}

/// Converts another encoding to UTF-8.
struct Transcoder<R> {
    source: R,
    /// `None`: the source has ended.
    decoder: Option<Decoder>,
    decoded: Cursor<Vec<u8>>,
}

impl<R: BufRead> Read for Transcoder<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.decoded.fill_buf()?.is_empty()
            && let Some(decoder) = &mut self.decoder
        {
            let bytes = self.source.fill_buf()?;
            let is_last = bytes.is_empty();
            let mut text = vec![0; 4096];
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(bytes, &mut text, is_last);
            self.source.consume(read);
            text.truncate(written);
            match result {
                DecoderResult::Malformed(..) => text.push(MALFORMED),
                DecoderResult::InputEmpty if is_last => self.decoder = None,
                DecoderResult::InputEmpty | DecoderResult::OutputFull => {}
            }
            self.decoded = Cursor::new(text);
        }
        self.decoded.read(into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn little_endian(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    #[test]
    fn a_bom_names_the_encoding() {
        let text = "a: Zoë 👩\r\n";
        let marked = format!("\u{feff}{text}");
        let big_endian: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [text.as_bytes(), marked.as_bytes(), &little_endian(&marked), &big_endian] {
            assert_eq!(decode(bytes).unwrap(), text, "{bytes:?}");
        }
    }

    #[test]
    fn utf16_without_a_bom_must_be_named() {
        let bytes = little_endian("a: Zoë");
        assert!(decode(&bytes).unwrap_err().to_string().contains("without a byte order mark"));
        let named = reader(&bytes[..], Some(encoding_rs::UTF_16LE)).unwrap();
        assert_eq!(io::read_to_string(named).unwrap(), "a: Zoë");
    }

    #[test]
    fn other_files_are_refused_with_the_cause() {
        let files: [(&[u8], &str); 5] = [
            (b"a\r\nb\rZo\xeb\n", "line 3 is not valid text"),
            (b"\xff\xfea\0\n\0\x00\xd8a\0", "line 2 is not valid text"),
            (b"\xff\xfea\0b", "line 1 is not valid text"),
            (b"\xff\xfe\0\0a\0\0\0", "it is UTF-32"),
            (b"\x1f\x8b\x08", "it is compressed with gzip"),
        ];
        for (bytes, cause) in files {
            let error = decode(bytes).unwrap_err().to_string();
            assert!(error.starts_with(cause), "{error}");
        }
        assert_eq!(decode_lossy(b"# Zo\xeb").unwrap(), "# Zo\u{fffd}");
    }
}
