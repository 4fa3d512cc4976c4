//! Draws the plan of a [`Sim`] from a seed.

pub(crate) mod aims;
pub(crate) mod incident;
pub(crate) mod limits;
pub(crate) mod load;
pub(crate) mod mix;
pub(crate) mod races;
pub(crate) mod script;
mod substitutes;
mod trial;

use self::load::Load;
use self::script::{JobRun, LastOperation, Node, Operation, Script, Testing};
use crate::dice::{Dice, Die};
use crate::machine::ClientNo;
use crate::plan::draw::{self, Size};
use crate::plan::{At, DECODERS, Guards, Length, Links, RemovedSwitch, Reseed, VERSION};
use crate::system::describe::Sim;
use crate::system::describe::clients::Clients;

const ZONES_MAX: u32 = 3;
/// With their weights: the default of Linux, and the ticks of kernels without precise timers. Those
/// make a program that polls with short sleeps much cheaper to run.
const SLACKS_US: [(u64, u16); 3] = [(1, 50), (4, 1_000), (3, 4_000)];

/// No plan knows how long a script takes: milliseconds, or the usual time for faults. So the faults
/// of a seed come earlier by one of these factors.
const SPEED_UPS: [u64; 5] = [1, 10, 100, 1_000, 10_000];

/// The plan of `seed`, with the machines and the start of `trunk`.
pub(crate) fn script(sim: &Sim, trunk: u64, seed: u64) -> Script {
    if sim.script.is_some() {
        return scripted(sim, trunk, seed);
    }
    if let Some(clients) = sim.clients.as_ref().filter(|_| load::is_busy(sim, seed)) {
        return busy(sim, clients, seed);
    }
    let stretched = incident::stretched_ms(sim, seed).map(|ms| of_length(sim, (trunk, seed), ms));
    let needs_it =
        |script: &Script| script.faults.iter().any(|fault| fault.for_ms > sim.usual_ms());
    stretched.filter(needs_it).unwrap_or_else(|| of_length(sim, (trunk, seed), sim.usual_ms()))
}

/// A plan with only its nodes and links.
pub(crate) fn empty(sim: &Sim, (trunk, seed): (u64, u64), faults_ms: u64) -> Script {
    let machines = Dice::new(trunk);
    let own = (seed != trunk).then_some(seed);
    Script {
        images: sim.images.clone(),
        variables: sim.variables.clone(),
        real_files: crate::host::inputs::Digests::new(),
        host: None,
        version: VERSION,
        seed: trunk,
        clients_seed: own,
        reseed: own.map(|seed| Reseed { at_ms: 0, seed }).into_iter().collect(),
        about: String::new(),
        guards: Guards::default(),
        expect: None,
        mutant: None,
        date: sim.date,
        awaits_ready: RemovedSwitch,
        awaits_uptime: sim.roles.iter().any(|role| role.uptime.is_some()),
        linux_tcp: RemovedSwitch,
        wide_last_links: RemovedSwitch,
        digests_verdict: RemovedSwitch,
        decoders: if sim.has_detector() { DECODERS } else { 0 },
        shared_start: sim.shares_start(),
        timer_slack_us: if sim.has_timer_slack {
            machines.stream("slack", 0, 0).weighted(&SLACKS_US)
        } else {
            0
        },
        trial: false,
        testing: None,
        length: Length { faults_ms, total_ms: faults_ms },
        nodes: nodes(sim, machines),
        links: wide_links(machines),
        clients: Vec::new(),
        faults: Vec::new(),
        operations: Vec::new(),
        last_operations: Vec::new(),
        scripts: Vec::new(),
    }
}

/// The plan of a scripted test. The script runs on its last client, and ends the run.
fn scripted(sim: &Sim, trunk: u64, seed: u64) -> Script {
    let mut plan = without_faults(sim, (trunk, seed), sim.usual_ms());
    plan.clients.push(ClientNo(plan.clients.len() as u32 + 1));
    if sim.draws_faults() {
        plan.faults = mix::faults(sim, &plan, seed);
        plan.testing = Some(Testing::default());
        let speed_up = Dice::new(seed).stream("script", 0, 0).pick(&SPEED_UPS);
        for fault in &mut plan.faults {
            if let At::Ms(at_ms) = &mut fault.at {
                *at_ms /= speed_up;
            }
        }
    }
    let limit_ms = sim.script_limit().as_millis() as u64;
    plan.length = Length { faults_ms: limit_ms, total_ms: limit_ms };
    plan
}

fn of_length(sim: &Sim, (trunk, seed): (u64, u64), faults_ms: u64) -> Script {
    let mut script = without_faults(sim, (trunk, seed), faults_ms);
    script.faults = mix::faults(sim, &script, seed);
    script
}

fn without_faults(sim: &Sim, (trunk, seed): (u64, u64), faults_ms: u64) -> Script {
    let (mut script, dice) = (empty(sim, (trunk, seed), faults_ms), Dice::new(seed));
    if let Some(clients) = &sim.clients {
        let (mut rng, trunk) = (dice.stream("clients", 0, 0), (trunk != seed).then_some(trunk));
        let load = Load::usual(clients, &mut rng, trunk, faults_ms, sim.usual_ms());
        add_operations(&mut script, clients, &load, &mut rng, dice);
    }
    add_jobs(&mut script, sim, dice);
    script
}

/// The plan of a [busy](load) seed.
fn busy(sim: &Sim, clients: &Clients, seed: u64) -> Script {
    let (mut script, dice) = (empty(sim, (seed, seed), load::BUSY_MS), Dice::new(seed));
    script.links.clients = load::BUSY_LINK;
    let mut rng = dice.stream("clients", 0, 0);
    add_operations(&mut script, clients, &Load::busy(clients, &mut rng), &mut rng, dice);
    add_jobs(&mut script, sim, dice);
    script
}

/// The size of the largest plans.
pub(crate) fn largest(sim: &Sim) -> Size {
    let nodes = sim.roles.iter().map(|role| role.count.0.end()).sum();
    let clients = sim.clients.as_ref().map_or(0, |clients| *clients.count.0.end());
    Size { nodes, clients: clients + usize::from(!sim.jobs.is_empty()), zones: ZONES_MAX }
}

/// Links without a limit of bandwidth. A narrow link can time out a correct service, so it is a
/// fault of its own.
fn wide_links(dice: Dice) -> Links {
    let mut links = draw::links(dice, false);
    for link in [&mut links.within_zone, &mut links.across_zones, &mut links.clients] {
        link.bandwidth_bytes_per_s = None;
    }
    links
}

fn nodes(sim: &Sim, dice: Dice) -> Vec<Node> {
    let mut die = dice.stream("nodes", 0, 0);
    let (zones, is_drifting) = (die.within(1, ZONES_MAX.into()), die.chance(50));
    let mut nodes = Vec::new();
    for role in &sim.roles {
        for _ in 0..role.count.draw(&mut die) {
            let drift_ppm = if is_drifting { draw::signed(&mut die, 1, 200) } else { 0 };
            let zone = (nodes.len() as u64 % zones) as u32 + 1;
            nodes.push(Node { role: role.name.clone(), zone, drift_ppm, disk: role.disk });
        }
    }
    nodes
}

fn add_operations(script: &mut Script, clients: &Clients, load: &Load, die: &mut Die, dice: Dice) {
    script.clients = (1..).map(ClientNo).take(load.clients).collect();
    let op = |id: u32| clients.operations.draw(&mut dice.stream("operation", 0, id.into()));
    for (id, (at_ms, client)) in (0..).zip(load.schedule(die, script.length.faults_ms)) {
        script.operations.push(Operation { id, at_ms, client, overtakes: false, op: op(id) });
    }
    add_last_operations(script, clients, die, dice);
}

/// Also lets the model arrange the other operations.
pub(crate) fn add_last_operations(
    script: &mut Script,
    clients: &Clients,
    die: &mut Die,
    dice: Dice,
) {
    let op = |id: u32| clients.operations.draw(&mut dice.stream("operation", 0, id.into()));
    let all = script.operations.len() as u32;
    script.operations.sort_by_key(|operation| (operation.at_ms, operation.id));
    let drawn = || (all..).take(script.nodes.len()).map(op).collect();
    let planned = script.operations.iter_mut().map(|operation| &mut operation.op);
    let first = clients.arrange.as_ref().map(|arrange| arrange(planned.collect(), die));
    let last = first.into_iter().flatten().chain(clients.last.clone().unwrap_or_else(drawn));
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
    // A suite may delete the data of its last run, so the other jobs come before it.
    for job in sim.jobs.iter().filter(|job| job.is_suite) {
        script.scripts.push(JobRun { name: job.name.clone(), at_ms: None });
    }
    script.scripts.sort_by_key(|run| run.at_ms.unwrap_or(u64::MAX));
}
