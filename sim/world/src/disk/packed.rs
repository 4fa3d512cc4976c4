//! A copy of a disk as plain data, so that it can go to another process.

use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::file::FileBody;
use super::names::{Body, DirBody, Inode, InodeId, Name};
use super::sparse::Holes;
use super::{Attributes, Disk, Snapshot};

/// A [`Snapshot`] without the bytes of its files.
#[derive(Debug, Serialize, Deserialize)]
pub struct Packed(BTreeMap<InodeId, Node>);

#[derive(Debug, Serialize, Deserialize)]
struct Node {
    attributes: Option<Box<Attributes>>,
    name: Option<Name>,
    synced_ns: Option<u64>,
    contents: Contents,
}

#[derive(Debug, Serialize, Deserialize)]
enum Contents {
    Names(BTreeMap<String, InodeId>),
    /// Each part has its offset in the file, and its place among the bytes.
    File {
        len: usize,
        holes: Holes,
        parts: Vec<(usize, Range<usize>)>,
    },
}

impl Packed {
    /// Appends what the files hold to `bytes`.
    pub fn new(snapshot: &Snapshot, bytes: &mut Vec<u8>) -> Self {
        let node = |(id, inode): (&InodeId, &Inode)| {
            let add = |(at, part): (usize, &[u8])| {
                bytes.extend_from_slice(part);
                (at, bytes.len() - part.len()..bytes.len())
            };
            let contents = match &inode.body {
                Body::Dir(dir) => Contents::Names(dir.live.clone()),
                Body::File(file) => Contents::File {
                    len: file.cached.len(),
                    holes: file.extras.holes.clone(),
                    parts: file
                        .cached
                        .parts()
                        .filter(|(_, part)| part.iter().any(|byte| *byte != 0))
                        .map(add)
                        .collect(),
                },
            };
            (
                *id,
                Node {
                    attributes: inode.attributes.clone(),
                    name: inode.name.clone(),
                    synced_ns: inode.synced_ns,
                    contents,
                },
            )
        };
        Self(snapshot.0.inodes.iter().map(node).collect())
    }

    /// `None`: these are not its `bytes`.
    pub fn unpack(self, bytes: &[u8]) -> Option<Snapshot> {
        let mut disk = Disk::new(0);
        for (id, Node { attributes, name, synced_ns, contents }) in self.0 {
            let body = match contents {
                Contents::Names(live) => Body::Dir(DirBody { durable: live.clone(), live }),
                Contents::File { len, holes, parts } => {
                    let mut file = FileBody::default();
                    for (at, place) in parts {
                        file.durable.write(at, bytes.get(place)?);
                    }
                    file.durable.grow(len);
                    (file.cached, file.extras.holes) = (file.durable.clone(), holes);
                    Body::File(file)
                }
            };
            disk.inodes.insert(id, Inode { attributes, name, synced_ns, ..Inode::new(body) });
            disk.last_id = id.0;
        }
        Some(Snapshot(disk))
    }
}
