//! Turns a run that may panic into a report.

use std::panic::{self, AssertUnwindSafe, PanicHookInfo};
use std::sync::{Arc, Mutex, PoisonError};

#[cfg(madsim)]
use starling_world::failure;

use crate::report::{Report, Verdict};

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
    let first: Arc<Mutex<Option<String>>> = Arc::default();
    let noted = Arc::clone(&first);
    let usual = Arc::new(panic::take_hook());
    let outer = Arc::clone(&usual);
    let backtraces = std::env::var_os("RUST_BACKTRACE").is_some();
    panic::set_hook(Box::new(move |info| {
        let mut noted = noted.lock().unwrap_or_else(PoisonError::into_inner);
        let failure = failure(info);
        let is_plain = failure.is_none();
        noted.get_or_insert_with(|| failure.unwrap_or_else(|| describe(info)));
        drop(noted);
        #[cfg(madsim)]
        starling_world::note_panic(info);
        if backtraces && is_plain {
            usual(info);
        }
    }));
    let ended = panic::catch_unwind(AssertUnwindSafe(run));
    panic::set_hook(Box::new(move |info| outer(info)));
    let panicked = first.lock().unwrap_or_else(PoisonError::into_inner).take();
    match (ended, panicked) {
        (Ok((report, more)), None) => (exempted(report), Some(more)),
        (Ok((report, more)), Some(panicked)) => {
            let explanation = format!("{panicked}\n\n{}", report.explanation).trim_end().to_owned();
            let is_ours = report.events.contains_key(NOT_SIMULATED);
            let verdict = if is_ours { Verdict::Harness } else { Verdict::Crash };
            (Report { verdict, explanation, ..report }, Some(more))
        }
        (Err(_), panicked) => {
            let panicked = panicked.unwrap_or_else(|| "a panic without a message".to_owned());
            (Report::broken(Verdict::Crash, panicked), None)
        }
    }
}

/// A lack of progress is the simulation's if a program has died after the refusal of a feature, and
/// has never survived that refusal.
fn exempted(mut report: Report) -> Report {
    let fatal = report.events.keys().filter_map(|event| event.strip_prefix("died_after_"));
    let fatal: Vec<&str> =
        fatal.filter(|name| !report.events.contains_key(&format!("survived_{name}"))).collect();
    if report.verdict == Verdict::Liveness && !fatal.is_empty() {
        let names = fatal.join(", ");
        report.explanation = format!(
            "a program ends each time that the simulation refuses {names}, which Linux grants.\n\n{}",
            report.explanation
        );
        report.verdict = Verdict::Harness;
        report.violated.clear();
    }
    report
}

#[cfg(not(madsim))]
fn failure(_: &PanicHookInfo<'_>) -> Option<String> {
    None
}

fn describe(info: &PanicHookInfo<'_>) -> String {
    let payload = info.payload();
    let text = payload.downcast_ref::<&str>().copied();
    let message = text
        .or_else(|| payload.downcast_ref::<String>().map(String::as_str))
        .unwrap_or("no message");
    let place = info.location().map_or_else(String::new, |at| format!(" at {at}"));
    format!("panic{place}: {message}")
}

#[cfg(test)]
mod tests {
    use super::*;

    // One test: the panic hook belongs to the whole process.
    #[test]
    fn panics_become_crashes_even_when_caught_on_the_way() {
        let fine = || Report::broken(Verdict::Ok, String::new());
        assert_eq!(guarded(fine), fine());

        let escaped = guarded(|| panic!("the {} is gone", "table"));
        assert_eq!(escaped.verdict, Verdict::Crash);
        assert!(escaped.explanation.starts_with("panic at "), "{}", escaped.explanation);
        assert!(escaped.explanation.contains("guard.rs:"), "{}", escaped.explanation);
        assert!(escaped.explanation.ends_with(": the table is gone"), "{}", escaped.explanation);

        let caught = guarded(move || {
            assert!(panic::catch_unwind(|| panic!("in a task")).is_err());
            Report { digest: "ab".to_owned(), ..fine() }
        });
        assert_eq!((caught.verdict, caught.digest.as_str()), (Verdict::Crash, "ab"));
        assert!(caught.explanation.ends_with("in a task"), "{}", caught.explanation);
    }
}
