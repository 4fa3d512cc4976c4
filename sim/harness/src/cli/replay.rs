//! The command `replay`: runs a plan again, and prints its verdict and what led to a failure.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use super::arguments::{OutputArguments, ReplayArguments};
use super::rate::{Reruns, SCHEDULES_BUDGET};
use super::{Cli, CommandError};
use crate::corpus::known;
use crate::host::{inputs, timed_work};
use crate::page::{Replay, Step};
use crate::plan::{Plan, Stage};
use crate::report::{Report, Verdict};
use crate::subject::{Keeping, Subject};
use crate::summary::Summary;
use crate::{confinement, output, sweep};

impl<S: Subject> Cli<'_, S> {
    /// Runs the seed, the plan file, or the folder of plan files that `what` names.
    pub(super) fn replay(&self, arguments: &ReplayArguments) -> Result<u8, CommandError> {
        let ReplayArguments { what, mutant, until, seeds, jobs, .. } = arguments;
        let path = Path::new(what);
        if path.is_dir() {
            let flags = [
                mutant.as_ref().and(Some("mutant")),
                until.and(Some("until")),
                seeds.as_ref().and(Some("seeds")),
                arguments.trace.node.first().and(Some("node")),
                arguments.trace.key.first().and(Some("key")),
                arguments.trace.time.as_ref().and(Some("time")),
                arguments.counts.then_some("counts"),
                arguments.pcap.as_ref().and(Some("pcap")),
                arguments.gdb.as_ref().and(Some("gdb")),
            ];
            if let Some(flag) = flags.into_iter().flatten().next() {
                return Err(CommandError::Flag(format!("--{flag} needs one plan, not a folder")));
            }
            return self.replay_folder(path, arguments);
        }
        let mut plan = self.plan_of(what)?;
        // A seed has no file.
        if let Ok(text) = std::fs::read_to_string(what)
            && let Some(notice) = crate::plan::format::notice_of_rules(&text)
        {
            output::line(&format!("note       {notice}"));
        }
        if let Some(name) = mutant {
            self.check_mutants(name)?;
            plan = plan.with(|header| header.mutant = Some(name.clone()));
        }
        if let Some(seeds) = seeds {
            self.runner().before_runs(&plan);
            let (seeds, time_budget) = (seeds.clone(), arguments.time_budget);
            return self.rate(&plan, Reruns { what, seeds, time_budget, jobs: *jobs, known: &[] });
        }
        self.follow_recording(&mut plan);
        if let Some(machine) = &arguments.gdb {
            super::gdb::enter(&plan, machine, &self.program.failures())?;
            self.runner().before_runs(&plan);
        }
        #[cfg(madsim)]
        if let Some(file) = &arguments.pcap {
            return super::pcap::record(file, &plan.stage(), || self.replay_once(plan, arguments));
        }
        self.replay_once(plan, arguments)
    }

    /// Runs the plans in `folder`. If all pass, those of failures share the time for schedules.
    fn replay_folder(
        &self,
        folder: &Path,
        arguments: &ReplayArguments,
    ) -> Result<u8, CommandError> {
        let mut code = self.corpus(folder, arguments.jobs, &OutputArguments::default())?;
        if code != 0 || arguments.schedules == 0 {
            return Ok(code);
        }
        let mut plans = self.plans_in(folder)?.passing;
        plans.retain(|(_, plan)| has_failed(plan));
        for (file, plan) in &plans {
            let budget = arguments.time_budget.unwrap_or(SCHEDULES_BUDGET) / plans.len() as u32;
            code =
                code.max(self.other_schedules(plan, &file.to_string_lossy(), budget, arguments)?);
        }
        Ok(code)
    }

    fn replay_once(
        &self,
        mut plan: S::Plan,
        arguments: &ReplayArguments,
    ) -> Result<u8, CommandError> {
        let (what, started) = (&arguments.what, Instant::now());
        let keeping = arguments.trace.keeping();
        #[cfg(madsim)]
        if let Some(until) = arguments.until {
            return match arguments.exec.split_first() {
                None => self.until(&plan, until, arguments),
                Some(command) => self.exec(&plan, &arguments.trace, until, command),
            };
        }
        let is_inspected = arguments.gdb.is_some() || arguments.pcap.is_some();
        let may_rerun = has_failed(&plan) && arguments.schedules > 0 && !is_inspected;
        // Where it can, the run stays in this process, in which a debugger expects it.
        let Replay { mut report, lines, steps } = if may_rerun && confinement::is_arranged() {
            self.run_in_child(&plan, keeping)
        } else {
            self.runner().replay(&plan, keeping)
        };
        report.real_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        arguments.trace.print(&lines)?;
        if let Some(line) = recorded_line(&plan, &report) {
            output::line(&line);
        }
        self.print_counts(what, &report, arguments.counts);
        output::line(&format!("{what}: {}", report.line()));
        if let Some(damage) = &report.damage {
            output::line(&damage.after(&plan.header().about));
        }
        if !report.explanation().is_empty() {
            let has_all = keeping != Keeping::Nothing;
            let text = report.with_evidence(&failure(&report, &steps, has_all));
            output::line(&format!("\n{text}"));
        }
        let recorded = plan.header().expect.and_then(|expect| expect.digest);
        if recorded.as_ref().is_some_and(|digest| *digest != report.digest) {
            print_differences(&mut plan, &report);
        }
        if may_rerun && report.verdict == Verdict::Ok && recorded != Some(report.digest) {
            let budget = arguments.time_budget.unwrap_or(SCHEDULES_BUDGET);
            timed_work::follow(None);
            return self.other_schedules(&plan, what, budget, arguments);
        }
        Ok(report.verdict.exit_code())
    }

    /// Makes runs of `plan` independent of the speed of this host, if it has recorded a run.
    pub(super) fn follow_recording(&self, plan: &mut S::Plan) {
        let Some(Some(host)) = plan.host() else { return };
        timed_work::follow(Some(host.timed_work.clone()));
        if host.timed_work.is_empty() {
            return;
        }
        // A changed program misses the recorded moments, and would time its work for ever.
        let digest = || {
            sweep::mute();
            self.runner().run(plan, Keeping::Nothing).0.digest
        };
        let recorded = plan.header().expect.and_then(|expect| expect.digest);
        if sweep::alone(Duration::MAX, digest).ok() != recorded {
            timed_work::follow(None);
        }
    }

    /// Replays `plan`, and leaves this process as it is.
    fn run_in_child(&self, plan: &S::Plan, keeping: Keeping) -> Replay {
        sweep::watched(Duration::MAX, || self.runner().replay(plan, keeping), |_| {})
            .unwrap_or_else(|report| Replay {
                report: *report,
                lines: Vec::new(),
                steps: Vec::new(),
            })
    }

    /// Prints the tables of the run `what`, or only the lines that limit what its verdict says.
    fn print_counts(&self, what: &str, report: &Report, has_tables: bool) {
        let mut summary = Summary::default();
        summary.add(what, report);
        if !has_tables {
            for line in summary.render_caveats().lines() {
                output::line(line);
            }
            return;
        }
        let mut figures = String::new();
        if let Some(mut own) = self.subject.figures() {
            own.add(report);
            figures = own.render();
        }
        output::line(&summary.render(&figures, Duration::from_millis(report.real_ms), 1));
    }
}

/// The first finding, the `steps` that led to it, and the other findings. One bug fails a check
/// many times, so only the first finding of each check is told, unless the reader wants all.
fn failure(report: &Report, steps: &[Step], has_all: bool) -> String {
    let mut paragraphs = Vec::new();
    let mut repeats: BTreeMap<String, usize> = BTreeMap::new();
    for finding in report.findings() {
        if !has_all && let Some(check) = finding.label() {
            let earlier = repeats.entry(check).and_modify(|count| *count += 1).or_default();
            if *earlier > 0 {
                continue;
            }
        }
        paragraphs.push(finding.to_string());
        if paragraphs.len() == 1 && !steps.is_empty() {
            paragraphs.push(Vec::from_iter(steps.iter().map(Step::line)).join("\n"));
        }
    }
    repeats.retain(|_, count| *count > 0);
    if !repeats.is_empty() {
        let counts = repeats.iter().map(|(check, count)| format!("{count} of {check}"));
        let counts = Vec::from_iter(counts).join(", ");
        paragraphs.push(format!("-v also prints further findings: {counts}"));
    }
    paragraphs.extend_from_slice(&report.remarks);
    paragraphs.join("\n\n")
}

/// True if `plan` has recorded a failure.
fn has_failed(plan: &impl Plan) -> bool {
    plan.header().expect.is_some_and(|expect| expect.verdict != Verdict::Ok.name())
}

/// Says how the files and the host of a run differ from those that `plan` has recorded.
pub(super) fn print_differences(plan: &mut impl Plan, report: &Report) {
    let Some(files) = plan.real_files().filter(|files| !files.is_empty()) else { return };
    let mut lines = inputs::differences(files, &report.inputs.digests());
    if let Some(Some(host)) = plan.host() {
        lines.extend(host.differences(&report.host()));
    }
    output::line(&format!("\nthis is not the recorded run\n{}", lines.join("\n")));
}

/// The number of the node with this name, or of the first one of this role.
pub(super) fn node_called(stage: &Stage, name: &str) -> Result<u32, CommandError> {
    let names = Vec::from_iter(stage.nodes.iter().map(|node| node.name.as_str()));
    let place = names.iter().position(|own| *own == name || own.strip_suffix("-1") == Some(name));
    place.map(|place| place as u32 + 1).ok_or_else(|| {
        CommandError::Flag(format!("there is no machine {name:?}: use one of {}", names.join(", ")))
    })
}

/// Says whether the run is the one that the plan's file recorded.
fn recorded_line(plan: &impl Plan, report: &Report) -> Option<String> {
    let expect = plan.header().expect?;
    if expect.verdict == known::expect(report).verdict {
        return Some(format!("known failure, as recorded: {}", expect.verdict));
    } else if expect.verdict != report.verdict.name() {
        let now = report.verdict.name();
        let before = output::printable(&expect.verdict);
        return Some(format!("verdict {now}: it was {before} when this was recorded"));
    }
    let recorded = output::printable(&expect.digest?);
    Some(if recorded == report.digest {
        format!("digest {recorded}: as recorded, so this is the same run")
    } else {
        format!(
            "digest {} is not the recorded {recorded}: the code, or the plan, has changed since",
            report.digest
        )
    })
}
