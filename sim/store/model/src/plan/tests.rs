//! Plans drawn from seeds: complete, stable under removal, the same after JSON.

use std::collections::BTreeMap;

use starling_harness::plan::Plan as _;

use super::any::AnyPlan;
use super::*;
use crate::machine::ClientNo;

#[test]
fn every_fault_kind_action_and_setting_is_drawn_within_250_seeds() {
    let mut kinds: BTreeMap<&str, u32> = BTreeMap::new();
    let mut actions: BTreeMap<&str, u32> = BTreeMap::new();
    let mut rare = [0; 21];
    let (mut calm, mut tied, mut strict, mut sizes) = (0, 0, 0, BTreeMap::<usize, u32>::new());
    for seed in 0..250 {
        let plan = ClusterPlan::draw(seed);
        calm += u32::from(!plan.has_disturbances());
        *sizes.entry(plan.nodes.len()).or_default() += 1;
        let settings = &plan.settings;
        let drawn = [
            settings.detector == Some(Detector::Phi),
            settings.detector == Some(Detector::Count),
            settings.hint_age_s.is_some(),
            settings.peer_queue_bytes.is_some(),
            settings.http_idle_ms.is_some(),
            plan.nodes.iter().any(|node| node.proxy),
            settings.hint_bytes_max.is_some(),
            settings.peer_requests_max.is_some(),
            settings.engine.is_none(),
            settings.engine == Some(draw::SMALLEST),
            !settings.last_write.is_empty(),
            settings.siblings_max == 2,
            settings.object_bytes_max.is_some(),
            plan.clients.iter().any(|client| client.batch_max.is_some()),
            plan.clients.iter().any(|client| client.pipeline_max.is_some()),
            !settings.has_anti_entropy(),
            !plan.has_disturbances() && !settings.is_tight(),
            plan.founding.is_some(),
            plan.nodes.iter().any(|node| node.spare),
            plan.changes.len() > 1,
            plan.founding.as_ref().is_some_and(|founding| !founding.power_losses.is_empty()),
        ];
        rare.iter_mut().zip(drawn).for_each(|(times, is)| *times += u32::from(is));
        for fault in &plan.faults {
            *kinds.entry(fault.what.name()).or_default() += 1;
            tied += u32::from(matches!(fault.at, At::On(_)));
        }
        for operation in &plan.operations {
            *actions.entry(operation.action.name()).or_default() += 1;
            strict += u32::from(operation.sloppy == Some(false));
        }
    }
    for name in StoreFault::NAMES {
        assert!(kinds.get(name).is_some_and(|times| *times > 8), "{name}: {kinds:?}");
    }
    assert_eq!(actions.len(), 12, "{actions:?}");
    assert!(calm > 4 && tied > 5 && strict > 1_000, "{calm} calm, {tied} tied, {strict} strict");
    assert!((2..=10).all(|size| sizes.contains_key(&size)), "{sizes:?}");
    assert!(rare.iter().all(|times| *times > 4), "{rare:?}");
}

#[test]
fn a_drawn_fault_is_the_same_for_the_harness() {
    use starling_harness::plan::Cause;

    let both = |plan: ClusterPlan| plan.faults().into_iter().zip(plan.faults);
    for (seen, fault) in (0..100).map(ClusterPlan::draw).flat_map(both) {
        let (what, cause) = (&fault.what, seen.what);
        assert_eq!(cause.name(), what.name());
        assert!(serde_json::json!(what).get(what.name()).is_some(), "{what:?}");
        assert_eq!(serde_json::json!(seen.at), serde_json::json!(fault.at));
        let Cause::Common(common) = cause else { continue };
        assert_eq!(serde_json::json!(common), serde_json::json!(what));
        assert_eq!((common.nodes(), &StoreFault::from(common)), (what.nodes(), what));
    }
}

#[test]
fn drawn_faults_fit_their_plan() {
    for seed in 0..300 {
        let plan = ClusterPlan::draw(seed);
        assert!(plan.settings.replicas as usize <= plan.owners().len(), "seed {seed}");
        for fault in &plan.faults {
            let sorted = |nodes: &[NodeNo]| {
                let mut all = nodes.to_vec();
                all.sort_unstable();
                all.dedup();
                all
            };
            if let StoreFault::CrashMinority { nodes } = &fault.what {
                let minority = 2 * nodes.len() < plan.nodes.len();
                assert!(minority, "seed {seed}: {fault:?}");
            } else if let StoreFault::FullRestart { order, .. } = &fault.what {
                assert_eq!(sorted(order).len(), order.len(), "seed {seed}");
                assert!(plan.owners().iter().all(|node| order.contains(node)), "seed {seed}");
            } else if let StoreFault::PauseMany { nodes } = &fault.what {
                let all = sorted(nodes);
                assert!(all.len() == nodes.len() && all.len() > 1, "seed {seed}: {fault:?}");
            }
            let At::Ms(at_ms) = fault.at else { continue };
            assert!(at_ms <= plan.length.faults_ms, "seed {seed}: {fault:?}");
        }
    }
}

#[test]
fn a_plan_survives_its_own_text() {
    for seed in 0..50 {
        let mut plan = ClusterPlan::draw(seed);
        plan.about = "why \"it\" is kept".to_owned();
        plan.mutant = (seed % 2 == 0).then(|| "write-answers-one-ack-early".to_owned());
        plan.expect =
            Some(Expect { verdict: "safety".to_owned(), digest: Some("00ff".to_owned()) });
        let read = ClusterPlan::from_json(&plan.to_json()).unwrap();
        assert_eq!(read, plan);
    }
}

#[test]
fn faults_of_the_harness_are_checked_like_those_of_the_store() {
    // Faults of addresses are not valid without the extra `names`.
    let fits = |one: &ClusterPlan| one.to_json().contains("short_io") && one.names.is_none();
    let scenario = (0..).map(ClusterPlan::draw).find(fits).unwrap();
    let text = scenario.to_json();
    assert_eq!(ClusterPlan::from_json(&text).unwrap(), scenario);
    let refusal = |to: &str| {
        let text = text.replace("\"short_io\":{\"share_ppm\"", to);
        ClusterPlan::from_json(&text).unwrap_err().to_string()
    };
    assert!(refusal(r#""short_io":{"share""#).contains("unknown field `share`"));
    assert!(refusal(r#""client_slow_link":{"node":"n99","extra_ms""#).ends_with("no node n99"));
}

#[test]
fn neighbouring_operations_of_a_client_form_batches() {
    let mut plan = ClusterPlan::draw(1);
    (plan.clients[0].batch_max, plan.clients[0].pipeline_max) = (Some(3), None);
    let first = Operation { client: ClientNo(1), after_ms: None, ..plan.operations[0].clone() };
    let at = |at_ms| {
        let action = if at_ms == 2_100 { Action::ListBucket { limit: 1 } } else { Action::Get };
        Operation { at_ms, action, ..first.clone() }
    };
    plan.operations = [0, 100, 200, 300, 1_300, 2_000, 2_100, 2_200].map(at).into();
    plan.form_batches();
    let times: Vec<u64> = plan.operations.iter().map(|operation| operation.at_ms).collect();
    assert_eq!(times, [0, 0, 0, 300, 300, 2_000, 2_100, 2_200]);
}

#[test]
fn draws_do_not_depend_on_each_other() {
    let plan = ClusterPlan::draw(3);
    let again = ClusterPlan::draw(3);
    assert_eq!(plan, again);
    assert_ne!(ClusterPlan::draw(4).operations, plan.operations);
    let mut ids: Vec<u32> = plan.operations.iter().map(|op| op.id).collect();
    ids.sort_unstable();
    assert!(ids.iter().copied().eq(0..ids.len() as u32), "ids number the operations");
}

#[test]
fn plans_that_cannot_run_are_refused_by_name() {
    let plan = ClusterPlan::draw(1);
    let refusal = |change: fn(&mut ClusterPlan)| {
        let mut plan = plan.clone();
        change(&mut plan);
        ClusterPlan::from_json(&plan.to_json()).unwrap_err().to_string()
    };
    insta::assert_snapshot!(refusal(|p| p.version = 9), @"plan has version 9, this build reads up to 2: draw it again from its seed");
    insta::assert_snapshot!(refusal(|p| p.operations[0].node = NodeNo(9)), @"plan cannot run: there is no node n9");
    insta::assert_snapshot!(refusal(|p| p.operations[0].client = ClientNo(9)), @"plan cannot run: there is no client c9");
    insta::assert_snapshot!(refusal(|p| p.operations[0].key = "k".into()), @r#"plan cannot run: key "k" is not of the form bucket/key"#);
    insta::assert_snapshot!(refusal(|p| p.operations[..2].iter_mut().for_each(|op| op.id = 133)), @"plan cannot run: two operations with id 133");
    insta::assert_snapshot!(refusal(|p| p.settings.partitions = 3), @"plan cannot run: 3 partitions: use a power of two");
    insta::assert_snapshot!(refusal(|p| p.nodes.iter_mut().for_each(|n| n.proxy = true)), @"plan cannot run: it needs a node that keeps data");
    let unknown_event = |plan: &mut ClusterPlan| {
        let machine = NodeNo(1).into();
        let at = At::On(Trigger { event: "typo".to_owned(), machine, count: 1, after_us: 0 });
        let what = StoreFault::Crash { node: NodeNo(1) };
        plan.faults = vec![PlannedFault::new(0, at, 1, what)];
    };
    insta::assert_snapshot!(refusal(unknown_event), @r#"plan cannot run: no event is called "typo": `cargo sim replay SEED -vv` shows events"#);
    let flap = |period_ms| {
        let mut plan = plan.clone();
        let what = StoreFault::FlappingLink { from: NodeNo(1), to: NodeNo(2), period_ms };
        plan.faults = vec![PlannedFault::new(0, At::Ms(1), 1, what)];
        ClusterPlan::from_json(&plan.to_json())
    };
    insta::assert_snapshot!(flap(9).unwrap_err().to_string(), @"plan cannot run: fault 0 flaps faster than every 10 ms");
    assert!(flap(10).is_ok());
    let founding = |p: &mut ClusterPlan, seeds: &[u32]| {
        let seeds = seeds.iter().copied().map(NodeNo).collect();
        p.founding = Some(Founding { seeds, power_losses: Vec::new() });
    };
    let refused = |seeds: &[u32]| {
        let mut plan = plan.clone();
        founding(&mut plan, seeds);
        ClusterPlan::from_json(&plan.to_json()).unwrap_err().to_string()
    };
    insta::assert_snapshot!(refused(&[]), @"plan cannot run: a cluster that is founded needs a seed");
    insta::assert_snapshot!(refused(&[1, 9]), @"plan cannot run: there is no node n9");
    insta::assert_snapshot!(refusal(|p| p.length.total_ms = 1), @"plan cannot run: it ends before its faults do");
    let typo = plan.to_json().replace("\"at_ms\"", "\"at\"");
    insta::assert_snapshot!(ClusterPlan::from_json(&typo).unwrap_err().to_string().split(',').next().unwrap(), @"not a plan: unknown field `at`");
    assert!(ClusterPlan::from_json("{").is_err());
}

#[test]
fn a_plan_reads_well() {
    let mut plan = ClusterPlan::draw(4);
    plan.operations.truncate(3);
    plan.faults.truncate(3);
    plan.clients.truncate(2);
    insta::assert_snapshot!(plan.to_json());
}

#[test]
fn a_fault_of_the_store_has_no_substitute() {
    let mut plan = ClusterPlan::draw(1);
    plan.faults[0].instead_of = Some(1);
    let error = ClusterPlan::from_json(&plan.to_json()).unwrap_err().to_string();
    assert!(error.ends_with("the store's plans have no `step` or `instead_of`"), "{error}");
}

#[test]
fn kept_plans_say_why_and_are_written_as_this_build_writes_them() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../seeds");
    let mut kept = 0;
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "json") {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        let plan = AnyPlan::from_json(&text).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        assert!(!plan.header().about.is_empty(), "{} does not say why it is kept", path.display());
        assert_eq!(plan.header().expect, None, "{} is kept to be found ok", path.display());
        assert!(plan.to_json() == text, "write it anew: cargo sim plan {}", path.display());
        kept += 1;
    }
    assert!(kept >= 3, "{kept} plans are kept");
}

#[test]
fn each_regression_plan_says_what_it_guards() {
    let folder = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../seeds");
    let files = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    for file in files.filter(|file| file.extension().is_some_and(|end| end == "json")) {
        let plan = AnyPlan::from_json(&std::fs::read_to_string(&file).unwrap()).unwrap().header();
        assert!(!plan.guards.is_empty(), "{} has no `guards`", file.display());
        assert!(!plan.about.is_empty(), "{} has no `about`", file.display());
    }
}

#[test]
fn a_guard_of_an_earlier_release_is_read_as_its_successor() {
    let text = include_str!("../../../../../seeds/three-voters-are-wiped.json");
    for old in ["skipped_ring_change", "skipped_final_ring_check"] {
        let plan = ClusterPlan::from_json(&text.replace("disaster_recovered", old)).unwrap();
        assert_eq!(Vec::from_iter(plan.guards.events), ["disaster_recovered"]);
    }
}
