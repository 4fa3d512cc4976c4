//! Errors of tables, and which keys each of them makes unverified.

use std::io;
use std::ops::RangeInclusive;
use std::path::PathBuf;

use super::{Origin, TableId};
use starling_domain::key::Token;

/// All tokens: unverified when a whole table is lost. The manifest may know closer bounds.
pub const ALL_TOKENS: RangeInclusive<Token> = Token(0)..=Token(u64::MAX);

/// Why a table could not be written, opened or read. Reading changes nothing.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    /// The file does not exist. All keys of the table are unverified.
    #[error("table {} is missing", .0.display())]
    Missing(PathBuf),
    /// The file is a table of another folder or has another number: it was copied or renamed. All
    /// keys of the table are unverified.
    #[error(
        "table {} belongs elsewhere: it is table {} of folder {:016x}, not {} of {:016x}",
        path.display(), found.table.0, found.folder.0, expected.table.0, expected.folder.0
    )]
    Foreign {
        /// The file.
        path: PathBuf,
        /// Folder and number in the file.
        found: Origin,
        /// Folder and number that were expected.
        expected: Origin,
    },
    /// The file was written by a newer release: use that one. Nothing is unverified.
    #[error(
        "table {} has format version {found}, this release reads version {known}", path.display()
    )]
    Version {
        /// The file.
        path: PathBuf,
        /// Its version.
        found: u32,
        /// The highest version that this release reads.
        known: u32,
    },
    /// The bytes are not what was written. The table's keys in `tokens` are unverified until
    /// replicas restore them.
    #[error("table {} is damaged at byte {offset}: {what}", path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// Start of the damaged part.
        offset: u64,
        /// What is wrong there.
        what: &'static str,
        /// Tokens that are unverified.
        tokens: RangeInclusive<Token>,
    },
    /// The disk failed to read. The table's keys in `tokens` are unverified until a read succeeds.
    #[error("cannot read table {} at byte {offset}: {source}", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// Start of the part that cannot be read.
        offset: u64,
        /// Error of the operating system.
        source: io::Error,
        /// Tokens that are unverified.
        tokens: RangeInclusive<Token>,
    },
    /// The disk failed to write or sync. Remove the unfinished file, and write another table later.
    #[error("cannot {doing} table {}: {source}", path.display())]
    Write {
        /// The operation that failed.
        doing: &'static str,
        /// The file.
        path: PathBuf,
        /// Error of the operating system.
        source: io::Error,
    },
}

impl TableError {
    /// Returns the tokens that are unverified; `None` if there are none.
    pub fn unverified(&self) -> Option<RangeInclusive<Token>> {
        match self {
            Self::Missing(_) | Self::Foreign { .. } => Some(ALL_TOKENS),
            Self::Damaged { tokens, .. } | Self::Unreadable { tokens, .. } => Some(tokens.clone()),
            Self::Version { .. } | Self::Write { .. } => None,
        }
    }
}

impl std::fmt::Display for TableId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.0)
    }
}
