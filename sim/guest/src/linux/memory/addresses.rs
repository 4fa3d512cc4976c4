//! The simulator's addresses that guests use, and who has which.
//!
//! | addresses | hold |
//! |---|---|
//! | `LOW`, [`WIDE`], `TOP` | what a guest asks for by address, such as a fixed executable |
//! | `PARKING` | mappings that have made way for those of another process |
//! | [`RANGES`] | a range for each program and its forks, and from the end what is larger |
//!
//! Linux picks none of them for the simulator, so they stay free without a reservation.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Mutex, MutexGuard};

use starling_world::sync::lock;
use starling_world::{fence, system};

use crate::linux::{Result, give_up, withheld};

const LOW: Range<u64> = 0x1_0000..1 << 32;
pub(super) const WIDE: Range<u64> = LOW.end..PARKING.start;
const PARKING: Range<u64> = 0x2c00_0000_0000..RANGES.start;
pub(super) const RANGES: Range<u64> = 0x3000_0000_0000..0x5400_0000_0000;
const TOP: Range<u64> = 0x6000_0000_0000..0x6f00_0000_0000;
const ZONES: [Range<u64>; 5] = [LOW, WIDE, PARKING, RANGES, TOP];

const RANGE_BYTES: u64 = 64 << 30;
const PROGRAMS_MAX: u64 = 512;

/// What one page table maps. Linux moves a whole table at once if both ends are aligned to it.
const TABLE_BYTES: u64 = 2 << 20;

/// The addresses, while one thread has them.
struct Addresses {
    /// The zones in which the simulator has nothing, and whether a guest has asked for each.
    zones: Vec<(Range<u64>, bool)>,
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
        let _only = lock(&ONLY);
        let (ranges, free_spots) = Default::default();
        let own = of_the_simulator();
        let zones = ZONES.into_iter().filter(|zone| !own.iter().any(|own| overlap(own, zone)));
        let zones = zones.map(|zone| (zone.clone(), [PARKING, RANGES].contains(&zone))).collect();
        Self { zones, ranges, free_spots, next_spot: PARKING.start, _only }
    }
}

impl Drop for Addresses {
    fn drop(&mut self) {
        for (range, is_used) in &self.zones {
            if *is_used {
                // SAFETY: only guests are there, and the one thread that can use them ends.
                unsafe { libc::munmap(range.start as _, (range.end - range.start) as usize) };
            }
        }
    }
}

fn of_the_simulator() -> Vec<Range<u64>> {
    let maps = fence::lifted(|| std::fs::read("/proc/self/maps")).unwrap_or_else(|error| {
        give_up(format!("guests need /proc on the real machine: {error}."))
    });
    let range = |line: &str| {
        let mut ends = line.split([' ', '-']).map(|end| u64::from_str_radix(end, 16).ok());
        Some(ends.next()??..ends.next()??)
    };
    String::from_utf8_lossy(&maps).lines().filter_map(range).collect()
}

pub(super) const fn overlap(one: &Range<u64>, other: &Range<u64>) -> bool {
    one.start < other.end && other.start < one.end
}

/// True if a guest can have these addresses.
pub(super) fn admit(wanted: &Range<u64>) -> bool {
    let within =
        |zone: &Range<u64>| zone.end.min(wanted.end).saturating_sub(zone.start.max(wanted.start));
    let len = wanted.end - wanted.start;
    if overlap(wanted, &PARKING) || ZONES.iter().map(within).sum::<u64>() < len {
        return false;
    }
    let mut free = 0;
    ADDRESSES.with_borrow_mut(|all| {
        for (zone, is_used) in all.zones.iter_mut().filter(|(zone, _)| overlap(zone, wanted)) {
            (free, *is_used) = (free + within(zone), true);
        }
    });
    if free < len {
        system::count("leaked_addresses");
    }
    free == len
}

/// False once the thread has given its addresses up. They may then be another thread's.
pub(super) fn are_ours() -> bool {
    ADDRESSES.try_with(|_| ()).is_ok()
}

/// Takes the first free range.
pub(super) fn take_range() -> Result<Range<u64>> {
    ADDRESSES.with_borrow_mut(|all| {
        if let Some(zone) =
            [PARKING, RANGES].into_iter().find(|zone| !all.zones.contains(&(zone.clone(), true)))
        {
            give_up(format!(
                "guests need the addresses {zone:#x?}, and the test itself uses them."
            ));
        }
        let mut starts = (0..PROGRAMS_MAX).map(|index| RANGES.start + index * RANGE_BYTES);
        match starts.find(|start| all.ranges.insert(*start)) {
            Some(start) => Ok(start..start + RANGE_BYTES),
            None => withheld(libc::ENOMEM, "more_than_512_programs"),
        }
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
