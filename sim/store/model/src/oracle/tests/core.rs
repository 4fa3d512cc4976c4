//! The phase with a healthy core: both sides of each bound and exemption.

use super::data::verdict;
use super::notation::{MS, during, node};
use super::{availability, membership};
use crate::evidence::Evidence;
use crate::evidence::core::{Awaited, Core, Missed, Wait};
use crate::evidence::network::Incident;
use crate::evidence::registers::RegisterStep;
use crate::evidence::{
    Disturbance, Effect, HintChange, HintNote, Hints, KeyIndex, Note, Noted, Removed,
};
use crate::machine::NodeNo;
use crate::plan::incidents::Failure;
use crate::plan::phases::Phase;

/// n3 is paused from 5 s to 9 s. Gossip has an interval of 100 ms, and links take 1 ms.
fn phase(beliefs: &str, faults: &[Disturbance]) -> Evidence {
    let mut run = availability::run("").0;
    run.membership = membership::cluster(3, &[], beliefs).membership;
    let members = run.membership.as_mut().unwrap();
    (members.interval_ns, members.down_within_ns) = (100 * MS, 1_510 * MS);
    run.rules.recovery_ns = 1_000 * MS;
    run.disturbances = [faults, &[during(5_000, 9_000, Effect::Paused.on(node(3)))]].concat();
    let votes = Noted::Register(RegisterStep::VotesStored { missing: 0 });
    run.notes = vec![note(0, 1, votes), note(0, 2, votes)];
    let (nodes, outside) = (vec![NodeNo(1), NodeNo(2)], vec![NodeNo(3)]);
    run.core =
        Some(Core { nodes, outside, from_ns: 5_000 * MS, until_ns: 9_000 * MS, ..Core::default() });
    run
}

fn note(at_ms: u64, node: u32, what: Noted) -> Note {
    Note { at_ns: at_ms * MS, node: NodeNo(node), what }
}

/// A wait of 500 ms from 9 s on, for something that was last seen undone at `undone_ms`.
fn waiting(what: Awaited, undone_ms: u64) -> Evidence {
    let mut run = phase("", &[]);
    let core = run.core.as_mut().unwrap();
    let (nodes, undone) = (core.nodes.clone(), Some((undone_ms * MS, Default::default())));
    core.waits =
        vec![Wait { what, nodes, from_ns: 9_000 * MS, bound_ns: 500 * MS, undone, obstacle: None }];
    core.missed =
        vec![Missed { key: String::new(), token: 7, owner: NodeNo(3), from_ns: 8_000 * MS }];
    run
}

#[test]
fn a_missed_write_has_a_hint_and_arrives_unless_that_expires() {
    let hint = |token| note(8_001, 1, Noted::HintStored { token, owner: Some(NodeNo(3)) });
    let expired = |at_ms, token| note(at_ms, 1, Noted::HintExpired(token));
    for (undone_ms, notes, expected) in [
        (9_500, vec![hint(7)], "ok"),
        (9_500, vec![hint(8)], "violation"),
        (9_501, vec![hint(7)], "violation"),
        (9_501, vec![hint(7), expired(9_500, 7)], "limit-reached"),
        (9_501, vec![hint(7), expired(9_501, 7)], "violation"),
        (9_501, vec![hint(7), expired(9_500, 8)], "violation"),
    ] {
        let mut run = waiting(Awaited::Handoff(0), undone_ms);
        run.notes.extend(&notes);
        assert_eq!(verdict(&run, "hint-arrives"), expected, "{notes:?}");
    }
}

#[test]
fn a_hint_is_quarantined_only_by_a_later_process_on_an_older_image() {
    let (started, retired) = (note(300, 1, Noted::Started), note(400, 1, Noted::HintsRetired));
    for (restored, notes, expected) in [
        (1, vec![started, retired], "disk-lost-data"),
        (2, vec![started, retired], "violation"),
        (1, vec![retired], "violation"),
        (1, vec![started], "violation"),
    ] {
        let mut run = phase("", &[during(1, 100, Effect::RolledBack.on(node(restored)))]);
        let stored = HintNote {
            holder: NodeNo(1),
            owner: NodeNo(2),
            key: KeyIndex(0),
            at_ns: 200 * MS,
            what: HintChange::Stored,
        };
        run.hints = Some(Hints { steps: vec![stored], left: Some(vec![]), ..Hints::default() });
        run.notes = notes;
        assert_eq!(verdict(&run, "hint-kept"), expected);
    }
}

#[test]
fn a_hint_is_lost_only_with_the_removal_of_its_holder() {
    for (removed, heard_ms, expected) in
        [(1, 9_100, "removed-node"), (2, 9_100, "violation"), (1, 8_000, "violation")]
    {
        let mut run = waiting(Awaited::Handoff(0), 9_501);
        let hint = Noted::HintStored { token: 7, owner: Some(NodeNo(3)) };
        run.notes.push(note(8_001, 1, hint));
        run.rings.removed.push(Removed {
            node: NodeNo(removed),
            from_ns: 0,
            heard_ns: heard_ms * MS,
        });
        assert_eq!(verdict(&run, "hint-arrives"), expected);
    }
}

#[test]
fn the_bounds_of_beliefs_count_from_the_end_of_the_grace() {
    for (over_ms, expected) in [(1_000, "ok"), (1_001, "violation")] {
        for (check, mut run) in [
            (
                "failure-detection",
                phase(&format!("1>3:down@5400 2>3:down@{}", 5_810 + over_ms), &[]),
            ),
            ("core-up", phase(&format!("1>2:down@4000 1>2:up@{}", 6_510 + over_ms), &[])),
        ] {
            run.terms.grace_ns = 1_000 * MS;
            assert_eq!(verdict(&run, check), expected, "{check}: {over_ms}");
        }
    }
}

#[test]
fn a_wait_that_begins_after_the_grace_gets_none() {
    let mut run = waiting(Awaited::Response, 9_501);
    run.terms.grace_ns = 1_000 * MS;
    assert_eq!(verdict(&run, "core-serves"), "violation");
}

#[test]
fn a_register_needs_replicas_that_have_got_their_first_votes() {
    for (at_ms, expected) in [(8_999, "violation"), (9_000, "unverified")] {
        let mut run = waiting(Awaited::Vote, 9_501);
        run.notes[1].at_ns = at_ms * MS;
        assert_eq!(verdict(&run, "core-serves"), expected);
    }
}

#[test]
fn a_register_needs_the_votes_of_a_removed_node_to_be_recovered() {
    for (taker, recovered_ms, missing, expected) in [
        (2, 8_999, 0, "violation"),
        (2, 9_000, 0, "unverified"),
        (2, 8_999, 1, "unverified"),
        (3, 9_000, 0, "violation"),
    ] {
        let mut run = waiting(Awaited::Vote, 9_501);
        let recovered = Noted::Register(RegisterStep::VotesStored { missing });
        run.notes.push(note(1_000, taker, Noted::OrphansTaken));
        run.notes.push(note(recovered_ms, taker, recovered));
        assert_eq!(verdict(&run, "core-serves"), expected, "n{taker} at {recovered_ms}");
    }
}

#[test]
fn heartbeats_that_came_over_the_wan_have_the_widest_bound() {
    for (cut_from, to_ms, expected) in
        [(&[1][..], 1_800, "ok"), (&[1], 1_799, "violation"), (&[1, 4], 1_800, "violation")]
    {
        let mut cuts: Vec<_> = cut_from
            .iter()
            .map(|to| during(1, to_ms, Effect::LinkCut.on_link(node(3), node(*to))))
            .collect();
        cuts.push(during(1, to_ms, Effect::LinkCut.on_link(node(4), node(1))));
        let mut run = phase("1>3:down@6000 2>3:down@6000", &cuts);
        run.datacenters[3] = 2;
        run.membership.as_mut().unwrap().processes.push(crate::evidence::Process {
            node: NodeNo(4),
            start_ns: 0,
            end: None,
        });
        assert_eq!(verdict(&run, "failure-detection"), expected, "{cuts:?}");
    }
}

#[test]
fn an_incident_is_a_case_of_gossip_only_if_it_outlasts_the_bound() {
    for (how, to_ms, beliefs, check, expected) in [
        (Failure::Silent, 5_810, "", "failure-detection", "no case"),
        (Failure::Silent, 5_811, "", "failure-detection", "violation"),
        (Failure::Silent, 9_000, "1>3:down@5810 2>3:down@5810", "failure-detection", "ok"),
        (Failure::Bridged, 9_000, "1>3:suspect@5500 1>3:up@5800", "bridged", "ok"),
        (Failure::Bridged, 9_000, "1>3:suspect@5500 1>3:up@5801", "bridged", "violation"),
    ] {
        let (mut run, span) = (phase(beliefs, &[]), 5_000..to_ms);
        run.core = None;
        let during = match how {
            Failure::Silent => Some(Phase { span, silent: [NodeNo(3)].into(), bridged: None }),
            Failure::Bridged => Some(Phase { span, bridged: Some(NodeNo(3)), ..Phase::default() }),
            Failure::Deaf | Failure::Partial => None,
        };
        let after = Phase { span: to_ms..u64::MAX, ..Phase::default() };
        run.terms.phases = during.into_iter().chain([after]).collect();
        assert_eq!(verdict(&run, check), expected, "{how:?} until {to_ms}: {beliefs}");
    }
}

#[test]
fn earlier_faults_choose_the_bound_and_exempt_nothing() {
    let paused = |to_ms| during(1, to_ms, Effect::Paused.on(node(1)));
    let lossy = |to_ms| during(1, to_ms, Effect::LinkBad.on_link(node(3), node(1)));
    let cut = |from, to, to_ms| during(1, to_ms, Effect::LinkCut.on_link(node(from), node(to)));
    for (faults, due_ms) in [
        (vec![cut(1, 2, 3_799), cut(2, 1, 3_799)], 5_810),
        (vec![cut(1, 2, 3_800), cut(2, 1, 3_800)], 6_510),
        (vec![cut(1, 2, 3_800)], 5_810),
        (vec![], 5_810),
        (vec![paused(3_799)], 5_810),
        (vec![paused(3_800)], 6_510),
        (vec![lossy(1_799)], 5_810),
        (vec![lossy(1_800)], 6_510),
        (vec![paused(2_000), paused(2_500)], 5_810),
        (vec![paused(2_000), paused(2_500), paused(3_000)], 6_510),
        (vec![paused(7_000)], 8_510),
    ] {
        for (at_ms, expected) in [(due_ms, "ok"), (due_ms + 1, "violation")] {
            let run = phase(&format!("1>3:down@5400 2>3:down@{at_ms}"), &faults);
            assert_eq!(verdict(&run, "failure-detection"), expected, "{at_ms}: {faults:?}");
        }
    }
    assert_eq!(verdict(&phase("", &[paused(7_491)]), "failure-detection"), "no case");
    let revived = phase("1>3:down@5400 2>3:down@5400 2>3:up@8000", &[]);
    assert_eq!(verdict(&revived, "failure-detection"), "violation");
}

#[test]
fn the_core_takes_none_of_its_own_for_down() {
    for (beliefs, expected) in [
        ("1>2:down@4000 1>2:up@6510 2>1:suspect@7000", "ok"),
        ("1>2:down@4000 1>2:up@6511", "violation"),
        ("1>2:down@8000 1>2:up@8001", "violation"),
    ] {
        assert_eq!(verdict(&phase(beliefs, &[]), "core-up"), expected, "{beliefs}");
    }
}

#[test]
fn a_wait_is_exempt_only_for_what_happened_to_its_nodes() {
    let judge = |what, undone_ms: u64, faults: &[Disturbance], incident: Option<Incident>| {
        let mut run = phase("", faults);
        incident.into_iter().for_each(|one| run.network.add(one, 7_100 * MS, 7_300 * MS));
        let core = run.core.as_mut().unwrap();
        let (nodes, undone) = (core.nodes.clone(), Some((undone_ms * MS, Default::default())));
        core.waits = vec![Wait {
            what,
            nodes,
            from_ns: 7_000 * MS,
            bound_ns: 500 * MS,
            undone,
            obstacle: None,
        }];
        verdict(&run, "core-serves")
    };
    for (undone_ms, incident, expected) in [
        (7_500, None, "ok"),
        (7_501, None, "violation"),
        (7_501, Some(Incident::Loss(node(1), node(2))), "violation"),
        (7_501, Some(Incident::HintBytes(NodeNo(2))), "limit-reached"),
        (7_501, Some(Incident::HintBytes(NodeNo(3))), "violation"),
    ] {
        assert_eq!(judge(Awaited::Response, undone_ms, &[], incident), expected, "{incident:?}");
    }
    for (what, fault, expected) in [
        (Awaited::Vote, during(0, 1, Effect::RolledBack.on(node(1))), "unverified"),
        (Awaited::Vote, during(0, 1, Effect::RolledBack.on(node(3))), "violation"),
        (Awaited::Response, during(0, 1, Effect::RolledBack.on(node(1))), "violation"),
    ] {
        assert_eq!(judge(what, 7_501, &[fault], None), expected, "{what:?}, {fault:?}");
    }
}

#[test]
fn a_detector_is_young_until_it_could_hear_twelve_intervals_of_heartbeats() {
    for (from, to_ms, expected) in
        [(3, 4_301, "ok"), (3, 4_300, "violation"), (2, 4_301, "violation")]
    {
        let cut = during(500, to_ms, Effect::LinkCut.on_link(node(from), node(1)));
        let run = phase("1>3:down@6000 2>3:down@6000", &[cut]);
        assert_eq!(verdict(&run, "failure-detection"), expected, "{cut:?}");
    }
}
