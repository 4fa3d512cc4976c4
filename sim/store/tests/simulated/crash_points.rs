//! The storage engine survives a crash at every point; see `starling_sim::crash`.

use starling_sim::crash::{Tally, explore};

/// Enough for thousands of points; `cargo sim crashes` goes on from there.
const SEEDS: u64 = 3;

#[test]
fn what_was_confirmed_survives_a_crash_at_every_point() {
    let mut tally = Tally::default();
    for seed in 0..SEEDS {
        match explore(seed) {
            Ok(one) => tally.add(&one),
            Err(finding) => panic!("{finding}"),
        }
    }
    println!("{} points: {tally:?}", tally.points());
    assert!(tally.power_losses > 1_000, "{tally:?}");
    assert!(tally.kills > 350, "{tally:?}");
    assert!(tally.second_crashes > 350, "{tally:?}");
    for kind in [
        "compaction_done",
        "hints_carried",
        "incomplete_manifest_dropped",
        "incomplete_segment_dropped",
        "log_released",
        "manifest_created",
        "memtable_flushed",
        "range_unverified",
        "segment_rolled",
        "torn_edit_cut",
        "torn_tail_cut",
    ] {
        assert!(tally.count(kind) > 0, "no {kind}: {tally:?}");
    }
}
