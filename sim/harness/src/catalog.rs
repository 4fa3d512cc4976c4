//! The names that a system under test knows: its invariants, faults, events and mutants.

/// The names that a system knows.
#[derive(Clone, Debug, Default)]
pub struct Catalog {
    /// The invariants. The first has the number 1.
    pub invariants: Vec<String>,
    /// The kinds of fault that a long sweep should meet.
    pub faults: Vec<&'static str>,
    /// The events that a long sweep should meet.
    pub events: Vec<String>,
    /// The events without which a sweep of seeds fails.
    pub required: Vec<String>,
    /// The lists of a plan file whose elements can go one by one, beside `faults` and `operations`.
    pub lists: Vec<&'static str>,
    /// The planted bugs.
    pub mutants: Vec<Mutant>,
    /// The names of those that few seeds find. `mutants --quick` tries them.
    pub easy: Vec<&'static str>,
    /// The name of the one that `demo` plants by default; `None`: the first.
    pub demo: Option<&'static str>,
    /// The Markdown file to which `mutants --write` writes its table.
    pub table: Option<&'static str>,
}

/// One planted bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// The name in the code.
    pub name: &'static str,
    /// The part of the system that is wrong.
    pub class: &'static str,
    /// What is wrong, in plain words.
    pub about: &'static str,
}
