//! Draws a plan from a seed.
//!
//! This is swarm testing (Groce et al., 2012). Each seed first draws which kinds of fault and
//! operation it has at all and how extreme its settings are, and then the faults and operations. A
//! run with everything at once would rarely reach, for example, a full disk in a cluster that is
//! otherwise well.

mod after;
mod creations;
mod crossed;
mod datacenters;
mod dead_ends;
mod dense;
pub(super) mod extras;
mod fault;
mod forgetful;
mod founding;
mod odd;
mod other;
mod outages;
pub(super) mod races;
mod recovery;
mod renewals;
mod restore;
mod ring;
mod shape;
mod size;

use starling_harness::plan::draw::{links as draw_links, signed};

use crate::dice::Dice;
use crate::events;
use crate::machine::{ClientNo, NodeNo};

use self::shape::Shape;
use self::size::Size;

pub use self::other::draw_for;
pub(crate) use self::other::scenario_for;

use super::{
    Action, ClientPlan, Context, Detector, EngineSettings, FaultKind, Length, Level, NEVER_MS,
    NodePlan, Operation, Plan, Settings, VERSION,
};

/// When faults end in a drawn plan.
const FAULTS_MS: u64 = 40_000;
/// Sizes that give as many tables as possible.
pub const SMALLEST: EngineSettings = EngineSettings {
    memtable_bytes: 1 << 10,
    table_bytes: 1 << 10,
    block_bytes: 256,
    cache_bytes: 0,
};
/// When a drawn plan ends at the earliest.
const TOTAL_MS: u64 = 60_000;

/// What a seed draws first.
struct Swarm {
    shape: Shape,
    kinds: Vec<&'static str>,
    faults: u64,
    /// Of a hundred crashes and power losses, how many begin at an event of the node.
    tied_percent: u64,
    operations: u64,
    keys: u64,
    /// Of a hundred operations, how many go to the first few keys.
    hot_percent: u64,
    bytes_max: u64,
    /// The weights of the actions: get, put, put with context, update, delete with context, blind
    /// delete.
    actions: [u64; 6],
    /// Of a hundred operations, how many name their own quorum.
    level_percent: u64,
    sloppy: Vec<Option<bool>>,
    /// True: keys are used one after the other and deleted, so that there is time to collect them.
    passing: bool,
    /// Of a hundred operations, how many are listings.
    list_percent: u64,
    /// The node that has most of the faults of single nodes. Two faults on one node, such as a slow
    /// disk and a crash, lose data that one fault does not.
    victim: Option<NodeNo>,
}

/// The plan of `seed`.
pub fn draw(seed: u64) -> Plan {
    draw_sized(seed, Size::Usual)
}

fn draw_shape(dice: Dice) -> Shape {
    if restore::is_restored(dice) { Shape::Calm } else { Shape::draw(dice) }
}

fn draw_sized(seed: u64, size: Size) -> Plan {
    let dice = Dice::new(seed);
    let shape = draw_shape(dice);
    let nodes = if let Some(nodes) = size.nodes(dice) {
        nodes
    } else if shape == Shape::Datacenters {
        datacenters::draw_nodes(dice)
    } else if shape == Shape::Relocated {
        datacenters::draw_old_and_new(dice)
    } else {
        draw_nodes(dice)
    };
    let mut settings = draw_settings(dice, &nodes);
    // Clients that send no context pile up siblings. Those may be too many, or too large together.
    let mut large = dice.stream("large", 0, 0);
    if large.chance(15) {
        let pair = settings.pair_bytes_max;
        settings.object_bytes_max = Some(large.within(pair / 2, 3 * pair));
    }
    settings.tls = dice.stream("tls", 0, 0).chance(20);
    // Half of the seeds with damaged tables keep the sizes that were drawn. Large tables hold older
    // versions.
    if shape == Shape::Torn || shape == Shape::Damaged && dice.stream("smallest", 0, 0).chance(50) {
        settings.engine = Some(SMALLEST);
    }
    if shape == Shape::OwnerAway && is_passing(dice) {
        // Then an owner that comes back learns of deletes by exchanges alone.
        settings.hint_age_s = Some(3);
    }
    if shape == Shape::HomesAway {
        let owners = nodes.iter().filter(|node| !node.proxy).count() as u32;
        // Two owners are left, for a quorum of fallbacks.
        settings.replicas = settings.replicas.min(owners - 2);
        // Either hints grow old within the run, or only by a clock that jumps.
        let mut die = dice.stream("homes away", 0, 0);
        settings.hint_age_s = die.pick(&[Some(2), Some(4), None]);
        if die.chance(30) {
            // A limit that the hints reach.
            settings.hint_bytes_max = Some(die.magnitude(2_000, 16 << 10));
        }
    }
    if shape == Shape::Removed {
        let owners = nodes.iter().filter(|node| !node.proxy).count() as u32;
        settings.replicas = settings.replicas.max(2).min(owners);
        if dice.stream("removed", 0, 0).chance(50) {
            // Then a read of the new holder alone shows what it lacks.
            (settings.read_quorum, settings.write_quorum) = (Level::One, Level::All);
        }
    }
    if shape == Shape::GivenUp && dice.stream("lost", 0, 2).chance(50) {
        // Then every node that is left has every acked write of its keys.
        (settings.read_quorum, settings.write_quorum) = (Level::One, Level::All);
    }
    if shape.changes_copies() {
        let owners = nodes.iter().filter(|node| !node.proxy && !node.spare).count() as u32;
        settings.replicas = dice.stream("resized", 0, 0).pick(&[1, 1, 2, 3, 5]).min(owners);
        let (one, quorum, all) = (Level::One, Level::Quorum, Level::All);
        (settings.read_quorum, settings.write_quorum) = dice.stream("resized", 2, 0).weighted(&[
            (2, (quorum, quorum)),
            (2, (one, all)),
            (1, (all, one)),
        ]);
        if dice.stream("resized", 3, 0).chance(40) {
            // No hint helps a node that missed writes: only comparing the copies does.
            settings.hint_bytes_max = Some(1);
            settings.anti_entropy_ms = None;
            settings.replicas = 3.min(owners);
        }
        settings.sync_always = true;
        settings.anti_entropy_ms = settings.anti_entropy_ms.filter(|period| *period != NEVER_MS);
    }
    if shape == Shape::HandedOver {
        // Acks before the sync, and a single replica, have the most to lose.
        let mut die = dice.stream("handed over", 0, 0);
        settings.sync_always = die.chance(40);
        settings.replicas = if die.chance(70) { 1 } else { settings.replicas };
    }
    if shape == Shape::Datacenters {
        let owners = nodes.iter().filter(|node| !node.proxy && node.datacenter == 1).count();
        settings.replicas = settings.replicas.min(owners as u32);
        // Reads repair the replicas of their own datacenter alone.
        settings.anti_entropy_ms = settings.anti_entropy_ms.filter(|period| *period != NEVER_MS);
    }
    let is_forgetful = forgetful::is_forgetful(dice, shape);
    if is_forgetful {
        forgetful::adapt(dice, &nodes, &mut settings);
    }
    if shape == Shape::Calm {
        settings.peer_queue_bytes = None;
        settings.http_idle_ms = None;
        settings.hint_bytes_max = None;
        settings.peer_requests_max = None;
    }
    size.adapt(&mut settings);
    let (nodes, changes) = ring::draw_changes(dice, nodes, &settings, shape);
    let clients = draw_clients(dice, &settings);
    let mut plan = Plan {
        version: VERSION,
        seed,
        about: String::new(),
        mutant: None,
        rare: draw_rare(dice, shape),
        expect: None,
        length: Length { faults_ms: FAULTS_MS, total_ms: TOTAL_MS },
        nodes,
        settings,
        founding: None,
        links: draw_links(dice, shape == Shape::Calm),
        clients,
        changes,
        faults: Vec::new(),
        operations: Vec::new(),
    };
    if shape.changes_copies() {
        // Batches are sloppy.
        plan.clients.iter_mut().for_each(|client| client.batch_max = None);
    }
    if matches!(shape, Shape::Datacenters | Shape::Relocated) {
        datacenters::widen(dice, &mut plan.links);
    }
    plan.founding = founding::draw_founding(dice, &plan);
    let swarm = draw_swarm(dice, &plan, shape);
    plan.faults = (0..swarm.faults).map(|id| fault::draw_fault(dice, &plan, &swarm, id)).collect();
    if shape == Shape::Mixed || shape.changes_copies() {
        plan.faults.extend(ring::draw_faults(dice, &plan));
    }
    if shape == Shape::Mixed && !is_forgetful && is_interrupted(dice) {
        plan.faults.extend(fault::draw_interruptions(dice, &plan, is_passing(dice)));
    }
    if shape == Shape::Datacenters {
        let lost = datacenters::draw_faults(dice, &plan, plan.faults.len() as u32);
        plan.faults.extend(lost);
    }
    let operations = (0..swarm.operations).map(|id| draw_operation(dice, &plan, &swarm, id));
    let mut operations: Vec<Operation> = operations.collect();
    odd::make_odd(dice, &plan.settings, &mut operations);
    odd::pile_up(dice, &plan, &mut operations);
    if is_forgetful {
        forgetful::renew_keys(dice, &mut operations);
    }
    renewals::add(dice, &plan, &mut operations);
    if shape.changes_copies() {
        // Only then does every read meet every write.
        operations.iter_mut().for_each(|op| (op.sloppy, op.level) = (Some(false), None));
    }
    if shape == Shape::Datacenters {
        datacenters::ask_the_burnt(dice, &plan, &mut operations);
    }
    after::ask_after(dice, &mut operations);
    operations.sort_by_key(|op| (op.at_ms, op.id));
    plan.operations = operations;
    if restore::is_restored(dice) {
        restore::prepend(dice, &mut plan);
    }
    plan
}

/// Draws which rare paths are switched on: about a quarter of them, in half of the seeds.
fn draw_rare(dice: Dice, shape: Shape) -> Vec<String> {
    let mut die = dice.stream("rare", 0, 0);
    // Where answers are timed, nothing may wait without a reason.
    if shape == Shape::Calm || die.chance(50) {
        return Vec::new();
    }
    let names = events::RARE.iter().filter(|_| die.chance(25));
    names.map(|name| (*name).to_owned()).collect()
}

fn draw_nodes(dice: Dice) -> Vec<NodePlan> {
    let mut die = dice.stream("nodes", 0, 0);
    let count = die.weighted(&[(5, 3u64), (2, 4), (5, 5), (1, 6), (1, 7)]);
    let zones = die.within(1, 3);
    let drifting = die.chance(50);
    let mut die = dice.stream("proxies", 0, 0);
    let proxies = die.weighted(&[(5, 0u64), (1, 1)]);
    (0..count + proxies)
        .map(|node| {
            let mut die = dice.stream("node", node, 0);
            let drift_ppm = if drifting { signed(&mut die, 1, 200) } else { 0 };
            NodePlan {
                zone: (node % zones) as u32 + 1,
                datacenter: 1,
                drift_ppm,
                proxy: node >= count,
                spare: false,
            }
        })
        .collect()
}

fn draw_settings(dice: Dice, nodes: &[NodePlan]) -> Settings {
    let owners = nodes.iter().filter(|node| !node.proxy).count() as u64;
    let (mut gossip, mut tight) = (dice.stream("gossip", 0, 0), dice.stream("tight", 0, 0));
    let mut die = dice.stream("settings", 0, 0);
    let replicas = die.weighted(&[(1, 1u64), (2, 2), (12, 3), (1, 4), (2, 5)]).min(owners) as u32;
    let quorums = [(8, Level::Quorum), (1, Level::One), (1, Level::All)];
    Settings {
        replicas,
        read_quorum: die.weighted(&quorums),
        write_quorum: die.weighted(&quorums),
        partitions: die.pick(&[16, 32, 64]),
        vnodes: die.pick(&[8, 32, 256]),
        sync_always: die.chance(85),
        request_timeout_ms: die.pick(&[500, 1_000, 2_000]),
        segment_bytes: die.pick(&[4 << 10, 64 << 10, 1 << 20, 64 << 20]),
        engine: draw_engine(dice),
        pair_bytes_max: die.pick(&[2 << 10, 10 << 10, 10 << 10]),
        object_bytes_max: None,
        siblings_max: {
            let usual = die.pick(&[5, 20, 100, 100]);
            if dice.stream("crowd", 0, 0).chance(12) { 2 } else { usual }
        },
        requests_in_flight_max: dice.stream("limits", 0, 0).weighted(&[
            (6, None),
            (1, Some(2)),
            (1, Some(4)),
        ]),
        gossip_interval_ms: Some(gossip.pick(&[250, 500, 500, 1_000])),
        detector: gossip.pick(&[None, Some(Detector::Phi), Some(Detector::Count)]),
        hint_age_s: gossip.chance(25).then(|| gossip.within(3, 9)),
        anti_entropy_ms: if dice.stream("anti entropy", 1, 0).chance(10) {
            Some(NEVER_MS)
        } else {
            let periods = [(2, Some(2_000)), (2, Some(10_000)), (1, None)];
            dice.stream("anti entropy", 0, 0).weighted(&periods)
        },
        hint_bytes_max: dice
            .stream("hints", 0, 0)
            .weighted(&[(6, false), (1, true)])
            .then(|| dice.stream("hints", 0, 1).magnitude(300, 16 << 10)),
        last_write: dice.stream("last write", 0, 0).weighted(&[
            (12, vec![]),
            (2, vec!["büro".to_owned()]),
            (3, vec!["b".to_owned()]),
            (1, vec!["b".to_owned(), "büro".to_owned()]),
        ]),
        pruning: {
            let mut die = dice.stream("pruning", 0, 0);
            die.chance(25).then(|| (die.within(2, 6) as usize, die.within(1, 8)))
        },
        peer_queue_bytes: tight.chance(6).then(|| tight.magnitude(256, 8 << 10)),
        tls: false,
        http_idle_ms: tight.chance(6).then(|| tight.within(500, 3_000)),
        peer_requests_max: tight.chance(6).then(|| tight.within(1, 4) as u32),
    }
}

/// Draws sizes so small that nearly every run flushes and compacts.
fn draw_engine(dice: Dice) -> Option<EngineSettings> {
    let mut die = dice.stream("engine", 0, 0);
    die.chance(92).then(|| EngineSettings {
        memtable_bytes: die.magnitude(1 << 10, 8 << 10),
        table_bytes: die.magnitude(1 << 10, 64 << 10),
        block_bytes: die.magnitude(256, 16 << 10),
        cache_bytes: die.pick(&[0, 4 << 10, 1 << 20]),
    })
}

fn draw_clients(dice: Dice, settings: &Settings) -> Vec<ClientPlan> {
    let mut die = dice.stream("clients", 0, 0);
    let count = die.within(1, 8);
    (0..count)
        .map(|client| {
            let mut die = dice.stream("client", client, 0);
            let mut pipeline = dice.stream("pipeline", client, 0);
            ClientPlan {
                retries: die.pick(&[0, 0, 1, 3]),
                retry_pause_ms: die.magnitude(1, 1_000),
                retry_elsewhere: die.chance(60),
                patience_ms: settings.request_timeout_ms * die.pick(&[1, 2, 2, 4]) / 2,
                batch_max: {
                    let mut die = dice.stream("batch", client, 0);
                    die.chance(20).then(|| die.within(2, 20) as u32)
                },
                pipeline_max: pipeline.chance(10).then(|| pipeline.within(2, 12) as u32),
            }
        })
        .collect()
}

fn draw_swarm(dice: Dice, plan: &Plan, shape: Shape) -> Swarm {
    let zones = plan.nodes.iter().map(|n| n.zone).max().unwrap_or(1);
    let (nodes, settings) = (plan.nodes.len() as u64, &plan.settings);
    let mut die = dice.stream("swarm", 0, 0);
    let known: Vec<&'static str> =
        FaultKind::NAMES.into_iter().filter(|kind| may_mix(kind, zones)).collect();
    let calm = die.chance(5);
    let mut kinds = if calm { Vec::new() } else { die.subset(&known) };
    if kinds.is_empty() && !calm {
        kinds.push(die.pick(&known));
    }
    let mut actions = [0; 6];
    for (action, weight) in actions.iter_mut().enumerate() {
        // Every seed reads and writes. Half of the seeds have each of the other actions.
        *weight = if action < 2 || die.chance(50) { die.magnitude(1, 16) } else { 0 };
    }
    let mut faults = if kinds.is_empty() { 0 } else { die.magnitude(1, 15) };
    let mut keys = die.magnitude(1, 80);
    let is_forgetful = forgetful::is_forgetful(dice, shape);
    if is_forgetful {
        (kinds, faults) = forgetful::draw_kinds(dice);
    }
    if shape == Shape::Damaged {
        // Few keys, so that tables hold older versions of them.
        let mut die = dice.stream("damaged", 0, 0);
        kinds = vec!["damaged_table", "damaged_table", "damaged_table", "isolate", "crash"];
        (faults, keys) = (die.within(6, 16), die.within(4, 24));
    }
    // Where answers are timed, tombstones are collected at the same time.
    let passing = is_passing(dice) || shape == Shape::Calm;
    if passing {
        // More deletes of what was read than values that stay.
        (actions[4], actions[2]) = (12, actions[2].min(4));
        keys = keys.max(12);
    }
    if shape == Shape::Mixed && !kinds.is_empty() && !plan.settings.last_write.is_empty() {
        // Where timestamps decide, clocks are wrong more often than not.
        let mut die = dice.stream("skew", 0, 0);
        if die.chance(75) {
            kinds.extend(["clock_step"; 3]);
            faults += die.within(2, 8);
        }
    }
    let mut tied_percent = die.pick(&[0, 50, 90]);
    if shape == Shape::Torn {
        (kinds, tied_percent) = (vec!["power_loss"], 95);
        faults = dice.stream("torn", 0, 0).within(4, 15);
    }
    if shape == Shape::Datacenters {
        let mut die = dice.stream("datacenters", 2, 0);
        kinds = vec!["crash", "power_loss", "isolate", "pause", "slow_link", "lossy_link"];
        faults = die.weighted(&[(1, 0), (1, die.clone().within(1, 6))]);
    }
    if shape.changes_copies() {
        let split = if zones > 1 { "zone_split" } else { "partition" };
        kinds = vec!["crash", "power_loss", "isolate", split, "pause", "slow_link"];
        faults = dice.stream("resized", 1, 0).within(0, 6);
    }
    Swarm {
        shape,
        faults: fault_count(shape, faults, plan),
        kinds,
        tied_percent,
        operations: FAULTS_MS / 1_000 * die.pick(&[5, 15, 20, 20, 40]),
        keys,
        hot_percent: die.pick(&[0, 50, 80]),
        bytes_max: die.magnitude(16, settings.pair_bytes_max),
        actions,
        passing,
        level_percent: if shape.changes_copies() { 0 } else { die.pick(&[0, 20, 80]) },
        sloppy: match (die.index(3), shape) {
            _ if is_forgetful => vec![Some(false)],
            (_, Shape::Resized | Shape::Relocated) => vec![Some(false)],
            (_, Shape::OwnerAway | Shape::HandedOver | Shape::HomesAway) | (0, _) => vec![None],
            (1, _) | (2, Shape::Damaged) => vec![Some(false)],
            (_, _) => vec![None, Some(false), Some(true)],
        },
        list_percent: if is_forgetful || lists_the_unverified(dice, shape) {
            20
        } else {
            dice.stream("lists", 0, 0).weighted(&[(5, 0), (2, 3), (1, 20)])
        },
        victim: die.chance(50).then(|| NodeNo(die.within(1, nodes) as u32)),
    }
}

/// True if clients list many keys while a copy is unverified.
fn lists_the_unverified(dice: Dice, shape: Shape) -> bool {
    let loses_data = matches!(shape, Shape::RolledBack | Shape::Wiped | Shape::Damaged);
    loses_data && dice.stream("lists", 1, 0).chance(25)
}

/// The number of faults; `drawn` if the shape does not decide it.
fn fault_count(shape: Shape, drawn: u64, plan: &Plan) -> u64 {
    let lost: usize = plan.changes.iter().map(|change| change.lost.len()).sum();
    match shape {
        Shape::Mixed
        | Shape::Damaged
        | Shape::Torn
        | Shape::Resized
        | Shape::Relocated
        | Shape::Datacenters => drawn,
        Shape::OwnerAway | Shape::RolledBack | Shape::Wiped | Shape::Removed => 1,
        Shape::GivenUp => lost as u64,
        Shape::Calm => 0,
        Shape::HandedOver => 2,
        Shape::HomesAway => u64::from(plan.settings.replicas) + 2,
    }
}

fn is_passing(dice: Dice) -> bool {
    dice.stream("passing", 0, 0).chance(35)
}

/// True if nodes die in the middle of what they do for others, if the faults are mixed.
fn is_interrupted(dice: Dice) -> bool {
    dice.stream("interrupted", 0, 0).chance(20)
}

/// True if this kind of fault may be mixed with others, in a cluster with so many zones.
fn may_mix(kind: &str, zones: u32) -> bool {
    match kind {
        "zone_split" => zones > 1,
        "rolled_back_disk" | "restored_snapshot" | "damaged_file" | "wiped_disk"
        | "copied_folder" | "cluster_restore" => false,
        _ => true,
    }
}

fn draw_operation(dice: Dice, plan: &Plan, swarm: &Swarm, id: u64) -> Operation {
    let mut die = dice.stream("operation", 0, id);
    let hot = (swarm.keys / 8).max(1);
    let key =
        if die.chance(swarm.hot_percent) { die.within(1, hot) } else { die.within(1, swarm.keys) };
    // Now and then a value is too large to be stored.
    let bytes_max =
        if die.within(1, 200) == 1 { plan.settings.pair_bytes_max + 100 } else { swarm.bytes_max };
    let bytes = die.magnitude(1, bytes_max);
    let choices = [
        Action::Get,
        Action::Put { bytes, context: Context::None },
        Action::Put { bytes, context: Context::Last },
        Action::Update { bytes },
        Action::Delete { context: Context::Last },
        Action::Delete { context: Context::None },
    ];
    let weighted: Vec<(u64, Action)> = swarm.actions.into_iter().zip(choices).collect();
    let mut list = dice.stream("list", 0, id);
    let lists = list.chance(swarm.list_percent);
    // Where there are listings, there must be keys to list.
    let key = if swarm.list_percent > 0 && list.chance(60) { 10 * key + TAGGED } else { key };
    let own_level = die.chance(swarm.level_percent);
    let level = die.weighted(&[
        (3, Level::Quorum),
        (2, Level::One),
        (1, Level::All),
        (1, Level::Count(plan.settings.replicas)),
        (1, Level::Count(1)),
    ]);
    let level =
        if plan.links.across_datacenters.is_some() && die.chance(30) { Level::Each } else { level };
    let at_ms = die.within(0, plan.length.faults_ms - 1);
    let key = match swarm.passing {
        true => passing_key(dice, (plan.length.faults_ms, at_ms), swarm.keys, id),
        false => key,
    };
    Operation {
        id: id as u32,
        at_ms,
        client: ClientNo(die.within(1, plan.clients.len() as u64) as u32),
        node: NodeNo(die.within(1, plan.nodes.len() as u64) as u32),
        key: key_name(if lists { TAGGED } else { key }),
        action: {
            let single = odd::draw_replacing(dice, id, die.weighted(&weighted));
            let (limit, reverse) = (list.within(1, 5), list.chance(50));
            let many = match list.chance(30) {
                true => Action::ListBucket { limit: list.within(5, 100) },
                false => Action::List { limit, reverse },
            };
            if lists { many } else { single }
        },
        ttl_s: draw_ttl(dice, id),
        level: own_level.then_some(level),
        sloppy: die.pick(&swarm.sloppy),
        after_ms: None,
    }
}

/// The key that is in use at `at_ms`, or one near it.
fn passing_key(dice: Dice, (faults_ms, at_ms): (u64, u64), keys: u64, id: u64) -> u64 {
    let turn = keys * at_ms / faults_ms;
    // In some seeds clients come back to keys that were deleted long ago, and are being collected.
    let returns = is_interrupted(dice) || dice.stream("returning", 0, 0).chance(40);
    let mut die = dice.stream("returning", 1, id);
    if returns && die.chance(25) {
        return 1 + die.within(0, turn.min(keys - 1));
    }
    let around = dice.stream("passing", 1, id).within(0, (keys / 8).max(1));
    1 + (turn + around) % keys
}

/// Draws a time to live, in a third of the seeds: within the run, or long after it.
fn draw_ttl(dice: Dice, id: u64) -> Option<u32> {
    let percent = dice.stream("ttl", 0, 0).weighted(&[(6, 0u64), (2, 10), (1, 60)]);
    let mut die = dice.stream("ttl", 1, id);
    die.chance(percent).then(|| die.pick(&[1, 2, 5, 15, 1_000]))
}
/// The number of the first key with a tag.
const TAGGED: u64 = 7;

/// The name of a key. Most are plain; some are hard for paths, tags and encodings.
fn key_name(number: u64) -> String {
    match number % 10 {
        7 => format!("b/{{tag}}/k{number}"),
        8 => format!("büro/ä b%2F?&k{number}"),
        9 => format!("b/a//k{number}/"),
        _ => format!("b/k{number}"),
    }
}
