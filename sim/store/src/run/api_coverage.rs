//! Tests that seeds use the whole HTTP API, apart from what is listed here with a reason.
//!
//! The API is what a simulated node serves as its OpenAPI document. A part of it counts as drawn if
//! a client or operator of a seed really sent it. Access probes do not count: nothing checks the
//! bodies of their responses.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper::HeaderMap;
use serde_json::Value;
use starling::client::Request;
use starling::service::ring::commit::Asked;
use starling_harness::run;
use starling_world::{machine, time};
use tokio::sync::oneshot;

use super::cluster::Cluster;
use super::cluster::encryption::client;
use super::cluster::node::Starling;
use super::cluster::processes::Processes;
use super::{Keeping, lock, run_version};
use crate::machine::NodeNo;
use crate::plan::{Action, ClusterPlan, Level};

const REPORT: &str = "a report for operators: it changes nothing, and no invariant is about it";
const SAME: &str = "it is parsed and used by the same code as for one key";
const BACKUP: &str = "only backup and restore use it, and the command line is not simulated";

/// What no seed sends, and why. A route stands for its parameters too.
const NOT_DRAWN: &[(&str, &str)] = &[
    ("GET /", "static text"),
    ("GET /openapi.json", "static text"),
    ("GET /health/live", "static text"),
    ("GET /metrics", REPORT),
    ("GET /debug/events", REPORT),
    ("GET /debug/gauges", REPORT),
    ("GET /debug/settings", REPORT),
    ("GET /v1/admin/quarantine", REPORT),
    ("GET /v1/cluster", REPORT),
    ("GET /v1/cluster/conflicts", REPORT),
    ("GET /v1/cluster/copies/{bucket}/{key}", REPORT),
    ("GET /v1/cluster/hints", REPORT),
    ("GET /v1/cluster/hot-keys", REPORT),
    ("GET /v1/cluster/repair", REPORT),
    ("GET /v1/cluster/ring", REPORT),
    ("GET /v1/cluster/where/{bucket}/{key}", REPORT),
    ("GET /v1/cluster/work", REPORT),
    ("GET /v1/buckets timeout_ms", "the count runs with the default, and may become an estimate"),
    ("GET /v1/policies", REPORT),
    ("GET /v1/export range", BACKUP),
    ("GET /v1/export timeout_ms", SAME),
    ("POST /v1/admin/compact", "nodes begin the same work by themselves"),
    ("POST /v1/admin/import", BACKUP),
    ("POST /v1/admin/repair", "replicas must converge without it"),
    ("POST /v1/cluster/stay-out", "it only sets a flag of the process"),
    ("GET /v1/kv/{bucket}/{key} If-Match", "it only turns the response of a read into 412"),
    ("PATCH /v1/kv/{bucket}/{key} If-None-Match", "it is checked by the same code as for a PUT"),
    ("HEAD /v1/kv/{bucket}/{key}", "the handler of GET, without the value that the checks need"),
    ("PUT /v1/kv/{bucket}/{key} Expires-At", "another way to write `ttl`"),
    ("POST /v1/batch r", SAME),
    ("POST /v1/batch w", SAME),
    ("POST /v1/batch sloppy", SAME),
    ("POST /v1/import dry_run", "it only leaves out the write"),
    ("POST /v1/import r", SAME),
    ("POST /v1/import w", SAME),
    ("POST /v1/import timeout_ms", SAME),
    ("r=local", "another name of `quorum`"),
    ("w=local", "another name of `quorum`"),
];

/// The `about` of the plans whose requests are recorded. Other tests run at the same time.
const RECORDED: &str = "API coverage";

static SENT: Mutex<Vec<(Request, HeaderMap)>> = Mutex::new(Vec::new());

/// Records that a client of `plan` sends `request`.
pub(super) fn record(plan: &ClusterPlan, request: &Request, headers: &HeaderMap) {
    if plan.about == RECORDED {
        lock(&SENT).push((request.clone(), headers.clone()));
    }
}

#[test]
fn every_route_parameter_and_ring_operation_is_drawn_or_listed() {
    let document = openapi();
    let api = offered(&document);
    for (listed, _) in NOT_DRAWN {
        assert!(api.contains(*listed), "the API has no {listed}: remove it from NOT_DRAWN");
    }
    let mut missing: BTreeSet<String> = api.into_iter().filter(|part| !is_listed(part)).collect();
    let mut plans: Vec<_> = (0..400).map(ClusterPlan::draw).map(|p| (features(&p), p)).collect();
    let mut tried = BTreeSet::new();
    for _ in 0..30 {
        plans.sort_by_cached_key(|(features, _)| features.difference(&tried).count());
        let (features, mut plan) = plans.pop().unwrap();
        if features.is_subset(&tried) {
            // A fault may have kept a planned request from being sent.
            tried.clear();
            continue;
        }
        tried.extend(features);
        plan.about = RECORDED.to_owned();
        run_version(&plan, Keeping::Nothing, None);
        for part in lock(&SENT).drain(..).flat_map(|request| used(&document, &request)) {
            assert!(!is_listed(&part), "seed {} sends {part}: remove it from NOT_DRAWN", plan.seed);
            missing.remove(&part);
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("no seed sends these; draw them, or add them to NOT_DRAWN with a reason: {missing:#?}");
}

fn is_listed(part: &str) -> bool {
    NOT_DRAWN.iter().any(|(listed, _)| format!("{part} ").starts_with(&format!("{listed} ")))
}

/// What sets `plan` apart. It only serves to choose few seeds that send much.
fn features(plan: &ClusterPlan) -> BTreeSet<String> {
    let commands = serde_json::to_string(&(&plan.changes, &plan.change_options)).unwrap();
    let words = commands.split(|letter: char| !letter.is_alphabetic());
    let mut found: BTreeSet<String> = words.map(str::to_owned).collect();
    found.extend(["stops"].iter().zip(&plan.stops).map(|(word, _)| (*word).to_owned()));
    found.extend(plan.registers.map(|_| "registers".to_owned()));
    found.extend(plan.registers.and_then(|one| one.bulk).map(|_| "bulk".to_owned()));
    found.extend(plan.creations.first().map(|_| "creations".to_owned()));
    let snapshots = plan.faults.iter().filter(|fault| fault.what.name() == "restored_snapshot");
    found.extend(snapshots.map(|_| "snapshot".to_owned()));
    for op in &plan.operations {
        let client = plan.clients[op.client.index()];
        if client.batch_max.or(client.pipeline_max).is_some() {
            found.extend(client.batch_max.map(|_| "batch".to_owned()));
            continue;
        }
        let is_each = op.level == Some(Level::Each) && op.action == Action::Get;
        let is_global = plan.global_clients.contains(&op.client);
        let parameters = [
            op.level.is_some(),
            op.sloppy.is_some(),
            op.ttl_s.is_some(),
            op.after_ms > Some(0),
            is_each && is_global,
            is_each && !is_global,
            client.patience_ms != plan.settings.request_timeout_ms,
        ];
        let action = (std::mem::discriminant(&op.action), op.is_renewal());
        let set = parameters.iter().enumerate().filter(|(_, is_set)| **is_set);
        found.extend(set.map(|(at, _)| format!("{action:?} {at}")));
    }
    found
}

/// Only fetches the OpenAPI document from n1.
struct Fetch(Arc<Cluster>, Value);

impl run::Workload for Fetch {
    type Evidence = Value;

    fn begin(&mut self, _start_ns: u64) {}

    async fn heal(&mut self) -> Vec<String> {
        let mut client = client(&self.0.plan, self.0.http_address(NodeNo(1)));
        let (tell, told) = oneshot::channel();
        machine::start(self.0.observer(), move || async move {
            let deadline = time::now() + Duration::from_secs(10);
            tell.send(client.send(Request::get("/openapi.json"), deadline).await).unwrap();
        });
        self.1 = serde_json::from_slice(&told.await.unwrap().unwrap().body).unwrap();
        Vec::new()
    }

    fn evidence(self) -> Value {
        self.1
    }
}

fn openapi() -> Value {
    let mut plan =
        ClusterPlan::from_json(include_str!("../../model/src/plan/canonical.json")).unwrap();
    plan.faults.clear();
    let processes = Processes::new(Arc::new(plan.clone()), Arc::new(Starling), None);
    let keeping = (starling_harness::subject::Keeping::Nothing, &[][..]);
    let fetched = run::run(&plan, processes.clone(), keeping, |machines, _| {
        Fetch(Cluster::build(machines, processes), Value::Null)
    });
    fetched.evidence.unwrap()
}

/// All routes, their parameters, the named values of those, and the ring operations.
fn offered(document: &Value) -> BTreeSet<String> {
    let mut parts = BTreeSet::new();
    for (path, methods) in fields(&document["paths"]) {
        for (method, operation) in fields(methods) {
            let route = format!("{} {path}", method.to_uppercase());
            for parameter in items(&operation["parameters"]).filter(|p| p["in"] != "path") {
                let (name, schema) = (parameter["name"].as_str().unwrap(), &parameter["schema"]);
                parts.insert(format!("{route} {name}"));
                let values =
                    items(&schema["oneOf"]).chain([schema]).flat_map(|s| items(&s["enum"]));
                parts.extend(values.map(|value| format!("{name}={}", value.as_str().unwrap())));
            }
            parts.insert(route);
        }
    }
    let typed = serde_json::to_value(Asked::default()).unwrap();
    let described = &document["components"]["schemas"]["Commit"]["properties"];
    assert!(described.is_object(), "the document describes ring changes elsewhere");
    parts.extend(fields(&typed).chain(fields(described)).map(|(name, _)| format!("ring {name}")));
    parts
}

/// The parts of the API that `request` uses.
fn used(document: &Value, (request, headers): &(Request, HeaderMap)) -> Vec<String> {
    let (path, query) = request.target.split_once('?').unwrap_or((&request.target, ""));
    // The last parameter of a path may hold slashes, so the longest template counts.
    let fits = |template: &&String| {
        let mut segments = path.split('/');
        let is_next = |part: &str| segments.next().is_some_and(|s| s == part || part.contains('{'));
        template.split('/').all(is_next)
    };
    let templates = fields(&document["paths"]).map(|(template, _)| template);
    let template = templates.filter(fits).max_by_key(|template| template.len()).unwrap();
    let route = format!("{} {template}", request.method);
    let mut parts =
        Vec::from_iter(request.context.iter().map(|_| format!("{route} Causal-Context")));
    let conditions = ["If-Match", "If-None-Match"].into_iter();
    let sent = conditions.filter(|name| headers.contains_key(*name));
    parts.extend(sent.map(|name| format!("{route} {name}")));
    for (name, value) in query.split('&').filter_map(|pair| pair.split_once('=')) {
        parts.extend([format!("{route} {name}"), format!("{name}={value}")]);
    }
    if path == starling::http::changes::COMMIT {
        let body = serde_json::from_slice(&request.body).unwrap();
        let is_set =
            |value: &Value| !value.is_null() && !value.as_array().is_some_and(Vec::is_empty);
        let set = fields(&body).filter(|(_, value)| is_set(value));
        parts.extend(set.map(|(name, _)| format!("ring {name}")));
    }
    parts.push(route);
    parts
}

fn fields(object: &Value) -> impl Iterator<Item = (&String, &Value)> {
    object.as_object().into_iter().flatten()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
