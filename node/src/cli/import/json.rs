//! Splits JSON input into records: lines, the items of an array, or pretty-printed objects.
//!
//! It only finds where each record ends, and serde_json checks the record. A streaming parser would
//! stop at the first error, and this goes on with the next record.

use std::io;

use super::entry::{Place, RECORD_BYTES_MAX};
use super::input::{BOM, Input, is_line_break};

/// Deepest nesting that is followed. Nodes accept far less.
const DEPTH_MAX: usize = 10_000;

/// The text of one record, not yet checked.
pub(super) struct Record {
    pub(super) place: Place,
    /// Cut after one byte more than [`RECORD_BYTES_MAX`].
    pub(super) bytes: Vec<u8>,
}

/// Reads records one by one.
pub(super) struct Records<'a> {
    input: Input<'a>,
    /// Items that the open array had so far. `None`: no array is open.
    items: Option<usize>,
}

/// True if text that begins with `head` is JSON, and not a table.
pub(super) fn is_json(head: &[u8]) -> bool {
    let lines = head.split(|&byte| is_line_break(byte)).filter(|line| !is_remark(line));
    let mut bytes = lines.flatten().filter(|byte| !byte.is_ascii_whitespace());
    // The title of a table may begin with a bracket too.
    matches!(
        (bytes.next(), bytes.next()),
        (None, _) | (Some(b'{'), Some(b'"' | b'}')) | (Some(b'['), Some(b'{' | b'[' | b']' | b'"'))
    )
}

/// Removes the whitespace between the tokens of valid JSON. Numbers and strings keep their text.
pub(super) fn compact(json: &str) -> String {
    let mut strings = Strings::default();
    let is_kept = |letter: &char| {
        strings.contains(u8::try_from(*letter).unwrap_or(b'?')) || !letter.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

impl<'a> Records<'a> {
    pub(super) fn new(input: Input<'a>) -> Self {
        Self { input, items: None }
    }

    /// Returns the next record. `None`: the input has ended.
    ///
    /// # Errors
    /// The rest of the input cannot be read.
    pub(super) fn next(&mut self) -> io::Result<Option<Record>> {
        loop {
            self.input.skip(|byte| byte.is_ascii_whitespace() || byte == b',')?;
            let line = self.input.line();
            let bytes = match (self.input.peek()?, self.items) {
                (None, None) => return Ok(None),
                (None, Some(_)) => {
                    return Err(io::Error::other("it ends before the ] of its array: is it cut?"));
                }
                (Some(b'['), None) | (Some(b']'), Some(_)) => {
                    self.items = (self.input.next()? == Some(b'[')).then_some(0);
                    continue;
                }
                (Some(b'/' | b'#' | b'`'), _) => self.line(Vec::new())?,
                (Some(b'{'), None) => self.object()?,
                (Some(0xef), None) => match self.bom()? {
                    bytes if bytes == BOM => continue,
                    bytes => self.line(bytes)?,
                },
                (Some(_), None) => self.line(Vec::new())?,
                (Some(_), Some(_)) => self.nested(Vec::new())?,
            };
            if !is_remark(&bytes) {
                self.items = self.items.map(|count| count + 1);
                return Ok(Some(Record { place: Place { line, item: self.items }, bytes }));
            }
        }
    }

    /// Consumes as much of a BOM as there is.
    fn bom(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while let Some(byte) = self.input.next_if(|byte| BOM.get(bytes.len()) == Some(&byte))? {
            bytes.push(byte);
        }
        Ok(bytes)
    }

    /// Reads an object outside arrays. It spans lines only if its brace stands alone. So a line of
    /// JSON Lines that is cut does not take the next one with it.
    fn object(&mut self) -> io::Result<Vec<u8>> {
        let line = self.line(Vec::new())?;
        if line.trim_ascii() == b"{" { self.nested(vec![b'{']) } else { Ok(line) }
    }

    /// Reads the rest of a line that began with `bytes`.
    fn line(&mut self, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        bytes.append(&mut self.input.rest_of_line(RECORD_BYTES_MAX + 1)?);
        Ok(without_comma(bytes))
    }

    /// Reads a record that may span lines. `open` has the brackets that were consumed of it.
    fn nested(&mut self, mut open: Vec<u8>) -> io::Result<Vec<u8>> {
        let mut bytes = open.clone();
        let mut strings = Strings::default();
        // The last byte that is not whitespace, and whether a line break came after it.
        let (mut last, mut is_line_start) = (open.last().copied(), false);
        while let Some(byte) = self.input.peek()? {
            if !strings.contains(byte) && !byte.is_ascii_whitespace() {
                let ends_before = match (open.last(), last) {
                    (_, None) => false,
                    // A field or a brace after the end shows that a brace closed the record too
                    // early. Its first part must not pass as a whole record.
                    (None, Some(b',' | b'}')) => !matches!(byte, b',' | b'}'),
                    (None, Some(_)) => byte == b']',
                    // No object can begin here, so this record is cut and the next one begins.
                    (Some(&bracket), Some(last)) => {
                        is_line_start && byte == b'{' && bracket == b'{' && last != b':'
                    }
                };
                if ends_before {
                    break;
                }
                match byte {
                    b'{' | b'[' => open.push(byte),
                    b'}' => open.truncate(open.iter().rposition(|&b| b == b'{').unwrap_or(0)),
                    b']' if open.last() == Some(&b'[') => open.truncate(open.len() - 1),
                    _ => {}
                }
                if open.len() > DEPTH_MAX {
                    let line = self.input.line();
                    let problem = format!("line {line} is nested deeper than {DEPTH_MAX} levels");
                    return Err(io::Error::other(problem));
                }
            }
            if byte.is_ascii_whitespace() {
                is_line_start |= is_line_break(byte);
            } else {
                (last, is_line_start) = (Some(byte), false);
            }
            self.input.next()?;
            if bytes.len() <= RECORD_BYTES_MAX {
                bytes.push(byte);
            }
        }
        Ok(without_comma(bytes))
    }
}

/// Removes the whitespace and the comma after a record, unless it is cut.
fn without_comma(mut bytes: Vec<u8>) -> Vec<u8> {
    if bytes.len() <= RECORD_BYTES_MAX {
        let record = bytes.trim_ascii_end();
        bytes.truncate(record.strip_suffix(b",").unwrap_or(record).len());
    }
    bytes
}

/// True for a comment or a Markdown code fence.
fn is_remark(line: &[u8]) -> bool {
    [&b"//"[..], b"#", b"```"].iter().any(|start| line.trim_ascii_start().starts_with(start))
}

/// Tracks which bytes of JSON text belong to strings.
#[derive(Default)]
struct Strings {
    is_open: bool,
    is_escaped: bool,
}

impl Strings {
    /// Takes the next byte. True if it is part of a string, or one of its quotes. A line break ends
    /// a string that lacks its closing quote.
    fn contains(&mut self, byte: u8) -> bool {
        let was_open = self.is_open;
        let is_quote = byte == b'"' && !self.is_escaped;
        self.is_escaped = was_open && byte == b'\\' && !self.is_escaped;
        self.is_open = (was_open != is_quote) && !is_line_break(byte);
        was_open || is_quote
    }
}
