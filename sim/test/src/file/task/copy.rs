//! Copies the files that a task may change. The real ones are only read.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use starling_guest::Program;
use starling_guest::host_files::{self, Status};
use starling_guest::internal::{Body, Extras, Mount, TreeEntry};

use super::APP_FOLDER;
use super::escapes::Escapes;
use crate::file::node::Node;
use crate::file::program::Surroundings;
use crate::file::volumes::{self, normal};
use crate::file::{Context, Read};

/// Each process of a search keeps the copy in memory, and each fault compares it.
const NAMES_MAX: usize = 20_000;
const BYTES_MAX: u64 = 128 << 20;

/// The copy of a task.
pub(super) struct Files {
    tree: Arc<[(PathBuf, TreeEntry)]>,
    /// They keep real files from showing where the copy has lost one.
    mounts: Vec<Mount>,
    project: PathBuf,
    /// The real files, by the paths of their copies.
    originals: Arc<BTreeMap<PathBuf, PathBuf>>,
    pub(super) escapes: Escapes,
    /// The virtual environments from which its programs run. They stay real, and read-only.
    pub(super) installations: Vec<PathBuf>,
}

impl Files {
    /// Copies what the `settings` of a task choose.
    pub(super) fn read(
        context: &Context<'_>,
        around: &Surroundings<'_>,
        settings: &Node,
    ) -> Read<Self> {
        let (project, app) = (context.folder, Path::new(APP_FOLDER));
        let chosen = chosen(context, settings)?;
        let mut walk = Walk { context, around, chosen: &chosen, found: Found::default() };
        for path in &chosen {
            walk.add(path).map_err(|why| settings.problem(why))?;
        }
        let Found { entries, installations, .. } = walk.found;
        let mut tree = Vec::new();
        let mut originals = BTreeMap::new();
        let mut escapes = Escapes::default();
        for (path, status) in &entries {
            let real = project.join(path);
            let entry =
                entry(&real, status).map_err(|error| settings.problem(unreadable(path, &error)))?;
            escapes.note(project, path, &entry.body);
            if status.is_file() {
                originals.insert(app.join(path), real);
            }
            tree.push((app.join(path), entry));
        }
        // Programs may also name the files by their real paths.
        if project.iter().count() > 2 && !is_reserved(project) {
            tree.push((project.into(), TreeEntry::new(Body::Link(app.into()), 0o777, [0; 2])));
        }
        let mut mounts =
            Vec::from_iter(chosen.iter().map(|path| volumes::hiding(normal(&app.join(path)))));
        for path in &installations {
            mounts.push(Mount::new(project.join(path), app.join(path), false));
        }
        Ok(Self {
            tree: tree.into(),
            mounts,
            project: project.into(),
            originals: originals.into(),
            escapes,
            installations,
        })
    }

    /// `program`, with the copy in place of the real files.
    pub(super) fn show_to(&self, mut program: Program) -> Program {
        let extras = Extras::of(&mut program);
        // A script of the project may name an interpreter that is installed elsewhere.
        let own = extras.installed.iter().filter_map(|path| path.strip_prefix(APP_FOLDER).ok());
        let real = Vec::from_iter(own.map(|rest| self.project.join(rest)));
        extras.installed.extend(real);
        extras.mounts.extend_from_slice(&self.mounts);
        extras.initial_tree = Arc::clone(&self.tree);
        extras.originals = Arc::clone(&self.originals);
        extras.unlisted = None;
        program
    }
}

/// True for a path at which a guest has something else than a link can stand for.
fn is_reserved(path: &Path) -> bool {
    let folders = ["/var/log", "/var/run", "/var/tmp"].map(Path::new);
    path.starts_with(APP_FOLDER) || volumes::is_of_the_kernel(path) || folders.contains(&path)
}

/// The paths of `files` from the project's folder on, or the empty path for all.
fn chosen(context: &Context<'_>, settings: &Node) -> Read<Vec<PathBuf>> {
    let mut all = Vec::new();
    for item in settings.items_of("files") {
        let real = host_files::canonical(&context.folder.join(item.text()))
            .map_err(|error| item.problem(format!("cannot copy {}: {error}", item.text())))?;
        let Ok(path) = real.strip_prefix(context.folder) else {
            return item.refuse(format!(
                "{} is outside of {}: run the command from a directory above both",
                item.text(),
                context.folder.display()
            ));
        };
        all.push(path.to_owned());
    }
    all.extend(all.is_empty().then(PathBuf::new));
    all.sort();
    all.dedup();
    Ok(all)
}

/// Looks at the files before any is read, so that a refusal is quick.
struct Walk<'a> {
    context: &'a Context<'a>,
    around: &'a Surroundings<'a>,
    chosen: &'a [PathBuf],
    found: Found,
}

#[derive(Default)]
struct Found {
    /// In this order, a folder comes before its contents.
    entries: BTreeMap<PathBuf, Status>,
    installations: Vec<PathBuf>,
    bytes: u64,
}

impl Walk<'_> {
    /// Adds `top` and all below it.
    fn add(&mut self, top: &Path) -> Result<(), String> {
        let (project, mut waiting) = (self.context.folder, vec![top.to_owned()]);
        while let Some(path) = waiting.pop() {
            let real = project.join(&path);
            let is_named = self.chosen.contains(&path);
            if self.found.entries.contains_key(&path) || !is_named && self.is_ours(&real) {
                continue;
            }
            let status =
                host_files::own_status(&real).map_err(|error| unreadable(&path, &error))?;
            if status.is_dir() && !is_named && self.is_installation(&path) {
                self.found.installations.push(path);
                continue;
            } else if status.is_dir() {
                let names = host_files::names(&real).map_err(|error| unreadable(&path, &error))?;
                waiting.extend(names.iter().map(|name| path.join(name)));
            } else if status.is_file() {
                self.found.bytes = self.found.bytes.saturating_add(status.len);
            } else if !status.is_symlink() {
                // A socket or a device has no contents to lose.
                continue;
            }
            self.found.entries.insert(path, status);
            if self.found.entries.len() > NAMES_MAX || self.found.bytes > BYTES_MAX {
                return Err(self.found.refusal());
            }
        }
        Ok(())
    }

    /// True for the folders in which searches leave their plans.
    fn is_ours(&self, real: &Path) -> bool {
        real == self.context.own_folder || real == self.context.folder.join("target/sim-failures")
    }

    fn is_installation(&self, path: &Path) -> bool {
        self.around.runs_from(&Path::new(APP_FOLDER).join(path))
            && host_files::is_file(&self.context.folder.join(path).join("pyvenv.cfg"))
    }
}

impl Found {
    fn refusal(&self) -> String {
        let has_too_many = self.entries.len() > NAMES_MAX;
        let mut shares = BTreeMap::<OsString, u64>::new();
        for (path, status) in &self.entries {
            let share = shares.entry(path.iter().next().unwrap_or_default().into()).or_default();
            *share = share.saturating_add(if has_too_many { 1 } else { status.len });
        }
        let largest = shares.into_iter().max_by_key(|(_, share)| *share).unwrap_or_default().0;
        let limit = match has_too_many {
            true => format!("{NAMES_MAX} files"),
            false => format!("{} MiB", BYTES_MAX >> 20),
        };
        format!(
            "the directory is too large to copy: it has over {limit}, as in {}. {ADVICE}",
            largest.display()
        )
    }
}

const ADVICE: &str = "Choose what the command may change with --files PATH, or with the `files` of \
                      its `task`. It can still read the rest";

fn unreadable(path: &Path, error: &std::io::Error) -> String {
    format!("cannot copy {}: {error}. {ADVICE}", Path::new(".").join(path).display())
}

fn entry(real: &Path, status: &Status) -> std::io::Result<TreeEntry> {
    let body = if status.is_dir() {
        Body::Folder
    } else if status.is_symlink() {
        Body::Link(host_files::read_link(real)?)
    } else {
        Body::Bytes(host_files::read_for_copy(real)?.into())
    };
    let mut entry = TreeEntry::new(body, status.mode & 0o1777, [0; 2]);
    entry.modified_s = status.modified_s.try_into().ok();
    Ok(entry)
}
