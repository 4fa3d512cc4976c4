//! The disk of a simulated machine: inodes, folders, a page cache, and its faults.
//!
//! [`Disk`] is plain data. It has no clock, no executor and no machine, and takes its random
//! numbers from its own seed. So each of its rules can be tested alone. The facade (`crate::fs`)
//! adds latency and keeps dead processes out. The harness uses the functions of this module that
//! take a machine.
//!
//! ```text
//!   paths ──> live names ──> inode ──> page cache      what running processes see
//!                  │ journal             │ pending     changes that a crash keeps in part
//!             durable names          durable bytes     what a power failure leaves
//! ```
//!
//! Why not turmoil-fs? Its handles follow paths, not inodes. So a file that was removed or renamed
//! while open behaves differently than on Linux. Its unsynced writes survive only as prefixes, its
//! syncs cannot fail, its rot ends with the next read, and its errors have other kinds than the
//! kernel's. These are the things that stores get wrong.
//!
//! Invariants:
//! - What was synced without an error survives any power failure, until it is overwritten.
//! - Other data is old, new, zeros where the file grew, or a mixture by sectors. It never has bytes
//!   of another file.
//! - An inode exists while a name, a handle or an unsynced change refers to it.
//! - The end of a process loses no data, and closes its handles and locks.
//! - Unsynced data is bounded ([`PENDING_BYTES_MAX`]). Beyond that it is written back, as a kernel
//!   does.
//!
//! Its capacity counts the lengths of files, not blocks. The facade has no symbolic links,
//! permissions, times, holes or mappings. Guests get those from the modules `nodes` and `linux`.

mod contents;
mod control;
mod crash;
mod export;
mod faults;
mod file;
mod fingerprint;
mod inspect;
mod journal;
pub(crate) mod kinds;
mod linux;
mod listing;
mod losses;
mod model;
mod names;
mod nodes;
mod packed;
mod sharing;
mod sparse;
#[cfg(test)]
mod tests;
mod timing;

pub use control::{
    counters, cut, dump, dump_where, edit, end_faults, fail_reads, fail_syncs, fail_writes,
    keep_at_next_power_loss, limit_capacity, lose, lose_writes, pending, put, restore, rot, slow,
    snapshot, stall, used, watch, wipe, write_back,
};

pub use contents::{Changed, Content, Difference, Left};
pub use crash::{Part, Unit};
pub use faults::{Counters, Rotten};
pub use file::Fate;
pub use inspect::{DumpEntry, Snapshot, Space, UNLIMITED_BYTES};
pub use journal::FileSystem;
pub use linux::Mirror;
pub use listing::Listed;
pub use losses::{Damaged, Loss, Unsynced};
pub use model::{Disk, HandleId, Synced};
pub use nodes::Origin;
pub use nodes::{Attributes, ROOT_INODE};
pub use packed::Packed;
pub use timing::Work;

/// Size of the unit that the device writes as a whole, in bytes.
pub const SECTOR_BYTES: usize = 512;

/// Most bytes of data that wait for a sync on one disk. Beyond that, all are written back.
pub const PENDING_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Most changes that wait for a sync on one disk. Beyond that, all are written back.
pub(crate) const PENDING_OPS_MAX: usize = 65_536;

/// Largest file, in bytes. A call that would make a larger one fails with `FileTooLarge`.
pub const FILE_BYTES_MAX: u64 = 1 << 30;

/// The same for a guest, whose files can have holes.
pub const SPARSE_BYTES_MAX: u64 = 1 << 40;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Read only; the file must exist.
    Read,
    /// Read and write; the file must exist.
    ReadWrite,
    /// Read and write; the file must not exist. Its name is durable after its folder was synced.
    CreateNew,
}

/// What `stat` says of a file or folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Metadata {
    /// The number of its inode. It is never 0, and never used again.
    pub inode: u64,
    /// True for a folder.
    pub is_dir: bool,
    /// Size in bytes; 0 for a folder.
    pub len: u64,
    /// The number of its names.
    pub links: u32,
}

/// An entry of a folder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// Last component of the path.
    pub name: String,
    /// True for a folder.
    pub is_dir: bool,
    /// Size in bytes; 0 for a folder.
    pub len: u64,
}
