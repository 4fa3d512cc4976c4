//! The phase with a healthy core: both sides of each bound and exemption.

use super::data::verdict;
use super::notation::{MS, during, node};
use super::{availability, membership};
use crate::history::{Disturbance, Effect};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::core::{Awaited, Core, Wait};
use crate::observed::network::Incident;

/// n3 is paused from 5 s to 9 s. Gossip has an interval of 100 ms, and links take 1 ms.
fn phase(beliefs: &str, faults: &[Disturbance]) -> Observed {
    let mut run = availability::run("").0;
    run.membership = membership::cluster(3, &[], beliefs).membership;
    let members = run.membership.as_mut().unwrap();
    (members.interval_ns, members.down_within_ns) = (100 * MS, 1_510 * MS);
    run.rules.recovery_ns = 1_000 * MS;
    run.disturbances = [faults, &[during(5_000, 9_000, Effect::Paused.on(node(3)))]].concat();
    let (nodes, outside) = (vec![NodeNo(1), NodeNo(2)], vec![NodeNo(3)]);
    run.core =
        Some(Core { nodes, outside, from_ns: 5_000 * MS, until_ns: 9_000 * MS, waits: vec![] });
    run
}

#[test]
fn earlier_faults_choose_the_bound_and_exempt_nothing() {
    let paused = |to_ms| during(1, to_ms, Effect::Paused.on(node(1)));
    let lossy = |to_ms| during(1, to_ms, Effect::LinkBad.on_link(node(3), node(1)));
    for (faults, due_ms) in [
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
    assert_eq!(verdict(&phase("", &[paused(7_491)]), "failure-detection"), "other-faults");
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
fn a_wait_gets_more_time_only_for_what_happened_to_its_nodes() {
    let judge = |what, undone_ms: u64, faults: &[Disturbance], incident: Option<Incident>| {
        let mut run = phase("", faults);
        incident.into_iter().for_each(|one| run.network.add(one, 7_100 * MS, 7_300 * MS));
        let core = run.core.as_mut().unwrap();
        let (nodes, undone) = (core.nodes.clone(), Some((undone_ms * MS, String::new())));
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
        (7_700, Some(Incident::Loss(node(1), node(2))), "ok"),
        (7_701, Some(Incident::Loss(node(1), node(2))), "violation"),
        (7_501, Some(Incident::Loss(node(1), node(3))), "violation"),
        (7_501, Some(Incident::HintBytes(NodeNo(2))), "limit-reached"),
        (7_501, Some(Incident::HintBytes(NodeNo(3))), "violation"),
    ] {
        assert_eq!(judge(Awaited::Response, undone_ms, &[], incident), expected, "{incident:?}");
    }
    for (what, fault, expected) in [
        (Awaited::Response, during(1, 6_000, Effect::Down.on(node(1))), "node-fault"),
        (Awaited::Response, during(1, 5_999, Effect::Down.on(node(1))), "violation"),
        (Awaited::Vote, during(0, 1, Effect::RolledBack.on(node(1))), "unverified"),
        (Awaited::Vote, during(0, 1, Effect::RolledBack.on(node(3))), "violation"),
        (Awaited::Response, during(0, 1, Effect::RolledBack.on(node(1))), "violation"),
    ] {
        assert_eq!(judge(what, 7_501, &[fault], None), expected, "{what:?}, {fault:?}");
    }
}
