//! Picks what the machines of a failed run show of the cause: lost writes, output and log files.

use std::cmp::Reverse;

use starling_world::disk::{Damaged, Loss, Unsynced};
use starling_world::post_mortem::Remains;

use super::check::{Call, Outcome};
use super::run::Checked;
use crate::output::plain;
use crate::page::{seconds, shorten};
use crate::report::{Excerpt, THREADS, Verdict};
use crate::symptom::is_stack_frame;

/// The most that is shown: machines, lines of each, losses, files of each, and changes of each.
const MACHINES_MAX: usize = 3;
const LINES_MAX: usize = 10;
const LOSSES_MAX: usize = 3;
const FILES_MAX: usize = 4;
const CHANGES_MAX: usize = 4;
const LINE_CHARS_MAX: usize = 400;

type Ack = Call<String, String>;

/// A write belongs to a call if it comes within this time after the ack.
const WRITTEN_WITHIN_NS: u64 = 2_000_000_000;

/// How likely the loss of a file is the cause. The first field weighs most.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Suspicion {
    /// Its ack is one of the calls that prove the failure.
    is_proof: bool,
    /// A lost change was made during that call.
    is_during: bool,
    is_sought: bool,
    is_outside_tmp: bool,
    is_file: bool,
    is_ever_synced: bool,
}

impl Checked {
    /// The evidence of a run with so many nodes.
    pub(super) fn evidence(&self, nodes: usize) -> Vec<Excerpt> {
        let machines = (0..).zip(self.run.trace.remains()).skip(1).take(nodes);
        let mut machines: Vec<(String, &Remains)> =
            machines.map(|(number, remains)| (self.run.machine_name(number), remains)).collect();
        let is_to_blame = |(name, remains): &(String, &Remains)| {
            let is_late = |text: &String| text.starts_with(&format!("node {name} "));
            remains.has_crashed || self.run.stuck.iter().any(is_late)
        };
        let is_safety = self.run.report.verdict == Verdict::Safety;
        if !is_safety && machines.iter().any(is_to_blame) {
            machines.retain(is_to_blame);
        }
        let mut all = self.losses(&machines);
        let stuck =
            machines.iter().filter(|(_, remains)| !is_safety && !remains.threads.is_empty());
        let threads = Vec::from_iter(stuck.take(2 * MACHINES_MAX).map(|(name, remains)| Excerpt {
            title: format!("{THREADS} {name}"),
            lines: remains.threads.iter().map(|line| clean(line)).collect(),
            is_proof: false,
        }));
        machines.retain(|(_, remains)| !remains.output.is_empty() || !remains.logs.is_empty());
        let needs_output = !is_safety || !self.run.stuck.is_empty();
        for (name, remains) in machines.iter().take(MACHINES_MAX).filter(|_| needs_output) {
            let output = remains.output.iter().map(String::as_str);
            all.extend(tail(&format!("the last output of {name}"), output));
            for (path, text) in &remains.logs {
                all.extend(tail(&format!("the end of {path} on {name}"), text.lines()));
            }
        }
        all.extend(threads);
        all
    }

    /// The most suspect losses, or else the last ones, in the order of their times.
    fn losses(&self, machines: &[(String, &Remains)]) -> Vec<Excerpt> {
        let (mut all, shown_ns) = (Vec::new(), self.shown_ns().unwrap_or(u64::MAX));
        for (name, remains) in machines {
            for loss in remains.losses.iter().filter(|loss| loss.at_ns <= shown_ns) {
                let (Suspicion { is_proof, is_during, .. }, lines) = self.files(loss);
                let cause = if loss.is_power_loss { "the power loss" } else { "the failed sync" };
                let title = format!("what {name} lost in {cause} at {}", seconds(loss.at_ns));
                all.push((
                    (is_proof, is_proof && is_during),
                    loss.at_ns,
                    Excerpt { title, lines, is_proof },
                ));
            }
        }
        // A violation that names requests is explained only by a loss that fits one of them.
        let has_requests = (0..self.calls.len()).any(|place| self.is_involved(place));
        all.retain(|(.., excerpt)| excerpt.is_proof || !has_requests);
        all.sort_by_key(|(suspicion, at_ns, _)| Reverse((*suspicion, *at_ns)));
        let count = shown(all.iter().map(|((is_proof, _), ..)| *is_proof), LOSSES_MAX);
        let others = all.drain(count..).count();
        all.sort_by_key(|(_, at_ns, _)| *at_ns);
        if let Some((.., last)) = all.last_mut().filter(|_| others > 0) {
            last.lines.push(format!("other losses in this run: {others}"));
        }
        all.into_iter().map(|(.., excerpt)| excerpt).collect()
    }

    /// True if the first violation names the call at `place`.
    pub(super) fn is_involved(&self, place: usize) -> bool {
        let (Some(found), Some(call)) = (self.found.first(), self.calls.get(place)) else {
            return false;
        };
        let mut rows = found.violation.counterexample.iter();
        found.violation.calls.contains(&place)
            || rows.any(|row| (row.from_ns, row.to_ns) == (call.from_ns, Some(call.to_ns)))
    }

    /// When the first violation showed. No later loss is its cause.
    pub(super) fn shown_ns(&self) -> Option<u64> {
        let found = self.found.first().filter(|_| self.run.report.verdict == Verdict::Safety)?;
        let wrong = found.violation.counterexample.iter().find(|row| row.is_wrong);
        let calls = found.violation.calls.iter().filter_map(|place| self.calls.get(*place));
        let observed = found.observation.map(|place| self.run.trace.observations()[place].at_ns);
        observed.or(wrong.and_then(|row| row.to_ns)).or(calls.map(|call| call.to_ns).max())
    }

    fn files(&self, loss: &Loss) -> (Suspicion, Vec<String>) {
        let mut files: Vec<_> = loss.files.iter().map(|file| (self.ack(file), file)).collect();
        files.sort_by_key(|((suspicion, _), _)| Reverse(*suspicion));
        let count = shown(files.iter().map(|((one, _), _)| one.is_proof && one.is_file), FILES_MAX);
        let shown = files.iter().take(count).flat_map(|((_, ack), file)| history(file, *ack));
        let others = files.len() - count;
        let others = (others > 0).then(|| format!("other files and folders: {others}"));
        (files.first().map(|first| first.0.0).unwrap_or_default(), shown.chain(others).collect())
    }

    /// The acked write of the violation that the lost changes of `file` most likely belong to.
    fn ack(&self, file: &Damaged) -> (Suspicion, Option<&Ack>) {
        let is_file = !file.path.ends_with('/');
        let lost = file.changes.iter().filter(|one| !is_file || matches!(one.1, Unsynced::Lost(_)));
        let lost: Vec<u64> = lost.map(|one| one.0).collect();
        // Only a name can be lost in spite of a later sync.
        let unnamed = file.changes.iter().find(|one| matches!(one.1, Unsynced::Undone(_)));
        let unnamed = unnamed.zip(file.synced_ns).map(|(one, synced_ns)| one.0..synced_ns);
        let plain = Suspicion {
            is_sought: !file.is_ignored,
            is_outside_tmp: !file.path.starts_with("/tmp/"),
            is_file,
            is_ever_synced: file.synced_ns.is_some(),
            ..Suspicion::default()
        };
        let shown_ns = self.shown_ns();
        let rank = |(place, call): (usize, _)| {
            let &Call { from_ns, to_ns, ref outcome, .. } = call;
            let next = if unnamed.as_ref().is_some_and(|span| span.contains(&from_ns)) {
                to_ns
            } else {
                *lost.get(lost.partition_point(|at_ns| *at_ns < from_ns))?
            };
            let is_proof =
                !file.is_ignored && self.is_involved(place) && next <= to_ns + WRITTEN_WITHIN_NS;
            let is_during = next <= to_ns;
            let is_acked = matches!(outcome, Outcome::Ok(_)) && Some(to_ns) != shown_ns;
            (is_acked && is_proof && !self.found.first()?.violation.reads.contains(&place))
                .then_some((Suspicion { is_proof, is_during, ..plain }, next.abs_diff(to_ns), call))
        };
        let calls =
            self.calls.iter().enumerate().filter(|_| self.run.report.verdict == Verdict::Safety);
        let best = calls
            .filter_map(rank)
            .min_by_key(|(suspicion, gap_ns, _)| (Reverse(*suspicion), *gap_ns));
        best.map_or((plain, None), |(suspicion, _, call)| (suspicion, Some(call)))
    }
}

/// How many of a sorted list are shown: those at its start that fit the proof, or else any.
fn shown(fits: impl ExactSizeIterator<Item = bool>, most: usize) -> usize {
    let all = fits.len();
    match fits.take_while(|fits| *fits).count() {
        0 => all.min(most),
        fitting => fitting.min(most),
    }
}

const fn is_kept((_, change): &(u64, Unsynced)) -> bool {
    matches!(change, Unsynced::Kept(_))
}

/// The path of `file`, and then its last sync, its changes and `ack`, in the order of their times.
fn history(file: &Damaged, ack: Option<&Ack>) -> Vec<String> {
    let (kept, mut lost): (Vec<_>, Vec<_>) = file.changes.iter().partition(|one| is_kept(one));
    let from_ns = ack.map_or(0, |ack| ack.from_ns);
    lost.sort_by_key(|(at_ns, change)| (!matches!(change, Unsynced::Undone(_)), *at_ns < from_ns));
    let others = lost.drain(lost.len().min(CHANGES_MAX)..).count();
    // A later write that is kept shows that the device has changed the order.
    // Headers are at the start of files.
    let later = kept.into_iter().filter(|kept| lost.iter().any(|lost| lost.0 <= kept.0));
    let later = later
        .min_by_key(|(_, kept)| if let Unsynced::Kept(bytes) = kept { bytes.start } else { 0 });
    let mut rows = Vec::from_iter(file.synced_ns.map(|at_ns| (at_ns, "last sync".to_owned())));
    rows.extend(lost.into_iter().chain(later).map(|(at_ns, change)| (*at_ns, change.to_string())));
    rows.extend(
        ack.map(|ack| (ack.to_ns, format!("ack    #{} {} to {}", ack.id, ack.op, ack.client))),
    );
    rows.sort_by_key(|(at_ns, _)| *at_ns);
    let never = if file.synced_ns.is_none() { ", never synced" } else { "" };
    let mut lines = vec![format!("{}{never}", file.path)];
    lines.extend(
        rows.iter().map(|(at_ns, text)| format!("{:>11.6} s  {text}", *at_ns as f64 / 1e9)),
    );
    lines.extend((others > 0).then(|| format!("{:15}other lost changes: {others}", "")));
    lines.iter().map(|line| clean(line)).collect()
}

/// The last of `lines`. Of a stack trace, it has only the first frame.
fn tail<'a>(title: &str, lines: impl Iterator<Item = &'a str>) -> Option<Excerpt> {
    let mut lines: Vec<&str> = lines.filter(|line| !line.trim().is_empty()).collect();
    lines.dedup_by(|next, last| next == last || is_stack_frame(next) && is_stack_frame(last));
    let last = lines[lines.len().saturating_sub(LINES_MAX)..].iter().map(|line| clean(line));
    (!lines.is_empty()).then(|| Excerpt {
        title: clean(title),
        lines: last.collect(),
        is_proof: false,
    })
}

fn clean(line: &str) -> String {
    shorten(&plain(line.as_bytes()), LINE_CHARS_MAX)
}
