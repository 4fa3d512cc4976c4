//! The ring changes while clients write all the time.

use starling_harness::report::Verdict;

use crate::machine::{ClientNo, NodeNo};
use crate::plan::{Action, ClientPlan, ClusterPlan, Length, NodePlan, Operation, RingChange};
use crate::run::{Keeping, run_version};

/// Writes in a second.
const WRITES: u64 = 1_000;
/// Seconds in which clients write.
const SECONDS: u64 = 12;
const CLIENTS: u32 = 8;

/// Three nodes get a fourth, and one of them leaves. Each of the 16 partitions is written some 60
/// times a second, so two copies of it are hardly ever equal.
fn plan() -> ClusterPlan {
    let mut plan = super::canonical_plan();
    plan.length = Length { faults_ms: SECONDS * 1_000, total_ms: SECONDS * 2_000 };
    let node = NodePlan { zone: 1, datacenter: 1, drift_ppm: 0, proxy: false, spare: false };
    let spare = NodePlan { spare: true, ..node.clone() };
    plan.nodes = vec![node.clone(), node.clone(), node, spare];
    (plan.settings.replicas, plan.settings.partitions) = (3, 16);
    (plan.founding, plan.settings.engine, plan.faults) = (None, None, Vec::new());
    plan.changes = vec![RingChange {
        at_ms: 1_000,
        asked: vec![NodeNo(1)],
        join: vec![NodeNo(4)],
        leave: vec![NodeNo(2)],
        ..RingChange::default()
    }];
    let client = ClientPlan {
        retries: 0,
        retry_pause_ms: 0,
        retry_elsewhere: false,
        patience_ms: 2_000,
        batch_max: None,
        pipeline_max: None,
    };
    plan.clients = vec![client; CLIENTS as usize];
    let operation = |id: u32| Operation {
        id,
        at_ms: u64::from(id) * 1_000 / WRITES,
        client: ClientNo(id % CLIENTS + 1),
        node: NodeNo(id % 3 + 1),
        key: format!("b/k{}", id % 101),
        action: Action::Update { bytes: 20 },
        ttl_s: None,
        level: None,
        sloppy: None,
        after_ms: None,
    };
    plan.operations = (0..(WRITES * SECONDS) as u32).map(operation).collect();
    plan
}

#[test]
fn partitions_move_while_clients_write_them_all_the_time() {
    let report = run_version(&plan(), Keeping::Nothing, None).report;
    assert_eq!(report.verdict, Verdict::Ok, "{}", report.explanation());
    assert!(report.events["writes_paused"] > 0, "no write had to wait: {:?}", report.events);
}
