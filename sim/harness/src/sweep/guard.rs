//! Turns a run that may panic into a report.

use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::{Arc, Mutex};

use super::process::Muted;
use crate::report::{Finding, Location, Report, Verdict};
use crate::sync::lock;

/// A run with this event has ended at a limit of the simulation. Its program is not to blame.
const NOT_SIMULATED: &str = "not_simulated";

/// Runs `run`. Turns the first panic of any of its tasks into the verdict `crash`, with its message
/// and place, even if the panic was caught.
///
/// Sets the panic hook of the process meanwhile, so a process runs one at a time.
pub fn guarded(run: impl FnOnce() -> Report) -> Report {
    guarded_with(|| (run(), ())).0
}

/// Like [`guarded`], for a run that returns more than its report. `None`: it did not return.
pub fn guarded_with<T>(run: impl FnOnce() -> (Report, T)) -> (Report, Option<T>) {
    let seen: Arc<Mutex<Panics>> = Arc::default();
    let noted = Arc::clone(&seen);
    let usual = Arc::new(panic::take_hook());
    let outer = Arc::clone(&usual);
    let backtraces = std::env::var_os("RUST_BACKTRACE").is_some_and(|style| style != "0");
    panic::set_hook(Box::new(move |info| {
        let failure = failure(info);
        let is_plain = failure.is_none();
        let noted = || lock(&noted);
        noted().first.get_or_insert_with(|| failure.unwrap_or_else(|| describe(info)));
        noted().muted = None;
        if backtraces && is_plain {
            usual(info);
        }
        #[cfg(madsim)]
        {
            starling_world::note_panic(info);
            noted().muted = starling_world::fence::lifted(|| Muted::begin(std::io::stderr()));
        }
    }));
    let ended = panic::catch_unwind(AssertUnwindSafe(run));
    panic::set_hook(Box::new(move |info| outer(info)));
    let panicked = std::mem::take(&mut *lock(&seen)).first;
    let Ok((mut report, more)) = ended else {
        let mut report = Report::new(Verdict::Crash);
        report.set_findings(vec![panicked.unwrap_or(Finding::new("a panic without a message"))]);
        return (report, None);
    };
    let Some(panicked) = panicked else { return (exempted(report), Some(more)) };
    let is_ours = report.events.contains_key(NOT_SIMULATED);
    report.lead_with(if is_ours { Verdict::Harness } else { Verdict::Crash }, panicked);
    (report, Some(more))
}

/// Like [`guarded`], for a run that may well fail. It prints nothing, and a guard around it does
/// not see its panics.
#[cfg(madsim)]
#[doc(hidden)]
pub fn quietly(run: impl FnOnce() -> Report) -> Report {
    let _muted = [Muted::begin(std::io::stdout()), Muted::begin(std::io::stderr())];
    let usual = panic::take_hook();
    panic::set_hook(Box::new(|_| {}));
    let report = guarded(run);
    panic::set_hook(usual);
    report
}

/// What the panic hook has seen.
#[derive(Default)]
struct Panics {
    first: Option<Finding>,
    /// After a panic, madsim prints the place in the simulator at which the task was spawned.
    muted: Option<Muted>,
}

/// A lack of progress is the simulation's if a program has died after the refusal of a feature, and
/// has never survived that refusal.
fn exempted(mut report: Report) -> Report {
    let fatal = report.events.keys().filter_map(|event| event.strip_prefix("died_after_"));
    let fatal: Vec<&str> =
        fatal.filter(|name| !report.events.contains_key(&format!("survived_{name}"))).collect();
    if report.verdict == Verdict::Liveness && !fatal.is_empty() {
        let names = fatal.join(", ");
        let text = format!(
            "a program ends each time that the simulation refuses {names}, which Linux grants."
        );
        report.lead_with(Verdict::Harness, Finding::new(text));
        report.violated.clear();
    }
    report
}

/// Why the run ends, if the panic only carries that.
#[cfg(madsim)]
fn failure(info: &PanicHookInfo<'_>) -> Option<Finding> {
    let typed = starling_world::failure_as::<Finding>(info).cloned();
    typed.or_else(|| starling_world::failure(info).map(Finding::new))
}

#[cfg(not(madsim))]
fn failure(_: &PanicHookInfo<'_>) -> Option<Finding> {
    None
}

fn describe(info: &PanicHookInfo<'_>) -> Finding {
    let payload = info.payload();
    let text = payload.downcast_ref::<&str>().copied();
    let message = text
        .or_else(|| payload.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message");
    Finding::panic(info.location().map(Location::from), message)
}

#[cfg(test)]
mod tests {
    use super::*;

    // One test: the panic hook belongs to the whole process.
    #[test]
    fn panics_become_crashes_even_when_caught_on_the_way() {
        let fine = || Report::new(Verdict::Ok);
        assert_eq!(guarded(fine), fine());

        let escaped = guarded(|| panic!("the {} is gone", "table"));
        assert_eq!(escaped.verdict, Verdict::Crash);
        assert!(escaped.explanation().starts_with("panic at "), "{}", escaped.explanation());
        assert!(escaped.explanation().contains("guard.rs:"), "{}", escaped.explanation());
        assert!(
            escaped.explanation().ends_with(": the table is gone"),
            "{}",
            escaped.explanation()
        );

        let caught = guarded(move || {
            assert!(panic::catch_unwind(|| panic!("in a task")).is_err());
            Report { digest: "ab".to_owned(), ..fine() }
        });
        assert_eq!((caught.verdict, caught.digest.as_str()), (Verdict::Crash, "ab"));
        assert!(caught.explanation().ends_with("in a task"), "{}", caught.explanation());
    }
}
