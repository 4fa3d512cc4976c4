//! Checks that the model store is never accused, and counts how often each mutant of it is.
//!
//! A mutant errs only now and then, and many errors leave no trace: a lost write that its own
//! client wrote over, a stale read of a key that did not change. So the counts are below 100. They
//! are in a snapshot, which shows a change that makes the oracle less strict.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::model::Model;
use super::points;

/// One way to be wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Mutant {
    /// Acks a write that it has not applied.
    AckedUnapplied,
    /// Says `sync: always` and syncs late.
    AckedUnsynced,
    /// Acks when one ack is still missing, and counts it.
    AckedEarly,
    /// Counts a fallback's ack as a home replica's.
    HintCountedAsHome,
    /// Writes a superseded value again, as a new write.
    Resurrects,
    /// Drops a key of which only tombstones are left.
    DropsTombstones,
    /// Uses the dot of an older write.
    ReusesDot,
    /// Answers a strict read from one replica.
    StaleStrictRead,
    /// Executes a write that it refused.
    ExecutesRefused,
    /// Puts a value under another key.
    CrossesKeys,
    /// Keeps one of two siblings when it merges.
    DropsSibling,
    /// A write supersedes all that its coordinator knows.
    ContextTooWide,
    /// A write supersedes nothing.
    ContextIgnored,
    /// Merging keeps what the other side knows to be superseded.
    MergeKeepsReplaced,
    /// Executes a request twice.
    ExecutesTwice,
    /// Shows equal siblings as often as there are writes of them.
    ShowsTwice,
    /// Leaves one replica out of healing.
    NeverHeals,
    /// Fails for no reason.
    FailsForNothing,
}

const MUTANTS: [Mutant; 18] = [
    Mutant::AckedUnapplied,
    Mutant::AckedUnsynced,
    Mutant::AckedEarly,
    Mutant::HintCountedAsHome,
    Mutant::Resurrects,
    Mutant::DropsTombstones,
    Mutant::ReusesDot,
    Mutant::StaleStrictRead,
    Mutant::ExecutesRefused,
    Mutant::CrossesKeys,
    Mutant::DropsSibling,
    Mutant::ContextTooWide,
    Mutant::ContextIgnored,
    Mutant::MergeKeepsReplaced,
    Mutant::ExecutesTwice,
    Mutant::ShowsTwice,
    Mutant::NeverHeals,
    Mutant::FailsForNothing,
];

#[test]
fn a_store_that_keeps_its_promises_is_never_accused() {
    for seed in 0..300 {
        let evidence = Model::run(seed, None);
        let found = super::violations(&evidence);
        assert!(found.is_empty(), "seed {seed}: {found:#?}");
    }
}

#[test]
fn mutants_are_caught() {
    let mut table = String::new();
    for mutant in MUTANTS {
        let (mut caught, mut by_point) = (0, BTreeMap::<u8, u32>::new());
        for seed in 0..100 {
            let points = points(&Model::run(seed, Some(mutant)));
            caught += u32::from(!points.is_empty());
            points.iter().for_each(|&point| *by_point.entry(point).or_default() += 1);
        }
        let by_point: Vec<String> = by_point.iter().map(|(p, n)| format!("{p}: {n}")).collect();
        writeln!(
            table,
            "{:<20} {caught:>3}  by point {}",
            format!("{mutant:?}"),
            by_point.join(", ")
        )
        .unwrap();
        assert!(caught > 0, "{mutant:?} is never caught");
    }
    insta::assert_snapshot!(table, @r"
    AckedUnapplied        79  by point 1: 31, 4: 26, 5: 5, 6: 71, 11: 55
    AckedUnsynced         69  by point 4: 32, 6: 65, 11: 39
    AckedEarly            39  by point 4: 14, 6: 39
    HintCountedAsHome     23  by point 4: 10, 6: 22
    Resurrects            91  by point 4: 79, 5: 88
    DropsTombstones       22  by point 4: 7, 6: 17
    ReusesDot             74  by point 1: 33, 4: 1, 5: 1, 6: 71, 11: 47
    StaleStrictRead       31  by point 4: 14, 6: 30
    ExecutesRefused       63  by point 1: 2, 2: 58, 4: 5, 5: 12, 6: 25, 11: 15
    CrossesKeys          100  by point 1: 2, 2: 100, 4: 12, 5: 75, 6: 22, 11: 8
    DropsSibling          87  by point 1: 40, 6: 77, 11: 57
    ContextTooWide       100  by point 1: 76, 4: 5, 5: 11, 6: 99, 11: 91
    ContextIgnored        79  by point 4: 48, 5: 79
    MergeKeepsReplaced    21  by point 4: 3, 5: 21
    ExecutesTwice         60  by point 4: 49, 5: 55, 6: 3
    ShowsTwice            98  by point 5: 98
    NeverHeals             9  by point 3: 9
    FailsForNothing      100  by point 7: 100
    ");
}
