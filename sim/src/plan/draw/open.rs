//! The combinations that have known failures in `seeds/open/`. Only `sweep --dense` draws them.

use super::fault::REPLACING;
use crate::plan::{Comeback, Directory, FaultKind, Scenario};

/// Each with the beginning of the names of its plan files.
type Combination = (&'static str, fn(&Scenario) -> bool);

const OPEN: &[Combination] = &[
    ("only-copy-", |plan| {
        let mut kinds = plan.faults.iter().map(|fault| fault.what.name());
        let mut copies = plan.changes.iter().filter_map(|change| change.copies);
        copies.any(|copies| copies == 1 || plan.settings.replicas == 1)
            && kinds.any(|kind| kind == "damaged_table" || REPLACING.contains(&kind))
    }),
    ("heir-of-", |plan| {
        let hits_several = plan.faults.iter().any(|fault| fault.what.nodes().len() > 1);
        let mut changes = plan.changes.iter().filter(|_| plan.datacenters() > 1);
        changes.any(|change| !change.lost.is_empty() || !change.remove.is_empty() && hits_several)
    }),
    ("given-up-", |plan| {
        let mut gone = plan.changes.iter().flat_map(|one| one.lost.iter().chain(&one.remove));
        gone.any(|node| !plan.core().contains(node))
    }),
    ("restored-cluster-", |plan| {
        let is_intact =
            |one: &Comeback| one.directory == Directory::Own && plan.owners().contains(&one.node);
        !plan.changes.is_empty()
            && plan.faults.iter().any(|fault| {
                let FaultKind::ClusterRestore { nodes } = &fault.what else { return false };
                !nodes.iter().any(is_intact)
            })
    }),
    ("hot-key-", |plan| {
        plan.extras.crowd.is_some()
            && plan.settings.pruning.is_some()
            && !plan.settings.last_write.is_empty()
    }),
];

pub(super) fn may_fail(plan: &Scenario) -> bool {
    OPEN.iter().any(|(_, has)| has(plan))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_combination_has_a_known_failure_and_dense_plans() {
        let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../seeds/open"));
        let files: Vec<_> = folder.unwrap().map(Result::unwrap).collect();
        for (name, has) in OPEN {
            let own =
                files.iter().filter(|file| file.file_name().to_string_lossy().starts_with(name));
            let mut texts = own.map(|file| std::fs::read_to_string(file.path()).unwrap());
            assert!(texts.any(|text| has(&Scenario::from_json(&text).unwrap())), "remove {name}");
            assert!((0..2_000).any(|seed| has(&Scenario::draw_dense(seed))), "{name}");
        }
    }
}
