//! Calls to the other nodes, as JSON over HTTP.

use openraft::alias::{SnapshotOf, VoteOf};
use openraft::errors::{RPCError, RaftError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse};
use openraft::raft::{StreamAppendError, VoteRequest, VoteResponse};
use openraft::{EmptyNode, RaftNetworkFactory};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Types;

type Reply<T> = Result<T, RPCError<Types>>;

#[derive(Default)]
pub(crate) struct Network(reqwest::Client);

pub(crate) struct Peer(reqwest::Client, u64);

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _: &EmptyNode) -> Peer {
        Peer(self.0.clone(), target)
    }
}

impl Peer {
    async fn call<T: DeserializeOwned>(
        &self,
        path: &str,
        rpc: impl Serialize,
        option: RPCOption,
    ) -> Reply<T> {
        let request = self.0.post(format!("http://raft-{}:8080/{path}", self.1)).json(&rpc);
        let request = request.timeout(option.hard_ttl());
        let reply = async { request.send().await?.json::<Result<T, RaftError<Types>>>().await };
        let reply = reply.await.map_err(|error| Unreachable::new(&error))?;
        Ok(reply.map_err(|error| Unreachable::new(&error))?)
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Reply<AppendResult<Types>> {
        let reply: Result<_, StreamAppendError<Types>> = self.call("append", rpc, option).await?;
        Ok(reply.map_err(AppendError::from))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<Types>,
        option: RPCOption,
    ) -> Reply<VoteResponse<Types>> {
        self.call("vote", rpc, option).await
    }

    async fn full_snapshot(
        &mut self,
        _: VoteOf<Types>,
        _: SnapshotOf<Types, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        unreachable!("there are no snapshots")
    }
}
