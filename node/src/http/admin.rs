//! Commands of an operator: make a snapshot, compare replicas, compact, review the quarantine.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Path, State};
use axum::http::{StatusCode, Uri};
use starling_api::admin::{Compacted, Quarantine, RepairBegun, Snapshot};

use super::App;
use super::cluster::{Json, as_json};
use super::problem::Problem;
use super::query;
use crate::runtime::time;
use crate::storage::quarantine::{Counts, FOLDER};

/// Writes a snapshot to the folder `snapshots/{name}` of the data folder, and answers 201 when it
/// is durable. It is finished even if the client goes away.
///
/// # Errors
/// 400: the name is not allowed. 409: the snapshot exists. 503: the node stops, is making another
/// snapshot, or cannot write.
pub async fn snapshot(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
) -> Result<(StatusCode, Json), Problem> {
    let made = app.replica.engine().checkpoint(&name).await;
    let made = made.map_err(|error| Problem::from_checkpoint(&error))?;
    tracing::info!(folder = %made.folder.display(), tables = made.tables, "made a snapshot");
    let body = Snapshot {
        folder: made.folder.display().to_string(),
        tables: made.tables,
        bytes: made.bytes,
        entries: made.entries,
        hints: made.hints,
    };
    Ok((StatusCode::CREATED, as_json(&body)))
}

/// Starts to compare this node's home partitions, or the one in `?partition=`, with their other
/// home replicas, and answers 202. `GET /v1/cluster/repair` shows the progress.
///
/// # Errors
/// 400: wrong parameter. 404: this node is no home replica of the partition.
pub async fn repair(State(app): State<Arc<App>>, uri: Uri) -> Result<(StatusCode, Json), Problem> {
    let partition = query::partition(uri.query())?;
    if !app.anti_entropy.compare_now(partition) {
        return Err(Problem::no_such_partition(partition.unwrap_or_default()));
    }
    Ok((StatusCode::ACCEPTED, as_json(&RepairBegun { partition })))
}

/// Counts what this node has quarantined, and no operator has acknowledged.
pub(super) async fn quarantine(State(app): State<Arc<App>>) -> Json {
    quarantined(&app, app.replica.engine().quarantined())
}

/// Acknowledges all that is in the quarantine, and counts it. Deletes nothing.
pub(super) async fn acknowledge(State(app): State<Arc<App>>) -> Result<Json, Problem> {
    let counts = app.replica.engine().acknowledge_quarantine().await.map_err(|error| {
        Problem::unavailable("quarantine-failed", format!("cannot move its files: {error}"))
    })?;
    tracing::info!(counts.tables, counts.values, "an operator acknowledged the quarantine");
    Ok(quarantined(&app, counts))
}

fn quarantined(app: &App, Counts { tables, values, overflow, .. }: Counts) -> Json {
    let folder = app.config.data.join(FOLDER).display().to_string();
    as_json(&Quarantine { folder, tables, values, overflow })
}

/// Time between two looks whether a compaction is done.
const COMPACTED_EVERY: Duration = Duration::from_millis(100);

/// Merges all tables into one level and cuts the log. It goes on if the client goes away.
pub(super) async fn compact(State(app): State<Arc<App>>) -> Result<Json, Problem> {
    let engine = app.replica.engine();
    let size = || engine.stats().table_bytes + engine.stats().log_bytes;
    let bytes_before = size();
    engine.begin_compaction().await;
    loop {
        time::sleep(COMPACTED_EVERY).await;
        let stats = engine.stats();
        if !app.is_ready() {
            return Err(Problem::not_ready("it is stopping"));
        } else if !engine.is_compaction_due() {
            return Ok(as_json(&Compacted { bytes_before, bytes_after: size() }));
        } else if let Some(reason) = stats.stalled.or(stats.tables_stalled) {
            let detail = format!("it goes on when the disk takes writes again: {reason}");
            return Err(Problem::unavailable("storage-unavailable", detail));
        }
    }
}
