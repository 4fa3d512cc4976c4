//! When a node cannot know that it runs on a disk image, although it has restarted since the image
//! was taken: it reaches no node that has seen that later process.

use crate::history::Disturbance;
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;
use crate::observed::network::Incident;
use crate::observed::protocol::Noted;

/// The others hear of a process and save its generation in this time.
const SAVED_NS: u64 = 5_000_000_000;
/// A node that starts listens for so long.
const LISTENS_NS: u64 = 1_000_000_000;

/// True if `node` has served from this `image`, and faults hid every node that could have told it.
pub(super) fn is_unrecognized(evidence: &Observed, node: NodeNo, image: &Disturbance) -> bool {
    let processes = evidence.membership.iter().flat_map(|all| &all.processes);
    let starts = processes.filter(|process| process.node == node).map(|process| process.start_ns);
    let later = starts.clone().find(|ns| image.start_ns > 0 && image.overlaps(*ns, *ns));
    let (Some(later_ns), Some(back_ns)) = (later, starts.filter(|ns| *ns >= image.end_ns).min())
    else {
        return false;
    };
    let recovery = evidence.protocol.notes.iter().find(|note| {
        note.node == node && note.at_ns >= back_ns && note.what == Noted::HintsRetired
    });
    let ready = evidence.network.overlapping(Incident::Starting(node), back_ns, back_ns).next();
    let ready_ns = ready.map_or(back_ns, |(_, end_ns)| end_ns);
    if recovery.is_some_and(|note| note.at_ns <= ready_ns) {
        return false;
    }
    let mut others = NodeNo::first(evidence.datacenters.len()).filter(|other| *other != node);
    others.all(|other| {
        let mut faults = evidence.disturbances.iter().filter(|d| hides(d, other, node));
        evidence.has_forgotten(other, later_ns, ready_ns)
            || faults.any(|d| {
                d.overlaps(later_ns, later_ns + SAVED_NS)
                    || d.overlaps(ready_ns.saturating_sub(LISTENS_NS), ready_ns)
            })
    })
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
    use crate::history::{Effect, Membership, Process};
    use crate::observed::protocol::Note;

    const S: u64 = 1_000_000_000;

    /// The image of n1 is from 5 s. It restarts at 10 s, and on the image at 30 s, when n2 is down.
    fn is_exempt(n3_down_s: (u64, u64), recovers_s: u64) -> bool {
        let fault = |what: Effect, node, (from_s, to_s): (u64, u64)| Disturbance {
            fault: what.on(NodeNo(node)),
            start_ns: from_s * S,
            end_ns: to_s * S,
        };
        let (mut run, node) = (Observed::default(), NodeNo(1));
        run.datacenters = vec![1; 3];
        run.disturbances =
            vec![fault(Effect::Down, 2, (25, 40)), fault(Effect::Down, 3, n3_down_s)];
        let processes = [0, 10, 30].map(|s| Process { node, start_ns: s * S, end: None }).into();
        run.membership = Some(Membership { processes, ..Membership::default() });
        run.protocol.notes = vec![Note { at_ns: recovers_s * S, node, what: Noted::HintsRetired }];
        is_unrecognized(&run, node, &fault(Effect::RolledBack, 1, (5, 20)))
    }

    #[test]
    fn one_node_that_saw_the_later_process_must_expose_the_image() {
        assert!(is_exempt((8, 22), 40));
        assert!(is_exempt((16, 35), 40));
        assert!(!is_exempt((16, 28), 40));
        assert!(!is_exempt((8, 22), 30), "it never served");
    }
}
