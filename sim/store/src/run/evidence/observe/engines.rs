//! Reads the evidence about each storage engine.

use starling_world::trace::Trace;

use crate::events::{match_event, node, world};
use crate::evidence::Evidence;
use crate::evidence::engines::{Entry, Step};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;

pub(super) fn read(plan: &ClusterPlan, trace: &Trace, observed: &mut Evidence) {
    // The simple store of tests does not tell what it writes.
    if observed.notes.is_empty() {
        return;
    }
    let bits = plan.settings.partitions.ilog2();
    // The events of one read or write follow each other directly.
    let (mut written, mut read, mut token, mut entries) = (None, (0, false), 0, 0);
    for event in trace.events() {
        let number = event.process.machine.number();
        if !(1..=plan.nodes.len()).contains(&(number as usize)) {
            continue;
        }
        let step = match_event!(event.packed(), {
            node::EntryAt { key } => {
                token = key.0;
                continue;
            },
            node::EntryIs { key, digest } => {
                let entry = Entry { token, word: key.0, digest: digest.0 };
                entries += 1;
                match written.take() {
                    Some(batch) => Step::Written { entry, batch },
                    None => Step::Read { entry, after: read.0, is_verified: read.1 },
                }
            },
            node::EngineRead { after, is_verified } => {
                (read, entries) = ((after, is_verified), 0);
                continue;
            },
            node::EngineWritten { batch } => {
                written = Some(batch);
                continue;
            },
            node::EntriesEnd { low, high } => {
                Step::Scanned { between: (low.0, high.0), entries, after: read.0 }
            },
            node::EntryLasts { digest } => Step::Lasts(digest.0),
            node::TombstoneCollected => Step::Collected,
            node::StateVoted { key, digest } | node::HandOffAcked { key, digest } => {
                let is_vote = event.kind == node::StateVoted::NAME;
                Step::Vouched { word: key.0, digest: digest.0, is_vote }
            },
            node::BatchWritten { batch } => Step::Logged(batch),
            node::FileTrusted { promise, is_durable } => Step::FileTrusted { promise, is_durable },
            node::LogTrusted { promise, batch } => Step::LogTrusted { promise, batch },
            node::TicketTaken { key, batch } => Step::TicketTaken { word: key.0, batch },
            node::DamageFound { first, last } | node::TableLost { first, last } => {
                Step::Damaged(first.0, last.0)
            },
            node::RangeCompared { first, last } => Step::Compared(first.0, last.0),
            node::RootWanted { partition } => {
                let first = u64::from(partition).checked_shl(64 - bits).unwrap_or(0);
                Step::Compared(first, first | (u64::MAX >> bits))
            },
            world::ProcessStart => Step::Started,
            world::DiskWipe | world::DiskRestore | world::DiskEdit => Step::Replaced,
            world::DiskRot | world::DiskCutFile | world::DiskLostFile => Step::Rotted,
            _ => continue,
        });
        observed.engines.entry(NodeNo(number)).or_default().push((event.at_ns, step));
    }
}
