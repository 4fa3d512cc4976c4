//! Draws the plans of small clusters, which cross two tables: what is asked of the cluster, and the
//! state that it is in.
//!
//! Consecutive seeds go through all pairs of an operation ([`REQUESTS`], [`COMMANDS`]) and a
//! [state](STATES). That is a *round*. The rest is drawn: the cluster, the node that is hit, the
//! times, a few more operations, and what the [kind of round](Round) adds.
//!
//! ```text
//! before    the state begins       it is noticed       it ends       nodes have recovered
//!   ▲              ▲                     ▲                ▲                   ▲
//!   requests come at each of these moments, and a command at one of them
//! ```

mod commands;
mod compound;
mod disasters;
mod requests;
mod states;

use starling_harness::internal::Aim;

use self::commands::COMMANDS;
use self::requests::REQUESTS;
use self::states::STATES;
use super::fault::of_kind;
use super::{cluster, incidents, triggers};
use crate::dice::{Dice, Die};
use crate::machine::NodeNo;
use crate::plan::contract::Contract;
use crate::plan::{At, ClusterPlan, Length, Level, StoreFault};

/// A row of a table: its name, and what it adds to a plan.
type Row = (&'static str, fn(&mut Case));

const OPERATIONS: usize = REQUESTS.len() + COMMANDS.len();

/// The number of seeds in a round.
const PAIRS: u64 = (OPERATIONS * STATES.len()) as u64;

/// What a round adds to each pair.
#[derive(Clone, Copy)]
enum Round {
    Nothing,
    /// One or two more states, at the same time or right afterwards.
    States,
    /// A short fault at one step of the operation or of the recovery.
    FaultAtStep,
}

const ROUNDS: [Round; 4] = [Round::Nothing, Round::States, Round::FaultAtStep, Round::States];

/// The number of seeds that have each pair in each kind of round.
pub const SMALL_SEEDS: u64 = PAIRS * ROUNDS.len() as u64;

/// A plan while it is drawn.
struct Case {
    plan: ClusterPlan,
    die: Die,
    /// The node that the state is about.
    node: NodeNo,
    /// When the state begins and ends.
    from_ms: u64,
    until_ms: u64,
    /// When requests are sent.
    moments: Vec<u64>,
    /// When a command is given.
    command_ms: u64,
}

impl ClusterPlan {
    /// The plan of a small cluster.
    pub fn draw_small(seed: u64) -> Self {
        // Both tables advance with each seed, so that a few seeds have many of their rows.
        let pair = (seed % PAIRS) as usize;
        let operation = pair % OPERATIONS;
        let state = STATES[(operation + pair / OPERATIONS) % STATES.len()];
        let round = ROUNDS[(seed / PAIRS % ROUNDS.len() as u64) as usize];

        let mut case = Case::new(seed);
        case.add(state);
        if matches!(round, Round::States) {
            for _ in 0..case.die.weighted(&[(1, 1), (1, 2)]) {
                case.add_other_state();
            }
        }
        case.add_operations(operation);
        if matches!(round, Round::FaultAtStep) {
            case.add_fault_at_step();
        }
        case.finish()
    }
}

impl Case {
    fn new(seed: u64) -> Self {
        let mut die = Dice::new(seed).stream("small", 0, 0);
        let mut plan = small_cluster(seed, &mut die);
        let from_ms =
            plan.connected_ms() + 24 * plan.delays().slowest_ms() + die.within(3_250, 4_500);
        // Too short to be noticed, long enough for that, or for a collection of tombstones too.
        let (least, most) =
            die.weighted(&[(3, (20, 3_000)), (6, (6_000, 12_000)), (1, (25_000, 30_000))]);
        let until_ms = from_ms + die.magnitude(least, most);
        let noticed_ms = from_ms + (until_ms - from_ms) * 2 / 3;
        let recovered_ms =
            until_ms + die.pick(&[3_100, 5_100, 10_200]) + 12 * plan.delays().slowest_ms();
        let moments = vec![
            die.within(plan.connected_ms(), from_ms - 2_000),
            from_ms + 200 - die.magnitude(1, 400),
            noticed_ms,
            until_ms - die.magnitude(20, 1_500),
            until_ms + die.magnitude(1, 1_500),
            recovered_ms,
        ];
        plan.length = Length { faults_ms: recovered_ms + 1_500, total_ms: recovered_ms + 1_500 };
        let nodes = plan.node_numbers();
        let proxy = nodes.iter().copied().find(|node| plan.nodes[node.index()].proxy);
        let node = proxy.filter(|_| die.chance(40)).unwrap_or_else(|| die.pick(&nodes));
        let mut case = Self { plan, die, node, from_ms, until_ms, moments, command_ms: 0 };
        case.command_ms = case.draw_command_ms();
        case
    }

    /// A time for a command: before the state, in it, or so that it is under way as the state
    /// begins or ends.
    fn draw_command_ms(&mut self) -> u64 {
        let lead_ms = self.die.magnitude(1, 1_000);
        self.die.weighted(&[
            (1, self.moments[0]),
            (1, self.from_ms - lead_ms),
            (2, self.from_ms + 500),
            (1, self.moments[2]),
            (1, self.until_ms - lead_ms),
        ])
    }

    /// Adds a row of a table, unless the plan would be refused then.
    fn add(&mut self, (name, add): Row) {
        let before = self.plan.clone();
        add(self);
        if self.plan.changes.len() > super::CHANGES_MAX || self.plan.check().is_err() {
            self.plan = before;
        } else {
            self.describe(name);
        }
    }

    fn describe(&mut self, words: &str) {
        let about = &mut self.plan.about;
        *about += if about.is_empty() { "" } else { "; " };
        *about += words;
    }

    /// Adds the operation with this number, and a few others. Most of the cost of a run is that of
    /// its cluster, so they come cheap.
    fn add_operations(&mut self, number: usize) {
        let (restore, commands) = COMMANDS.split_last().expect("there are commands");
        if number == OPERATIONS - 1 {
            return self.add(*restore);
        }
        let mut requests = self.die.sample(REQUESTS, 3);
        let command = match REQUESTS.get(number) {
            Some(own) => {
                if requests.iter().all(|other| other.0 != own.0) {
                    requests[self.die.index(3)] = *own;
                }
                self.die.chance(40).then(|| self.die.pick(commands))
            }
            None => Some(commands[number - REQUESTS.len()]),
        };
        for row in command.into_iter().chain(requests) {
            self.add(row);
        }
    }

    fn add_other_state(&mut self) {
        let first = (self.node, self.from_ms, self.until_ms);
        if self.die.chance(50) {
            self.node = self.die.pick(&self.others());
        }
        let middle_ms = self.from_ms.midpoint(self.until_ms);
        let end_ms = self.until_ms + self.die.within(3_000, 16_000);
        (self.from_ms, self.until_ms) = self.die.weighted(&[
            (3, (self.from_ms, self.until_ms)),
            (1, (self.from_ms, middle_ms)),
            (2, (self.from_ms, end_ms)),
            (1, (middle_ms, end_ms)),
            (2, (self.until_ms - 10, end_ms)),
            (1, (self.until_ms - 10, self.until_ms + 100)),
        ]);
        if self.until_ms == end_ms {
            self.moments.extend([end_ms - 1_000, end_ms + self.die.magnitude(1, 1_500)]);
            self.last_until(end_ms + 3_000);
        }
        let state = self.die.pick(STATES);
        self.add(state);
        (self.node, self.from_ms, self.until_ms) = first;
    }

    fn add_fault_at_step(&mut self) {
        let (node, kind) =
            (self.die.pick(&self.plan.node_numbers()), self.die.pick(&triggers::STRIKES));
        let at_ms =
            if self.die.chance(50) { self.command_ms } else { self.die.pick(&self.moments) };
        let (id, what) =
            (self.plan.next_fault_id(), of_kind(&mut self.die, &self.plan, kind, node));
        self.plan.add_fault(At::Ms(at_ms), self.die.magnitude(10, 6_000), what);
        let aim = Aim::at_any_step(node, &mut self.die);
        if let Some(fault) = self.plan.faults.iter_mut().find(|fault| fault.id == id) {
            fault.aim = Some(aim);
        }
        self.describe(&format!("{kind} at a step"));
    }

    /// Adds a fault for as long as the state lasts.
    fn fault(&mut self, what: StoreFault) {
        self.plan.add_fault(At::Ms(self.from_ms), self.until_ms - self.from_ms, what);
    }

    /// The same for a fault of this kind at the state's node.
    fn fault_of_kind(&mut self, kind: &str) {
        let what = of_kind(&mut self.die, &self.plan, kind, self.node);
        self.fault(what);
    }

    /// Lets the time for faults last until `end_ms` at least.
    fn last_until(&mut self, end_ms: u64) {
        let end_ms = self.plan.length.faults_ms.max(end_ms);
        self.plan.length = Length { faults_ms: end_ms, total_ms: end_ms };
    }

    /// All nodes but that of the state.
    fn others(&self) -> Vec<NodeNo> {
        self.plan.node_numbers().into_iter().filter(|node| *node != self.node).collect()
    }

    /// The node of the state if it is one of `nodes`, else any of them.
    fn one_of(&mut self, nodes: &[NodeNo]) -> NodeNo {
        if nodes.contains(&self.node) { self.node } else { self.die.pick(nodes) }
    }

    /// All storage nodes of one datacenter; if there is only one, all but one of them.
    fn most_owners(&mut self) -> Vec<NodeNo> {
        let owners = self.plan.owners();
        let spared = self.one_of(&owners);
        let (mut near, far) = self.plan.split(&owners, self.plan.nodes[spared.index()].datacenter);
        near.retain(|node| *node != spared);
        if far.is_empty() { near } else { far }
    }

    fn finish(self) -> ClusterPlan {
        let mut plan = self.plan;
        plan.settle_contract();
        plan.operations.sort_by_key(|op| (op.at_ms, op.id));
        if plan.formed_batches {
            plan.form_batches();
        }
        plan
    }
}

/// A few nodes on clean links, with any settings.
fn small_cluster(seed: u64, die: &mut Die) -> ClusterPlan {
    let mut plan = cluster::empty(seed, true);
    let counts = die.weighted(&[
        (10, &[3][..]),
        (4, &[4]),
        (2, &[5]),
        (1, &[2]),
        (3, &[2, 2]),
        (1, &[3, 3]),
    ]);
    plan.nodes = cluster::owners(die, counts);
    if counts.len() > 1 {
        cluster::wan(&mut plan, die);
    }
    if plan.nodes.len() < 5 && die.chance(40) {
        cluster::proxy(&mut plan, die);
    }
    cluster::settings(&mut plan, die);
    let settings = &mut plan.settings;
    (settings.partitions, settings.vnodes, settings.tls) = (16, 8, false);
    settings.replicas = die.weighted(&[(1, 1), (2, 2), (6, 3)]).min(counts[0]);
    settings.segment_bytes = 4 << 10;
    settings.gossip_interval_ms = Some(die.pick(&[500, 1_000]));
    (settings.read_quorum, settings.write_quorum) = die.weighted(&[
        (7, (Level::Quorum, Level::Quorum)),
        (2, (Level::One, Level::All)),
        (2, (Level::One, Level::One)),
        (1, (Level::All, Level::One)),
    ]);
    settings.last_write = vec![requests::LWW.to_owned()];
    // Runs with odd seeds wait until tombstones are collected, which doubles their time.
    plan.seed = seed.wrapping_mul(4) + u64::from(die.chance(15));
    if die.chance(40) {
        cluster::rare_paths(&mut plan, die);
    }
    incidents::clean_setup(&mut plan, die);
    cluster::fit_knobs(&mut plan, die);
    plan.clients[0].patience_ms = plan.settings.request_timeout_ms;
    plan.contract = Some(Contract::Availability);
    plan
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_round_crosses_the_two_tables() {
        let mut met = BTreeSet::new();
        for plan in (0..PAIRS).map(ClusterPlan::draw_small) {
            let (state, operations) = plan.about.split_once("; ").unwrap();
            met.extend(operations.split("; ").map(|name| (state.to_owned(), name.to_owned())));
        }
        // A few pairs are impossible in the cluster that was drawn for them.
        assert!(met.len() as u64 >= PAIRS * 95 / 100, "{} of {PAIRS} pairs", met.len());
    }

    #[test]
    fn plans_of_all_rounds_can_run_and_are_read_as_written() {
        for seed in (0..SMALL_SEEDS).step_by(23).chain([u64::MAX]) {
            let plan = ClusterPlan::draw_small(seed);
            assert_eq!(ClusterPlan::from_json(&plan.to_json()).unwrap(), plan, "seed {seed}");
        }
    }
}
