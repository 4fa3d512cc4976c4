//! Draws the steps of a process from a seed.

use std::time::Duration;

use starling::storage::{Options, SyncPolicy};

use crate::dice::Dice;

/// The number of keys.
pub(super) const KEYS: u8 = 10;
/// The number of members that hints are kept for.
pub(super) const OWNERS: u8 = 2;

/// One step. Some steps do not wait, so that writes meet in batches, and flushes meet writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Puts the next version, and may wait until it is durable.
    Put { key: u8, wait: bool },
    /// Removes the key.
    Remove { key: u8 },
    /// Keeps the next version of the key for a member.
    Hint { owner: u8, key: u8 },
    /// Drops that hint.
    HintEnd { owner: u8, key: u8 },
    /// Waits while the engine works in the background.
    Rest { ms: u64 },
    /// Takes a snapshot, scans it, and keeps it. This seals the memtable.
    Snapshot,
    /// Scans that snapshot once more, and drops it.
    DropSnapshot,
    /// Reads every key.
    Check,
    /// Puts every unverified key again, and marks all as verified.
    MarkVerified,
    /// Flips a bit of a table.
    Rot,
    /// Closes the engine and opens it again.
    Reopen,
}

/// The options of a run, with tiny sizes.
pub(super) fn options(dice: Dice) -> Options {
    let mut die = dice.stream("crash options", 0, 0);
    let lag = Duration::from_millis(die.within(1, 5));
    let interval = die.chance(15);
    Options {
        sync: if interval { SyncPolicy::Interval { lag } } else { SyncPolicy::Always },
        segment_bytes: 4096,
        memtable_bytes: die.pick(&[1024, 2048, 4096]),
        table_bytes: die.pick(&[1024, 4096]),
        block_bytes: 256,
        cache_bytes: die.pick(&[0, 2048]),
        batch_bytes_max: die.pick(&[4096, 16 << 10]),
        record_bytes_max: 4096,
        pending_bytes_max: 64 << 10,
        gather: Duration::from_micros(die.pick(&[0, 500])),
        prefill_bytes: die.pick(&[0, 0, 1024]),
        ..Options::default()
    }
}

/// The steps of the process with this number.
pub(super) fn steps(dice: Dice, process: usize) -> Vec<Step> {
    let mut die = dice.stream("crash steps", process as u64, 0);
    let rots = die.chance(25);
    // Hints are carried only if they fill the front of the log and nothing else does.
    let hints = die.pick(&[4, 12, 30]);
    let mut steps = Vec::new();
    for _ in 0..die.within(25, 45) {
        let (key, owner) = (die.index(KEYS.into()) as u8, die.index(OWNERS.into()) as u8);
        let step = match die.within(0, 99 + hints) {
            0..8 => Step::Remove { key },
            8..50 => Step::Put { key, wait: die.chance(40) },
            50..54 => Step::HintEnd { owner, key: key % 3 },
            54..70 => Step::Rest { ms: die.magnitude(1, 64) },
            70..76 => Step::Snapshot,
            76..80 => Step::DropSnapshot,
            80..86 => Step::Check,
            86..89 => Step::MarkVerified,
            89..93 if rots => Step::Rot,
            93..95 => Step::Reopen,
            100.. => Step::Hint { owner, key: key % 3 },
            _ => Step::Put { key, wait: false },
        };
        steps.push(step);
    }
    steps.push(Step::Rest { ms: 300 });
    if die.chance(50) {
        steps.push(Step::Reopen);
    }
    steps
}
