//! The one test of whether two failures are the same.
//!
//! Shrinking, causality, the groups of sweeps and of `explore`, and known failures all use it. A
//! symptom has nothing that changes with timing: no names of machines, ids, counts or times.

use super::{Finding, Location};
use crate::program_output::{Amounts, pattern};

/// The words of a finding's text that stand for its variant.
const FIRST_WORDS: usize = 3;

/// What two findings must have in common to be the same.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Symptom {
    invariant: Option<String>,
    check: Option<String>,
    location: Option<Location>,
    variant: String,
    exit_code: Option<i32>,
    /// The words of the program's own error.
    error: String,
    amounts: Option<Amounts>,
}

impl Symptom {
    /// That of any violation of `invariant`.
    pub(crate) fn of_invariant(invariant: &str) -> Self {
        Self { invariant: Some(invariant.to_owned()), ..Self::default() }
    }

    /// The same for all checks of its invariant. One bug often fails several of them.
    pub(crate) fn of_any_check(self) -> Self {
        Self { check: None, ..self }
    }
}

impl Finding {
    pub(crate) fn symptom(&self) -> Symptom {
        let error = self.error.as_deref().unwrap_or_default();
        // The numbers in the log of a program that crashes are offsets and ids.
        let is_assertion = self.invariant.is_some() || self.location.is_some();
        let amounts = Amounts::of(error).filter(|_| is_assertion);
        if self.location.is_some() {
            // The message of a panic may hold any data.
            return Symptom { location: self.location.clone(), amounts, ..Symptom::default() };
        }
        Symptom {
            invariant: self.invariant.clone(),
            check: self.check.clone(),
            location: None,
            variant: self.variant_or_words(),
            exit_code: self.exit_code,
            error: pattern(error).join(" "),
            amounts,
        }
    }

    pub(crate) fn variant_or_words(&self) -> String {
        if let Some(variant) = &self.variant {
            return variant.clone();
        } else if self.is_after_faults {
            // Which request or script is the first to show it is a matter of chance.
            return "after all faults".to_owned();
        }
        let mut words = pattern(self.text.lines().next().unwrap_or_default());
        words.truncate(FIRST_WORDS);
        words.join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn printing(check: Option<&str>, code: i32, line: &str) -> Symptom {
        let output = [line, "\tat Fatal.run", "bye"].map(str::to_owned).into();
        let finding = Finding::new(format!("db-{code} ends")).with_output(output);
        Finding { invariant: check.map(str::to_owned), exit_code: Some(code), ..finding }.symptom()
    }

    #[test]
    fn crashes_differ_by_their_causes_and_not_by_names_or_times() {
        let crash = |code, error| printing(None, code, error);
        assert_eq!(crash(1, "10:01 ERROR: no log 7"), crash(1, "10:02 ERROR: no log 0"));
        assert_ne!(crash(1, "ERROR: no log 7"), crash(1, "ERROR: no snapshot 7"));
        assert_ne!(crash(1, "ERROR: no log 7"), crash(2, "ERROR: no log 7"));
        let words = |text| Finding::new(text).symptom();
        assert_eq!(words("the set has lost 1 of 2"), words("the set has lost 3"));
        assert_ne!(words("the set has lost 1"), words("7 is duplicated: the set has it twice"));
    }

    #[test]
    fn too_few_is_another_failure_than_too_many() {
        let audit = |error: &str| printing(Some("audit"), 1, &format!("Error: {error}"));
        for [lost, also_lost, doubled] in [
            ["expected 3 mails, got 2", "expected 9 mails, got 5", "expected 3 mails, got 4"],
            ["0 mails", "0 mails", "2 mails"],
            ["order 17 has 0 mails", "order 9 has 0 mails", "order 17 has 2 mails"],
            ["assert [1] == [1, 2]", "assert [7, 8] == [7, 8, 9]", "assert [1, 2, 2] == [1, 2]"],
            ["sent=3 received=2", "sent=5 received=1", "sent=3 received=4"],
        ] {
            assert_eq!(audit(lost), audit(also_lost), "{lost}");
            assert_ne!(audit(lost), audit(doubled), "{lost}");
        }
        assert_eq!(
            audit("order 17 is stuck in /tmp/tmpab"),
            audit("order 3 is stuck in /tmp/tmpc")
        );
    }

    #[test]
    fn panics_differ_by_their_places() {
        let panic = |at: &str, message| Finding::panic(at.parse().ok(), message).symptom();
        assert_eq!(panic("a.rs:3:1", "no row of ann"), panic("a.rs:3:1", "no row of bob"));
        assert_eq!(panic("a.rs:3:1", "from 3 to 5"), panic("a.rs:3:1", "from 5 to 0"));
        assert_eq!(
            panic("a.rs:3:1", "no Read { key: 0 }"),
            panic("a.rs:3:1", "no Add { it: [7] }")
        );
        assert_ne!(panic("a.rs:3:1", "no row"), panic("a.rs:4:1", "no row"));
        assert_ne!(
            panic("a.rs:3:1", "left: 1\n right: 2"),
            panic("a.rs:3:1", "left: 3\n right: 2")
        );
    }
}
