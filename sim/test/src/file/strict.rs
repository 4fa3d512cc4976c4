//! The key `strict` of a workload: `true`, or a list such as `[-no_duplicates]`.

use super::Read;
use super::node::Node;
use super::shape::choices;

/// In the order of the fields.
const NAMES: [&str; 6] = [
    "recovery",
    "no_duplicates",
    "durable_reads",
    "unreliable_clients",
    "zero_errors",
    "fresh_reads",
];

/// What `true` stands for. It gets no further demands, so that a file keeps its meaning.
const BASIC: [bool; 6] = [true, true, true, true, false, false];

/// What a workload demands beyond its model.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Strict {
    pub(crate) recovery: bool,
    pub(crate) no_duplicates: bool,
    pub(crate) durable_reads: bool,
    pub(crate) unreliable_clients: bool,
    pub(crate) zero_errors: bool,
    pub(crate) fresh_reads: bool,
}

impl Strict {
    /// A list with only removals begins with the demands of `true`.
    pub(super) fn read(node: &Node) -> Read<Self> {
        let (flag, is_removal) = (node.flag().ok(), |item: &Node| item.text().starts_with('-'));
        let items = if flag.is_some() { &[] } else { node.items() };
        let has_basic = flag.unwrap_or(!items.is_empty() && items.iter().all(is_removal))
            || items.iter().any(|item| item.flag() == Ok(true));
        let mut all = if has_basic { BASIC } else { [false; 6] };
        for item in items.iter().filter(|item| item.flag() != Ok(true)) {
            let name = item.text().trim_start_matches('-').trim().replace('-', "_");
            let Some(place) = NAMES.iter().position(|known| *known == name) else {
                return item.refuse(format!(
                    "`strict` is true, false or a list, and has no `{name}`. {}",
                    choices(&name, NAMES)
                ));
            };
            all[place] = !is_removal(item);
        }
        let [recovery, no_duplicates, durable_reads, unreliable_clients, zero_errors, fresh_reads] =
            all;
        Ok(Self {
            recovery,
            no_duplicates,
            durable_reads,
            unreliable_clients,
            zero_errors,
            fresh_reads,
        })
    }
}
