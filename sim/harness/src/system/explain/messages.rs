//! Puts the packets of a run together to messages.

use std::collections::BTreeMap;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use starling_world::capture::{Kind, Seen};

use crate::run::decode::names::is_tls;
use crate::run::decode::reader::{Reader, Rest};
use crate::run::decode::{Detector, FrameKind};
use crate::text::{MESSAGE_CHARS_MAX, as_text};

/// So much of a message is searched for values.
const SEARCHED_BYTES: usize = 16 << 10;

/// The messages of one direction of a connection, in their order: their bytes and their words.
type Decoded = Vec<(Range<usize>, String)>;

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
pub(super) fn of(packets: &[Seen], detector: Option<Detector>) -> Vec<Message> {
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
        let decoded = decode(streams, detector);
        all.extend(
            streams.iter().zip(decoded).flat_map(|(stream, decoded)| stream.messages(decoded)),
        );
    }
    all.sort_by_key(|message| message.sent_ns);
    all
}

/// Reads what the client and the server have sent, in the order of its times.
fn decode(streams: &[Stream; 2], detector: Option<Detector>) -> [Decoded; 2] {
    let mut writes = Vec::new();
    for (side, stream) in streams.iter().enumerate() {
        let mut start = 0;
        for (end, at_ns) in &stream.sent {
            writes.push((*at_ns, side, start..*end));
            start = *end;
        }
    }
    writes.sort_by_key(|(at_ns, side, _)| (*at_ns, *side));
    let (mut reader, mut decoded) = (Reader::newest(detector), [Vec::new(), Vec::new()]);
    for (_, side, write) in writes {
        let (stream, own) = (&streams[side], &mut decoded[side]);
        let reading = reader.read(side == 1, &stream.bytes[write.clone()]);
        let mut start = write.start - reading.earlier_len;
        stream.show_as_written(own, start);
        for frame in reading.frames {
            let end = start + frame.len;
            match own.last_mut() {
                Some(last) if matches!(frame.kind, FrameKind::Rest) => {
                    extend(last, end, &frame.text)
                }
                Some(_) | None => own.push((start..end, frame.text)),
            }
            start = end;
        }
        if reading.rest == Rest::Skipped {
            stream.show_as_written(own, write.end);
        }
    }
    for (stream, own) in streams.iter().zip(&mut decoded) {
        stream.show_as_written(own, stream.bytes.len());
    }
    decoded
}

/// Adds the bytes up to `end` to a message, and as much of their `text` as it has room for.
fn extend((bytes, words): &mut (Range<usize>, String), end: usize, text: &str) {
    bytes.end = end;
    if !text.is_empty() && words.len() < MESSAGE_CHARS_MAX {
        words.extend([if words.contains(": ") { " " } else { ": " }, text]);
    }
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

    /// Adds the bytes between the end of `decoded` and `until`, which no decoder has read.
    fn show_as_written(&self, decoded: &mut Decoded, until: usize) {
        let mut start = decoded.last().map_or(0, |last| last.0.end);
        while start < until {
            let end = self.sent[self.sent.partition_point(|mark| mark.0 <= start)].0.min(until);
            let bytes = &self.bytes[start..end];
            // The writes of TLS may end within a record.
            let has_tls = is_tls(bytes) || decoded.last().is_some_and(|last| self.is_tls_at(last));
            let text = if has_tls { format!("TLS, {} bytes", bytes.len()) } else { as_text(bytes) };
            decoded.push((start..end, text));
            start = end;
        }
    }

    fn is_tls_at(&self, (bytes, _): &(Range<usize>, String)) -> bool {
        is_tls(&self.bytes[bytes.clone()])
    }

    fn messages(&self, mut decoded: Decoded) -> Vec<Message> {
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
