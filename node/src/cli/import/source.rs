//! Detects the format of an import's input, and reads its records in order.

use std::io::{self, Read};

use clap::builder::NonEmptyStringValueParser;
use starling_text::Encoding;

use super::csv::{Quoting, Row, Tidying, next_row};
use super::entry::{Entry, Place};
use super::input::Input;
use super::json::{Records, is_json};
use super::table::{Reading, Table};
use crate::runtime::time;

/// The options that say how to read the input.
#[derive(Debug, Default, clap::Args)]
pub(super) struct Options {
    /// Store each JSON object or CSV row as a value, under the key in this field or column
    #[arg(long, value_name = "FIELD", value_parser = NonEmptyStringValueParser::new())]
    pub(super) key: Option<String>,
    /// Format of the records: json (lines or an array) or csv [default: detected]
    #[arg(long, value_name = "FORMAT", requires = "key", hide_possible_values = true)]
    pub(super) format: Option<Format>,
    /// Separator of CSV: one character, or tab [default: detected]
    #[arg(long, value_name = "CHAR", requires = "key", value_parser = separator)]
    pub(super) separator: Option<u8>,
    /// Quotes in CSV: standard (they enclose cells) or none (they are text) [default: standard,
    /// with a warning if a quoted cell looks like several rows]
    #[arg(long, value_name = "MODE", requires = "key", hide_possible_values = true)]
    pub(super) quoting: Option<Quoting>,
    /// In CSV, remove whitespace around cells, and skip rows that repeat or underline the header
    #[arg(long, requires = "key", conflicts_with = "verbatim")]
    pub(super) tidy: bool,
    /// In CSV, import rows that repeat or underline the header as records
    #[arg(long, requires = "key")]
    pub(super) verbatim: bool,
    /// Encoding of a file that is neither UTF-8 nor UTF-16, such as windows-1252 or shift_jis
    #[arg(long, value_name = "NAME", value_parser = encoding)]
    pub(super) encoding: Option<&'static Encoding>,
}

impl Options {
    pub(super) fn tidying(&self) -> Tidying {
        if self.tidy {
            Tidying::Tidy
        } else if self.verbatim {
            Tidying::Verbatim
        } else {
            Tidying::Unspecified
        }
    }
}

/// A value of `--format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Format {
    Json,
    Csv,
}

/// What one record of the input gives.
#[derive(Debug, Default)]
pub(super) struct Found {
    /// `None`: there is nothing to import.
    pub(super) entry: Option<Entry>,
    /// Why the record cannot be imported, with its place.
    pub(super) error: Option<String>,
    /// What the user should check.
    pub(super) warning: Option<String>,
}

/// The records of one input.
pub(super) enum Source<'a> {
    /// Lines of an export.
    Export(Records<'a>),
    /// JSON objects, and the field that has their keys.
    Objects(Records<'a>, &'a str),
    /// CSV.
    Rows(Input<'a>, Box<Table>),
}

impl<'a> Source<'a> {
    /// Reads the beginning of `file` to detect its format.
    ///
    /// # Errors
    /// Why nothing of it can be imported.
    pub(super) fn open(file: impl Read + 'a, options: &'a Options) -> io::Result<Self> {
        let (input, head) = Input::decode(file, options.encoding)?;
        let Some(key) = &options.key else {
            // An export may begin with a damaged line.
            if !is_json(&head) && !head.contains(&b'{') {
                let problem = "it is not an export: for CSV, name the key column with --key FIELD";
                return Err(io::Error::other(problem));
            }
            return Ok(Self::Export(Records::new(input)));
        };
        let is_for_csv = options.separator.is_some()
            || options.quoting.is_some()
            || options.verbatim
            || options.tidy;
        let format = options.format.or(is_for_csv.then_some(Format::Csv));
        let objects = |input| Ok(Self::Objects(Records::new(input), key));
        if format.map_or_else(|| is_json(&head), |format| format == Format::Json) {
            return objects(input);
        }
        match Table::find(&head, key, options) {
            Ok(table) => Ok(Self::Rows(input, Box::new(table))),
            // JSON whose first line is damaged.
            Err(_) if format.is_none() && head.split(|&b| b == b'\n').any(begins_object) => {
                objects(input)
            }
            Err(problem) => Err(io::Error::other(problem)),
        }
    }

    /// Reads the next record. `None`: the input has ended.
    ///
    /// # Errors
    /// The rest of the input cannot be read.
    pub(super) fn next(&mut self) -> io::Result<Option<Found>> {
        Ok(match self {
            Self::Export(records) => records.next()?.map(|record| {
                Found::of(record.place, Entry::of_export(&record, time::wall_clock_ms()))
            }),
            Self::Objects(records, field) => {
                records.next()?.map(|r| Found::of(r.place, Entry::of_object(&r, field)))
            }
            Self::Rows(input, table) => {
                next_row(input, table.dialect)?.map(|row| Found::of_row(&row, table)).transpose()?
            }
        })
    }
}

impl Found {
    fn of(place: Place, entry: Result<Entry, String>) -> Self {
        match entry {
            Ok(entry) => Self { entry: Some(entry), ..Self::default() },
            Err(problem) => Self { error: Some(format!("{place} {problem}")), ..Self::default() },
        }
    }

    fn of_row(row: &Row, table: &mut Table) -> io::Result<Self> {
        let place = Place::line(row.line);
        let at_place = |text: String| format!("{place} {text}");
        Ok(match table.read(row) {
            Reading::Record(entry, doubt) => {
                Self { warning: doubt.map(at_place), ..Self::of(place, Ok(entry)) }
            }
            Reading::Skipped(why) => Self { warning: why.map(at_place), ..Self::default() },
            Reading::Bad(problem) => Self::of(place, Err(problem)),
            Reading::End(problem) => return Err(io::Error::other(at_place(problem))),
        })
    }
}

fn begins_object(line: &[u8]) -> bool {
    line.trim_ascii_start().starts_with(b"{")
}

fn separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        &[byte] if !matches!(byte, b'"' | b'\n' | b'\r') => Ok(byte),
        _ => Err("allowed: tab, or one ASCII character other than a quote"),
    }
}

fn encoding(name: &str) -> Result<&'static Encoding, &'static str> {
    Encoding::for_label_no_replacement(name.as_bytes())
        .ok_or("allowed: the WHATWG labels, such as windows-1252, latin2, macintosh or shift_jis")
}
