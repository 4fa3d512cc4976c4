//! Compares the list of a release with a source tree.

use std::collections::BTreeSet;
use std::path::Path;
use std::{fs, io};

use super::index::Index;

/// The list of a source tree: on each line a public path and its shape.
fn list(index: &Index) -> String {
    index.list().iter().map(|(path, shape)| format!("{path} {shape}\n")).collect()
}

/// The lines of the file `name` of all releases in the source tree at `root`.
pub(crate) fn of_releases(root: &Path, name: &str) -> io::Result<String> {
    let releases = root.join("tests/releases");
    let mut all = String::new();
    for release in fs::read_to_string(releases.join("list"))?.lines() {
        let file = releases.join(release).join(name);
        if file.exists() {
            all += &fs::read_to_string(file)?;
        }
    }
    Ok(all)
}

/// The lines of the list of `index` that `released` lacks.
pub(crate) fn additions(released: &str, index: &Index) -> Vec<String> {
    let released: BTreeSet<&str> = released.lines().collect();
    list(index).lines().filter(|line| !released.contains(line)).map(str::to_owned).collect()
}

/// What `index` breaks of the list `released`: lines `PATH is gone` and `PATH was … is …`.
pub(crate) fn breaks(released: &str, index: &Index) -> Vec<String> {
    let released: Vec<_> = released.lines().filter_map(|line| line.split_once(' ')).collect();
    // A type may be renamed if its old name stays as an alias.
    let renamed = index.declared_names(released.iter().map(|(path, _)| *path));
    let is_same = |(old, new): (&str, &str)| {
        old == new || renamed.get(old).is_some_and(|names| names.contains(new))
    };
    let keeps = |old: &str, new: &str| {
        let is_open = matches!(old, "struct" | "enum") && new.starts_with(old);
        let is_constant = (old, new) == ("variant {}", "const Self");
        let (old, new) = (words(old), words(new));
        is_open || is_constant || (old.len() == new.len() && old.into_iter().zip(new).all(is_same))
    };
    let mut gone = BTreeSet::new();
    let mut breaks = Vec::new();
    for &(path, old) in &released {
        let (owner, name) = path.rsplit_once("::").unwrap_or(("", path));
        let today = index.shapes(path);
        if gone.contains(owner) {
            gone.insert(path);
        } else if today.iter().any(|new| keeps(old, new)) {
            continue;
        } else if name == "impl" {
            breaks.push(format!("{owner} does not implement {old}"));
        } else if let Some(new) = today.last() {
            breaks.push(format!("{path} was `{old}`, is `{new}`"));
        } else if gone.insert(path) {
            breaks.push(format!("{path} is gone"));
        }
    }
    breaks
}

/// Splits a shape into names and the signs between them.
fn words(shape: &str) -> Vec<&str> {
    let is_sign = |letter: char| !letter.is_alphanumeric() && letter != '_';
    shape.split(is_sign).chain(shape.matches(is_sign)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn public_paths_of_each_release_keep_their_shapes() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let released = of_releases(&root, "rust-api.txt").unwrap();
        assert!(released.contains("starling::node::Node::start "), "there is no list");
        let known = of_releases(&root, "rust-breaks.txt").unwrap();
        let known: BTreeSet<&str> = known.lines().map(without_todays_shape).collect();
        let mut problems = breaks(&released, &Index::read(&root));
        // A later release may rely on an item that is back, and does not list it again.
        let found: BTreeSet<&str> = problems.iter().map(|one| without_todays_shape(one)).collect();
        assert_eq!(&known - &found, BTreeSet::new(), "remove these from rust-breaks.txt");
        problems.retain(|broken| !known.contains(without_todays_shape(broken)));
        assert!(problems.is_empty(), "see tests/releases/README.md:\n{}", problems.join("\n"));
    }

    #[test]
    fn each_release_lists_only_what_it_has_added() {
        let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("releases");
        let mut earlier = BTreeSet::new();
        for release in include_str!("../list").lines() {
            let added = fs::read_to_string(releases.join(release).join("rust-api.txt")).unwrap();
            for line in added.lines() {
                assert!(earlier.insert(line.to_owned()), "{release} repeats {line}");
            }
        }
    }

    /// Today's shape of a known break is guarded by the list of a later release.
    fn without_todays_shape(line: &str) -> &str {
        line.split(", is `").next().unwrap()
    }

    const RELEASED: &str = "
        pub struct Key { pub name: String }
        impl Key { pub fn new(name: &str) -> Self {} }
        #[derive(Clone)] pub enum Level { One }
        pub trait System { fn serve(&self); }
        pub mod ring { pub fn home(key: &super::Key) {} fn private() {} }";

    fn breaks_of(source: &str) -> Vec<String> {
        let index = |source: &str| {
            let root = tempfile::tempdir().unwrap();
            fs::create_dir_all(root.path().join("node/src")).unwrap();
            fs::write(root.path().join("node/src/lib.rs"), source).unwrap();
            Index::read(root.path())
        };
        breaks(&list(&index(RELEASED)), &index(source))
    }

    #[test]
    fn additions_moves_and_renames_with_an_alias_break_nothing() {
        let today = "
            mod name { pub struct Name { pub name: String } }
            pub type Key = name::Name;
            impl crate::name::Name { pub fn new(text: &str) -> Name {} pub fn more() {} }
            #[derive(Clone, Copy)] pub enum Level { One }
            pub trait System { fn serve(&self); fn provided(&self) {} }
            pub mod placement { pub fn home(key: &Name) {} }
            mod deprecated { pub use super::placement as ring; }
            pub use deprecated::*;";
        assert_eq!(breaks_of(today), [""; 0]);
    }

    #[test]
    fn each_kind_of_break_is_named() {
        for (from, to, expected) in [
            ("pub mod", "mod", "ring is gone"),
            ("pub fn new", "pub(crate) fn new", "Key::new is gone"),
            ("pub fn home", "#[cfg(test)] pub fn home", "ring::home is gone"),
            ("&str", "&str, n: u8", "Key::new was `fn(&str)->Key`, is `fn(&str,u8)->Key`"),
            ("String", "String, pub n: u8", "Key was `struct {name}`, is `struct {n,name}`"),
            ("String", "u8", "Key::name was `field String`, is `field u8`"),
            ("One", "One, All", "Level was `enum {One}`, is `enum {All,One}`"),
            ("Clone", "Debug", "Level does not implement Clone"),
            ("self);", "self); fn x();", "System was `trait {serve}`, is `trait {serve,x}`"),
        ] {
            assert_eq!(breaks_of(&RELEASED.replace(from, to)), [format!("starling::{expected}")]);
        }
    }
}
