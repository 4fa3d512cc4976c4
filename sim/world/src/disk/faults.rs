//! Faults of a disk, and how often they occurred.
//!
//! Each kind of fault has its own random numbers, which depend on the seed, the kind and how many
//! of this kind came before. So removing one fault from a plan does not change the others.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use rand::{Rng, RngExt as _};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;

use super::names::Body;
use super::{Disk, OpenMode, Part, SECTOR_BYTES, Unit};

/// Error numbers of Linux, as `std::fs` reports them.
pub(super) mod errno {
    pub(in crate::disk) const EPERM: i32 = 1;
    pub(in crate::disk) const ENOENT: i32 = 2;
    pub(in crate::disk) const EIO: i32 = 5;
    pub(in crate::disk) const EBADF: i32 = 9;
    pub(in crate::disk) const EWOULDBLOCK: i32 = 11;
    pub(in crate::disk) const EEXIST: i32 = 17;
    pub(in crate::disk) const ENOTDIR: i32 = 20;
    pub(in crate::disk) const EISDIR: i32 = 21;
    pub(in crate::disk) const EINVAL: i32 = 22;
    pub(in crate::disk) const EFBIG: i32 = 27;
    pub(in crate::disk) const ENOSPC: i32 = 28;
    pub(in crate::disk) const ENAMETOOLONG: i32 = 36;
    pub(in crate::disk) const ENOTEMPTY: i32 = 39;
}

pub(super) fn os_error(code: i32) -> io::Error {
    io::Error::from_raw_os_error(code)
}

/// Counters of a disk since it was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Successful reads.
    pub reads: u64,
    /// Writes, successful or not.
    pub writes: u64,
    /// Syncs of files and folders that succeeded.
    pub syncs: u64,
    /// Times that all data was written back because too much waited for a sync.
    pub write_backs: u64,
    /// Syncs that failed with EIO.
    pub sync_errors: u64,
    /// Reads that failed with EIO.
    pub read_errors: u64,
    /// Writes that failed with EIO.
    pub write_errors: u64,
    /// Calls that failed with `StorageFull`.
    pub full: u64,
    /// Writes that the device acknowledged and lost.
    pub lost_writes: u64,
    /// Bits that rotted.
    pub rotten: u64,
    /// Power failures.
    pub power_losses: u64,
    /// Unsynced units that a power failure or a failed sync lost.
    pub lost_units: u64,
}

/// A bit that rotted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rotten {
    /// The file.
    pub path: PathBuf,
    /// The byte in it.
    pub offset: u64,
    /// The bit in the byte.
    pub bit: u8,
}

#[derive(Clone, Debug)]
pub(super) struct Faults {
    pub(super) seed: u64,
    /// The seed of new draws. It is `seed` until the run is reseeded.
    future: u64,
    drawn: [u64; 5],
    pub(super) capacity: Option<u64>,
    /// Units that the next power failure keeps; `None`: a random set.
    pub(super) kept_at_power_loss: Option<BTreeSet<Unit>>,
    syncs: u64,
    reads: u64,
    writes: u64,
    lost_writes: u64,
    /// The faults that wait until [`Disk::defer_faults`] ends.
    deferred: Option<Box<Faults>>,
}

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Sync,
    Write,
    PowerLoss,
    Eviction,
    Garbage,
}

impl Faults {
    pub(super) fn new(seed: u64) -> Self {
        Faults {
            seed,
            future: seed,
            drawn: [0; 5],
            capacity: None,
            kept_at_power_loss: None,
            syncs: 0,
            reads: 0,
            writes: 0,
            lost_writes: 0,
            deferred: None,
        }
    }

    pub(super) fn reseed(&mut self, seed: u64) {
        self.future = seed;
        self.asked().future = seed;
    }

    /// Where a new fault goes.
    fn asked(&mut self) -> &mut Self {
        match self.deferred {
            Some(ref mut deferred) => deferred,
            None => self,
        }
    }

    /// Returns new random numbers for one fault of this kind.
    pub(super) fn rng(&mut self, kind: Kind) -> ChaCha8Rng {
        let drawn = &mut self.drawn[kind as usize];
        *drawn += 1;
        let mut rng = ChaCha8Rng::seed_from_u64(self.future);
        rng.set_stream((kind as u64) << 56 | *drawn);
        rng
    }

    /// Returns what a sync does if it must fail.
    pub(super) fn sync_fails(&mut self) -> Option<FailedSync> {
        take_one(&mut self.syncs).then(|| FailedSync::new(self.rng(Kind::Sync)))
    }

    pub(super) fn read_fails(&mut self) -> bool {
        take_one(&mut self.reads)
    }

    /// If the write must fail, returns how many of its `len` bytes are written before that.
    pub(super) fn write_fails(&mut self, len: usize) -> Option<usize> {
        take_one(&mut self.writes).then(|| {
            let mut rng = self.rng(Kind::Write);
            if rng.random_bool(0.5) { 0 } else { rng.random_range(0..=len) }
        })
    }

    pub(super) fn write_is_lost(&mut self) -> bool {
        take_one(&mut self.lost_writes)
    }
}

/// Counts down and returns true until zero is reached. `u64::MAX` never counts down.
fn take_one(left: &mut u64) -> bool {
    let any = *left > 0;
    if any && *left != u64::MAX {
        *left -= 1;
    }
    any
}

/// Decides which dirty pages a failed sync wrote before the error: in half of the cases none.
pub(super) struct FailedSync {
    rng: ChaCha8Rng,
    reached: f64,
    forgets: bool,
}

impl FailedSync {
    fn new(mut rng: ChaCha8Rng) -> Self {
        let reached = if rng.random_bool(0.5) { 0.0 } else { rng.random_range(0.0..1.0) };
        let forgets = rng.random_bool(0.25);
        FailedSync { rng, reached, forgets }
    }

    pub(super) fn keeps(&mut self, part: Part) -> bool {
        match part {
            Part::Sector(_) => self.rng.random_bool(self.reached),
            Part::Name | Part::Length => false,
        }
    }

    pub(super) fn forgets_pages(&self) -> bool {
        self.forgets
    }
}

impl Disk {
    /// Makes the next `times` syncs of files or folders fail with EIO (`u64::MAX`: until changed).
    ///
    /// A failed sync of a file drops its dirty pages, as on Linux: readers may still see them, but
    /// no later sync writes them. (Rebello et al., "Can Applications Recover from fsync Failures?",
    /// ATC 2020.)
    pub fn fail_syncs(&mut self, times: u64) {
        self.faults.asked().syncs = times;
    }

    /// Makes the next `times` reads fail with EIO (`u64::MAX`: until changed).
    pub fn fail_reads(&mut self, times: u64) {
        self.faults.asked().reads = times;
    }

    /// Makes the next `times` writes fail with EIO, some after a part of their bytes (`u64::MAX`:
    /// until changed).
    pub fn fail_writes(&mut self, times: u64) {
        self.faults.asked().writes = times;
    }

    /// Makes the device confirm the next `times` writes and their syncs without storing them
    /// (`u64::MAX`: until changed).
    pub(crate) fn lose_writes(&mut self, times: u64) {
        self.faults.asked().lost_writes = times;
    }

    /// Limits the sum of the lengths of all files, in bytes. Existing files stay.
    pub fn limit_capacity(&mut self, bytes: Option<u64>) {
        self.faults.asked().capacity = bytes;
    }

    /// While it is on, no call fails by a fault. Those that are set meanwhile begin afterwards.
    pub fn defer_faults(&mut self, is_on: bool) {
        if let Some(deferred) = self.faults.deferred.take() {
            self.faults = *deferred;
        }
        if is_on {
            let none = Faults { future: self.faults.future, ..Faults::new(self.faults.seed) };
            self.faults.deferred = Some(Box::new(std::mem::replace(&mut self.faults, none)));
        }
    }

    pub(crate) const fn defers_faults(&self) -> bool {
        self.faults.deferred.is_some()
    }

    /// Ends all faults. Lost and rotten data stays as it is.
    pub(crate) fn end_faults(&mut self) {
        self.fail_syncs(0);
        self.fail_reads(0);
        self.fail_writes(0);
        self.lose_writes(0);
        self.limit_capacity(None);
        self.slow(1.0);
        self.stall_until(0);
    }

    /// Flips one random durable bit in a file below `prefix`. It stays flipped until it is
    /// overwritten. Returns `None` if no byte below `prefix` is durable.
    pub fn rot(&mut self, prefix: &Path, rng: &mut impl Rng) -> Option<Rotten> {
        let files = self.files_below(prefix);
        let total: u64 = files.iter().map(|(_, _, durable)| *durable).sum();
        let mut at = (total > 0).then(|| rng.random_range(0..total))?;
        let bit = rng.random_range(0..8u8);
        for (path, id, durable) in files {
            if at >= durable {
                at -= durable;
                continue;
            }
            if let Body::File(file) = &mut self.inode_mut(id).body {
                file.flip(at as usize, bit);
            }
            self.counters.rotten += 1;
            return Some(Rotten { path, offset: at, bit });
        }
        None
    }

    /// Removes the file's name durably, with all earlier changes of that name.
    ///
    /// # Errors
    /// Like [`Disk::remove_file`].
    pub fn lose(&mut self, path: &Path) -> io::Result<()> {
        self.remove_file(path)?;
        let dir = self.name_of(path)?.dir;
        self.sync_names(dir);
        Ok(())
    }

    /// Cuts the durable bytes of the file to `len`, and makes its unsynced changes durable before.
    ///
    /// # Errors
    /// `NotFound`, `NotADirectory`, `IsADirectory`.
    pub fn cut(&mut self, path: &Path, len: u64) -> io::Result<()> {
        let file = self.open(path, OpenMode::ReadWrite)?;
        if self.len(file)? > len {
            self.set_len(file, len)?;
            self.make_file_durable(file)?;
        }
        self.close(file);
        Ok(())
    }

    /// Returns the counters of this disk.
    pub fn counters(&self) -> Counters {
        self.counters
    }
}

const _: () = assert!(SECTOR_BYTES.is_power_of_two());
