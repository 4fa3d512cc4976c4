//! Changes of the ring: plans them, commits them, and shows how far they are.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{Method, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::join;
use serde::Deserialize;
use serde_json::{Map, Value};
use starling_api::change::{self as api, Commit, Committed};

use super::App;
use super::cluster::{Json, as_json, factors};
use super::problem::Problem;
use super::upload::Upload;
use crate::domain::ring::{RingNumber, planner};
use crate::service::ring::commit::{Asked, CommitError, Plan};

/// Path that plans a change.
pub const PLAN: &str = "/v1/cluster/plan";
/// Path that makes a planned change.
pub const COMMIT: &str = "/v1/cluster/commit";

/// Longest description of a change.
const BODY_BYTES_MAX: usize = 256 << 10;

/// Answers a request to plan or to commit a change.
///
/// # Errors
/// 400: the change cannot be read. 409: it is refused, or another one came first. 503: too few
/// voters answer.
pub(super) async fn answer(
    app: &Arc<App>,
    request: Request<&mut Upload<'_>>,
) -> Result<Response, Problem> {
    let (parts, upload) = request.into_parts();
    let path = parts.uri.path();
    if parts.method != Method::POST {
        return Ok(Problem::wrong_method(&parts.method, path).allowing("POST"));
    }
    let body = upload.receive(app, BODY_BYTES_MAX, Problem::pair_too_large).await?;
    if path == PLAN {
        let plan = plan(app, &read(&body.bytes)?)?;
        let mut shown = shown(app, &plan);
        let names: Vec<&str> = shown.nodes.iter().map(|share| &*share.name).collect();
        let (bytes, conditions) = join(bytes_of_partition(app), app.ring.conditions(names)).await;
        shown.moves_bytes = shown.moves * bytes;
        for share in &mut shown.nodes {
            share.receives_bytes = share.receives * bytes;
            share.free_bytes = conditions.get(&share.name).and_then(|told| told.free_bytes);
        }
        return Ok(as_json(&shown).into_response());
    }
    // A flattened struct would not refuse unknown fields.
    let Commit::<Map<String, Value>> { after, digest, change } = read(&body.bytes)?;
    let change: Asked =
        serde_json::from_value(change.into()).map_err(|error| unreadable(&error))?;
    let present = app.ring.view();
    let present = present.ring();
    if digest == hex(present.digest()) {
        // It was made already.
        return Ok(as_json(&Committed { ring: present.number().number.into() }).into_response());
    }
    let outdated = || problem(&CommitError::Outdated(present.number()));
    if after != u64::from(present.number().number) {
        return Err(outdated());
    }
    let plan = plan(app, &change)?;
    if digest != hex(plan.record.digest()) {
        return Err(outdated());
    }
    let number = plan.record.number;
    app.ring.commit(plan).await.map_err(|error| problem(&error))?;
    Ok(as_json(&Committed { ring: number.number.into() }).into_response())
}

fn plan(app: &App, asked: &Asked) -> Result<Plan, Problem> {
    app.ring.plan(asked).map_err(|error| problem(&error))
}

fn read<T: for<'a> Deserialize<'a>>(body: &[u8]) -> Result<T, Problem> {
    super::bounded_json::from_slice!(T, body).map_err(|error| unreadable(&error))
}

fn unreadable(error: &serde_json::Error) -> Problem {
    let detail = format!(
        "the change cannot be read: {error}: send an object with join, leave, remove, lost, \
         without, replace, weight, zone, copies, datacenter or fewer_zones, as {PLAN} takes it"
    );
    Problem::bad_request("bad-change", detail)
}

fn problem(error: &CommitError) -> Problem {
    match error {
        CommitError::Refused(objections) => {
            let reasons: Vec<&str> = objections.iter().map(|one| one.text.as_str()).collect();
            let codes: Vec<&str> = objections.iter().map(|one| one.code.0).collect();
            let refusal = Problem::conflict("plan-refused", error)
                .with("reasons", reasons)
                .with("codes", codes);
            match objections.iter().find_map(|one| one.remedy.as_ref()) {
                Some(remedy) => refusal.with("remedy", serde_json::json!(remedy)),
                None => refusal,
            }
        }
        CommitError::Outdated(RingNumber { number, .. }) => {
            Problem::conflict("plan-outdated", error).with("ring", *number)
        }
        CommitError::NoMajority { needed, reached, missing } => {
            Problem::unavailable("no-majority", error)
                .with("needed", *needed)
                .with("reached", *reached)
                .with("missing", missing.clone())
        }
        CommitError::Disk(_) => Problem::unavailable("storage-unavailable", error),
    }
}

fn hex(digest: u64) -> String {
    format!("{digest:016x}")
}

/// The plan as the API has it, without sizes.
fn shown(app: &App, plan: &Plan) -> api::Plan {
    let record = &plan.record;
    let view = app.ring.view();
    let nodes = plan.shares.iter().map(|share| {
        let member = &record.members[usize::from(share.node.0)];
        api::Share {
            name: member.name.clone(),
            zone: member.zone.clone(),
            datacenter: member.datacenter.clone(),
            vnodes: member.vnodes.into(),
            now: share.now.into(),
            then: share.then.into(),
            receives: share.receives.into(),
            leaves: member.vnodes == 0,
            ..api::Share::default()
        }
    });
    let moves: u64 = plan.shares.iter().map(|share| u64::from(share.receives)).sum();
    let datacenters = factors(&plan.copies);
    let gone = record.removed_after(plan.after);
    let gone: Vec<&str> = gone.map(|node| &*record.members[usize::from(node.0)].name).collect();
    let at_risk = planner::acked_only_at(view.ring().record(), &gone, app.config.replication.w);
    api::Plan {
        after: plan.after.number.into(),
        ring: record.number.number.into(),
        digest: hex(record.digest()),
        copies: datacenters.values().sum(),
        datacenters,
        partitions_lost: plan.partitions_lost.into(),
        partitions_at_risk: at_risk.saturating_sub(plan.partitions_lost).into(),
        partitions: record.partitions.into(),
        moves,
        moves_bytes: 0,
        bytes_per_s: app.config.anti_entropy.bytes_per_s,
        nodes: nodes.collect(),
        open: !view.ring().record().is_closed(),
    }
}

/// Bytes that one partition takes at a node, about. This node may hold none, so all are asked.
async fn bytes_of_partition(app: &App) -> u64 {
    let all = app.ring.all_moves().await;
    let moves = || all.iter().filter_map(|(_, moves)| moves.as_ref());
    let bytes: u64 = moves().map(|moves| moves.data_bytes).sum();
    let held: u64 = moves().map(|moves| u64::from(moves.held)).sum();
    bytes / held.max(1)
}

/// `GET /v1/cluster/change`: what still moves, node by node.
pub async fn progress(State(app): State<Arc<App>>) -> Json {
    let view = app.ring.view();
    let record = view.ring().record();
    let owners: Vec<&str> = record.owners().collect();
    let busy = view.owners().into_iter().filter(|_| !record.is_closed());
    let busy: Vec<&str> = busy.map(|node| view.name(node)).collect();
    let (all, mut conditions) = join(app.ring.all_moves(), app.ring.conditions(busy)).await;
    let nodes = all.into_iter().map(|(name, moves)| {
        let node = view.ring().index_of(&name);
        api::Moving {
            datacenter: node.map(|node| view.ring().member(node).datacenter.clone()),
            leaves: !owners.contains(&&*name),
            answers: moves.is_some(),
            stalled: conditions.remove(&name).and_then(|told| told.log_stalled.or(told.disk_low)),
            then: node.map_or(0, |node| view.ring().replicas_held(node).into()),
            moves: moves.map(|moves| api::Moves {
                ring: moves.ring.number.into(),
                held: moves.held.into(),
                to_receive: moves.to_receive.into(),
                to_give: moves.to_give.into(),
                received_bytes: moves.received_bytes,
                data_bytes: moves.data_bytes,
                hints: moves.hints,
                unverified: moves.unverified.into(),
            }),
            name,
        }
    });
    let datacenters = factors(&record.copies_after());
    as_json(&api::Change {
        ring: record.number.number.into(),
        open: !record.is_closed(),
        partitions: record.partitions.into(),
        copies: datacenters.values().sum(),
        datacenters,
        copies_now: record.read_slots().len() as u64,
        nodes: nodes.collect(),
    })
}

/// `GET /v1/cluster/may-stop/{name}`: whether every partition keeps its quorums without a node.
/// A member that holds no data may always stop.
///
/// # Errors
/// 404: there is no member of this name.
pub async fn may_stop(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<Json, Problem> {
    let levels = (app.config.replication.r, app.config.replication.w);
    let reasons = app.ring.reasons_to_stay_for(&name, levels).await;
    let holds_nothing = || app.gossip.knows(&name).then(Vec::new);
    let reasons = reasons.or_else(holds_nothing).ok_or_else(|| Problem::no_such_node(&name))?;
    Ok(as_json(&api::MayStop { node: name, may_stop: reasons.is_empty(), reasons }))
}

/// `POST /v1/cluster/stay-out`: this process does not join the ring by itself from now on.
pub(super) async fn stay_out(State(app): State<Arc<App>>) -> StatusCode {
    app.ring.stay_out().await;
    StatusCode::NO_CONTENT
}
