//! Container images for `starling-test`, without root or a container engine.
//!
//! An image is an index, and not a folder. Its layers are merged into one tree of [`Entry`]s, and
//! the bytes of each file are stored under their hash. So no name from a layer ever becomes a path
//! of the host. The feature `store` adds the cache, which fetches and builds images.

#![forbid(unsafe_code)]

mod listing;
#[cfg(feature = "store")]
mod store;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

#[cfg(feature = "store")]
pub use store::{Store, Version};

/// An image for Linux on x86-64.
#[derive(Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Image {
    /// What its source calls these contents, such as `sha256:1f…`.
    pub digest: String,
    /// How it wants to be run.
    pub config: Config,
    /// The folder that has the bytes of its files.
    #[serde(skip)]
    pub files: PathBuf,
    root: Entry,
}

impl Image {
    /// What is at the absolute `path`. No symbolic link is followed.
    pub fn entry(&self, path: &Path) -> Option<&Entry> {
        path.iter()
            .skip(1)
            .try_fold(&self.root, |folder, name| folder.children()?.get(name.as_encoded_bytes()))
    }
}

/// The settings of an image. An empty one is not set.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Config {
    /// `ENTRYPOINT`.
    pub entrypoint: Vec<String>,
    /// `CMD`.
    pub command: Vec<String>,
    /// `ENV`, each as `NAME=value`.
    pub environment: Vec<String>,
    /// `USER`.
    pub user: String,
    /// `WORKDIR`.
    pub working_folder: String,
    /// `STOPSIGNAL`.
    pub stop_signal: String,
    /// `EXPOSE`, such as `80/tcp`, sorted.
    pub ports: Vec<String>,
    /// `VOLUME`, sorted.
    pub volumes: Vec<String>,
    /// The test of `HEALTHCHECK`. Its first word is `CMD`, `CMD-SHELL` or `NONE`.
    pub health_test: Vec<String>,
    /// The time after which that check would call a new container unhealthy.
    pub healthy_within: Duration,
}

/// A file, a folder or a link.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Entry {
    /// Its type and its contents.
    pub kind: Kind,
    /// The lower 12 bits of its mode.
    pub permissions: u32,
    /// Its user and its group.
    pub owner: [u32; 2],
    /// Seconds since the Unix epoch.
    pub modified_s: u64,
}

impl Entry {
    /// What it has by name, if it is a folder.
    pub const fn children(&self) -> Option<&BTreeMap<Vec<u8>, Self>> {
        if let Kind::Folder(children) = &self.kind { Some(children) } else { None }
    }
}

/// An empty folder of root.
impl Default for Entry {
    fn default() -> Self {
        Self {
            kind: Kind::Folder(BTreeMap::new()),
            permissions: 0o755,
            owner: [0; 2],
            modified_s: 0,
        }
    }
}

/// The type and the contents of an [`Entry`]. Devices are left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Kind {
    /// With its entries by name.
    Folder(BTreeMap<Vec<u8>, Entry>),
    /// With its name in [`Image::files`], and its length.
    File(String, u64),
    /// A symbolic link with its text.
    Link(Vec<u8>),
    /// A named pipe.
    Fifo,
}

/// Where an image comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Source {
    /// A name such as `postgres:17`, in a local engine or in a registry.
    Named(String),
    /// An OCI layout or an archive, and the name of an image in it if it has several.
    Local(PathBuf, Option<String>),
    /// A Dockerfile.
    Build(Build),
}

impl Source {
    /// Reads a name, or `oci:`, `oci-archive:` or `docker-archive:` with `PATH[:NAME]`, as Podman
    /// does. A relative path begins in `folder`.
    pub fn parse(text: &str, folder: &Path) -> Self {
        let Some(("oci" | "oci-archive" | "docker-archive", rest)) = text.split_once(':') else {
            return Self::Named(text.to_owned());
        };
        let (path, name) =
            rest.split_once(':').map_or((rest, None), |(path, name)| (path, Some(name.to_owned())));
        Self::Local(folder.join(path), name)
    }
}

/// What Docker, Podman or Buildah gets to build an image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Build {
    /// An absolute path, or a URL.
    pub context: PathBuf,
    /// Such as `--target=test`.
    pub options: Vec<String>,
    /// The text of a Dockerfile that is in no file.
    pub inline: Option<String>,
    /// Without a builder, the image with this name is used.
    pub name: Option<String>,
    /// More variables for the builder, which has its secrets from them.
    pub environment: BTreeMap<String, String>,
    /// Builds that come first. Their images are further contexts, with these names.
    pub bases: Vec<(String, Build)>,
}
