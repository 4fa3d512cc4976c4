//! Encodes a manifest's header and edits; the [parent](super) has the layout.

use bytes::{BufMut, BytesMut};

use super::edit::Change;
use crate::log::format::{NoHeader, header_checksum, u32_at, u64_at};
use starling_domain::causality::NodeId;
use starling_domain::codec::{DecodeError, Decoder};

pub(crate) const HEADER_BYTES: usize = 40;
pub(crate) const EDIT_HEADER_BYTES: usize = 32;
pub(crate) const MANIFEST_VERSION: u32 = 1;

const MAGIC: &[u8; 8] = b"\xffSTARMAN";
pub(crate) const EDIT_MAGIC: [u8; 4] = [0xff, 0xed, 0x17, 0x81];

/// The header of a manifest; the [parent](super) explains the fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) number: u64,
    pub(crate) folder: NodeId,
    pub(crate) nonce: u64,
}

impl Header {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        let start = out.len();
        out.put_slice(MAGIC);
        out.put_u32(MANIFEST_VERSION);
        out.put_u32(0);
        out.put_u64(self.number);
        out.put_u64(self.folder.0);
        out.put_u64(self.nonce);
        let header = &mut out[start..];
        assert_eq!(header.len(), HEADER_BYTES, "the layout in the module says otherwise");
        let crc = header_checksum(header);
        header[12..16].copy_from_slice(&crc.to_be_bytes());
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, NoHeader> {
        let Some(bytes) = bytes.get(..HEADER_BYTES) else { return Err(NoHeader::Unreadable) };
        if bytes[..8] != MAGIC[..] || header_checksum(bytes) != u32_at(bytes, 12) {
            return Err(NoHeader::Unreadable);
        }
        if u32_at(bytes, 8) != MANIFEST_VERSION {
            return Err(NoHeader::Version(u32_at(bytes, 8)));
        }
        Ok(Self {
            number: u64_at(bytes, 16),
            folder: NodeId(u64_at(bytes, 24)),
            nonce: u64_at(bytes, 32),
        })
    }
}

/// Appends an edit with `changes`.
pub(crate) fn encode_edit(number: u64, nonce: u64, changes: &[Change], out: &mut BytesMut) {
    let start = out.len();
    out.put_slice(&EDIT_MAGIC);
    out.put_u32(0);
    out.put_u32(0);
    out.put_u32(u32::try_from(changes.len()).expect("far fewer than 2^32 tables"));
    out.put_u64(number);
    out.put_u64(nonce);
    for change in changes {
        change.encode(out);
    }
    let edit = &mut out[start..];
    let body = u32::try_from(edit.len() - EDIT_HEADER_BYTES).expect("an edit is below 4 GiB");
    edit[8..12].copy_from_slice(&body.to_be_bytes());
    let crc = crc32fast::hash(&edit[8..]);
    edit[4..8].copy_from_slice(&crc.to_be_bytes());
}

/// An edit with the right checksum, not decoded yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Edit<'a> {
    pub(crate) number: u64,
    pub(crate) nonce: u64,
    count: u32,
    body: &'a [u8],
}

impl<'a> Edit<'a> {
    /// Reads the edit at the front of `bytes`; `None` if there is none.
    pub(crate) fn at_front(bytes: &'a [u8]) -> Option<Self> {
        let header = bytes.get(..EDIT_HEADER_BYTES)?;
        if header[..4] != EDIT_MAGIC {
            return None;
        }
        let end = EDIT_HEADER_BYTES.checked_add(u32_at(header, 8) as usize)?;
        let edit = bytes.get(..end)?;
        (crc32fast::hash(&edit[8..]) == u32_at(header, 4)).then(|| Self {
            number: u64_at(header, 16),
            nonce: u64_at(header, 24),
            count: u32_at(header, 12),
            body: &edit[EDIT_HEADER_BYTES..],
        })
    }

    /// Size of the edit with its header.
    pub(crate) fn total_bytes(&self) -> usize {
        EDIT_HEADER_BYTES + self.body.len()
    }

    /// Gives each change to `apply`, in order.
    ///
    /// # Errors
    /// [`DecodeError`]: the checksum is right, so another release or a bug wrote this.
    pub(crate) fn changes(
        &self,
        mut apply: impl FnMut(&Change) -> Result<(), DecodeError>,
    ) -> Result<(), DecodeError> {
        let mut from = Decoder::new(self.body);
        for _ in 0..self.count {
            apply(&Change::decode(&mut from)?)?;
        }
        from.finish()
    }
}
