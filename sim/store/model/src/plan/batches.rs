//! Batches and pipelines. A client sends together the operations that are due together.

use super::{Action, ClientPlan, ClusterPlan, Operation};

/// Operations that lie within this time go in one batch.
const BATCH_MS: u64 = 1_000;

impl Operation {
    /// True for one that can go in a batch: a single request that does not wait.
    pub fn is_simple(&self) -> bool {
        match self.action {
            Action::Get => self.after_ms.unwrap_or(0) == 0,
            Action::Put { .. } | Action::Brim { .. } | Action::Delete { .. } => !self.is_renewal(),
            Action::Update { .. } | Action::List { .. } | Action::ListBucket { .. } => false,
        }
    }
}

impl ClientPlan {
    /// The most operations that it sends together.
    pub fn together_max(&self) -> usize {
        self.batch_max.or(self.pipeline_max).unwrap_or(1) as usize
    }
}

impl super::ClusterPlan {
    /// The plan as it runs: with its batches formed.
    pub fn with_batches(&self) -> Self {
        let mut plan = self.clone();
        if !plan.formed_batches && plan.clients.iter().any(|one| one.together_max() > 1) {
            plan.form_batches();
        }
        plan
    }
}

impl ClusterPlan {
    /// Moves neighbouring operations of each client that sends batches to the time of their first.
    pub fn form_batches(&mut self) {
        // For each client, the time and the size of the batch that may still grow.
        let mut open: Vec<Option<(u64, usize)>> = vec![None; self.clients.len()];
        self.operations.sort_by_key(|operation| operation.at_ms);
        for operation in &mut self.operations {
            let client = operation.client.index();
            let has_room = |(at_ms, size): &(u64, usize)| {
                *size < self.clients[client].together_max() && operation.at_ms <= at_ms + BATCH_MS
            };
            let (at_ms, size) = open[client].filter(has_room).unwrap_or((operation.at_ms, 0));
            open[client] = operation.is_simple().then_some((at_ms, size + 1));
            if operation.is_simple() {
                operation.at_ms = at_ms;
            }
        }
        self.operations.sort_by_key(|operation| operation.at_ms);
    }
}
