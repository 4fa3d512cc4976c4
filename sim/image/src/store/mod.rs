//! The cache of images.
//!
//! | folder | holds, by SHA-256 |
//! |---|---|
//! | `files` | the bytes of each file |
//! | `layers`, `images` | the changes of a layer; the merged tree of an image |
//! | `names` | the digest that a name had at its last pull |
//! | `partial` | downloads and other unfinished files |
//!
//! A file gets its name only when it is whole, and a lock guards each download. So processes can
//! share the cache. Nothing is synced: what a power loss has cut short is fetched again.

mod archive;
mod digest;
mod engine;
mod layer;
mod login;
mod manifest;
mod registry;
mod streams;
#[cfg(test)]
mod tests;

use std::fmt::Display;
use std::io::{self, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde::de::DeserializeOwned;
use tempfile::NamedTempFile;

use crate::{Entry, Image, Kind, Source};
use engine::Engine;

/// A cache of images in a folder.
#[derive(Debug)]
pub struct Store {
    folder: PathBuf,
}

/// Which image a [`Source`] stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Version<'a> {
    /// What a local engine or the cache has under a name. Only a missing one is pulled.
    Current,
    /// What a local engine or the cache has under a name. No registry is asked.
    Local,
    /// What the registry has under that name now.
    Pulled,
    /// The one with this digest.
    Exact(&'a str),
}

/// Gets a line about the work so far, many times a second.
type Progress<'a> = &'a dyn Fn(&str);

impl Store {
    /// Opens the cache in `folder`, or makes one that only this user can read.
    ///
    /// # Errors
    /// The folder cannot be made.
    pub fn open(folder: &Path) -> io::Result<Self> {
        // The number is that of the format.
        let folder = std::path::absolute(folder)?.join("images-1");
        for name in ["files", "layers", "images", "names", "partial"] {
            std::fs::DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(folder.join(name))
                .map_err(about(folder.display()))?;
        }
        Ok(Self { folder })
    }

    /// The image with this digest, if the cache has all of it.
    pub fn get(&self, digest: &str) -> Option<Image> {
        let image =
            self.read::<Image>("images", digest).filter(|image| self.has_files(&image.root))?;
        Some(Image { files: self.folder.join("files"), ..image })
    }

    /// Pulls, reads or builds an image, unless the cache has it. `progress` gets lines of status.
    ///
    /// # Errors
    /// The text names the cause. What was downloaded stays for the next attempt.
    pub fn fetch(
        &self,
        source: &Source,
        version: Version<'_>,
        progress: &dyn Fn(&str),
    ) -> io::Result<Image> {
        if let Version::Exact(digest) = version
            && let Some(image) = self.get(digest)
        {
            return Ok(image);
        }
        match (source, version) {
            (Source::Named(name), _) => self.named(name, version, progress),
            (_, Version::Exact(digest)) => refuse(format!("{digest} is not in the cache")),
            (Source::Local(path, name), _) => {
                archive::import(self, path, name.as_deref(), progress)
                    .map_err(about(path.display()))
            }
            (Source::Build(build), _) => {
                const NO_BUILDER: &str = "`build` needs Docker, Podman or Buildah, and none works here. \
                    Install one, or name a built image in `image`";
                match (Engine::builder(), &build.name) {
                    (Some(engine), _) => {
                        engine.build(self, build, version == Version::Pulled, progress)
                    }
                    (None, Some(name)) => self
                        .named(name, version, progress)
                        .map_err(about(format!("there is no builder, and no image {name}"))),
                    (None, None) => refuse(NO_BUILDER),
                }
            }
        }
    }

    /// True if Docker, Podman or Buildah works on this machine.
    pub fn can_build() -> bool {
        Engine::builder().is_some()
    }

    fn named(&self, name: &str, version: Version<'_>, progress: Progress<'_>) -> io::Result<Image> {
        let reference: oci_client::Reference =
            name.parse().map_err(about("it is no name of an image"))?;
        if let Version::Exact(digest) = version {
            digest::hex(digest)?;
            return registry::pull(self, &reference.clone_with_digest(digest.into()), progress);
        }
        let key = digest::of(reference.whole().as_bytes());
        if version != Version::Pulled {
            if let Some(copy) = Engine::find(name) {
                let exported = copy.export(self, progress);
                return exported.or_else(|why| match version {
                    Version::Local => Err(why),
                    // An engine may lack layers of an image that it runs, and save it without them.
                    Version::Current | Version::Pulled | Version::Exact(_) => {
                        let same = copy.pulled.map(|digest| reference.clone_with_digest(digest));
                        registry::pull(self, same.as_ref().unwrap_or(&reference), progress)
                            .map_err(about(format!("{why}\nA pull fails too")))
                    }
                });
            }
            if let Some(image) =
                self.read::<String>("names", &key).and_then(|digest| self.get(&digest))
            {
                return Ok(image);
            }
        }
        if version == Version::Local {
            return refuse("neither an engine nor the cache has it, and it may not be pulled");
        }
        let image = registry::pull(self, &reference, progress)?;
        self.write("names", &key, &image.digest).map(|()| image)
    }

    fn keep(&self, image: Image) -> io::Result<Image> {
        self.write("images", &image.digest, &image)?;
        Ok(Image { files: self.folder.join("files"), ..image })
    }

    fn has_files(&self, entry: &Entry) -> bool {
        match &entry.kind {
            Kind::Folder(children) => children.values().all(|child| self.has_files(child)),
            Kind::File(name, len) => self.has_file(name, *len),
            Kind::Link(_) | Kind::Fifo => true,
        }
    }

    fn has_file(&self, name: &str, len: u64) -> bool {
        self.folder.join("files").join(name).metadata().is_ok_and(|found| found.len() == len)
    }

    fn path(&self, kind: &str, digest: &str) -> io::Result<PathBuf> {
        Ok(self.folder.join(kind).join(digest::hex(digest)?))
    }

    fn read<T: DeserializeOwned>(&self, kind: &str, digest: &str) -> Option<T> {
        postcard::from_bytes(&std::fs::read(self.path(kind, digest).ok()?).ok()?).ok()
    }

    fn write(&self, kind: &str, digest: &str, value: &impl Serialize) -> io::Result<()> {
        let mut file = self.temporary()?;
        file.write_all(&postcard::to_vec(value).map_err(about(kind))?)?;
        Ok(file.persist(self.path(kind, digest)?).map(drop)?)
    }

    fn temporary(&self) -> io::Result<NamedTempFile> {
        NamedTempFile::new_in(self.folder.join("partial"))
    }
}

fn refuse<T>(why: impl Into<String>) -> io::Result<T> {
    Err(io::Error::other(why.into()))
}

/// Puts `what` before the text of an error.
fn about<E: Display>(what: impl Display) -> impl FnOnce(E) -> io::Error {
    move |error| io::Error::other(format!("{what}: {error}"))
}
