//! The demand that what worked before the faults works again after them.
//!
//! *Probes* try each kind of operation on each target. Only the numbers of targets are compared, so
//! another replica may be the leader. Probes are calls of the history, and all checks see them.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::check::Outcome;
use super::clients::{AnyCall, to_json, typed};

/// Probes have the ids from here on. Each may use its id as a value.
pub const FIRST_PROBE: u32 = 999_000_000;

/// The calls so far. The latest comes first, and is the probe.
pub type Latest<'a, 'b, Op, R> = &'a mut dyn Iterator<Item = (Op, Outcome<&'b R>)>;

type Review = Arc<dyn Fn(&[AnyCall]) -> (bool, Vec<Value>) + Send + Sync>;

/// The probes of some clients.
#[derive(Clone)]
pub struct Recovery {
    pub(crate) targets: usize,
    pub(crate) within: Duration,
    pub(crate) kinds: Vec<Kind>,
    pub(crate) review: Option<Review>,
}

#[derive(Clone)]
pub(crate) struct Kind {
    pub(crate) name: String,
    /// It changes nothing, so it can come before the last operations.
    pub(crate) is_read: bool,
    pub(crate) op: Arc<dyn Fn(u64) -> Value + Send + Sync>,
}

impl Recovery {
    /// No probes yet. Each kind must work again `within` this time.
    pub const fn new(targets: usize, within: Duration) -> Self {
        Self { targets, within, kinds: Vec::new(), review: None }
    }

    /// Adds a kind. `op` gets the id of the probe.
    #[must_use]
    pub fn probe<Op: Serialize>(
        mut self,
        name: &str,
        is_read: bool,
        op: impl Fn(u64) -> Op + Send + Sync + 'static,
    ) -> Self {
        self.kinds.push(Kind {
            name: name.to_owned(),
            is_read,
            op: Arc::new(move |id| to_json(&op(id))),
        });
        self
    }

    /// After each probe, `review` says if a response counts as working, and what tidies up.
    #[must_use]
    pub fn review<Op: Serialize + DeserializeOwned + 'static, R: 'static>(
        self,
        review: impl Fn(Latest<'_, '_, Op, R>) -> (bool, Vec<Op>) + Send + Sync + 'static,
    ) -> Self {
        let review = move |calls: &[AnyCall]| {
            let (works, next) = review(&mut calls.iter().rev().filter_map(typed));
            (works, next.iter().map(to_json).collect())
        };
        Self { review: Some(Arc::new(review)), ..self }
    }
}
