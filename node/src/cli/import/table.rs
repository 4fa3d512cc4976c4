//! Finds the separator and the header of a CSV file, and turns its rows into JSON objects.
//!
//! The header is the first row that names the key column, so titles above it are skipped. Every
//! cell becomes a JSON string: `01234` and `1,5` have no type that is safe to guess.
//!
//! A row with as many cells as the header is a record, unless it repeats or underlines the header.
//! What its cells look like can only add a warning.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use serde_json::Value;

use self::later_header::{Likeness, folded, named};
use super::csv::{Dialect, Row, Tidying, next_row};
use super::entry::{Entry, Place, listed, shown};
use super::input::Input;
use super::source::Options;

mod later_header;
mod misplaced;

/// Separators that are detected.
const SEPARATORS: &[u8] = b",;\t|";
/// Rows among which the header is searched.
const HEAD_ROWS: usize = 100;

/// The layout of a CSV file, from its latest header on.
pub(super) struct Table {
    pub(super) dialect: Dialect,
    /// First line of the header.
    header_line: usize,
    /// Cells of the header, up to the last one that has a name.
    names: Vec<String>,
    /// The names that are not empty, for comparisons.
    folded_names: BTreeSet<String>,
    key_column: usize,
    /// Cells that a row may have: as many as the header, or as most rows. Either may end with a
    /// separator. Any other count means that cells are not in their columns.
    widths: [usize; 2],
    /// True if a row shows that rows end with more separators than the header, and not because a
    /// cell was split.
    are_rows_padded: bool,
    /// True if the header is the first row, and the rows near it all have its width.
    is_regular: bool,
    /// Records since the header whose keys were all numbers. `None`: one had another key.
    number_keys: Option<usize>,
    /// The doubts that got their one warning.
    warned: BTreeSet<Doubt>,
}

/// What a row is. Each text is the rest of a sentence that begins with its line.
pub(super) enum Reading {
    /// A record, and what the user should check about it.
    Record(Entry, Option<String>),
    /// No record, and what the user should know about it.
    Skipped(Option<String>),
    /// A record that cannot be imported.
    Bad(String),
    /// The columns of the following rows are unknown.
    End(String),
}

/// A reason to check a record that may hold for many rows of a sound file.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Doubt {
    Padded,
    Whitespace,
    Unnamed,
    NameInColumn(usize),
    RoundedKey,
}

impl Table {
    /// Finds the layout in `head`, the beginning of a file.
    ///
    /// # Errors
    /// Why the file has no usable header.
    pub(super) fn find(head: &[u8], key: &str, options: &Options) -> Result<Self, String> {
        let Options { separator, quoting, .. } = *options;
        let tidying = options.tidying();
        let given = separator.or_else(|| declared_separator(head)).map(|separator| [separator]);
        let separators = given.as_ref().map_or(SEPARATORS, |given| given);
        let dialects = separators.iter().map(|&separator| Dialect { separator, quoting, tidying });
        let samples: Vec<(Dialect, Vec<Row>)> =
            dialects.map(|dialect| (dialect, rows_of(head, dialect))).collect();
        let tables = samples.iter().filter_map(|(dialect, rows)| Self::of(rows, key, *dialect));
        // A later header with another separator may be wider, and must not hide the rows above it.
        let tables: Vec<Self> = tables.collect();
        let is_later = |table: &&Self| {
            let is_above = |other: &&Self| other.header_line < table.header_line;
            tables.iter().filter(is_above).any(|other| other.is_like(&table.names))
        };
        let lines: Vec<usize> = tables.iter().filter(is_later).map(|t| t.header_line).collect();
        let tables = tables.into_iter().filter(|table| !lines.contains(&table.header_line));
        let Some(table) = tables.min_by_key(|table| Reverse((table.is_regular, table.names.len())))
        else {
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

    /// Reads the next row of the file.
    pub(super) fn read(&mut self, row: &Row) -> Reading {
        if row.line < self.header_line {
            let header = self.header_line;
            return Reading::Skipped(Some(format!("is skipped: the header is line {header}")));
        }
        let cells = match &row.cells {
            Ok(cells) => cells,
            Err(problem) => return Reading::Bad(problem.clone()),
        };
        let doubt = misplaced::swallowed_rows(self, row, cells);
        if row.line == self.header_line {
            return Reading::Skipped(doubt.or_else(|| self.whitespace_warning(row)));
        }
        let likeness = later_header::likeness(self, cells);
        match likeness {
            Likeness::Same if self.dialect.tidying != Tidying::Verbatim => {
                return self.without_a_record("repeats the header");
            }
            Likeness::Variant { key_column } if !self.fits(cells) => {
                return self.adopt(row.line, cells, key_column);
            }
            Likeness::Other if !self.fits(cells) => {
                return Reading::End(format!(
                    "looks like the header of another table than line {}: import that part as a \
                     file of its own",
                    self.header_line
                ));
            }
            Likeness::Same
            | Likeness::Variant { .. }
            | Likeness::Other
            | Likeness::OneName { .. }
            | Likeness::None => {}
        }
        let underlines =
            self.dialect.separator == b'|' && is_ruler(cells) && self.number_keys == Some(0);
        if underlines && self.dialect.tidying != Tidying::Verbatim {
            return self.without_a_record("underlines the header");
        }
        match self.entry(row, cells) {
            Ok(entry) => {
                let doubt = doubt.or_else(|| self.doubt(row, cells, &likeness));
                self.number_keys =
                    self.number_keys.filter(|_| is_number(&entry.key)).map(|count| count + 1);
                Reading::Record(entry, doubt)
            }
            Err(problem) => Reading::Bad(problem),
        }
    }

    /// The reading of a row that seems to be no record, since it does `what`.
    fn without_a_record(&self, what: &str) -> Reading {
        if self.dialect.tidying == Tidying::Tidy {
            return Reading::Skipped(Some(format!("is skipped: it {what}")));
        }
        Reading::Bad(format!("{what}: --tidy skips such rows, and --verbatim imports them"))
    }

    /// Warns of the first row with whitespace that the user may not expect in values.
    fn whitespace_warning(&mut self, row: &Row) -> Option<String> {
        let is_surprising = row.is_padded && self.dialect.tidying == Tidying::Unspecified;
        if !is_surprising || !self.warned.insert(Doubt::Whitespace) {
            return None;
        }
        let what = "has whitespace around a cell, which is kept here and in later lines";
        Some(format!("{what}: --tidy removes it"))
    }

    /// Reads the following rows by the header `cells`.
    fn adopt(&mut self, line: usize, cells: &[String], key_column: usize) -> Reading {
        let [header, usual] = self.widths;
        self.names = cells[..filled(cells)].to_vec();
        self.folded_names = named(cells).map(|name| folded(name)).collect();
        self.widths = [cells.len(), (cells.len() + usual).saturating_sub(header)];
        self.widths[1] = self.widths[1].max(self.names.len());
        (self.header_line, self.key_column, self.number_keys) = (line, key_column, Some(0));
        let names = listed(&self.names);
        Reading::Skipped(Some(format!("is a new header: the rows below it have {names}")))
    }

    /// Turns a row into an entry, or says what is wrong with it.
    fn entry(&self, row: &Row, cells: &[String]) -> Result<Entry, String> {
        let columns = self.names.len();
        if !self.fits(cells) {
            let hint = match (row.last_line > row.line, cells.len() > columns) {
                (true, _) => &format!(": a quote in it takes all up to line {}", row.last_line),
                (false, true) => ": put quotes around a cell that holds the separator",
                (false, false) => "",
            };
            let count = if cells.len() == 1 { "1 cell" } else { &format!("{} cells", cells.len()) };
            return Err(format!("has {count}, and the header names {columns}{hint}"));
        }
        if self.is_wide(cells)
            && !self.are_rows_padded
            && let Some(cell) = misplaced::split_cell(self, row, cells)
        {
            return Err(format!(
                "has {} cells, and the header names {columns}: if {} is one cell, put it in \
                 quotes. If not, end the header and each row with the same separators",
                cells.len(),
                shown(&cell)
            ));
        }
        let key = &cells[self.key_column];
        if key.is_empty() {
            return Err(format!("has no key: {} is empty", shown(&self.names[self.key_column])));
        }
        let is_field = |&at: &usize| {
            !(self.names.get(at).is_none_or(String::is_empty) && cells[at].is_empty())
        };
        let field = |at| format!("{}:{}", Value::from(self.name(at)), Value::from(&*cells[at]));
        let fields: Vec<String> = (0..cells.len()).filter(is_field).map(field).collect();
        Entry::of_record(Place::line(row.line), key.clone(), format!("{{{}}}", fields.join(",")))
    }

    /// Says why a record may be none, or may be misread.
    fn doubt(&mut self, row: &Row, cells: &[String], likeness: &Likeness) -> Option<String> {
        let key = &cells[self.key_column];
        let word = key.trim_end_matches(':').to_lowercase();
        let is_after_numbers = self.number_keys.is_some_and(|count| {
            count > 1 || (count == 1 && named(cells).count() == self.names.len())
        });
        let what = if matches!(likeness, Likeness::Variant { .. } | Likeness::Other) {
            return Some(format!(
                "looks like a header, and is taken as a record. The rows below it are read by line \
                 {}: if they are another table, import that by itself",
                self.header_line
            ));
        } else if is_ruler(cells) && self.number_keys == Some(0) {
            "may only underline the header"
        } else if matches!(&*word, "total" | "totals" | "grand total" | "subtotal" | "sum") {
            "looks like a row of totals"
        } else if is_after_numbers && !cells.iter().any(|cell| is_number(cell)) {
            "may be a header or a note, since the keys above it are numbers"
        } else if let Likeness::OneName { column } = likeness
            && self.warned.insert(Doubt::NameInColumn(*column))
        {
            "may be a header, since it has the name of a column"
        } else if is_rounded(key) && self.warned.insert(Doubt::RoundedKey) {
            &format!("has the key {}, which a spreadsheet may have rounded", shown(key))
        } else if self.is_wide(cells) && self.warned.insert(Doubt::Padded) {
            "ends with an extra separator, as it would if a cell lacked its quotes"
        } else if filled(cells) > self.names.len() && self.warned.insert(Doubt::Unnamed) {
            "has text after the last named column, as it would if a cell lacked its quotes"
        } else {
            return self.whitespace_warning(row);
        };
        Some(format!("{what}, and is taken as a record"))
    }

    /// True if each of `cells` has its column.
    fn fits(&self, cells: &[String]) -> bool {
        let is_full = self.widths == [cells.len(); 2];
        is_full || self.widths.contains(&cells.len()) && filled(cells) <= self.names.len()
    }

    /// True for a row with more cells than the header, or than most rows.
    fn is_wide(&self, cells: &[String]) -> bool {
        self.widths.iter().any(|&width| cells.len() > width)
    }

    /// True if `cells` are this header again, perhaps with other columns.
    fn is_like(&self, cells: &[String]) -> bool {
        matches!(later_header::likeness(self, cells), Likeness::Same | Likeness::Variant { .. })
    }

    fn of(rows: &[Row], key: &str, dialect: Dialect) -> Option<Self> {
        // The last row of the sample may be cut.
        let whole = &rows[..rows.len().saturating_sub(usize::from(rows.len() > 2))];
        let is_even =
            whole.iter().all(|row| row.cells.is_ok() && row.forms.len() == rows[0].forms.len());
        let rows: Vec<(&Row, &[String])> =
            rows.iter().filter_map(|row| Some((row, row.cells.as_deref().ok()?))).collect();
        let mut candidates = rows.iter().enumerate().filter_map(|(at, &(row, header))| {
            let table = Self {
                dialect,
                header_line: row.line,
                key_column: column_of(header, key)?,
                names: header[..filled(header)].to_vec(),
                folded_names: named(header).map(|name| folded(name)).collect(),
                widths: [header.len(); 2],
                are_rows_padded: false,
                is_regular: is_even && at == 0 && (header.len() > 1 || dialect.separator == b','),
                number_keys: Some(0),
                warned: BTreeSet::new(),
            };
            let below = &rows[at + 1..];
            // A title may name some of the columns too, and has no rows of its own.
            let end = below.iter().skip(1).position(|(_, cells)| table.is_like(cells));
            Some((table, end.map_or(below, |end| &below[..=end])))
        });
        let first = candidates.clone().next()?;
        // A row such as `Name,Sales report` may have the word too, but is narrower than the data.
        let covering = candidates.find(|(table, below)| {
            let wider = below.iter().filter(|(_, cells)| filled(cells) > table.names.len());
            wider.count() * 2 <= below.len()
        });
        let (mut table, below) =
            covering.filter(|(table, _)| looks_like_names(&table.names)).unwrap_or(first);
        let widths = below.iter().map(|(_, cells)| cells.len());
        let is_usual =
            |width: &usize| widths.clone().filter(|w| w == width).count() * 2 > below.len();
        let usual = widths.clone().find(is_usual).filter(|&width| width >= table.names.len());
        let [header, _] = table.widths;
        table.widths[1] = usual.unwrap_or(header);
        let are_all_alike = widths.clone().all(|width| Some(width) == usual);
        table.are_rows_padded = below.iter().any(|(row, cells)| {
            let is_padded = cells.len() > header && filled(cells) <= table.names.len();
            is_padded
                && Some(cells.len()) == usual
                && (are_all_alike || misplaced::split_cell(&table, row, cells).is_none())
        });
        Some(table)
    }

    fn is_name(&self, cell: &str) -> bool {
        self.folded_names.contains(&folded(cell))
    }

    fn name(&self, column: usize) -> String {
        match self.names.get(column) {
            Some(name) if !name.trim().is_empty() => name.clone(),
            Some(_) | None => format!("column {}", column + 1),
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

fn rows_of(head: &[u8], dialect: Dialect) -> Vec<Row> {
    let mut input = Input::new(head);
    std::iter::from_fn(|| next_row(&mut input, dialect).ok()?).take(HEAD_ROWS).collect()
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

fn has_digit(text: &str) -> bool {
    text.bytes().any(|byte| byte.is_ascii_digit())
}

/// True for a number. Unlike the parser, it does not count `NaN` or `inf`.
fn is_number(text: &str) -> bool {
    has_digit(text) && text.parse::<f64>().is_ok()
}

/// True for a long number as a spreadsheet saves it: `1.23457E+15`.
fn is_rounded(key: &str) -> bool {
    key.contains("E+") && is_number(&key.replace(',', "."))
}

/// True for the dashes that Markdown and database shells put below a header.
fn is_ruler(cells: &[String]) -> bool {
    let is_dashes = |cell: &String| cell.trim().trim_matches(':').bytes().all(|byte| byte == b'-');
    cells.iter().all(is_dashes) && cells.iter().any(|cell| cell.contains("--"))
}

/// Explains why no row names the key column.
fn no_header(samples: &[(Dialect, Vec<Row>)], key: &str) -> String {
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
