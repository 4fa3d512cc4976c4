//! Why a replica is not ready, and the words for that.

use std::time::Duration;

use starling_guest::internal::Exit;
use starling_harness::report::Finding;

use crate::run::ended;

/// Each `output` has the last lines of a program.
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
        output: Vec<String>,
    },
    /// It will be repeated. With the words for its end.
    FailedHook(Box<Finding>),
    /// It runs once, and has not ended.
    Incomplete {
        output: Vec<String>,
    },
    Unchecked,
    Unready {
        why: Unready,
        output: Vec<String>,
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
        output: Vec<String>,
    },
    Late {
        limit: Duration,
        output: Vec<String>,
    },
}

impl Obstacle {
    pub(super) fn finding(&self) -> Finding {
        let (mut finding, output) = match self {
            Self::Down => (Unready::Dying.finding(), None),
            Self::WaitsFor { service } => (Finding::new(format!("it waits for {service}")), None),
            Self::Hook { key, line, output } => {
                let place = line.map(|line| format!(" in line {line}")).unwrap_or_default();
                (Finding::new(format!("its `{key}`{place} has not ended")), Some(output))
            }
            Self::FailedHook(finding) => ((**finding).clone(), None),
            Self::Incomplete { output } => (Finding::new("it has not completed"), Some(output)),
            Self::Unchecked => (Finding::new("its first check of readiness has not ended"), None),
            Self::Unready { why, output } => (why.finding(), Some(output)),
        };
        finding.is_waiting = matches!(self, Self::WaitsFor { .. });
        match output {
            Some(output) => finding.with_output(output.clone()),
            None => finding,
        }
    }
}

impl Unready {
    fn finding(&self) -> Finding {
        let with_output = |mut text: String, output: &[String]| {
            if !output.is_empty() {
                text += &format!("\nthe check's last output:\n    {}", output.join("\n    "));
            }
            text
        };
        match self {
            Self::Dying => Finding::new("it does not run"),
            Self::Closed(error) => Finding::new(error),
            Self::LocalOnly { port } => Finding::new(format!(
                "it listens on port {port} of localhost only: bind it to 0.0.0.0"
            )),
            Self::Http { path, what } => Finding::new(format!("GET {path} {what}")),
            Self::Exited { exit, output } => {
                let text = format!("its check of readiness ends with {}", exit.words);
                ended(with_output(text, output), exit, Vec::new())
            }
            Self::Late { limit, output } => {
                let text = format!("its check of readiness takes more than {limit:?}");
                Finding::new(with_output(text, output))
            }
        }
    }
}
