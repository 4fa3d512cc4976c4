//! An order for the lines of a transcript that does not depend on which of two unrelated things
//! came first.
//!
//! Each line goes into the round after the last earlier line that it may follow from, and a round
//! is sorted by its text. So two runs that differ only in the order of unrelated lines have the
//! same transcript. This is the Foata normal form of their trace.

use starling_harness::internal::ShownMessage;

/// One thing that a node has done.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    text: String,
    what: Deed,
}

#[derive(Clone, Debug)]
enum Deed {
    Message(ShownMessage),
    Event { node: String, kind: String },
}

impl Entry {
    pub(super) const fn of_message(text: String, message: ShownMessage) -> Self {
        Self { text, what: Deed::Message(message) }
    }

    pub(super) const fn of_event(text: String, node: String, kind: String) -> Self {
        Self { text, what: Deed::Event { node, kind } }
    }
}

impl Deed {
    /// True if this may be a consequence of `earlier`.
    fn may_follow_from(&self, earlier: &Self) -> bool {
        match (earlier, self) {
            (Self::Message(earlier), Self::Message(later)) if earlier.call == later.call => {
                // Calls of one kind are under way side by side. A response needs only its request.
                let is_reverse = earlier.to == later.from && earlier.from == later.to;
                is_reverse && !earlier.is_response && later.is_response
            }
            (Self::Message(earlier), Self::Message(later)) => earlier.to == later.from,
            (Self::Message(message), Self::Event { node, .. }) => {
                message.to == *node || message.from == *node
            }
            (Self::Event { node, .. }, Self::Message(message)) => message.from == *node,
            (Self::Event { node, kind }, Self::Event { node: later_node, kind: later_kind }) => {
                // A node does the same for several members or keys in any order.
                node == later_node && kind != later_kind
            }
        }
    }
}

/// The texts of `entries`, which are in the order of their times.
pub(super) fn in_rounds(entries: Vec<Entry>) -> Vec<String> {
    let mut placed: Vec<(usize, Entry)> = Vec::new();
    for entry in entries {
        // Nodes repeat what gets no response. Once is enough for each step of the script.
        if placed.iter().any(|(_, earlier)| earlier.text == entry.text) {
            continue;
        }
        let causes = placed.iter().filter(|(_, earlier)| entry.what.may_follow_from(&earlier.what));
        let round = causes.map(|(round, _)| round + 1).max().unwrap_or(0);
        placed.push((round, entry));
    }
    let mut lines = Vec::from_iter(placed.into_iter().map(|(round, entry)| (round, entry.text)));
    lines.sort();
    lines.into_iter().map(|(_, text)| text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(from: &str, to: &str, call: &str, is_response: bool) -> Entry {
        let text = format!("{from} -> {to}: {}", if is_response { "Stored" } else { call });
        let [from, to, call] = [from, to, call].map(str::to_owned);
        Entry::of_message(text, ShownMessage { from, to, call, is_response })
    }

    fn event(node: &str, kind: &str) -> Entry {
        Entry::of_event(format!("{node} {kind}"), node.to_owned(), kind.to_owned())
    }

    #[test]
    fn each_interleaving_of_two_calls_has_the_same_transcript() {
        let copy =
            [message("n1", "n2", "Replicate", false), message("n2", "n1", "Replicate", true)];
        let hint = [
            message("n1", "n4", "KeepHint", false),
            event("n4", "hint_stored"),
            message("n4", "n1", "KeepHint", true),
        ];
        // Both requests leave before a response arrives.
        for (request, response) in [(0, 2), (0, 3), (0, 4), (1, 2), (1, 3), (1, 4)] {
            let mut entries = hint.to_vec();
            entries.insert(request, copy[0].clone());
            entries.insert(response, copy[1].clone());
            let expected = [
                "n1 -> n2: Replicate",
                "n1 -> n4: KeepHint",
                "n2 -> n1: Stored",
                "n4 hint_stored",
                "n4 -> n1: Stored",
            ];
            assert_eq!(in_rounds(entries), expected, "{request} {response}");
        }
    }

    #[test]
    fn an_ack_before_its_cause_changes_the_transcript() {
        let stored = event("n4", "hint_stored");
        let ack = message("n4", "n1", "KeepHint", true);
        assert_ne!(in_rounds(vec![stored.clone(), ack.clone()]), in_rounds(vec![ack, stored]));
    }
}
