//! A line on stderr that says how far a command is. It is shown on terminals only.

use std::io::{IsTerminal, Write, stderr};

/// The line. It is removed when this is dropped.
#[derive(Debug)]
pub(super) struct Progress {
    is_terminal: bool,
}

impl Progress {
    pub(super) fn new() -> Self {
        Self { is_terminal: stderr().is_terminal() }
    }

    /// True if stderr is a terminal.
    pub(super) fn is_shown(&self) -> bool {
        self.is_terminal
    }

    /// Removes the line that another thread shows, to make room for a message.
    pub(super) fn clear() {
        drop(Self::new());
    }

    /// Replaces the line.
    pub(super) fn show(&self, text: &str) {
        if self.is_terminal {
            // Errors are ignored, as for all of stderr.
            write!(stderr().lock(), "\r\x1b[K{text}").unwrap_or_default();
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.show("");
    }
}
