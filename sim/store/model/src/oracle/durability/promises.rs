//! `durability/durable-before-trusted`: a power loss would keep all that a node relies on.
//!
//! **Violation:** at a step that needs a file, the world says that its data or name waits for a
//! sync. A step that needs earlier writes comes before their batch is in such a file. An ack waits
//! for an earlier batch than the one with its copy.
//!
//! There are no exemptions.

use std::collections::BTreeMap;

use crate::evidence::engines::Step;
use crate::machine::NodeNo;
use crate::oracle::steps::{Moment, report, require};
use crate::oracle::{Check, Invariant, Ledger};

/// At a step such as an ack, a power loss would keep each file that the node relies on.
const DURABLE: Check = Check::safety(Invariant::Durability, "durable-before-trusted");
/// The state with which a node votes on a register is in a durable batch of its log.
const VOTE: Check = Check::safety(Invariant::Linearizability, "sync-before-register-vote");
/// A copy that its sender removes next is in a durable batch of the log when a node acks it.
const HAND_OFF: Check = Check::safety(Invariant::LostWrite, "sync-before-hand-off-ack");

/// Checks the objects for which a node has vouched.
pub(crate) fn check_objects(node: NodeNo, steps: &[(u64, Step)], found: &mut Ledger) {
    let (mut logged, mut batches) = (0, BTreeMap::new());
    for &(at_ns, step) in steps {
        if let Step::Started = step {
            (logged, batches) = Default::default();
        } else if let Step::Logged(batch) = step {
            logged = batch;
        } else if let Step::Written { entry, batch } = step {
            batches.entry((entry.word, entry.digest)).or_insert(batch);
        } else if let Step::Vouched { word, digest, is_vote } = step {
            let (check, words) = match is_vote {
                true => (VOTE, "voted on a register whose state was not synced"),
                false => (HAND_OFF, "acked data that its sender removes next, before its sync"),
            };
            let is_durable = batches.get(&(word, digest)) <= Some(&logged);
            require(found, check, is_durable, Moment(node, at_ns), words);
        }
    }
}

pub(crate) fn check(node: NodeNo, steps: &[(u64, Step)], found: &mut Ledger) {
    let (mut logged, mut batches, mut cases, mut first) = (0, BTreeMap::new(), 0, None);
    for &(at_ns, step) in steps {
        let case = match step {
            Step::FileTrusted { promise, is_durable } => Some((is_durable, promise.words())),
            Step::LogTrusted { promise, batch } => Some((batch <= logged, promise.words())),
            Step::TicketTaken { word, batch } => {
                Some((batches.get(&word) <= Some(&batch.max(logged)), "let itself ack a copy"))
            }
            Step::Started => {
                (logged, batches) = Default::default();
                None
            }
            Step::Logged(batch) => {
                logged = batch;
                None
            }
            Step::Written { entry, batch } => {
                batches.insert(entry.word, batch);
                None
            }
            Step::Replaced
            | Step::Lasts(_)
            | Step::Collected
            | Step::Vouched { .. }
            | Step::Rotted
            | Step::Damaged(..)
            | Step::Compared(..)
            | Step::Read { .. }
            | Step::Scanned { .. } => None,
        };
        cases += u64::from(case.is_some());
        if let Some((false, words)) = case {
            first.get_or_insert((at_ns, words));
        }
    }
    found.count_many(DURABLE, None, cases);
    if let Some((at_ns, words)) = first {
        let words = format!("{words}, though a power loss could still undo what that rests on");
        report(found, DURABLE, Moment(node, at_ns), &words);
    }
}
