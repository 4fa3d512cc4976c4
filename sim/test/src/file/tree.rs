//! The files of a service with an image: that image, and the mounts on top of it.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use starling_guest::host_files;
use starling_guest::internal::{Body, Tree, TreeEntry};
use starling_image::{Image, Kind};

use super::volumes::{self, follow};

#[derive(Debug)]
pub(super) struct Files {
    pub(super) image: Arc<Image>,
    /// That of the service's first version.
    pub(super) first: Arc<Image>,
    /// The innermost one counts, and of two at one path the later one.
    pub(super) mounts: Vec<Mounted>,
    /// Folders that are there even if nothing else has them.
    pub(super) folders: Vec<PathBuf>,
    /// The owner of real files. Their own would differ between hosts.
    pub(super) user: [u32; 2],
    /// The folder of the file, in which runs leave plans and pages.
    pub(super) project: PathBuf,
}

#[derive(Debug)]
pub(super) struct Mounted {
    pub(super) target: PathBuf,
    pub(super) contents: Contents,
    pub(super) is_read_only: bool,
}

#[derive(Debug)]
pub(super) enum Contents {
    /// What the image has at the target.
    Image,
    /// What the first image has there. A new volume starts like this.
    Volume,
    /// What the first image has in this folder.
    Folder(PathBuf),
    /// A real path without symbolic links.
    Real(PathBuf),
    /// One file, or an empty folder.
    Given(TreeEntry),
}

impl Files {
    /// Those of `image` alone.
    pub(super) fn of(image: &Arc<Image>) -> Self {
        Self {
            image: Arc::clone(image),
            first: Arc::clone(image),
            mounts: vec![Mounted {
                target: "/".into(),
                contents: Contents::Image,
                is_read_only: false,
            }],
            folders: Vec::new(),
            user: [0; 2],
            project: PathBuf::new(),
        }
    }

    /// `path` without symbolic links.
    pub(super) fn resolve(&self, path: &Path) -> PathBuf {
        follow(
            path,
            |path| if let Body::Link(text) = self.entry(path)?.body { Some(text) } else { None },
        )
    }

    /// The mount that has `path`, and the rest of the path.
    fn mount<'a>(&self, path: &'a Path) -> Option<(&Mounted, &'a Path)> {
        let within =
            self.mounts.iter().filter_map(|one| Some((one, path.strip_prefix(&one.target).ok()?)));
        within.max_by_key(|(one, _)| one.target.as_os_str().len())
    }

    /// The rests of the mount points and added folders at and below `path`.
    fn added_below<'a>(&'a self, path: &'a Path) -> impl Iterator<Item = &'a Path> {
        let all = self.mounts.iter().map(|one| &one.target).chain(&self.folders);
        all.filter_map(move |one| one.strip_prefix(path).ok())
    }

    fn of_image(image: &Image, path: &Path) -> Option<TreeEntry> {
        let found = image.entry(path)?;
        let body = match &found.kind {
            Kind::Folder(_) => Body::Folder,
            Kind::File(name, len) => Body::Real(image.files.join(name), *len),
            Kind::Link(text) => Body::Link(OsStr::from_bytes(text).into()),
            Kind::Fifo => Body::Fifo,
            _ => return None,
        };
        let mut entry = TreeEntry::new(body, found.permissions, found.owner);
        entry.modified_s = Some(found.modified_s);
        Some(entry)
    }

    fn of_host(&self, real: PathBuf) -> Option<TreeEntry> {
        let found =
            host_files::own_status(&real).ok().filter(|_| !real.ends_with(volumes::HIDDEN))?;
        // These two only show the umask of a checkout, and would change seeds between hosts.
        let permissions = match found.mode & 0o1777 {
            0o664 => 0o644,
            0o775 => 0o755,
            own => own,
        };
        let body = match found {
            kind if kind.is_dir() => Body::Folder,
            kind if kind.is_symlink() => Body::Link(host_files::read_link(&real).ok()?),
            kind if kind.is_file() => Body::Real(real, found.len),
            _ => return None,
        };
        Some(TreeEntry::new(body, permissions, self.user))
    }
}

impl Tree for Files {
    fn entry(&self, path: &Path) -> Option<TreeEntry> {
        let (mount, rest) = self.mount(path)?;
        let found = match &mount.contents {
            Contents::Image => Self::of_image(&self.image, path),
            Contents::Volume => Self::of_image(&self.first, path),
            Contents::Folder(source) => Self::of_image(&self.first, &source.join(rest)),
            Contents::Real(source) => self.of_host(source.iter().chain(rest).collect()),
            Contents::Given(entry) => (mount.target == path).then(|| entry.clone()),
        };
        let mut entry = found.or_else(|| {
            self.added_below(path).next().map(|_| TreeEntry::new(Body::Folder, 0o755, [0; 2]))
        })?;
        entry.is_read_only = mount.is_read_only;
        Some(entry)
    }

    fn names(&self, folder: &Path) -> Vec<OsString> {
        let children = |image: &Image, folder: &Path| {
            let all = image.entry(folder).and_then(|found| found.children());
            all.into_iter().flatten().map(|(name, _)| OsStr::from_bytes(name).into()).collect()
        };
        let mut names: Vec<OsString> =
            match self.mount(folder).map(|(mount, rest)| (&mount.contents, rest)) {
                Some((Contents::Image, _)) => children(&self.image, folder),
                Some((Contents::Volume, _)) => children(&self.first, folder),
                Some((Contents::Folder(source), rest)) => children(&self.first, &source.join(rest)),
                Some((Contents::Real(source), rest)) => {
                    let real = source.join(rest);
                    let is_listed = |name: &OsString| {
                        name != volumes::HIDDEN
                            && (real != self.project || !volumes::is_ours(&name.to_string_lossy()))
                    };
                    let all = Vec::from_iter(
                        host_files::names(&real).into_iter().flatten().filter(is_listed),
                    );
                    starling_harness::inputs::note_folder(folder, all.iter().collect());
                    all
                }
                Some((Contents::Given(_), _)) | None => Vec::new(),
            };
        names.extend(self.added_below(folder).filter_map(|rest| Some(rest.iter().next()?.into())));
        names
    }

    fn sources(&self) -> Vec<PathBuf> {
        let real = self.mounts.iter().filter_map(|one| {
            if let Contents::Real(path) = &one.contents { Some(path) } else { None }
        });
        real.chain([&self.image.files]).cloned().collect()
    }
}
