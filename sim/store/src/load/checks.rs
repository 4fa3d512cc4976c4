//! The checks of runs under load. They have no exemptions.

use starling_harness::report::{Report, Verdict};

use super::course::Measurements;
use super::nodes::{BUFFER_BYTES, Backlogs};
use crate::oracle::{Check, Invariant};

/// Under steady load, dead keys, hints, disk space and memory stop growing.
const LEVELS_OFF: Check = Check::liveness(Invariant::Bounds, "backlogs-level-off");

/// The cluster accepts the load. Without this, one that refuses all requests would pass.
const LOAD_ACCEPTED: Check = Check::liveness(Invariant::Availability, "load-accepted");

/// Beside a sick node, the clients of each other node keep half of the successful requests that
/// they have if it is dead.
const NO_WORSE_THAN_DEAD: Check =
    Check::liveness(Invariant::Availability, "sick-no-worse-than-dead");

/// A node whose logs are lost takes no more writes, since a restart would not find them.
const NO_WRITE_TO_LOST_LOG: Check = Check::safety(Invariant::Durability, "no-write-to-lost-log");

/// How far the mean of the third minute may be above that of the second. A backlog that has grown
/// evenly since the start is 67 % above it.
const GROWTH_PERCENT_MAX: u64 = 30;

/// One of the [`Backlogs`].
struct Gauge {
    name: &'static str,
    read: fn(&Backlogs) -> u64,
    /// Growth up to this is noise.
    noise: u64,
}

const GAUGES: [Gauge; 4] = [
    Gauge { name: "dead keys", read: |all| all.dead_keys, noise: 20 },
    Gauge { name: "hints", read: |all| all.hints, noise: 20 },
    Gauge { name: "bytes on disk", read: |all| all.disk_bytes, noise: BUFFER_BYTES },
    Gauge { name: "bytes in memory", read: |all| all.memory_bytes, noise: BUFFER_BYTES },
];

pub(super) fn check_backlogs(measured: &Measurements, report: &mut Report) {
    check_accepted("in the last minute", measured, report);
    for (node, samples) in &measured.backlogs {
        let (earlier, later) = samples.split_at(samples.len() / 2);
        for Gauge { name, read, noise } in GAUGES {
            let mean = |part: &[Backlogs]| part.iter().map(read).sum::<u64>() / part.len() as u64;
            let (before, after) = (mean(earlier), mean(later));
            let is_level = after <= before + before * GROWTH_PERCENT_MAX / 100 + noise;
            let why = format!(
                "the {name} of {node} keep growing: it has {before} in the second minute, and \
                 {after} in the third"
            );
            record(report, LEVELS_OFF, is_level, &why);
        }
    }
}

/// `what` names the sick node and its sickness.
pub(super) fn check_sickness(
    what: &str,
    dead: &Measurements,
    sick: &Measurements,
    report: &mut Report,
) {
    check_accepted("while one node is dead", dead, report);
    for (node, tally) in &dead.requests {
        let kept = sick.requests.get(node).map_or(0, |tally| tally.succeeded);
        let why = format!(
            "while {what}, {kept} requests at {node} succeed. With that node dead, {} do",
            tally.succeeded
        );
        record(report, NO_WORSE_THAN_DEAD, 2 * kept >= tally.succeeded, &why);
    }
}

/// `what` names the sick node and how it lost its logs.
pub(super) fn check_lost_logs(what: &str, sick: &Measurements, report: &mut Report) {
    let why = format!("{what}, but takes {} writes after it must have noticed", sick.late_records);
    record(report, NO_WRITE_TO_LOST_LOG, sick.late_records == 0, &why);
}

fn check_accepted(when: &str, measured: &Measurements, report: &mut Report) {
    for (node, tally) in &measured.requests {
        let all = tally.succeeded + tally.failed;
        let why = format!("{when}, {} of {all} requests at {node} fail", tally.failed);
        record(report, LOAD_ACCEPTED, tally.failed == 0, &why);
    }
}

/// Counts a case of `check`. Unless it `holds`, the run fails and says `why`.
fn record(report: &mut Report, check: Check, holds: bool, why: &str) {
    report.count(&check.label(), None, 1);
    if holds {
        return;
    }
    report.verdict = if check.is_liveness { Verdict::Liveness } else { Verdict::Safety };
    report.violated.insert(check.invariant.number(), check.invariant.name().to_owned());
    report.set_findings([report.findings(), &[check.finding(format!("{why}."))]].concat());
}
