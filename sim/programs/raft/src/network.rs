//! Calls to the other nodes, as JSON over HTTP.

use openraft::error::{InstallSnapshotError, RPCError, RaftError, RemoteError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};
use openraft::raft::{InstallSnapshotRequest, InstallSnapshotResponse};
use openraft::{EmptyNode, RaftNetwork, RaftNetworkFactory};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Types;

type Reply<T, E = RaftError<u64>> = Result<T, RPCError<u64, EmptyNode, E>>;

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
    async fn call<T: DeserializeOwned>(&self, path: &str, rpc: impl Serialize) -> Reply<T> {
        let request = self.0.post(format!("http://raft-{}:8080/{path}", self.1)).json(&rpc);
        let reply = async { request.send().await?.json::<Result<T, RaftError<u64>>>().await };
        let reply = reply.await.map_err(|error| Unreachable::new(&error))?;
        Ok(reply.map_err(|error| RemoteError::new(self.1, error))?)
    }
}

impl RaftNetwork<Types> for Peer {
    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Reply<AppendEntriesResponse<u64>> {
        self.call("append", rpc).await
    }

    async fn vote(&mut self, rpc: VoteRequest<u64>, _: RPCOption) -> Reply<VoteResponse<u64>> {
        self.call("vote", rpc).await
    }

    async fn install_snapshot(
        &mut self,
        _: InstallSnapshotRequest<Types>,
        _: RPCOption,
    ) -> Reply<InstallSnapshotResponse<u64>, RaftError<u64, InstallSnapshotError>> {
        unreachable!("there are no snapshots")
    }
}
