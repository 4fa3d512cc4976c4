//! The keys that clients may have used by now.
//!
//! While faults go on, the harness looks only at these. If it looked at all keys of the plan, a
//! request for a new key would change the run before that request.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use crate::plan::ClusterPlan;

/// The keys of a plan, each with the time of its first operation.
pub(crate) struct UsedKeys {
    first_ms: BTreeMap<String, u64>,
    start_ns: OnceLock<u64>,
}

impl UsedKeys {
    pub(crate) fn new(plan: &ClusterPlan) -> Self {
        let mut first_ms = BTreeMap::new();
        for operation in &plan.operations {
            let first = first_ms.entry(operation.key.clone()).or_insert(plan.length.faults_ms);
            *first = operation.at_ms.min(*first);
        }
        Self { first_ms, start_ns: OnceLock::new() }
    }

    /// Tells from when the plan's times count.
    pub(crate) fn begin(&self, start_ns: u64) {
        self.start_ns.get_or_init(|| start_ns);
    }

    /// True for a key of the plan whose first operation is not due yet.
    pub(crate) fn is_future(&self, key: &str) -> bool {
        let now_ms = self.start_ns.get().map(|start| (starling_world::now() - start) / 1_000_000);
        self.first_ms.get(key).is_some_and(|first| now_ms.is_none_or(|now| now < *first))
    }

    /// The used keys that begin with `prefix`, in order.
    pub(crate) fn with_prefix(&self, prefix: &str) -> Vec<String> {
        let keys = self.first_ms.keys().filter(|key| key.starts_with(prefix));
        keys.filter(|key| !self.is_future(key)).cloned().collect()
    }
}
