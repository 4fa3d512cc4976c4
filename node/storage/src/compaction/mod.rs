//! Compaction: merges tables into fewer, to free the space of old versions and to speed up reads.
//!
//! # Levels
//!
//! ```text
//! level 0   [ newest ][      ][      ]     flushed memtables, overlapping; 2 to 8 deep
//! level 5   [  ][  ][  ]                   at most a quarter of level 6; only with much data
//! level 6   [  ][  ][  ][  ][  ][  ]       the last level
//! ```
//!
//! Each level but 0 holds each key once, in tables that do not overlap. So a read looks into one
//! table a level, and the table's filter spares it most of them.
//!
//! **Each level holds at most a quarter of the next.** Old versions then take at most 1/4 + 1/16 +
//! … = 1/3 of the data's size, and the disk holds less than 1.5 times the data. Tiers of equal
//! tables would write less, but keep several versions of everything.
//!
//! Level 0 is merged into the *base*, the first other level in use, once it has a quarter of the
//! base's bytes. To merge all of it would cost about four merged bytes for each flushed one. So
//! tables are cut into [slices](crate::tree::slices), and a job takes only the slice that has
//! waited longest. That one has nearly twice the mean, so the same space costs far fewer writes:
//!
//! ```text
//!           [ ]
//!           [ ][ ]
//! level 0   [ ][ ][ ]        the first slice is next; the last one was just merged
//! base      [ ][ ][ ][ ]
//! ```
//!
//! Up to 32 memtables of data the base is level 6. With more data it moves up a level, so that
//! level 0 need not be more than 8 deep.
//!
//! When a node has given many partitions away or removed many keys,
//! [`reclaim`](crate::Engine::reclaim) has all levels merged into one. Else the space would be
//! free only after many more writes.
//!
//! Sources: O'Neil et al., "The Log-Structured Merge-Tree" (1996); Dong et al., "Optimizing Space
//! Amplification in `RocksDB`" (2017), for sizes that follow from the last level's.
//!
//! # Work
//!
//! [`picker`] chooses a job from sizes and keys alone. [`worker`] does one job at a time:
//!
//! - In parts. A part ends where a table of the lower level ends. One edit of the manifest replaces
//!   the lower tables of a part by the new tables. The upper tables stay until the job ends. So a
//!   job needs free space for one part only, and a crash loses the work of one part only.
//! - In steps of a few milliseconds. [`pace`] says how long to pause between them.
//! - Without damaged blocks: their ranges become unverified before the old tables are removed. A
//!   table with a damaged block is rewritten before all else.
//!
//! A job drops two things:
//!
//! - Versions that a newer one of the same key replaces.
//! - The marker of a key that was [removed](crate::Engine::remove), once no deeper level
//!   has a table that may hold the key. Older versions among the inputs cannot come back: the upper
//!   tables, which also hold the marker, stay until all of these are gone.
//!
//! Tombstones are ordinary values here. Only [`domain::tombstones`](starling_domain::tombstones)
//! decides when they are removed.

mod pace;
pub(super) mod picker;
mod worker;

pub(super) use self::worker::run;
