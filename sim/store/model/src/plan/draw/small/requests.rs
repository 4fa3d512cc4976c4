//! The operations of a small cluster that clients ask for.
//!
//! Each key has a short history, since a later write would hide what an earlier one did wrong.

use super::super::races::add_client;
use super::{Case, Row};
use crate::dice::Die;
use crate::machine::ClientNo;
use crate::plan::extras::{Bulk, Crowd, Registers};
use crate::plan::{Action, Context, Level, Operation, RingChange};

pub(super) const REQUESTS: &[Row] = &[
    ("put", puts),
    ("put to all replicas", puts_to_all),
    ("delete", deletes),
    ("put with a TTL", expiring_puts),
    ("patch", patches),
    ("put in an LWW bucket", last_writes),
    ("put at the limits", puts_at_limits),
    ("read that waits", waiting_reads),
    ("listing", listings),
    ("batch or pipeline", batches),
    ("compare-and-set", registers),
    ("export and import", transfers),
    ("crowd", crowd),
];

/// The bucket in which the last write wins.
pub(super) const LWW: &str = "lww";

/// Turns a plain read into one request of a kind.
type Request = fn(&mut Operation, &mut Die);

const fn put(context: Context) -> Action {
    Action::Put { bytes: 16, context }
}

fn any_put(op: &mut Operation, die: &mut Die) {
    let contexts = [Context::None, Context::None, Context::Last, Context::First, Context::All];
    op.action =
        if die.chance(20) { Action::Update { bytes: 16 } } else { put(die.pick(&contexts)) };
}

fn any_write(op: &mut Operation, die: &mut Die) {
    match die.chance(40) {
        true => op.action = Action::Delete { context: die.pick(&[Context::None, Context::Last]) },
        false => any_put(op, die),
    }
}

fn expiring_put(op: &mut Operation, die: &mut Die) {
    any_put(op, die);
    op.ttl_s = Some(die.pick(&[1, 3, 15]));
}

const fn get(_: &mut Operation, _: &mut Die) {}

pub(super) fn puts(case: &mut Case) {
    send(case, "b/put", &[any_put, any_put, get]);
}

/// They need each node, so they come without a break while the ring changes.
fn puts_to_all(case: &mut Case) {
    let level = if case.plan.datacenters() > 1 { Level::Each } else { Level::All };
    let blind: Request = |op, _| (op.action, op.sloppy) = (put(Context::None), None);
    let first = case.plan.operations.len();
    send(case, "b/all", &[blind, blind]);
    if let Some(from_ms) = case.plan.changes.last().map(RingChange::earliest_ms) {
        let (plan, die) = (&mut case.plan, &mut case.die);
        let (client, gap_ms) =
            (add_client(plan), die.magnitude(2, 30) + plan.delays().slowest_ms());
        for at_ms in (0..40).map(|turn| from_ms + turn * gap_ms) {
            let (id, like) = (plan.operations.len() as u32, die.pick(&plan.operations[first..]));
            plan.operations.push(Operation { id, at_ms, client, ..like });
        }
    }
    case.plan
        .attempt(|plan| plan.operations[first..].iter_mut().for_each(|op| op.level = Some(level)));
    let clients = case.die.subset(&case.plan.client_numbers());
    case.plan.attempt(|plan| plan.global_clients = clients);
}

fn deletes(case: &mut Case) {
    let delete: Request = |op, _| op.action = Action::Delete { context: Context::None };
    send(case, "b/delete", &[any_write, delete, get]);
}

fn expiring_puts(case: &mut Case) {
    let bucket = case.die.pick(&["b", LWW]);
    send(case, &format!("{bucket}/ttl"), &[any_put, expiring_put, get]);
}

fn patches(case: &mut Case) {
    let patch: Request = |op, die| {
        op.action = Action::Put { bytes: 0, context: die.pick(&[Context::None, Context::Last]) };
        op.ttl_s = Some(die.pick(&[1, 3, 15]));
    };
    let first: Request =
        |op, die| (op.action, op.ttl_s) = (put(Context::All), die.pick(&[None, Some(15)]));
    send(case, "b/patch", &[first, patch, get]);
}

fn last_writes(case: &mut Case) {
    let blind: Request = |op, _| op.action = put(Context::None);
    send(case, &format!("{LWW}/k"), &[blind, blind, get]);
}

fn puts_at_limits(case: &mut Case) {
    let settings = &mut case.plan.settings;
    (settings.siblings_max, settings.pruning) = (2, Some((2, 4)));
    let odd: Request = |op, die| op.action = Action::Brim { over: die.within(0, 1) };
    let bucket = case.die.pick(&["b", LWW]);
    send(case, &format!("{bucket}/limit"), &[any_put, any_put, odd, any_put]);
}

fn crowd(case: &mut Case) {
    let crowd = Crowd { watchers: 4, writers: case.die.pick(&[8, 8, 64]) };
    case.plan.crowd = Crowd::fits(&case.plan).then_some(crowd);
    if case.die.chance(50) {
        case.plan.settings.last_write.push("b".to_owned());
    }
    send(case, "b/crowded", &[any_put]);
}

fn waiting_reads(case: &mut Case) {
    let wait: Request = |op, die| op.after_ms = Some(die.pick(&[0, 0, 300, 1_500]));
    let write = if case.die.chance(30) { expiring_put } else { any_write };
    let clients = send(case, "b/wait", &[write, wait, write]);
    case.plan.creation_clients = case.die.sample(&clients, 1);
}

fn listings(case: &mut Case) {
    let list: Request = |op, die| {
        let of_tag = Action::List { limit: die.within(1, 6), reverse: die.chance(50) };
        op.action = if die.chance(10) { Action::ListBucket { limit: 20 } } else { of_tag };
    };
    send(case, "b/{tag}/k", &[any_put, any_write, list]);
}

fn batches(case: &mut Case) {
    for number in send(case, "b/batch", &[any_put, any_write, get]) {
        let client = &mut case.plan.clients[number.index()];
        match case.die.chance(60) {
            true => client.batch_max = Some(4),
            false => client.pipeline_max = Some(4),
        }
    }
    case.plan.formed_batches = true;
}

pub(super) fn registers(case: &mut Case) {
    let (from_ms, to_ms) =
        (case.from_ms - 1_000, case.until_ms + case.die.pick(&[500, 500, 8_000]));
    let (keys, every_ms) = (case.die.pick(&[2, 4, 8, 16]), ((to_ms - from_ms) / 100).max(70));
    let ttl_percent = Some(case.die.pick(&[10, 80]));
    case.plan.registers.get_or_insert(Registers {
        clients: 2,
        keys,
        every_ms,
        bulk: None,
        ttl_percent,
        during_ms: Some([from_ms, to_ms]),
    });
}

fn transfers(case: &mut Case) {
    registers(case);
    if let Some(registers) = &mut case.plan.registers {
        registers.bulk = Some(case.die.weighted(&[(1, Bulk::Past), (2, Bulk::Ahead)]));
    }
}

/// The histories of one operation. Each has a client, so that a node which hangs delays no other.
const HISTORIES: u64 = 8;

/// Sends `requests` in their order for each of some keys that begin with `prefix`, at any moments.
/// Returns their clients.
fn send(case: &mut Case, prefix: &str, requests: &[Request]) -> Vec<ClientNo> {
    let Case { plan, die, moments, node, .. } = case;
    let (keys, gap_ms) = (die.pick(&[2, HISTORIES, HISTORIES]), die.magnitude(2, 500));
    let sloppy = die.pick(&[&[None][..], &[Some(false)], &[None, Some(false)]]);
    let has_levels = !plan.changes_copies() && die.chance(40);
    let levels = if has_levels { &[None, Some(Level::One), Some(Level::All)][..] } else { &[None] };
    let (nodes, mut clients) = (plan.node_numbers(), Vec::new());
    for history in 0..HISTORIES {
        let client = add_client(plan);
        clients.push(client);
        let mut times: Vec<u64> =
            requests.iter().map(|_| die.pick(moments) + die.within(0, gap_ms)).collect();
        times.sort_unstable();
        for (request, at_ms) in requests.iter().zip(times) {
            let mut op = Operation {
                id: plan.operations.len() as u32,
                at_ms,
                client,
                node: if die.chance(25) { *node } else { die.pick(&nodes) },
                key: format!("{prefix}{}", history % keys),
                action: Action::Get,
                ttl_s: None,
                level: die.pick(levels),
                sloppy: die.pick(sloppy),
                after_ms: None,
            };
            request(&mut op, die);
            plan.operations.push(op);
        }
    }
    clients
}
