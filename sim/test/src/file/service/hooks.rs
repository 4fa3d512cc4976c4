//! The commands that run before, beside or after the program of a service.

use starling_guest::Program;

use crate::file::Read;
use crate::file::node::Node;
use crate::file::program::Surroundings;

#[derive(Debug)]
pub(crate) struct Hook {
    /// Its line in the file.
    pub(crate) line: usize,
    pub(crate) program: Program,
}

/// Where a hook runs, unless its `per_replica` says otherwise.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    FirstReplica,
    EachReplica,
}

/// Where a `pre_start` runs. In a Compose file that is once, and all replicas wait for it.
pub(super) fn scope_of_pre_start(service: &Node) -> Scope {
    match service.get("pre_start").is_some_and(Node::is_for_compose) {
        true => Scope::FirstReplica,
        false => Scope::EachReplica,
    }
}

/// The `items` that run on the replica at `index`.
pub(super) fn read(
    around: &mut Surroundings<'_>,
    items: &[Node],
    index: u16,
    scope: Scope,
) -> Read<Vec<Hook>> {
    let mut found = Vec::new();
    for item in items {
        if item.text().starts_with('-') {
            return item.refuse("this is a list of commands: write each as `- command: [a, -b]`");
        }
        let is_for_each =
            item.optional("per_replica", Node::flag)?.unwrap_or(scope == Scope::EachReplica);
        if is_for_each || index == 0 {
            found.push(Hook { line: item.line, program: around.exec(item)? });
            around.is_prepared = true;
        }
    }
    Ok(found)
}
