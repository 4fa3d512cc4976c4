//! The least share of its cases that each check must check: `cargo sim sweep --floors`.
//!
//! A wider exemption makes no run fail, so only a floor notices it.

use super::checks::Checks;

/// The floors, in percent. Each is a little below what sweeps of 200 seeds reach. A check with the
/// floor 0 has too few cases in such a sweep.
const FLOORS: &[(&str, u8)] = &[("availability", 60)];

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
    use crate::sweep::checks::tests::availability;

    #[test]
    fn a_floor_is_missed_by_a_low_share_a_blind_run_or_no_case() {
        let missed = |runs| missed_of(&[("availability", 60)], &availability(runs)).join("\n");
        assert_eq!(missed(&[(600, 400)]), "");
        assert!(missed(&[(599, 401)]).contains("59.9 % of its cases, below its floor of 60 %"));
        assert!(missed(&[(900, 0), (0, 1)]).contains("nothing in 1 of the runs"));
        assert!(missed(&[]).contains("had no case"));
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
