//! Picks what the machines of a failed run show of the cause: dead connections, the trail of a
//! value, lost writes, output and log files.

mod losses;
mod trail;

use starling_world::net::dead::{Cause, DeadConnection};
use starling_world::post_mortem::Remains;

use crate::output::plain;
use crate::page::seconds;
use crate::program_output::is_stack_frame;
use crate::report::{Excerpt, ExcerptKind, Verdict};
use crate::run::decode::Detector;
use crate::system::describe::check::Call;
use crate::system::run::verdict::{Checked, Found};
use crate::text::shorten;

/// The most that is shown: machines, lines of each, and threads that wait on dead connections.
const MACHINES_MAX: usize = 3;
const LINES_MAX: usize = 10;
const WAITERS_MAX: usize = 32;
const LINE_CHARS_MAX: usize = 400;

type Ack = Call<String, String>;

/// Nodes with their names.
type Machines<'a> = [(String, &'a Remains)];

impl Checked {
    /// The evidence of a run with so many nodes. What says most about the cause comes first.
    pub(super) fn evidence(&self, nodes: usize, detector: Option<Detector>) -> Vec<Excerpt> {
        let machines = (0..).zip(self.run.trace.remains()).skip(1).take(nodes);
        let mut machines: Vec<(String, &Remains)> =
            machines.map(|(number, remains)| (self.run.machine_name(number), remains)).collect();
        let is_to_blame = |(name, remains): &(String, &Remains)| {
            let is_late = |found: &Found| found.finding.machine.as_ref() == Some(name);
            remains.has_crashed
                || self.found.iter().filter(|one| one.observation.is_none()).any(is_late)
        };
        let is_safety = self.run.report.verdict == Verdict::Safety;
        if !is_safety && machines.iter().any(is_to_blame) {
            machines.retain(is_to_blame);
        }
        let mut all = Vec::from_iter(self.dead_connections());
        all.extend(self.data(&machines, detector));
        let stuck =
            machines.iter().filter(|(_, remains)| !is_safety && !remains.threads.is_empty());
        let threads = Vec::from_iter(stuck.take(2 * MACHINES_MAX).map(|(name, remains)| Excerpt {
            title: format!("the threads of {name}"),
            lines: remains.threads.iter().map(|line| clean(line)).collect(),
            kind: ExcerptKind::Threads,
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

    /// The threads of all machines that wait on dead connections. A server may keep many that no
    /// client uses any more, so the ends that have opened theirs come first.
    fn dead_connections(&self) -> Option<Excerpt> {
        let mut waits: Vec<(String, &String, &DeadConnection, usize)> = Vec::new();
        for (number, remains) in (0..).zip(self.run.trace.remains()) {
            let (name, first) = (self.run.machine_name(number), waits.len());
            for dead in &remains.dead_connections {
                for waiter in &dead.waiters {
                    let way = |one: &DeadConnection| (one.peer, one.port, one.is_outgoing);
                    let mut own = waits[first..].iter_mut();
                    match own.find(|known| known.1 == waiter && way(known.2) == way(dead)) {
                        Some((.., more)) => *more += 1,
                        None => waits.push((name.clone(), waiter, dead, 0)),
                    }
                }
            }
        }
        waits.sort_by_key(|(_, _, dead, _)| !dead.is_outgoing);
        let mut lines = Vec::new();
        for (name, waiter, dead, more) in waits.iter().take(WAITERS_MAX) {
            let (peer, port) = (self.run.machine_name(dead.peer.number()), dead.port);
            let way = match dead.is_outgoing {
                true => format!("to {peer}:{port}"),
                false => format!("from {peer} to port {port}"),
            };
            let more = if *more > 0 { format!(", and {more} more") } else { String::new() };
            let cause = if dead.cause == Cause::PowerLoss {
                format!("{peer} lost its power")
            } else if dead.cause == Cause::Dropped {
                "it was dropped in silence".to_owned()
            } else {
                format!("{peer} gave it up")
            };
            lines.push(clean(&format!("{name}: {waiter} on its connection {way}{more}")));
            lines.push(format!("    {cause} at {}", seconds(dead.since_ns)));
        }
        let others = waits.len().saturating_sub(WAITERS_MAX);
        lines.extend((others > 0).then(|| format!("other threads: {others}")));
        let title = "threads that wait on a dead connection".to_owned();
        (!lines.is_empty()).then_some(Excerpt { title, lines, kind: ExcerptKind::History })
    }

    /// What has become of the value that a violation is about, and what the disks have lost.
    fn data(&self, machines: &Machines<'_>, detector: Option<Detector>) -> Vec<Excerpt> {
        let losses = losses::until(machines, self.shown_ns().unwrap_or(u64::MAX));
        let trail = self.trail(machines, detector);
        let mut all = Vec::new();
        if let Some(trail) = &trail {
            all.extend(losses::blamed(trail));
            all.push(trail.excerpt(self.run.trace.capture().is_cut));
        }
        all.extend(losses::emptied(&losses));
        if !(0..self.calls.len()).any(|place| self.is_involved(place)) {
            all.extend(losses::detailed(&losses));
        } else if !trail.is_some_and(|trail| trail.was_in_a_file()) {
            all.extend(losses::unmatched(&losses));
        }
        all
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
}

/// A line of a history.
fn row(at_ns: u64, text: &str) -> String {
    format!("{:>11.6} s  {text}", at_ns as f64 / 1e9)
}

/// The last of `lines`. Of a stack trace, it has only the first frame.
fn tail<'a>(title: &str, lines: impl Iterator<Item = &'a str>) -> Option<Excerpt> {
    let mut lines: Vec<&str> = lines.filter(|line| !line.trim().is_empty()).collect();
    lines.dedup_by(|next, last| next == last || is_stack_frame(next) && is_stack_frame(last));
    let last = lines[lines.len().saturating_sub(LINES_MAX)..].iter().map(|line| clean(line));
    (!lines.is_empty()).then(|| Excerpt {
        title: clean(title),
        lines: last.collect(),
        kind: ExcerptKind::Tail,
    })
}

fn clean(line: &str) -> String {
    shorten(&plain(line.as_bytes()), LINE_CHARS_MAX)
}
