//! The versions of the plan format.
//!
//! Version 1 had switches with which a plan kept the rules that it was saved under. Such a plan
//! opens whole, and runs by today's rules.

use serde::Deserialize;

use super::PlanError;

/// The version of the format that this build writes.
pub const VERSION: u32 = 2;

/// Checks that this build reads plans of this `version`.
///
/// # Errors
/// [`PlanError::Version`].
pub fn check_version(version: u32) -> Result<(), PlanError> {
    if !(1..=VERSION).contains(&version) {
        return Err(PlanError::Version(version));
    }
    Ok(())
}

/// The field of a plan file that was a switch in version 1. Its value has no effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "bool")]
pub struct RemovedSwitch;

impl From<bool> for RemovedSwitch {
    fn from(_: bool) -> Self {
        Self
    }
}

/// The fields of a plan file that say which rules it asks for.
#[derive(Deserialize)]
struct Rules {
    version: u32,
    linux_tcp: Option<bool>,
    awaits_ready: Option<bool>,
    wide_last_links: Option<bool>,
    digests_verdict: Option<bool>,
}

/// What a replay says of the plan file `text`, if that may have asked for other rules.
pub(crate) fn notice_of_rules(text: &str) -> Option<&'static str> {
    let rules: Rules = serde_json::from_str(text.trim_start_matches('\u{feff}')).ok()?;
    let switches =
        [rules.linux_tcp, rules.awaits_ready, rules.wide_last_links, rules.digests_verdict];
    if rules.version == VERSION && !switches.contains(&Some(false)) {
        return None;
    }
    Some(
        "an earlier release saved this plan. It runs by today's rules, whatever it says of \
         linux_tcp, awaits_ready, wide_last_links and digests_verdict, so its run may differ",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_that_may_have_had_other_rules_gets_a_notice() {
        assert!(notice_of_rules(r#"{"version": 1}"#).is_some());
        assert!(notice_of_rules(r#"{"version": 2, "linux_tcp": false}"#).is_some());
        assert_eq!(notice_of_rules(r#"{"version": 2, "seed": 7}"#), None);
        assert_eq!([0, 1, 2, 3].map(|one| check_version(one).is_ok()), [false, true, true, false]);
    }
}
