//! Numbers under names, replicated by openraft over HTTP. It knows nothing of the simulator.

mod log;
mod machine;
mod network;

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt;
use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::IntoResponse;
use axum::routing::post;
use axum::{Json, Router};
use openraft::raft::{AppendEntriesRequest, StreamAppendError};
use openraft::rt::WatchReceiver as _;
use openraft::{Config, EmptyNode, SnapshotPolicy};
use serde::{Deserialize, Serialize};

/// A name, and the number to write. `None` only reads.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command(String, Option<u64>);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

openraft::declare_raft_types!(Types: D = Command, R = Option<u64>, Node = EmptyNode);

type Raft = openraft::Raft<Types, machine::Machine>;

/// Serves on port 8080 as the node `ID` of three, which are called `raft-1` to `raft-3`. With the
/// variable `SYNC=false`, the log is not synced.
#[tokio::main]
pub async fn main() -> Result<(), Box<dyn Error>> {
    let config = Config {
        heartbeat_interval: 300,
        election_timeout_min: 1_000,
        election_timeout_max: 2_000,
        snapshot_policy: SnapshotPolicy::Never,
        ..Config::default()
    };
    let (id, log) =
        (std::env::var("ID")?.parse()?, log::Log::open(std::env::var("SYNC")?.parse()?)?);
    let (config, machine) = (Arc::new(config.validate()?), machine::Machine::default());
    let raft = Raft::new(id, config, network::Network::default(), log, machine).await?;
    // It fails on a node that has begun before.
    raft.initialize(BTreeSet::from([1, 2, 3])).await.ok();
    let app = Router::new()
        .route("/append", post(append))
        .route("/vote", post(async |raft: State<Raft>, Json(rpc)| Json(raft.vote(rpc).await)))
        .route("/", post(perform));
    Ok(axum::serve(tokio::net::TcpListener::bind("0.0.0.0:8080").await?, app.with_state(raft))
        .await?)
}

async fn append(
    raft: State<Raft>,
    Json(rpc): Json<AppendEntriesRequest<Types>>,
) -> impl IntoResponse {
    let appended = raft.append_entries(rpc).await;
    // Only this form of a refusal can be serialized.
    Json(appended.map(|reply| reply.map_err(StreamAppendError::from)))
}

/// Reads go through the log too. 421 says that the command was not proposed.
async fn perform(
    raft: State<Raft>,
    Json(command): Json<Command>,
) -> Result<Json<Option<u64>>, StatusCode> {
    if !raft.metrics().borrow_watched().state.is_leader() {
        return Err(StatusCode::MISDIRECTED_REQUEST);
    }
    let applied = raft.client_write(command).await;
    applied.map(|applied| Json(applied.data)).or(Err(StatusCode::SERVICE_UNAVAILABLE))
}
