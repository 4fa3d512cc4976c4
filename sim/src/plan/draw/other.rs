//! Draws a plan for another server than Starling. It has faults of the kinds that the server is to
//! bear, and requests that say only when, by which client, and about what.

use starling_harness::plan::{Plan as _, draw};

use crate::dice::Dice;
use crate::machine::{ClientNo, NodeNo};

use super::FAULTS_MS;
use crate::plan::{
    Action, ClientPlan, ClusterPlan, Length, NodePlan, Operation, PlannedFault, VERSION,
};

impl ClusterPlan {
    /// The plan of `seed` for a system with so many `servers`, whose clients ask for `keys`.
    pub(crate) fn draw_for(
        seed: u64,
        servers: usize,
        keys: &[String],
        kinds: &[&'static str],
    ) -> Self {
        let dice = Dice::new(seed);
        let mut die = dice.stream("servers", 0, 0);
        let zones = die.within(1, servers.min(3) as u64);
        let drifting = die.chance(50);
        let node = |at: u64| {
            let mut die = dice.stream("server", at, 0);
            let drift_ppm = if drifting { draw::signed(&mut die, 1, 200) } else { 0 };
            let zone = (at % zones) as u32 + 1;
            NodePlan { zone, datacenter: 1, drift_ppm, proxy: false, spare: false }
        };
        let client = ClientPlan {
            retries: 0,
            retry_pause_ms: 0,
            retry_elsewhere: false,
            patience_ms: 8_000,
            batch_max: None,
            pipeline_max: None,
        };
        let mut plan = Self {
            version: VERSION,
            seed,
            length: Length { faults_ms: FAULTS_MS, total_ms: FAULTS_MS },
            nodes: (0..servers as u64).map(node).collect(),
            links: draw::links(dice, false),
            clients: vec![client; die.within(2, 6) as usize],
            ..Self::default()
        };
        // Starling's own faults concern files and routes that another server does not have.
        let is_common =
            |name: &&&str| starling_harness::Fault::ALL.iter().any(|f| f.name() == **name);
        let kinds = kinds.iter().filter(is_common).map(|name| (*name, plan.node_numbers()));
        let faults = draw::faults(dice, &plan.stage(), &kinds.collect::<Vec<_>>());
        plan.faults = faults.into_iter().filter_map(PlannedFault::of_common).collect();
        plan.sort_faults();
        let requests = FAULTS_MS / 1_000 * die.pick(&[2, 5, 10]);
        plan.operations = (0..requests).map(|id| draw_request(dice, &plan, keys, id)).collect();
        plan.operations.sort_by_key(|op| (op.at_ms, op.id));
        plan
    }
}

fn draw_request(dice: Dice, plan: &ClusterPlan, keys: &[String], id: u64) -> Operation {
    let mut die = dice.stream("request", 0, id);
    Operation {
        id: id as u32,
        at_ms: die.within(0, plan.length.faults_ms - 1),
        client: ClientNo(die.within(1, plan.clients.len() as u64) as u32),
        node: NodeNo(die.within(1, plan.nodes.len() as u64) as u32),
        key: die.pick(keys),
        action: Action::Ask,
        ttl_s: None,
        level: None,
        sloppy: None,
        after_ms: None,
    }
}
