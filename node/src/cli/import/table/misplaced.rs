//! Finds rows that have the right number of cells, but not the right cells.
//!
//! A separator without quotes splits one cell in two, and a stray quote joins several rows. Both
//! can give valid CSV, so only the content shows them.

use super::super::csv::{Form, Row};
use super::{Table, has_digit, is_number};

/// Longest text after a number that counts as its unit, such as ` EUR`.
const UNIT_LETTERS_MAX: usize = 4;

/// What a row's content says about it. Each text is the rest of a sentence about its line.
pub(super) enum Verdict {
    Sound,
    Doubtful(String),
    Bad(String),
}

/// Returns two neighbouring cells that look like one with a comma: `12,50` or `Smith, John`.
pub(super) fn split_cell(table: &Table, row: &Row, cells: &[String]) -> Option<String> {
    let separator = char::from(table.dialect.separator);
    let later = || cells.iter().zip(&row.forms).skip(1).filter(|(cell, _)| !cell.is_empty());
    let is_all_spaced = later().all(|(_, form)| *form != Form::Plain);
    let has_decimal_point = cells.iter().any(|cell| {
        is_number(cell) && cell.rsplit_once('.').is_some_and(|(_, digits)| digits.len() != 3)
    });
    let pairs = cells.windows(2).zip(row.forms.windows(2)).enumerate();
    pairs.filter(|(at, _)| *at != table.key_column).find_map(|(_, pair)| match pair {
        ([left, right], [Form::Plain | Form::Spaced, Form::Plain])
            if separator == ',' && is_split_number(left, right, has_decimal_point) =>
        {
            Some(format!("{left},{right}"))
        }
        ([left, right], [Form::Plain | Form::Spaced, Form::Spaced])
            if !is_all_spaced && !left.is_empty() && !right.is_empty() =>
        {
            Some(format!("{left}{separator} {right}"))
        }
        _ => None,
    })
}

/// True if a decimal or thousands comma may stand between the two, as in `$1,200.50` or `1.200,5`.
fn is_split_number(left: &str, right: &str, has_decimal_point: bool) -> bool {
    let whole = left.trim_start_matches(|letter: char| !letter.is_alphanumeric());
    let is_whole = whole.split('.').enumerate().all(|(at, group)| {
        let is_digits = !group.is_empty() && group.bytes().all(|byte| byte.is_ascii_digit());
        is_digits && (at == 0 || group.len() == 3)
    });
    let rest = right.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let digits = right.len() - rest.len();
    let is_unit = !has_digit(rest) && rest.chars().count() <= UNIT_LETTERS_MAX;
    let is_thousands = digits == 3 && (is_unit || rest.starts_with('.'));
    is_whole && (is_thousands || (digits > 0 && is_unit && !has_decimal_point))
}

/// Checks whether the lines within a quoted cell are rows of the table.
///
/// An address such as `"1 Main St⏎Springfield, IL"` has two cells in each line too. Unlike a row,
/// its last line has a space after the comma, or its key is unlike the row's own.
pub(super) fn swallowed_rows(table: &Table, row: &Row, cells: &[String]) -> Verdict {
    if row.last_line == row.line || table.dialect.quoting.is_some() {
        return Verdict::Sound;
    }
    let separator = char::from(table.dialect.separator);
    let Some(Lines { rows, others, has_digit_keys, is_prose }) = Lines::of(table, cells) else {
        return Verdict::Sound;
    };
    if rows == 0 || (rows <= others && separator != '\t') {
        return Verdict::Sound;
    }
    let what = format!("opens a quote that takes the lines up to {}", row.last_line);
    let columns = table.names.len();
    let is_certain =
        separator == '\t' || columns == 1 || (!is_prose && (has_digit_keys || rows > 1));
    let own_key_has_digit = cells.get(table.key_column).is_some_and(|key| has_digit(key));
    if is_certain {
        Verdict::Bad(format!(
            "{what}, which look like rows. If quotes are plain text in this file, add --quoting \
             none. If it is one cell, add --quoting standard"
        ))
    } else if has_digit_keys || (!is_prose && (columns > 2 || !own_key_has_digit)) {
        Verdict::Doubtful(format!("{what} as one cell. If they are rows, add --quoting none"))
    } else {
        Verdict::Sound
    }
}

/// The lines of a row after its first, as they would be read if quotes ended at a line break.
#[derive(Default)]
struct Lines {
    /// Lines with a key and the table's width.
    rows: usize,
    others: usize,
    /// True if the key of each row has a digit, also in the first line unless that is the header.
    has_digit_keys: bool,
    /// True if a space follows a separator within the quotes.
    is_prose: bool,
}

impl Lines {
    /// `None`: the first line is no row by itself.
    fn of(table: &Table, cells: &[String]) -> Option<Self> {
        let separator = char::from(table.dialect.separator);
        let mut lines = Self::default();
        let (mut width, mut key, mut is_first) = (0, "", true);
        for cell in cells {
            let is_multiline = cell.contains(['\r', '\n']);
            for (number, line) in cell.split(['\r', '\n']).enumerate() {
                if number > 0 {
                    match std::mem::take(&mut is_first) {
                        true if !table.widths.contains(&width) || key.is_empty() => return None,
                        true => lines.has_digit_keys = has_digit(key) || table.is_name(key),
                        false => lines.add(table, width, key),
                    }
                    (width, key) = (0, "");
                }
                for (at, part) in line.split(|c| is_multiline && c == separator).enumerate() {
                    lines.is_prose |= at > 0 && part.starts_with(' ');
                    key = if width == table.key_column { part.trim() } else { key };
                    width += 1;
                }
            }
        }
        lines.add(table, width, key);
        Some(lines)
    }

    fn add(&mut self, table: &Table, width: usize, key: &str) {
        if table.widths.contains(&width) && !key.is_empty() {
            self.rows += 1;
            self.has_digit_keys &= has_digit(key);
        } else if width > 1 || !key.is_empty() {
            self.others += 1;
        }
    }
}
