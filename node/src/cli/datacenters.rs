//! How commands show datacenters. With only one of them, pages say nothing about it.

use std::collections::{BTreeMap, BTreeSet};

/// True if `names` has more than one datacenter. Old nodes do not say theirs: it is empty.
pub(super) fn are_several<'a>(names: impl Iterator<Item = &'a String>) -> bool {
    names.filter(|name| !name.is_empty()).collect::<BTreeSet<_>>().len() > 1
}

/// Formats the copies of each key by datacenter: "3 copies in east, 2 in west".
pub(super) fn copies_in(copies: &BTreeMap<String, u64>) -> String {
    let mut text = String::new();
    for (at, (name, count)) in copies.iter().enumerate() {
        let thing = match (at, count) {
            (0, 1) => " copy",
            (0, _) => " copies",
            _ => "",
        };
        let comma = if at > 0 { ", " } else { "" };
        text += &format!("{comma}{count}{thing} in {name}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_named_once() {
        let shown = |copies: &[(&str, u64)]| {
            copies_in(&copies.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect())
        };
        assert_eq!(shown(&[("east", 3), ("west", 2)]), "3 copies in east, 2 in west");
        assert_eq!(shown(&[("east", 1), ("west", 3)]), "1 copy in east, 3 in west");
    }
}
