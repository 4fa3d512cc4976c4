//! The step checks by name: each violation, and both sides of each exemption.

use super::notation::{MS, during, node, parse};
use crate::evidence::Evidence;
use crate::evidence::network::Incident;
use crate::evidence::protocol::Probe;
use crate::evidence::witness::Fact;
use crate::evidence::{
    Belief, Cleared, Effect, Ending, Health, Held, HintChange, HintNote, Kept, KeyIndex,
    Membership, Note, Noted, Process, Removed, Ring, RingTaken, Written,
};
use crate::machine::NodeNo;
use crate::oracle::judge;

const KEY: KeyIndex = KeyIndex(0);
const FAILS: &str = "fails";
const PASSES: &str = "passes";

/// Five nodes in one datacenter. The home replicas are n1, n2 and n3.
fn cluster() -> Evidence {
    let mut observed = parse("");
    observed.membership = Some(Membership { end_ns: 99_000 * MS, ..Membership::default() });
    observed.kept = Some(Vec::new());
    observed.datacenters = vec![1; 5];
    observed
}

/// n1 does these steps, one every 10 ms from 20 s on.
fn stepping(steps: &[Noted]) -> Evidence {
    let step =
        |(at, what): (u64, &Noted)| Note { at_ns: at * 10 * MS, node: NodeNo(1), what: *what };
    let mut observed = cluster();
    observed.notes = (2_000..).zip(steps).map(step).collect();
    observed
}

/// Adds notes of n1, one a millisecond from 20.001 s on.
fn noting(mut observed: Evidence, notes: &[Noted]) -> Evidence {
    let note = |(at, what): (u64, &Noted)| Note { at_ns: at * MS, node: NodeNo(1), what: *what };
    observed.notes.extend((20_001..).zip(notes).map(note));
    observed
}

/// The replica of `home` moves to n4 in this time.
fn moving(mut observed: Evidence, home: u32, from_ms: u64, to_ms: u64) -> Evidence {
    for (number, at_ms, nodes) in [(1, 0, &[home][..]), (2, from_ms, &[4, home]), (3, to_ms, &[4])]
    {
        let mut table: Vec<_> = NodeNo::first(3).map(|node| vec![node]).collect();
        table[home as usize - 1] = nodes.iter().copied().map(NodeNo).collect();
        let (is_closed, holders) = (nodes.len() == 1, vec![table; 2]);
        observed.rings.seen.push(Ring { number, is_closed, owners: Vec::new(), holders });
        observed.rings.taken.push(RingTaken {
            node: NodeNo(1),
            number,
            digest: 0,
            at_ns: at_ms * MS,
        });
    }
    observed
}

fn faulty(mut observed: Evidence, what: Effect, at: u32, until_ms: u64) -> Evidence {
    observed.disturbances.push(during(0, until_ms, what.on(node(at))));
    observed
}

fn keeping(mut observed: Evidence, at: u32) -> Evidence {
    let kept = Kept { key: KEY, node: NodeNo(at), at_ns: 20_001 * MS, hinted: false };
    observed.kept.as_mut().unwrap().push(kept);
    observed
}

/// [`FAILS`], or else an exemption that the check counted, or else [`PASSES`].
fn verdict(name: &str, observed: &Evidence) -> &'static str {
    let (ledger, _) = judge(observed).unwrap();
    if ledger.violations.iter().any(|found| found.check.name == name) {
        assert!(ledger.cases_of(name, None) > 0, "{name} fails in a case that it did not count");
        return FAILS;
    }
    let (_, why) = ledger.cases.keys().rfind(|(check, _)| check.name == name).expect("a case");
    why.unwrap_or(PASSES)
}

#[test]
fn a_repair_is_exempt_only_for_its_own_replica_and_link() {
    let stale = || stepping(&[Noted::FoundBehind { key: KEY, home: NodeNo(2) }]);
    let judge = |observed| verdict("read-repair", &observed);
    assert_eq!(judge(keeping(stale(), 2)), PASSES);
    assert_eq!(judge(moving(stale(), 2, 15_000, 25_000)), "replica-moves");
    assert_eq!(judge(moving(stale(), 3, 15_000, 25_000)), FAILS, "another replica moves");
    assert_eq!(judge(moving(stale(), 2, 30_000, 35_000)), FAILS, "it moves later");
    assert_eq!(judge(faulty(stale(), Effect::Down, 2, 21_000)), "node-fault");
    assert_eq!(judge(faulty(stale(), Effect::Down, 3, 21_000)), FAILS);
    assert_eq!(judge(faulty(stale(), Effect::DiskTrouble, 2, 11_000)), "node-fault");
    assert_eq!(judge(faulty(stale(), Effect::Down, 2, 11_000)), FAILS);
    assert_eq!(judge(noting(stale(), &[Noted::KeptWriteRefused(0)])), FAILS, "n1 refused it");
    let mut full = noting(stale(), &[Noted::KeptWriteRefused(0)]);
    full.notes[1].node = NodeNo(2);
    assert_eq!(judge(full), "limit-reached");
    for (to, expected) in [(2, "link-fault"), (3, FAILS)] {
        let mut cut = stale();
        cut.disturbances.push(during(0, 21_000, Effect::LinkCut.on_link(node(1), node(to))));
        assert_eq!(judge(cut), expected);
    }
    for (has_fences, expected) in [(true, "older-ring"), (false, FAILS)] {
        let mut behind = moving(stale(), 3, 20_001, 25_000);
        behind.protocol.has_fences = has_fences;
        assert_eq!(judge(behind), expected);
    }
}

#[test]
fn a_repair_is_exempt_only_if_a_replica_that_has_withdrawn_refuses_it() {
    // The read begins at 12 s, and finds n2 stale at 20 s.
    for (withdrawn, withdrawn_ms, refuser, refused_ms, expected) in [
        (2, 12_000, 2, 20_000, "not-admitted"),
        (2, 22_000, 2, 22_000, "not-admitted"),
        (2, 11_999, 2, 20_000, FAILS),
        (2, 20_001, 2, 20_000, FAILS),
        (2, 12_000, 2, 19_999, FAILS),
        (2, 12_000, 2, 22_001, FAILS),
        (2, 12_000, 3, 20_000, FAILS),
        (1, 12_000, 2, 20_000, FAILS),
    ] {
        let stale = stepping(&[Noted::FoundBehind { key: KEY, home: NodeNo(2) }]);
        let refusal = Noted::RepairNotHeld { key: KEY, home: NodeNo(refuser) };
        let mut run = noting(stale, &[Noted::AdmissionAwaited, refusal]);
        run.notes[1].node = NodeNo(withdrawn);
        run.notes[1].at_ns = withdrawn_ms * MS;
        run.notes[2].at_ns = refused_ms * MS;
        run.notes.sort_by_key(|note| note.at_ns);
        assert_eq!(verdict("read-repair", &run), expected, "{:?}", run.notes);
    }
}

#[test]
fn a_node_recovers_from_a_disk_fault_only_while_it_runs() {
    // The fault of n2 ends at 1 s, and the read begins at 12 s.
    for (paused, from_ms, to_ms, expected) in [
        (2, 2_000, 3_100, "node-fault"),
        (2, 2_000, 2_900, FAILS),
        (2, 0, 1_900, FAILS),
        (3, 2_000, 3_100, FAILS),
    ] {
        let stale = stepping(&[Noted::FoundBehind { key: KEY, home: NodeNo(2) }]);
        let mut run = faulty(stale, Effect::DiskTrouble, 2, 1_000);
        run.disturbances.push(during(from_ms, to_ms, Effect::Paused.on(node(paused))));
        assert_eq!(verdict("read-repair", &run), expected, "n{paused} {from_ms}..{to_ms}");
    }
}

#[test]
fn each_replica_gets_a_copy_or_a_hint() {
    let write = || {
        let mut observed = keeping(cluster(), 2);
        let (at_ns, hinted_ns) = (20_000 * MS, Some(20_001 * MS));
        let node = NodeNo(1);
        observed.writes.push(Written {
            key: KEY,
            node,
            at_ns,
            value: None,
            actor: 0,
            is_hint: false,
            hinted_ns,
        });
        observed
    };
    let hinted = |owner: Option<u32>| {
        noting(write(), &[Noted::HintStored { token: 0, owner: owner.map(NodeNo) }])
    };
    let lacking = || hinted(Some(2));
    let judge = |observed| verdict("copy-or-hint", &observed);
    assert_eq!(judge(hinted(Some(3))), PASSES);
    assert_eq!(judge(keeping(lacking(), 3)), PASSES);
    assert_eq!(judge(faulty(lacking(), Effect::Paused, 3, 30_000)), FAILS);
    assert_eq!(judge(faulty(lacking(), Effect::Paused, 1, 20_001)), "node-fault");
    assert_eq!(judge(faulty(lacking(), Effect::Paused, 1, 20_000)), FAILS);
    assert_eq!(judge(faulty(lacking(), Effect::Down, 4, 17_000)), "fallback-fault");
    assert_eq!(judge(faulty(lacking(), Effect::Down, 4, 15_000)), FAILS);
    assert_eq!(judge(moving(lacking(), 3, 15_000, 25_000)), "replica-moves");
    assert_eq!(judge(moving(lacking(), 2, 15_000, 25_000)), FAILS);
    assert_eq!(judge(moving(lacking(), 3, 5_000, 15_000)), FAILS, "n4 holds it by now");
    for (mut remote, expected) in
        [(lacking(), FAILS), (hinted(None), PASSES), (keeping(lacking(), 4), PASSES)]
    {
        remote.datacenters = vec![1, 1, 2, 2, 2];
        assert_eq!(judge(remote), expected);
    }
}

#[test]
fn a_copy_is_compared_with_each_datacenter_and_after_the_last_damage() {
    let verified = |datacenters: [u32; 3]| {
        let mut observed =
            stepping(&[Noted::KeyCompared { key: KEY, with: NodeNo(2) }, Noted::KeyVerified(KEY)]);
        let up = |subject| Belief {
            observer: NodeNo(1),
            subject,
            at_ns: 20_000 * MS,
            state: Health::Up,
        };
        observed.membership.as_mut().unwrap().beliefs = NodeNo::first(3).map(up).collect();
        observed.datacenters = datacenters.to_vec();
        observed
    };
    let judge = |observed| verdict("compare-before-verify", &observed);
    assert_eq!(judge(verified([1, 2, 2])), PASSES);
    assert_eq!(judge(verified([1, 1, 2])), FAILS);
    assert_eq!(judge(noting(verified([1, 2, 2]), &[Noted::Damaged { first: 0, last: 9 }])), FAILS);
    assert_eq!(judge(moving(verified([1; 3]), 3, 15_000, 25_000)), "replica-moves");
    assert_eq!(judge(moving(verified([1; 3]), 2, 15_000, 25_000)), FAILS);
    let first_ring_unseen = |from_ms| {
        let mut observed = moving(verified([1; 3]), 2, from_ms, 25_000);
        observed.rings.seen.remove(0);
        observed
    };
    assert_eq!(judge(first_ring_unseen(22_000)), "replica-moves");
    assert_eq!(judge(first_ring_unseen(15_000)), FAILS);
}

#[test]
fn hints_are_delivered_with_several_datacenters_too() {
    let judge = |mut observed: Evidence| {
        observed.datacenters = vec![1, 1, 2];
        verdict("deliver-before-drop", &observed)
    };
    let (key, owner) = (KEY, NodeNo(2));
    let (send, end) =
        (Noted::LocalHintSent { key, owner }, |how| Noted::LocalHintEnded { key, owner, how });
    assert_eq!(judge(stepping(&[send, end(HintChange::Delivered)])), FAILS);
    assert_eq!(judge(stepping(&[send, end(HintChange::Expired)])), FAILS);
    assert_eq!(judge(stepping(&[send, Noted::HintTaken(key), end(HintChange::Expired)])), PASSES);
    let notes =
        [Noted::RemoteHintSent { key, owner: 7 }, Noted::RemoteHintDelivered { key, owner: 7 }];
    assert_eq!(judge(keeping(noting(cluster(), &notes), 3)), PASSES);
    assert_eq!(judge(keeping(noting(cluster(), &notes), 2)), FAILS);
}

#[test]
fn events_come_in_order() {
    use Noted::{
        ActorUsed, BatchBegun, DirectorySynced, HandOverBegun, HandedOver, KeptWriteDropped,
        LogCut, LogStalled, SegmentRolled,
    };
    let minted = |dot, is_stored| Noted::Minted { key: KEY, dot, is_stored };
    let digest = |digest, context| Noted::Digested { digest, context };
    let logged = |batch| Noted::HintLogged { hint: 1, batch };
    let (damaged, compared) =
        (Noted::Damaged { first: 0, last: 9 }, Noted::Compared { first: 0, last: 4 });
    let cases: [(&str, &[Noted], &[Noted]); 9] = [
        ("unique-dot", &[minted(1, true), minted(2, true)], &[minted(1, true); 2]),
        ("new-write-wins", &[minted(1, true)], &[minted(1, false)]),
        ("distinct-digests", &[digest(1, 1); 2], &[digest(1, 1), digest(1, 2)]),
        ("hint-in-log", &[logged(4), logged(5), LogCut(5)], &[logged(4), LogCut(5)]),
        (
            "new-actor-after-loss",
            &[ActorUsed(1), LogStalled, ActorUsed(2), ActorUsed(2)],
            &[ActorUsed(1), damaged, ActorUsed(1)],
        ),
        (
            "sync-new-segment",
            &[BatchBegun(1), DirectorySynced, SegmentRolled],
            &[DirectorySynced, BatchBegun(1), SegmentRolled],
        ),
        (
            "sync-before-hand-over",
            &[HandOverBegun { partition: 1, root: 0 }, Noted::Fact(Fact::RingFile), HandedOver(1)],
            &[Noted::Fact(Fact::RingFile), HandOverBegun { partition: 1, root: 0 }, HandedOver(1)],
        ),
        (
            "outdate-before-hand-over",
            &[HandOverBegun { partition: 1, root: 0 }, Noted::GenerationRaised, HandedOver(1)],
            &[Noted::GenerationRaised, HandOverBegun { partition: 1, root: 0 }, HandedOver(1)],
        ),
        (
            "writes-since-damage",
            &[damaged, compared, KeptWriteDropped(4)],
            &[damaged, compared, KeptWriteDropped(5)],
        ),
    ];
    for (name, right, wrong) in cases {
        assert_eq!(verdict(name, &noting(cluster(), right)), PASSES, "{name}");
        assert_eq!(verdict(name, &noting(cluster(), wrong)), FAILS, "{name}");
    }
    let restarted = noting(cluster(), &[damaged, Noted::Started, KeptWriteDropped(5)]);
    assert_eq!(verdict("writes-since-damage", &restarted), "earlier-process");
}

#[test]
fn a_dropped_hint_returns_only_if_its_removal_was_lost() {
    let restart = |written, hint| {
        let (dropped, back) =
            (Noted::HintUnlogged { hint: 1, batch: 5 }, Noted::HintRecovered { hint, batch: 2 });
        noting(
            cluster(),
            &[dropped, Noted::BatchWritten(written), Noted::Started, back, Noted::HintsOpened],
        )
    };
    let judge = |observed| verdict("hint-stays-dropped", &observed);
    assert_eq!(judge(restart(5, 2)), PASSES);
    assert_eq!(judge(restart(5, 1)), FAILS);
    assert_eq!(judge(restart(4, 1)), "not-synced");
    assert_eq!(judge(faulty(restart(5, 1), Effect::RolledBack, 1, 20_003)), "disk-lost-data");
    assert_eq!(judge(faulty(restart(5, 1), Effect::RolledBack, 1, 19_000)), FAILS);
}

#[test]
fn all_replicas_confirm_a_tombstone() {
    let collected = |confirmed_by: usize| {
        let mut notes = vec![Noted::TombstoneConfirmed { key: KEY, digest: 7 }; confirmed_by];
        notes.push(Noted::TombstoneCollected { key: KEY, digest: 7 });
        let mut observed = noting(cluster(), &notes);
        for (note, node) in observed.notes.iter_mut().zip(NodeNo::first(confirmed_by)) {
            note.node = node;
        }
        observed
    };
    let judge = |observed| verdict("confirm-before-collect", &observed);
    assert_eq!(judge(collected(3)), PASSES);
    assert_eq!(judge(collected(2)), FAILS);
    assert_eq!(judge(moving(collected(2), 3, 15_000, 25_000)), "replica-moves");
}

#[test]
fn a_tombstone_outlasts_the_quiet_time() {
    let collected_after = |ms: u64| {
        let confirmed = Noted::TombstoneConfirmed { key: KEY, digest: 7 };
        let collected = Noted::TombstoneCollected { key: KEY, digest: 7 };
        let mut observed = noting(cluster(), &[confirmed, collected]);
        observed.notes[1].at_ns = (20_001 + ms) * MS;
        observed.protocol.quiet_ns = 11_000 * MS;
        verdict("quiet-before-collect", &observed)
    };
    assert_eq!(collected_after(10_000), PASSES);
    assert_eq!(collected_after(9_999), FAILS);
}

#[test]
fn a_hint_blocks_the_confirmation_of_its_own_key() {
    let confirmed_after = |notes: &[Noted]| {
        let notes = [notes, &[Noted::TombstoneConfirmed { key: KEY, digest: 7 }]].concat();
        verdict("hints-block-confirmation", &noting(cluster(), &notes))
    };
    let (hint, batch) = (5, 1);
    let stored = Noted::HintGrown { hint, token: 0 };
    assert_eq!(confirmed_after(&[stored]), FAILS);
    assert_eq!(confirmed_after(&[Noted::HintGrown { hint, token: 1 }]), PASSES);
    assert_eq!(confirmed_after(&[stored, Noted::HintUnlogged { hint, batch }]), PASSES);
    assert_eq!(confirmed_after(&[stored, Noted::Started]), PASSES);
    let recovered = Noted::HintRecovered { hint, batch };
    assert_eq!(confirmed_after(&[stored, Noted::Started, recovered]), FAILS);
}

fn held(node: u32, from_ms: u64, to_ms: u64) -> Held {
    let (from_ns, to_ns) = (from_ms * MS, Some(to_ms * MS));
    Held { partition: 0, replica: 0, node: NodeNo(node), from_ns, to_ns, is_given: false }
}

#[test]
fn a_request_finds_a_holder_if_there_is_one() {
    let missed = |held_until_ms| {
        let mut observed = stepping(&[Noted::Missed { question: 5, partition: 0, at: 3 }; 4]);
        observed.rings.held.push(held(2, 0, held_until_ms));
        observed
    };
    let judge = |observed| verdict("holder-found", &observed);
    assert_eq!(judge(faulty(missed(30_000), Effect::Down, 5, 30_000)), FAILS);
    assert_eq!(judge(missed(20_010)), "no-holder");
    for (until_ms, expected) in [(25_000, "disaster"), (10_000, FAILS)] {
        let mut observed = missed(30_000);
        observed.disaster = Some(0..until_ms * MS);
        assert_eq!(judge(observed), expected);
    }
    assert_eq!(judge(moving(missed(30_000), 2, 20_010, 25_000)), "older-ring");
}

#[test]
fn a_removed_node_is_exempt_only_from_its_removal_on() {
    for (removed_ms, expected) in [(500, "removed-node"), (2_000, FAILS)] {
        let mut observed = cluster();
        observed.rings.held = vec![held(1, 0, 1_000), held(2, 600, 9_000)];
        observed.rings.removed.push(Removed {
            node: NodeNo(1),
            from_ns: removed_ms * MS,
            heard_ns: 5_000 * MS,
        });
        assert_eq!(verdict("one-holder", &observed), expected);
    }
}

#[test]
fn a_replica_has_one_holder_before_and_after_a_disaster() {
    for (from_ms, until_ms, expected) in
        [(600, 900, "disaster"), (601, 900, FAILS), (600, 899, FAILS)]
    {
        let mut observed = cluster();
        observed.rings.held = vec![held(1, 0, 9_000), held(2, 600, 900)];
        observed.disaster = Some(from_ms * MS..until_ms * MS);
        assert_eq!(verdict("one-holder", &observed), expected, "{from_ms} {until_ms}");
        let same = |node| RingTaken { node: NodeNo(node), number: 2, digest: 7, at_ns: 0 };
        observed.rings.taken = vec![same(1), same(2)];
        assert_eq!(verdict("one-holder", &observed), FAILS, "both have the same ring");
    }
}

#[test]
fn a_check_has_the_class_of_its_violation() {
    let mut observed = cluster();
    let ring = |digest| RingTaken { node: NodeNo(1), number: 1, digest, at_ns: 0 };
    observed.rings.taken = vec![ring(1), ring(2)];
    observed.protocol.probes = vec![
        Probe::Converged { in_time: false, bound_ms: 0 },
        Probe::Collected { left: Some(KEY), bound_ms: 0 },
        Probe::Trees { node: NodeNo(1), wrong: Some(3) },
        Probe::Trees { node: NodeNo(2), wrong: None },
    ];
    let (ledger, _) = judge(&observed).unwrap();
    let found: Vec<_> =
        ledger.violations.iter().map(|one| (one.check.name, one.check.is_liveness)).collect();
    assert_eq!(
        found,
        [
            ("hash-trees", false),
            ("healed-in-time", true),
            ("tombstones-collected", true),
            ("one-ring-per-number", false)
        ]
    );
}

#[test]
fn a_hint_keeps_its_age_only_if_a_restart_has_brought_it_back() {
    use HintChange::{Delivered, Expired, Stored};
    for (hint, batch, expected) in [(7, 1, PASSES), (7, 2, FAILS), (8, 1, FAILS)] {
        let notes =
            [Noted::HintUnlogged { hint: 7, batch: 2 }, Noted::HintRecovered { hint, batch }];
        let mut observed = noting(cluster(), &notes);
        let hints = observed.hints.get_or_insert_default();
        hints.age_ns = 5_000 * MS;
        for (ms, what) in [(0, Stored), (20_001, Delivered), (21_000, Stored), (22_000, Expired)] {
            let (holder, owner) = (NodeNo(1), NodeNo(2));
            hints.steps.push(HintNote { at_ns: ms * MS, holder, owner, key: KEY, what });
        }
        assert_eq!(verdict("hint-age", &observed), expected, "hint {hint} of batch {batch}");
    }
}

#[test]
fn an_overdue_read_repairs_nothing() {
    let stale = stepping(&[Noted::FoundBehind { key: KEY, home: NodeNo(2) }]);
    let mut observed = noting(stale, &[Noted::ReadOverdue(0)]);
    assert_eq!(verdict("no-overdue-repair", &observed), PASSES, "that is another read");
    observed.notes[1].at_ns = observed.notes[0].at_ns;
    assert_eq!(verdict("no-overdue-repair", &observed), FAILS);
}

#[test]
fn a_replica_is_retired_only_if_the_ring_of_its_holder_lacks_it() {
    for (replicas, adopted_ms, expected) in
        [(vec![1], 900, "replica-retired"), (vec![1], 2_001, FAILS), (vec![0], 900, FAILS)]
    {
        let mut observed = cluster();
        observed.rules.n_changes = true;
        observed.registers.acceptors = [(1, vec![vec![0, 1]]), (2, vec![replicas])].into();
        let rings = &mut observed.rings;
        for (number, ms) in [(1, 0), (2, adopted_ms)] {
            rings.taken.push(RingTaken { node: NodeNo(1), number, digest: number, at_ns: ms * MS });
        }
        rings.held = vec![Held { is_given: true, ..held(1, 600, 1_000) }];
        rings.cleared.push(Cleared { partition: 0, node: NodeNo(1), at_ns: 2_000 * MS });
        assert_eq!(verdict("hand-over-before-delete", &observed), expected);
        observed.rings.held.push(held(2, 3_000, 5_000));
        assert_eq!(verdict("hand-over-before-delete", &observed), expected, "with a later holder");
    }
}

/// n1 stops from 1 s to 1.5 s. It has met the others at 100 ms, and they note no goodbye.
fn unheard_stop(isolated_until_ms: u64) -> Evidence {
    let mut observed = faulty(stepping(&[Noted::Started]), Effect::Isolated, 1, isolated_until_ms);
    observed
        .disturbances
        .extend([1_000, 1_500].map(|ms| during(ms, 3_000, Effect::Down.on(node(1)))));
    let membership = observed.membership.as_mut().unwrap();
    for node in NodeNo::first(3) {
        let end = (node.0 == 1).then_some((1_500 * MS, Ending::Exit));
        membership.processes.push(Process { node, start_ns: 0, end });
        for (observer, subject) in [(node, NodeNo(1)), (NodeNo(1), node)] {
            let belief = Belief { observer, subject, at_ns: 100 * MS, state: Health::Up };
            membership.beliefs.push(belief);
        }
    }
    observed
}

#[test]
fn a_process_owes_a_goodbye_only_to_members_that_it_has_heard_of() {
    for (start_ms, expected) in [(100, FAILS), (101, "too-few-observers")] {
        let mut observed = unheard_stop(900);
        observed.membership.as_mut().unwrap().processes[0].start_ns = start_ms * MS;
        assert_eq!(verdict("goodbye-heard", &observed), expected);
    }
}

#[test]
fn a_process_that_fails_owes_no_goodbye() {
    let mut observed = unheard_stop(900);
    observed.disturbances.retain(|d| d.start_ns != 1_000 * MS);
    assert_eq!(super::data::verdict(&observed, "goodbye-heard"), "no case");
}

#[test]
fn a_goodbye_leaves_when_the_stop_begins() {
    assert_eq!(verdict("goodbye-heard", &unheard_stop(1_100)), "node-fault");
    assert_eq!(verdict("goodbye-heard", &unheard_stop(900)), FAILS);
}

#[test]
fn a_goodbye_is_due_once_a_new_address_is_known() {
    for (moved, at_ms, expected) in [
        (1, 50, FAILS),
        (1, 51, "too-few-observers"),
        (2, 50, FAILS),
        (2, 51, "too-few-observers"),
        (2, 3_000, FAILS),
    ] {
        let mut observed = unheard_stop(900);
        observed.membership.as_mut().unwrap().down_within_ns = 950 * MS;
        observed.network.add(Incident::Moved(NodeNo(moved)), at_ms * MS, at_ms * MS);
        assert_eq!(verdict("goodbye-heard", &observed), expected);
    }
}
