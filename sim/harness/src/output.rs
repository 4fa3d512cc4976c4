//! The only place that prints.

use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

/// Writes a line to standard output. Drops it if the reader is gone (`… | head`): the work goes on,
/// and the exit code tells the result.
pub fn line(text: &str) {
    let _gone = writeln!(std::io::stdout(), "{}", inert(text));
}

/// Writes a line to standard error.
pub fn notice(text: &str) {
    // In one write, so that the lines of parallel runs stay whole.
    let line = inert(text) + "\n";
    eprint!("{line}");
}

/// `text` without the commands that CI systems look for in a log, such as `::error::` and `##[`.
/// The escapes are those of JSON, so a printed plan keeps its meaning.
fn inert(text: &str) -> String {
    let line = |line: &str| {
        let is_command =
            line.trim_start().strip_prefix("::").is_some_and(|rest| rest.contains("::"));
        let line = line.replacen("::", ":\\u003a", is_command.into());
        ["##[", "##vso[", "##teamcity["]
            .iter()
            .fold(line, |line, mark| line.replace(mark, &format!("#\\u0023{}", &mark[2..])))
    };
    text.split_inclusive(['\n', '\r']).map(line).collect()
}

/// Shows the progress of a long job: one line that is redrawn on a terminal, a new line now and
/// then elsewhere.
#[derive(Debug)]
pub struct Status {
    terminal: bool,
    drawn: bool,
    /// When something was last shown by [`update`](Status::update).
    updated: Option<Instant>,
}

impl Default for Status {
    fn default() -> Self {
        Self { terminal: std::io::stderr().is_terminal(), drawn: false, updated: None }
    }
}

impl Status {
    /// Shows the text, unless something was shown a moment ago: ten times a second on a terminal,
    /// once in ten seconds elsewhere.
    pub fn update(&mut self, text: impl FnOnce() -> String) {
        let every = Duration::from_millis(if self.terminal { 100 } else { 10_000 });
        if self.updated.get_or_insert_with(Instant::now).elapsed() >= every {
            self.updated = Some(Instant::now());
            self.show(&text());
        }
    }

    /// True if the line is redrawn, so that it may change often.
    pub const fn is_redrawn(&self) -> bool {
        self.terminal
    }

    /// Shows `text` in place of what was shown before.
    pub fn show(&mut self, text: &str) {
        if !self.terminal {
            return notice(text);
        }
        self.drawn = true;
        let mut err = std::io::stderr();
        // The work goes on if its status cannot be shown.
        if write!(err, "\r\x1b[K{text}").and_then(|()| err.flush()).is_err() {
            self.terminal = false;
        }
    }

    /// Removes the drawn line, so that other lines can be printed.
    pub fn clear(&mut self) {
        if std::mem::take(&mut self.drawn) {
            eprint!("\r\x1b[K");
        }
    }
}

/// The output of a program as [`printable`] text, without the user's secrets.
#[doc(hidden)]
pub fn plain(bytes: &[u8]) -> String {
    crate::secrets::masked(printable(&String::from_utf8_lossy(bytes)))
}

/// The text without colours. Other control characters are escaped.
pub(crate) fn printable(text: &str) -> String {
    let mut plain = String::new();
    let mut characters = text.trim_end_matches('\r').chars().peekable();
    while let Some(character) = characters.next() {
        if character == '\x1b' && characters.next_if_eq(&'[').is_some() {
            characters.find(char::is_ascii_alphabetic);
        } else if character.is_control() && character != '\t' {
            plain.extend(character.escape_default());
        } else {
            plain.push(character);
        }
    }
    plain
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_cannot_steer_the_terminal() {
        assert_eq!(
            plain(b"\x1b[1;32mINFO\x1b[0m a\tb\x1b]0;x\x07\xff\r"),
            "INFO a\tb\\u{1b}]0;x\\u{7}\u{fffd}"
        );
    }
}
