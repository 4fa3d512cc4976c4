//! Counts what a restore does with each key, prints it, and picks the exit code.

use crate::cli::progress::Progress;
use crate::cli::{Exit, Failure, note, print};
use crate::domain::key::{Key, Printable};
use crate::domain::restore::Outcome;

/// Keys of each kind that are named on stderr.
const NAMED_MAX: u64 = 20;

/// What the command was asked to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mode {
    #[default]
    Write,
    DryRun,
    Verify,
}

/// The number of keys with each outcome.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    mode: Mode,
    written: u64,
    unchanged: u64,
    expired: u64,
    kept: u64,
    refused: u64,
}

impl Report {
    pub(super) fn new(mode: Mode) -> Self {
        Self { mode, ..Self::default() }
    }

    /// Counts a key, and names it if the operator needs to know.
    pub(super) fn add(&mut self, key: &Key, outcome: Outcome) -> Result<(), Failure> {
        match outcome {
            Outcome::Written => self.written += 1,
            Outcome::Unchanged => self.unchanged += 1,
            Outcome::Expired => self.expired += 1,
            Outcome::Kept => self.kept += 1,
            Outcome::NeedsSiblings => {
                self.refuse(
                    key,
                    "it has siblings, and this cluster's bucket keeps one value of a key",
                );
            }
        }
        let word = match (self.mode, outcome) {
            (Mode::DryRun, Outcome::Written) => "write",
            (Mode::DryRun, Outcome::Kept) => "keep",
            (Mode::Verify, Outcome::Written) => "missing",
            (Mode::Verify, Outcome::Kept) => "different",
            (Mode::Write, Outcome::Kept) => {
                name(self.kept, key, "not written: it has another value now");
                return Ok(());
            }
            _ => return Ok(()),
        };
        Progress::aside(|| print(&format!("{word}\t{key}\n"))).map_err(|failure| match self.mode {
            // A closed pipe must not turn a difference into success.
            Mode::Verify => Failure { exit: self.exit(), ..failure },
            Mode::DryRun | Mode::Write => failure,
        })
    }

    /// Counts a key that the cluster does not accept.
    pub(super) fn refuse(&mut self, key: &Key, why: &str) {
        self.refused += 1;
        name(self.refused, key, &format!("refused: {}", Printable(why)));
    }

    pub(super) fn has_refusals(&self) -> bool {
        self.refused > 0
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::new(self.mode)
    }

    /// Prints the totals, and returns the exit code.
    pub(super) fn finish(&self) -> Exit {
        let Self { mode, written, unchanged, expired, kept, refused } = self;
        let changes = match mode {
            Mode::Write => format!("restored: {written} keys written, {kept} kept another value"),
            Mode::DryRun => format!("dry run: {written} keys to write, {kept} keep another value"),
            Mode::Verify => format!("compared only: {written} keys missing, {kept} different"),
        };
        note(&format!("{changes}, {unchanged} unchanged, {expired} expired, {refused} refused"));
        self.exit()
    }

    fn exit(&self) -> Exit {
        match self.mode {
            _ if self.has_refusals() => Exit::Usage,
            Mode::Verify if self.written > 0 => Exit::NotFound,
            Mode::Verify | Mode::Write if self.kept > 0 => Exit::Conflict,
            Mode::Verify | Mode::Write | Mode::DryRun => Exit::Ok,
        }
    }
}

/// Names the first keys of a kind. `count` includes this one.
fn name(count: u64, key: &Key, what: &str) {
    if count <= NAMED_MAX {
        Progress::aside(|| note(&format!("{key}: {what}")));
    }
}
