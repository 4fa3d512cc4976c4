//! Text as editors and shells save it: which encoding a file has, and what surrounds a pasted word.
//!
//! Configuration, secret and import files all get their encoding from [`Encoding::detect`]. A
//! legacy code page cannot be detected, so bytes that are not UTF-8 are an error, never a guess.

/// The encoding of a text file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// UTF-8, unless later bytes contradict it.
    Utf8,
    /// UTF-16, as Windows writes it.
    Utf16Le,
    /// Big-endian UTF-16.
    Utf16Be,
}

/// A file that cannot be read as text. The user has to save it again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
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
    #[error("line {line} is not {encoding} text: save the file as UTF-8")]
    Malformed {
        /// Counts from one.
        line: usize,
        /// Name of the encoding.
        encoding: &'static str,
    },
}

impl Encoding {
    /// Detects the encoding from the first bytes of a file. Also returns the length of its byte
    /// order mark (BOM).
    ///
    /// # Errors
    /// [`TextError::Format`].
    pub fn detect(head: &[u8]) -> Result<(Self, usize), TextError> {
        let other = |format, fix| Err(TextError::Format { format, fix });
        match head {
            [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => other("UTF-32", "save it as UTF-8"),
            [0x1f, 0x8b, ..] => other("compressed with gzip", "decompress it"),
            [0x28, 0xb5, 0x2f, 0xfd, ..] => other("compressed with zstd", "decompress it"),
            [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => {
                other("a spreadsheet, a document or a ZIP archive", "save it as CSV or plain text")
            }
            [b'{', b'\\', b'r', b't', b'f', ..] => other("RTF", "save it as plain text"),
            [0xef, 0xbb, 0xbf, ..] => Ok((Self::Utf8, 3)),
            [0xff, 0xfe, ..] => Ok((Self::Utf16Le, 2)),
            [0xfe, 0xff, ..] => Ok((Self::Utf16Be, 2)),
            // Without a BOM, UTF-16 shows in the zero bytes of ASCII characters.
            [1..=0xff, 0, 1..=0xff, 0, ..] => Ok((Self::Utf16Le, 0)),
            [0, 1..=0xff, 0, 1..=0xff, ..] => Ok((Self::Utf16Be, 0)),
            _ => Ok((Self::Utf8, 0)),
        }
    }
}

/// Decodes a whole file, without its BOM.
///
/// # Errors
/// [`TextError`], which never shows the contents.
pub fn decode(bytes: &[u8]) -> Result<String, TextError> {
    let (encoding, bom_bytes) = Encoding::detect(bytes)?;
    let bytes = &bytes[bom_bytes..];
    match encoding {
        Encoding::Utf8 => match str::from_utf8(bytes) {
            Ok(text) => Ok(text.to_owned()),
            Err(error) => {
                Err(malformed(&String::from_utf8_lossy(&bytes[..error.valid_up_to()]), "UTF-8"))
            }
        },
        Encoding::Utf16Le => decode_utf16(bytes, u16::from_le_bytes),
        Encoding::Utf16Be => decode_utf16(bytes, u16::from_be_bytes),
    }
}

/// True for characters without width that come along with text copied from a web page.
pub fn is_invisible(letter: char) -> bool {
    matches!(letter, '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' | '\u{ad}')
}

/// Removes the whitespace, invisible characters and quotes around a pasted secret or token.
pub fn unquoted(text: &str) -> &str {
    let is_quote = |letter| matches!(letter, '"' | '\'' | '`' | '“' | '”' | '‘' | '’');
    text.trim_matches(|c: char| c.is_whitespace() || c == '\0' || is_invisible(c) || is_quote(c))
}

fn decode_utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, TextError> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let mut text = String::new();
    for letter in char::decode_utf16(pairs.iter().copied().map(unit)) {
        text.push(letter.map_err(|_| malformed(&text, "UTF-16"))?);
    }
    if rest.is_empty() { Ok(text) } else { Err(malformed(&text, "UTF-16")) }
}

/// The error for the bytes that follow the text `before`.
fn malformed(before: &str, encoding: &'static str) -> TextError {
    let line = before.replace("\r\n", "\n").matches(['\n', '\r']).count() + 1;
    TextError::Malformed { line, encoding }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unicode_encodings_give_the_same_text() {
        let text = "a: Zoë 👩\r\n";
        for saved in [text.to_owned(), format!("\u{feff}{text}")] {
            let little: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big: Vec<u8> = saved.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [saved.as_bytes(), &little, &big] {
                assert_eq!(decode(bytes).as_deref(), Ok(text), "{bytes:?}");
            }
        }
    }

    #[test]
    fn other_files_are_refused_with_the_cause() {
        let files: [&[u8]; 5] = [
            b"a\r\nb\rZo\xeb\n",
            b"\xff\xfea\0\n\0\x00\xd8a\0",
            b"\xff\xfea\0b",
            b"\xff\xfe\0\0a\0\0\0",
            b"\x1f\x8b\x08",
        ];
        let errors = files.map(|bytes| decode(bytes).unwrap_err().to_string());
        insta::assert_snapshot!(errors.join("\n"), @"
        line 3 is not UTF-8 text: save the file as UTF-8
        line 2 is not UTF-16 text: save the file as UTF-8
        line 1 is not UTF-16 text: save the file as UTF-8
        it is UTF-32: save it as UTF-8
        it is compressed with gzip: decompress it
        ");
    }
}
