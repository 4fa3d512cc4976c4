//! Mutants: bugs that are planted in the node, to measure which of them simulated runs find.
//!
//! Each is a line of the node with `mutant("name")` in it. That is false unless the run's plan
//! names the mutant, and always false outside of the simulator. So one build has all of them.
//! `cargo sim mutants` runs seeds with each until one fails.
//!
//! To plant another bug, write such a line and add its name to `list.rs`.

mod list;

use std::num::NonZeroUsize;

use starling_harness::mutants::Mutant;
use starling_harness::plan::{Plan, PlanError};

/// So many may share a run. Most runs pass, which makes the table several times cheaper.
pub(crate) const PER_RUN: NonZeroUsize = NonZeroUsize::new(25).unwrap();

/// All mutants, in the order of the table.
pub fn all() -> impl Iterator<Item = Mutant> {
    let classes = list::CLASSES.iter();
    classes.flat_map(|(class, bugs)| bugs.iter().map(|(name, about)| Mutant { name, class, about }))
}

/// One mutant of each class that is easy to find: a quick check that runs find mutants at all.
pub fn easy() -> impl Iterator<Item = Mutant> {
    all().filter(|mutant| list::EASY.contains(&mutant.name))
}

/// True if only runs under steady load can find the mutant called `name`.
#[cfg(madsim)]
pub(crate) fn needs_load(name: &str) -> bool {
    list::LOAD.iter().any(|(own, _)| *own == name)
}

/// Refuses a plan that switches on or guards a mutant that the node does not have.
pub(crate) fn check(plan: &impl Plan) -> Result<(), PlanError> {
    let header = plan.header();
    let lists = header.mutant.iter().chain(&header.guards.mutant);
    for name in lists.flat_map(|names| names.split(',')) {
        if all().all(|mutant| mutant.name != name) {
            let why =
                format!("there is no mutant \"{name}\": `cargo sim mutants --list` shows all");
            return Err(PlanError::Contradiction(why));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::{all, check, easy};
    use crate::plan::ClusterPlan;

    /// The folders whose code has mutants, from this crate's folder.
    const NODE_SOURCES: [&str; 4] =
        ["../../node/domain/src", "../../node/rpc/src", "../../node/storage/src", "../../node/src"];

    #[test]
    fn a_plan_may_name_only_mutants_that_exist() {
        let mut plan = ClusterPlan::draw(1);
        plan.mutant = Some("merge-compares-only-actors,write-answers-one-ack-early".to_owned());
        assert!(check(&plan).is_ok());
        plan.guards.mutant = Some("typo".to_owned());
        assert_eq!(
            check(&plan).unwrap_err().to_string(),
            "plan cannot run: there is no mutant \"typo\": `cargo sim mutants --list` shows all"
        );
    }

    #[test]
    fn every_mutant_of_the_node_is_listed() {
        let mut planted = BTreeSet::new();
        for source in NODE_SOURCES {
            collect(&Path::new(env!("CARGO_MANIFEST_DIR")).join(source), &mut planted);
        }
        let listed: BTreeSet<String> = all().map(|mutant| mutant.name.to_owned()).collect();
        assert_eq!(planted, listed, "left: in the node; right: in sim/store/src/mutants/list.rs");
        assert_eq!(listed.len(), all().count(), "a name is listed twice");
    }

    #[test]
    fn one_mutant_of_each_class_is_easy_to_find() {
        let easy: Vec<&str> = easy().map(|mutant| mutant.class).collect();
        let mut classes: Vec<&str> = all().map(|mutant| mutant.class).collect();
        classes.dedup();
        assert_eq!(easy, classes);
    }

    fn collect(folder: &Path, planted: &mut BTreeSet<String>) {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                collect(&path, planted);
                continue;
            }
            let text = std::fs::read_to_string(&path).unwrap();
            for call in text.split("mutant(\"").skip(1) {
                // The docs have one with three dots in place of a name.
                let name = call.split('"').next().unwrap_or_default();
                planted.extend((name != "…").then(|| name.to_owned()));
            }
        }
    }
}
