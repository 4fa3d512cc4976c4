//! Picks the decoder of a connection, and keeps the bytes of frames that are not whole yet.

use super::http1::{Http1, http_target};
use super::{Detector, Frame, Next, Protocol};
use crate::plan::DECODERS;

/// A protocol is given up if it finds no frame in so many writes in a row, or bytes.
const PENDING_WRITES_MAX: u32 = 64;
const PENDING_BYTES_MAX: usize = 1 << 20;
/// So many responses to earlier requests may come during a large frame.
const SKIPPED_TURNS_MAX: u32 = 4;

/// Reads both directions of one connection.
pub(crate) struct Reader {
    settings: Settings,
    /// `None`: no decoder knows the connection.
    protocol: Option<Box<dyn Protocol>>,
    is_new: bool,
    /// The client's, and the server's.
    pending: [Pending; 2],
}

/// How the connections of a run are read. A plan names its steps, so it fixes this.
#[derive(Clone, Copy, Default)]
pub(crate) struct Settings {
    pub(crate) detector: Option<Detector>,
    /// The latest [edition](Protocol::edition) of the decoders that count.
    pub(crate) edition: u8,
    /// Decoding goes on behind a frame that is too large to keep.
    pub(crate) skips_large: bool,
}

/// What one write has completed.
#[derive(Default)]
pub(crate) struct Reading {
    pub(crate) frames: Vec<Frame>,
    /// So many bytes of earlier writes come before it. The first frame begins with those.
    pub(crate) earlier_len: usize,
    pub(crate) rest: Rest,
    /// Before this write, the server was not in the middle of a frame.
    pub(crate) was_server_between_frames: bool,
}

/// What becomes of the bytes behind the last frame of a write.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Rest {
    #[default]
    Nothing,
    /// They wait for more.
    Pending,
    /// They belong to a frame that is too large to keep.
    Skipped,
    Undecoded,
}

/// The beginning of a frame that is not whole yet.
#[derive(Default)]
struct Pending {
    bytes: Vec<u8>,
    writes: u32,
    /// How often the other side has taken its turn since the frame began.
    turns: u32,
    /// The other side has written since the last write of this one.
    is_answered: bool,
    /// The frame is too large to keep, and is skipped.
    is_skipped: bool,
    /// The last frame [is cut](Frame::is_cut).
    is_cut: bool,
}

impl Reader {
    pub(crate) fn new(settings: Settings) -> Self {
        Self { settings, protocol: None, is_new: true, pending: Default::default() }
    }

    /// A reader that no plan depends on.
    pub(crate) fn newest(detector: Option<Detector>) -> Self {
        Self::new(Settings { detector, edition: DECODERS, skips_large: true })
    }

    pub(crate) fn read(&mut self, is_reply: bool, bytes: &[u8]) -> Reading {
        if self.settings.skips_large && self.protocol.is_some() && self.skips(is_reply) {
            return Reading { rest: Rest::Skipped, ..Reading::default() };
        }
        self.detect(is_reply, bytes);
        let server = &self.pending[1];
        let was_server_between_frames = server.bytes.is_empty() && !server.is_cut;
        let reading = match &mut self.protocol {
            Some(own) => self.pending[usize::from(is_reply)].read(&mut **own, is_reply, bytes),
            None => Reading { rest: Rest::Undecoded, ..Reading::default() },
        };
        if reading.rest == Rest::Undecoded {
            (self.protocol, self.pending) = Default::default();
        }
        Reading { was_server_between_frames, ..reading }
    }

    /// See [`Protocol::error_response`].
    pub(crate) fn error_response(&self, stream: u32, status: u32) -> Vec<u8> {
        self.protocol.as_ref().map(|own| own.error_response(stream, status)).unwrap_or_default()
    }

    /// HTTP/1 may also begin later, as in a tunnel.
    fn detect(&mut self, is_reply: bool, bytes: &[u8]) {
        let is_new = std::mem::replace(&mut self.is_new, false);
        if self.protocol.is_none() && !is_reply && http_target(bytes).is_some() {
            self.protocol = Some(Box::new(Http1::default()));
        } else if is_new {
            let found = self.settings.detector.and_then(|detect| detect(is_reply, bytes));
            self.protocol = found.filter(|own| own.edition() <= self.settings.edition);
        }
    }

    /// True if the next write is more of a frame that is too large to decode. Such a frame ends
    /// when the other side responds. If that has responded all along, the protocol is another one.
    fn skips(&mut self, is_reply: bool) -> bool {
        self.pending[usize::from(!is_reply)].is_answered = true;
        let own = &mut self.pending[usize::from(is_reply)];
        let is_answered = std::mem::take(&mut own.is_answered);
        if own.is_stuck() && own.turns <= SKIPPED_TURNS_MAX {
            *own = Pending { is_skipped: true, ..Pending::default() };
        }
        own.turns = if own.bytes.is_empty() { 0 } else { own.turns + u32::from(is_answered) };
        own.is_skipped &= !is_answered;
        own.is_skipped
    }
}

impl Pending {
    const fn is_stuck(&self) -> bool {
        self.writes >= PENDING_WRITES_MAX || self.bytes.len() > PENDING_BYTES_MAX
    }

    fn read(&mut self, protocol: &mut dyn Protocol, is_reply: bool, bytes: &[u8]) -> Reading {
        let mut reading = Reading { earlier_len: self.bytes.len(), ..Reading::default() };
        if self.is_stuck() {
            return Reading { rest: Rest::Undecoded, ..reading };
        }
        self.bytes.extend_from_slice(bytes);
        let (mut start, mut was_empty) = (0, false);
        while start < self.bytes.len() && reading.rest == Rest::Nothing {
            match protocol.next(is_reply, &self.bytes[start..]) {
                // A second frame without bytes would be followed by a third.
                Next::Frame(frame) if was_empty && frame.len == 0 => reading.rest = Rest::Pending,
                Next::Frame(mut frame) if frame.len <= self.bytes.len() - start => {
                    (start, was_empty) = (start + frame.len, frame.len == 0);
                    self.is_cut = frame.is_cut;
                    frame.mask_secrets();
                    reading.frames.push(frame);
                }
                Next::Frame(_) | Next::Partial => reading.rest = Rest::Pending,
                Next::Foreign => reading.rest = Rest::Undecoded,
            }
        }
        self.bytes.drain(..start);
        self.writes = if start == 0 { self.writes + 1 } else { 0 };
        reading
    }
}
