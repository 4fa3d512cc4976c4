//! Finds the messages in the bytes of a connection, for the steps of a run and for its page.
//!
//! Each protocol has one decoder, which implements [`Protocol`]. HTTP/1 is built in, and a system
//! may add others through a [`Detector`]. A [`Reader`](reader::Reader) picks the decoder of a
//! connection, and bounds what is kept for it.
//!
//! The bytes come from the programs under test. No bytes may make a decoder panic, and its own
//! memory must have a bound.

mod http1;
pub(crate) mod names;
pub(crate) mod reader;

pub(crate) use self::http1::http_target;
use self::reader::Reader;
use crate::report::steps::{Effect, Medium};
use crate::secrets::masked;

/// The decoder of one connection. It gets the writes of both sides in the order of their times.
pub trait Protocol: Send {
    /// The frame with which `bytes` begin. The next call for that side gets the rest again.
    fn next(&mut self, is_reply: bool, bytes: &[u8]) -> Next;

    /// The bytes with which a proxy fails the request on `stream`, before it closes the connection.
    /// Only messages of HTTP are asked for that.
    fn error_response(&self, _stream: u32, _status: u32) -> Vec<u8> {
        Vec::new()
    }

    /// The first `decoders` of a plan that has this one. Older plans name its steps by their sizes.
    fn edition(&self) -> u8 {
        0
    }
}

/// Gets the first write of a connection, and whether that is the server's. `None`: it does not know
/// the protocol.
pub type Detector = fn(bool, &[u8]) -> Option<Box<dyn Protocol>>;

/// What a decoder finds at the beginning of some bytes.
#[derive(Debug)]
pub enum Next {
    /// A whole frame.
    Frame(Frame),
    /// More bytes may complete a frame.
    Partial,
    /// The connection goes on in another protocol, such as TLS, or it cannot be followed.
    Foreign,
}

/// A piece of one direction of a connection.
#[derive(Debug)]
#[non_exhaustive]
pub struct Frame {
    /// The number of its bytes. It may be 0 if the next call takes some, or waits for more.
    pub len: usize,
    /// Its part in a message.
    pub kind: FrameKind,
    /// What it says, with its values. A frame without words is not shown.
    pub text: String,
    /// Tells apart the requests that share the connection.
    pub stream: u32,
    /// The words that can tell it from other requests with the same name.
    pub operation: String,
    /// Its sender must go on with more of its bytes, so nobody else can speak in that place now.
    pub is_cut: bool,
}

/// The part of a frame in a message.
#[derive(Debug)]
pub enum FrameKind {
    /// It begins a message.
    Begins(Heading),
    /// It has more bytes of the frame before it, such as a body behind its head.
    Rest,
    /// It is one more item of the latest message, such as a chunk.
    Item,
    /// No program has asked for it, such as `100 Continue` or an acknowledgement.
    Control,
}

/// What the beginning of a message tells.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Heading {
    /// What it asks for, without what varies between runs of the same code.
    pub name: String,
    /// What it can change.
    pub effect: Effect,
    /// [`Medium::Stream`], unless a proxy could fail it with a status.
    pub medium: Medium,
}

impl Frame {
    /// A frame on a connection that has one stream.
    pub const fn new(len: usize, kind: FrameKind, text: String) -> Self {
        Self { len, kind, text, stream: 0, operation: String::new(), is_cut: false }
    }

    /// Its words go into plans and pages.
    fn mask_secrets(&mut self) {
        self.text = masked(std::mem::take(&mut self.text));
        if let FrameKind::Begins(heading) = &mut self.kind {
            heading.name = masked(std::mem::take(&mut heading.name));
        }
    }

    /// A whole message. Without any `text`, it is a [`FrameKind::Control`].
    pub fn message(len: usize, text: String, name: &str, effect: Effect) -> Self {
        let kind = match text.is_empty() {
            true => FrameKind::Control,
            false => FrameKind::Begins(Heading::new(names::name_of(name), effect, Medium::Stream)),
        };
        Self::new(len, kind, text)
    }
}

impl Heading {
    /// A heading with these fields.
    pub const fn new(name: String, effect: Effect, medium: Medium) -> Self {
        Self { name, effect, medium }
    }
}

/// The frames in the `writes` of one connection, each with whether it is the server's. This is what
/// steps and pages get, so the tests of a decoder use it.
pub fn frames_of(writes: &[(bool, &[u8])], detector: Option<Detector>) -> Vec<(bool, Frame)> {
    let (mut reader, mut all) = (Reader::newest(detector), Vec::new());
    for (is_reply, bytes) in writes {
        for frame in reader.read(*is_reply, bytes).frames {
            all.push((*is_reply, frame));
        }
    }
    all
}
