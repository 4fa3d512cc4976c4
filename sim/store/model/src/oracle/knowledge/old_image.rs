//! When a node cannot know that it runs on a disk image, although it has restarted since the image
//! was taken: it reaches no node that has seen that later process.

use crate::evidence::Disturbance;
use crate::evidence::network::Incident;
use crate::evidence::protocol::Record;
use crate::evidence::{Evidence, Noted};
use crate::machine::{Machine, NodeNo};

/// A node saves the generation of a process within this time after it has heard of it.
const SAVED_NS: u64 = 5_000_000_000;
/// A node that starts listens for so long.
const LISTENS_NS: u64 = 1_000_000_000;

/// True if `node` has served from this `image`, and no node could tell it of a later process.
pub(crate) fn is_unrecognized(evidence: &Evidence, node: NodeNo, image: &Disturbance) -> bool {
    let processes = evidence.membership.iter().flat_map(|all| &all.processes);
    let starts = processes.filter(|process| process.node == node).map(|process| process.start_ns);
    let is_later = |start_ns: u64| image.start_ns > 0 && image.overlaps(start_ns, start_ns);
    if !starts.clone().any(is_later) {
        return false;
    }
    let Some(back_ns) = starts.filter(|ns| *ns >= image.end_ns).min() else { return false };
    let recovery = evidence.notes.iter().find(|note| {
        note.node == node && note.at_ns >= back_ns && note.what == Noted::HintsRetired
    });
    let ready = evidence.network.overlapping(Incident::Starting(node), back_ns, back_ns).next();
    let ready_ns = ready.map_or(back_ns, |(_, end_ns)| end_ns);
    if recovery.is_some_and(|note| note.at_ns <= ready_ns) {
        return false;
    }
    let can_tell = |seen: &Record| {
        let is_silenced = |d: &Disturbance| {
            d.fault.hits(seen.observer.into()) && d.overlaps(seen.at_ns, seen.at_ns + SAVED_NS)
                || hides(d, seen.observer, node)
                    && d.overlaps(ready_ns.saturating_sub(LISTENS_NS), ready_ns)
        };
        seen.subject == node
            && seen.start_ns.is_some_and(|ns| ns != back_ns && is_later(ns))
            && seen.at_ns < back_ns
            && !evidence.has_forgotten(seen.observer, seen.at_ns, ready_ns)
            && !evidence.disturbances.iter().any(is_silenced)
    };
    !evidence.protocol.records.iter().any(can_tell)
}

/// True if `d` keeps `node` from hearing `other`.
fn hides(d: &Disturbance, other: NodeNo, node: NodeNo) -> bool {
    let ends = (Machine::Node(other), Machine::Node(node));
    d.fault.silences(ends.0)
        || d.fault.isolated() == Some(ends.1)
        || d.fault.broken_link().is_some_and(|link| link == ends || link == (ends.1, ends.0))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::evidence::{Effect, Membership, Note, Process};

    const S: u64 = 1_000_000_000;

    /// The image of n1 is from 5 s. It restarts at 10 s, and on the image at 30 s, when n2 is down.
    /// At 11 s, n2 and n3 have the record of the process that started at `seen_start_s`.
    fn is_exempt(seen_start_s: u64, n3_down_s: (u64, u64), recovers_s: u64) -> bool {
        let fault = |what: Effect, node, (from_s, to_s): (u64, u64)| Disturbance {
            fault: what.on(NodeNo(node)),
            start_ns: from_s * S,
            end_ns: to_s * S,
        };
        let (mut run, node) = (Evidence::default(), NodeNo(1));
        run.disturbances =
            vec![fault(Effect::Down, 2, (25, 40)), fault(Effect::Down, 3, n3_down_s)];
        let processes = [0, 10, 30].map(|s| Process { node, start_ns: s * S, end: None }).into();
        run.membership = Some(Membership { processes, ..Membership::default() });
        run.notes = vec![Note { at_ns: recovers_s * S, node, what: Noted::HintsRetired }];
        for observer in [NodeNo(2), NodeNo(3)] {
            let start_ns = Some(seen_start_s * S);
            run.protocol.records.push(Record { at_ns: 11 * S, observer, subject: node, start_ns });
        }
        is_unrecognized(&run, node, &fault(Effect::RolledBack, 1, (5, 20)))
    }

    #[test]
    fn one_node_that_saw_the_later_process_must_expose_the_image() {
        assert!(!is_exempt(10, (17, 28), 40));
        assert!(is_exempt(0, (17, 28), 40), "no node saw it");
        assert!(is_exempt(10, (15, 22), 40), "n3 may not have saved it");
        assert!(is_exempt(10, (17, 35), 40), "n3 is away");
        assert!(!is_exempt(10, (15, 22), 30), "it never served");
    }
}
