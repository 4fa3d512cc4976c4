//! The simulator's addresses that guests use, and who has which.
//!
//! | addresses | hold |
//! |---|---|
//! | [`LOW`] | the executable of one guest that is linked for fixed addresses |
//! | `PARKING` | mappings that have made way for those of another process |
//! | `RANGES` ranges from `FIRST_RANGE` on | all else of one program, and of its forks |
//!
//! They lie between the addresses that allocators ask for and those that Linux picks, so they stay
//! free without a reservation.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

use libc::{MAP_ANONYMOUS, MAP_FIXED_NOREPLACE, MAP_NORESERVE, MAP_PRIVATE, PROT_NONE};

pub(super) const LOW: Range<u64> = 0x10_0000..1 << 32;
pub(super) const RANGE_BYTES: u64 = 64 << 30;
const PARKING: Range<u64> = 0x2c00_0000_0000..FIRST_RANGE;
const FIRST_RANGE: u64 = 0x3000_0000_0000;
const RANGES: u64 = 512;
const HIGH: Range<u64> = PARKING.start..FIRST_RANGE + RANGES * RANGE_BYTES;

/// What one page table maps. Linux moves a whole table at once if both ends are aligned to it.
const TABLE_BYTES: u64 = 2 << 20;

/// The addresses, while one thread has them.
struct Addresses {
    has_high: bool,
    has_low: bool,
    ranges: BTreeSet<u64>,
    /// The parking spots that were given back, by size.
    free_spots: BTreeMap<u64, Vec<u64>>,
    next_spot: u64,
    _only: MutexGuard<'static, ()>,
}

thread_local! {
    /// The end of a run leaks tasks that wait. The end of its thread frees their memory.
    static ADDRESSES: RefCell<Addresses> = RefCell::new(Addresses::new());
}

impl Addresses {
    fn new() -> Self {
        static ONLY: Mutex<()> = Mutex::new(());
        let _only = ONLY.lock().unwrap_or_else(PoisonError::into_inner);
        let (ranges, free_spots) = Default::default();
        let (has_high, has_low) = (is_unused(HIGH), is_unused(LOW));
        Self { has_high, has_low, ranges, free_spots, next_spot: PARKING.start, _only }
    }
}

impl Drop for Addresses {
    fn drop(&mut self) {
        for (is_ours, range) in [(self.has_high, HIGH), (self.has_low, LOW)] {
            if is_ours {
                // SAFETY: only guests are there, and the one thread that can use them ends.
                unsafe { libc::munmap(range.start as _, (range.end - range.start) as usize) };
            }
        }
    }
}

fn is_unused(range: Range<u64>) -> bool {
    let (at, len) = (range.start as _, (range.end - range.start) as usize);
    let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE | MAP_FIXED_NOREPLACE;
    // SAFETY: it replaces nothing, and unmaps only what it has mapped.
    unsafe { libc::mmap(at, len, PROT_NONE, flags, -1, 0) == at && libc::munmap(at, len) == 0 }
}

/// False if the simulator itself has memory in [`LOW`].
pub(super) fn has_low() -> bool {
    ADDRESSES.with_borrow(|all| all.has_low)
}

/// False once the thread has given its addresses up. They may then be another thread's.
pub(super) fn are_ours() -> bool {
    ADDRESSES.try_with(|_| ()).is_ok()
}

/// Takes the first free range, and returns its start.
pub(super) fn take_range() -> io::Result<u64> {
    ADDRESSES.with_borrow_mut(|all| {
        if !all.has_high {
            return Err(io::Error::other(format!("{HIGH:#x?} is in use, or above `ulimit -v`")));
        }
        let mut starts = (0..RANGES).map(|index| FIRST_RANGE + index * RANGE_BYTES);
        let start = starts.find(|start| all.ranges.insert(*start));
        start.ok_or_else(|| io::Error::other(format!("at most {RANGES} programs can run at once")))
    })
}

pub(super) fn free_range(start: u64) {
    let _is_freed = ADDRESSES.try_with(|all| all.borrow_mut().ranges.remove(&start));
}

/// Where one mapping waits while another one has its addresses.
pub(super) struct Spot {
    start: u64,
    size: u64,
    pub(super) at: u64,
}

impl Spot {
    /// A spot for the `len` bytes at `home`. `None`: all are taken.
    pub(super) fn new(home: u64, len: u64) -> Option<Self> {
        let skipped = if len >= TABLE_BYTES { home % TABLE_BYTES } else { 0 };
        let size = (skipped + len).next_power_of_two();
        ADDRESSES.with_borrow_mut(|all| {
            let start = all.free_spots.get_mut(&size).and_then(Vec::pop).or_else(|| {
                let start = all.next_spot.next_multiple_of(size.min(TABLE_BYTES));
                (start + size <= PARKING.end).then(|| all.next_spot = start + size).map(|()| start)
            })?;
            Some(Self { start, size, at: start + skipped })
        })
    }
}

impl Drop for Spot {
    fn drop(&mut self) {
        let _is_freed = ADDRESSES.try_with(|all| {
            all.borrow_mut().free_spots.entry(self.size).or_default().push(self.start);
        });
    }
}
