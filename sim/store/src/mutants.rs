//! Mutants: bugs that are planted in the node, to measure which of them simulated runs find.
//!
//! Each is a line of the node with `mutant("name")` in it. That is false unless the run's plan
//! names the mutant, and always false outside of the simulator. So one build has all of them.
//! `cargo sim mutants` runs seeds with each until one fails.
//!
//! To plant another bug, write such a line and add its name to `list.rs`.

mod list;

use starling_harness::mutants::Mutant;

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

/// The mutant called `name`.
///
/// # Errors
/// A sentence that says how to find the right name.
pub fn find(name: &str) -> Result<Mutant, String> {
    let found = all().find(|mutant| mutant.name == name);
    found.ok_or_else(|| {
        format!("there is no mutant \"{name}\": `cargo sim mutants --list` shows all")
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use super::{all, easy};

    #[test]
    fn every_mutant_of_the_node_is_listed() {
        let mut planted = BTreeSet::new();
        for source in crate::events::NODE_SOURCES {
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
