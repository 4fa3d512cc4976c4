//! Entry points for fuzzers: decode the parts of a table, without their checksums.
//!
//! The tests of tables change every byte of a whole file; these functions take one part alone.

use bytes::Bytes;

use super::block::{self, Block};
use super::filter::{Filter, Hashes};
use super::footer::Footer;
use super::index::Index;
use super::{Origin, Properties, TableId};
use starling_domain::causality::NodeId;

/// Decodes the bytes as a block and as an unpacked payload. All places in them must be valid.
pub fn table_block(bytes: &[u8]) {
    let bytes = Bytes::copy_from_slice(bytes);
    let origin = Origin { folder: NodeId(1), table: TableId(1) };
    block::unpack_unchecked(&bytes).map(search).ok();
    block::unpack(origin, 0, &bytes, bytes::BytesMut::zeroed).map(search).ok();
    search(bytes);
}

fn search(payload: Bytes) {
    let Ok(block) = Block::new(payload) else { return };
    let Ok(mut walk) = block.walk_all() else { return };
    while let Ok(Some(place)) = walk.next(&block) {
        let object = block.object(&place);
        if let Ok(key) = block.key(&place) {
            assert!(block.order(&place, key.token(), key.raw()).is_eq(), "{key:?} is not itself");
            // Keys out of order may hide each other, but nothing worse may happen.
            drop((block.get(key.token(), key.raw()), object));
        }
    }
}

/// Decodes footer, index, properties and filter. The first byte gives the size of the file.
pub fn table_meta(bytes: &[u8]) {
    let Some((&claim, bytes)) = bytes.split_first() else { return };
    let file_bytes = 1u64.checked_shl(u32::from(claim)).unwrap_or(u64::MAX);
    if let Ok(footer) = Footer::decode(bytes, file_bytes) {
        assert!(footer.properties_at < file_bytes, "{footer:?} in {file_bytes} bytes");
    }
    let properties = Properties::decode(bytes, file_bytes);
    if let Ok(properties) = &properties {
        let mut again = Vec::new();
        properties.encode(&mut again);
        assert_eq!(again, bytes, "two encodings");
        if let Some(filter) = Filter::decode(bytes) {
            filter.may_hold(Hashes::new(&properties.first));
        }
    }
    // The last eight bytes say where the blocks end.
    let Some((section, end)) = bytes.split_last_chunk() else { return };
    let Ok(index) = Index::decode(section, u64::from_be_bytes(*end)) else { return };
    for at in 0..index.len() {
        let tokens = index.tokens(at, starling_domain::key::Token(u64::MAX));
        assert!(!tokens.is_empty(), "no token may be in block {at}");
        assert!(index.find(*tokens.start(), b"").is_none_or(|found| found <= at));
        assert!(!index.place(at).is_empty());
    }
    let mut again = Vec::new();
    index.encode(&mut again);
    assert_eq!(again, section, "two encodings");
}
