//! The check `zero-errors`: until the first fault, each request succeeds.
//!
//! A case is a request that ends before any fault, deploy or unreliable client. It is exempt as
//! `never-worked` if its target has not served that operation yet: the target may be a follower, or
//! still be warming up. The abort of a transaction is a result, and no error.

use std::cell::RefCell;
use std::collections::BTreeSet;

use starling_harness::internal::{Demand, Stated, is_disturbed};
use starling_world::system;

use super::assertions::state_once;
use super::client::Miss;
use crate::file::workload::{Model, Workload};

/// The event that counts the errors, also in a workload that allows them.
pub(super) const ERROR: &str = "error_without_fault";

#[derive(Default)]
struct State {
    /// Each operation that has succeeded, with its target.
    served: BTreeSet<String>,
    has_unreliable_client: bool,
}

thread_local! {
    static STATE: RefCell<State> = RefCell::default();
}

/// Notes that a client has stalled or vanished. A service may refuse what it sends later.
pub(super) fn note_unreliable_client() {
    STATE.with_borrow_mut(|state| state.has_unreliable_client = true);
}

/// Checks a request that has ended. `about` names its operation and its target.
pub(super) fn check(workload: &Workload, about: &str, miss: Option<&Miss>) {
    if is_disturbed() || STATE.with_borrow(|state| state.has_unreliable_client) {
        return;
    }
    let has_worked = STATE.with_borrow_mut(|state| {
        if miss.is_none() {
            state.served.insert(about.to_owned());
        }
        state.served.contains(about)
    });
    let error = match miss {
        Some(Miss::Failed(_)) if matches!(workload.model, Model::Transactions(_)) => None,
        Some(Miss::Unsent(why) | Miss::Failed(why) | Miss::Unknown(why)) => Some(why),
        None => None,
    };
    if error.is_some() && has_worked {
        system::count(ERROR);
    }
    if !workload.strict.is_some_and(|strict| strict.zero_errors) {
        return;
    }
    let stated = |holds, details| Stated::new("zero-errors", Demand::NeverFalse, holds, details);
    state_once(stated(None, String::new()));
    match error {
        None => system::count("checked:zero-errors"),
        Some(_) if !has_worked => system::count("exempt:zero-errors:never-worked"),
        Some(why) => {
            state_once(stated(Some(false), format!("without any fault, {about} fails: {why}")));
        }
    }
}
