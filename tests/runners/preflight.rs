//! What this machine lacks for the chosen steps. It is known before anything is built.

use std::collections::{BTreeMap, BTreeSet};

use starling_runners::needs::{self, Need};

use crate::steps::Step;

/// What a run cannot use.
pub(crate) struct Preflight {
    missing: Vec<Need>,
    has_guests: bool,
}

impl Preflight {
    /// Searches for the programs of `steps`. Those of guests count only where guests run.
    pub(crate) fn of(steps: &[Step], has_guests: bool, is_there: impl Fn(&Need) -> bool) -> Self {
        let runs = |step: &&Step| has_guests || !step.is_of_guests;
        let all = steps.iter().filter(runs).flat_map(|step| step.requires.iter().chain(&step.uses));
        let mut seen = BTreeSet::new();
        let missing = all
            .filter(|need| has_guests || !is_among(need, needs::OF_GUESTS))
            .filter(|need| seen.insert(need.name) && !is_there(need));
        Self { missing: missing.copied().collect(), has_guests }
    }

    /// What `step` lacks, if it cannot run at all.
    pub(crate) fn obstacle(&self, step: &Step) -> Option<String> {
        if step.is_of_guests && !self.has_guests {
            return Some(needs::GUEST_PLATFORM.to_owned());
        }
        let missing = step.requires.iter().filter(|need| is_among(need, &self.missing));
        let names = Vec::from_iter(missing.map(|need| need.name));
        (!names.is_empty()).then(|| names.join(" and "))
    }

    /// The missing programs, their tests, and the commands that install them. `None`: all is there.
    pub(crate) fn advice(&self) -> Option<String> {
        let width = self.missing.iter().map(|need| need.name.len()).max()?.max("missing".len());
        let mut text = format!("{:width$}  so these are not tested\n", "missing");
        let mut commands = BTreeMap::<&str, BTreeSet<&str>>::new();
        for need in &self.missing {
            text += &format!("{:width$}  {}\n", need.name, need.tests);
            let is_rust = is_among(need, needs::OF_RUSTUP);
            let command = if is_rust { "rustup component add" } else { "sudo apt-get install" };
            commands.entry(command).or_default().insert(need.package);
        }
        text += "\nTo install them, on Debian 13:\n";
        for (command, packages) in commands {
            text += &format!("    {command} {}\n", Vec::from_iter(packages).join(" "));
        }
        if is_among(&needs::NODE, &self.missing) {
            text += "Debian's Node.js is too old: take it from https://nodejs.org/en/download\n";
        }
        Some(text)
    }
}

fn is_among(need: &Need, list: &[Need]) -> bool {
    list.iter().any(|other| other.name == need.name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::steps;

    /// The advice, and the steps that cannot run, on a machine without these packages.
    fn without(packages: &[&str], has_guests: bool) -> (Option<String>, Vec<&'static str>) {
        let steps = steps();
        let found = Preflight::of(&steps, has_guests, |need| !packages.contains(&need.package));
        let skipped = steps.iter().filter(|step| found.obstacle(step).is_some());
        (found.advice(), skipped.map(|step| step.name).collect())
    }

    #[test]
    fn missing_programs_are_named_once_with_their_commands() {
        assert_eq!(without(&[], true), (None, vec![]));
        let (advice, skipped) = without(&["curl", "nodejs", "clippy"], true);
        let advice = advice.unwrap();
        assert_eq!(advice.matches("Node.js 26  the TypeScript client").count(), 1, "{advice}");
        let commands = "    rustup component add clippy\n    sudo apt-get install curl nodejs\n";
        assert!(advice.contains(commands), "{advice}");
        assert!(advice.ends_with("https://nodejs.org/en/download\n"), "{advice}");
        assert_eq!(skipped, ["lint", "lint-sim", "shipped", "detectors"]);
    }

    #[test]
    fn other_platforms_skip_guests_and_need_none_of_their_programs() {
        assert!(without(&["golang-go"], true).0.is_some());
        assert_eq!(without(&["golang-go"], false), (None, vec!["shipped", "guests"]));
    }

    #[test]
    fn ci_installs_each_program() {
        let script = include_str!("../../.ci/run");
        let words = Vec::from_iter(script.split([' ', ':', ';', '(', ')', '\n']));
        for need in [needs::OF_REAL_WORLD, needs::OF_GUESTS, needs::OF_SHIPPED].concat() {
            assert!(words.contains(&need.package), "add {} to .ci/run", need.package);
        }
    }
}
