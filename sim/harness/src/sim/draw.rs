//! Draws the plan of a [`Sim`] from a seed.

use super::Sim;
use super::clients::Clients;
use super::role::Count;
use super::script::{JobRun, LastOperation, Node, Operation, Planned, Script};
use crate::dice::{Dice, Die};
use crate::machine::{ClientNo, NodeNo};
use crate::plan::draw::Size;
use crate::plan::{Fault, Guards, Length, Plan as _, Reseed, VERSION, draw};

const ZONES_MAX: u32 = 3;

/// The plan of `seed`, with the machines and the start of `trunk`.
pub(super) fn script(sim: &Sim, trunk: u64, seed: u64) -> Script {
    let (machines, dice) = (Dice::new(trunk), Dice::new(seed));
    let own = (seed != trunk).then_some(seed);
    let faults_ms = sim.length.as_millis() as u64;
    let mut script = Script {
        images: sim.images.clone(),
        real_files: crate::inputs::Digests::new(),
        version: VERSION,
        seed: trunk,
        clients_seed: own,
        reseed: own.map(|seed| Reseed { at_ms: 0, seed }).into_iter().collect(),
        about: String::new(),
        guards: Guards::default(),
        expect: None,
        mutant: None,
        date: sim.date,
        length: Length { faults_ms, total_ms: faults_ms },
        nodes: nodes(sim, machines),
        links: draw::links(machines, false),
        clients: Vec::new(),
        faults: Vec::new(),
        operations: Vec::new(),
        last_operations: Vec::new(),
        scripts: Vec::new(),
    };
    if let Some(clients) = &sim.clients {
        add_operations(&mut script, clients, dice);
    }
    add_jobs(&mut script, sim, dice);
    let nodes_of = |role: Option<&str>| -> Vec<NodeNo> {
        let is_hit =
            |node: &NodeNo| role.is_none_or(|role| script.nodes[node.index()].role == role);
        NodeNo::first(script.nodes.len()).filter(is_hit).collect()
    };
    let kinds: Vec<_> = sim.faults.kinds().map(|(name, role)| (name, nodes_of(role))).collect();
    let fresh = sim.roles.iter().filter(|role| !role.spares_first_start);
    let fresh: Vec<NodeNo> = fresh.flat_map(|role| nodes_of(Some(&role.name))).collect();
    let stage = script.stage();
    let planned = |Fault { id, at, for_ms, what }| Planned { id, at, aim: None, for_ms, what };
    script.faults = draw::faults(dice, &stage, &kinds).into_iter().map(planned).collect();
    super::aims::add(dice, &stage, &kinds, &fresh, &mut script.faults);
    script
}

/// The size of the largest plans.
pub(super) fn largest(sim: &Sim) -> Size {
    let nodes = sim.roles.iter().map(|role| role.count.0.end()).sum();
    let clients = sim.clients.as_ref().map_or(0, |clients| *clients.count.0.end());
    Size { nodes, clients: clients + usize::from(!sim.jobs.is_empty()), zones: ZONES_MAX }
}

fn nodes(sim: &Sim, dice: Dice) -> Vec<Node> {
    let mut die = dice.stream("nodes", 0, 0);
    let (zones, is_drifting) = (die.within(1, ZONES_MAX.into()), die.chance(50));
    let mut nodes = Vec::new();
    for role in &sim.roles {
        for _ in 0..count(&mut die, &role.count) {
            let drift_ppm = if is_drifting { draw::signed(&mut die, 1, 200) } else { 0 };
            let zone = (nodes.len() as u64 % zones) as u32 + 1;
            nodes.push(Node { role: role.name.clone(), zone, drift_ppm, disk: role.disk });
        }
    }
    nodes
}

fn add_operations(script: &mut Script, clients: &Clients, dice: Dice) {
    let mut die = dice.stream("clients", 0, 0);
    // Clients are machines, so their number is that of the trunk.
    let mut of_trunk = Dice::new(script.seed).stream("clients", 0, 0);
    let rng = if script.reseed.is_empty() { &mut die } else { &mut of_trunk };
    script.clients = (1..).map(ClientNo).take(count(rng, &clients.count)).collect();
    let per_second = clients.per_second.unwrap_or_else(|| die.pick(&[2, 5, 10, 40]));
    let faults_ms = script.length.faults_ms;
    let all = per_second * (faults_ms / 1_000) as u32;
    let op = |id: u32| clients.operations.draw(&mut dice.stream("operation", 0, id.into()));
    // Operations that are spread evenly would hardly ever overlap.
    let (burst, mut at_ms) = (die.pick(&[1, 3, 8]), 0);
    for id in 0..all {
        if id % burst == 0 {
            at_ms = die.within(0, faults_ms - 10);
        }
        let (at_ms, client) = (at_ms + die.within(0, 9), die.pick(&script.clients));
        script.operations.push(Operation { id, at_ms, client, op: op(id) });
    }
    script.operations.sort_by_key(|operation| (operation.at_ms, operation.id));
    let drawn = || (all..).take(script.nodes.len()).map(op).collect();
    let last = clients.last.clone().unwrap_or_else(drawn);
    script.last_operations = (all..).zip(last).map(|(id, op)| LastOperation { id, op }).collect();
}

fn add_jobs(script: &mut Script, sim: &Sim, dice: Dice) {
    if !sim.jobs.is_empty() {
        script.clients.push(ClientNo(script.clients.len() as u32 + 1));
    }
    for (number, job) in (0..).zip(&sim.jobs) {
        let mut die = dice.stream("job", number, 0);
        for _ in 0..job.runs.map_or(1, |most| die.within(1, most.into())) {
            let latest_ms = if job.is_continuous { 0 } else { script.length.faults_ms - 1 };
            let at_ms = job.runs.map(|_| die.within(0, latest_ms));
            script.scripts.push(JobRun { name: job.name.clone(), at_ms });
        }
    }
    script.scripts.sort_by_key(|run| run.at_ms.unwrap_or(u64::MAX));
}

fn count(die: &mut Die, Count(range): &Count) -> usize {
    die.within(*range.start() as u64, *range.end() as u64) as usize
}
