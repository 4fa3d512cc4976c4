//! Messages of an exchange. Each has a bound, and one encoding.
//!
//! The asking side sends an [`Ask`], the other side returns the [`Answer`] of the same name. A lost
//! message costs a retry.
//!
//! | question | bytes, about |
//! |---|---|
//! | [`Roots`](Ask::Roots) | 40, and 12 for each further partition; the answer: 1 for each equal |
//! | [`Nodes`](Ask::Nodes) | 30; the answer 1 KiB for each node that differs |
//! | [`Keys`](Ask::Keys) | the key and 8 bytes for each key of a leaf |
//! | [`Objects`](Ask::Objects) | the objects; merging one twice changes nothing |

use std::sync::Arc;

use super::tree::LEVEL_MAX;
use crate::causality::CausalContext;
use crate::codec::{DecodeError, Decoder, Encode};
use crate::key::Key;
use crate::object::Object;

/// Most partitions that one question compares.
pub(crate) const ROOTS_MAX: usize = 256;
/// Most hashes in one answer: 64 KiB.
pub const HASHES_MAX: usize = 8192;
/// Most keys that one question lists.
pub const KEYS_MAX: usize = 512;
/// Most runs of nodes in one question.
pub(crate) const SPANS_MAX: usize = 64;
/// A message takes no further object once its objects have this many bytes.
pub const OBJECTS_BYTES: usize = 64 << 10;

/// Root of the asking side's tree of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Root {
    /// Number of the partition.
    pub partition: u32,
    /// Depth of the tree.
    pub bits: u8,
    /// Root of the tree.
    pub root: u64,
    /// The asker waits until the other copy is complete. It is [`NotReady`](Verdict::NotReady)
    /// while that gets what it lacks from other datacenters.
    pub waits: bool,
}

/// Part of a partition: the keys below some runs of tree nodes, from behind `after` up to
/// `through`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Region {
    /// Level of the nodes.
    pub level: u8,
    /// First and last node of each run, both included. In order, without overlap.
    pub spans: Vec<(u32, u32)>,
    /// The region starts behind this key; `None`: at its first node.
    pub after: Option<Key>,
    /// The region ends with this key; `None`: with its last node.
    pub through: Option<Key>,
}

/// Question of the asking side.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask {
    /// First question: compares the roots of some partitions.
    Roots {
        /// At most `ROOTS_MAX` roots.
        roots: Vec<Root>,
    },
    /// Asks for the hashes of the level `to` below some nodes.
    Nodes {
        /// Number of the partition.
        partition: u32,
        /// Level of the parents.
        level: u8,
        /// Level of the hashes; at least `level`.
        to: u8,
        /// Nodes whose hashes are wanted, in order.
        parents: Vec<u32>,
    },
    /// Lists all keys of the asking side in a region, and asks what the other side holds there.
    Keys {
        /// Number of the partition.
        partition: u32,
        /// The asking side has an unverified copy, so recent writes are not skipped.
        thorough: bool,
        /// The region.
        region: Region,
        /// Keys and the digests of their objects, in order. At most [`KEYS_MAX`].
        entries: Vec<(Key, u64)>,
    },
    /// Sends objects to merge, and fetches others.
    Objects {
        /// Number of the partition.
        partition: u32,
        /// Objects to merge.
        put: Vec<(Key, Arc<Object>)>,
        /// Keys to fetch.
        get: Vec<Key>,
    },
}

/// Result of comparing one root.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The roots are equal.
    Equal,
    /// The answering side has no tree yet, or no complete copy, for which the asker waits.
    NotReady,
    /// The answering side does not hold the partition.
    NotHolder,
    /// The roots differ.
    Differs {
        /// Depth of the answering side's tree.
        bits: u8,
        /// Its hashes of level `LEVEL_STEP`, or of the leaves if one of
        /// the trees is less deep. Empty if the answer had no room for them: ask again.
        hashes: Vec<u64>,
    },
}

/// What the answering side holds in a region, compared with the list of the asking side.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeysAnswer {
    /// Objects whose keys were not listed.
    pub unlisted: Vec<(Key, Arc<Object>)>,
    /// Listed keys whose objects differ: the index in the list, and the answering side's context.
    pub differ: Vec<(u32, CausalContext)>,
    /// Indexes of listed keys whose objects the answering side wants: it lacks them, or its own
    /// copy is unverified.
    pub want: Vec<u32>,
    /// The answer covers keys up to this one. Ask about the rest again. `None`: it covers all.
    pub stopped_at: Option<Key>,
    /// Number of keys that were skipped: recent writes, and those that may not be sent.
    pub skipped: u32,
}

/// Answer to an [`Ask`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// One verdict for each root, in the same order.
    Roots(Vec<Verdict>),
    /// The hashes below each parent, one parent after another.
    Nodes(Vec<u64>),
    /// The answer to a key list.
    Keys(KeysAnswer),
    /// The answer to objects.
    Objects {
        /// Results of merges that differ from what was sent, as far as there was room. Then the
        /// objects that were fetched.
        objects: Vec<(Key, Arc<Object>)>,
        /// Number of keys to fetch that were looked up. Ask for the rest again.
        looked_at: u32,
        /// Some of these keys are unverified here. Of those, the answer holds only what was
        /// [written since](super::verification).
        unverified: bool,
    },
    /// The tree is missing, or no longer deep enough. Try again later.
    NotReady,
}

impl Ask {
    /// The partition that it is about; `None`: it compares the roots of several.
    pub fn partition(&self) -> Option<u32> {
        match self {
            Ask::Roots { .. } => None,
            Ask::Nodes { partition, .. }
            | Ask::Keys { partition, .. }
            | Ask::Objects { partition, .. } => Some(*partition),
        }
    }

    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl Encode) {
        match self {
            Ask::Roots { roots } => {
                out.put_u8(0);
                out.put_varint(roots.len() as u64);
                for root in roots {
                    out.put_varint(u64::from(root.partition));
                    out.put_u8(root.bits);
                    out.put_u64(root.root);
                    out.put_u8(u8::from(root.waits));
                }
            }
            Ask::Nodes { partition, level, to, parents } => {
                out.put_u8(1);
                out.put_varint(u64::from(*partition));
                out.put_slice(&[*level, *to]);
                out.put_varint(parents.len() as u64);
                parents.iter().for_each(|node| out.put_varint(u64::from(*node)));
            }
            Ask::Keys { partition, thorough, region, entries } => {
                out.put_u8(2);
                out.put_varint(u64::from(*partition));
                out.put_u8(u8::from(*thorough));
                region.encode(out);
                out.put_varint(entries.len() as u64);
                for (key, digest) in entries {
                    key.encode(out);
                    out.put_u64(*digest);
                }
            }
            Ask::Objects { partition, put, get } => {
                out.put_u8(3);
                out.put_varint(u64::from(*partition));
                encode_objects(put, out);
                out.put_varint(get.len() as u64);
                get.iter().for_each(|key| key.encode(out));
            }
        }
    }

    /// Reads a question from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are not a valid question.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match from.u8("question")? {
            0 => {
                let count = count(from, 11, ROOTS_MAX, "roots")?;
                let root = |_| {
                    let partition = u32_of(from)?;
                    let (bits, root) = (level(from)?, from.u64("root")?);
                    Ok(Root { partition, bits, root, waits: from.flag("flag")? })
                };
                Ask::Roots { roots: (0..count).map(root).collect::<Result<_, _>>()? }
            }
            1 => {
                let partition = u32_of(from)?;
                let low = level(from)?;
                let to = level(from)?;
                let count = count(from, 1, HASHES_MAX, "nodes")?;
                if low > to || count << (to - low) > HASHES_MAX {
                    return Err(DecodeError::Invalid("nodes"));
                }
                let parents = (0..count).map(|_| u32_of(from)).collect::<Result<_, _>>()?;
                Ask::Nodes { partition, level: low, to, parents }
            }
            2 => {
                let partition = u32_of(from)?;
                let thorough = from.flag("flag")?;
                let region = Region::decode(from)?;
                let count = count(from, 12, KEYS_MAX, "keys")?;
                let entry = |_| Ok((Key::decode(from)?, from.u64("digest")?));
                let entries: Vec<(Key, u64)> = (0..count).map(entry).collect::<Result<_, _>>()?;
                if !entries.windows(2).all(|pair| pair[0].0 < pair[1].0) {
                    return Err(DecodeError::Invalid("keys"));
                }
                Ask::Keys { partition, thorough, region, entries }
            }
            3 => {
                let partition = u32_of(from)?;
                let put = decode_objects(from)?;
                let count = count(from, 4, KEYS_MAX, "wanted keys")?;
                let get = (0..count).map(|_| Key::decode(from)).collect::<Result<_, _>>()?;
                Ask::Objects { partition, put, get }
            }
            _ => return Err(DecodeError::Invalid("question")),
        })
    }
}

impl Region {
    fn encode(&self, out: &mut impl Encode) {
        out.put_u8(self.level);
        out.put_varint(self.spans.len() as u64);
        for (first, last) in &self.spans {
            out.put_varint(u64::from(*first));
            out.put_varint(u64::from(*last));
        }
        encode_key(self.after.as_ref(), out);
        encode_key(self.through.as_ref(), out);
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let level = level(from)?;
        let count = count(from, 2, SPANS_MAX, "spans")?;
        let mut spans = Vec::with_capacity(count);
        let mut least = 0;
        for _ in 0..count {
            let first = u32_of(from)?;
            let last = u32_of(from)?;
            if first < least || last < first || last >> level != 0 {
                return Err(DecodeError::Invalid("spans"));
            }
            least = last + 1;
            spans.push((first, last));
        }
        Ok(Self { level, spans, after: decode_key(from)?, through: decode_key(from)? })
    }
}

impl Answer {
    /// Appends the encoding.
    pub fn encode(&self, out: &mut impl Encode) {
        match self {
            Answer::Roots(verdicts) => {
                out.put_u8(0);
                out.put_varint(verdicts.len() as u64);
                for verdict in verdicts {
                    match verdict {
                        Verdict::Equal => out.put_u8(0),
                        Verdict::NotReady => out.put_u8(1),
                        Verdict::NotHolder => out.put_u8(3),
                        Verdict::Differs { bits, hashes } => {
                            out.put_slice(&[2, *bits]);
                            encode_hashes(hashes, out);
                        }
                    }
                }
            }
            Answer::Nodes(hashes) => {
                out.put_u8(1);
                encode_hashes(hashes, out);
            }
            Answer::Keys(keys) => {
                out.put_u8(2);
                keys.encode(out);
            }
            Answer::Objects { objects, looked_at, unverified } => {
                out.put_u8(3);
                encode_objects(objects, out);
                out.put_varint(u64::from(*looked_at));
                out.put_u8(u8::from(*unverified));
            }
            Answer::NotReady => out.put_u8(4),
        }
    }

    /// Reads an answer from the front of `from`.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are not a valid answer.
    pub fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(match from.u8("answer")? {
            0 => {
                let count = count(from, 1, ROOTS_MAX, "verdicts")?;
                let verdict = |_| {
                    Ok(match from.u8("verdict")? {
                        0 => Verdict::Equal,
                        1 => Verdict::NotReady,
                        3 => Verdict::NotHolder,
                        2 => Verdict::Differs { bits: level(from)?, hashes: decode_hashes(from)? },
                        _ => return Err(DecodeError::Invalid("verdict")),
                    })
                };
                Answer::Roots((0..count).map(verdict).collect::<Result<_, _>>()?)
            }
            1 => Answer::Nodes(decode_hashes(from)?),
            2 => Answer::Keys(KeysAnswer::decode(from)?),
            3 => {
                let objects = decode_objects(from)?;
                Answer::Objects {
                    objects,
                    looked_at: u32_of(from)?,
                    unverified: from.flag("flag")?,
                }
            }
            4 => Answer::NotReady,
            _ => return Err(DecodeError::Invalid("answer")),
        })
    }
}

impl KeysAnswer {
    fn encode(&self, out: &mut impl Encode) {
        encode_objects(&self.unlisted, out);
        out.put_varint(self.differ.len() as u64);
        for (place, seen) in &self.differ {
            out.put_varint(u64::from(*place));
            seen.encode(out);
        }
        out.put_varint(self.want.len() as u64);
        self.want.iter().for_each(|place| out.put_varint(u64::from(*place)));
        encode_key(self.stopped_at.as_ref(), out);
        out.put_varint(u64::from(self.skipped));
    }

    fn decode(from: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let unlisted = decode_objects(from)?;
        let differing = count(from, 2, KEYS_MAX, "differing keys")?;
        let one = |_| Ok((u32_of(from)?, CausalContext::decode(from)?));
        let differ = (0..differing).map(one).collect::<Result<_, _>>()?;
        let wanted = count(from, 1, KEYS_MAX, "wanted keys")?;
        let want = (0..wanted).map(|_| u32_of(from)).collect::<Result<_, _>>()?;
        let stopped_at = decode_key(from)?;
        Ok(Self { unlisted, differ, want, stopped_at, skipped: u32_of(from)? })
    }
}

fn encode_objects(objects: &[(Key, Arc<Object>)], out: &mut impl Encode) {
    out.put_varint(objects.len() as u64);
    for (key, object) in objects {
        key.encode(out);
        object.encode(out);
    }
}

fn decode_objects(from: &mut Decoder<'_>) -> Result<Vec<(Key, Arc<Object>)>, DecodeError> {
    let count = from.count(8, "objects")?;
    let object = |_| Ok((Key::decode(from)?, Arc::new(Object::decode(from)?)));
    (0..count).map(object).collect()
}

fn encode_hashes(hashes: &[u64], out: &mut impl Encode) {
    out.put_varint(hashes.len() as u64);
    hashes.iter().for_each(|hash| out.put_u64(*hash));
}

fn decode_hashes(from: &mut Decoder<'_>) -> Result<Vec<u64>, DecodeError> {
    let count = count(from, 8, HASHES_MAX, "hashes")?;
    (0..count).map(|_| from.u64("hash")).collect()
}

fn encode_key(key: Option<&Key>, out: &mut impl Encode) {
    out.put_u8(u8::from(key.is_some()));
    if let Some(key) = key {
        key.encode(out);
    }
}

fn decode_key(from: &mut Decoder<'_>) -> Result<Option<Key>, DecodeError> {
    Ok(if from.flag("flag")? { Some(Key::decode(from)?) } else { None })
}

fn level(from: &mut Decoder<'_>) -> Result<u8, DecodeError> {
    let level = from.u8("level")?;
    if level > LEVEL_MAX { Err(DecodeError::Invalid("level")) } else { Ok(level) }
}

fn u32_of(from: &mut Decoder<'_>) -> Result<u32, DecodeError> {
    u32::try_from(from.varint("number")?).map_err(|_| DecodeError::Invalid("number"))
}

fn count(
    from: &mut Decoder<'_>,
    each: usize,
    most: usize,
    what: &'static str,
) -> Result<usize, DecodeError> {
    let count = from.count(each, what)?;
    if count > most { Err(DecodeError::Invalid(what)) } else { Ok(count) }
}
