//! `replay --until`: stops a run, and writes the disks of its machines to real folders, or runs a
//! command on one of them.

use std::path::{Path, PathBuf};
use std::time::Duration;

use starling_world::debugger::Visit;
use starling_world::post_mortem;

use super::arguments::{ReplayArguments, TraceArguments};
use super::replay::node_called;
use super::{Cli, CommandError};
use crate::output;
use crate::page::Replay;
use crate::plan::Plan as _;
use crate::subject::Subject;

impl<S: Subject> Cli<'_, S> {
    /// Runs `plan` up to the time `until` of its trace.
    pub(super) fn until(
        &self,
        plan: &S::Plan,
        until: Duration,
        arguments: &ReplayArguments,
    ) -> Result<u8, CommandError> {
        let what = &arguments.what;
        let folder = arguments.disks.clone().unwrap_or_else(|| self.new_folder(what));
        let entries = std::fs::create_dir_all(&folder).and_then(|()| folder.read_dir());
        if entries.map_err(|error| CommandError::Output(folder.clone(), error))?.next().is_some() {
            let why =
                format!("--disks needs a new or empty folder, and {} has files", folder.display());
            return Err(CommandError::Flag(why));
        }
        crate::confinement::enter(Some(&folder));
        let until_ns = u64::try_from(until.as_nanos()).unwrap_or(u64::MAX);
        let keeping = arguments.trace.keeping();
        let (Replay { report, lines, .. }, disks) =
            post_mortem::until(until_ns, || self.runner().replay(plan, keeping));
        arguments.trace.print(&lines)?;
        if disks.is_stopped {
            output::line(&format!("{what}: stopped at {until:?}, without a verdict"));
        } else {
            let (verdict, end) =
                (report.verdict.name(), Duration::from_millis(report.simulated_ms));
            output::line(&format!(
                "{what}: the run has ended at {end:?}, with the verdict {verdict}"
            ));
        }
        for (name, disk) in &disks.all {
            let own = folder.join(name);
            disk.export(&own).map_err(|error| CommandError::Output(own.clone(), error))?;
            output::line(&format!("disk       {}", own.display()));
        }
        if disks.all.is_empty() {
            output::line("disk       no machine has a file yet");
        }
        Ok(if disks.is_stopped { 0 } else { report.verdict.exit_code() })
    }

    /// Returns the exit code of the command.
    pub(super) fn exec(
        &self,
        plan: &S::Plan,
        trace: &TraceArguments,
        until: Duration,
        (machine, words): (&String, &[String]),
    ) -> Result<u8, CommandError> {
        let (stage, words) =
            (plan.stage(), words.strip_prefix(&["--".to_owned()]).unwrap_or(words));
        let visit =
            Visit::new(node_called(&stage, machine)?, stage.nodes.len() as u32, words.into());
        let until_ns = u64::try_from(until.as_nanos()).unwrap_or(u64::MAX);
        let (Replay { report, lines, .. }, exit) =
            post_mortem::visit(until_ns, visit, || self.runner().replay(plan, trace.keeping()));
        trace.print(&lines)?;
        let Some(exit) = exit else {
            let end = Duration::from_millis(report.simulated_ms);
            output::notice(&format!(
                "the run has ended at {end:?}: {}",
                report.findings().first().map(ToString::to_string).unwrap_or_default()
            ));
            return Ok(report.verdict.exit_code());
        };
        exit.map_err(|why| CommandError::Flag(format!("--exec on {machine}: {why}")))
    }

    /// A path that is free. A program may still run on the disks of an earlier replay.
    fn new_folder(&self, what: &str) -> PathBuf {
        let name = Path::new(what).file_stem().unwrap_or_default().to_string_lossy();
        let folder = |number| self.program.failures().join(format!("{name}.disks-{number}"));
        (1..u32::MAX).map(folder).find(|folder| !folder.exists()).unwrap_or_default()
    }
}
