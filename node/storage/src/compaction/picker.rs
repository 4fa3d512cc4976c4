//! Picks the tables to merge next, from their sizes and keys. The rules are in the [parent](super).

use crate::manifest::edit::LEVELS;
use crate::tree::slices::Slices;
use starling_domain::key::Key;
use starling_runtime::mutant;

/// A level holds this many times the bytes of the level above it.
const FANOUT: u64 = 4;
/// Level 0 is not merged while its [depth](Slices::depth) is less than this.
const LEVEL0_MIN: usize = 2;
/// Level 0 is merged in any case at this depth.
pub(super) const LEVEL0_FULL: usize = 8;

/// A table, as far as the picker needs it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TableSummary {
    pub(super) id: u64,
    pub(super) first: Key,
    pub(super) last: Key,
    pub(super) bytes: u64,
    /// True if a block is damaged.
    pub(super) damaged: bool,
}

/// How level 0 is divided.
#[derive(Clone, Copy, Debug)]
pub(super) struct Level0 {
    pub(super) slices: Slices,
    pub(super) depth: usize,
}

/// A set of tables to merge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Job {
    /// Level of the upper tables.
    pub(super) from: usize,
    /// Level of the lower tables and of the new ones.
    pub(super) to: usize,
    /// Upper tables, in the order of their level.
    pub(super) upper: Vec<u64>,
    /// Lower tables, in key order.
    pub(super) lower: Vec<u64>,
}

/// Picks the next job; `None` if there is none.
///
/// `levels` has level 0 newest first, the others by key. `memtable_bytes` is the usual size of a
/// flush. `last_merged` has the last key that was merged from each level, so that its tables take
/// turns.
pub(super) fn pick(
    levels: &[Vec<TableSummary>],
    Level0 { slices, depth }: Level0,
    memtable_bytes: u64,
    last_merged: &[Option<Key>],
) -> Option<Job> {
    assert_eq!((levels.len(), last_merged.len()), (LEVELS, LEVELS), "all levels are given");
    let targets = targets(levels, memtable_bytes);
    let base = base(levels, &targets, memtable_bytes);

    // Tables of level 0 overlap, so none of them can be rewritten alone.
    if let Some(damaged) = levels[0].iter().find(|table| table.damaged) {
        return Some(level0(levels, &slice_of(&levels[0], damaged, slices), base));
    }
    let damaged = |level: usize| levels[level].iter().find(|t| t.damaged).map(|t| (level, t.id));
    if let Some((level, id)) = (1..LEVELS).find_map(damaged) {
        return Some(Job { from: level, to: level, upper: vec![id], lower: Vec::new() });
    }

    let grown = size(&levels[0]).saturating_mul(FANOUT) >= size(&levels[base]);
    if depth >= LEVEL0_FULL || (depth >= LEVEL0_MIN && grown) {
        // The slice of the oldest table has waited longest.
        return Some(level0(levels, &slice_of(&levels[0], levels[0].last()?, slices), base));
    }

    // Of the levels over their target, take the one that is over it by the largest factor.
    let over = (1..LEVELS - 1).filter(|level| size(&levels[*level]) > targets[*level]);
    let factor =
        |level: &usize| u128::from(size(&levels[*level])) * 1000 / u128::from(targets[*level]);
    let level = over.max_by_key(factor)?;
    let is_next =
        |table: &&TableSummary| last_merged[level].as_ref().is_none_or(|key| table.first > *key);
    let table = levels[level].iter().find(is_next).or(levels[level].first())?;
    let lower = overlapping(&levels[level + 1], &table.first, &table.last);
    Some(Job { from: level, to: level + 1, upper: vec![table.id], lower })
}

/// Picks the job that merges the highest level in use into the next one. `None`: there is only one
/// level.
pub(super) fn pick_highest(levels: &[Vec<TableSummary>]) -> Option<Job> {
    let mut in_use = (0..levels.len()).filter(|level| !levels[*level].is_empty());
    let from = in_use.next()?;
    match (from, in_use.next()) {
        (0, to) => Some(level0(levels, &levels[0], to.unwrap_or(LEVELS - 1))),
        (_, None) => None,
        (_, Some(to)) => {
            let upper = levels[from].iter().map(|table| table.id).collect();
            let (first, last) = (levels[from].first()?, levels[from].last()?);
            let lower = overlapping(&levels[to], &first.first, &last.last);
            Some(Job { from, to, upper, lower })
        }
    }
}

/// Cuts `job` down to its first upper table, unless the disk `has_room` for a copy of all of them.
/// They stay until the job ends. Tables of level 0 overlap, so they are never taken apart.
pub(super) fn fit(job: Job, levels: &[Vec<TableSummary>], has_room: impl Fn(u64) -> bool) -> Job {
    match levels[job.from].first() {
        Some(table) if job.from > 0 && !has_room(size(&levels[job.from])) => {
            let lower = overlapping(&levels[job.to], &table.first, &table.last);
            Job { upper: vec![table.id], lower, ..job }
        }
        Some(_) | None => job,
    }
}

/// Returns the tables of level 0 in the slice of `table`. One that spans several slices brings them
/// all in: an older table that stayed in level 0 would hide the merged versions of its keys.
fn slice_of(level0: &[TableSummary], table: &TableSummary, slices: Slices) -> Vec<TableSummary> {
    let span = |table: &TableSummary| (slices.of(&table.first), slices.of(&table.last));
    let (mut low, mut high) = span(table);
    loop {
        let touching = level0.iter().filter(|table| span(table).0 <= high && low <= span(table).1);
        let mut touching: Vec<TableSummary> = touching.cloned().collect();
        let all = touching.iter().map(span).fold((low, high), |a, b| (a.0.min(b.0), a.1.max(b.1)));
        if all == (low, high) {
            let is_part = 1 < touching.len() && touching.len() < level0.len();
            touching.pop_if(|_| is_part && mutant("merged-slice-leaves-an-older-table"));
            return touching;
        }
        (low, high) = all;
    }
}

/// Merges these `tables` of level 0 into the base.
fn level0(levels: &[Vec<TableSummary>], tables: &[TableSummary], base: usize) -> Job {
    let upper = tables.iter().map(|table| table.id).collect();
    let first = tables.iter().map(|table| &table.first).min();
    let last = tables.iter().map(|table| &table.last).max();
    let lower = match (first, last) {
        (Some(first), Some(last)) => overlapping(&levels[base], first, last),
        (None, _) | (_, None) => Vec::new(),
    };
    Job { from: 0, to: base, upper, lower }
}

fn overlapping(level: &[TableSummary], first: &Key, last: &Key) -> Vec<u64> {
    let overlaps = |table: &&TableSummary| table.first <= *last && table.last >= *first;
    level.iter().filter(overlaps).map(|table| table.id).collect()
}

fn size(level: &[TableSummary]) -> u64 {
    level.iter().map(|table| table.bytes).sum()
}

/// Returns the most bytes of each level. The last level has no limit.
fn targets(levels: &[Vec<TableSummary>], memtable_bytes: u64) -> Vec<u64> {
    let mut targets = vec![1; LEVELS];
    // While the last level is small, its size says nothing about the others.
    let least = FANOUT * LEVEL0_FULL as u64 * memtable_bytes;
    targets[LEVELS - 1] = size(&levels[LEVELS - 1]).max(least);
    for level in (0..LEVELS - 1).rev() {
        targets[level] = (targets[level + 1] / FANOUT).max(1);
    }
    targets
}

/// Returns the level that level 0 is merged into: the highest one in use, or a higher one if the
/// last level has much data.
fn base(levels: &[Vec<TableSummary>], targets: &[u64], memtable_bytes: u64) -> usize {
    let large = FANOUT * LEVEL0_FULL as u64 * memtable_bytes;
    let mut base = LEVELS - 1;
    while base > 1 && targets[base] > large {
        base -= 1;
    }
    (1..base).find(|level| !levels[*level].is_empty()).unwrap_or(base)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const MIB: u64 = 1 << 20;
    const LAST: usize = LEVELS - 1;
    const NONE: [Option<Key>; LEVELS] = [const { None }; LEVELS];

    /// A hundred keys in their order on the ring.
    fn keys() -> Vec<Key> {
        let mut keys: Vec<_> = (0..100).map(|n| Key::new("b", &format!("{n}")).unwrap()).collect();
        keys.sort();
        keys
    }

    fn table(id: u64, keys_at: Range<usize>, bytes: u64) -> TableSummary {
        let keys = keys();
        let first = keys[keys_at.start].clone();
        let last = keys[keys_at.end - 1].clone();
        TableSummary { id, first, last, bytes, damaged: false }
    }

    fn levels(some: Vec<(usize, Vec<TableSummary>)>) -> Vec<Vec<TableSummary>> {
        let mut levels = vec![Vec::new(); LEVELS];
        for (level, tables) in some {
            levels[level] = tables;
        }
        levels
    }

    fn flushed(ids: Range<u64>) -> Vec<TableSummary> {
        ids.rev().map(|id| table(id, 0..100, 64 * MIB)).collect()
    }

    fn job(from: usize, to: usize, upper: &[u64], lower: &[u64]) -> Option<Job> {
        Some(Job { from, to, upper: upper.to_vec(), lower: lower.to_vec() })
    }

    /// Picks in a tree of one slice.
    fn pick(levels: &[Vec<TableSummary>], bytes: u64, after: &[Option<Key>]) -> Option<Job> {
        let level0 = Level0 { slices: Slices::new(0, bytes), depth: levels[0].len() };
        super::pick(levels, level0, bytes, after)
    }

    #[test]
    fn no_table_that_stays_in_level_0_overlaps_a_merged_one() {
        use rand::{RngExt as _, SeedableRng as _};
        let (mut rng, mut partial) = (rand_chacha::ChaCha8Rng::seed_from_u64(1), 0);
        for _ in 0..200 {
            let level0 = Level0 { slices: Slices::new(rng.random_range(0..24), 1), depth: 8 };
            let random = |id| {
                let first = rng.random_range(0..100);
                let end = 100.min(first + rng.random_range(1..20));
                TableSummary { damaged: rng.random_ratio(1, 20), ..table(id, first..end, MIB) }
            };
            let all = levels(vec![(0, (0..8).rev().map(random).collect())]);
            let upper = super::pick(&all, level0, MIB, &NONE).unwrap().upper;
            let urgent = all[0].iter().find(|table| table.damaged).map_or(0, |table| table.id);
            assert!(upper.contains(&urgent));
            for stays in all[0].iter().filter(|table| !upper.contains(&table.id)) {
                let beside = overlapping(&all[0], &stays.first, &stays.last);
                assert!(!beside.iter().any(|id| upper.contains(id)), "{upper:?} of {all:?}");
            }
            partial += usize::from(upper.len() < 8);
        }
        assert!(partial > 40, "{partial}");
    }

    #[test]
    fn level_0_is_merged_at_a_quarter_of_the_base() {
        let large = |bytes| vec![table(1, 0..50, bytes / 2), table(2, 50..100, bytes / 2)];
        let pick_of = |count: u64, base: u64| {
            let mut all = levels(vec![(0, flushed(10..10 + count))]);
            if base > 0 {
                all[LAST] = large(base);
            }
            pick(&all, 64 * MIB, &NONE)
        };
        assert_eq!(pick_of(0, 0), None);
        assert_eq!(pick_of(1, 0), None, "one table is as good as a level");
        assert_eq!(pick_of(1, 0), None, "one table needs no merge");
        assert_eq!(pick_of(1, 100 * MIB), None);
        assert_eq!(pick_of(2, 512 * MIB), job(0, LAST, &[11, 10], &[1, 2]));
        assert_eq!(pick_of(2, 514 * MIB), None);
        assert_eq!(pick_of(3, 514 * MIB), job(0, LAST, &[12, 11, 10], &[1, 2]));
        assert_eq!(pick_of(7, 2000 * MIB), None);
        let full = pick_of(8, 2048 * MIB).unwrap();
        assert_eq!((full.to, full.upper.len()), (LAST, 8));
    }

    #[test]
    fn more_than_32_memtables_get_a_level_in_between() {
        let all = levels(vec![(0, flushed(10..18)), (LAST, vec![table(1, 0..100, 3000 * MIB)])]);
        let job = pick(&all, 64 * MIB, &NONE).unwrap();
        assert_eq!((job.from, job.to, job.lower), (0, LAST - 1, vec![]));
        // A level with a table is used, even if the size does not require it.
        let all = levels(vec![(0, flushed(10..18)), (4, vec![table(1, 0..100, MIB)])]);
        let job = pick(&all, 64 * MIB, &NONE).unwrap();
        assert_eq!((job.from, job.to, job.lower), (0, 4, vec![1]));
    }

    #[test]
    fn tables_of_a_large_level_take_turns() {
        let upper = (0..10).map(|n| table(10 + n as u64, n * 10..n * 10 + 10, 80 * MIB)).collect();
        let lower = (0..5).map(|n| table(50 + n as u64, n * 20..n * 20 + 20, 600 * MIB)).collect();
        let all = levels(vec![(LAST - 1, upper), (LAST, lower)]);
        let mut after = NONE;
        let mut picked = Vec::new();
        for _ in 0..11 {
            let job = pick(&all, 64 * MIB, &after).unwrap();
            assert_eq!((job.from, job.to), (LAST - 1, LAST));
            let upper = all[LAST - 1].iter().find(|table| table.id == job.upper[0]).unwrap();
            after[LAST - 1] = Some(upper.last.clone());
            picked.push((job.upper[0], job.lower));
        }
        let expected = (0..11).map(|n| (10 + n % 10, vec![50 + n % 10 / 2]));
        assert_eq!(picked, expected.collect::<Vec<_>>());
        let within = levels(vec![
            (LAST - 1, vec![table(1, 0..100, 750 * MIB)]),
            (LAST, vec![table(2, 0..100, 3000 * MIB)]),
        ]);
        assert_eq!(pick(&within, 64 * MIB, &NONE), None);
    }

    #[test]
    fn all_levels_become_one_from_above() {
        let mut all = levels(vec![
            (0, flushed(10..12)),
            (5, vec![table(3, 0..50, MIB), table(4, 50..100, MIB)]),
            (LAST, vec![table(1, 0..40, MIB), table(2, 60..100, MIB)]),
        ]);
        assert_eq!(pick_highest(&all), job(0, 5, &[11, 10], &[3, 4]));
        all[0].clear();
        assert_eq!(pick_highest(&all), job(5, LAST, &[3, 4], &[1, 2]));
        let within = |room| pick_highest(&all).map(|job| fit(job, &all, |bytes| bytes <= room));
        assert_eq!(within(2 * MIB), pick_highest(&all));
        assert_eq!(within(MIB), job(5, LAST, &[3], &[1]));
        all[5].clear();
        assert_eq!(pick_highest(&all), None);
        assert_eq!(pick_highest(&levels(vec![(0, flushed(7..8))])), job(0, LAST, &[7], &[]));
        assert_eq!(pick_highest(&levels(Vec::new())), None);
    }

    #[test]
    fn damaged_table_is_merged_first() {
        let damaged = |id, keys| TableSummary { damaged: true, ..table(id, keys, MIB) };
        let mut all = levels(vec![
            (0, flushed(10..18)),
            (LAST, vec![table(1, 0..50, MIB), damaged(2, 50..100)]),
        ]);
        assert_eq!(pick(&all, 64 * MIB, &NONE), job(LAST, LAST, &[2], &[]));
        // Tables of level 0 overlap, so they are merged together.
        all[0] = vec![table(11, 0..10, MIB), damaged(10, 5..20)];
        assert_eq!(pick(&all, 64 * MIB, &NONE), job(0, LAST, &[11, 10], &[1]));
    }

    /// Simulates the worker, by sizes alone. Overwrites are random, so a merge into the last level
    /// leaves its size as it was.
    #[test]
    fn random_overwrites_write_each_byte_less_than_eight_times() {
        for data in [500 * MIB, 1000 * MIB, 1900 * MIB] {
            let mut all = levels(vec![(LAST, vec![table(1, 0..100, data)])]);
            let (mut written, mut id, mut most) = (0, 10, 0);
            let flushes = 2 * data / (64 * MIB);
            for _ in 0..flushes {
                all[0].insert(0, table(id, 0..100, 64 * MIB));
                id += 1;
                // Each byte is written to the log and by the flush.
                written += 2 * 64 * MIB;
                most = most.max(all.iter().map(|level| size(level)).sum());
                while let Some(job) = pick(&all, 64 * MIB, &NONE) {
                    assert_eq!((job.from, job.to), (0, LAST));
                    all[0].clear();
                    written += data;
                }
            }
            let user = flushes * 64 * MIB;
            assert!(written <= 8 * user, "{data}: {}", written * 10 / user);
            assert!(most * 10 <= 15 * data, "{data}: {most}");
        }
    }
}
