//! The answering side of an exchange. Each answer follows from the question and from what this
//! replica holds now.
//!
//! Nothing is remembered between two questions. So an asking side that goes away costs nothing.

use std::sync::Arc;

use super::message::{HASHES_MAX, KEYS_MAX, KeysAnswer, OBJECTS_BYTES, Root, Verdict};
use super::tree::{LEVEL_STEP, Tree};
use crate::key::Key;
use crate::knob;
use crate::object::Object;

/// A key that this replica holds.
#[derive(Clone, Debug)]
pub struct LocalEntry {
    /// The key.
    pub key: Key,
    /// Its object.
    pub object: Arc<Object>,
    /// The key was written a moment ago, and the write may still be on its way to other replicas.
    pub recent: bool,
    /// The copy is unverified, so the object is not sent ([`verification`](super::verification)).
    pub unverified: bool,
}

/// Compares the root of the asking side with this replica's `tree`. `room`: number of hashes that
/// the answer has room for; reduced by those of this verdict.
pub fn root(tree: Option<&Tree>, asked: Root, room: &mut usize) -> Verdict {
    let Some(tree) = tree else { return Verdict::NotReady };
    if tree.root() == asked.root {
        return Verdict::Equal;
    }
    let to = first_step(tree.depth(), asked.bits);
    let hashes = if *room >= 1 << to { tree.children(0, 0, to) } else { None };
    let hashes = hashes.unwrap_or_default();
    *room -= hashes.len();
    Verdict::Differs { bits: tree.depth(), hashes }
}

/// Level to which an exchange goes down first, between trees of these depths.
fn first_step(mine: u8, theirs: u8) -> u8 {
    LEVEL_STEP.min(mine).min(theirs)
}

/// Hashes of level `to` below the nodes `parents` of `level`. `None`: the tree is missing or not so
/// deep.
pub fn nodes(tree: Option<&Tree>, level: u8, to: u8, parents: &[u32]) -> Option<Vec<u64>> {
    let mut hashes = Vec::new();
    for parent in parents {
        hashes.extend(tree?.children(level, *parent, to)?);
        if hashes.len() > HASHES_MAX {
            return None;
        }
    }
    Some(hashes)
}

/// Compares the key list of the asking side with this replica's entries in the same region.
///
/// `cut`: last key of `held` if the region has more entries; `None`: these are all. `thorough`:
/// recent writes are not skipped.
pub fn keys(
    entries: &[(Key, u64)],
    held: &[LocalEntry],
    cut: Option<Key>,
    thorough: bool,
) -> KeysAnswer {
    let mut answer = KeysAnswer { stopped_at: cut, ..KeysAnswer::default() };
    let mut listed = entries.iter().enumerate().peekable();
    let mut bytes = 0;
    for LocalEntry { key, object, recent, unverified } in held {
        while let Some((place, _)) = listed.next_if(|(_, (listed, _))| listed < key) {
            answer.want.push(place as u32);
        }
        let skip = *recent && !thorough;
        match listed.next_if(|(_, (listed, _))| listed == key) {
            Some((_, (_, digest))) if *digest == object.digest() => {}
            Some(_) | None if skip => answer.skipped += 1,
            Some((place, _)) if *unverified => answer.want.push(place as u32),
            None if *unverified => answer.skipped += 1,
            Some((place, _)) => answer.differ.push((place as u32, object.context().clone())),
            None => {
                bytes += key.size_bytes() + object.size_bytes();
                answer.unlisted.push((key.clone(), object.clone()));
            }
        }
        if bytes >= knob::EXCHANGE_BYTES.or(OBJECTS_BYTES)
            || answer.unlisted.len() >= knob::EXCHANGE_KEYS.or(KEYS_MAX)
        {
            answer.stopped_at = Some(key.clone());
            return answer;
        }
    }
    // Keys behind the cut were not compared.
    let rest =
        listed.take_while(|(_, (key, _))| answer.stopped_at.as_ref().is_none_or(|cut| key <= cut));
    answer.want.extend(rest.map(|(place, _)| place as u32));
    answer
}
