//! Memory that several mappings can share: a file of the real kernel, mostly one without a name.
//!
//! A `fork` of the simulator does not copy such a file. All of a run's are in one table, so that a
//! [branch](super::branch) can copy them.

use std::any::Any;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, FromRawFd as _, RawFd};
use std::os::unix::fs::FileExt as _;
use std::rc::Rc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Once, Weak};

use super::stores::Stores;
use crate::linux::give_up;

/// What a mapping shows.
pub(crate) struct Pages {
    pub(crate) host: Arc<HostFile>,
    /// What must live as long as the mapping.
    pub(crate) owner: Box<dyn Any>,
    /// Of a file on a volume.
    pub(crate) stores: Option<Rc<Stores>>,
}

impl Pages {
    pub(crate) fn of(host: Arc<HostFile>) -> Self {
        Self { host, owner: Box::new(()), stores: None }
    }

    /// `len` bytes of zeros.
    pub(crate) fn new(len: u64) -> io::Result<Rc<Self>> {
        Ok(Rc::new(Self::of(HostFile::zeros(len)?)))
    }

    pub(crate) fn file(&self) -> Arc<File> {
        self.host.file()
    }

    /// An access to a whole page beyond this length raises SIGBUS.
    pub(crate) fn len(&self) -> u64 {
        self.host.len()
    }
}

/// An open file of the real kernel. It is closed at the end of the run at the latest.
#[derive(Debug)]
pub(crate) struct HostFile {
    file: Weak<File>,
    len: AtomicU64,
}

thread_local! {
    /// The end of a run leaks tasks that wait. The end of its thread closes their files.
    static FILES: RefCell<BTreeMap<RawFd, Arc<File>>> = const { RefCell::new(BTreeMap::new()) };
    /// Those of them whose contents may change.
    static MUTABLE: RefCell<BTreeSet<RawFd>> = const { RefCell::new(BTreeSet::new()) };
}

/// The files whose contents may change.
pub(super) fn mutable() -> Vec<Arc<File>> {
    FILES.with_borrow(|all| {
        MUTABLE.with_borrow(|some| some.iter().filter_map(|fd| all.get(fd).cloned()).collect())
    })
}

impl HostFile {
    /// Takes the file that `open` returns, which has `len` bytes.
    pub(crate) fn open(len: u64, open: impl FnOnce() -> io::Result<File>) -> io::Result<Arc<Self>> {
        static RAISED: Once = Once::new();
        RAISED.call_once(raise_descriptor_limit);
        let file = Arc::new(open().inspect_err(|error| {
            // The guest must not see a limit of the real machine.
            if matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE)) {
                give_up(format!("the guests use too many real files: {error}. Raise `ulimit -n`."));
            }
        })?);
        let own = Self { file: Arc::downgrade(&file), len: len.into() };
        MUTABLE.with_borrow_mut(|all| all.remove(&file.as_raw_fd()));
        FILES.with_borrow_mut(|all| all.insert(file.as_raw_fd(), file));
        Ok(Arc::new(own))
    }

    /// A file without a name, with `len` bytes of zeros.
    pub(crate) fn zeros(len: u64) -> io::Result<Arc<Self>> {
        let own = Self::for_one_write(len)?;
        MUTABLE.with_borrow_mut(|all| all.insert(own.file().as_raw_fd()));
        Ok(own)
    }

    /// The same for a file that is filled at once, and never changes again.
    pub(super) fn for_one_write(len: u64) -> io::Result<Arc<Self>> {
        Self::open(len, || unnamed(&[]).and_then(|file| file.set_len(len).map(|()| file)))
    }

    /// A file without a name that holds `bytes`.
    pub(crate) fn holding(bytes: &[u8]) -> io::Result<Arc<Self>> {
        Self::open(bytes.len() as u64, || unnamed(bytes))
    }

    pub(crate) fn file(&self) -> Arc<File> {
        self.file.upgrade().expect("the run is not over")
    }

    pub(crate) fn len(&self) -> u64 {
        self.len.load(Relaxed)
    }

    pub(crate) fn set_len(&self, len: u64) -> io::Result<()> {
        self.file().set_len(len).map(|()| self.len.store(len, Relaxed))
    }

    pub(crate) fn read(&self, offset: u64, bytes: &mut [u8]) -> io::Result<()> {
        self.file().read_exact_at(bytes, offset)
    }
}

impl Drop for HostFile {
    fn drop(&mut self) {
        if let Some(file) = self.file.upgrade() {
            let _is_closed = FILES.try_with(|all| all.borrow_mut().remove(&file.as_raw_fd()));
        }
    }
}

/// A file in memory that holds `bytes`.
pub(crate) fn unnamed(bytes: &[u8]) -> io::Result<File> {
    // SAFETY: the name is a C string.
    let file = match unsafe { libc::memfd_create(c"starling-guest".as_ptr(), libc::MFD_CLOEXEC) } {
        -1 => return Err(io::Error::last_os_error()),
        // SAFETY: the descriptor is new, so nothing else owns it.
        number => unsafe { File::from_raw_fd(number) },
    };
    file.write_all_at(bytes, 0).map(|()| file)
}

fn raise_descriptor_limit() {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: both calls get a pointer to a live `rlimit`.
    unsafe {
        if libc::getrlimit(libc::RLIMIT_NOFILE, &raw mut limit) == 0 {
            limit.rlim_cur = limit.rlim_max;
            libc::setrlimit(libc::RLIMIT_NOFILE, &raw const limit);
        }
    }
}
