//! Point 9 by copies, point 6 for reads of nothing, and what a disk that was rolled back excuses.

use super::notation::{MS, during, node, parse};
use super::points;
use crate::evidence::{
    Effect, Evidence, Fault, Got, HintChange, HintNote, Hints, Kept, KeyIndex, Membership, Process,
    Unrepaired, ValueId,
};
use crate::machine::{ClientNo, NodeNo};

const NONE: [u8; 0] = [];

/// What n1, n2 and n3 would show of key 0.
fn with_copies(text: &str, shown: [&[u64]; 3]) -> Evidence {
    let mut evidence = parse(text);
    let copy = |(at, values): (usize, &&[u64])| Unrepaired {
        node: NodeNo::at_index(at),
        key: KeyIndex(0),
        got: Got {
            values: values.iter().map(|value| ValueId(*value)).collect(),
            context: !values.is_empty(),
            ..Got::default()
        },
    };
    evidence.unrepaired = shown.iter().enumerate().map(copy).collect();
    evidence
}

#[test]
fn each_ack_is_a_node_that_kept_the_write() {
    // Key 0, at so many milliseconds; the write takes from 10 ms to 15 ms.
    let told = |kept: &[(u32, u64, bool)]| {
        let mut evidence = parse("a: get => none \n b: put 1 sloppy => acked 3h1 \n z: final => 1");
        let kept = kept.iter().map(|&(node, at_ms, hinted)| Kept {
            key: KeyIndex(0),
            node: NodeNo(node),
            at_ns: at_ms * MS,
            hinted,
        });
        evidence.kept = Some(kept.collect());
        points(&evidence)
    };
    assert_eq!(told(&[(1, 11, false), (2, 12, false), (5, 13, true)]), NONE);
    assert_eq!(told(&[(1, 11, false), (1, 12, false), (5, 13, true)]), [6], "one counted twice");
    assert_eq!(told(&[(1, 11, false), (2, 12, false), (5, 16, true)]), [6], "a hint acked early");
    assert_eq!(told(&[(1, 11, false), (2, 9, false), (5, 13, true)]), [6], "a copy of before");
    assert_eq!(told(&[(1, 11, false), (2, 12, false), (3, 13, false)]), [6], "no hint");
}

#[test]
fn each_ack_is_a_copy_in_the_end() {
    let text = "a: put 1 sloppy => acked 2h1 \n z: final => 1";
    assert_eq!(points(&with_copies(text, [&[1], &[1], &[]])), NONE);
    assert_eq!(points(&with_copies(text, [&[1], &[], &[]])), [9], "the hint was forgotten");
    assert_eq!(points(&with_copies(text, [&[], &[], &[]])), [9], "the read found it somewhere");
    // What superseded it counts as well: it covers it.
    let text = "a: put 1 => acked \n b: put 2 from a => acked \n z: final => 2";
    assert_eq!(points(&with_copies(text, [&[2], &[2], &[]])), NONE);
    assert_eq!(points(&with_copies(text, [&[2], &[1], &[]])), [9]);
    // A write of unknown outcome may be anywhere, and so may one that sees no token of it.
    let text = "a: put 1 => unknown \n b: put 2 => acked \n z: final => 1,2";
    let unsure = |shown| {
        let mut evidence = with_copies(text, shown);
        evidence.disturbances = vec![during(0, 8, Effect::Down.on(node(1)))];
        points(&evidence)
    };
    assert_eq!(unsure([&[1, 2], &[2], &[]]), NONE);
    assert_eq!(unsure([&[1, 2], &[1], &[]]), [9]);
}

#[test]
fn what_may_undo_acks_excuses_missing_copies() {
    let text = "a: put 1 sloppy => acked 2h1 \n z: final => 1";
    let missing = || with_copies(text, [&[1], &[], &[]]);
    assert_eq!(points(&missing()), [9]);
    let mut lazy = missing();
    lazy.rules.sync_always = false;
    assert_eq!(points(&lazy), [9], "no node crashed");
    lazy.disturbances = vec![during(6, 50, Effect::Down.on(node(2)))];
    assert_eq!(points(&lazy), NONE, "n2 may have lost what it had acked");
    // An old hint is dropped when all others have the write: its owner alone may lack
    // it.
    let all = "a: put 1 w3 sloppy => acked 3h1 \n z: final => 1";
    let let_go = |text, shown| {
        let mut late = with_copies(text, shown);
        late.hints = Some(Hints { steps: vec![expired_of(0)], ..Hints::default() });
        points(&late)
    };
    assert_eq!(points(&with_copies(all, [&[1], &[1], &[]])), [9]);
    assert_eq!(let_go(all, [&[1], &[1], &[]]), NONE);
    assert_eq!(let_go(all, [&[1], &[], &[]]), [9]);
    assert_eq!(let_go(text, [&[1], &[], &[]]), [9]);
}

fn expired_of(key: u32) -> HintNote {
    HintNote {
        at_ns: 1 << 40,
        holder: NodeNo(4),
        owner: NodeNo(2),
        key: KeyIndex(key),
        what: HintChange::Expired,
    }
}

#[test]
fn a_disk_that_was_rolled_back_undoes_one_ack_and_no_more() {
    let rolled = |text: &str, from, to| {
        let mut evidence = parse(text);
        evidence.disturbances = vec![during(from, to, Effect::RolledBack.on(node(1)))];
        points(&evidence)
    };
    let alone = "a: put 1 w1 @100-110 => acked \n z: final => none";
    assert_eq!(points(&parse(alone)), [1]);
    assert_eq!(rolled(alone, 50, 500), NONE, "nobody else had it");
    assert_eq!(rolled(alone, 200, 500), [1], "it is in the copy");
    assert_eq!(rolled(alone, 10, 50), [1], "it came after that");
    let hinted = "a: put 1 w1 sloppy @100-110 => acked 1h1 \n z: final => none";
    assert_eq!(rolled(hinted, 200, 500), NONE, "a fallback may have handed it over after the copy");
    let two = "a: put 1 @100-110 => acked \n z: final => none";
    assert_eq!(rolled(two, 50, 500), [1], "another one had it");
    // The replica is unverified: its answer counts for no R.
    let read = "a: put 1 @100-110 => acked \n b: get @600-610 => none \n z: final => 1";
    assert_eq!(points(&parse(read)), [6]);
    assert_eq!(rolled(read, 50, 500), [6]);
    assert_eq!(rolled(read, 10, 50), [6]);
}

#[test]
fn a_silent_loss_undoes_one_ack_and_excuses_a_stale_read() {
    let lost_silently = |text: &str, from, to| {
        let mut evidence = parse(text);
        evidence.disturbances = vec![during(from, to, Effect::SilentLoss.on(node(1)))];
        points(&evidence)
    };
    let alone = "a: put 1 w1 @100-110 => acked \n z: final => none";
    assert_eq!(lost_silently(alone, 50, 500), NONE, "nobody else had it");
    assert_eq!(lost_silently(alone, 10, 50), [1], "it came after that");
    let two = "a: put 1 @100-110 => acked \n z: final => none";
    assert_eq!(lost_silently(two, 50, 500), [1], "another one had it");
    // It does not know, so its answer counts.
    let read = "a: put 1 @100-110 => acked \n b: get @600-610 => none \n z: final => 1";
    assert_eq!(lost_silently(read, 50, 500), NONE);
    assert_eq!(lost_silently(read, 10, 50), [6]);
    let all = "a: put 1 w3 @100-110 => acked \n b: get @600-610 => none \n z: final => 1";
    assert_eq!(lost_silently(all, 50, 500), [6], "one of those who were asked had it");
}

#[test]
fn damage_undoes_one_ack_and_excuses_no_stale_read() {
    let damaged = |text: &str, from, on: &[u32]| {
        let mut evidence = parse(text);
        let of = |at: &u32| during(from, 900, Effect::Damaged.on(node(*at)));
        evidence.disturbances = on.iter().map(of).collect();
        points(&evidence)
    };
    let alone = "a: put 1 w1 @100-110 => acked \n z: final => none";
    assert_eq!(damaged(alone, 200, &[1]), NONE, "nobody else had it");
    assert_eq!(damaged(alone, 50, &[1]), [1], "it came after that");
    let two = "a: put 1 @100-110 => acked \n z: final => none";
    assert_eq!(damaged(two, 200, &[1]), [1], "another one had it");
    assert_eq!(damaged(two, 200, &[1, 2]), NONE);
    // The damage is older, and was met when there was no room for what had been written since.
    let unsalvaged = |text: &str, key, on: &[(u32, u64)]| {
        let mut evidence = parse(text);
        evidence.disturbances = vec![during(50, 900, Effect::Damaged.on(node(1)))];
        let note = |(node, at): &(u32, u64)| (KeyIndex(key), NodeNo(*node), at * 1_000_000);
        evidence.unsalvaged = on.iter().map(note).collect();
        points(&evidence)
    };
    assert_eq!(unsalvaged(alone, 0, &[(1, 200), (1, 300)]), NONE);
    assert_eq!(unsalvaged(alone, 1, &[(1, 200)]), [1], "another key");
    assert_eq!(unsalvaged(alone, 0, &[(1, 60)]), [1], "it came after that");
    assert_eq!(unsalvaged(two, 0, &[(1, 200), (1, 300)]), [1], "one replica, however often");
    // The other ack was a fallback's, whose hint grew too old meanwhile: then another home had it.
    let mut evidence = parse("a: put 1 sloppy @100-110 => acked 2h1 \n z: final => none");
    evidence.disturbances = vec![during(200, 900, Effect::Damaged.on(node(1)))];
    assert_eq!(points(&evidence), [1], "the hint is there");
    evidence.hints = Some(Hints { steps: vec![expired_of(0)], ..Hints::default() });
    assert!(points(&evidence).contains(&1));
    // The damaged one's answer counts for no R.
    let read = "a: put 1 @100-110 => acked \n b: get @600-610 => none \n z: final => 1";
    assert_eq!(damaged(read, 200, &[1]), [6]);
}

#[test]
fn a_damaged_replica_asks_only_replicas_that_are_up() {
    let read = |text: &str, damaged_at, faults: &[(u64, u64, Fault)]| {
        let mut evidence = parse(text);
        evidence.disturbances = faults.iter().map(|(from, to, f)| during(*from, *to, *f)).collect();
        evidence.disturbances.push(during(damaged_at, 900, Effect::Damaged.on(node(1))));
        points(&evidence)
    };
    let stale = "a: put 1 @100-110 => acked \n b: get @600-610 => none \n z: final => 1";
    let away = |at, from, to| [(from, to, Effect::Isolated.on(node(at)))];
    assert_eq!(read(stale, 200, &away(2, 150, 700)), NONE, "n2 alone may have it");
    assert_eq!(read(stale, 200, &away(2, 120, 190)), [6], "it was back when n1 asked");
    assert_eq!(read(stale, 200, &away(2, 620, 700)), [6], "it left after the read");
    assert_eq!(read(stale, 50, &away(2, 120, 700)), [6], "the write came after the damage");
    assert_eq!(read(stale, 200, &away(1, 150, 700)), [6], "n1 heard from nobody, and answers none");
    assert_eq!(read(stale, 200, &away(4, 150, 700)), [6], "n4 is no home replica");
    let cut = [(150, 700, Effect::LinkCut.on_link(node(1), node(3)))];
    assert_eq!(read(stale, 200, &cut), NONE);
    // Two more had it, and two were asked.
    let all = "a: put 1 w3 @100-110 => acked \n b: get @600-610 => none \n z: final => 1";
    assert_eq!(read(all, 200, &away(2, 150, 700)), [6]);
    // What it covered is dead for such a read only if it met the write.
    let dead = "a: put 1 @100-110 => acked \n b: put 2 from a @120-130 => acked \n \
                c: get @600-610 => 1 \n z: final => 2";
    assert_eq!(points(&parse(dead)), [4, 6]);
    assert_eq!(read(dead, 200, &away(2, 150, 700)), NONE);
}

#[test]
fn only_home_replicas_say_not_found() {
    let read = |asked: &str, faults: &[(u64, u64, Fault)]| {
        let mut evidence = parse(&format!("a: get sloppy {asked} @100-200 => none"));
        evidence.hints = Some(Hints::default());
        evidence.disturbances = faults.iter().map(|(from, to, f)| during(*from, *to, *f)).collect();
        points(&evidence)
    };
    let down = |at| (50, 300, Effect::Down.on(node(at)));
    assert_eq!(read("n4", &[]), NONE);
    assert_eq!(read("n4", &[down(1)]), NONE, "two are left");
    assert_eq!(read("n4", &[down(1), down(2)]), [6]);
    assert_eq!(read("n4 r1", &[down(1), down(2)]), NONE, "one is enough");
    assert_eq!(
        read("n4", &[down(1), (150, 300, Effect::Down.on(node(2)))]),
        NONE,
        "it ran at first"
    );
    assert_eq!(read("n4", &[down(1), (50, 300, Effect::Paused.on(node(2)))]), [6]);
    let mut evidence = parse("a: get sloppy n4 @100-200 => none");
    evidence.hints = Some(Hints::default());
    evidence.disturbances = vec![
        during(50, 300, Effect::Down.on(node(1))),
        during(50, 300, Effect::Paused.on(node(2))),
    ];
    let process =
        Process { node: NodeNo(2), start_ns: evidence.history.ops[0].start_ns, end: None };
    evidence.membership = Some(Membership { processes: vec![process], ..Membership::default() });
    assert!(!points(&evidence).contains(&6), "it was started anew, and ran");
    // A read calls its replicas directly.
    let cut = |from, to| (50, 300, Effect::LinkCut.on_link(node(from), node(to)));
    assert_eq!(read("n4", &[down(1), cut(2, 4)]), [6], "n3 does not relay");
    assert_eq!(read("n4", &[down(1), cut(2, 4), cut(3, 2)]), [6]);
    let client = Effect::Isolated.on(ClientNo(1));
    assert_eq!(read("n4", &[down(1), (50, 300, client)]), NONE);
    let mut evidence = parse(
        "a: put 1 @10-20 => unknown \n b: del @30-40 => unknown \n c: get sloppy n4 @100-200 => \
         gone",
    );
    evidence.hints = Some(Hints::default());
    evidence.disturbances = [1, 2].map(|at| during(5, 300, Effect::Down.on(node(at)))).to_vec();
    assert_eq!(points(&evidence), NONE, "a fallback that knows a tombstone may say so");
}
