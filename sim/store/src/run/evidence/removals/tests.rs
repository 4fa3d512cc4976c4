//! When removals begin and end, in short stories of three nodes and in one whole run.

use super::*;
use crate::evidence::RingTaken;
use crate::plan::ClusterPlan;
use crate::run::{Keeping, run_version};
use starling_harness::report::Verdict;

use Step::{GivesUp, Replaced, Takes};

const N2: NodeNo = NodeNo(2);

/// The digests of the first ring, of ring 2 that removes n2, of a rival of that, and of ring 5 that
/// removes n2 again.
const FIRST: u64 = 10;
const REMOVES: u64 = 20;
const RIVAL: u64 = 21;
const AGAIN: u64 = 50;

#[derive(Clone, Copy)]
enum Step {
    Takes { node: u32, digest: u64 },
    Replaced { node: u32, image_ns: u64 },
    GivesUp,
}

fn takes(node: u32, digest: u64) -> Step {
    Takes { node, digest }
}

fn wiped(node: u32) -> Step {
    Replaced { node, image_ns: 0 }
}

/// Three nodes have the first ring. The `steps` come at the times 10, 20, and so on.
#[track_caller]
fn check(steps: &[Step], heard: &[(u64, u64)], forgotten: &[u64]) {
    let (mut run, mut discards) = (Evidence::default(), BTreeSet::new());
    run.removals.lists = [(REMOVES, [(N2, 2)].into()), (AGAIN, [(N2, 5)].into())].into();
    let founding = (1..=3).map(|node| (1, takes(node, FIRST)));
    for (at_ns, step) in founding.chain((10..).step_by(10).zip(steps.iter().copied())) {
        match step {
            Takes { node, digest } => {
                let (node, number) = (NodeNo(node), digest / 10);
                run.rings.taken.push(RingTaken { node, number, digest, at_ns });
            }
            Replaced { node, image_ns } => {
                let fault = Effect::RolledBack.on(NodeNo(node));
                run.disturbances.push(Disturbance { fault, start_ns: image_ns, end_ns: at_ns });
            }
            GivesUp => discards.extend([(N2, at_ns)]),
        }
    }
    let faults = run.disturbances.len();
    record(&mut run, &discards);
    let found: Vec<_> = run.rings.removed.iter().map(|r| (r.from_ns, r.heard_ns)).collect();
    assert_eq!(found, heard);
    assert_eq!(run.removals.forgotten_ns.as_slice(), forgotten);
    assert_eq!(run.disturbances.len(), faults + heard.len());
}

#[test]
fn a_removal_lasts_from_its_first_ring_until_the_node_hears_of_it() {
    let once = [takes(1, REMOVES), takes(3, REMOVES), GivesUp, takes(2, REMOVES)];
    check(&once, &[(10, 30)], &[]);
    let twice = [&once[..], &[takes(1, AGAIN), GivesUp, takes(2, AGAIN)]].concat();
    check(&twice, &[(10, 30), (50, 60)], &[]);
}

#[test]
fn a_node_that_starts_with_the_ring_was_removed_unless_it_was_empty() {
    check(&[takes(1, REMOVES), wiped(2), takes(2, REMOVES)], &[(10, 30)], &[]);
    check(&[wiped(2), takes(1, REMOVES), takes(2, REMOVES)], &[], &[]);
}

#[test]
fn a_restored_node_is_removed_again_only_if_it_gives_its_data_up() {
    let restored =
        [takes(1, REMOVES), GivesUp, takes(2, REMOVES), Replaced { node: 2, image_ns: 5 }];
    check(&[&restored[..], &[takes(2, REMOVES)]].concat(), &[(10, 20)], &[]);
    check(&[&restored[..], &[GivesUp, takes(2, REMOVES)]].concat(), &[(10, 20), (40, 50)], &[]);
}

#[test]
fn a_removal_that_never_reaches_its_node_is_forgotten() {
    let steps = [takes(1, REMOVES), takes(3, REMOVES), wiped(1), wiped(3), takes(2, RIVAL)];
    check(&steps, &[], &[10]);
    check(&steps[..3], &[], &[10]);
}

#[test]
fn a_node_that_no_ring_lists_may_not_give_its_data_up() {
    let mut run = Evidence::default();
    record(&mut run, &[(N2, 10)].into());
    assert!(run.rings.removed.is_empty() && run.disturbances.is_empty());
}

#[test]
fn the_final_read_is_checked_after_a_forgotten_removal() {
    let text = include_str!("../../../../../../seeds/removal-is-forgotten-before-it-is-heard.json");
    let finished = run_version(&ClusterPlan::from_json(text).unwrap(), Keeping::Nothing, None);
    assert_eq!(finished.report.verdict, Verdict::Ok);
    let run = &finished.remains.driven.evidence;
    assert!(run.removals.forgotten_ns.is_some());
    let (ledger, _) = crate::oracle::judge(run).unwrap();
    assert_eq!(ledger.cases_of("stale-read", Some("disaster")), 1);
    assert_eq!(ledger.cases_of("lost-write", None), 1);
}
