//! `GET /v1/cluster/overview`: what all nodes tell about themselves, and what is wrong. The
//! [page](super::page) and `starling status` show it.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use serde_json::Value;
use starling_api::overview as api;

use super::App;
use super::cluster::{Json, as_json, value_of};
use crate::runtime::time;
use crate::service::status::overview::{Answer, Finding, Node, Overview, Traffic};

/// `GET /v1/cluster/overview`.
pub(super) async fn overview(State(app): State<Arc<App>>) -> Json {
    let overview = app.observer.overview().await;
    as_json(&shown(&app, &overview))
}

/// An overview as the page gets it.
pub fn shown(app: &App, overview: &Overview) -> Value {
    let state = &overview.state;
    let ring = &state.ring;
    value_of(&api::Overview {
        cluster: app.config.cluster.clone(),
        node: app.config.node.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        age_ms: ms(time::now().since(overview.taken_at)),
        findings: overview.findings.iter().map(finding).collect(),
        ring: api::Ring {
            number: ring.number.into(),
            copies: ring.copies as u64,
            partitions: state.quorums.partitions.into(),
            open: ring.is_open,
            still_ms: ms(ring.still_for),
        },
        nodes: state.nodes.iter().map(node).collect(),
    })
}

fn ms(length: Duration) -> u64 {
    length.as_millis() as u64
}

fn finding(Finding { what, since, todo }: &Finding) -> api::Finding {
    api::Finding { what: what.clone(), since_ms: since.map(ms), todo: todo.clone() }
}

fn node(node: &Node) -> api::Node {
    let answers = match node.answer {
        Answer::Report(_) => "report",
        Answer::None => "none",
    };
    let known = api::Node {
        name: node.name.to_string(),
        datacenter: node.datacenter.to_string(),
        http: node.http.to_string(),
        holds_data: node.holds_data,
        health: node.health.word().to_owned(),
        since_ms: node.since.map(ms),
        answers: answers.to_owned(),
        reads: node.reads.as_ref().map(traffic),
        writes: node.writes.as_ref().map(traffic),
        ..api::Node::default()
    };
    let Some(report) = node.report() else { return known };
    let doubts = report.doubts.iter().map(|(name, doubt)| (name.clone(), doubt.health.to_string()));
    api::Node {
        held: report.held.into(),
        unverified: report.unverified.into(),
        to_receive: report.to_receive.into(),
        to_give: report.to_give.into(),
        data_bytes: report.data_bytes,
        doubts: doubts.collect(),
        hints: report.hints.iter().map(|kept| (kept.owner.clone(), kept.count)).collect(),
        ..known
    }
}

fn traffic(traffic: &Traffic) -> api::Traffic {
    let p99_ms = traffic.p99.map(|p99| p99.as_micros() as f64 / 1e3);
    api::Traffic { per_s: (traffic.per_s * 10.0).round() / 10.0, p99_ms }
}
