//! Point 11: a node syncs before it promises.
//!
//! **Accuses**
//!
//! 1. an ack under `sync: always` before a file was synced since the log began to write its batch;
//! 2. the same, whatever the policy, if the node that sent the write drops its own copy then;
//! 3. under `sync: interval`, a batch that the log begins to write later than allowed after an ack
//!    that counts on it, though it had nothing else to write;
//! 4. a vote for a ring without a sync since the question;
//! 5. a batch in a new segment whose directory was not synced;
//! 6. a replica that is handed over without a new ring file, or without a higher generation, since
//!    the decision.
//!
//! **Excuses** for 3 a pause of the process. For 1, 2 and 4, any file counts as the one that should
//! be synced, so this misses a bug while the node writes tables.
//!
//! Exemption `batch-unseen`: The batch was durable before the start, or the process died before it
//! began to write it.

use std::collections::{BTreeMap, BTreeSet};

use super::super::story::seconds;
use crate::evidence::Evidence;
use crate::evidence::witness::Fact;
use crate::evidence::{Effect, Note, Noted, Vote};
use crate::oracle::steps::{Process, report, require};
use crate::oracle::{Check, Invariant, Ledger};

/// With `sync: always`, and for a delivered hint, a node syncs before it acks.
const ACK: Check = Check::safety(Invariant::Durability, "sync-before-ack");
/// With `sync: interval`, an idle log begins to write within 10 ms of an ack.
const INTERVAL: Check = Check::liveness(Invariant::Durability, "sync-interval");
/// The directory of a new log segment is synced before a batch goes there.
const SEGMENT: Check = Check::safety(Invariant::Durability, "sync-new-segment");
/// A node syncs before it votes for a ring.
const VOTE: Check = Check::safety(Invariant::Agreement, "sync-before-vote");
/// A node syncs its ring file before it gives a replica away.
const HAND_OVER: Check = Check::safety(Invariant::Agreement, "sync-before-hand-over");
/// A node raises its generation before it gives a replica away, so older disk images are known.
const OUTDATED: Check = Check::safety(Invariant::Agreement, "outdate-before-hand-over");

/// The exemption for a batch that was durable before the start, or died with the process.
const UNSEEN: &str = "batch-unseen";

/// What became of a batch.
#[derive(Clone, Copy)]
struct Batch {
    begun_ns: u64,
    /// When the log was free for it.
    free_ns: u64,
}

pub(crate) fn check(evidence: &Evidence, process: &Process<'_>, found: &mut Ledger) {
    let batches = batches(process);
    let mut writing = 0;
    let mut synced = 0;
    let mut has_synced = false;
    for step in process.steps.iter().copied() {
        if let Noted::BatchBegun(batch) = step.what {
            writing = batch;
        } else if step.what == Noted::FileSynced {
            (synced, has_synced) = (writing, true);
        } else if step.what == Noted::VoteBegun {
            has_synced = false;
        } else if let Noted::Voted { vote: Vote::Accepted, .. } = step.what {
            require(found, VOTE, has_synced, step, "voted for a ring, and synced nothing before");
        } else if let Noted::Acked { batch, is_handed_over } = step.what {
            let known = batches.get(&batch);
            if !is_handed_over && !evidence.rules.sync_always {
                late(evidence, step, known, found);
            } else if found.count(ACK, known.is_none().then_some(UNSEEN)) && synced < batch {
                report(found, ACK, step, "acked a write before it had synced it");
            }
        }
    }
}

/// Applies rules 5 and 6 to one process.
pub(crate) fn check_files(process: &[&Note], found: &mut Ledger) {
    let mut is_named = false;
    let mut unsaved = BTreeSet::new();
    let mut unraised = BTreeSet::new();
    for note in process.iter().copied() {
        if let Noted::BatchBegun(_) | Noted::DirectorySynced = note.what {
            is_named = note.what == Noted::DirectorySynced;
        } else if note.what == Noted::SegmentRolled {
            let words = "wrote to a new segment of its log, and did not sync the directory";
            require(found, SEGMENT, is_named, note, words);
        } else if let Noted::HandOverBegun { partition, .. } = note.what {
            unsaved.insert(partition);
            unraised.insert(partition);
        } else if note.what == Noted::GenerationRaised {
            unraised.clear();
        } else if note.what == Noted::Fact(Fact::RingFile) {
            unsaved.clear();
        } else if let Noted::HandedOver(partition) = note.what {
            let words = "handed a replica over, and did not save its ring file before";
            require(found, HAND_OVER, !unsaved.contains(&partition), note, words);
            let words = "handed a replica over, and did not raise its generation before";
            require(found, OUTDATED, !unraised.contains(&partition), note, words);
        }
    }
}

/// The batches that the process began to write.
fn batches(process: &Process<'_>) -> BTreeMap<u64, Batch> {
    let mut batches = BTreeMap::new();
    let mut free_ns = 0;
    for step in &process.steps {
        if let Noted::BatchBegun(batch) = step.what {
            batches.entry(batch).or_insert(Batch { begun_ns: step.at_ns, free_ns });
        } else if let Noted::BatchWritten(_) = step.what {
            free_ns = step.at_ns;
        }
    }
    batches
}

/// Applies rule 3.
fn late(evidence: &Evidence, ack: &Note, batch: Option<&Batch>, found: &mut Ledger) {
    let Some(batch) = batch else {
        found.count(INTERVAL, Some(UNSEEN));
        return;
    };
    let from_ns = ack.at_ns.max(batch.free_ns);
    let waited_ns = batch.begun_ns.saturating_sub(from_ns);
    let paused = Effect::Paused.on(ack.node);
    let mut during = evidence.disturbances.iter().filter(|d| d.overlaps(from_ns, batch.begun_ns));
    let why = during.any(|d| d.fault == paused).then_some("node-fault");
    if !found.count(INTERVAL, why) || waited_ns <= evidence.rules.sync_lag_ns {
        return;
    }
    let words = format!(
        "acked a write, and let it wait for {} before it wrote it to its log",
        seconds(waited_ns)
    );
    report(found, INTERVAL, ack, &words);
}
