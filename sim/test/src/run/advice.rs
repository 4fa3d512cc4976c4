//! What `doctor` says beside its verdicts: likely causes, useful settings, and the cost of a sweep.

use std::time::Duration;

use starling_harness::Fault;
use starling_harness::internal::Date;
use starling_harness::output::Status;
use starling_harness::report::{Finding, Outcomes, Report, Verdict};
use starling_harness::subject::{Keeping, Subject as _};
use starling_harness::sweep::{self, Options};

use crate::file::File;
use crate::file::faults::MIDDLEBOXES;
use crate::file::workload::Model;

/// The default of `sweep --count`.
const SEEDS: u64 = 200;

/// What differs here from a real machine, and may explain `finding`. Its words hold what programs
/// and the system have said.
pub(super) fn cause(finding: &Finding, has_image: bool) -> Option<String> {
    let letters = finding.to_string().to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
    let has = |words: &str| words.split(' ').any(|word| letters.contains(word));
    let is_untimely =
        has("notyetvalid notvalidyet notvalidbefore notvaliduntil notyetactiv nottimevalid")
            || has("cert") && has("notbefore validitycheck expired");
    if is_untimely {
        return Some(format!(
            "Runs begin at the `date` of the file, by default 2026-01-01 or just after its images. A \
             certificate must be valid then. For a new one, write `date: {}`.",
            Date::tomorrow()
        ));
    }
    let advice = if finding.exit_code == Some(0) {
        "If this service is meant to end, give it `one_shot: true`. If it has tests, `script: true`."
    } else if has("connectionrefused econnrefused") && has("localhost 127001") {
        "Each service has a machine of its own, so call it by its name. Scripts and clients also \
         reach its `ports` at localhost."
    } else if has_image && has("resolv badaddress eaiagain enotfound nosuchhost") {
        "A simulation has no internet. Download what the service needs when its image is built, and \
         give third parties `mocks`."
    } else if has_image {
        return None;
    } else if has("readonly") {
        "Real files cannot be changed. Remove what earlier runs left in this folder, or give the \
         program a copy with `volumes` or `files`."
    } else if finding.exit_code == Some(127) {
        "A program does not inherit your PATH. If the command is installed, set `PATH` in \
         `environment`."
    } else if has("nosuchfile") {
        "A program sees the system, its own installation and the folder of the file. Add other \
         paths to `volumes`."
    } else {
        return None;
    };
    Some(advice.to_owned())
}

/// What to do about a name that a program has looked up in vain.
pub(super) fn unknown_host(host: &str) -> String {
    let advice = match host.contains('.') {
        true => format!("If it is a third party, add a service with `mocks: [{host}]`"),
        false => "No service has this name".to_owned(),
    };
    format!("a program has looked up {host} in vain. {advice}")
}

/// What the file may have forgotten.
pub(super) fn notes(file: &File) -> impl Iterator<Item = &'static str> {
    let strict = file.workload.as_ref().map(|workload| workload.strict);
    let is_set = file.workload.as_ref().is_some_and(|workload| workload.model == Model::Set);
    [
        (
            file.workload.is_none() && file.scripts.is_empty() && file.templates.is_none(),
            "no workload and no scripts: a sweep checks only crashes and readiness",
        ),
        (
            file.services.iter().all(|one| !one.is_trusted()),
            "each service is under test: give a dependency `trusted: true`",
        ),
        (
            strict.is_some_and(|strict| strict.is_none()),
            "the workload would demand more with `strict: true`",
        ),
        (
            strict.is_some_and(|strict| !strict.unwrap_or_default().zero_errors),
            "requests may fail without any fault. `strict: [true, zero_errors]` forbids that",
        ),
        (
            is_set && !strict.flatten().unwrap_or_default().fresh_reads,
            "only the last reads must be fresh. With `fresh_reads` in `strict`, all must",
        ),
        (
            lacks_middleboxes(file),
            "`faults: [usual, middleboxes]` would also stall connections, and drop idle ones",
        ),
    ]
    .into_iter()
    .filter_map(|(applies, note)| (applies && !file.has_task()).then_some(note))
}

/// True if the file has resets, and none of the other faults of middleboxes.
fn lacks_middleboxes(file: &File) -> bool {
    let is_drawn = |kind: &Fault| file.services.iter().any(|one| one.faults.kinds.contains(kind));
    MIDDLEBOXES.iter().all(|kind| is_drawn(kind) == (*kind == Fault::ConnectionReset))
}

/// Says how many requests of a run without faults have had errors, if any.
pub(super) fn errors(report: &Report) -> Option<String> {
    let errors = report.events.get(super::errors::ERROR)?;
    let all: u64 = report.requests.values().map(Outcomes::total).sum();
    Some(format!(", but {errors} of {all} requests fail without any fault"))
}

/// Python reads a source only if it has no compiled form of it.
pub(super) fn uncompiled(report: &Report) -> Option<String> {
    const SOURCES_MIN: usize = 50;
    let sources = Vec::from_iter(
        starling_harness::inputs::read_by(report).filter(|path| path.ends_with(".py")),
    );
    (sources.len() >= SOURCES_MIN).then(|| {
        format!(
            "Python compiles {} modules at each start, such as {}. Seeds cost less after \
             `python -m compileall` where they are installed",
            sources.len(),
            crate::file::text::shown(sources[sources.len() / 2])
        )
    })
}

/// Estimates a default sweep from its first seeds. `known` is the longest run so far, and `limit`
/// the time that a seed may take.
pub(super) fn cost(file: &'static File, known: Duration, limit: Duration) -> Option<String> {
    let (sim, jobs) = (super::simulation(file), starling_harness::cli::jobs(None));
    let planned_ms = file.duration.map_or(40_000, |duration| duration.as_millis() as u64);
    let options = Options {
        jobs,
        time_budget: Some(Duration::from_secs(1)),
        case_limit: limit.min(Duration::from_secs(5) + 3 * known),
        keep_going: true,
    };
    let (mut costs_ms, mut status) = (Vec::new(), Status::default());
    let ended = |_: &u64, report: &Report| {
        let is_cut =
            report.verdict == Verdict::Harness && (1..planned_ms).contains(&report.simulated_ms);
        costs_ms.push(if is_cut {
            report.cpu_ms * planned_ms / report.simulated_ms
        } else {
            report.cpu_ms
        });
    };
    let run = |seed: &u64| {
        sweep::mute();
        sweep::guarded(|| sim.run(&sim.draw(*seed), Keeping::Nothing).0)
    };
    sim.before_runs(&|| sim.draw(1), limit);
    sweep::sweep(1..5, options, run, ended, |_| {
        status.update(|| "timing the first seeds".to_owned())
    })
    .ok()?;
    status.clear();
    let (most_ms, count) = (*costs_ms.iter().max()?, costs_ms.len() as u64);
    let all_ms = SEEDS * costs_ms.iter().sum::<u64>() / count;
    let mut text = format!(
        "{SEEDS} seeds take about {} of CPU, or {} on {jobs} cores (from {count} seeds)",
        rounded(all_ms),
        rounded(all_ms / jobs as u64)
    );
    if Duration::from_millis(2 * most_ms) > limit {
        text += &format!(". Add `--seed-limit {}`", rounded(4 * most_ms));
    }
    Some(text)
}

fn rounded(ms: u64) -> String {
    match ms.div_ceil(1_000) {
        seconds @ ..120 => format!("{seconds}s"),
        seconds @ ..10_800 => format!("{}m", seconds / 60),
        seconds => format!("{}h", seconds / 3_600),
    }
}
