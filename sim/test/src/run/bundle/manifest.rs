//! `manifest.json`: what a bundle has beside its plan and the bytes of its files.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, Error};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::path::{Path, PathBuf};

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};
use serde::{Deserialize, Serialize};
use starling_guest::host_files::{Contents, Entry, Snapshot};
use starling_image::{Config, Image};

use super::archive::{CONTENTS, MANIFEST};
use crate::file::{File, Given};
use crate::location::Location;

const FORMAT: u32 = 1;

/// The variables that find programs and `~`, whether or not a file names them.
const ALWAYS_READ: [&str; 2] = ["HOME", "PATH"];

#[derive(Serialize, Deserialize)]
pub(super) struct Manifest {
    format: u32,
    /// Bundles of earlier releases do not say it.
    #[serde(default)]
    packed_by: Option<Build>,
    working_folder: EncodedPath,
    /// The files after `-f`.
    configuration: Vec<EncodedPath>,
    profiles: Vec<String>,
    pub(super) variables: BTreeMap<String, String>,
    shims: Vec<(EncodedPath, Option<EncodedPath>)>,
    images: BTreeMap<String, ListedImage>,
    entries: Vec<ListedEntry>,
}

/// A build of `starling-test`.
#[derive(Serialize, Deserialize)]
struct Build {
    /// The checksum of its sources.
    build: String,
    /// What its `--version` prints.
    version: String,
}

impl Build {
    fn own() -> Self {
        Self { build: env!("STARLING_BUILD").to_owned(), version: crate::VERSION.to_owned() }
    }
}

/// What all formats have in common.
#[derive(Deserialize)]
struct Versioned {
    format: u32,
}

#[derive(Serialize, Deserialize)]
struct ListedImage {
    digest: String,
    config: Config,
    /// The folder among the manifest's entries that has the bytes of its files.
    files: EncodedPath,
    entries: Vec<(EncodedPath, starling_image::Entry)>,
}

/// A file, a folder or a link of the host.
#[derive(Serialize, Deserialize)]
struct ListedEntry {
    path: EncodedPath,
    mode: u32,
    len: u64,
    modified_s: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    link: Option<EncodedPath>,
    /// The number of the archive's file with its bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    contents: Option<usize>,
    /// The run could not open it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    denied: bool,
}

impl Manifest {
    pub(super) fn new(file: &File, location: &Location, snapshot: Snapshot) -> Self {
        let mut variables = BTreeMap::new();
        for name in file.inherited.iter().map(String::as_str).chain(ALWAYS_READ) {
            variables.extend(std::env::var(name).map(|value| (name.to_owned(), value)));
        }
        let shims = file.shims.clone().into_iter();
        Self {
            format: FORMAT,
            packed_by: Some(Build::own()),
            working_folder: EncodedPath(snapshot.working_folder),
            configuration: location.paths().into_iter().map(EncodedPath).collect(),
            profiles: location.profile.clone(),
            variables,
            shims: shims.map(|(shim, found)| (EncodedPath(shim), found.map(EncodedPath))).collect(),
            images: file
                .images
                .iter()
                .map(|one| (one.name.clone(), ListedImage::of(&one.image)))
                .collect(),
            entries: snapshot
                .entries
                .into_iter()
                .map(|(path, entry)| ListedEntry::of(path, entry))
                .collect(),
        }
    }

    /// Reads that of the bundle that is unpacked in `folder`.
    pub(super) fn read(folder: &Path) -> io::Result<Self> {
        let bytes = std::fs::read(folder.join(MANIFEST))?;
        let wrong = |error| Error::other(format!("its {MANIFEST} is wrong: {error}"));
        let Versioned { format } = serde_json::from_slice(&bytes).map_err(wrong)?;
        if format != FORMAT {
            return Err(Error::other(format!(
                "it has format {format}, and this starling-test reads format {FORMAT}: update it"
            )));
        }
        let manifest: Self = serde_json::from_slice(&bytes).map_err(wrong)?;
        if manifest.configuration.is_empty() {
            return Err(Error::other("it has no configuration"));
        }
        Ok(manifest)
    }

    /// The version that has packed the bundle, if that is known to be another build than this one.
    pub(super) fn other_build(&self) -> Option<&str> {
        let packer = self.packed_by.as_ref()?;
        (packer.build != Build::own().build).then_some(&packer.version)
    }

    pub(super) fn paths(&self) -> Vec<PathBuf> {
        self.configuration.iter().map(|path| path.0.clone()).collect()
    }

    /// The files of the packing host. It checks that `folder` has the bytes of all.
    pub(super) fn snapshot(&self, folder: &Path) -> io::Result<Snapshot> {
        let mut snapshot = Snapshot::default();
        snapshot.working_folder.clone_from(&self.working_folder.0);
        snapshot.contents_folder = folder.canonicalize()?.join(CONTENTS);
        // Runs may read all in it, and the folder may have come with a download.
        if snapshot.contents_folder.is_symlink() {
            return Err(Error::other(format!(
                "{} has a symbolic link: remove it",
                folder.display()
            )));
        }
        for listed in &self.entries {
            if let Some(number) = listed.contents {
                let file = folder.join(CONTENTS).join(number.to_string());
                if !file
                    .symlink_metadata()
                    .is_ok_and(|own| own.is_file() && own.len() == listed.len)
                {
                    return Err(Error::other(format!(
                        "{} is missing or has another size",
                        file.display()
                    )));
                }
            }
            snapshot.entries.insert(listed.path.0.clone(), listed.entry());
        }
        Ok(snapshot)
    }

    pub(super) fn into_given(self) -> io::Result<Given> {
        let mut given =
            Given { shell: self.variables, profiles: self.profiles, ..Given::default() };
        for (shim, found) in self.shims {
            given.shims.insert(shim.0, found.map(|path| path.0));
        }
        for (name, listed) in self.images {
            given.images.insert(name, listed.into_image()?.into());
        }
        Ok(given)
    }
}

impl ListedImage {
    fn of(image: &Image) -> Self {
        Self {
            digest: image.digest.clone(),
            config: image.config.clone(),
            files: EncodedPath(image.files.clone()),
            entries: image
                .listing()
                .into_iter()
                .map(|(path, entry)| (EncodedPath(path), entry))
                .collect(),
        }
    }

    fn into_image(self) -> io::Result<Image> {
        let mut image = Image::default();
        (image.digest, image.config, image.files) = (self.digest, self.config, self.files.0);
        for (EncodedPath(path), entry) in self.entries {
            image
                .add_listed(&path, entry)
                .ok_or_else(|| Error::other(format!("an image cannot have {path:?}")))?;
        }
        Ok(image)
    }
}

impl ListedEntry {
    fn of(path: PathBuf, entry: Entry) -> Self {
        Self {
            path: EncodedPath(path),
            mode: entry.status.mode,
            len: entry.status.len,
            modified_s: entry.status.modified_s,
            link: entry.link.map(EncodedPath),
            contents: if let Contents::Numbered(number) = entry.contents {
                Some(number)
            } else {
                None
            },
            denied: entry.contents == Contents::Denied,
        }
    }

    fn entry(&self) -> Entry {
        let mut entry = Entry::default();
        entry.status.mode = self.mode;
        entry.status.len = self.len;
        entry.status.modified_s = self.modified_s;
        entry.link = self.link.clone().map(|text| text.0);
        entry.contents = match self.contents {
            Some(number) => Contents::Numbered(number),
            None if self.denied => Contents::Denied,
            None => Contents::Unread,
        };
        entry
    }
}

/// A path that is percent-encoded in JSON, since it need not be UTF-8.
#[derive(Clone, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
struct EncodedPath(PathBuf);

impl From<EncodedPath> for String {
    fn from(path: EncodedPath) -> Self {
        const ESCAPED: &AsciiSet = &CONTROLS.add(b'%');
        percent_encode(path.0.as_os_str().as_bytes(), ESCAPED).collect()
    }
}

impl TryFrom<String> for EncodedPath {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = Vec::from_iter(percent_decode_str(&text));
        if bytes.len() > libc::PATH_MAX as usize || bytes.contains(&0) {
            return Err("a path is too long, or has a zero byte");
        }
        Ok(Self(OsString::from_vec(bytes).into()))
    }
}
