//! The input of an import as a stream of UTF-8 bytes, with line numbers.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use starling_text::Encoding;

/// Bytes that are read ahead to detect the format and to find the header of a table.
const HEAD_BYTES: u64 = 256 << 10;
/// The BOM in UTF-8. Concatenated files have it in their middle.
pub(super) const BOM: &[u8] = b"\xef\xbb\xbf";

/// A position in text. LF, CRLF and CR all end a line.
pub(super) struct Input<'a> {
    bytes: BufReader<Box<dyn Read + 'a>>,
    line: usize,
    is_after_cr: bool,
}

impl<'a> Input<'a> {
    /// Reads text that is UTF-8 already.
    pub(super) fn new(bytes: impl Read + 'a) -> Self {
        Self { bytes: BufReader::new(Box::new(bytes)), line: 1, is_after_cr: false }
    }

    /// Decodes a file, and also returns a copy of the beginning of its text. A BOM overrides the
    /// `given` encoding.
    pub(super) fn decode(
        file: impl Read + 'a,
        given: Option<&'static Encoding>,
    ) -> io::Result<(Self, Vec<u8>)> {
        let mut text = starling_text::reader(file, given).map_err(io::Error::other)?;
        let mut head = Vec::new();
        text.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
        Ok((Self::new(Cursor::new(head.clone()).chain(text)), head))
    }

    /// Number of the line that holds the next byte. Counts from one.
    pub(super) fn line(&self) -> usize {
        self.line
    }

    /// Returns the next byte without consuming it. `None`: the input has ended.
    pub(super) fn peek(&mut self) -> io::Result<Option<u8>> {
        Ok(self.bytes.fill_buf()?.first().copied())
    }

    /// Consumes the next byte. `None`: the input has ended.
    pub(super) fn next(&mut self) -> io::Result<Option<u8>> {
        self.next_if(|_| true)
    }

    /// Consumes the next byte if it is wanted.
    pub(super) fn next_if(&mut self, is_wanted: impl Fn(u8) -> bool) -> io::Result<Option<u8>> {
        let Some(byte) = self.peek()?.filter(|&byte| is_wanted(byte)) else { return Ok(None) };
        self.bytes.consume(1);
        self.line += usize::from(byte == b'\r' || (byte == b'\n' && !self.is_after_cr));
        self.is_after_cr = byte == b'\r';
        Ok(Some(byte))
    }

    /// Consumes bytes while they are wanted.
    pub(super) fn skip(&mut self, is_wanted: impl Fn(u8) -> bool) -> io::Result<()> {
        while self.next_if(&is_wanted)?.is_some() {}
        Ok(())
    }

    /// Consumes the line up to its line break, and returns at most `bytes_max` bytes of it.
    pub(super) fn rest_of_line(&mut self, bytes_max: usize) -> io::Result<Vec<u8>> {
        let mut line = Vec::new();
        loop {
            let buffer = self.bytes.fill_buf()?;
            let length = buffer.iter().position(|&b| is_line_break(b)).unwrap_or(buffer.len());
            if length == 0 {
                return Ok(line);
            }
            line.extend_from_slice(&buffer[..length.min(bytes_max - line.len())]);
            self.bytes.consume(length);
            self.is_after_cr = false;
        }
    }
}

/// True for LF and CR.
pub(super) fn is_line_break(byte: u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

/// Checks that the bytes of a record are text.
///
/// # Errors
/// What is wrong with the record.
pub(super) fn text_of(bytes: &[u8]) -> Result<&str, &'static str> {
    str::from_utf8(bytes).map_err(|_| {
        "has bytes that are not valid text: save the file as UTF-8, or name its encoding, such as \
         --encoding windows-1252"
    })
}
