//! The files that a program sees: the folder of the file, `volumes` and `files`.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use starling_guest::Program;
use starling_guest::host_files;
use starling_guest::internal::{Extras, Mount};

use super::node::Node;
use super::{Context, Read};

/// Where programs see the folder of the file. It is the same on every host, so that seeds replay.
pub(super) const APP: &str = "/app";

/// A name that no real folder shows, since it comes and goes between runs.
pub(super) const HIDDEN: &str = "__pycache__";

/// What a copied name costs of the file's budget.
const NAME_BYTES: usize = 8 << 10;

/// What a new disk has: files with their bytes, and folders. Then symbolic links with their texts.
/// Then the real paths of the files that are copies.
#[derive(Default)]
pub(super) struct Disk(
    pub(super) BTreeMap<PathBuf, Option<Vec<u8>>>,
    pub(super) BTreeMap<PathBuf, PathBuf>,
    BTreeMap<PathBuf, PathBuf>,
);

impl Disk {
    pub(super) fn add_to(&self, mut program: Program) -> Program {
        Extras::of(&mut program)
            .initial_links
            .extend(self.1.clone().into_iter().filter(|(path, _)| !self.0.contains_key(path)));
        Extras::of(&mut program).originals = self.2.clone().into();
        for (path, contents) in &self.0 {
            match contents {
                Some(bytes) => program = program.initial_file(path, bytes.clone()),
                None => Extras::of(&mut program).initial_folders.push(path.clone()),
            }
        }
        program
    }

    fn copy(
        &mut self,
        context: &Context<'_>,
        source: &Path,
        target: PathBuf,
    ) -> Result<(), String> {
        let failed = |error: std::io::Error| format!("{}: {error}", source.display());
        let found = host_files::own_status(source).map_err(failed)?;
        let cost = NAME_BYTES.saturating_add(found.len as usize);
        context.spend(cost).map_err(|why| format!("{why}: add `:ro` to this volume"))?;
        if found.is_file() {
            self.2.insert(target.clone(), source.to_owned());
            self.0.insert(target, Some(host_files::read_for_copy(source).map_err(failed)?));
        } else if found.is_symlink() {
            self.1.insert(target, host_files::read_link(source).map_err(failed)?);
        } else if found.is_dir() {
            for name in host_files::names(source).map_err(failed)? {
                self.copy(context, &source.join(&name), target.join(&name))?;
            }
            self.0.insert(target, None);
        } else {
            return Err(format!("{} is neither a file nor a folder", source.display()));
        }
        Ok(())
    }
}

/// One entry of `volumes`.
pub(super) struct Volume<'a> {
    /// A real path if `is_bind`. Else a name, or empty.
    pub(super) source: &'a str,
    pub(super) is_bind: bool,
    pub(super) target: &'a str,
    pub(super) is_read_only: bool,
}

impl<'a> Volume<'a> {
    pub(super) fn read(node: &'a Node) -> Read<Self> {
        let parts: Vec<&str> = node.text().split(':').collect();
        let (source, target, is_read_only) = match parts[..] {
            _ if node.is_map() => (
                node.get("source").map_or("", Node::text),
                node.need("target")?.text(),
                node.is_on("read_only")?,
            ),
            [target] => ("", target, false),
            [source, target] => (source, target, false),
            [source, target, modes]
                if modes.split(',').all(|mode| {
                    [
                        "ro",
                        "rw",
                        "z",
                        "Z",
                        "cached",
                        "delegated",
                        "consistent",
                        "nocopy",
                        "shared",
                        "rshared",
                        "slave",
                        "rslave",
                        "private",
                        "rprivate",
                    ]
                    .contains(&mode)
                }) =>
            {
                (source, target, modes.split(',').any(|mode| mode == "ro"))
            }
            _ => return node.refuse("write a volume as ./source:/target, or with :ro at its end"),
        };
        let is_path = source.starts_with(['.', '~']) || source.contains('/');
        let is_bind = node.get("type").map_or(is_path, |kind| kind.text() == "bind");
        if !target.starts_with('/') {
            return node.refuse(format!("the target `{target}` of a volume must begin with /"));
        }
        Ok(Self { source, is_bind, target, is_read_only })
    }

    /// True if the volume at `node` does not start as a folder of the image.
    pub(super) fn is_nocopy(node: &Node) -> Read<bool> {
        let long = node.get("volume").map(|options| options.is_on("nocopy")).transpose()?;
        let modes = node.text().splitn(3, ':').nth(2).unwrap_or_default();
        Ok(long == Some(true) || modes.split(',').any(|mode| mode == "nocopy"))
    }
}

/// The mounts and the disk of the program at `node`, which starts in `working`.
pub(super) fn read(context: &Context<'_>, node: &Node, working: &Path) -> Read<(Vec<Mount>, Disk)> {
    // Virtual environments and build tools write the real path into their files.
    let own = [context.folder, Path::new(APP)]
        .map(|at| Mount::new(context.folder.into(), at.into(), true));
    let (mut mounts, mut disk) = (Vec::from(own), Disk::default());
    for item in node.items_of("volumes") {
        let volume = Volume::read(item)?;
        if context.sharing.covers(context, item, false)? {
            // The volume is mounted on this folder.
            let target = guest_path(item, working, volume.target)?;
            disk.0.insert(target.clone(), None);
            mounts.push(hiding(target));
            continue;
        } else if volume.is_read_only && !volume.is_bind {
            return item.refuse(format!(
                "this volume would stay empty: for real files write ./{}",
                volume.source
            ));
        } else if item.get("type").is_some_and(|kind| kind.text() == "tmpfs") {
            return item.refuse("a tmpfs needs an `image`. Without one, use /dev/shm");
        }
        let target = guest_path(item, working, volume.target)?;
        let source = volume
            .is_bind
            .then(|| host_files::canonical(&context.path(item, volume.source)))
            .transpose();
        match source
            .map_err(|error| item.problem(format!("cannot read {}: {error}", volume.source)))?
        {
            // A copy of the file's own folder would change with each report.
            Some(source) if volume.is_read_only || context.folder.starts_with(&source) => {
                mounts.push(Mount::volume(source, target, !volume.is_read_only));
                continue;
            }
            Some(source) => {
                disk.copy(context, &source, target.clone()).map_err(|why| item.problem(why))?
            }
            None => drop(disk.0.insert(target.clone(), None)),
        }
        mounts.push(hiding(target));
    }
    for (path, text) in node.entries_of("files") {
        let path = guest_path(path, working, path.text())?;
        disk.0.insert(path.clone(), Some(text.text().into()));
        disk.2.remove(&path);
        mounts.push(hiding(path));
    }
    if !Mount::resolve(&mounts, working).is_some_and(|(_, real)| host_files::is_dir(&real)) {
        disk.0.entry(working.to_owned()).or_default();
    }
    Ok((mounts, disk))
}

/// Keeps what runs and editors leave in the file's `folder` from changing a seed. Python, for one,
/// lists the folder of its script, and each name moves its heap.
pub(super) fn hide_by_products(folder: &Path, extras: &mut Extras) {
    fn is_by_product(name: &str) -> bool {
        let ends = [
            ".log", ".out", ".err", ".txt", ".md", ".html", ".xml", ".json", ".yml", ".yaml",
            ".pcap", ".pcapng", "~",
        ];
        is_ours(name) || name.starts_with('.') || ends.iter().any(|end| name.ends_with(end))
    }
    // The first two mounts are those that every program has.
    let is_volume = extras.mounts.iter().skip(2).any(|mount| folder.starts_with(&mount.source));
    extras.unlisted = Some((folder.to_owned(), if is_volume { is_ours } else { is_by_product }));
    extras.hidden = &[HIDDEN];
}

/// True for a name in the folder of the file that runs or Git change.
pub(super) fn is_ours(name: &str) -> bool {
    [".git", "seeds", "target"].contains(&name)
}

/// A mount of nothing, so that no real file shows through what the disk has at `target`.
pub(super) fn hiding(target: PathBuf) -> Mount {
    Mount::volume("/dev/null".into(), target, false)
}

/// The absolute form of a path at which a program can have files.
pub(super) fn guest_path(node: &Node, working: &Path, text: &str) -> Read<PathBuf> {
    let path = normal(&working.join(text));
    if is_of_the_kernel(&path) {
        return node.refuse(format!("`{text}` belongs to the kernel: choose another path"));
    }
    Ok(path)
}

/// `path` without `.` and `..`.
pub(super) fn normal(path: &Path) -> PathBuf {
    path.components().fold(PathBuf::new(), |mut normal, part| {
        if part == Component::ParentDir {
            normal.pop();
        } else {
            normal.push(part);
        }
        normal
    })
}

pub(super) fn is_of_the_kernel(path: &Path) -> bool {
    ["/dev", "/proc", "/sys"].iter().any(|folder| path.starts_with(folder))
}

/// A guest's `path` without symbolic links. `link` gives the text of one. A loop leads nowhere.
pub(super) fn follow(path: &Path, link: impl Fn(&Path) -> Option<PathBuf>) -> PathBuf {
    const LINKS_MAX: usize = 40;
    let (mut left, mut way, mut links) =
        (Vec::from_iter(path.iter().rev().map(PathBuf::from)), PathBuf::from("/"), 0);
    while let Some(name) = left.pop() {
        let next = normal(&way.join(name));
        match link(&next) {
            Some(_) if links == LINKS_MAX => return "/dev/null/loop".into(),
            Some(text) => {
                links += 1;
                left.extend(text.iter().rev().map(PathBuf::from));
            }
            None => way = next,
        }
    }
    way
}
