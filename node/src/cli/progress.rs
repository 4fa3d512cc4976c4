//! A line on stderr that says how far a command is. It is shown on terminals only.

use std::sync::LazyLock;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};

/// All lines of this process, so that a message from any thread can make room.
static LINES: LazyLock<MultiProgress> = LazyLock::new(MultiProgress::new);

/// The line. It is removed when this is dropped.
#[derive(Debug)]
pub(super) struct Progress(ProgressBar);

impl Progress {
    pub(super) fn new() -> Self {
        let style = ProgressStyle::with_template("{wide_msg}").expect("the template is valid");
        Self(LINES.add(ProgressBar::no_length().with_style(style)))
    }

    /// True if stderr is a terminal.
    pub(super) fn is_shown(&self) -> bool {
        !self.0.is_hidden()
    }

    /// Removes the line while `print` writes a message.
    pub(super) fn aside<T>(print: impl FnOnce() -> T) -> T {
        LINES.suspend(print)
    }

    /// Replaces the line.
    pub(super) fn show(&self, text: &str) {
        self.0.set_message(text.to_owned());
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
