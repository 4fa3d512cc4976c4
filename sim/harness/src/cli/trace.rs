//! Prints the lines of a trace that the flags of `replay` select.

use std::collections::BTreeSet;
use std::time::Duration;

use super::CommandError;
use super::arguments::TraceArguments;
use crate::output;
use crate::page::TraceLine;
use crate::page::trace::TraceFilter;
use crate::subject::Keeping;

impl TraceArguments {
    /// What a run must keep for them. A flag that selects lines also asks for the trace.
    pub(super) fn keeping(&self) -> Keeping {
        let selects = !self.node.is_empty() || !self.key.is_empty() || self.time.is_some();
        if self.verbose > 0 || selects { Keeping::TraceAndLogs } else { Keeping::Nothing }
    }

    /// Prints the selected `lines`.
    pub(super) fn print(&self, lines: &[TraceLine]) -> Result<(), CommandError> {
        // A run that was killed has left no trace, and its verdict says why.
        if lines.is_empty() {
            return Ok(());
        }
        self.check_names(lines)?;
        let nanos = |time: &Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        let times_ns = match &self.time {
            Some(time) => nanos(time.start())..=nanos(time.end()),
            None => 0..=u64::MAX,
        };
        let has_details = self.verbose > 1;
        let filter = TraceFilter { has_details, machines: &self.node, keys: &self.key, times_ns };
        let texts = Vec::from_iter(lines.iter().filter_map(|line| filter.text_of(line)));
        if texts.is_empty() {
            output::line("no line of the trace fits these flags");
        }
        // A write for each line would take longer than the run.
        for batch in texts.chunks(1_000) {
            output::line(&batch.join("\n"));
        }
        output::line("");
        Ok(())
    }

    /// Refuses a name that the whole trace lacks, since that is probably a typo.
    fn check_names(&self, lines: &[TraceLine]) -> Result<(), CommandError> {
        for name in &self.node {
            if !lines.iter().any(|line| line.is_of_machine(name)) {
                let known = BTreeSet::from_iter(lines.iter().flat_map(|line| line.machine.clone()));
                let mut why = format!("the trace has no machine {name:?}");
                if !known.is_empty() {
                    why += &format!(": use one of {}", Vec::from_iter(known).join(", "));
                }
                return Err(CommandError::Flag(why));
            }
        }
        for key in &self.key {
            if !lines.iter().any(|line| line.is_of_key(key)) {
                return Err(CommandError::Flag(format!("the trace has no key {key:?}")));
            }
        }
        Ok(())
    }
}
