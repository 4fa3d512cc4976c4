//! The table of all routes. The router and the [OpenAPI description](super::openapi) are made from
//! it.

use std::sync::Arc;

use axum::Router;
use axum::http::{Method, Uri};
use axum::routing::{MethodRouter, get, post};

use super::access::Needs;
use super::problem::Problem;
use super::query::{self, Operation};
use super::{App, admin, batch, changes, cluster, debug, metrics, openapi, ops, overview, page};
use super::{buckets, export, import, policies};

/// One method of one path.
pub(super) struct Route {
    pub(super) method: &'static str,
    /// Path in axum's form: `{name}` is one segment, `{*name}` the rest.
    pub(super) path: &'static str,
    pub(super) summary: &'static str,
    /// What a client needs to use it, if the node needs access tokens.
    pub(super) needs: Needs,
    /// Names of the query parameters, with commas.
    pub(super) query: &'static str,
    /// [Schema](super::schemas) of the request's body. None: there is no body.
    pub(super) body: Option<&'static str>,
    /// True if requests and answers carry a causal context in a header.
    pub(super) contexts: bool,
    /// Status, meaning and body of each successful answer.
    pub(super) answers: &'static [(u16, &'static str, Shape)],
    /// Status codes of problems, without those that [any request](ALWAYS) may get.
    pub(super) problems: &'static [u16],
    /// Handler of the router. None: [`dispatch`](super::dispatch) calls the handler directly.
    handler: Option<fn() -> MethodRouter<Arc<App>>>,
}

/// Format of an answer.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    /// JSON with the [schema](super::schemas) of this name.
    Json(&'static str),
    /// JSON with the [schema](super::schemas) of this name, in each line.
    Lines(&'static str),
    /// One line of text.
    Line,
    /// OpenMetrics.
    Metrics,
    /// No body.
    Nothing,
}

const READ: &[(u16, &str, Shape)] = &[
    (200, "the value's own bytes", Shape::Json("Value")),
    (300, "concurrent values, and the context that covers them all", Shape::Json("Siblings")),
    (304, "no write came that `after` does not cover, or the value has that ETag", Shape::Nothing),
];
const WRITTEN: &[(u16, &str, Shape)] = &[(
    200,
    "written: the context, who acked it, and how many siblings there are now",
    Shape::Json("Written"),
)];
const OF_READS: &[u16] = &[404, 412, 503, 504];
const OF_LIFETIMES: &[u16] = &[404, 409, 412, 503, 504];
const OF_WRITES: &[u16] = &[408, 409, 412, 413, 503, 504];

/// Status codes of problems that any request may get, for its headers and parameters.
pub(super) const ALWAYS: &[u16] = &[400, 403, 501];

const fn key(
    method: &'static str,
    summary: &'static str,
    operation: Operation,
    answers: &'static [(u16, &'static str, Shape)],
    problems: &'static [u16],
) -> Route {
    let path = "/v1/kv/{bucket}/{*key}";
    let query = operation.allowed();
    Route {
        method,
        path,
        summary,
        needs: Needs::Keys,
        query,
        body: None,
        contexts: true,
        answers,
        problems,
        handler: None,
    }
}

const fn shows(
    path: &'static str,
    summary: &'static str,
    needs: Needs,
    answers: &'static [(u16, &'static str, Shape)],
    problems: &'static [u16],
    handler: fn() -> MethodRouter<Arc<App>>,
) -> Route {
    Route {
        method: "get",
        path,
        summary,
        needs,
        query: "",
        body: None,
        contexts: false,
        answers,
        problems,
        handler: Some(handler),
    }
}

/// All routes, in the order of `GET /`.
pub(super) const ROUTES: &[Route] = &[
    key("get", "Read a key", Operation::Get, READ, OF_READS),
    key("head", "Read a key without its value", Operation::Get, READ, OF_READS),
    Route { body: Some("Value"), ..key("put", "Write a key", Operation::Put, WRITTEN, OF_WRITES) },
    key("patch", "Give a value a new lifetime", Operation::Put, WRITTEN, OF_LIFETIMES),
    key("delete", "Delete a key", Operation::Delete, WRITTEN, OF_WRITES),
    Route {
        method: "get",
        path: "/v1/kv/{bucket}",
        summary: "List the keys of a bucket, or those with a prefix",
        needs: Needs::Keys,
        query: query::LISTING,
        body: None,
        contexts: false,
        answers: &[(
            200,
            "a page of items, which may be empty, and where the next one starts",
            Shape::Json("Page"),
        )],
        problems: &[404, 503, 504],
        handler: None,
    },
    Route {
        method: "get",
        path: buckets::PATH,
        summary: "List the buckets, with their policies and the number and size of their keys",
        needs: Needs::Keys,
        query: buckets::QUERY,
        body: None,
        contexts: false,
        answers: &[(200, "a page of buckets, by name", Shape::Json("Buckets"))],
        problems: &[404, 503, 504],
        handler: None,
    },
    Route {
        method: "get",
        path: "/v1/buckets/{bucket}",
        summary: "The conflict policy of a bucket",
        needs: Needs::Keys,
        query: "",
        body: None,
        contexts: false,
        answers: &[(200, "its policy, whether or not it has keys", Shape::Json("Bucket"))],
        problems: &[503],
        handler: None,
    },
    Route {
        method: "put",
        path: "/v1/buckets/{bucket}",
        summary: "Give a bucket that has no keys its conflict policy",
        needs: Needs::Admin,
        query: "",
        body: Some("NewBucket"),
        contexts: false,
        answers: &[(200, "it has that policy now, or had it before", Shape::Json("Bucket"))],
        problems: &[408, 409, 503],
        handler: None,
    },
    Route {
        method: "get",
        path: policies::PATH,
        summary: "The buckets that have an explicit conflict policy",
        needs: Needs::Keys,
        query: "",
        body: None,
        contexts: false,
        answers: &[(200, "those that the client may read", Shape::Json("Policies"))],
        problems: &[503],
        handler: None,
    },
    Route {
        method: "post",
        path: batch::PATH,
        summary: "Read, write and delete many keys, each for itself",
        needs: Needs::Keys,
        query: query::BATCH,
        body: Some("Batch"),
        contexts: false,
        answers: &[(200, "one result for each, with a status of its own", Shape::Json("Results"))],
        problems: &[408, 413, 503],
        handler: None,
    },
    Route {
        method: "get",
        path: export::PATH,
        summary: "List the keys of all buckets, for a backup",
        needs: Needs::Keys,
        query: export::QUERY,
        body: None,
        contexts: false,
        answers: &[(200, "a page of items, which may be empty", Shape::Json("Export"))],
        problems: &[404, 503, 504],
        handler: None,
    },
    Route {
        method: "post",
        path: import::CLIENT_PATH,
        summary: "Write the keys that have no value, under any bucket policy",
        needs: Needs::Keys,
        query: import::QUERY,
        body: Some("Import"),
        contexts: false,
        answers: &[(200, "one result for each item", Shape::Json("Imported"))],
        problems: &[408, 413, 503],
        handler: None,
    },
    Route {
        method: "post",
        path: import::PATH,
        summary: "Restore the exported keys that have no value",
        needs: Needs::Admin,
        query: import::QUERY,
        body: Some("Import"),
        contexts: false,
        answers: &[(200, "one result for each item", Shape::Json("Imported"))],
        problems: &[408, 413, 503],
        handler: None,
    },
    shows(
        "/v1/cluster",
        "The members and their health, as this node sees them",
        Needs::Metrics,
        &[(200, "all that were heard of", Shape::Json("Cluster"))],
        &[503],
        || get(cluster::members),
    ),
    shows(
        "/v1/cluster/overview",
        "What is wrong, and what each node tells about itself",
        Needs::Metrics,
        &[(200, "at most 2 seconds old", Shape::Json("Overview"))],
        &[503],
        || get(overview::overview),
    ),
    shows(
        "/v1/cluster/ring",
        "Every partition and its nodes",
        Needs::Metrics,
        &[(200, "all partitions", Shape::Json("Ring"))],
        &[503],
        || get(cluster::ring),
    ),
    shows(
        "/v1/cluster/where/{bucket}/{*key}",
        "The partition and preference list of a key",
        Needs::Metrics,
        &[(200, "its replicas, whether or not there is such a key", Shape::Json("Place"))],
        &[503],
        || get(cluster::locate),
    ),
    Route {
        method: "get",
        path: "/v1/cluster/copies/{bucket}/{*key}",
        summary: "Each replica's own copy of a key",
        needs: Needs::Keys,
        query: "",
        body: None,
        contexts: false,
        answers: &[(200, "the copies, and what a client gets", Shape::Json("Copies"))],
        problems: &[503],
        handler: None,
    },
    shows(
        "/v1/cluster/work",
        "Background work of this node, and what blocks it",
        Needs::Metrics,
        &[(200, "each kind of background work", Shape::Json("Work"))],
        &[503],
        || get(cluster::work),
    ),
    shows(
        "/v1/cluster/hints",
        "Hinted handoff: the hints that this node stores",
        Needs::Metrics,
        &[(200, "each of them", Shape::Json("Hints"))],
        &[503],
        || get(cluster::hints),
    ),
    shows(
        "/v1/cluster/repair",
        "Progress of anti-entropy",
        Needs::Metrics,
        &[(200, "each home partition of this node", Shape::Json("Repair"))],
        &[503],
        || get(cluster::repair),
    ),
    Route {
        query: query::CONFLICTS,
        ..shows(
            "/v1/cluster/conflicts",
            "Keys with concurrent values",
            Needs::Admin,
            &[(200, "a page of them, and where the next one starts", Shape::Json("Conflicts"))],
            &[404, 503],
            || get(cluster::conflicts),
        )
    },
    shows(
        "/v1/cluster/hot-keys",
        "The keys that clients of this node use most, from a sample of their requests",
        Needs::Admin,
        &[(200, "at most 32, the hottest first", Shape::Json("HotKeys"))],
        &[503],
        || get(cluster::hot_keys),
    ),
    shows(
        "/v1/cluster/change",
        "Progress of rebalancing",
        Needs::Metrics,
        &[(200, "each node that holds data", Shape::Json("Change"))],
        &[503],
        || get(changes::progress),
    ),
    shows(
        "/v1/cluster/may-stop/{name}",
        "Whether all data keeps its quorums without a node",
        Needs::Metrics,
        &[(200, "yes, or the reasons against it", Shape::Json("MayStop"))],
        &[404, 503],
        || get(changes::may_stop),
    ),
    Route {
        method: "post",
        path: changes::PLAN,
        summary: "Plan a change of the ring. Changes nothing",
        needs: Needs::Admin,
        query: "",
        body: Some("Changes"),
        contexts: false,
        answers: &[(200, "what would move", Shape::Json("Plan"))],
        problems: &[408, 409, 413, 503],
        handler: None,
    },
    Route {
        method: "post",
        path: changes::COMMIT,
        summary: "Make a planned change of the ring",
        needs: Needs::Admin,
        query: "",
        body: Some("Commit"),
        contexts: false,
        answers: &[(
            200,
            "decided: /v1/cluster/change tells how it goes",
            Shape::Json("Committed"),
        )],
        problems: &[408, 409, 413, 503],
        handler: None,
    },
    Route {
        method: "post",
        path: "/v1/admin/snapshots/{name}",
        summary: "Make a consistent copy of this node's data",
        needs: Needs::Admin,
        query: "",
        body: None,
        contexts: false,
        answers: &[(201, "it is whole and durable", Shape::Json("Snapshot"))],
        problems: &[409, 503],
        handler: Some(|| post(admin::snapshot)),
    },
    Route {
        method: "get",
        path: "/v1/admin/quarantine",
        summary: "Count the damaged tables and values that this node has set aside",
        needs: Needs::Admin,
        query: "",
        body: None,
        contexts: false,
        answers: &[(200, "what is not acknowledged", Shape::Json("Quarantine"))],
        problems: &[503],
        handler: Some(|| get(admin::quarantine)),
    },
    Route {
        method: "post",
        path: "/v1/cluster/stay-out",
        summary: "Switch `autojoin_s` off until this node restarts",
        needs: Needs::Admin,
        query: "",
        body: None,
        contexts: false,
        answers: &[(204, "it does not join by itself", Shape::Nothing)],
        problems: &[503],
        handler: Some(|| post(changes::stay_out)),
    },
    Route {
        method: "post",
        path: "/v1/admin/compact",
        summary: "Free the disk space of this node's replaced values and removed keys now",
        needs: Needs::Admin,
        query: "",
        body: None,
        contexts: false,
        answers: &[(200, "it is done", Shape::Json("Compacted"))],
        problems: &[503],
        handler: Some(|| post(admin::compact)),
    },
    Route {
        method: "post",
        path: "/v1/admin/quarantine/acknowledge",
        summary: "Stop reporting what is in this node's quarantine",
        needs: Needs::Admin,
        query: "",
        body: None,
        contexts: false,
        answers: &[(200, "what was acknowledged", Shape::Json("Quarantine"))],
        problems: &[503],
        handler: Some(|| post(admin::acknowledge)),
    },
    Route {
        method: "post",
        path: "/v1/admin/repair",
        summary: "Compare this node's partitions with the other replicas now",
        needs: Needs::Admin,
        query: query::PARTITION,
        body: None,
        contexts: false,
        answers: &[(
            202,
            "it was begun: /v1/cluster/repair tells how it goes",
            Shape::Json("RepairBegun"),
        )],
        problems: &[404, 503],
        handler: Some(|| post(admin::repair)),
    },
    shows(
        "/health/live",
        "Liveness probe",
        Needs::Nothing,
        &[(200, "it does", Shape::Line)],
        &[],
        || get(ops::live),
    ),
    shows(
        "/health/ready",
        "Readiness probe, with the reason if it fails",
        Needs::Nothing,
        &[(200, "it does", Shape::Line)],
        &[503],
        || get(ops::ready),
    ),
    shows(
        "/metrics",
        "Metrics for Prometheus",
        Needs::Metrics,
        &[(200, "OpenMetrics text", Shape::Metrics)],
        &[503],
        || get(metrics::metrics),
    ),
    Route {
        query: query::SECONDS,
        ..shows(
            "/debug/events",
            "Recent events from the flight recorder",
            Needs::Admin,
            &[(200, "an event a line", Shape::Lines("Event"))],
            &[503],
            || get(debug::events),
        )
    },
    Route {
        query: query::SECONDS,
        ..shows(
            "/debug/gauges",
            "40 gauges of the node, every 5 seconds of the last 15 minutes",
            Needs::Admin,
            &[(200, "a sample a line", Shape::Lines("Gauges"))],
            &[503],
            || get(debug::gauges),
        )
    },
    shows(
        "/debug/settings",
        "The settings that the node runs with",
        Needs::Admin,
        &[(200, "as in its file, with all defaults", Shape::Json("Settings"))],
        &[503],
        || get(debug::settings),
    ),
    shows(
        "/",
        "The routes and limits, for people; browsers get a page that shows the cluster",
        Needs::Nothing,
        &[(200, "all of them", Shape::Json("Index"))],
        &[],
        || get(page::page_or_index),
    ),
    shows(
        openapi::PATH,
        "The routes, limits and schemas, for machines",
        Needs::Nothing,
        &[(200, "OpenAPI 3.1", Shape::Json("Description"))],
        &[],
        || get(openapi::document),
    ),
];

/// Returns what a client needs to use `method` on `path`. `None`: there is no such path.
pub(super) fn needs_for(method: &Method, path: &str) -> Option<Needs> {
    let is_it = |route: &&Route| {
        route.method.eq_ignore_ascii_case(method.as_str()) && matches(route.path, path)
    };
    ROUTES.iter().find(is_it).map(|route| route.needs).or_else(|| needs(path))
}

/// Returns what the first route of `path` needs.
fn needs(path: &str) -> Option<Needs> {
    ROUTES.iter().find(|route| matches(route.path, path)).map(|route| route.needs)
}

/// True if the router takes `path` to the route at `template`.
fn matches(template: &str, path: &str) -> bool {
    // As bytes: each request comes through here, and short parts split faster that way.
    let is_slash = |byte: &u8| *byte == b'/';
    let mut parts = path.as_bytes().split(is_slash);
    for expected in template.as_bytes().split(is_slash) {
        let Some(part) = parts.next() else { return false };
        if expected.starts_with(b"{*") {
            return !part.is_empty() || parts.next().is_some();
        }
        let fits = if expected.starts_with(b"{") { !part.is_empty() } else { part == expected };
        if !fits {
            return false;
        }
    }
    parts.next().is_none()
}

/// Makes the router of all routes that have a handler in the table.
pub fn router(app: Arc<App>) -> Router {
    let served = ROUTES.iter().filter_map(|route| Some((route.path, route.handler?)));
    served
        .fold(Router::new(), |router, (path, handler)| router.route(path, handler()))
        .method_not_allowed_fallback(wrong_method)
        .fallback(no_such_route)
        .with_state(app)
}

async fn no_such_route(uri: Uri) -> Problem {
    Problem::no_such_route(uri.path())
}

async fn wrong_method(method: Method, uri: Uri) -> Problem {
    Problem::wrong_method(&method, uri.path())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_path_needs_what_its_route_says() {
        for (path, expected) in [
            ("/v1/kv/cart", Some(Needs::Keys)),
            ("/v1/kv/cart/a/b", Some(Needs::Keys)),
            ("/v1/kv/cart//", Some(Needs::Keys)),
            ("/v1/batch", Some(Needs::Keys)),
            ("/v1/cluster", Some(Needs::Metrics)),
            ("/v1/cluster/where/cart/a/b", Some(Needs::Metrics)),
            ("/v1/cluster/copies/cart/a/b", Some(Needs::Keys)),
            ("/v1/cluster/commit", Some(Needs::Admin)),
            ("/v1/cluster/conflicts", Some(Needs::Admin)),
            ("/v1/cluster/hot-keys", Some(Needs::Admin)),
            ("/v1/admin/snapshots/monday", Some(Needs::Admin)),
            ("/metrics", Some(Needs::Metrics)),
            // A token tells who guesses a key's name that the key was written.
            ("/debug/events", Some(Needs::Admin)),
            ("/health/ready", Some(Needs::Nothing)),
            ("/", Some(Needs::Nothing)),
            ("", None),
            ("//", None),
            ("/metrics/", None),
            ("/Metrics", None),
            ("/health/live/../../metrics", None),
            ("/v1/kv/", None),
            ("/v1/kv/cart/", None),
            ("/v1/kv//a", None),
            ("/v1/admin/snapshots", None),
            ("/v1/admin/snapshots/", None),
            ("/v1/admin/snapshots/a/b", None),
        ] {
            assert_eq!(needs(path), expected, "{path}");
        }
    }

    #[test]
    fn every_method_needs_what_its_route_says() {
        for route in ROUTES {
            let method = route.method.to_uppercase().parse().unwrap();
            assert_eq!(needs_for(&method, route.path), Some(route.needs), "{}", route.path);
        }
    }
}
