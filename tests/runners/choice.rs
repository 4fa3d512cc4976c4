//! The command line of `cargo verify`, and the steps that it chooses.

use crate::steps::{Step, Tier, steps};

pub(crate) const USAGE: &str = "usage: cargo verify [OPTION]... [STEP]...

--quick       only the store's quick tests and short simulations, which need no other programs
--rest        all but those
--all         also the steps that run each night
--skip STEP   leaves this step out
--keep-going  a failing step does not end the run
--list        lists the steps";

/// What the command line asks for.
#[derive(Default)]
pub(crate) struct Choice {
    pub(crate) is_quick: bool,
    is_rest: bool,
    with_extra: bool,
    pub(crate) keep_going: bool,
    pub(crate) lists: bool,
    pub(crate) helps: bool,
    names: Vec<String>,
    skipped: Vec<String>,
}

impl Choice {
    /// Reads the arguments. The error says which one is wrong.
    pub(crate) fn parse(mut words: impl Iterator<Item = String>) -> Result<Self, String> {
        let mut choice = Self::default();
        while let Some(word) = words.next() {
            match word.as_str() {
                "--quick" => choice.is_quick = true,
                "--rest" => choice.is_rest = true,
                "--all" => choice.with_extra = true,
                "--keep-going" => choice.keep_going = true,
                "--list" => choice.lists = true,
                "--help" => choice.helps = true,
                "--skip" => choice.skipped.push(words.next().ok_or("--skip needs a step")?),
                _ if word.starts_with('-') => return Err(format!("there is no option {word}")),
                _ => choice.names.push(word),
            }
        }
        let steps = steps();
        for name in choice.names.iter().chain(&choice.skipped) {
            if steps.iter().all(|step| step.name != name) {
                return Err(format!("there is no step {name}"));
            }
        }
        if choice.is_quick && (choice.is_rest || choice.with_extra || !choice.names.is_empty()) {
            return Err("--quick goes neither with --rest or --all, nor with steps".to_owned());
        }
        if !steps.iter().any(|step| choice.has(step)) {
            return Err("no step is left to run".to_owned());
        }
        Ok(choice)
    }

    /// True if `step` is to run.
    pub(crate) fn has(&self, step: &Step) -> bool {
        let is_named = |name: &String| name == step.name || Some(name.as_str()) == step.part_of;
        if self.skipped.iter().any(is_named) || self.is_rest && step.tier == Tier::Quick {
            return false;
        }
        if !self.names.is_empty() {
            return self.names.iter().any(is_named);
        }
        match step.tier {
            Tier::Quick => true,
            Tier::Usual => !self.is_quick,
            Tier::Extra => self.with_extra,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(line: &str) -> Result<Vec<&'static str>, String> {
        let choice = Choice::parse(line.split_whitespace().map(str::to_owned))?;
        Ok(steps().iter().filter(|step| choice.has(step)).map(|step| step.name).collect())
    }

    #[test]
    fn quick_and_rest_together_run_each_step_once() {
        for more in ["", "--all"] {
            let mut parts = chosen("--quick").unwrap();
            parts.extend(chosen(&format!("--rest {more}")).unwrap());
            let mut whole = chosen(more).unwrap();
            parts.sort_unstable();
            whole.sort_unstable();
            assert_eq!(parts, whole);
        }
    }

    #[test]
    fn a_name_brings_its_parts() {
        assert_eq!(chosen("test").unwrap(), ["store", "clusters", "slow", "test", "doctests"]);
        assert_eq!(chosen("sweep format --skip seeds").unwrap(), ["format", "sweep"]);
    }

    #[test]
    fn a_wrong_line_is_refused_with_its_cause() {
        for (line, cause) in [
            ("--quik", "no option --quik"),
            ("--skip tset", "no step tset"),
            ("--skip", "needs a step"),
            ("--quick --all", "--quick goes neither"),
            ("--rest corpus", "no step is left"),
        ] {
            assert!(chosen(line).unwrap_err().contains(cause), "{line}");
        }
    }
}
