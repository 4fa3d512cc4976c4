//! The keys and ids of System V objects.

use std::collections::BTreeMap;

use libc::{EINVAL, IPC_CREAT, IPC_EXCL, IPC_PRIVATE};

use crate::linux::memory::layouts::Permissions;
use crate::linux::task::thread::Thread;
use crate::linux::{Error, Result, require};

/// The most objects of one kind on a machine.
const OBJECTS_MAX: usize = 4_096;

pub(crate) struct Objects<T> {
    pub(super) by_id: BTreeMap<i32, Object<T>>,
    last_id: i32,
}

pub(crate) struct Object<T> {
    pub(crate) key: i32,
    mode: i32,
    owner: [u32; 2],
    pub(crate) value: T,
}

impl<T> Default for Objects<T> {
    fn default() -> Self {
        Self { by_id: BTreeMap::new(), last_id: 0 }
    }
}

impl<T> Objects<T> {
    /// Returns the id for `key`: that of an object that `fits`, or of a new one.
    pub(crate) fn get(
        &mut self,
        t: &Thread,
        key: i32,
        flags: i32,
        fits: impl FnOnce(&T) -> bool,
        create: impl FnOnce() -> Result<T>,
    ) -> Result {
        if let Some((id, found)) =
            self.by_id.iter().find(|(_, one)| key != IPC_PRIVATE && one.key == key)
        {
            require(flags & IPC_CREAT == 0 || flags & IPC_EXCL == 0, libc::EEXIST)?;
            return require(fits(&found.value), EINVAL).map(|()| *id as u64);
        }
        require(key == IPC_PRIVATE || flags & IPC_CREAT != 0, libc::ENOENT)?;
        require(self.by_id.len() < OBJECTS_MAX && self.last_id < i32::MAX, libc::ENOSPC)?;
        let value = create()?;
        self.last_id += 1;
        self.by_id.insert(
            self.last_id,
            Object { key, mode: flags & 0o777, owner: t.process.credentials().owner(), value },
        );
        Ok(self.last_id as u64)
    }

    pub(crate) fn find(&mut self, id: i32) -> Result<&mut Object<T>> {
        self.by_id.get_mut(&id).ok_or(Error::Errno(EINVAL))
    }
}

impl<T> Object<T> {
    pub(crate) fn permissions(&self) -> Permissions {
        Permissions {
            key: self.key,
            owners: [0, 1, 0, 1].map(|at| self.owner[at]),
            mode: self.mode,
            ..Permissions::default()
        }
    }

    /// `IPC_SET`.
    pub(crate) const fn set_mode(&mut self, permissions: Permissions) {
        self.mode = permissions.mode & 0o777;
    }
}
