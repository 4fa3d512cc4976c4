//! `${VARIABLES}` and files of variables, with the meaning that Compose gives them.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use starling_guest::host_files;

use super::assignments::{Assignment, Assignments, Purpose};
use super::{TEXT_BYTES_MAX, text};

const DEPTH_MAX: usize = 8;

/// The values of variables.
#[derive(Clone, Default)]
pub(super) struct Variables {
    pub(super) values: BTreeMap<String, String>,
    /// Those that were read, and have a value. Clones share them.
    pub(super) used: Rc<RefCell<BTreeSet<String>>>,
    /// Those that were read, and have neither a value nor a default.
    pub(super) unset: RefCell<BTreeSet<String>>,
    /// The lines of the files that were read. Clones share them.
    pub(super) assignments: Rc<RefCell<Assignments>>,
}

impl Variables {
    /// These variables, and below them those of the `named` files, or else of `.env` in `folder`.
    pub(super) fn with_defaults(
        &self,
        folder: &Path,
        named: Option<Vec<PathBuf>>,
    ) -> Result<Self, String> {
        let mut all = self.clone();
        for path in named.unwrap_or_else(|| {
            Vec::from_iter(Some(folder.join(".env")).filter(|path| host_files::is_file(path)))
        }) {
            all.values.extend(
                all.read_file(&path, Purpose::Defaults)?
                    .into_iter()
                    .filter(|(name, _)| !self.values.contains_key(name)),
            );
        }
        Ok(all)
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        let value = self.values.get(name)?;
        self.used.borrow_mut().insert(name.to_owned());
        Some(value)
    }

    /// `text` with the values of its variables.
    pub(super) fn expand(&self, text: &str) -> Result<String, String> {
        self.expand_at(text, 0)
    }

    fn expand_at(&self, mut text: &str, depth: usize) -> Result<String, String> {
        let mut expanded = String::new();
        while let Some((before, after)) = text.split_once('$') {
            expanded += before;
            let (value, rest) = match (after.strip_prefix('{'), split_name(after)) {
                (Some(inner), _) => {
                    let end = closing_brace(inner).ok_or("a ${ is not closed: write $$ for a $")?;
                    (self.substitute(&inner[..end], depth)?, &inner[end + 1..])
                }
                (None, ("", _)) => ("$".to_owned(), after.strip_prefix('$').unwrap_or(after)),
                (None, (name, rest)) => (self.substitute(name, depth)?, rest),
            };
            (expanded, text) = (expanded + &value, rest);
            if expanded.len() > TEXT_BYTES_MAX {
                return Err("variables make this longer than 1 MiB".to_owned());
            }
        }
        Ok(expanded + text)
    }

    /// The value of what stands between `${` and `}`.
    fn substitute(&self, inner: &str, depth: usize) -> Result<String, String> {
        let wrong =
            || format!("`${{{inner}}}` is no variable: write $$ for a $ that a shell should get");
        let (name, rest) = split_name(inner);
        if name.is_empty() {
            return Err(wrong());
        } else if depth >= DEPTH_MAX {
            return Err(format!("variables are nested deeper than {DEPTH_MAX} levels"));
        }
        let value = self.get(name).filter(|value| !(value.is_empty() && rest.starts_with(':')));
        if rest.is_empty() {
            self.unset.borrow_mut().extend(value.is_none().then(|| name.to_owned()));
            return Ok(value.unwrap_or_default().to_owned());
        }
        match (rest.strip_prefix(':').unwrap_or(rest).split_at_checked(1), value) {
            (Some(("-" | "?", _)), Some(value)) => Ok(value.to_owned()),
            (Some(("-", other)), None) | (Some(("+", other)), Some(_)) => {
                self.expand_at(other, depth + 1)
            }
            (Some(("+", _)), None) => Ok(String::new()),
            (Some(("?", why)), None) => Err(format!("the variable {name} has no value. {why}")),
            _ => Err(wrong()),
        }
    }

    /// Reads lines of `NAME=value`. A value may use these variables, and those of earlier lines.
    pub(super) fn read_file(
        &self,
        path: &Path,
        purpose: Purpose,
    ) -> Result<BTreeMap<String, String>, String> {
        let source = host_files::open_unrecorded(path).and_then(text::read_from);
        let source = source.map_err(|error| format!("{}: {error}", path.display()))?;
        let (mut found, mut known, mut bytes) = (BTreeMap::new(), self.clone(), 0);
        // What a line names counts as used only if the line is.
        known.used = Rc::default();
        let mut lines = Vec::new();
        let mut rest = source.trim_start();
        while !rest.is_empty() {
            let at = |why: String| {
                let line = source[..source.len() - rest.len()].matches('\n').count() + 1;
                format!("{}:{line}: {why}", path.display())
            };
            let (name, after) = split_word(rest.strip_prefix("export ").unwrap_or(rest));
            let (value, after) = match after.strip_prefix(['=', ':']) {
                _ if rest.starts_with('#') => (None, rest),
                Some(after) if !name.is_empty() => {
                    known.value(after).map(|(value, after)| (Some(value), after)).map_err(at)?
                }
                _ if after.is_empty() || after.starts_with('\n') => {
                    (known.get(name).map(str::to_owned), after)
                }
                _ => return Err(at("write NAME=value".to_owned())),
            };
            let uses = known.used.take();
            let next = after.split_once('\n').unwrap_or_default().1;
            if let Some(value) = value {
                // A default that the shell overrides has no effect.
                if purpose == Purpose::Environment || !self.values.contains_key(name) {
                    lines.push(Assignment {
                        name: name.to_owned(),
                        value: value.clone(),
                        offset: source.len() - rest.len(),
                        source: rest[..rest.len() - next.len()].trim_end().to_owned(),
                        uses,
                        purpose,
                    });
                }
                bytes += value.len();
                if bytes > TEXT_BYTES_MAX {
                    return Err(at("the values are longer than 1 MiB".to_owned()));
                } else if !self.values.contains_key(name) {
                    known.values.insert(name.to_owned(), value.clone());
                }
                found.insert(name.to_owned(), value);
            }
            rest = next.trim_start();
        }
        if purpose == Purpose::Environment {
            self.used.borrow_mut().extend(lines.iter().flat_map(|line| line.uses.clone()));
        }
        self.assignments.borrow_mut().0.entry(path.to_owned()).or_default().extend(lines);
        Ok(found)
    }

    /// The value at the start of `text`, and what follows it. Quotes may span lines.
    fn value<'a>(&self, text: &'a str) -> Result<(String, &'a str), String> {
        let quoted = text.trim_start_matches([' ', '\t']);
        let Some(quote) = quoted.chars().next().filter(|first| "'\"".contains(*first)) else {
            let line = text.lines().next().unwrap_or_default();
            return Ok((self.expand(line.split(" #").next().unwrap_or_default().trim())?, text));
        };
        let (mut value, mut letters) = (String::new(), quoted[1..].chars());
        while let Some(letter) = letters.next() {
            let escaped = match (letter, letters.clone().next(), quote) {
                ('\'', _, '\'') => return Ok((value, letters.as_str())),
                ('"', _, '"') => return Ok((self.expand(&value)?, letters.as_str())),
                ('\\', Some('n'), '"') => "\n",
                ('\\', Some('r'), '"') => "\r",
                ('\\', Some('t'), '"') => "\t",
                ('\\', Some('$'), '"') => "$$",
                ('\\', Some('"' | '\\'), '"') | ('\\', Some('\''), '\'') => &letters.as_str()[..1],
                _ => {
                    value.push(letter);
                    continue;
                }
            };
            value += escaped;
            letters.next();
        }
        Err("a quote is not closed".to_owned())
    }
}

/// The name of a variable at the start of `text`, and the rest.
fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    text.split_at(if text.starts_with(|c: char| c.is_ascii_digit()) { 0 } else { end })
}

/// The name at the start of a line, which may have dots, and the rest after any spaces.
fn split_word(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_alphanumeric() && !"_.-".contains(c)).unwrap_or(text.len());
    (&text[..end], text[end..].trim_start_matches([' ', '\t']))
}

fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 1;
    text.bytes().position(|byte| {
        open += i32::from(byte == b'{') - i32::from(byte == b'}');
        open == 0
    })
}
