//! Finds the separator and the header of a CSV file, and turns its rows into JSON objects.
//!
//! The header is the first row that names the key column, so titles above it are skipped. Every
//! cell becomes a JSON string: `01234` and `1,5` have no type that is safe to guess.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::Value;

use super::csv::{Row, next_row};
use super::entry::{Entry, Place, listed, shown};
use super::input::Input;

/// Separators that are detected.
const SEPARATORS: &[u8] = b",;\t|";
/// Rows among which the header is searched.
const HEAD_ROWS: usize = 100;

/// The layout of a CSV file.
pub(super) struct Table {
    pub(super) separator: u8,
    /// First line of the header.
    pub(super) header_line: usize,
    /// Cells of the header, up to the last one that has a name.
    names: Vec<String>,
    key_column: usize,
    /// Cells that a row may have: as many as the header, or as most rows. Either may end with a
    /// separator. Any other count means that cells are not in their columns.
    widths: [usize; 2],
}

impl Table {
    /// Finds the layout in `head`, the beginning of a file.
    ///
    /// # Errors
    /// Why the file has no usable header.
    pub(super) fn find(head: &[u8], key: &str, separator: Option<u8>) -> Result<Self, String> {
        let given = separator.or_else(|| declared_separator(head)).map(|separator| [separator]);
        let separators = given.as_ref().map_or(SEPARATORS, |given| given);
        let samples: Vec<(u8, Vec<Row>)> =
            separators.iter().map(|&separator| (separator, rows_of(head, separator))).collect();
        let tables = samples.iter().filter_map(|(separator, rows)| Self::of(rows, key, *separator));
        let Some(table) = tables.min_by_key(|table| Reverse(table.names.len())) else {
            return Err(no_header(&samples, key));
        };
        let mut seen = BTreeSet::new();
        match (0..table.names.len()).map(|at| table.name(at)).find(|n| !seen.insert(n.clone())) {
            None => Ok(table),
            Some(name) => Err(format!(
                "the header in line {} has two columns {}: rename one",
                table.header_line,
                shown(&name)
            )),
        }
    }

    /// Turns a row into an entry. `None`: it repeats the header, as concatenated files do.
    ///
    /// # Errors
    /// What is wrong with the row.
    pub(super) fn entry(&self, line: usize, cells: &[String]) -> Result<Option<Entry>, String> {
        let columns = self.names.len();
        if !self.widths.contains(&cells.len()) || filled(cells) > columns {
            let hint = match cells.len() > columns {
                true => ": put quotes around a cell that holds the separator",
                false => "",
            };
            let count = if cells.len() == 1 { "1 cell" } else { &format!("{} cells", cells.len()) };
            return Err(format!("has {count}, and the header names {columns}{hint}"));
        }
        let cells = &cells[..columns];
        if cells == self.names {
            return Ok(None);
        }
        let key = &cells[self.key_column];
        if key.is_empty() {
            return Err(format!("has no key: {} is empty", shown(&self.names[self.key_column])));
        }
        let is_field = |&at: &usize| !(self.names[at].is_empty() && cells[at].is_empty());
        let field = |at| format!("{}:{}", Value::from(self.name(at)), Value::from(&*cells[at]));
        let fields: Vec<String> = (0..columns).filter(is_field).map(field).collect();
        Entry::of_record(Place::line(line), key.clone(), format!("{{{}}}", fields.join(",")))
            .map(Some)
    }

    /// True if the row looks like the totals below a table.
    pub(super) fn is_total(&self, cells: &[String]) -> bool {
        let key = cells[self.key_column].trim_end_matches(':').to_lowercase();
        matches!(&*key, "total" | "totals" | "grand total" | "subtotal" | "sum")
    }

    fn of(rows: &[Row], key: &str, separator: u8) -> Option<Self> {
        let rows: Vec<(usize, &[String])> =
            rows.iter().filter_map(|row| Some((row.line, row.cells.as_deref().ok()?))).collect();
        let mut candidates = rows.iter().enumerate().filter_map(|(at, &(line, cells))| {
            Some((line, cells, column_of(cells, key)?, &rows[at + 1..]))
        });
        let first = candidates.clone().next()?;
        // A row such as `Name,Sales report` may have the word too, but is narrower than the data.
        let covering = candidates.find(|(_, header, _, below)| {
            let wider = below.iter().filter(|(_, cells)| filled(cells) > filled(header));
            wider.count() * 2 <= below.len()
        });
        let (header_line, header, key_column, below) =
            covering.filter(|(_, header, ..)| looks_like_names(header)).unwrap_or(first);
        let names = header[..filled(header)].to_vec();
        let widths = below.iter().map(|(_, cells)| cells.len());
        let is_usual =
            |width: &usize| widths.clone().filter(|w| w == width).count() * 2 > below.len();
        let usual = widths.clone().find(is_usual).filter(|&width| width >= names.len());
        let widths = [header.len(), usual.unwrap_or(header.len())];
        Some(Self { separator, header_line, names, key_column, widths })
    }

    fn name(&self, column: usize) -> String {
        match self.names[column].trim() {
            "" => format!("column {}", column + 1),
            name => name.to_owned(),
        }
    }
}

/// Reads the line `sep=;` that tells Excel the separator.
fn declared_separator(head: &[u8]) -> Option<u8> {
    match head.strip_prefix(b"sep=")? {
        [separator, b'\r' | b'\n', ..] => Some(*separator),
        _ => None,
    }
}

fn rows_of(head: &[u8], separator: u8) -> Vec<Row> {
    let mut input = Input::new(head);
    std::iter::from_fn(|| next_row(&mut input, separator).ok()?).take(HEAD_ROWS).collect()
}

/// Finds the column `key`. Letter case counts only if several columns differ by it.
fn column_of(cells: &[String], key: &str) -> Option<usize> {
    let is_similar = |cell: &String| cell.trim().to_lowercase() == key.to_lowercase();
    cells.iter().position(|cell| cell.trim() == key).or_else(|| cells.iter().position(is_similar))
}

/// Number of cells up to the last one that has text.
fn filled(cells: &[String]) -> usize {
    cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |at| at + 1)
}

/// False for a row of data, which has numbers.
fn looks_like_names(cells: &[String]) -> bool {
    !cells.iter().any(|cell| cell.parse::<f64>().is_ok())
}

/// Explains why no row names the key column.
fn no_header(samples: &[(u8, Vec<Row>)], key: &str) -> String {
    let rows = || samples.iter().flat_map(|(_, rows)| rows);
    let widest = rows().filter_map(|row| Some((row.line, row.cells.as_ref().ok()?)));
    let widest = widest.min_by_key(|(_, cells)| Reverse(filled(cells)));
    let mut problem = format!("none of the first {HEAD_ROWS} rows has a column {}", shown(key));
    if let Some((line, cells)) = widest {
        problem += &format!("\n  line {line} has {}", listed(cells));
        if cells.len() == 1 {
            problem += "\n  name the separator with --separator, or try --format json";
        }
    }
    // The header may be a row that cannot be read with any separator.
    let is_unread = |line| rows().filter(|row| row.line == line).all(|row| row.cells.is_err());
    let mut bad = rows().filter_map(|row| Some((row.line, row.cells.as_ref().err()?)));
    if let Some((line, wrong)) = bad.find(|&(line, _)| is_unread(line)) {
        problem += &format!("\n  line {line} {wrong}");
    }
    problem
}
