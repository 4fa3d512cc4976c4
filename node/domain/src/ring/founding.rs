//! Which node builds the first ring, and when.
//!
//! The first founder by name builds it, once each other founder has told that it has no ring. So
//! there is one first ring, and a founder on an empty disk does not take its cluster for new while
//! any other founder remembers it. The ring names the directories of the founders, which
//! [admits](super::admission) them.

use starling_runtime::mutant;

/// True if the node called `own` builds the first ring now. `founders` are sorted.
pub fn builds_first_ring(
    own: &str,
    founders: &[String],
    has_no_ring: impl Fn(&str) -> bool,
) -> bool {
    let Some((first, others)) = founders.split_first() else { return false };
    if first != own {
        return false;
    }
    if mutant("first-response-decides-the-ring") {
        return others.iter().any(|name| has_no_ring(name)) || others.is_empty();
    }
    others.iter().all(|name| has_no_ring(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_founder_builds_and_only_if_no_other_has_a_ring() {
        let founders = ["a", "b", "c"].map(str::to_owned);
        assert!(builds_first_ring("a", &founders, |_| true));
        assert!(!builds_first_ring("b", &founders, |_| true));
        assert!(!builds_first_ring("a", &founders, |name| name == "b"));
        assert!(builds_first_ring("a", &founders[..1], |_| false));
        assert!(!builds_first_ring("a", &[], |_| true));
    }
}
