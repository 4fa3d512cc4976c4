//! Why a replica is not ready, and the words for that.

use std::fmt;
use std::time::Duration;

use starling_guest::internal::Exit;

use crate::run::with_output;

/// Each `output` is a paragraph with last lines, or empty.
#[derive(Clone, Default)]
pub(super) enum Obstacle {
    #[default]
    Down,
    WaitsFor {
        service: &'static str,
    },
    /// A command under this key of the file still runs.
    Hook {
        key: &'static str,
        line: Option<usize>,
        output: String,
    },
    /// It will be repeated. With the words for its end.
    FailedHook(String),
    /// It runs once, and has not ended.
    Incomplete {
        output: String,
    },
    Unchecked,
    Unready {
        why: Unready,
        output: String,
    },
}

/// How a check of readiness has failed.
#[derive(Clone)]
pub(super) enum Unready {
    /// A fault has killed it, and it only finishes its work on files.
    Dying,
    /// With the error of the connection.
    Closed(String),
    LocalOnly {
        port: u16,
    },
    /// `what` goes on after the request.
    Http {
        path: &'static str,
        what: String,
    },
    /// `output` is that of the check.
    Exited {
        exit: Exit,
        output: String,
    },
    Late {
        limit: Duration,
        output: String,
    },
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Down => "it does not run".to_owned(),
            Self::WaitsFor { service } => format!("it waits for {service}"),
            Self::Hook { key, line, output } => {
                let place = line.map(|line| format!(" in line {line}")).unwrap_or_default();
                with_output(&format!("its `{key}`{place} has not ended"), output)
            }
            Self::FailedHook(words) => words.clone(),
            Self::Incomplete { output } => with_output("it has not completed", output),
            Self::Unchecked => "its first check of readiness has not ended".to_owned(),
            Self::Unready { why, output } => with_output(&why.to_string(), output),
        })
    }
}

impl fmt::Display for Unready {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Dying => Obstacle::Down.to_string(),
            Self::Closed(error) => error.clone(),
            Self::LocalOnly { port } => {
                format!("it listens on port {port} of localhost only: bind it to 0.0.0.0")
            }
            Self::Http { path, what } => format!("GET {path} {what}"),
            Self::Exited { exit, output } => {
                with_output(&format!("its check of readiness ends with {}", exit.words), output)
            }
            Self::Late { limit, output } => {
                with_output(&format!("its check of readiness takes more than {limit:?}"), output)
            }
        })
    }
}
