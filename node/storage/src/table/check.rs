//! Checks every byte of an open table: the checksum of each block, the order of its keys, that
//! index and filter find them, that the objects can be decoded, and that the properties are right.
//!
//! Used by the check of a data folder. Changes nothing, and does not use the cache.

use super::block::{Block, Flaw};
use super::filter::Hashes;
use super::{Table, TableError};
use starling_domain::key::Key;
use starling_domain::object::Object;
use starling_runtime::task;

/// Damage of a table that could be opened.
#[derive(Debug)]
pub(crate) enum TableFlaw {
    /// Reads find it, and its tokens become unverified.
    Noticed(TableError),
    /// Reads do not find it: the checksums are right, but the content is wrong.
    Unnoticed {
        /// Where in the file.
        offset: u64,
        /// What is wrong, in words.
        what: Flaw,
    },
}

/// Number of valid blocks and of their entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contents {
    pub(crate) blocks: u64,
    pub(crate) entries: u64,
}

/// Reads all of `table` and gives every flaw to `report`. Returns what is valid.
pub(crate) async fn check(table: &Table, mut report: impl FnMut(TableFlaw)) -> Contents {
    let mut valid = Contents::default();
    let mut last = None;
    let mut damaged = false;
    let mut raw_bytes = 0;
    for at in 0..table.index().len() {
        let place = table.index().place(at);
        let offset = place.start;
        let payload = match table.read(at, place).await {
            Ok(stored) => table.unpack(at, &stored),
            Err(error) => Err(error),
        };
        let payload = match payload {
            Ok(payload) => payload,
            Err(error) => {
                damaged = true;
                report(TableFlaw::Noticed(error));
                continue;
            }
        };
        raw_bytes += payload.len() as u64;
        let found = Block::new(payload).and_then(|block| entries(table, at, &block, &mut last));
        match found {
            Ok(Found { entries, hidden }) => {
                valid.blocks += 1;
                valid.entries += entries;
                if let Some(what) = hidden {
                    report(TableFlaw::Unnoticed { offset, what });
                }
            }
            Err(flaw) => {
                damaged = true;
                report(TableFlaw::Noticed(table.block_error(at, flaw)));
            }
        }
        task::yield_now().await;
    }
    let properties = table.properties();
    let same = properties.entries == valid.entries
        && properties.raw_bytes == raw_bytes
        && last.as_ref() == Some(&properties.last);
    if !damaged && !same {
        let what = "its properties do not match its blocks";
        report(TableFlaw::Unnoticed { offset: 0, what });
    }
    valid
}

struct Found {
    entries: u64,
    /// A flaw that reads would not find.
    hidden: Option<Flaw>,
}

/// Checks the entries of the block `at`. Their keys must come after `last`, which is updated.
fn entries(table: &Table, at: usize, block: &Block, last: &mut Option<Key>) -> Result<Found, Flaw> {
    let mut walk = block.walk_all()?;
    let mut found = Found { entries: 0, hidden: None };
    while let Some(place) = walk.next(block)? {
        let key = block.key(&place)?;
        if last.as_ref().is_some_and(|last| *last >= key) {
            return Err("its keys are not in order");
        }
        let object = block.object(&place);
        Object::from_bytes(&object).map_err(|_| "one of its objects is not valid")?;
        let properties = table.properties();
        if key < properties.first || key > properties.last {
            found.hidden = Some("a key is outside of the range in its properties");
        } else if table.index().find(key.token(), key.raw()) != Some(at) {
            found.hidden = Some("its index does not lead to one of its keys");
        } else if !table.passes_filter(Hashes::new(&key)) {
            found.hidden = Some("its filter denies one of its keys");
        }
        found.entries += 1;
        *last = Some(key);
    }
    Ok(found)
}
