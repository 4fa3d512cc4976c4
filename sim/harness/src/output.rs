//! The only place that prints.

use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

/// Writes a line to standard output. Drops it if the reader is gone (`… | head`): the work goes on,
/// and the exit code tells the result.
pub fn line(text: &str) {
    let _gone = writeln!(std::io::stdout(), "{text}");
}

/// Writes a line to standard error.
pub fn notice(text: &str) {
    eprintln!("{text}");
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
