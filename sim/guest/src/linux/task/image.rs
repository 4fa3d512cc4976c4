//! The executables and libraries of a process. gdb has their symbols while a process has them.

use std::ffi::CString;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::process::Process;
use super::{function, loader};
use crate::linux::fs::{host, root};

/// A file that is mapped from its first byte. Forks share it.
pub(crate) struct Image {
    pub(crate) addresses: Range<u64>,
    /// What the guest and its backtraces call it.
    pub(crate) path: PathBuf,
    /// Where the host has it. Empty if it does not.
    pub(crate) real: PathBuf,
    machine: CString,
    /// The last address of its code in the file. gdb knows a file only by its sections.
    code: u64,
}

impl Image {
    /// What is added to the addresses in the file.
    pub(crate) fn shift(&self) -> u64 {
        // Only an executable at fixed addresses is so low.
        if self.addresses.start < 1 << 32 { 0 } else { self.addresses.start }
    }
}

impl Drop for Image {
    /// The next program at these addresses must not get its symbols and breakpoints.
    fn drop(&mut self) {
        function::starling_guest_unmapped(
            self.machine.as_ptr(),
            self.shift().wrapping_add(self.code),
        );
    }
}

impl Process {
    pub(crate) fn note_image(&self, start: u64, len: u64, path: &Path) {
        let (path, real) = match self.program.extras.root {
            Some(_) => (path.into(), root::real_path(self, path).unwrap_or_default()),
            None => {
                let real = host::real_path(self, path).into_owned();
                (real.clone(), real)
            }
        };
        let real = crate::host_files::location(&real).unwrap_or_default();
        let [machine, file] = [self.name.as_bytes(), real.as_os_str().as_bytes()]
            .map(|text| CString::new(text).unwrap_or_default());
        let code = loader::headers(&self.memory, start)
            .into_iter()
            .flat_map(|(_, segments)| segments)
            .find(|one| one.p_type == libc::PT_LOAD && one.p_flags & libc::PF_X != 0)
            .map_or(0, |one| one.p_vaddr.wrapping_add(one.p_memsz).wrapping_sub(1));
        let image = Image { addresses: start..start + len, path, real, machine, code };
        function::starling_guest_mapped(image.machine.as_ptr(), file.as_ptr(), image.shift());
        self.images.borrow_mut().push(Rc::new(image));
    }
}
