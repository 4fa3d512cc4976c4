//! The least share of its cases that each check must check: `cargo sim sweep --floors`.
//!
//! A wider exemption makes no run fail, so only a floor notices it.

use starling_harness::sweep::Checks;

/// The floors, in percent. Each is a little below what the mild plans of 200 seeds reach. A check
/// with the floor 0 has too few cases in such a sweep.
const FLOORS: &[(&str, u8)] = &[
    ("access-control", 95),
    ("agreement", 100),
    ("agreement/claimed-loss", 0),
    ("agreement/copy-before-hand-over", 100),
    ("agreement/hand-over-before-delete", 51),
    ("agreement/majority-decides", 97),
    ("agreement/one-holder", 87),
    ("agreement/one-policy", 75),
    ("agreement/one-ring-per-number", 100),
    ("agreement/only-holders-respond", 100),
    ("agreement/policy-settled", 100),
    ("agreement/ring-change", 100),
    ("agreement/sync-before-hand-over", 100),
    ("agreement/sync-before-vote", 100),
    ("availability", 58),
    ("availability/copy-or-hint", 44),
    ("availability/core-serves", 85),
    ("availability/crowd", 100),
    ("availability/holder-found", 6),
    ("availability/latency", 70),
    ("availability/may-stop", 0),
    ("availability/may-stop-full-disk", 0),
    ("availability/may-stop-majority", 0),
    ("availability/may-stop-refusal", 0),
    ("availability/patch-refusal", 93),
    ("availability/refusal-status", 100),
    ("availability/register-failover", 0),
    ("availability/register-healed", 100),
    ("availability/register-progress", 15),
    ("availability/valid-request", 100),
    ("availability/waiting-read", 11),
    ("bounds", 100),
    ("bounds/invalid-request", 100),
    ("bounds/sibling-limit", 73),
    ("causality", 98),
    ("causality/sibling-count", 85),
    ("convergence", 93),
    ("convergence/distinct-digests", 100),
    ("convergence/hash-trees", 83),
    ("convergence/healed-in-time", 84),
    ("convergence/read-repair", 40),
    ("convergence/registers-collected", 100),
    ("convergence/repair-time", 75),
    ("convergence/tombstones-collected", 40),
    ("durability", 98),
    ("durability/durable-before-trusted", 100),
    ("durability/sync-before-ack", 99),
    ("durability/sync-interval", 99),
    ("durability/sync-new-segment", 100),
    ("failure-detection", 31),
    ("failure-detection/core-up", 93),
    ("failure-detection/false-positive", 59),
    ("failure-detection/goodbye-heard", 31),
    ("failure-detection/indirect-ping", 100),
    ("failure-detection/own-pause-noticed", 24),
    ("failure-detection/silent-before-down", 100),
    ("failure-detection/split-ends", 95),
    ("failure-detection/up-after-healing", 95),
    ("hinted-handoff", 92),
    ("hinted-handoff/deliver-before-drop", 100),
    ("hinted-handoff/hint-age", 98),
    ("hinted-handoff/hint-in-log", 100),
    ("hinted-handoff/hint-kept", 94),
    ("hinted-handoff/hint-time", 83),
    ("hinted-handoff/hints-drained", 100),
    ("linearizability", 92),
    ("linearizability/enough-helpers", 100),
    ("linearizability/etag-floor", 50),
    ("linearizability/help-ends-rounds", 100),
    ("linearizability/majority-holds", 100),
    ("linearizability/only-votes-are-read", 100),
    ("linearizability/policy-kept", 0),
    ("linearizability/policy-race", 50),
    ("linearizability/recover-before-vote", 100),
    ("linearizability/register-expiry", 80),
    ("linearizability/register-majorities", 100),
    ("linearizability/sync-before-register-vote", 100),
    ("lost-write", 94),
    ("lost-write/engine-model", 98),
    ("lost-write/fallback-actor", 100),
    ("lost-write/future-timestamp", 0),
    ("lost-write/hand-off-before-delete", 100),
    ("lost-write/live-value-collected", 100),
    ("lost-write/new-actor-after-loss", 100),
    ("lost-write/new-write-wins", 100),
    ("lost-write/renewal", 64),
    ("lost-write/timestamp", 100),
    ("lost-write/unique-dot", 100),
    ("lost-write/sync-before-hand-off-ack", 100),
    ("lost-write/writes-since-damage", 98),
    ("phantom-value", 100),
    ("resurrection", 92),
    ("resurrection/confirm-before-collect", 93),
    ("resurrection/expiry", 95),
    ("resurrection/hint-stays-dropped", 67),
    ("resurrection/hints-block-collection", 100),
    ("resurrection/no-overdue-repair", 100),
    ("resurrection/one-write-per-request", 100),
    ("resurrection/renewed-expiry", 74),
    ("resurrection/unverified-value-sent", 100),
    ("resurrection/watched-expiry", 80),
    ("stale-read", 94),
    ("stale-read/ack-counts", 100),
    ("stale-read/acks-are-stored", 100),
    ("stale-read/bucket-count", 90),
    ("stale-read/compare-before-verify", 98),
    ("stale-read/not-found", 100),
    ("stale-read/older-directory", 100),
    ("stale-read/read-after", 96),
    ("stale-read/unverified-copy-read", 100),
];

/// The check that must check some case in every run.
const IN_EVERY_RUN: &str = "availability";

/// A sentence for each floor that `checks` miss.
pub(crate) fn missed(checks: &Checks) -> Vec<String> {
    missed_of(FLOORS, checks)
}

fn missed_of(floors: &[(&str, u8)], checks: &Checks) -> Vec<String> {
    let mut missed = Vec::new();
    for (label, floor) in floors {
        let cases = checks.0.get(*label).cloned().unwrap_or_default();
        let percent = cases.percent();
        if percent < f64::from(*floor) {
            missed.push(match cases.reasons().first() {
                Some((reason, _)) => format!(
                    "{label} checked {percent:.1} % of its cases, below its floor of {floor} %; \
                     the most frequent exemption is {reason}"
                ),
                None => format!("{label} had no case; floors need a sweep of 200 seeds or more"),
            });
        }
        if *label == IN_EVERY_RUN && cases.blind_runs > 0 {
            missed.push(format!("{label} checked nothing in {} of the runs", cases.blind_runs));
        }
    }
    let unlisted = checks.0.keys().filter(|label| floors.iter().all(|(known, _)| known != label));
    missed.extend(unlisted.map(|label| format!("{label} has no floor in sim/src/sweep/floors.rs")));
    missed
}

#[cfg(test)]
mod tests {
    use super::*;
    use starling_harness::report::{Report, Verdict};

    /// The counts of runs with so many checked and exempt requests.
    fn availability(runs: &[(u64, u64)]) -> Checks {
        let mut checks = Checks::default();
        for (checked, exempt) in runs {
            let mut report = Report::broken(Verdict::Ok, String::new());
            let cases = [(None, *checked), (Some("node-down"), *exempt)];
            for (exemption, count) in cases.into_iter().filter(|(_, count)| *count > 0) {
                report.count("availability", exemption, count);
            }
            checks.add(&report);
        }
        checks
    }

    #[test]
    fn a_floor_is_missed_by_a_low_share_a_blind_run_or_no_case() {
        let missed = |runs| missed_of(&[("availability", 60)], &availability(runs)).join("\n");
        assert_eq!(missed(&[(600, 400)]), "");
        assert!(missed(&[(599, 401)]).contains("59.9 % of its cases, below its floor of 60 %"));
        assert!(missed(&[(900, 0), (0, 1)]).contains("nothing in 1 of the runs"));
        assert!(missed(&[]).contains("had no case"));
    }

    #[test]
    fn mild_plans_stay_as_hard_as_they_are() {
        let plans: Vec<_> = (1..=200).map(crate::plan::Scenario::draw_mild).collect();
        let faults = || plans.iter().flat_map(|plan| &plan.faults);
        let seconds = faults().map(|fault| fault.for_ms).sum::<u64>() / 1_000;
        let outages: usize = plans.iter().map(|plan| plan.extras.outages.len()).sum();
        assert_eq!(
            (faults().count(), seconds, outages),
            (741, 5_886, 300),
            "a harder feature belongs in the class `Harsh` of sim/src/plan/draw.rs"
        );
    }

    #[test]
    fn a_new_check_needs_a_floor() {
        assert!(missed_of(&[], &availability(&[(1, 0)]))[0].contains("has no floor"));
    }

    #[test]
    fn the_manual_names_each_check() {
        let page = include_str!("../../docs/invariants.md");
        for (label, _) in FLOORS {
            let name = label.rsplit('/').next().unwrap();
            assert!(page.contains(&format!("`{name}`")), "sim/docs/invariants.md lacks {label}");
        }
    }
}
