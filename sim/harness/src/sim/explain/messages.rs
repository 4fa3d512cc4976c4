//! Puts the packets of a run together to messages.

use std::collections::BTreeMap;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use starling_world::capture::{Kind, Seen};

use crate::page::sequence::{Decoded, Decoder};
use crate::text::{MESSAGE_CHARS_MAX, as_text};

/// So much of a message is searched for values.
const SEARCHED_BYTES: usize = 16 << 10;

/// What one machine has sent to another at one moment.
pub(super) struct Message {
    pub(super) sent_ns: u64,
    /// When the last of its bytes could be read. `None`: never.
    pub(super) arrived_ns: Option<u64>,
    pub(super) machines: [u32; 2],
    pub(super) text: String,
    pub(super) bytes: Vec<u8>,
    /// The number of its connection, and whether it comes from the server.
    pub(super) flow: (usize, bool),
}

impl Message {
    /// True if it has one of the [`forms`] of a value, also where its text is cut.
    pub(super) fn has(&self, forms: &[String]) -> bool {
        let sent = String::from_utf8_lossy(&self.bytes[..self.bytes.len().min(SEARCHED_BYTES)]);
        forms.iter().any(|form| self.text.contains(form) || sent.contains(form))
    }
}

/// `value` itself, and the letters that it gives at each of its three places within base64.
pub(super) fn forms(value: &str) -> impl Iterator<Item = String> {
    let encoded = move |before: usize| {
        let whole = STANDARD_NO_PAD.encode(" ".repeat(before) + value);
        whole[(before * 8).div_ceil(6)..(before + value.len()) * 8 / 6].to_owned()
    };
    (0..3).map(encoded).chain([value.to_owned()])
}

/// One direction of a connection.
#[derive(Default)]
struct Stream {
    machines: [u32; 2],
    bytes: Vec<u8>,
    /// How far it was sent, and how far it had arrived without a gap, with the times.
    sent: Vec<(usize, u64)>,
    arrived: Vec<(usize, u64)>,
    /// The starts and ends of what has arrived behind a gap.
    early: BTreeMap<usize, usize>,
    /// The first reset: when it was sent, and when one arrived.
    reset_ns: [Option<u64>; 2],
    is_open: bool,
    port: u16,
    flow: (usize, bool),
}

/// All messages between machines, in the order in which they were sent.
pub(super) fn of(packets: &[Seen], decoder: Option<Decoder>) -> Vec<Message> {
    let (mut connections, mut all) = (BTreeMap::<usize, [Stream; 2]>::new(), Vec::<Message>::new());
    let mut datagrams = BTreeMap::new();
    for seen @ Seen { at_ns, flow, data, machines, .. } in
        packets.iter().filter(|one| one.machines[0] != one.machines[1])
    {
        let key = (flow.source, flow.target, data);
        if seen.kind != Kind::Datagram {
            connections.entry(flow.connection).or_default()[usize::from(flow.is_reply)].add(seen);
        } else if !seen.is_arrival {
            datagrams.entry(key).or_insert_with(Vec::new).push(all.len());
            all.push(Message {
                sent_ns: *at_ns,
                arrived_ns: None,
                machines: *machines,
                flow: (usize::MAX, false),
                text: format!("UDP: {}", as_text(data)),
                bytes: data.to_vec(),
            });
        } else if let Some(place) = datagrams.get_mut(&key).and_then(Vec::pop) {
            all[place].arrived_ns = Some(*at_ns);
        }
    }
    for streams in connections.values() {
        let decoded = decoder
            .map(|decode| decode([&streams[0].bytes, &streams[1].bytes]))
            .unwrap_or_default();
        all.extend(
            streams.iter().zip(decoded).flat_map(|(stream, decoded)| stream.messages(decoded)),
        );
    }
    all.sort_by_key(|message| message.sent_ns);
    all
}

impl Stream {
    fn add(&mut self, seen: &Seen) {
        let (start, end) = (seen.offset as usize, seen.offset as usize + seen.data.len());
        (self.machines, self.port) = (seen.machines, seen.flow.source.port());
        self.flow = (seen.flow.connection, seen.flow.is_reply);
        self.is_open |= seen.kind == Kind::Syn;
        if seen.kind == Kind::Reset {
            self.reset_ns[usize::from(seen.is_arrival)].get_or_insert(seen.at_ns);
        } else if start < end && seen.is_arrival {
            self.early.insert(start, end);
            let mut whole = self.arrived.last().map_or(0, |last| last.0);
            while let Some(next) = self.early.first_entry().filter(|next| *next.key() <= whole) {
                whole = whole.max(next.remove());
            }
            self.arrived.push((whole, seen.at_ns));
        } else if start < end && start == self.bytes.len() {
            self.bytes.extend_from_slice(&seen.data);
            self.sent.pop_if(|last| last.1 == seen.at_ns);
            self.sent.push((end, seen.at_ns));
        }
    }

    /// What is behind the `decoded` part is shown as it was written.
    fn messages(&self, mut decoded: Decoded) -> Vec<Message> {
        for (end, _) in &self.sent {
            let start = decoded.last().map_or(0, |last| last.0.end);
            decoded
                .extend((start < *end).then(|| (start..*end, as_text(&self.bytes[start..*end]))));
        }
        let time = |marks: &[(usize, u64)], end: usize| {
            marks.get(marks.partition_point(|mark| mark.0 < end)).map(|mark| mark.1)
        };
        let sent_ns = |part: &(Range<usize>, String)| time(&self.sent, part.0.start + 1);
        decoded.retain(|(_, text)| !text.is_empty());
        let message = |parts: &[(Range<usize>, String)]| {
            let texts =
                Vec::from_iter(parts.iter().take(MESSAGE_CHARS_MAX).map(|(_, text)| text.as_str()));
            Some(Message {
                sent_ns: sent_ns(parts.first()?)?,
                arrived_ns: time(&self.arrived, parts.last()?.0.end),
                machines: self.machines,
                flow: self.flow,
                bytes: self.bytes[parts.first()?.0.start..parts.last()?.0.end].to_vec(),
                text: as_text(texts.join(" | ").as_bytes()),
            })
        };
        let reset = self.reset_ns[0].map(|sent_ns| Message {
            sent_ns,
            arrived_ns: self.reset_ns[1],
            machines: self.machines,
            flow: self.flow,
            bytes: Vec::new(),
            text: if self.is_open {
                "(resets the connection)".to_owned()
            } else {
                format!("(port {} is closed)", self.port)
            },
        });
        decoded
            .chunk_by(|one, next| sent_ns(one) == sent_ns(next))
            .filter_map(message)
            .chain(reset)
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_found_at_each_place_in_base64() {
        for before in ["", "[", "[[", "[[["] {
            let sent = STANDARD_NO_PAD.encode(format!("{before}641417435]"));
            let has = |value| forms(value).any(|form| sent.contains(&form));
            assert!(has("641417435") && !has("641427435"), "{before}");
        }
    }
}
