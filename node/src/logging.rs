//! Writes log lines to stderr, as text or JSON. [`crate::config::Log`] has the settings.
//!
//! A line has the fields of all spans around it. The most useful one is `request_id`: every node
//! that works on a request logs it, so one search finds all lines of the request. Starling's own
//! lines follow the configured level. Libraries log warnings and errors, or everything at level
//! `trace`. No line contains a key's value.

use std::io::{self, IsTerminal, stderr};
use std::sync::atomic::{AtomicU64, Ordering};

use tracing::level_filters::LevelFilter;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt;
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::registry::Registry;
use tracing_subscriber::util::{SubscriberInitExt, TryInitError};

use crate::config::{Log, LogFormat, LogLevel};

/// Lines that were dropped because stderr did not take them.
pub(crate) static DROPPED_LINES: AtomicU64 = AtomicU64::new(0);

pub(crate) fn dropped_lines() -> u64 {
    DROPPED_LINES.load(Ordering::Relaxed)
}

/// Starts logging to stderr. A thread that logs waits until stderr has taken its line.
///
/// # Errors
/// If logging was started before. Nothing changes then.
pub fn init(log: &Log) -> Result<(), TryInitError> {
    init_with(log, stderr)
}

/// [`init`] with a `writer` that passes lines on to stderr.
pub(crate) fn init_with<W>(log: &Log, writer: W) -> Result<(), TryInitError>
where
    W: for<'a> fmt::MakeWriter<'a> + Send + Sync + 'static,
{
    let colours = stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
    tracing_subscriber::registry().with(layer(log, writer, colours)).try_init()
}

fn layer<W>(log: &Log, writer: W, colours: bool) -> Box<dyn Layer<Registry> + Send + Sync>
where
    W: for<'a> fmt::MakeWriter<'a> + Send + Sync + 'static,
{
    // The node must go on if nothing reads stderr any more.
    let lines = fmt::layer().with_writer(OneLine(writer));
    let lines = lines.log_internal_errors(false).with_ansi(colours);
    match log.format {
        LogFormat::Text => lines.with_target(false).with_filter(filter(log.level)).boxed(),
        LogFormat::Json => {
            let lines = lines.json().flatten_event(true).with_current_span(false);
            lines.with_span_list(true).with_filter(filter(log.level)).boxed()
        }
    }
}

/// Writes each event as one line. An event may quote text from outside, and line breaks in it could
/// forge log lines. The subscriber itself escapes only control characters for terminals.
struct OneLine<W>(W);

impl<'a, W: fmt::MakeWriter<'a>> fmt::MakeWriter<'a> for OneLine<W> {
    type Writer = OneLine<W::Writer>;

    fn make_writer(&'a self) -> Self::Writer {
        OneLine(self.0.make_writer())
    }
}

impl<W: io::Write> io::Write for OneLine<W> {
    /// Writes one event. The subscriber passes each event in a single call.
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let is_break = |byte: &u8| matches!(byte, b'\n' | b'\r');
        let text = event.strip_suffix(b"\n").unwrap_or(event);
        if !text.iter().any(is_break) {
            return self.0.write(event);
        }
        let mut line = Vec::with_capacity(event.len() + 16);
        for byte in text {
            match byte {
                b'\n' => line.extend_from_slice(b"\\n"),
                b'\r' => line.extend_from_slice(b"\\r"),
                other => line.push(*other),
            }
        }
        line.extend_from_slice(&event[text.len()..]);
        self.0.write_all(&line)?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn filter(level: LogLevel) -> Targets {
    let (own, others) = match level {
        LogLevel::Error => (LevelFilter::ERROR, LevelFilter::ERROR),
        LogLevel::Warn => (LevelFilter::WARN, LevelFilter::WARN),
        LogLevel::Info => (LevelFilter::INFO, LevelFilter::WARN),
        LogLevel::Debug => (LevelFilter::DEBUG, LevelFilter::WARN),
        LogLevel::Trace => (LevelFilter::TRACE, LevelFilter::TRACE),
    };
    Targets::new().with_default(others).with_target("starling", own)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    #[derive(Clone, Default)]
    struct Lines(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Lines {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn lines_of(format: LogFormat, level: LogLevel) -> Vec<String> {
        let lines = Lines::default();
        let writer = lines.clone();
        let log = Log { format, level, slow_ms: 0 };
        let layer = layer(&log, move || writer.clone(), false);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            let outer = tracing::info_span!("request", request_id = "r-7");
            let _outer = outer.enter();
            let inner = tracing::info_span!("replicate", peer = "b");
            let _inner = inner.enter();
            tracing::info!(acks = 2, "stored");
            tracing::debug!("detail");
            tracing::info!(target: "hyper", "a library's line");
        });
        let bytes = lines.0.lock().unwrap().clone();
        String::from_utf8(bytes).unwrap().lines().map(str::to_owned).collect()
    }

    #[test]
    fn text_line_has_the_request_id_of_an_outer_span() {
        let lines = lines_of(LogFormat::Text, LogLevel::Info);
        assert_eq!(lines.len(), 1, "{lines:?}");
        let (_time, line) = lines[0].split_once(' ').unwrap();
        assert_eq!(
            line.trim_start(),
            r#"INFO request{request_id="r-7"}:replicate{peer="b"}: stored acks=2"#
        );
    }

    #[test]
    fn json_line_has_the_request_id_of_an_outer_span() {
        let lines = lines_of(LogFormat::Json, LogLevel::Debug);
        assert_eq!(lines.len(), 2, "{lines:?}");
        let line: serde_json::Value = serde_json::from_str(&lines[0]).unwrap();
        assert_eq!(line["spans"][0]["request_id"], "r-7");
        assert_eq!((line["message"].as_str(), line["acks"].as_u64()), (Some("stored"), Some(2)));
    }

    #[test]
    fn line_breaks_in_an_event_are_escaped() {
        let lines = Lines::default();
        let writer = lines.clone();
        let log = Log { format: LogFormat::Text, level: LogLevel::Info, slow_ms: 0 };
        let layer = layer(&log, move || writer.clone(), false);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            tracing::info!(peer = %"b\r\n2026 ERROR all is lost", "peer has called");
        });
        let text = String::from_utf8(lines.0.lock().unwrap().clone()).unwrap();
        assert!(text.ends_with("peer=b\\r\\n2026 ERROR all is lost\n"), "{text:?}");
        assert_eq!(text.lines().count(), 1, "{text:?}");
    }

    #[test]
    fn level_decides_what_is_written() {
        let count = |level| lines_of(LogFormat::Text, level).len();
        assert_eq!(count(LogLevel::Error), 0);
        assert_eq!(count(LogLevel::Warn), 0);
        assert_eq!(count(LogLevel::Trace), 3);
    }
}
