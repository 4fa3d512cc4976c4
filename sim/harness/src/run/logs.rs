//! Captures what nodes log, with the simulated time and the process.

use std::io::{self, Write};
use std::sync::{Arc, Mutex};

use starling_world::process::{self, ProcessId};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;

use super::lock;

/// One line of one node's log.
#[derive(Debug)]
pub(super) struct Logged {
    pub(super) at_ns: u64,
    pub(super) process: ProcessId,
    pub(super) text: String,
}

/// The log lines of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Logs {
    lines: Arc<Mutex<Vec<Logged>>>,
}

/// Captures all log lines of this process from now on. Captures nothing if an earlier run has set a
/// subscriber.
pub(super) fn capture() -> Logs {
    let logs = Logs::default();
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(LevelFilter::DEBUG)
        .with_writer(logs.clone())
        .with_ansi(false)
        .without_time()
        .finish()
        .with(
            Targets::new().with_default(LevelFilter::DEBUG).with_target("madsim", LevelFilter::OFF),
        );
    tracing::subscriber::set_global_default(subscriber).ok();
    logs
}

impl Logs {
    pub(super) fn take(&self) -> Vec<Logged> {
        std::mem::take(&mut lock(&self.lines))
    }
}

impl Write for Logs {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        let (at_ns, process) = (starling_world::now(), process::current());
        let line = String::from_utf8_lossy(text).into_owned();
        lock(&self.lines).push(Logged { at_ns, process, text: line });
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Logs {
    type Writer = Self;

    fn make_writer(&'a self) -> Self {
        self.clone()
    }
}
