//! Checks what a fault has left of a task's files: by its check, or by the [rules](super::rules).
//!
//! Two exemptions need a second run as their evidence:
//!
//! - `made-again`: the data of a file is gone, but the command does not need it to make its result.
//! - `stale-file`: the second run does not finish the job, but a third does once the files are
//!   removed that the fault has left behind. Programs such as Git leave that to their users.

use std::path::{Path, PathBuf};
use std::time::Duration;

use starling_harness::internal::{
    Attempted, Class, Damage, Demand, Stated, is_disturbed, only_fault,
};
use starling_harness::report::Finding;
use starling_world::{event, time};

use super::rules::{OTHER_CONTENTS, Reference, Ruling};
use super::{End, Ended, STATE, list, obstacle, on_disk, real, run};
use crate::file::runner::Caller;
use crate::file::task::{APP_FOLDER, Task};
use crate::file::text::shown;

/// The names of the checks.
const ENDS: &str = "ends";
const CHECK: &str = "check";
const OLD_OR_NEW: &str = "old-or-new";
const MOVED_DATA: &str = "moved-data";
const WHOLE_RESULT: &str = "whole-result";
const SECOND_RUN: &str = "second-run";

/// States the result of each check, up to the first that is broken.
pub(super) async fn judge(task: &Task) {
    let taken = STATE.with_borrow_mut(|state| {
        (state.ended.take().filter(|_| state.mistake.is_none()), state.reference.clone())
    });
    let (Some(ended), reference) = taken else { return };
    // Reading the files drops what failed syncs have lost. Then people can see them too.
    on_disk(|disk| disk.list_below(APP_FOLDER.as_ref()));
    let at_ns = starling_world::now() + 1_000;
    time::sleep(Duration::from_millis(1)).await;
    let result = match reference {
        _ if ended.end == End::Late => Err(failure(ENDS, "it", task, &ended)),
        Some(reference) if is_disturbed() => compare(task, &reference, &ended).await,
        Some(_) => Ok(()),
        None => check(task, &ended).await,
    };
    let Err(mut finding) = result else { return };
    let check = finding.invariant.take().unwrap_or_default();
    let mut damage = Damage::new(std::mem::take(&mut finding.text), at_ns);
    if let Some((fault, call)) = only_fault().zip(ended.faulty) {
        STATE.with_borrow(|state| real::add(&mut damage, task, (&fault, &call), &state.usual));
    }
    let mut stated = Stated::new(&check, Demand::NeverFalse, Some(false), finding);
    stated.damage = Some(damage.into());
    event::observe(|| stated);
}

async fn check(task: &Task, command: &Ended) -> Attempted {
    let ended = run(task, Caller::Check { has_succeeded: command.end == End::Success }).await;
    if ended.end == End::Success {
        count(CHECK, None);
    } else if is_disturbed() {
        return Err(failure(CHECK, "the check", task, &ended));
    } else {
        STATE.with_borrow_mut(|state| state.mistake = Some(obstacle(task, "the check", &ended)));
    }
    Ok(())
}

async fn compare(task: &Task, reference: &Reference, ended: &Ended) -> Attempted {
    let now = list(&reference.old);
    let kept = reference.old_or_new(&now);
    let has_other_contents = matches!(kept, Ruling::Exempt(OTHER_CONTENTS));
    apply(OLD_OR_NEW, kept, ended)?;
    let has_met_error = only_fault().is_some_and(|fault| Class::of(&fault) == Class::Error);
    if has_met_error && ended.end == End::Success {
        apply(WHOLE_RESULT, reference.whole_result(&now), ended)?;
    }
    let moved = reference.moved_data(&now);
    if reference.again.is_none() && !moved.is_broken() {
        count(SECOND_RUN, Some("not-repeatable"));
        if has_other_contents {
            ask_for_check();
        }
        return apply(MOVED_DATA, moved, ended);
    }
    let mut second = run(task, Caller::Task).await;
    let mut later = list(&now);
    let has_finished = second.end == End::Success && !reference.finished(&later).is_broken();
    let stale = if has_finished { Vec::new() } else { reference.leftovers(&later) };
    if !stale.is_empty() {
        remove(&stale);
        second = run(task, Caller::Task).await;
        later = list(&later);
    }
    if moved.is_broken() && second.end == End::Success && reference.has_results(&later) {
        count(MOVED_DATA, Some("made-again"));
    } else {
        apply(MOVED_DATA, moved, ended)?;
    }
    if second.end != End::Success {
        return Err(failure(SECOND_RUN, "running it again", task, &second));
    }
    if has_other_contents && !reference.has_results(&later) {
        ask_for_check();
    }
    let ruling = reference.finished(&later);
    if !stale.is_empty() && !ruling.is_broken() {
        count(SECOND_RUN, Some("stale-file"));
        return Ok(());
    }
    apply(SECOND_RUN, ruling, &second)
}

/// Removes files and folders of the task. A folder comes before its contents in `paths`.
fn remove(paths: &[PathBuf]) {
    on_disk(|disk| {
        for path in paths.iter().rev().map(|path| Path::new(APP_FOLDER).join(path)) {
            // If it cannot be removed, the next run shows whether that matters.
            disk.remove_file(&path).or_else(|_| disk.remove_dir(&path)).ok();
        }
    });
}

/// Counts a case of `check`, unless the `ruling` is a finding about the run that has `ended`.
fn apply(check: &'static str, ruling: Ruling, ended: &Ended) -> Attempted {
    match ruling {
        Ruling::Holds => count(check, None),
        Ruling::Exempt(reason) => count(check, Some(reason)),
        Ruling::Broken(sentence) => return Err(finding(check, sentence, ended)),
    }
    Ok(())
}

fn count(check: &str, exemption: Option<&str>) {
    let mut stated = Stated::new(check, Demand::NeverFalse, None, String::new());
    match exemption {
        Some(reason) => stated.cases = vec![(Some(reason.to_owned()), 1)],
        None => stated.holds = Some(true),
    }
    event::observe(|| stated);
}

/// Makes the fault inconclusive, since nothing shows whether a file is still valid.
fn ask_for_check() {
    let mut stated = Stated::new(OLD_OR_NEW, Demand::NeverFalse, None, String::new());
    stated.needs_check = true;
    event::observe(|| stated);
}

/// The finding that the run that has `ended` has done the damage of `sentence`.
fn finding(check: &str, sentence: String, ended: &Ended) -> Box<Finding> {
    let mut finding = Box::new(Finding::new(sentence));
    (finding.invariant, finding.output) = (Some(check.to_owned()), ended.output.clone());
    finding
}

/// The finding that the run of `what` has not succeeded.
fn failure(check: &str, what: &str, task: &Task, ended: &Ended) -> Box<Finding> {
    let error = Finding::default().with_output(ended.output.clone()).error.map(|line| shown(&line));
    let how = match (&ended.end, &error) {
        (End::Failure(words), None) => format!("ends with {words}"),
        (End::Failure(_), Some(error)) => format!("fails with `{error}`"),
        (End::Success | End::Late, _) => format!("does not end within {:?}", task.timeout),
    };
    let mut finding = finding(check, format!("{what} {how}"), ended);
    finding.error = error;
    finding
}
