//! Keeps other users from the file of `> FILE`. A shell makes files that all users can read.

use std::fs::{File, Permissions};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

/// Makes the file that stdout goes to readable by its owner alone, if it is a file.
pub(super) fn make_stdout_private() -> io::Result<()> {
    let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let found = file.metadata()?;
    if found.is_file() && found.mode() & 0o077 != 0 {
        file.set_permissions(Permissions::from_mode(0o600))?;
    }
    Ok(())
}

/// The same, with only a warning if it fails. Not every file system has modes.
pub(super) fn prefer_private_stdout() {
    if let Err(error) = make_stdout_private() {
        super::note(&format!("warning: cannot hide the output from other users: {error}"));
    }
}
