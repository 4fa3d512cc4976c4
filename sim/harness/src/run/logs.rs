//! What nodes log, with the simulated time and the process: captured for a trace, or printed at
//! once for `RUST_LOG`.
//!
//! A process has one subscriber, so its first run that wants logs decides where they go.

use std::io::{self, Write};
use std::sync::{Arc, Mutex, OnceLock};

use starling_world::process::{self, ProcessId};
use starling_world::{fence, machine};
use tracing::level_filters::LevelFilter;
use tracing::{Level, Metadata};
use tracing_subscriber::filter::{ParseError, Targets};
use tracing_subscriber::fmt::MakeWriter;
use tracing_subscriber::layer::SubscriberExt as _;

use super::lock;
use crate::output;

/// The lines that the user has asked for.
static WANTED: OnceLock<Targets> = OnceLock::new();

/// One line of one node's log.
#[derive(Debug)]
pub(super) struct Logged {
    pub(super) at_ns: u64,
    pub(super) process: ProcessId,
    pub(super) text: String,
    /// True for a debug line that the user has not asked for.
    pub(super) is_detail: bool,
}

/// The log lines of a run.
#[derive(Clone, Debug, Default)]
pub(super) struct Logs {
    lines: Arc<Mutex<Vec<Logged>>>,
}

/// Where log lines go.
#[derive(Clone)]
enum Sink {
    Trace(Logs),
    /// To standard error, each behind the seed of its run.
    Terminal {
        seed: u64,
    },
}

/// Takes one line.
struct LineWriter {
    sink: Sink,
    is_detail: bool,
}

/// Lets the later runs of this process show the lines that `directives` select, such as
/// `info,my_crate=debug`.
pub(crate) fn want(directives: &str) -> Result<(), ParseError> {
    let targets = directives.parse()?;
    WANTED.get_or_init(|| targets);
    Ok(())
}

/// Captures the log lines of this process from now on.
pub(super) fn capture() -> Logs {
    let logs = Logs::default();
    let all = Targets::new().with_default(LevelFilter::DEBUG);
    subscribe(WANTED.get().cloned().unwrap_or(all), Sink::Trace(logs.clone()));
    logs
}

/// Prints the log lines that are wanted from now on, for the run of `seed`.
pub(super) fn print_wanted(seed: u64) {
    if let Some(targets) = WANTED.get() {
        subscribe(targets.clone(), Sink::Terminal { seed });
    }
}

fn subscribe(targets: Targets, sink: Sink) {
    let subscriber = tracing_subscriber::fmt()
        .with_max_level(LevelFilter::TRACE)
        .with_writer(sink)
        .with_ansi(false)
        .without_time()
        .finish()
        .with(targets.with_target("madsim", LevelFilter::OFF));
    tracing::subscriber::set_global_default(subscriber).ok();
}

impl Logs {
    pub(super) fn take(&self) -> Vec<Logged> {
        std::mem::take(&mut lock(&self.lines))
    }
}

impl Write for LineWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        // Destructors may log when the run is over.
        let Some((at_ns, process)) = process::moment() else { return Ok(bytes.len()) };
        let text = String::from_utf8_lossy(bytes).trim_end().to_owned();
        match &self.sink {
            Sink::Trace(logs) => {
                lock(&logs.lines).push(Logged { at_ns, process, text, is_detail: self.is_detail });
            }
            Sink::Terminal { seed } => {
                let seconds = at_ns as f64 / 1e9;
                let name = match process.machine.number() {
                    0 => "harness".to_owned(),
                    _ => machine::name(process.machine),
                };
                let text = output::plain(text.as_bytes());
                let line = format!("seed {seed} {seconds:>13.6}  {name:<12} {text}");
                fence::lifted(|| output::notice(&line));
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for Sink {
    type Writer = LineWriter;

    fn make_writer(&'a self) -> LineWriter {
        LineWriter { sink: self.clone(), is_detail: false }
    }

    fn make_writer_for(&'a self, line: &Metadata<'_>) -> LineWriter {
        let is_detail = *line.level() >= Level::DEBUG && WANTED.get().is_none();
        LineWriter { sink: self.clone(), is_detail }
    }
}
