//! Events in words, for the lines of a trace and for a click on the diagram.

use starling_domain::ring::RingNumber;
use starling_events::Meaning;

use super::Event;
use super::kinds::kind;
use super::names::Names;
use crate::events::{clients, match_event, world};
use crate::evidence::{OpId, Operation};
use crate::oracle::{answer, request};

/// The event in words, without its time and its machine.
pub(super) fn words(names: &Names<'_>, event: &Event) -> String {
    if let Some(words) = of_request(names, event).or_else(|| of_packet(names, event)) {
        return words;
    }
    let Some(kind) = kind(event) else { return event.kind.replace('_', " ") };
    kind.tell([event.a, event.b], &|meaning, number| match meaning {
        Meaning::Key => key(names, event),
        Meaning::Write => names.write(number),
        Meaning::Member => names.node(number),
        Meaning::Ring => RingNumber::of_word(number).to_string(),
        Meaning::Fault => {
            let fault = names.plan.faults.iter().find(|fault| u64::from(fault.id) == number);
            fault.map_or_else(|| "a fault".to_owned(), |fault| super::needed::words_of(&fault.what))
        }
        Meaning::Number | Meaning::Hash | Meaning::Index => number.to_string(),
    })
}

fn key(names: &Names<'_>, event: &Event) -> String {
    match names.keys_of(event)[..] {
        [] => "a key".to_owned(),
        [key] => names.key(key).to_owned(),
        [first, ..] => {
            let name = names.key(first);
            let through_tag = name.find('}').map_or(name, |end| &name[..=end]);
            format!("a key like {through_tag}…")
        }
    }
}

/// The operation that a client begins or ends with `event`, and true if it begins.
pub(super) fn operation<'a>(names: &Names<'a>, event: &Event) -> Option<(&'a Operation, bool)> {
    let (id, begins) = match_event!(event.packed(), {
        clients::ClientGet { op }
        | clients::ClientPut { op }
        | clients::ClientDelete { op } => (op, true),
        clients::ClientGot { op }
        | clients::ClientNextPage { op }
        | clients::ClientRefused { op }
        | clients::ClientUnsure { op } => (op, false),
        world::ClientAcked { op } => (OpId(op), false),
        _ => return None,
    });
    Some((names.record.evidence.history.ops.get(id.0 as usize)?, begins))
}

fn of_request(names: &Names<'_>, event: &Event) -> Option<String> {
    let (op, begins) = operation(names, event)?;
    let key = names.key(op.key);
    if begins {
        Some(format!("asks {} for {key}: {} ({})", op.node, request(op), op.id))
    } else {
        Some(format!("hears of {} for {key}: {}", op.id, answer(&op.outcome)))
    }
}

fn of_packet(names: &Names<'_>, event: &Event) -> Option<String> {
    match_event!(event.packed(), {
        world::PacketSent { route: (to, bytes) } => {
            Some(format!("sends {bytes} bytes to {}", names.machine(to)))
        },
        world::PacketDelivered { route: (from, bytes) } => {
            Some(format!("gets {bytes} bytes from {}", names.machine(from)))
        },
        _ => None,
    })
}
