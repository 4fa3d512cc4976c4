//! Who may read, write and run a stored file.

use libc::{S_IFDIR, S_IFMT, S_IFREG, W_OK, X_OK};
use linux_raw_sys::general::CAP_DAC_OVERRIDE;
use starling_world::disk::Attributes;

use crate::linux::task::credentials::Credentials;
use crate::linux::task::machine::USER;
use crate::linux::{Result, require};

/// The attributes that the lookup of a path needs.
#[derive(Clone, Copy)]
pub(crate) struct Access {
    pub(crate) mode: u32,
    /// Its user and its group.
    pub(crate) owner: [u32; 2],
    /// It comes from the [root](super::root) of the machine.
    pub(super) is_adopted: bool,
    pub(super) is_read_only: bool,
}

impl Access {
    pub(super) const fn plain(mode: u32) -> Self {
        Self { mode, owner: [USER; 2], is_adopted: false, is_read_only: false }
    }

    pub(super) fn of(Attributes { mode, owner, origin, .. }: &Attributes) -> Self {
        Self {
            mode: *mode,
            owner: owner.unwrap_or([USER; 2]),
            is_adopted: origin.is_some(),
            is_read_only: origin.as_ref().is_some_and(|origin| origin.is_read_only),
        }
    }

    pub(super) fn allow(self, who: &Credentials, rights: i32) -> Result<()> {
        let (kind, [user, group]) = (self.mode & S_IFMT, self.owner);
        let changes = rights & W_OK != 0 && [S_IFREG, S_IFDIR].contains(&kind);
        require(!changes || !self.is_read_only, libc::EROFS)?;
        let shift = if who.owner()[0] == user { 6 } else { 3 * u32::from(who.is_in(group)) };
        let is_possible = rights & X_OK == 0 || kind == S_IFDIR || self.mode & 0o111 != 0;
        require(
            (self.mode >> shift) as i32 & rights == rights
                || is_possible && who.can(CAP_DAC_OVERRIDE),
            libc::EACCES,
        )
    }
}
