//! Point 11: a node syncs before it promises.
//!
//! **Accuses**
//!
//! 1. an ack under `sync: always` before a file was synced since the log began to write its batch;
//! 2. the same, whatever the policy, if the node that sent the write drops its own copy then;
//! 3. under `sync: interval`, a batch that the log begins to write later than allowed after an ack
//!    that counts on it, though it had nothing else to write;
//! 4. a vote for a ring without a sync since the question.
//!
//! **Excuses** for 3 a pause of the process. Any file counts as the one that should be synced, so
//! this misses a bug while the node writes tables.

use std::collections::BTreeMap;

use super::super::Violation;
use super::super::story::seconds;
use super::{Process, accuse};
use crate::history::{Did, Effect, Step, Vote};
use crate::observed::Observed;
use crate::oracle::Ledger;

/// What became of a batch.
#[derive(Clone, Copy)]
struct Batch {
    begun_ns: u64,
    /// When the log was free for it.
    free_ns: u64,
}

pub(super) fn check(evidence: &Observed, process: &Process<'_>, found: &mut Ledger) {
    let batches = batches(process);
    let mut writing = 0;
    let mut synced = 0;
    let mut has_synced = false;
    for step in &process.steps {
        if let Did::BeginBatch(batch) = step.what {
            writing = batch;
        } else if step.what == Did::Sync {
            (synced, has_synced) = (writing, true);
        } else if step.what == Did::BeginVote {
            has_synced = false;
        } else if let Did::Vote { vote: Vote::Accepted, .. } = step.what {
            if !has_synced {
                found.push(accuse(10, step, "voted for a ring, and synced nothing before"));
            }
        } else if let Did::Ack { batch, is_handed_over } = step.what {
            // Other batches were durable before the start, or died with the process.
            let Some(known) = batches.get(&batch) else { continue };
            if !is_handed_over && !evidence.rules.sync_always {
                found.extend(late(evidence, step, *known));
            } else if synced < batch {
                found.push(accuse(11, step, "acked a write before it had synced it"));
            }
        }
    }
}

/// The batches that the process began to write.
fn batches(process: &Process<'_>) -> BTreeMap<u64, Batch> {
    let mut batches = BTreeMap::new();
    let mut free_ns = 0;
    for step in &process.steps {
        if let Did::BeginBatch(batch) = step.what {
            batches.entry(batch).or_insert(Batch { begun_ns: step.at_ns, free_ns });
        } else if let Did::WriteBatch(_) = step.what {
            free_ns = step.at_ns;
        }
    }
    batches
}

/// Applies rule 3.
fn late(evidence: &Observed, ack: &Step, batch: Batch) -> Option<Violation> {
    let from_ns = ack.at_ns.max(batch.free_ns);
    let waited_ns = batch.begun_ns.saturating_sub(from_ns);
    let paused = Effect::Paused.on(ack.node);
    let mut during = evidence.disturbances.iter().filter(|d| d.overlaps(from_ns, batch.begun_ns));
    if waited_ns <= evidence.rules.sync_lag_ns || during.any(|d| d.fault == paused) {
        return None;
    }
    let words = format!(
        "acked a write, and let it wait for {} before it wrote it to its log",
        seconds(waited_ns)
    );
    Some(accuse(11, ack, &words))
}
