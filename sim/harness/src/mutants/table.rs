//! The table of mutants in a Markdown page, and on the terminal.
//!
//! It can be read again, so that a run of a few mutants replaces their rows alone.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use crate::catalog::Mutant;

/// The lines around the table in a page.
const MARKERS: [&str; 2] =
    ["<!-- mutants: written by `cargo sim mutants --write` -->", "<!-- end -->"];

/// What came of one mutant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The mutant's name.
    pub name: String,
    /// The points of the oracle that found it, or other words.
    pub found_by: String,
    /// The cost of finding it, or of trying.
    pub effort: Effort,
}

/// The cost of a search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Effort {
    /// The number of runs.
    pub runs: u64,
    /// The time for which they used a processor, in seconds.
    pub cpu_s: u64,
}

impl Row {
    /// True if some run found the mutant.
    pub fn is_found(&self) -> bool {
        !matches!(&*self.found_by, "not found" | "never reached")
    }

    /// Reads a line of the table; `None`: it is no row of a mutant.
    fn read(line: &str) -> Option<Self> {
        let cells: Vec<&str> = line.split('|').map(str::trim).collect();
        let ["", name, _about, found_by, runs, cpu_s, ""] = cells[..] else { return None };
        let name = name.strip_prefix('`')?.strip_suffix('`')?;
        let effort = Effort { runs: runs.parse().ok()?, cpu_s: cpu_s.parse().ok()? };
        Some(Self { name: name.to_owned(), found_by: found_by.to_owned(), effort })
    }
}

/// The rows, by the name of the mutant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table(BTreeMap<String, Row>);

impl FromIterator<Row> for Table {
    fn from_iter<T: IntoIterator<Item = Row>>(rows: T) -> Self {
        Self(rows.into_iter().map(|row| (row.name.clone(), row)).collect())
    }
}

impl Table {
    /// The page with this table between its markers. Rows of other mutants stay.
    ///
    /// # Errors
    /// A sentence, if the page has no markers.
    pub fn written_to(&self, page: &str, all: &[Mutant]) -> Result<String, String> {
        let [begin, end] = MARKERS;
        let parts = page.split_once(begin).and_then(|(before, rest)| {
            let (old, after) = rest.split_once(end)?;
            Some((before, old, after))
        });
        let Some((before, old, after)) = parts else {
            return Err(format!("it has no lines \"{begin}\" and \"{end}\" for the table"));
        };
        let mut table: Table = old.lines().filter_map(Row::read).collect();
        table.0.extend(self.0.clone());
        Ok(format!("{before}{begin}\n{}\n{end}{after}", table.render(all)))
    }

    /// The table in Markdown, in the order of `all`, with the score below.
    pub fn render(&self, all: &[Mutant]) -> String {
        let mut out = "| mutant | what is wrong | found by | runs | CPU s |\n".to_owned();
        out.push_str("|---|---|---|---|---|\n");
        let mut class = "";
        let mut rows = 0;
        let mut found = 0;
        for mutant in all {
            let Some(row) = self.0.get(mutant.name) else { continue };
            if class != mutant.class {
                class = mutant.class;
                put(&mut out, &format!("| **{class}** | | | | |"));
            }
            let Row { name, found_by, effort: Effort { runs, cpu_s } } = row;
            let about = mutant.about;
            put(&mut out, &format!("| `{name}` | {about} | {found_by} | {runs} | {cpu_s} |"));
            rows += 1;
            found += u32::from(row.is_found());
        }
        out + &format!("\n**{found} of {rows} mutants are found.**\n")
    }
}

fn put(out: &mut String, line: &str) {
    writeln!(out, "{line}").expect("a string takes all that is written to it");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, found_by: &str, runs: u64) -> Row {
        let effort = Effort { runs, cpu_s: 2 * runs };
        Row { name: name.to_owned(), found_by: found_by.to_owned(), effort }
    }

    #[test]
    fn a_page_gets_new_rows_and_keeps_the_others() {
        let empty = format!("above\n{}\n{}\nbelow\n", MARKERS[0], MARKERS[1]);
        let names = ["one", "two"];
        let all = names.map(|name| Mutant { name, class: "all", about: "" });
        let both: Table =
            [row(names[0], "6, 11", 3), row(names[1], "not found", 100)].into_iter().collect();
        let page = both.written_to(&empty, &all).unwrap();
        assert!(
            page.starts_with("above\n<!--") && page.ends_with("<!-- end -->\nbelow\n"),
            "{page}"
        );
        assert!(page.contains("| 6, 11 | 3 | 6 |"), "{page}");
        assert!(page.contains("**1 of 2 mutants are found.**"), "{page}");

        let second: Table = [row(names[1], "4", 250)].into_iter().collect();
        let page = second.written_to(&page, &all).unwrap();
        assert!(page.contains("| 6, 11 | 3 | 6 |") && page.contains("| 4 | 250 | 500 |"), "{page}");
        assert!(page.contains("**2 of 2 mutants are found.**"), "{page}");
        assert!(second.written_to("a page", &all).unwrap_err().starts_with("it has no lines"));
    }
}
