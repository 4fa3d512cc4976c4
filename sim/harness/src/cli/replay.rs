//! The command `replay`: runs a plan again and prints all there is to see.

use std::path::Path;
use std::time::{Duration, Instant};

use super::arguments::{OutputArguments, ReplayArguments};
use super::{Cli, CommandError, known};
use crate::plan::{Plan, Stage};
use crate::report::Report;
use crate::subject::{Keeping, Subject};
use crate::sweep::Summary;
use crate::{inputs, output};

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
                arguments.pcap.as_ref().and(Some("pcap")),
                arguments.gdb.as_ref().and(Some("gdb")),
            ];
            if let Some(flag) = flags.into_iter().flatten().next() {
                return Err(CommandError::Flag(format!("--{flag} needs one plan, not a folder")));
            }
            return self.corpus(path, *jobs, &OutputArguments::default());
        }
        let mut plan = self.plan_of(what)?;
        if let Some(name) = mutant {
            self.check_mutants(name)?;
            plan = plan.with(|header| header.mutant = Some(name.clone()));
        }
        if let Some(seeds) = seeds {
            self.before_runs(&plan);
            return self.rate(&plan, seeds.clone(), arguments);
        }
        if let Some(machine) = &arguments.gdb {
            super::gdb::enter(&plan, machine, &self.program.failures())?;
            self.before_runs(&plan);
        }
        #[cfg(madsim)]
        if let Some(file) = &arguments.pcap {
            return super::pcap::record(file, &plan.stage(), || self.replay_once(plan, arguments));
        }
        self.replay_once(plan, arguments)
    }

    fn replay_once(
        &self,
        mut plan: S::Plan,
        arguments: &ReplayArguments,
    ) -> Result<u8, CommandError> {
        let (what, started) = (&arguments.what, Instant::now());
        let keeping = if arguments.verbose { Keeping::TraceAndLogs } else { Keeping::Nothing };
        #[cfg(madsim)]
        if let Some(until) = arguments.until {
            return match arguments.exec.split_first() {
                None => self.until(&plan, keeping, until, arguments),
                Some(command) => self.exec(&plan, keeping, until, command),
            };
        }
        let (mut report, trace) = self.run(&plan, keeping);
        report.real_ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        trace.iter().chain(&recorded_line(&plan, &report)).for_each(|line| output::line(line));
        let (mut summary, mut figures) = (Summary::default(), self.subject.figures());
        summary.add(what, &report);
        figures.iter_mut().for_each(|figures| figures.add(&report));
        let figures = figures.map(|figures| figures.render()).unwrap_or_default();
        output::line(summary.render(&figures, Duration::from_millis(report.real_ms), 1).trim_end());
        output::line(&format!("\n{what}: {}", report.line()));
        if !report.explanation.is_empty() {
            output::line(&format!("\n{}", report.with_evidence(&report.explanation)));
        }
        let recorded = plan.header().expect.and_then(|expect| expect.digest);
        if recorded.is_some_and(|digest| digest != report.digest)
            && let Some(files) = plan.real_files().filter(|files| !files.is_empty())
        {
            output::line("\nthis is not the recorded run");
            inputs::differences(files, &report.inputs.digests())
                .iter()
                .for_each(|line| output::line(line));
        }
        Ok(report.verdict.exit_code())
    }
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
        return Some(format!("verdict {now}: it was {} when this was recorded", expect.verdict));
    }
    let recorded = expect.digest.as_ref()?;
    Some(if *recorded == report.digest {
        format!("digest {recorded}: as recorded, so this is the same run")
    } else {
        format!(
            "digest {} is not the recorded {recorded}: the code, or the plan, has changed since",
            report.digest
        )
    })
}
