//! One thing that is wrong in a run, as data. Only printing makes a paragraph of it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::machine::ClientNo;
use crate::program_output::last_error;

/// The result of an attempt. The error is boxed, since it is large and rare.
pub type Attempted<T = ()> = Result<T, Box<Finding>>;

/// One thing that is wrong in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Finding {
    /// The invariant that is violated. `None`: no check has found it, as with a crash.
    pub invariant: Option<String>,
    /// The check, if the invariant has several.
    pub check: Option<String>,
    /// What has happened. The first sentence says the most.
    pub text: String,
    /// What tells it apart from other failures of its check. `None`: the first words of `text`.
    pub variant: Option<String>,
    /// The machine on which it has happened.
    pub machine: Option<String>,
    /// The place of a panic.
    pub location: Option<Location>,
    /// The key that it is about.
    pub key: Option<String>,
    /// The ids of the operations that prove it.
    pub requests: Vec<u32>,
    /// The clients of those operations.
    pub clients: Vec<ClientNo>,
    /// The time of the run by which it has shown.
    pub at_ns: Option<u64>,
    /// The exit code of the program that has failed.
    pub exit_code: Option<i32>,
    /// What the program itself says is wrong: a line of its output, or the message of its panic.
    pub error: Option<String>,
    /// The lines that prove it.
    pub proof: Vec<String>,
    /// The last lines that the program has printed.
    pub output: Vec<String>,
    /// Where the program was, such as its stack.
    pub backtrace: String,
    /// True if it was found when all faults had ended.
    pub is_after_faults: bool,
    /// True if the machine only waits for another one.
    pub is_waiting: bool,
}

/// A place in source code.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Location {
    /// The path that the compiler had.
    pub file: String,
    /// From 1.
    pub line: u32,
    /// From 1.
    pub column: u32,
}

impl Finding {
    /// A finding that has only its words.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    /// A finding of the check with this `label`: `invariant`, or `invariant/check`.
    #[cfg(test)]
    pub(crate) fn of_check(label: &str, text: &str) -> Self {
        let mut names = label.split('/').map(str::to_owned);
        let invariant = names.next();
        let check = names.next();
        Self { invariant, check, variant: Some(String::new()), ..Self::new(text) }
    }

    /// A panic with this message.
    pub fn panic(location: Option<Location>, message: &str) -> Self {
        let place = location.as_ref().map(|at| format!(" at {at}")).unwrap_or_default();
        let error = Some(Vec::from_iter(message.split_whitespace()).join(" "));
        Self { location, error, ..Self::new(format!("panic{place}: {message}")) }
    }

    /// Adds the last lines of the program, and takes the [`error`](Self::error) from them.
    #[must_use]
    pub fn with_output(self, output: Vec<String>) -> Self {
        Self { error: last_error(&output).map(str::to_owned), output, ..self }
    }

    /// Puts `words` before its text, such as the name of what has failed.
    #[must_use]
    pub fn after(self, words: &str) -> Self {
        Self { text: format!("{words}{}", self.text), ..self }
    }

    /// The name of its check in output: `invariant`, or `invariant/check`.
    pub fn label(&self) -> Option<String> {
        let invariant = self.invariant.as_ref()?;
        Some(match &self.check {
            Some(check) => format!("{invariant}/{check}"),
            None => invariant.clone(),
        })
    }

    /// Ends the simulated run with this finding, and the verdict `crash`.
    #[cfg(madsim)]
    pub fn fail(self) -> ! {
        starling_world::system::fail_with(self)
    }

    /// Its check, its text and its proof.
    pub(crate) fn statement(&self) -> String {
        let mut text = self.label().map(|label| format!("[{label}] ")).unwrap_or_default();
        if self.is_after_faults {
            text += "after all faults, ";
        }
        text + &self.text + &indented(&self.proof)
    }

    /// The paragraph with its output. Empty if it has none.
    pub(crate) fn last_output(&self) -> String {
        match self.output.is_empty() {
            true => String::new(),
            false => format!("its last output:{}", indented(&self.output)),
        }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.statement())?;
        if !self.output.is_empty() {
            write!(f, "\n{}", self.last_output())?;
        }
        if !self.backtrace.is_empty() {
            write!(f, "\n\n{}", self.backtrace)?;
        }
        Ok(())
    }
}

impl From<String> for Finding {
    fn from(text: String) -> Self {
        Self::new(text)
    }
}

impl From<String> for Box<Finding> {
    fn from(text: String) -> Self {
        Self::new(text.into())
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.file, self.line, self.column)
    }
}

impl From<&std::panic::Location<'_>> for Location {
    fn from(at: &std::panic::Location<'_>) -> Self {
        Self { file: at.file().to_owned(), line: at.line(), column: at.column() }
    }
}

/// Reads `FILE:LINE:COLUMN`, as Rust prints it.
impl FromStr for Location {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (rest, column) = text.rsplit_once(':').unwrap_or_default();
        let (file, line) = rest.rsplit_once(':').unwrap_or_default();
        Ok(Self { file: file.to_owned(), line: line.parse()?, column: column.parse()? })
    }
}

fn indented(lines: &[String]) -> String {
    lines.iter().map(|line| format!("\n    {line}")).collect()
}
