//! The lines of `.env` and of other files of variables, and which of them a configuration needs.
//!
//! Such a file often has the secrets of other things too. A bundle gets only the needed lines.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// A variable of a file counts as a secret if its name has one of these parts.
const SECRET_NAMES: [&str; 9] =
    ["AUTH", "CREDENTIAL", "DSN", "KEY", "PASS", "PRIVATE", "SECRET", "TOKEN", "URL"];

/// What a file of variables is read for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It has values for `${NAME}`, as `.env` does.
    Defaults,
    /// A program gets all of it, as of an `env_file`.
    Environment,
}

/// One `NAME=value` of a file.
pub(super) struct Assignment {
    pub(super) name: String,
    pub(super) value: String,
    /// Its place in the file, in bytes.
    pub(super) offset: usize,
    /// As it is written.
    pub(super) source: String,
    /// The variables that its value names.
    pub(super) uses: BTreeSet<String>,
    pub(super) purpose: Purpose,
}

/// All that were read, by their files. A file may be read several times.
#[derive(Default)]
pub(super) struct Assignments(pub(super) BTreeMap<PathBuf, Vec<Assignment>>);

impl Assignment {
    fn is_needed(&self, used: &BTreeSet<String>) -> bool {
        self.purpose == Purpose::Environment || used.contains(&self.name)
    }
}

impl Assignments {
    /// Adds to `used` the variables that the needed lines name in turn.
    pub(super) fn complete(&self, used: &mut BTreeSet<String>) {
        let mut uses = BTreeMap::<&str, Vec<&String>>::new();
        let mut waiting = Vec::new();
        for line in self.0.values().flatten() {
            if line.is_needed(used) {
                waiting.extend(&line.uses);
            } else {
                uses.entry(&line.name).or_default().extend(&line.uses);
            }
        }
        while let Some(name) = waiting.pop() {
            used.insert(name.clone());
            waiting.extend(uses.remove(name.as_str()).unwrap_or_default());
        }
    }

    /// The text of each file without its comments and the lines that are not needed.
    pub(super) fn needed_texts(&self, used: &BTreeSet<String>) -> BTreeMap<PathBuf, String> {
        let mut texts = BTreeMap::new();
        for (path, lines) in &self.0 {
            let needed = lines.iter().filter(|line| line.is_needed(used));
            let in_order: BTreeMap<usize, &str> =
                needed.map(|line| (line.offset, &*line.source)).collect();
            texts.insert(path.clone(), Vec::from_iter(in_order.into_values()).join("\n"));
        }
        texts
    }

    /// The names and values of the needed lines that look like secrets. The others are settings,
    /// whose values are ordinary words of a program's output.
    pub(super) fn secrets(&self, used: &BTreeSet<String>) -> Vec<(String, String)> {
        let mut secrets = Vec::new();
        for line in self.0.values().flatten().filter(|line| line.is_needed(used)) {
            let name = line.name.to_uppercase();
            if SECRET_NAMES.iter().any(|part| name.contains(part)) {
                secrets.push((line.name.clone(), line.value.clone()));
            }
        }
        secrets
    }
}
