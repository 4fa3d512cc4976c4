//! What a sweep must have checked: `cargo sim sweep --floors`.
//!
//! A check that has lost its cases makes no run fail, so only a floor notices it.

use starling_harness::sweep::Checks;

/// The three invariants with which the page of a sweep begins, each with the check that counts.
pub(crate) const HEADLINES: [(&str, &str); 3] = [
    ("eventual consistency", "convergence"),
    ("hinted handoff", "hinted-handoff/hint-arrives"),
    ("gossip detection", "failure-detection"),
];

/// The share of the runs that must check each of them, in percent.
const RUNS_PERCENT: u64 = 95;

/// The share of its cases that the main check of an invariant must check, in percent.
const CASES_PERCENT: f64 = 80.0;

/// The checks that 200 seeds need not come to. Each other one must check a case.
const RARE: [&str; 12] = [
    "claimed-loss",
    "future-timestamp",
    "image-recognized",
    "may-stop",
    "may-stop-backlog",
    "may-stop-full-disk",
    "may-stop-majority",
    "older-directory",
    "policy-kept",
    "status-backlog",
    "sync-before-hand-off-ack",
    "watched-expiry",
];

/// The names in the first column of the manual's tables of checks.
fn documented() -> Vec<&'static str> {
    let rows = include_str!("../../../docs/checks.md").lines();
    let cells =
        rows.filter_map(|row| row.split_once("| safety |").or(row.split_once("| liveness |")));
    cells.flat_map(|(names, _)| names.split('`').skip(1).step_by(2)).collect()
}

/// A sentence for each floor that `checks` miss.
pub(crate) fn missed(checks: &Checks) -> Vec<String> {
    let (mut missed, mut unchecked) = (Vec::new(), documented());
    for (label, cases) in &checks.0 {
        let name = label.rsplit('/').next().unwrap_or_default();
        if !unchecked.contains(&name) {
            missed.push(format!("sim/docs/checks.md lacks the check {label}"));
        }
        unchecked.retain(|other| *other != name || cases.checked == 0);
        let percent = cases.percent();
        if let Some((reason, _)) =
            cases.reasons().first().filter(|_| name == label && percent < CASES_PERCENT)
        {
            missed.push(format!(
                "{label} checked only {percent:.1} % of its cases; most others are {reason}"
            ));
        }
    }
    unchecked.retain(|name| !RARE.contains(name));
    missed.extend(
        unchecked
            .iter()
            .map(|name| format!("{name} had no case; floors need a sweep of 200 seeds or more")),
    );
    let runs = checks.0.keys().map(|label| checks.runs_of(label)).max().unwrap_or(0);
    for (title, label) in HEADLINES {
        let checked = checks.runs_of(label);
        if 100 * checked < RUNS_PERCENT * runs {
            missed.push(format!("{title} was checked in only {checked} of {runs} runs"));
        }
    }
    missed
}

#[cfg(test)]
mod tests {
    use starling_harness::report::{Report, Verdict};

    use super::*;

    /// What 100 runs miss that check four cases of each check, after `change` of each run's report.
    fn missed_after(change: impl Fn(u64, &mut Report)) -> String {
        let mut checks = Checks::default();
        for run in 0..100 {
            let mut report = Report::new(Verdict::Ok);
            for name in documented() {
                report.count(if name == "hint-arrives" { HEADLINES[1].1 } else { name }, None, 4);
            }
            change(run, &mut report);
            checks.add(&report);
        }
        missed(&checks).join("\n")
    }

    #[test]
    fn each_floor_has_its_edge() {
        let without = |check: &str, runs| {
            missed_after(|run, report| {
                report.events.retain(|name, _| run >= runs || *name != format!("checked:{check}"))
            })
        };
        assert_eq!(without("failure-detection", 5), "");
        assert_eq!(
            without("failure-detection", 6),
            "gossip detection was checked in only 94 of 100 runs"
        );
        assert_eq!(without("latency", 99) + &without("policy-kept", 100), "");
        assert!(without("latency", 100).starts_with("latency had no case"));
        let exempt =
            |cases| missed_after(|_, report| report.count("stale-read", Some("fallback"), cases));
        assert_eq!(exempt(1), "");
        assert!(exempt(2).starts_with("stale-read checked only 66.6 %"));
        assert!(
            missed_after(|_, report| report.count("new", None, 1)).ends_with("lacks the check new")
        );
    }
}
