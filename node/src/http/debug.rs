//! `/debug/…`: what the node went through in the last minutes, for people who look for the cause of
//! an incident. `starling debug` gathers it from all nodes.
//!
//! Events and gauges are JSON objects, one a line, that begin with their time. So lines of several
//! nodes can be sorted into one story:
//!
//! ```text
//! {"time":"2026-12-23T19:36:11.123456Z","node":"n1","event":"member_down","member":"n3",…}
//! ```

mod events;
mod gauges;
mod line;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::Uri;
use axum::http::header::{CONTENT_TYPE, HeaderName};
use serde_json::json;

use super::App;
use super::cluster::{Json, as_json};
use super::problem::Problem;
use super::query;
use crate::runtime::event;

pub use events::{Names, described, lines};
pub use gauges::{Gauges, Process, SAMPLE_EVERY};

/// Events of this time are shown without `?seconds=`, and are in a crash report.
pub const RECENT: Duration = Duration::from_secs(60);

/// A JSON object a line.
type Lines = ([(HeaderName, &'static str); 1], String);

/// `GET /debug/events`: what the flight recorder has of the last minute, or of `?seconds=`.
///
/// # Errors
/// 400: wrong parameter.
pub async fn events(State(app): State<Arc<App>>, uri: Uri) -> Result<Lines, Problem> {
    let last = query::seconds(uri.query())?.unwrap_or(RECENT);
    Ok(as_lines(lines(&event::noted(last), &Names::of(&app))))
}

/// `GET /debug/gauges`: 40 numbers of the node, every 5 seconds, for 15 minutes.
///
/// # Errors
/// 400: wrong parameter.
pub async fn gauges(State(app): State<Arc<App>>, uri: Uri) -> Result<Lines, Problem> {
    let last = query::seconds(uri.query())?.unwrap_or(Duration::MAX);
    Ok(as_lines(app.gauges.lines(&app.config.node, last)))
}

/// `GET /debug/settings`: the configuration that the node runs with. It names secret files and does
/// not show what is in them.
pub async fn settings(State(app): State<Arc<App>>) -> Json {
    let settings = serde_json::to_value(&app.config);
    as_json(&settings.unwrap_or_else(|error| json!({"error": error.to_string()})))
}

fn as_lines(text: String) -> Lines {
    ([(CONTENT_TYPE, "application/jsonl")], text)
}
