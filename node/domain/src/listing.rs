//! Listing the keys with a prefix: the question to each replica, and the merge of their answers.
//!
//! The prefix must hold a whole `{tag}`. Then all its keys have one token, so they live on the same
//! home replicas, ordered by name. Each replica answers with a page: its next entries, and whether
//! there are more. The coordinator merges the pages:
//!
//! ```text
//! replica 1   a  b  d | e …        covers the keys up to d
//! replica 2   a  c  | f …          covers the keys up to c
//! merged      a  b  c |            covers up to c: replica 2 has not said whether it holds a d
//! ```
//!
//! So a merged page ends where the shortest page ends, and the next request goes on from there. No
//! key of any replica is skipped (property test).
//!
//! Each key is merged as in a read, and replicas that lack part of it are repaired.
//!
//! [`bucket`] lists the keys of all tags.

pub mod bucket;
pub mod census;

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::codec::{DecodeError, Decoder, Encode};
use super::key::Key;
use super::object::Object;
use super::policy::Policy;
use super::quorum::ReadAnswer;
use super::ring::NodeIndex;
use starling_runtime::mutant;

/// Request for one page of a listing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listing {
    /// Bucket and prefix. The prefix holds a whole tag.
    pub prefix: Key,
    /// The page starts behind this key, in the direction of the listing. `None`: from the start.
    pub after: Option<Key>,
    /// True to list from the last key to the first.
    pub reverse: bool,
    /// Most entries of a page.
    pub entries: u32,
    /// Most bytes of a page. The last entry may exceed it.
    pub bytes: u32,
}

/// One replica's answer.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Page {
    /// Keys and their objects, in the order of the listing.
    pub entries: Vec<(Key, Arc<Object>)>,
    /// True if more keys may follow the last entry.
    pub more: bool,
}

impl Listing {
    /// Lower and upper bound of the page's keys. All keys between them have the prefix.
    pub fn bounds(&self) -> (Bound<Key>, Bound<Key>) {
        let low = Bound::Included(self.prefix.clone());
        let high = Bound::Excluded(self.prefix.behind_extensions());
        match &self.after {
            None => (low, high),
            Some(after) if self.holds(after) => match self.reverse {
                true => (low, Bound::Excluded(after.clone())),
                false if mutant("next-page-repeats-a-key") => {
                    (Bound::Included(after.clone()), high)
                }
                false => (Bound::Excluded(after.clone()), high),
            },
            // `after` lies outside of the prefix: all keys are left, or none.
            Some(after) if (*after < self.prefix) != self.reverse => (low, high),
            Some(_) => {
                let prefix = self.prefix.clone();
                (Bound::Included(prefix.clone()), Bound::Excluded(prefix))
            }
        }
    }

    /// True if `key` has the prefix.
    pub fn holds(&self, key: &Key) -> bool {
        key.token() == self.prefix.token() && key.raw().starts_with(self.prefix.raw())
    }

    /// Request for the next page, which starts behind `last`.
    #[must_use]
    pub fn behind(&self, last: Key) -> Self {
        Self { after: Some(last), ..self.clone() }
    }

    /// True if `key` is `other` or comes before it in the direction of the listing.
    fn is_up_to(&self, key: &Key, other: &Key) -> bool {
        if self.reverse { key >= other } else { key <= other }
    }
}

/// Flag in the encoding: the listing goes from the last key to the first.
const REVERSE: u8 = 1;
/// Flag in the encoding: the key `after` follows.
const AFTER: u8 = 2;

impl Listing {
    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl Encode) {
        self.prefix.encode(out);
        let reverse = if self.reverse { REVERSE } else { 0 };
        let after = if self.after.is_some() { AFTER } else { 0 };
        out.put_u8(reverse | after);
        if let Some(after) = &self.after {
            after.encode(out);
        }
        out.put_varint(self.entries.into());
        out.put_varint(self.bytes.into());
    }

    /// Reads a request from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if [`encode`](Self::encode) cannot have written these bytes.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let prefix = Key::decode(from)?;
        let flags = from.u8("flags of a listing")?;
        if flags & !(REVERSE | AFTER) != 0 || !prefix.is_tagged() {
            return Err(DecodeError::Invalid("listing"));
        }
        let after = if flags & AFTER != 0 { Some(Key::decode(from)?) } else { None };
        let number = |from: &mut Decoder<'_>| {
            let number = u32::try_from(from.varint("size of a page")?);
            number.map_err(|_| DecodeError::Invalid("size of a page"))
        };
        let entries = number(from)?;
        let bytes = number(from)?;
        Ok(Self { prefix, after, reverse: flags & REVERSE != 0, entries, bytes })
    }
}

impl Page {
    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl Encode) {
        out.put_u8(self.more.into());
        encode_entries(&self.entries, out);
    }

    /// Reads a page from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if [`encode`](Self::encode) cannot have written these bytes.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let more = match from.u8("more")? {
            0 => false,
            1 => true,
            _ => return Err(DecodeError::Invalid("more")),
        };
        Ok(Self { entries: decode_entries(from)?, more })
    }
}

fn encode_entries(entries: &[(Key, Arc<Object>)], out: &mut impl Encode) {
    out.put_varint(entries.len() as u64);
    for (key, object) in entries {
        key.encode(out);
        object.encode(out);
    }
}

fn decode_entries(from: &mut Decoder<'_>) -> Result<Vec<(Key, Arc<Object>)>, DecodeError> {
    let count = from.count(6, "entries")?;
    let mut entries = Vec::with_capacity(count);
    for _ in 0..count {
        entries.push((Key::decode(from)?, Arc::new(Object::decode(from)?)));
    }
    Ok(entries)
}

/// The pages of several replicas, merged.
#[derive(Debug, PartialEq, Eq)]
pub struct Merged {
    /// For each key the merged object and the replicas that lack part of it, in the order of the
    /// listing.
    pub entries: Vec<(Key, ReadAnswer)>,
    /// Last key that all pages cover. `None`: they cover the rest of the listing.
    pub through: Option<Key>,
}

/// Merges the pages of `listing` under its bucket's policy.
pub fn merge(listing: &Listing, policy: Policy, pages: &[(NodeIndex, Page)]) -> Merged {
    let ends = pages.iter().filter(|(_, page)| page.more);
    let ends = ends.filter_map(|(_, page)| page.entries.last().map(|(key, _)| key));
    let wants_highest = listing.reverse != mutant("listing-trusts-the-longest-page");
    let through = if wants_highest { ends.max() } else { ends.min() };
    let is_covered =
        |key: &Key| listing.holds(key) && through.is_none_or(|end| listing.is_up_to(key, end));
    let entries = pages.iter().map(|(node, page)| (*node, &*page.entries));
    let mut entries = answers(|_| policy, &entries.collect::<Vec<_>>(), is_covered);
    if listing.reverse {
        entries.reverse();
    }
    Merged { entries, through: through.cloned() }
}

/// What one replica holds.
type Held<'a> = (NodeIndex, &'a [(Key, Arc<Object>)]);

/// Merges what replicas hold of each key that `is_covered`, in the order of the keys.
fn answers(
    policy: impl Fn(&Key) -> Policy,
    pages: &[Held<'_>],
    is_covered: impl Fn(&Key) -> bool,
) -> Vec<(Key, ReadAnswer)> {
    let mut keys: BTreeMap<&Key, Vec<Option<&Arc<Object>>>> = BTreeMap::new();
    for (at, (_, entries)) in pages.iter().enumerate() {
        for (key, object) in entries.iter().filter(|(key, _)| is_covered(key)) {
            keys.entry(key).or_insert_with(|| vec![None; pages.len()])[at] = Some(object);
        }
    }
    let entries = keys.into_iter().map(|(key, objects)| {
        let nodes = pages.iter().map(|(node, _)| *node);
        let replies = nodes.zip(objects.into_iter().map(Option::<&Arc<Object>>::cloned));
        (key.clone(), ReadAnswer::of(policy(key), &replies.collect::<Vec<_>>()))
    });
    entries.collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::super::causality::{Actor, Dot, NodeId};
    use super::super::object::{Content, Sibling};
    use super::*;

    fn key(name: &str) -> Key {
        Key::new("b", name).unwrap()
    }

    pub(super) fn object(node: u64, counter: u64) -> Arc<Object> {
        let mut object = Object::new();
        for counter in 1..=counter {
            let dot = Dot { actor: Actor { node: NodeId(node), epoch: 1 }, counter };
            let content = Content::Value(format!("{node}.{counter}").into());
            let seen = object.context().clone();
            let new = Sibling { dot, content, written_at_ms: 0, expires_at_ms: None };
            object.write(&seen, new);
        }
        Arc::new(object)
    }

    type Replica = BTreeMap<Key, Arc<Object>>;

    fn listing(reverse: bool, entries: u32) -> Listing {
        Listing { prefix: key("{t}a"), after: None, reverse, entries, bytes: 1 << 20 }
    }

    fn page(replica: &Replica, listing: &Listing) -> Page {
        let (low, high) = listing.bounds();
        let within = replica.range((low, high)).map(|(key, object)| (key.clone(), object.clone()));
        let mut entries: Vec<_> = within.collect();
        if listing.reverse {
            entries.reverse();
        }
        let more = entries.len() > listing.entries as usize;
        entries.truncate(listing.entries as usize);
        Page { entries, more }
    }

    fn replicas() -> impl Strategy<Value = Vec<Replica>> {
        let name =
            prop_oneof!["\\{t\\}a[a-c]{0,3}", "\\{t\\}b?", Just("{t}a\u{10ffff}x".to_owned())];
        let entry = (name, 0..3_u64, 1..4_u64);
        let replica = prop::collection::vec(entry, 0..20).prop_map(|entries| {
            let entry = |(name, node, count): (String, u64, u64)| (key(&name), object(node, count));
            entries.into_iter().map(entry).collect::<Replica>()
        });
        prop::collection::vec(replica, 1..4)
    }

    proptest! {
        #[test]
        fn every_key_is_listed_once_merged_and_in_order(
            replicas in replicas(), reverse: bool, entries in 1..5_u32,
        ) {
            let mut listing = listing(reverse, entries);
            let mut listed: Vec<(Key, Object)> = Vec::new();
            loop {
                let mut pages = Vec::new();
                for (at, replica) in replicas.iter().enumerate() {
                    pages.push((NodeIndex(at as u16), page(replica, &listing)));
                }
                let merged = merge(&listing, Policy::Siblings, &pages);
                for (key, answer) in merged.entries {
                    let object = answer.object.unwrap();
                    for (at, replica) in replicas.iter().enumerate() {
                        let lacks = replica.get(&key) != Some(&object);
                        prop_assert_eq!(answer.stale.contains(&NodeIndex(at as u16)), lacks);
                    }
                    listed.push((key, (*object).clone()));
                }
                match merged.through {
                    Some(last) => listing = listing.behind(last),
                    None => break,
                }
            }
            let all: BTreeSet<&Key> = replicas.iter().flat_map(Replica::keys).collect();
            let mut wanted: Vec<(Key, Object)> = Vec::new();
            for key in all.into_iter().filter(|key| listing.holds(key)) {
                let mut merged = Object::new();
                for object in replicas.iter().filter_map(|replica| replica.get(key)) {
                    merged.merge(object);
                }
                wanted.push((key.clone(), merged));
            }
            if reverse {
                wanted.reverse();
            }
            prop_assert_eq!(listed, wanted);
        }
    }

    #[test]
    fn start_outside_of_the_prefix_lists_all_keys_or_none() {
        for (reverse, after, all) in [
            (false, "{t}A", true),
            (false, "{t}b", false),
            (true, "{t}A", false),
            (true, "{t}b", true),
        ] {
            let listing = Listing { after: Some(key(after)), ..listing(reverse, 9) };
            let replica =
                Replica::from([(key("{t}a"), object(1, 1)), (key("{t}az"), object(1, 1))]);
            let found = page(&replica, &listing).entries.len();
            assert_eq!(found, if all { 2 } else { 0 }, "{after} {reverse}");
        }
    }
}
