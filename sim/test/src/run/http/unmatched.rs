//! Tells a selector that never matches, which is a mistake in the file, from a loss.
//!
//! A selector is to blame only if it has matched nothing in the whole run, though it should have:
//! once before any fault, or after each of three acknowledged changes. A selector that ends at an
//! empty list fits its response, so that miss is left to the checks.

use std::cell::RefCell;
use std::collections::BTreeMap;

use starling_harness::internal::is_disturbed;

use super::exchange::Response;
use super::select::Found;
use crate::file::http::selector::Selector;
use crate::file::text::shown;
use crate::file::workload::{Model, Workload};
use crate::run::client::Request;

/// One fault may lose all that was written. So many times in a row, it does not.
const MISSES_UNDER_FAULTS: u32 = 3;

/// The operations that write.
const CHANGES: [&str; 4] = ["write", "add", "enqueue", "append"];

/// When a response must have what a selector names.
pub(super) enum Due {
    /// It is a capture or a receipt.
    Always,
    /// It is a result, which may be empty.
    AsResult,
    /// It is a result that may be missing until something is written to this key.
    AfterChange(String),
    Never,
}

impl Due {
    pub(super) fn of(workload: &Workload, request: &Request) -> Self {
        match request.name.as_str() {
            _ if workload.model == Model::None => Self::Never,
            "read" | "dequeue" => Self::AfterChange(request.field("key")),
            // Only among the last operations is there one that must succeed.
            "cas" if starling_harness::client().is_last => Self::AfterChange(request.field("key")),
            "acquire" | "append" => Self::AsResult,
            "transaction" if request.field("steps").contains(r#""read""#) => Self::AsResult,
            _ => Self::Never,
        }
    }
}

#[derive(Default)]
struct Record {
    has_matched: bool,
    /// The misses that no loss explains. One before any fault counts as enough.
    misses: u32,
    /// For each key, the number of its changes at the last such miss.
    changes_seen: BTreeMap<String, u64>,
    sample: String,
}

#[derive(Default)]
struct State {
    /// By the place and the text of their selectors.
    records: BTreeMap<(&'static str, &'static str), Record>,
    /// The number of acknowledged changes of each key.
    changes: BTreeMap<String, u64>,
}

thread_local! {
    static STATE: RefCell<State> = RefCell::default();
}

pub(super) fn note_success(request: &Request) {
    if CHANGES.contains(&request.name.as_str()) {
        STATE.with_borrow_mut(|state| *state.changes.entry(request.field("key")).or_default() += 1);
    }
}

pub(super) fn note(selector: &'static Selector, found: &Found, due: Due, response: &Response) {
    STATE.with_borrow_mut(|State { records, changes }| {
        let record = records.entry((&selector.place, &selector.text)).or_default();
        record.has_matched |= matches!(found, Found::One(_) | Found::Many(_) | Found::InHead(_));
        let is_due = match due {
            Due::Always => !is_disturbed(),
            Due::Never => false,
            Due::AsResult | Due::AfterChange(_) if *found != Found::Nothing => false,
            Due::AsResult => !is_disturbed(),
            Due::AfterChange(key) => {
                let count = changes.get(&key).copied().unwrap_or_default();
                record.changes_seen.insert(key, count).unwrap_or_default() < count
            }
        };
        if is_due && !record.has_matched {
            record.misses += if is_disturbed() { 1 } else { MISSES_UNDER_FAULTS };
            record.sample = response.to_string();
        }
    });
}

/// Names a selector that is to blame, at the end of a run.
pub(crate) fn find_mistake() -> Option<String> {
    for ((place, text), record) in STATE.take().records {
        if record.has_matched || record.misses < MISSES_UNDER_FAULTS {
            continue;
        }
        let hint = if text.starts_with('/') && text.contains('*') {
            "\nA JSON pointer has no `*`: write a JSONPath, such as `$.items[*].id`."
        } else {
            ""
        };
        return Some(format!(
            "{}: the selector `{}` has never matched. Compare it with this response:\n    {}{hint}",
            shown(place),
            shown(text),
            record.sample
        ));
    }
    None
}
