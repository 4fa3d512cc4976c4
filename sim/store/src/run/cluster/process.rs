//! One process of Starling's node: starts it, and answers the questions of the harness.
//!
//! `cargo sim mixed` compiles this file a second time, with the last release as the crate
//! `starling`. So it uses only what both versions have, and of this crate only [`interface`].
//!
//! [`interface`]: crate::run::interface

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use starling::config::Config;
use starling::domain::causality::CausalContext;
use starling::domain::key::Key;
use starling::domain::membership;
use starling::domain::object::pruning::YOUNG_MAX;
use starling::domain::object::{Content, DOT_BYTES};
use starling::domain::ring::NodeIndex as RingIndex;
use starling::http::body_memory::ALWAYS_GRANTED_BYTES;
use starling::http::server::EXTRA_CONNECTIONS;
use starling::node::{MustStop, Node, StartError};
use starling::service::replica::Intent;
use starling::storage::{Engine, OpenError};
use starling::{domain, rpc, storage};
use starling_world::{signal, time};
use tokio::sync::mpsc;

use crate::run::interface::{
    CANNOT_START, Exit, Gauge, Health, Listed, NodeNo, Placement, Question, Ring, Trees, View,
};

/// Runs a node until it ends, and returns why it did. `on_sample` sees the node whenever its gauges
/// are read.
pub(crate) async fn run(
    config: Config,
    cluster_id: Option<&str>,
    questions: mpsc::UnboundedReceiver<Question>,
    on_sample: fn(&Node),
) -> String {
    let node = match Node::start_with_id(config, cluster_id).await {
        Ok(node) => node,
        Err(error) => return exit_of_start(&error).with(format!("{CANNOT_START}: {error}")),
    };
    let why = serve(&node, questions, on_sample).await;
    node.stop().await;
    why
}

fn exit_of_start(error: &StartError) -> Exit {
    if let StartError::Storage { source, .. } = error
        && matches!(source, OpenError::Damaged { .. } | OpenError::Version { .. })
    {
        Exit::Damaged
    } else if matches!(error, StartError::NameTaken { .. }) {
        Exit::NameTaken
    } else if matches!(error, StartError::Listen { .. }) {
        Exit::NoAddress
    } else {
        Exit::CannotStart
    }
}

fn exit_of_stop(reason: &MustStop) -> Exit {
    match reason {
        MustStop::NameLost { .. } => Exit::NameTaken,
        MustStop::GivenUp { .. } => Exit::GivenUp,
    }
}

/// Lets the node serve and answers questions of the harness, until the node is asked to stop or
/// must stop. Returns the reason.
async fn serve(
    node: &Node,
    mut questions: mpsc::UnboundedReceiver<Question>,
    on_sample: fn(&Node),
) -> String {
    let mut stop = std::pin::pin!(signal::shutdown());
    let mut lost = std::pin::pin!(node.must_stop());
    loop {
        tokio::select! {
            biased;
            // Signals cannot fail in the simulated world.
            _ = &mut stop => return Exit::AskedToStop.with("it was asked to stop".to_owned()),
            lost = &mut lost => return exit_of_stop(&lost).with(lost.to_string()),
            Some(question) = questions.recv() => answer(node, question, on_sample).await,
        }
    }
}

/// Answers one question of the harness, without using the node's services.
async fn answer(node: &Node, question: Question, on_sample: fn(&Node)) {
    // An error says that the harness no longer waits.
    match question {
        Question::Homes(keys, answer) => {
            let view = node.view();
            let homes = |name: &String| {
                let homes = view.homes(view.partition_of(&key(name)));
                homes.iter().map(|home| node_no(view.name(home.node))).collect()
            };
            answer.send(keys.iter().map(homes).collect()).ok();
        }
        Question::View(answer) => {
            answer.send(view(node)).ok();
        }
        Question::Ring { known, keys, answer } => {
            let view = node.view();
            let is_newer = view.ring().number().word() > known;
            answer.send(is_newer.then(|| ring(view.ring(), &keys))).ok();
        }
        Question::Owners(answer) => {
            let placed = |member: &domain::ring::Member| {
                let zone = member.zone.trim_start_matches('z').parse().unwrap_or(0);
                (node_no(&member.name), Placement { vnodes: member.vnodes, zone })
            };
            let view = node.view();
            let owners = view.ring().members().iter().filter(|member| member.vnodes > 0);
            let voters = view.ring().record().voters.iter();
            let voters = voters.map(|voter| node_no(view.name(voter.node)));
            answer.send((owners.map(placed).collect(), voters.collect())).ok();
        }
        Question::HintsLeft(answer) => {
            answer.send(hints_left(node)).ok();
        }
        Question::InFlight(answer) => {
            answer.send(node.work_in_flight()).ok();
        }
        Question::Gauges(answer) => {
            on_sample(node);
            answer.send(gauges(node)).ok();
        }
        Question::Plant(name, owner, answer) => {
            plant(node, &key(&name), owner).await;
            answer.send(()).ok();
        }
        Question::LiftHintLimit => node.storage().hint_limit().store(u64::MAX, Ordering::Relaxed),
        Question::Id(answer) => {
            answer.send(node.storage().identity().node.0).ok();
        }
        Question::UnverifiedRanges(answer) => {
            answer.send(!node.app().anti_entropy.unverified().is_empty()).ok();
        }
        Question::Trees(answer) => {
            answer.send(trees(node).await).ok();
        }
        Question::Synced(within, answer) => {
            let synced = time::timeout(within, node.storage().synced()).await;
            answer.send(matches!(synced, Ok(Ok(())))).ok();
        }
        Question::Copies(keys, answer) => {
            answer.send(copies(&node.storage(), &keys).await).ok();
        }
    }
}

/// Reads the gauges of `node`.
fn gauges(node: &Node) -> Vec<Gauge> {
    let (stats, app) = (node.storage().stats(), node.app());
    let (limits, rpc) = (&app.config.limits, rpc::Options::default());
    let view = node.view();
    let members = (0..view.ring().members().len() as u16).map(RingIndex);
    let peers = members.filter_map(|at| view.peer(at));
    let (mut calls, mut bytes) = (0, 0);
    for status in peers.map(rpc::Peer::status) {
        calls = calls.max(status.in_flight);
        bytes = bytes.max(status.queued_bytes);
    }
    let gauge = |name, value, bound| Gauge { name, value, bound };
    let count = |name, value, bound| gauge(name, value as u64, bound as u64);
    // Each memtable may hold one object more than fits: its siblings, and the actors of its
    // context. A renewed actor is there twice.
    let actors_max = limits.vector_actors + YOUNG_MAX + limits.siblings;
    let object_max = (limits.siblings * limits.pair_bytes + 2 * actors_max * DOT_BYTES) as u64;
    let memtables_max = app.config.storage.memtable_bytes * 13 / 4 + 3 * object_max;
    let is_lifted = node.storage().hint_limit().load(Ordering::Relaxed) == u64::MAX;
    let hints_max = if is_lifted { u64::MAX } else { app.config.hints.bytes_max };
    let pending_max = storage::Options::default().pending_bytes_max as u64;
    let connections_max = limits.connections + EXTRA_CONNECTIONS;
    let bodies_max = limits.body_bytes + connections_max * ALWAYS_GRANTED_BYTES;
    vec![
        gauge("memtable_bytes", stats.memtable_bytes, memtables_max),
        gauge("hint_bytes", stats.hint_bytes - stats.written_since_bytes, hints_max),
        gauge("own_hint_bytes", stats.written_since_bytes, hints_max),
        gauge("log_pending_bytes", stats.pending_bytes, pending_max),
        count("http_connections", node.http_connections(), connections_max),
        count("http_body_bytes", app.body_memory.used(), bodies_max),
        count("http_requests_in_flight", app.in_flight(), limits.requests_in_flight),
        count("rpc_in_flight", calls, rpc.in_flight_max),
        count("rpc_queued_bytes", bytes, limits.peer_queue_bytes + rpc.payload_bytes_max),
    ]
}

/// Stores a write without replicating it. One that is refused leaves nothing to wait for.
async fn plant(node: &Node, key: &Key, owner: Option<NodeNo>) {
    let (seen, content) = (CausalContext::new(), Content::Value("0".into()));
    let intent = Intent { seen, newest_ms: 0, content, expires_at_ms: None };
    let minted = match owner {
        Some(owner) => node.app().replica.write_hinted(key, &intent, &owner.to_string()).await,
        None => node.app().replica.write(key, &intent).await,
    };
    if let Ok(minted) = minted {
        minted.ticket.durable().await.ok();
    }
}

/// The tokens of the hinted keys for each owner. It reads the hints themselves, since the engine's
/// counts are also what the node delivers by.
fn hints_left(node: &Node) -> Vec<(NodeNo, Vec<u64>)> {
    let (engine, view) = (node.storage(), node.view());
    let mut names: BTreeSet<String> =
        engine.hint_owners().iter().map(|row| row.owner.to_string()).collect();
    for member in view.ring().members() {
        names.extend([member.name.clone(), format!("@{}", member.datacenter)]);
    }
    let mut rows = Vec::new();
    for name in names {
        let (mut keys, mut page) = (Vec::new(), engine.hints_of(&name, None, usize::MAX));
        while let Some(last) = page.last() {
            keys.extend(page.iter().map(|hint| hint.key.token().0));
            page = engine.hints_of(&name, Some(&last.key), usize::MAX);
        }
        rows.extend((!keys.is_empty()).then(|| (owner(node, &name), keys)));
    }
    rows
}

/// The node that hints are for. Those for a whole datacenter are for the first node there.
fn owner(node: &Node, owner: &str) -> NodeNo {
    let view = node.view();
    let Some(datacenter) = owner.strip_prefix('@') else { return node_no(owner) };
    let first = view.ring().members().iter().find(|member| member.datacenter == datacenter);
    node_no(first.map_or("n1", |member| &member.name))
}

/// What a ring says of `keys`.
fn ring(ring: &domain::ring::Ring, keys: &[String]) -> Ring {
    let holders = |name: &String| {
        let partition = ring.partition_of(key(name).token());
        let of_home = |home: &domain::ring::Home| {
            let nodes = ring.candidates(partition, home.replica).into_iter();
            nodes.map(|node| node_no(&ring.member(node).name)).collect()
        };
        // The order in which nodes are asked changes. The replicas stay the same.
        let mut homes = ring.homes(partition).to_vec();
        homes.sort_unstable_by_key(|home| home.replica);
        homes.iter().map(of_home).collect()
    };
    Ring {
        number: ring.number().word(),
        is_closed: ring.record().is_closed(),
        owners: ring.record().owners().map(node_no).collect(),
        holders: keys.iter().map(holders).collect(),
    }
}

/// What the node lists of the cluster.
fn view(node: &Node) -> View {
    let listed = |view: membership::View| Listed {
        name: view.info.name.to_string(),
        health: match view.health {
            membership::Health::Unknown => Health::Unknown,
            membership::Health::Up => Health::Up,
            membership::Health::Suspect => Health::Suspect,
            membership::Health::Unreachable => Health::Unreachable,
            membership::Health::Down => Health::Down,
            membership::Health::Stopped => Health::Stopped,
        },
        incarnation: view.incarnation,
    };
    let members = node.app().gossip.members().into_iter().map(listed).collect();
    let own = node_no(&node.app().config.node);
    View { node: own, members, ring: node.view().ring().digest() }
}

/// Compares each tree with a scan.
async fn trees(node: &Node) -> Trees {
    let (engine, partitions) = (node.storage(), node.app().replica.partitions());
    let mut found = Trees::default();
    for partition in partitions.all_held() {
        match partitions.is_right(&engine, partition).await {
            Ok(Some(true)) => {}
            Ok(Some(false)) => found.wrong.push(partition),
            // What cannot be read now is read later.
            Ok(None) | Err(_) => found.unready += 1,
        }
    }
    found
}

/// What `engine` holds for each of `keys`, encoded.
pub(crate) async fn copies(engine: &Engine, keys: &[String]) -> Vec<Option<Vec<u8>>> {
    let mut copies = Vec::with_capacity(keys.len());
    for name in keys {
        copies.push(copy(engine, &key(name)).await);
    }
    copies
}

async fn copy(engine: &Engine, key: &Key) -> Option<Vec<u8>> {
    let object = engine.local_copy(key).await.ok()?.into_unchecked()?;
    let mut bytes = Vec::new();
    object.encode(&mut bytes);
    Some(bytes)
}

fn key(name: &str) -> Key {
    let (bucket, name) = name.split_once('/').expect("a plan's keys hold a slash");
    Key::new(bucket, name).expect("a plan's keys are valid")
}

pub(crate) fn node_no(name: &str) -> NodeNo {
    NodeNo::try_from(name.to_owned()).expect("members are named like the plan's nodes")
}
