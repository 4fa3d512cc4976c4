//! Reads an OCI layout or what `docker save` writes, as a folder or as a tar archive.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom, Take};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use oci_client::Reference;
use oci_spec::image::{ANNOTATION_REF_NAME, Descriptor, ImageIndex};
use serde::Deserialize;

use super::digest::{self, Hashing};
use super::manifest::{self, Blobs, parse};
use super::streams::{self, Bounded, HEADER_BYTES_MAX};
use super::{Progress, Store, about, layer, refuse};
use crate::Image;

enum Archive {
    Folder(PathBuf),
    /// With the offset and the length of each member.
    Tar(File, BTreeMap<Vec<u8>, (u64, u64)>),
}

/// An entry of Docker's `manifest.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

pub(super) fn import(
    store: &Store,
    path: &Path,
    name: Option<&str>,
    progress: Progress<'_>,
) -> io::Result<Image> {
    let archive =
        if path.is_dir() { Archive::Folder(path.into()) } else { Archive::of_tar(store, path)? };
    if let Ok(list) = archive.open("manifest.json") {
        let all: Vec<Saved> = parse("manifest.json", &manifest::read(list)?)?;
        let saved = called(all, name, |one| one.repo_tags.clone().unwrap_or_default())?.remove(0);
        let config = manifest::read(archive.open(&saved.config)?)?;
        let (id, open) = (digest::of(&config), |path: &String, _: Progress<'_>| {
            Ok(Box::new(archive.open(path)?) as _)
        });
        return store.get(&id).map_or_else(
            || manifest::assemble(store, id, &config, &saved.layers, open, progress),
            Ok,
        );
    }
    let index = archive
        .open("index.json")
        .map_err(about("it is neither an OCI layout nor from `docker save`"))?;
    let index: ImageIndex = parse("index.json", &manifest::read(index)?)?;
    let names = |one: &Descriptor| {
        let keys = [ANNOTATION_REF_NAME, "io.containerd.image.name"];
        keys.iter().filter_map(|key| one.annotations().as_ref()?.get(*key).cloned()).collect()
    };
    let found = called(index.manifests().clone(), name, names)?;
    manifest::import(
        store,
        &archive,
        manifest::follow(&archive, manifest::for_this_platform(&found)?)?,
        progress,
    )
}

/// Those of `all` that have the `wanted` name, and at least one.
fn called<T>(
    mut all: Vec<T>,
    wanted: Option<&str>,
    names: impl Fn(&T) -> Vec<String>,
) -> io::Result<Vec<T>> {
    let known = Vec::from_iter(all.iter().flat_map(&names)).join(", ");
    let whole = |name: &str| name.parse().map_or(name.to_owned(), |own: Reference| own.whole());
    all.retain(|one| {
        wanted.is_none_or(|wanted| names(one).iter().any(|name| whole(name) == whole(wanted)))
    });
    match wanted {
        _ if all.is_empty() => refuse(format!("it has no such image, only [{known}]")),
        None if all.iter().any(|one| names(one) != names(&all[0])) => {
            refuse(format!("it has several images: add a colon and one of [{known}]"))
        }
        Some(_) | None => Ok(all),
    }
}

impl Archive {
    fn of_tar(store: &Store, path: &Path) -> io::Result<Self> {
        let (mut file, mut head) = (File::open(path)?, [0; 4]);
        file.read_at(&mut head, 0)?;
        if streams::is_compressed(&head) {
            let packed = std::mem::replace(&mut file, store.temporary()?.into_file());
            if io::copy(&mut streams::decompressed(packed)?.take(layer::BYTES_MAX + 1), &mut file)?
                > layer::BYTES_MAX
            {
                return refuse("it unpacks to more than the limit of 16 GiB");
            }
            file.rewind()?;
        }
        let (left, mut members, mut links, mut spent) =
            (Cell::new(HEADER_BYTES_MAX), BTreeMap::new(), Vec::new(), 0);
        for entry in tar::Archive::new(Bounded(&file, &left)).entries_with_seek()? {
            let entry = entry.map_err(about("it is no whole tar archive"))?;
            let (name, link) = (entry.path_bytes(), entry.link_name_bytes().unwrap_or_default());
            left.set(HEADER_BYTES_MAX);
            layer::spend(&mut spent, name.len() + link.len())?;
            // A layer that is there twice is a link.
            if entry.header().entry_type().is_symlink() {
                links.push((layer::normal(&name)?, [&*name, b"/../", &link].concat()));
            } else {
                members.insert(layer::normal(&name)?, (entry.raw_file_position(), entry.size()));
            }
        }
        for (name, target) in links {
            let found =
                layer::normal(&target).ok().and_then(|target| members.get(&target).copied());
            members.extend(found.map(|found| (name, found)));
        }
        Ok(Self::Tar(file, members))
    }

    /// Only one member can be read at a time.
    fn open(&self, name: &str) -> io::Result<Take<File>> {
        let path = layer::normal(name.as_bytes())?;
        match self {
            Self::Folder(folder) => Ok(File::open(folder.join(&*String::from_utf8_lossy(&path)))
                .map_err(about(name))?
                .take(layer::BYTES_MAX)),
            Self::Tar(file, members) => {
                let Some((offset, len)) = members.get(&path) else {
                    return refuse(format!("it lacks {name}"));
                };
                let mut file = file.try_clone()?;
                file.seek(SeekFrom::Start(*offset)).map(|_| file.take(*len))
            }
        }
    }

    fn open_blob(&self, digest: &str) -> io::Result<Take<File>> {
        self.open(&format!("blobs/sha256/{}", digest::hex(digest)?))
    }
}

impl Blobs for Archive {
    fn manifest(&self, digest: &str) -> io::Result<Vec<u8>> {
        manifest::read(self.open_blob(digest)?)
    }

    fn blob(&self, of: &Descriptor, _: Progress<'_>) -> io::Result<Box<dyn Read>> {
        let expected = of.digest().as_ref();
        digest::check(&Hashing::new(self.open_blob(expected)?).finish()?, expected)?;
        Ok(Box::new(self.open_blob(expected)?))
    }
}
