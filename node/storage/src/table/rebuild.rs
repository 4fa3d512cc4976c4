//! Rebuilds the index of a table whose footer, index or properties are damaged.
//!
//! Each block has its length and a checksum that covers the table's id and the block's offset. So
//! the blocks can be found without an index. Behind a damaged one, each offset is tried.

use bytes::{Bytes, BytesMut};

use super::block::{self, Block};
use super::index::Index;
use super::{Origin, Properties};
use starling_domain::key::Key;

/// Bytes that only look like blocks may cost this many passes over the file.
const PASSES_MAX: usize = 256;

/// Finds the whole blocks in `file`, which should have the properties `expected`. Returns their
/// index and properties; `None`: there is none.
pub(super) fn rebuild(
    file: &Bytes,
    origin: Origin,
    expected: Properties,
) -> Option<(Index, Properties)> {
    let mut index = Index::default();
    let mut previous: Option<Key> = None;
    let (mut at, mut entries, mut checked_bytes) = (0, 0, 0);
    while at < file.len() && entries < expected.entries && checked_bytes / PASSES_MAX < file.len() {
        let stored_bytes = block::claimed_bytes(&file[at..]).unwrap_or(0);
        checked_bytes += stored_bytes;
        let keys = keys_of(origin, at as u64, &file.slice(at..at + stored_bytes));
        let fits = |first: &Key, last: &Key| {
            previous.as_ref() < Some(first) && expected.first <= *first && *last <= expected.last
        };
        let keys = keys.unwrap_or_default();
        match keys.first().zip(keys.last()).filter(|(first, last)| fits(first, last)) {
            Some((first, last)) => {
                index.push_at(at as u64, previous.as_ref(), first, stored_bytes);
                previous = Some(last.clone());
                entries += keys.len() as u64;
                at += stored_bytes;
            }
            None => at += 1,
        }
    }
    let properties = Properties { entries, blocks: index.len() as u64, ..expected };
    (entries > 0).then_some((index, properties))
}

/// The keys of the block `stored`, which is at offset `at`; `None`: it is no whole block.
fn keys_of(origin: Origin, at: u64, stored: &Bytes) -> Option<Vec<Key>> {
    let block = Block::new(block::unpack(origin, at, stored, BytesMut::zeroed).ok()?).ok()?;
    let mut walk = block.walk_all().ok()?;
    let mut keys = Vec::new();
    while let Some(place) = walk.next(&block).ok()? {
        keys.push(block.key(&place).ok()?);
    }
    keys.is_sorted().then_some(keys)
}
