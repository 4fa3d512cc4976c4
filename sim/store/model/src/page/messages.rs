//! Which message has made a node change its copy.
//!
//! A node notes each object that a message brings, and each object whose merge changes a copy. Both
//! events have the same word for it. A merge may wait for a lock or a disk in between.

use std::collections::BTreeMap;

use super::Event;
use super::names::Names;
use crate::events::{match_event, node};

/// A message that has brought an object.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    /// The name of the request, as in the stories.
    pub(super) message: &'static str,
    /// The word of the member at the other end.
    pub(super) from: u64,
}

/// The last message that has brought each object, by the machine and the object's word.
#[derive(Debug, Default)]
pub(super) struct Inbox(BTreeMap<(u32, u64), Delivery>);

impl Inbox {
    /// Takes the next event of the trace. Returns the message, if it has brought an object.
    pub(super) fn take(&mut self, event: &Event) -> Option<Delivery> {
        let message = match_event!(event.packed(), {
            node::ReplicateReceived => "a Replicate",
            node::StoreFarReceived => "a StoreFar",
            node::DeliverHintReceived => "a DeliverHint",
            node::ExchangeReceived => "an Exchange",
            _ => return None,
        });
        let delivery = Delivery { message, from: event.b };
        self.0.insert((event.machine, event.a), delivery);
        Some(delivery)
    }

    /// Why the copy has changed in the first of `events`.
    pub(super) fn cause(&mut self, events: &[Event]) -> Cause {
        let change = &events[0];
        let at_once = events[1..].iter().take_while(|next| next.at_ns == change.at_ns);
        for next in at_once.filter(|next| next.machine == change.machine) {
            match_event!(next.packed(), {
                node::CopyChanged => break,
                node::WriteMinted { key } if key.0 == change.a => return Cause::Write,
                node::ObjectMerged { key, object } if key.0 == change.a => {
                    let delivery = self.0.remove(&(change.machine, object.0));
                    return delivery.map_or(Cause::OwnMerge, Cause::Message);
                },
                _ => {},
            });
        }
        Cause::Other
    }
}

/// Why a copy has changed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Cause {
    /// The node has taken a write.
    Write,
    /// It has merged what this message brought.
    Message(Delivery),
    /// It has merged the result of its own read, or its own hint.
    OwnMerge,
    /// It has collected or removed the key, or voted on it.
    Other,
}

impl Cause {
    /// What the node has merged, in words.
    pub(super) fn source(self, names: &Names<'_>) -> Option<String> {
        match self {
            Self::Message(one) => Some(format!("{} from {}", one.message, names.node(one.from))),
            Self::OwnMerge => Some("a copy from its own read or hint".to_owned()),
            Self::Write | Self::Other => None,
        }
    }
}

/// Why each event that holds or drops a sibling has happened, by its place among `events`.
pub(super) fn causes(events: &[Event]) -> BTreeMap<usize, Cause> {
    let mut inbox = Inbox::default();
    let mut last_of_machine = BTreeMap::new();
    let mut causes = BTreeMap::new();
    for (place, event) in events.iter().enumerate() {
        inbox.take(event);
        match_event!(event.packed(), {
            node::CopyChanged => {
                last_of_machine.insert(event.machine, inbox.cause(&events[place..]));
            },
            node::SiblingHeld | node::SiblingDropped => {
                causes.extend(last_of_machine.get(&event.machine).map(|cause| (place, *cause)));
            },
            _ => {},
        });
    }
    causes
}
