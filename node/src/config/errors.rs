//! The errors of a configuration, gathered so that all are reported at once.

use std::fmt;

/// One error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// Place of the error: a path such as `members[1].rpc`, or the name of an environment variable.
    /// Empty: the file as a whole.
    pub path: String,
    /// What was found, and what is allowed.
    pub problem: String,
}

/// Every error of a refused configuration, in the order of the printed example. Nothing was
/// started. Fix all of them and try again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigErrors {
    /// At least one.
    pub errors: Vec<ConfigError>,
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.errors.len() {
            1 => f.write_str("1 error in the configuration:")?,
            count => write!(f, "{count} errors in the configuration:")?,
        }
        for ConfigError { path, problem } in &self.errors {
            let colon = if path.is_empty() { "" } else { ": " };
            write!(f, "\n  {path}{colon}{problem}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigErrors {}

impl ConfigErrors {
    pub(super) fn add(&mut self, path: impl Into<String>, problem: impl Into<String>) {
        self.errors.push(ConfigError { path: path.into(), problem: problem.into() });
    }

    /// True if the value at `path` has an error. Rules between settings then skip it.
    pub(super) fn at(&self, path: &str) -> bool {
        self.errors.iter().any(|error| error.path == path)
    }

    /// True if the value at `path`, or one within it, has an error.
    pub(super) fn within(&self, path: &str) -> bool {
        self.errors.iter().any(|error| {
            let rest = error.path.strip_prefix(path);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        })
    }

    /// Returns `value` if there are no errors.
    pub(super) fn or<T>(self, value: T) -> Result<T, ConfigErrors> {
        if self.errors.is_empty() { Ok(value) } else { Err(self) }
    }
}

/// Guesses which of the `known` names was meant by `found`. None, if all are too different.
pub(super) fn nearest<'a>(found: &str, known: &[&'a str]) -> Option<&'a str> {
    // The time grows with the length, and no known name is as long.
    let found: String = found.chars().take(64).collect();
    let distance_max = found.chars().count() / 3 + 1;
    let distance_to = |name: &&'a str| (strsim::levenshtein(&found, name), *name);
    let (distance, name) = known.iter().map(distance_to).min()?;
    (distance <= distance_max).then_some(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_similar_names_are_suggested() {
        let known = ["cluster", "node", "timeouts"];
        assert_eq!(nearest("timeout", &known), Some("timeouts"));
        assert_eq!(nearest("clutser", &known), Some("cluster"));
        assert_eq!(nearest("zzz", &known), None);
    }
}
