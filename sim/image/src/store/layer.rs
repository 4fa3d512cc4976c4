//! Unpacks a layer into a list of changes, and applies those to a tree.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::io::{self, Read};

use serde::{Deserialize, Serialize};
use tar::EntryType;

use super::digest::{self, Hashing};
use super::streams::{Bounded, HEADER_BYTES_MAX, decompressed};
use super::{Progress, Store, about, refuse};
use crate::{Entry, Kind};

/// The most bytes of a layer, packed or not.
pub(super) const BYTES_MAX: u64 = 16 << 30;
/// The most memory for the names of an image. Each counts its length and [`ENTRY_BYTES`].
const INDEX_BYTES_MAX: usize = 512 << 20;
const ENTRY_BYTES: usize = 256;
const DEPTH_MAX: usize = 128;
const LINKS_MAX: usize = 40;
const PATH_BYTES_MAX: usize = 4_096;

const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";

/// Changes by their paths, which have no `.`, `..` or empty name.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Layer(Vec<(Vec<u8>, Change)>);

#[derive(Serialize, Deserialize)]
enum Change {
    Add(Entry),
    /// With the path of the other name.
    HardLink(Vec<u8>),
    /// Its name says what it removes from the layers below.
    Whiteout,
}

impl Layer {
    pub(super) fn is_whole(&self, store: &Store) -> bool {
        self.0
            .iter()
            .all(|(_, change)| !matches!(change, Change::Add(entry) if !store.has_files(entry)))
    }

    /// Stores the files of a tar, which may be compressed. `expected` is its digest without that.
    pub(super) fn unpack(
        store: &Store,
        packed: impl Read,
        expected: &str,
        progress: Progress<'_>,
    ) -> io::Result<Self> {
        let left = Cell::new(HEADER_BYTES_MAX);
        let mut archive = tar::Archive::new(Hashing::new(Bounded(decompressed(packed)?, &left)));
        let (mut layer, mut bytes, mut index_bytes) = (Self::default(), 0u64, 0);
        for entry in archive.entries()? {
            let mut entry = entry.map_err(about("it is no whole tar archive"))?;
            bytes = bytes.saturating_add(entry.size());
            if bytes.max(entry.raw_file_position()) > BYTES_MAX {
                return refuse("it unpacks to more than the limit of 16 GiB");
            }
            left.set(entry.size());
            let path = normal(&entry.path_bytes())?;
            spend(
                &mut index_bytes,
                path.len() + entry.link_name_bytes().map_or(0, |text| text.len()),
            )?;
            let change = change(store, &path, &mut entry).map_err(about(path.escape_ascii()))?;
            io::copy(&mut entry, &mut io::sink())?;
            left.set(HEADER_BYTES_MAX);
            layer.0.extend(change.map(|change| (path, change)));
            progress(&format!("{} MiB unpacked", bytes >> 20));
        }
        digest::check(&archive.into_inner().finish()?, expected).map(|()| layer)
    }
}

/// The layers so far.
#[derive(Default)]
pub(super) struct Merged {
    pub(super) root: Entry,
    index_bytes: usize,
}

impl Merged {
    pub(super) fn apply(&mut self, Layer(mut changes): Layer) -> io::Result<()> {
        // A whiteout never hides what its own layer adds.
        changes.sort_by_key(|(_, change)| !matches!(change, Change::Whiteout));
        changes.into_iter().try_for_each(|(path, change)| {
            self.change(&path, change).map_err(about(path.escape_ascii()))
        })
    }

    fn change(&mut self, path: &[u8], change: Change) -> io::Result<()> {
        let (folder, name) = split(path);
        let mut new = match change {
            Change::Add(entry) => entry,
            Change::HardLink(other) => match self
                .find(&self.resolve(split(&other).0)?)
                .and_then(|folder| folder.get(split(&other).1))
            {
                Some(found) if found.children().is_none() => found.clone(),
                Some(_) | None => {
                    return refuse(format!(
                        "it is a hard link to {}, which is no file",
                        other.escape_ascii()
                    ));
                }
            },
            Change::Whiteout => {
                // No link is followed, since this layer may put a folder in its place.
                let found =
                    names(folder).try_fold(&mut self.root, |at, name| children(at)?.get_mut(name));
                match found.and_then(children) {
                    Some(all) if name == OPAQUE => all.clear(),
                    Some(all) => drop(all.remove(&name[WHITEOUT.len()..])),
                    None => {}
                }
                return Ok(());
            }
        };
        if let Kind::Link(text) = &new.kind {
            spend(&mut self.index_bytes, text.len())?;
        }
        let (way, mut at) = (self.resolve(folder)?, &mut self.root);
        for name in way.into_iter().chain(names(name).map(Vec::from)) {
            let Some(all) = children(at) else { return refuse("its folder is a file") };
            if !all.contains_key(&name) {
                spend(&mut self.index_bytes, name.len())?;
            }
            at = all.entry(name).or_default();
        }
        match (children(at), children(&mut new)) {
            (Some(old), Some(new)) => std::mem::swap(old, new),
            _ if path.is_empty() => return refuse("the root is no folder"),
            _ => {}
        }
        *at = new;
        Ok(())
    }

    /// The names on the way to `folder`. Symbolic links are followed within the root.
    fn resolve(&self, folder: &[u8]) -> io::Result<Vec<Vec<u8>>> {
        let (mut left, mut way, mut links) = (Vec::from_iter(names(folder).rev()), Vec::new(), 0);
        while let Some(name) = left.pop() {
            match self.find(&way).and_then(|all| all.get(name)).map(|entry| &entry.kind) {
                _ if name == b".." => drop(way.pop()),
                Some(Kind::Link(text)) => {
                    links += 1;
                    left.extend(names(text).rev());
                    if text.starts_with(b"/") {
                        way.clear();
                    }
                }
                _ => way.push(name.to_vec()),
            }
            if links > LINKS_MAX || way.len() > DEPTH_MAX {
                return refuse(format!(
                    "it is behind more than {LINKS_MAX} links, or {DEPTH_MAX} folders"
                ));
            }
        }
        Ok(way)
    }

    fn find(&self, way: &[Vec<u8>]) -> Option<&BTreeMap<Vec<u8>, Entry>> {
        way.iter().try_fold(self.root.children()?, |all, name| all.get(name)?.children())
    }
}

fn children(entry: &mut Entry) -> Option<&mut BTreeMap<Vec<u8>, Entry>> {
    if let Kind::Folder(all) = &mut entry.kind { Some(all) } else { None }
}

/// `None`: it is a device, or no file at all.
fn change(
    store: &Store,
    path: &[u8],
    entry: &mut tar::Entry<'_, impl Read>,
) -> io::Result<Option<Change>> {
    let link = entry.link_name_bytes().unwrap_or_default().into_owned();
    #[expect(clippy::wildcard_enum_match_arm, reason = "the enum has a hidden variant")]
    let kind = match entry.header().entry_type() {
        _ if split(path).1.starts_with(WHITEOUT) => return Ok(Some(Change::Whiteout)),
        _ if link.len() > PATH_BYTES_MAX => return refuse("its link is longer than 4096 bytes"),
        EntryType::Link => return Ok(Some(Change::HardLink(normal(&link)?))),
        EntryType::Directory => Kind::Folder(BTreeMap::new()),
        EntryType::Symlink => Kind::Link(link),
        EntryType::Fifo => Kind::Fifo,
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            let (mut file, mut contents) = (store.temporary()?, Hashing::new(&mut *entry));
            let (len, digest) = (io::copy(&mut contents, &mut file)?, contents.finish()?);
            if !store.has_file(digest::hex(&digest)?, len) {
                file.persist(store.path("files", &digest)?)?;
            }
            Kind::File(digest::hex(&digest)?.to_owned(), len)
        }
        _ => return Ok(None),
    };
    // Some writers leave a field empty for 0.
    let header = entry.header();
    let owner = [header.uid(), header.gid()].map(|id| id.unwrap_or(0) as u32);
    Ok(Some(Change::Add(Entry {
        kind,
        permissions: header.mode()? & 0o7777,
        owner,
        modified_s: header.mtime().unwrap_or(0),
    })))
}

pub(super) fn spend(spent: &mut usize, bytes: usize) -> io::Result<()> {
    *spent += ENTRY_BYTES + bytes;
    if *spent > INDEX_BYTES_MAX {
        refuse("it has too many files: their index exceeds the limit of 512 MiB")
    } else {
        Ok(())
    }
}

/// `path` from the root, without `.` and `..`.
pub(super) fn normal(path: &[u8]) -> io::Result<Vec<u8>> {
    let mut way = Vec::new();
    for name in names(path) {
        if path.len() > PATH_BYTES_MAX || name.len() > 255 || name.contains(&0) {
            return refuse(format!("Linux cannot have the path {}", path.escape_ascii()));
        } else if name != b".." {
            way.push(name);
        } else if way.pop().is_none() {
            return refuse(format!("the path {} leaves the root", path.escape_ascii()));
        }
    }
    Ok(way.join(&b'/'))
}

fn names(path: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/').filter(|name| !matches!(name, [] | [b'.']))
}

/// The folder and the last name.
fn split(path: &[u8]) -> (&[u8], &[u8]) {
    path.split_at(path.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1))
}
