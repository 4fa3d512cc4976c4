//! Splits CSV (RFC 4180) into rows of cells.
//!
//! The crate `csv` never reports a quoting error: a quote that is not closed silently joins all
//! following rows into one cell, of any size. Here that is an error with its line.

use std::io;

use super::entry::RECORD_BYTES_MAX;
use super::input::{BOM, Input, is_line_break, text_of};

/// Highest number of cells in a row: the width of a spreadsheet.
const CELLS_MAX: usize = 16_384;

/// How a file is split.
#[derive(Clone, Copy)]
pub(super) struct Dialect {
    pub(super) separator: u8,
    /// `None`: as [`Quoting::Standard`], and the user has not said so.
    pub(super) quoting: Option<Quoting>,
    pub(super) tidying: Tidying,
}

/// What becomes of whitespace around cells, and of rows that repeat or underline the header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tidying {
    /// The whitespace is kept. Such rows are bad, since they may be records or not.
    Unspecified,
    /// Both are data.
    Verbatim,
    /// Both are removed.
    Tidy,
}

/// A value of `--quoting`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Quoting {
    Standard,
    None,
}

/// How a cell was written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Plain,
    /// Without quotes, and with a space before its text.
    Spaced,
    Quoted,
}

/// A row that is not empty.
pub(super) struct Row {
    /// Its first line.
    pub(super) line: usize,
    pub(super) last_line: usize,
    /// One for each cell.
    pub(super) forms: Vec<Form>,
    /// True if a cell without quotes has whitespace around it.
    pub(super) is_padded: bool,
    /// Its cells, or what is wrong with it.
    pub(super) cells: Result<Vec<String>, String>,
}

/// Reads the next row that has any text. `None`: the input has ended.
///
/// # Errors
/// The rest of the input cannot be read.
pub(super) fn next_row(input: &mut Input<'_>, dialect: Dialect) -> io::Result<Option<Row>> {
    loop {
        input.skip(is_line_break)?;
        if input.peek()?.is_none() {
            return Ok(None);
        }
        let line = input.line();
        let mut forms = Vec::new();
        let mut reader = RowReader { input, dialect, line, bytes: 0, is_padded: false };
        let cells = reader.cells(&mut forms)?;
        let is_padded = reader.is_padded;
        if !cells.as_ref().is_ok_and(|cells| cells.iter().all(|cell| cell.trim().is_empty())) {
            return Ok(Some(Row { line, last_line: input.line(), forms, is_padded, cells }));
        }
    }
}

impl Dialect {
    /// Ends a message about quotes. Many programs write TSV without quoting.
    fn hint(self) -> &'static str {
        match (self.separator, self.quoting) {
            (b'\t', None) => ". If quotes are plain text in this file, add --quoting none",
            _ => "",
        }
    }
}

struct RowReader<'a, 'b> {
    input: &'a mut Input<'b>,
    dialect: Dialect,
    /// First line of the row.
    line: usize,
    /// Bytes in its cells so far.
    bytes: usize,
    is_padded: bool,
}

impl RowReader<'_, '_> {
    /// Reads the whole row, also if a cell is wrong.
    fn cells(&mut self, forms: &mut Vec<Form>) -> io::Result<Result<Vec<String>, String>> {
        let mut cells = Vec::new();
        let mut problem = None;
        loop {
            match self.cell()? {
                Ok((cell, form)) if cells.len() < CELLS_MAX => {
                    cells.push(cell);
                    forms.push(form);
                }
                Ok(_) => problem = problem.or(Some(format!("has more than {CELLS_MAX} cells"))),
                Err(wrong) => problem = problem.or(Some(wrong)),
            }
            if self.input.next_if(|byte| byte == self.dialect.separator)?.is_none() {
                return Ok(problem.map_or(Ok(cells), Err));
            }
        }
    }

    fn cell(&mut self) -> io::Result<Result<(String, Form), String>> {
        let Dialect { separator, quoting, tidying } = self.dialect;
        let is_quote = |byte| byte == b'"' && quoting != Some(Quoting::None);
        let is_in_cell = |byte| byte != separator && !is_line_break(byte);
        let is_blank = |bytes: &[u8]| without_bom(bytes).trim_ascii().is_empty();
        let before = self.read_while(|byte| is_in_cell(byte) && byte != b'"')?;
        if !is_blank(&before) || self.input.next_if(is_quote)?.is_none() {
            let cell = [before, self.read_while(is_in_cell)?].concat();
            let text = text_of(without_bom(&cell));
            let form = if cell.starts_with(b" ") { Form::Spaced } else { Form::Plain };
            let kept = text.map(|text| if tidying == Tidying::Tidy { text.trim() } else { text });
            self.is_padded |= text.map(str::trim) != text;
            return Ok(kept.map(|text| (text.to_owned(), form)).map_err(str::to_owned));
        }
        let mut cell = Vec::new();
        loop {
            cell.append(&mut self.read_while(|byte| byte != b'"')?);
            if self.input.next()?.is_none() {
                let problem = "opens a quote that is never closed, so no later line is imported";
                return Ok(Err(format!("{problem}{}", self.dialect.hint())));
            }
            let Some(quote) = self.input.next_if(|byte| byte == b'"')? else { break };
            self.count()?;
            cell.push(quote);
        }
        if is_blank(&self.read_while(is_in_cell)?) {
            return Ok(text_of(&cell)
                .map(|text| (text.to_owned(), Form::Quoted))
                .map_err(str::to_owned));
        }
        let problem = match self.input.line() {
            line if line == self.line => {
                "has text after a closing quote: write a quote within quotes as \"\"".to_owned()
            }
            line => format!("opens a quote that is not closed, and takes all up to line {line}"),
        };
        Ok(Err(problem + self.dialect.hint()))
    }

    fn read_while(&mut self, is_wanted: impl Fn(u8) -> bool) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        while let Some(byte) = self.input.next_if(&is_wanted)? {
            self.count()?;
            bytes.push(byte);
        }
        Ok(bytes)
    }

    /// Counts a byte of the row.
    fn count(&mut self) -> io::Result<()> {
        self.bytes += 1;
        if self.bytes <= RECORD_BYTES_MAX {
            return Ok(());
        }
        Err(io::Error::other(format!(
            "the row in line {} is longer than {RECORD_BYTES_MAX} bytes: is a quote not closed?",
            self.line
        )))
    }
}

fn without_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(BOM).unwrap_or(bytes)
}
