//! What a node does when it panics: it logs the bug, writes a crash report, and ends.
//!
//! A report is a file in the folder `crashes` of the data folder. It has the message, the backtrace
//! and the events of the last minute. The newest ten are kept.

use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::panic::PanicHookInfo;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::config::Config;
use crate::http::date::rfc3339;
use crate::http::debug::{Names, RECENT, lines};
use crate::runtime::{event, time};

/// Name of the folder in the data folder.
const FOLDER: &str = "crashes";
/// Reports that are kept.
const KEPT: usize = 10;
/// Time to write a report. A disk that hangs must not keep a broken process alive.
const WRITE_WITHIN: Duration = Duration::from_secs(5);

/// True once a thread has begun to write the report.
static IS_REPORTED: AtomicBool = AtomicBool::new(false);

/// Ends the process after a panic in any thread. Without this only one task would end, and other
/// nodes would see a node that answers and does not work.
pub(super) fn end_after_panics(config: &Config) {
    let folder = config.data.join(FOLDER);
    let names = Names::configured(config);
    std::panic::set_hook(Box::new(move |panic| end(panic, &folder, &names)));
}

fn end(panic: &PanicHookInfo<'_>, folder: &Path, names: &Names) {
    let payload = panic.payload();
    let text = payload.downcast_ref::<&str>().copied();
    let text = text.or_else(|| payload.downcast_ref::<String>().map(String::as_str));
    let message = text.unwrap_or("no message");
    let place = panic.location().map_or_else(String::new, ToString::to_string);
    let backtrace = std::backtrace::Backtrace::force_capture();
    tracing::error!(%place, %backtrace, "this is a bug, and the node stops: {message}");
    if IS_REPORTED.swap(true, Ordering::Relaxed) {
        // Another thread writes the report, and ends the process then.
        std::thread::sleep(WRITE_WITHIN);
        std::process::abort();
    }
    let watchdog = std::thread::Builder::new().spawn(|| {
        std::thread::sleep(WRITE_WITHIN);
        std::process::abort();
    });
    let events = lines(&event::noted(RECENT), names);
    let report = format!(
        "starling {} panicked at {place}:\n{message}\n\n{backtrace}\n\
         The events of the last minute, the oldest first:\n\n{events}",
        env!("CARGO_PKG_VERSION"),
    );
    match watchdog.and_then(|_| write(folder, &report)) {
        Ok(path) => tracing::error!(report = %path.display(), "a crash report was written"),
        Err(error) => tracing::error!(%error, "no crash report can be written"),
    }
    super::log_queue::flush();
    std::process::abort();
}

/// Writes a report, and removes the oldest ones.
fn write(folder: &Path, report: &str) -> io::Result<PathBuf> {
    std::fs::DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    let entries = std::fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    let mut old: Vec<PathBuf> = entries.iter().map(std::fs::DirEntry::path).collect();
    // A name is the time of the crash.
    old.sort_unstable();
    for path in old.iter().rev().skip(KEPT - 1) {
        std::fs::remove_file(path)?;
    }
    // Some file systems allow no colon.
    let name = rfc3339(time::wall_clock_ms()).replace(':', "-");
    let path = folder.join(name + ".txt");
    std::fs::write(&path, report)?;
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;
    use crate::domain::event::{Member, MemberDown};

    /// Names the data folder of a process that is to panic.
    const DATA: &str = "TEST_OF_CRASHES";

    #[test]
    fn process_that_panics_leaves_a_report_and_ends() {
        if let Some(data) = std::env::var_os(DATA) {
            let mut config = Config::new("c", "n1", Vec::new());
            config.data = data.into();
            config.founders = vec!["n2".to_owned()];
            crate::logging::init(&config.log).unwrap();
            end_after_panics(&config);
            MemberDown { member: Member::named("n2"), incarnation: 4 }.note();
            let threads = [1, 2].map(|at| std::thread::spawn(move || panic!("bug {at}")));
            threads.into_iter().for_each(|thread| drop(thread.join()));
            return;
        }
        let data = tempfile::tempdir().unwrap();
        let folder = data.path().join(FOLDER);
        let reports = || {
            let mut all: Vec<PathBuf> =
                std::fs::read_dir(&folder).unwrap().map(|entry| entry.unwrap().path()).collect();
            all.sort_unstable();
            all
        };
        std::fs::create_dir(&folder).unwrap();
        (0..12).for_each(|at| std::fs::write(folder.join(format!("2025-{at:02}")), "").unwrap());
        let this = "cli::crash::tests::process_that_panics_leaves_a_report_and_ends";
        let mut command = Command::new(std::env::current_exe().unwrap());
        let ended = command.args(["--exact", this, "--nocapture"]).env(DATA, data.path()).output();
        let ended = ended.unwrap();
        let log = String::from_utf8_lossy(&ended.stderr).into_owned();
        assert!(!ended.status.success(), "{log}");
        let kept = reports();
        assert_eq!(kept.len(), KEPT, "{kept:?}");
        assert!(kept[0].ends_with("2025-03"), "{kept:?}");
        let newest = kept.last().unwrap();
        assert!(log.contains(newest.to_str().unwrap()), "{log}");
        let report = std::fs::read_to_string(newest).unwrap();
        for part in ["node/src/cli/crash.rs", "\nbug ", r#""event":"member_down","member":"n2""#] {
            assert!(report.contains(part), "{part}: {report}");
        }
    }
}
