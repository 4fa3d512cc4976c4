//! The mounts of volumes that machines share.
//!
//! Each volume is a disk of the world, which [adopts](super::root) its first files from a tree.
//! What a kernel keeps for open files, such as locks and watches, exists once for all machines.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use starling_harness::internal::FileSystem;
use starling_world::disk::{self, ROOT_INODE};
use starling_world::volume::{self, Mounted, VolumeId};

use super::paths::{self, Node};
use super::root;
use super::volume::{OpenFiles, Volume};
use crate::Program;
use crate::linux::task::process::Process;
use crate::root::{SharedMount, SharedVolume, Tree};

thread_local! {
    /// Each run has its own thread.
    static OPEN_FILES: RefCell<BTreeMap<VolumeId, Rc<OpenFiles>>> = RefCell::default();
}

/// A part of a shared volume, as one program sees it.
pub(crate) struct Mount {
    pub(super) id: VolumeId,
    pub(super) open_files: Rc<OpenFiles>,
    pub(super) tree: Arc<dyn Tree>,
    /// The path in the volume, and the one in the guest.
    pub(super) source: PathBuf,
    pub(super) target: PathBuf,
    pub(super) is_read_only: bool,
}

/// The mounts of a program. They last until its last process has ended.
#[derive(Default)]
pub(crate) struct Table {
    /// Of a [container](crate::root::Root::container). `None`: its root is on the machine's disk.
    root: Option<(Rc<Mount>, Mounted)>,
    shared: Vec<(Rc<Mount>, Mounted)>,
    /// Paths below those at which it has files of its own again.
    unshared: Vec<PathBuf>,
}

impl Table {
    /// Mounts the volumes of `program` for the current machine.
    pub(crate) fn mount(program: &Program) -> Self {
        let shared = program.extras.shared.iter().map(mount).collect();
        let root = program.extras.root.as_ref().and_then(|root| {
            let volume = SharedVolume::new(
                root.container.clone()?,
                FileSystem::Lossless,
                Arc::clone(&root.tree),
            );
            Some(mount(&SharedMount::new(volume.into(), "/".into(), "/".into())))
        });
        Self { root, shared, unshared: program.extras.unshared.clone() }
    }

    /// The volume that has the folder `/`.
    pub(super) fn root(&self) -> Volume {
        self.root.as_ref().map_or_else(Volume::disk, |(mount, _)| Volume::shared(mount))
    }

    /// The file or folder of the volume that is mounted at `path`.
    pub(super) fn top(&self, process: &Process, path: &Path) -> Option<Node> {
        let (mount, _) = self.shared.iter().rfind(|(mount, _)| mount.target == path)?;
        let mut node = paths::stored(Volume::shared(mount).at(ROOT_INODE))?;
        for name in mount.source.iter().skip(1) {
            node = paths::on_disk(&node, name)
                .or_else(|| root::adopt(process, &*mount.tree, &node, name))?;
        }
        Some(node)
    }

    pub(super) fn is_unshared(&self, path: &Path) -> bool {
        self.unshared.iter().any(|own| own == path)
    }

    /// All mount points.
    pub(super) fn targets(&self) -> impl Iterator<Item = &Path> {
        let shared = self.shared.iter().map(|(mount, _)| &mount.target);
        shared.chain(&self.unshared).map(PathBuf::as_path)
    }
}

fn mount(
    SharedMount { volume, source, target, is_read_only }: &SharedMount,
) -> (Rc<Mount>, Mounted) {
    let file_system = match volume.file_system {
        FileSystem::Xfs => disk::FileSystem::Xfs,
        FileSystem::Posix => disk::FileSystem::Posix,
        FileSystem::Lossless => disk::FileSystem::Lossless,
        FileSystem::Ext4 | _ => disk::FileSystem::Ext4,
    };
    let mounted = volume::mount(&volume.name, file_system);
    let id = mounted.volume();
    let mount = Rc::new(Mount {
        id,
        open_files: OPEN_FILES.with_borrow_mut(|all| Rc::clone(all.entry(id).or_default())),
        tree: Arc::clone(&volume.tree),
        source: source.clone(),
        target: target.clone(),
        is_read_only: *is_read_only,
    });
    root::adopt_root(&*volume.tree, &Volume::shared(&mount));
    (mount, mounted)
}
