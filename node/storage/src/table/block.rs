//! A block of a table: packs, unpacks and searches it. The [parent](super) has the layout.
//!
//! Nothing here trusts what it reads. A checksum guards against accidents, not against a forged
//! file. So every offset is checked where it is used.

use std::cmp::Ordering;
use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};
use lz4_flex::block::{
    CompressTable, compress_into_with_table, decompress_into, get_maximum_output_size,
};

use super::Origin;
use starling_domain::codec::{DecodeError, Decoder, Encode};
use starling_domain::key::{Key, Token};

pub(super) const HEADER_BYTES: usize = 13;
/// Each 16th entry is a restart, which shares nothing. A search walks over at most this many heads.
const RESTART_EVERY: usize = 16;
const STORED: u8 = 0;
const LZ4: u8 = 1;
/// LZ4 cannot expand a block more than this. A header that claims more is refused before memory is
/// allocated for it.
const LZ4_RATIO_MAX: usize = 255;

/// After so many blocks in a row that did not shrink, only one in so many is tried. Keys are in the
/// order of their hashes, so all blocks of a table are much alike.
const TRY_EVERY: usize = 16;

/// What is wrong with a block, in words.
pub(super) type Flaw = &'static str;

/// Packs entries into a block. It is reused for the next block, to keep its memory.
pub(super) struct Builder {
    heads: Vec<u8>,
    objects: Vec<u8>,
    /// Offset of a head and of its object, each in its own buffer.
    restarts: Vec<(u32, u32)>,
    /// Name at the last restart.
    base: Vec<u8>,
    entries: usize,
    table: CompressTable,
    /// Blocks in a row that were stored as they are.
    stored_in_a_row: usize,
}

impl std::fmt::Debug for Builder {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Builder").field("entries", &self.entries).finish_non_exhaustive()
    }
}

impl Builder {
    pub(super) fn new() -> Self {
        Self {
            heads: Vec::new(),
            objects: Vec::new(),
            restarts: Vec::new(),
            base: Vec::new(),
            entries: 0,
            table: CompressTable::large(),
            stored_in_a_row: 0,
        }
    }

    /// Adds an entry. `put_object` appends its object.
    pub(super) fn push(&mut self, key: &Key, put_object: impl FnOnce(&mut Vec<u8>)) {
        let start = self.objects.len();
        put_object(&mut self.objects);
        let object_bytes = self.objects.len() - start;
        let mut shared = 0;
        if self.entries.is_multiple_of(RESTART_EVERY) {
            self.restarts.push((offset(self.heads.len()), offset(start)));
            self.base.clear();
            self.base.extend_from_slice(key.raw());
        } else {
            shared = self.base.iter().zip(key.raw()).take_while(|(a, b)| a == b).count();
        }
        let rest = &key.raw()[shared..];
        self.heads.put_u64(key.token().0);
        self.heads.put_varint(shared as u64);
        self.heads.put_varint(rest.len() as u64);
        self.heads.put_varint(object_bytes as u64);
        self.heads.put_slice(rest);
        self.entries += 1;
    }

    pub(super) fn payload_bytes(&self) -> usize {
        self.heads.len() + self.objects.len() + 8 * self.restarts.len() + 4
    }

    /// Appends the block to `out` and starts the next one. `at` is the block's offset in the file.
    /// Returns its size in the file and the size of its payload.
    pub(super) fn seal(&mut self, origin: Origin, at: u64, out: &mut BytesMut) -> (usize, usize) {
        let mut payload = std::mem::take(&mut self.heads);
        let objects_at = offset(payload.len());
        payload.append(&mut self.objects);
        for (head, object) in self.restarts.drain(..) {
            payload.put_u32(head);
            payload.put_u32(objects_at + object);
        }
        payload.put_u32(offset(self.entries));
        self.entries = 0;

        let start = out.len();
        let body = start + HEADER_BYTES;
        let misses = self.stored_in_a_row;
        let tries = misses < TRY_EVERY || misses.is_multiple_of(TRY_EVERY);
        out.resize(body + if tries { get_maximum_output_size(payload.len()) } else { 0 }, 0);
        let room = &mut out[body..];
        let packed = tries.then(|| compress_into_with_table(&payload, room, &mut self.table));
        let (kind, stored) = match packed {
            Some(Ok(packed)) if packed <= payload.len() - payload.len() / 8 => (LZ4, packed),
            Some(_) | None => {
                out.truncate(body);
                out.extend_from_slice(&payload);
                (STORED, payload.len())
            }
        };
        self.stored_in_a_row = if kind == STORED { misses + 1 } else { 0 };
        out.truncate(body + stored);
        let block = &mut out[start..];
        block[4] = kind;
        block[5..9].copy_from_slice(&offset(stored).to_be_bytes());
        block[9..13].copy_from_slice(&offset(payload.len()).to_be_bytes());
        let crc = checksum(origin, at, block);
        block[..4].copy_from_slice(&crc.to_be_bytes());
        let sizes = (block.len(), payload.len());
        payload.clear();
        self.heads = payload;
        sizes
    }
}

/// Converts an offset. An object has at most 1 GiB, and the object that fills a block closes it.
fn offset(n: usize) -> u32 {
    u32::try_from(n).expect("a block is far below 4 GiB")
}

fn checksum(origin: Origin, at: u64, block: &[u8]) -> u32 {
    let mut place = [0; 24];
    place[..8].copy_from_slice(&origin.folder.0.to_be_bytes());
    place[8..16].copy_from_slice(&origin.table.0.to_be_bytes());
    place[16..].copy_from_slice(&at.to_be_bytes());
    let mut crc = crc32fast::Hasher::new();
    crc.update(&place);
    crc.update(&block[4..]);
    crc.finalize()
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    bytes.get(at..)?.first_chunk().map(|four| u32::from_be_bytes(*four))
}

/// The length of the block at the front of `bytes`, by its header; `None`: no block is there.
pub(super) fn claimed_bytes(bytes: &[u8]) -> Option<usize> {
    let (stored, len) = (u32_at(bytes, 5)? as usize, u32_at(bytes, 9)? as usize);
    let is_header = match bytes[4] {
        STORED => stored == len,
        LZ4 => stored < len && len <= stored.saturating_mul(LZ4_RATIO_MAX),
        _ => false,
    };
    (is_header && stored > 0 && stored <= bytes.len() - HEADER_BYTES).then(|| HEADER_BYTES + stored)
}

/// Returns the payload of the block `stored`, which must come from offset `at` of its file. If the
/// block is not compressed, the payload shares its memory. Otherwise `allocate` returns the memory,
/// of at least the given length.
pub(super) fn unpack(
    origin: Origin,
    at: u64,
    stored: &Bytes,
    allocate: impl FnOnce(usize) -> BytesMut,
) -> Result<Bytes, Flaw> {
    let header = (u32_at(stored, 0), u32_at(stored, 5), u32_at(stored, 9));
    let ((Some(crc), Some(stored_len), Some(len)), Some(&kind)) = (header, stored.get(4)) else {
        return Err("it is shorter than its header");
    };
    if checksum(origin, at, stored) != crc {
        return Err("its checksum does not match");
    }
    unpack_parts(stored, kind, (stored_len, len), allocate)
}

/// Like [`unpack`], but does not check the checksum.
#[cfg(any(test, fuzzing))]
pub(super) fn unpack_unchecked(stored: &Bytes) -> Result<Bytes, Flaw> {
    match (stored.get(4), u32_at(stored, 5), u32_at(stored, 9)) {
        (Some(&kind), Some(stored_len), Some(len)) => {
            unpack_parts(stored, kind, (stored_len, len), BytesMut::zeroed)
        }
        (_, _, _) => Err("it is shorter than its header"),
    }
}

fn unpack_parts(
    stored: &Bytes,
    kind: u8,
    (stored_len, len): (u32, u32),
    allocate: impl FnOnce(usize) -> BytesMut,
) -> Result<Bytes, Flaw> {
    let payload = &stored[HEADER_BYTES..];
    if payload.len() as u64 != u64::from(stored_len) {
        return Err("its length differs from that in the index");
    }
    match kind {
        STORED if len == stored_len => Ok(stored.slice(HEADER_BYTES..)),
        LZ4 => {
            let len = len as usize;
            if len > payload.len().saturating_mul(LZ4_RATIO_MAX) {
                return Err("it claims to unpack to more than LZ4 allows");
            }
            let mut out = allocate(len);
            out.truncate(len);
            match decompress_into(payload, &mut out) {
                Ok(unpacked) if unpacked == len => Ok(out.freeze()),
                Ok(_) | Err(_) => Err("it cannot be unpacked"),
            }
        }
        _ => Err("it is packed in an unknown way"),
    }
}

/// An unpacked block.
#[derive(Clone, Debug)]
pub(super) struct Block {
    bytes: Bytes,
    entries: usize,
    /// Start of the objects.
    objects_at: usize,
    /// End of the objects and start of the restarts.
    restarts_at: usize,
}

/// The places of an entry's parts in its block.
#[derive(Clone, Debug)]
pub(super) struct Place {
    token: Token,
    /// Start of the name, which is that of the name at the restart.
    shared: Range<usize>,
    rest: Range<usize>,
    object: Range<usize>,
}

impl Block {
    /// Checks the payload's end, which says where everything is.
    pub(super) fn new(bytes: Bytes) -> Result<Self, Flaw> {
        const FLAW: Flaw = "its restarts are not valid";
        let count_at = bytes.len().checked_sub(4).ok_or(FLAW)?;
        let entries = u32_at(&bytes, count_at).ok_or(FLAW)? as usize;
        let restarts = entries.div_ceil(RESTART_EVERY);
        let restarts_at =
            restarts.checked_mul(8).and_then(|n| count_at.checked_sub(n)).ok_or(FLAW)?;
        let mut block = Self { bytes, entries, objects_at: 0, restarts_at };
        block.objects_at = block.restart(0)?.1;
        let valid = entries > 0 && block.objects_at <= restarts_at;
        if valid { Ok(block) } else { Err(FLAW) }
    }

    fn restart(&self, restart: usize) -> Result<(usize, usize), Flaw> {
        let at = self.restarts_at + 8 * restart;
        match (u32_at(&self.bytes, at), u32_at(&self.bytes, at + 4)) {
            (Some(head), Some(object)) => Ok((head as usize, object as usize)),
            (_, _) => Err("its restarts are not valid"),
        }
    }

    fn walk(&self, restart: usize) -> Result<Walk, Flaw> {
        let (head_at, object_at) = self.restart(restart)?;
        Ok(Walk { entry: restart * RESTART_EVERY, head_at, object_at, base: 0..0 })
    }

    pub(super) fn walk_all(&self) -> Result<Walk, Flaw> {
        self.walk(0)
    }

    /// Starts a walk at or before this key, at most 15 entries early.
    pub(super) fn seek(&self, token: Token, raw: &[u8]) -> Result<Walk, Flaw> {
        let (mut low, mut high) = (0, self.entries.div_ceil(RESTART_EVERY));
        while low < high {
            let middle = low + (high - low) / 2;
            let place = self.walk(middle)?.next(self)?.ok_or("its restarts are not valid")?;
            if self.order(&place, token, raw).is_le() { low = middle + 1 } else { high = middle }
        }
        self.walk(low.saturating_sub(1))
    }

    /// Compares the entry with a key's token and raw form.
    pub(super) fn order(&self, place: &Place, token: Token, raw: &[u8]) -> Ordering {
        place.token.cmp(&token).then_with(|| {
            let shared = &self.bytes[place.shared.clone()];
            let (front, back) = raw.split_at(shared.len().min(raw.len()));
            shared.cmp(front).then_with(|| self.bytes[place.rest.clone()].cmp(back))
        })
    }

    pub(super) fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// Returns the encoded object of the key with this token and raw form.
    pub(super) fn get(&self, token: Token, raw: &[u8]) -> Result<Option<&[u8]>, Flaw> {
        let mut walk = self.seek(token, raw)?;
        while let Some(place) = walk.next(self)? {
            match self.order(&place, token, raw) {
                Ordering::Less => {}
                Ordering::Equal => return Ok(Some(&self.bytes[place.object])),
                Ordering::Greater => return Ok(None),
            }
        }
        Ok(None)
    }

    /// Returns the entry's encoded object. It shares the block's memory.
    pub(super) fn object(&self, place: &Place) -> Bytes {
        self.bytes.slice(place.object.clone())
    }

    pub(super) fn key(&self, place: &Place) -> Result<Key, Flaw> {
        let mut raw = Vec::with_capacity(place.shared.len() + place.rest.len());
        raw.extend_from_slice(&self.bytes[place.shared.clone()]);
        raw.extend_from_slice(&self.bytes[place.rest.clone()]);
        Key::from_raw(place.token, raw.into()).map_err(|_| "one of its keys is not valid")
    }
}

#[derive(Clone, Debug)]
pub(super) struct Walk {
    entry: usize,
    head_at: usize,
    object_at: usize,
    /// Name at the last restart.
    base: Range<usize>,
}

impl Walk {
    /// Returns the next entry of `block`, the block that the walk was started on; `None` at its
    /// end. All places of the entry are within the block.
    pub(super) fn next(&mut self, block: &Block) -> Result<Option<Place>, Flaw> {
        const FLAW: Flaw = "one of its entries is not valid";
        if self.entry == block.entries {
            let whole = self.head_at == block.objects_at && self.object_at == block.restarts_at;
            return if whole { Ok(None) } else { Err("its entries do not fill it") };
        }
        let heads = block.bytes.get(self.head_at..block.objects_at).ok_or(FLAW)?;
        let mut from = Decoder::new(heads);
        let (token, shared, object_bytes, rest) = decode_head(&mut from).map_err(|_| FLAW)?;
        let rest_end = block.objects_at - from.remaining();
        let rest = rest_end - rest..rest_end;
        if self.entry.is_multiple_of(RESTART_EVERY) {
            let restart = block.restart(self.entry / RESTART_EVERY)?;
            if restart != (self.head_at, self.object_at) || shared != 0 {
                return Err(FLAW);
            }
            self.base = rest.clone();
        }
        let object_end = self.object_at.checked_add(object_bytes).ok_or(FLAW)?;
        let in_order = block.objects_at <= self.object_at && object_end <= block.restarts_at;
        if shared > self.base.len() || !in_order {
            return Err(FLAW);
        }
        let shared = self.base.start..self.base.start + shared;
        let place = Place { token, shared, rest, object: self.object_at..object_end };
        (self.entry, self.head_at, self.object_at) = (self.entry + 1, rest_end, object_end);
        Ok(Some(place))
    }
}

/// Decodes a head: token, shared length, object length, length of the rest of the name.
fn decode_head(from: &mut Decoder<'_>) -> Result<(Token, usize, usize, usize), DecodeError> {
    let length = |value: u64| usize::try_from(value).map_err(|_| DecodeError::Invalid("length"));
    let token = Token(from.u64("token")?);
    let shared = length(from.varint("shared")?)?;
    let rest = length(from.varint("rest")?)?;
    let object = length(from.varint("object")?)?;
    from.take(rest, "name")?;
    Ok((token, shared, object, rest))
}
