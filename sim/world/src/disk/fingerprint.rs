//! Tells whether two disks of one run look the same to programs.

use std::hash::{Hash as _, Hasher};

use super::Disk;
use super::names::{Body, ROOT};

impl Disk {
    /// Hashes all names, modes and contents, but no times. Two disks that differ in those get
    /// different hashes, if they come from the same start.
    pub(crate) fn hash_visible(&mut self, hasher: &mut impl Hasher) {
        self.collect_all();
        let mut waiting = vec![ROOT];
        while let Some(id) = waiting.pop() {
            let inode = self.inode(id);
            inode.attributes.as_ref().map(|own| (own.mode, &own.target, inode.links)).hash(hasher);
            match &inode.body {
                Body::Dir(dir) => {
                    Vec::from_iter(dir.live.keys()).hash(hasher);
                    waiting.extend(dir.live.values());
                }
                // This keeps the cost to what the run has written.
                Body::File(file) if file.ledger.changed_ns == 0 && file.cached.len() > 0 => {
                    id.0.hash(hasher);
                }
                Body::File(file) => {
                    let lender = inode.attributes.as_ref().and_then(|own| own.origin.as_ref());
                    lender.map(|origin| &origin.bytes).hash(hasher);
                    (file.cached.len(), &file.extras.lost).hash(hasher);
                    Vec::from_iter(file.cached.parts()).hash(hasher);
                }
            }
        }
    }
}
