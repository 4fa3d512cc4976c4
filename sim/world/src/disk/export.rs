//! Takes files out of a disk for people: the ends of its logs, or all of it as a real folder.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::{FileExt as _, PermissionsExt as _, symlink};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use super::names::{Body, InodeId, ROOT};
use super::{Disk, Snapshot};

/// The most logs of a disk, and the bytes that are taken from the end of each.
const LOGS_MAX: usize = 2;
const TAIL_BYTES: usize = 8_192;

/// The bits of a mode that give the type, and their value for a regular file.
const TYPE: u32 = 0o170_000;
const REGULAR: u32 = 0o100_000;

impl Disk {
    /// The paths and the ends of the logs that were written last. A log has lines of text, and a
    /// path such as `a.log`, `a.err`, `a.out`, `LOG` or `logs/a`.
    pub(crate) fn log_tails(&self) -> Vec<(String, String)> {
        let mut logs = Vec::new();
        for (id, inode) in self.inodes.iter().filter(|(_, inode)| inode.links > 0) {
            let Body::File(file) = &inode.body else { continue };
            let tail = file.cached.read(file.cached.len().saturating_sub(TAIL_BYTES)..usize::MAX);
            if file.ledger.changed_ns == 0 || tail.iter().any(|byte| (1..8).contains(byte)) {
                continue;
            }
            let path = self.last_path(*id);
            let is_log = |word: &str| ["log", "logs", "logfile", "err", "out"].contains(&word);
            if !path.to_lowercase().split(|c: char| !c.is_alphabetic()).any(is_log) {
                continue;
            }
            let is_cut = tail.len() < file.cached.len();
            let Some(end) = tail.iter().position(|byte| *byte == b'\n') else { continue };
            // A power loss can leave zeros in a log.
            let text = String::from_utf8_lossy(&tail[if is_cut { end } else { 0 }..]);
            logs.push((file.ledger.changed_ns, path, text.replace('\0', "")));
        }
        logs.sort();
        logs.into_iter().rev().take(LOGS_MAX).map(|(_, path, text)| (path, text)).collect()
    }

    /// Writes the inode `id`, which is `depth` folders below the root, to the new path `to`.
    fn export(
        &self,
        (id, depth): (InodeId, usize),
        to: &Path,
        written: &mut BTreeMap<InodeId, PathBuf>,
    ) -> io::Result<()> {
        let attributes = self.inode(id).attributes.as_deref().cloned().unwrap_or_default();
        let (file, own) = match &self.inode(id).body {
            Body::Dir(dir) => {
                fs::create_dir(to)?;
                for (name, child) in &dir.live {
                    self.export((*child, depth + 1), &to.join(name), written)?;
                }
                (File::open(to)?, 0o700)
            }
            Body::File(_) if !attributes.target.is_empty() => {
                let target = String::from_utf8_lossy(&attributes.target).into_owned();
                // Else it would lead to the real machine's file of that name.
                let up = if target.starts_with('/') {
                    "../".repeat(depth - 1) + "."
                } else {
                    String::new()
                };
                return symlink(up + &target, to);
            }
            // An unchanged file of an image.
            Body::File(_) if attributes.origin.is_some_and(|own| own.bytes.is_some()) => {
                return Ok(());
            }
            // A socket or a pipe.
            Body::File(_) if ![0, REGULAR].contains(&(attributes.mode & TYPE)) => return Ok(()),
            Body::File(body) => {
                if let Some(other) = written.insert(id, to.to_owned()) {
                    return fs::hard_link(other, to);
                }
                let file = File::create_new(to)?;
                file.set_len(body.cached.len() as u64)?;
                body.cached
                    .parts()
                    .try_for_each(|(at, part)| file.write_all_at(part, at as u64))?;
                (file, 0o400)
            }
        };
        if attributes.mode != 0 {
            let modified_ns = u64::try_from(attributes.times_ns[1]).unwrap_or(0);
            file.set_modified(UNIX_EPOCH + Duration::from_nanos(modified_ns))?;
            file.set_permissions(Permissions::from_mode(attributes.mode & 0o777 | own))?;
        }
        Ok(())
    }
}

impl Snapshot {
    /// Creates the real `folder` with all files, links, permissions and times of modification.
    ///
    /// # Errors
    /// Those of the real file system, as for a folder that exists.
    pub fn export(&self, folder: &Path) -> io::Result<()> {
        self.0.export((ROOT, 0), folder, &mut BTreeMap::new())
    }
}
