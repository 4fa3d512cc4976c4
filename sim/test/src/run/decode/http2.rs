//! HTTP/2 without TLS (RFC 9113), and the calls of gRPC in it.
//!
//! A request is named as in HTTP/1, and a call of gRPC by its method. In a call that streams, each
//! later message is a step of its own. The data of a stream is not kept, so it may have any size.

use std::collections::BTreeMap;

use starling_harness::internal::{
    Effect, Frame, FrameKind, Heading, Medium, Next, Protocol, as_text, grpc_status, name_of,
    without_query,
};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADER_BYTES: usize = 9;
/// The most bytes of a block of headers, and of the table with which those are compressed.
const BLOCK_BYTES_MAX: usize = 256 << 10;
/// The most streams that are remembered.
const STREAMS_MAX: usize = 1_024;

/// The types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PUSH_PROMISE: u8 = 5;
const GOAWAY: u8 = 7;
const CONTINUATION: u8 = 9;

/// Their flags.
const END_STREAM: u8 = 0x01;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

pub(super) struct Http2 {
    has_preface: bool,
    /// The client's, and the server's.
    sides: [Side; 2],
    streams: BTreeMap<u32, Stream>,
}

struct Side {
    hpack: loona_hpack::Decoder<'static>,
    /// The fragments of a block of headers that has not ended.
    block: Vec<u8>,
    data: Option<Data>,
}

/// What is left of a frame of data.
#[derive(Clone, Copy)]
struct Data {
    stream: u32,
    /// With the padding.
    left: usize,
    padding: usize,
}

#[derive(Default)]
struct Stream {
    name: String,
    is_grpc: bool,
    has_response: bool,
    messages: [Messages; 2],
}

/// Finds the messages of gRPC in the data of one direction. Each has a flag and its length first.
#[derive(Default)]
struct Messages {
    count: u64,
    prefix: Vec<u8>,
    left: usize,
}

/// The first nine bytes of a frame.
#[derive(Clone, Copy)]
struct Header {
    len: usize,
    kind: u8,
    flags: u8,
    stream: u32,
}

/// The headers that say what a request or a response is.
#[derive(Default)]
struct Fields {
    method: String,
    path: String,
    status: String,
    content_type: String,
    grpc_status: String,
    grpc_message: String,
}

/// True if a connection of HTTP/2 begins with `bytes`. A server need not wait for its client.
pub(super) fn is_opening(is_reply: bool, bytes: &[u8]) -> bool {
    if !is_reply {
        return bytes.starts_with(PREFACE);
    }
    Header::parse(bytes).is_some_and(|Header { len, kind, flags, stream }| {
        (kind, flags, stream) == (SETTINGS, 0, 0) && len % 6 == 0 && len < 256
    })
}

impl Protocol for Http2 {
    fn next(&mut self, is_reply: bool, bytes: &[u8]) -> Next {
        if !is_reply && !self.has_preface {
            self.has_preface = bytes.starts_with(PREFACE);
            return match self.has_preface {
                true => Next::Frame(control(PREFACE.len(), "")),
                false if PREFACE.starts_with(bytes) => Next::Partial,
                false => Next::Foreign,
            };
        } else if let Some(data) = self.sides[usize::from(is_reply)].data {
            return Next::Frame(self.data(is_reply, data, bytes));
        }
        let Some(header) = Header::parse(bytes) else { return Next::Partial };
        if header.kind == DATA {
            return self.begin_data(is_reply, header, &bytes[HEADER_BYTES..]);
        } else if header.len > BLOCK_BYTES_MAX {
            return Next::Foreign;
        }
        let len = HEADER_BYTES + header.len;
        let Some(payload) = bytes.get(HEADER_BYTES..len) else { return Next::Partial };
        let frame = match header.kind {
            HEADERS | PUSH_PROMISE | CONTINUATION => self.headers(is_reply, header, payload),
            RST_STREAM => Some(control(len, "(cancels a request)")),
            GOAWAY => Some(control(len, "(takes no more requests)")),
            _ => Some(control(len, "")),
        };
        frame.map_or(Next::Foreign, Next::Frame)
    }

    /// The server may not have sent its settings yet, and those must come first.
    fn error_response(&self, stream: u32, status: u32) -> Vec<u8> {
        let fields = if self.streams.get(&stream).is_some_and(|own| own.is_grpc) {
            let (code, name) = grpc_status(status);
            vec![
                (":status", "200".to_owned()),
                ("content-type", "application/grpc".to_owned()),
                ("grpc-status", code.to_string()),
                ("grpc-message", name.to_lowercase().replace('_', " ")),
            ]
        } else {
            let mut fields = vec![(":status", status.to_string())];
            fields.extend((status == 429).then(|| ("retry-after", "1".to_owned())));
            fields
        };
        // Literals that are not indexed do not depend on the server's table, nor change it.
        let mut block = Vec::new();
        for (name, value) in fields {
            block.push(0);
            for text in [name, &value] {
                block.push(text.len() as u8);
                block.extend(text.as_bytes());
            }
        }
        // Any stream may have had its effect, and there is no error of the protocol.
        let last_stream = [0x7f, 0xff, 0xff, 0xff, 0, 0, 0, 0];
        [
            encode(SETTINGS, 0, 0, &[]),
            encode(HEADERS, END_STREAM | END_HEADERS, stream, &block),
            encode(GOAWAY, 0, 0, &last_stream),
        ]
        .concat()
    }

    fn edition(&self) -> u8 {
        1
    }
}

impl Http2 {
    pub(super) fn new() -> Self {
        let side = || {
            let mut hpack = loona_hpack::Decoder::new();
            hpack.set_max_allowed_table_size(BLOCK_BYTES_MAX);
            Side { hpack, block: Vec::new(), data: None }
        };
        Self { has_preface: false, sides: [side(), side()], streams: BTreeMap::new() }
    }

    /// `None`: the frame is broken, and so is the table of all later headers.
    fn headers(&mut self, is_reply: bool, header: Header, payload: &[u8]) -> Option<Frame> {
        let (side, len) = (&mut self.sides[usize::from(is_reply)], HEADER_BYTES + header.len);
        side.block.extend(header.fragment(payload)?);
        if side.block.len() > BLOCK_BYTES_MAX {
            return None;
        } else if header.flags & END_HEADERS == 0 {
            let mut frame = control(len, "");
            frame.is_cut = true;
            return Some(frame);
        }
        let (mut fields, block) = (Fields::default(), std::mem::take(&mut side.block));
        side.hpack.decode_with_cb(&block, |name, value| fields.add(&name, &value)).ok()?;
        let mut frame = if is_reply {
            self.response(len, header.stream, &fields)
        } else {
            self.request(len, header.stream, &fields)
        };
        frame.stream = header.stream;
        Some(frame)
    }

    fn request(&mut self, len: usize, id: u32, fields: &Fields) -> Frame {
        let Fields { method, path, .. } = fields;
        if method.is_empty() {
            return Frame::new(len, FrameKind::Item, String::new());
        }
        let is_grpc = fields.content_type.starts_with("application/grpc");
        let text = format!("{} {path}", if is_grpc { "gRPC" } else { method });
        // The path of a method has no ids, but it may have a version.
        let name = if is_grpc { text.clone() } else { name_of(without_query(&text)) };
        if self.streams.len() == STREAMS_MAX {
            self.streams.pop_first();
        }
        let stream = Stream { name: name.clone(), is_grpc, ..Stream::default() };
        let is_read = ["GET", "HEAD", "OPTIONS"].contains(&method.as_str());
        let effect = if is_read { Effect::Read } else { Effect::Lasting };
        let heading = Heading::new(name, effect, stream.medium());
        self.streams.insert(id, stream);
        Frame::new(len, FrameKind::Begins(heading), text)
    }

    fn response(&mut self, len: usize, id: u32, fields: &Fields) -> Frame {
        let is_interim = fields.status.starts_with('1') || !fields.method.is_empty();
        let Some(stream) = self.streams.get_mut(&id).filter(|_| !is_interim) else {
            return control(len, "");
        };
        let text = match fields.grpc_status.as_str() {
            "" if stream.is_grpc && fields.status == "200" => String::new(),
            "" => fields.status.clone(),
            "0" => "OK".to_owned(),
            code => format!("error {code} {}", fields.grpc_message),
        };
        if std::mem::replace(&mut stream.has_response, true) {
            return Frame::new(len, FrameKind::Item, text);
        }
        let name = format!("{} {}", fields.status, fields.grpc_status);
        let heading = Heading::new(name, Effect::Lasting, stream.medium());
        Frame::new(len, FrameKind::Begins(heading), text)
    }

    /// Takes the header of a frame of data. `payload` is as much of the rest as has come.
    fn begin_data(&mut self, is_reply: bool, header: Header, payload: &[u8]) -> Next {
        let is_padded = header.flags & PADDED != 0;
        let padding = match payload.first() {
            _ if !is_padded => 0,
            Some(padding) => usize::from(*padding),
            None => return Next::Partial,
        };
        let left = header.len.checked_sub(is_padded.into());
        let Some(left) = left.filter(|left| padding <= *left) else { return Next::Foreign };
        let data = Data { stream: header.stream, left, padding };
        let mut frame = self.data(is_reply, data, &payload[usize::from(is_padded)..]);
        frame.len += HEADER_BYTES + usize::from(is_padded);
        Next::Frame(frame)
    }

    fn data(&mut self, is_reply: bool, data: Data, bytes: &[u8]) -> Frame {
        let (len, side) = (data.left.min(bytes.len()), usize::from(is_reply));
        let body = &bytes[..len.min(data.left.saturating_sub(data.padding))];
        self.sides[side].data = (len < data.left).then(|| Data { left: data.left - len, ..data });
        let mut kind = FrameKind::Item;
        if let Some(stream) = self.streams.get_mut(&data.stream).filter(|own| own.is_grpc) {
            let before = stream.messages[side].count;
            stream.messages[side].add(body);
            if before > 0 && stream.messages[side].count > before {
                let name = format!("more of {}", stream.name);
                kind = FrameKind::Begins(Heading::new(name, Effect::Lasting, Medium::Stream));
            }
        }
        let mut frame = Frame::new(len, kind, as_text(body));
        (frame.stream, frame.is_cut) = (data.stream, len < data.left);
        frame
    }
}

impl Stream {
    const fn medium(&self) -> Medium {
        if self.is_grpc { Medium::Grpc } else { Medium::Http2 }
    }
}

impl Messages {
    fn add(&mut self, mut bytes: &[u8]) {
        while let Some((byte, rest)) = bytes.split_first() {
            if self.left > 0 {
                let len = self.left.min(bytes.len());
                (self.left, bytes) = (self.left - len, &bytes[len..]);
                continue;
            }
            self.count += u64::from(self.prefix.is_empty());
            self.prefix.push(*byte);
            bytes = rest;
            if let [_, a, b, c, d] = self.prefix[..] {
                self.left = u32::from_be_bytes([a, b, c, d]) as usize;
                self.prefix.clear();
            }
        }
    }
}

impl Header {
    fn parse(bytes: &[u8]) -> Option<Self> {
        let [a, b, c, kind, flags, stream @ ..] = *bytes.first_chunk::<HEADER_BYTES>()?;
        let len = u32::from_be_bytes([0, a, b, c]) as usize;
        Some(Self { len, kind, flags, stream: u32::from_be_bytes(stream) & 0x7fff_ffff })
    }

    /// The part of its `payload` that belongs to a block of headers.
    fn fragment(self, mut payload: &[u8]) -> Option<&[u8]> {
        if self.kind != CONTINUATION && self.flags & PADDED != 0 {
            let padding = usize::from(*payload.split_off_first()?);
            payload = &payload[..payload.len().checked_sub(padding)?];
        }
        match self.kind {
            HEADERS if self.flags & PRIORITY != 0 => payload.get(5..),
            PUSH_PROMISE => payload.get(4..),
            _ => Some(payload),
        }
    }
}

impl Fields {
    /// Only the first value of each counts, so a block cannot expand to more than itself.
    fn add(&mut self, name: &[u8], value: &[u8]) {
        let field = match name {
            b":method" => &mut self.method,
            b":path" => &mut self.path,
            b":status" => &mut self.status,
            b"content-type" => &mut self.content_type,
            b"grpc-status" => &mut self.grpc_status,
            b"grpc-message" => &mut self.grpc_message,
            _ => return,
        };
        if field.is_empty() {
            *field = as_text(value);
        }
    }
}

fn control(len: usize, text: &str) -> Frame {
    Frame::new(len, FrameKind::Control, text.to_owned())
}

pub(super) fn encode(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let len = (payload.len() as u32).to_be_bytes();
    [&len[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}
