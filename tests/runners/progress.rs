//! Shows that a step still runs, in a terminal and in a log.

use std::io::{IsTerminal as _, Write as _};
use std::time::{Duration, Instant};

/// Time between two lines of a log.
const LINE_EVERY: Duration = Duration::from_secs(30);

/// The most characters of a step's latest line that are shown.
const LATEST_CHARS_MAX: usize = 50;

/// The progress of one step.
pub(crate) struct Progress<'a> {
    head: &'a str,
    /// True if it rewrites one line of a terminal. Otherwise it adds lines.
    is_in_place: bool,
    started: Instant,
    /// The step's running time at the last added line.
    shown_at: Duration,
    latest: String,
}

impl<'a> Progress<'a> {
    /// Prints the `head` of a step. If the step `prints` too, no line is rewritten.
    pub(crate) fn start(head: &'a str, prints: bool) -> Self {
        let is_in_place = !prints && std::io::stdout().is_terminal();
        show(&format!("{head} …{}", if is_in_place { "" } else { "\n" }));
        let (started, shown_at) = (Instant::now(), Duration::ZERO);
        Self { head, is_in_place, started, shown_at, latest: String::new() }
    }

    /// Takes note of a line that the step has printed.
    pub(crate) fn note(&mut self, line: &str) {
        if !line.trim().is_empty() {
            self.latest = line.trim().chars().take(LATEST_CHARS_MAX).collect();
        }
    }

    /// Shows the progress if that is due. Call it at least once a second.
    pub(crate) fn tick(&mut self) {
        if let Some(text) = self.due(self.started.elapsed()) {
            show(&text);
        }
    }

    /// Prints the step's last line.
    pub(crate) fn end(self, result: &str) {
        let erase = if self.is_in_place { "\r\x1b[K" } else { "" };
        show(&format!("{erase}{}: {result}\n", self.head));
    }

    fn due(&mut self, elapsed: Duration) -> Option<String> {
        let latest = if self.latest.is_empty() { "still running" } else { &self.latest };
        let seconds = elapsed.as_secs();
        if self.is_in_place {
            // Without wrapping, the line stays one line in a narrow terminal.
            return Some(format!("\r\x1b[K\x1b[?7l{} … {seconds} s: {latest}\x1b[?7h", self.head));
        }
        if elapsed < self.shown_at + LINE_EVERY {
            return None;
        }
        self.shown_at = elapsed;
        Some(format!("    {seconds} s: {latest}\n"))
    }
}

fn show(text: &str) {
    print!("{text}");
    // The checks go on if the terminal is closed.
    let _closed = std::io::stdout().flush();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_gets_a_line_twice_a_minute_also_from_a_silent_step() {
        let mut progress = Progress::start("a step", true);
        let mut lines = String::new();
        for second in 0..100 {
            progress.note(if second == 40 { "   Compiling a crate" } else { "" });
            lines.extend(progress.due(Duration::from_secs(second)));
        }
        let expected =
            ["30 s: still running", "60 s: Compiling a crate", "90 s: Compiling a crate"];
        assert_eq!(Vec::from_iter(lines.lines().map(str::trim)), expected);
    }
}
