//! What an operator does, from another machine or on a node's machine while the node is down.

pub(super) mod admission;
pub(super) mod inspections;
pub(super) mod losses;
pub(super) mod ring;
pub(super) mod stops;

use std::path::Path;
use std::time::Duration;

use hyper::Method;
use starling::client::{Request, Response};
use starling::domain::causality::NodeId;
use starling::domain::codec::Decoder;
use starling::domain::object::Object;
use starling::storage::{Engine, Options, fsck};
use starling_harness::run::start_on;
use starling_world::disk::Disk;
use starling_world::process::MachineId;
use starling_world::{disk, machine, time};
use tokio::sync::oneshot;

use super::budget;
use super::cluster::Cluster;
use super::cluster::encryption::client;
use super::cluster::faults::{snapshot_folder, snapshot_name};
use super::cluster::nodes::Question;
use super::cluster::process;
use crate::machine::NodeNo;

/// A snapshot that was opened.
#[derive(Debug)]
pub(super) struct Opened {
    /// The findings of fsck; empty: none.
    pub(super) findings: String,
    /// The id under which it runs.
    pub(super) id: NodeId,
    /// The objects that it holds, encoded, in the order of the plan's keys.
    pub(super) copies: Vec<Option<Vec<u8>>>,
}

impl Cluster {
    /// Asks `node` for the snapshot of the fault at `place`. Returns the status of the answer, if
    /// one came in time.
    pub(super) async fn ask_snapshot(
        &self,
        place: usize,
        node: NodeNo,
        limit: Duration,
    ) -> Option<u16> {
        let target = format!("/v1/admin/snapshots/{}", snapshot_name(self.plan.faults[place].id));
        Some(self.send(place, node, Request::new(Method::POST, target), limit).await?.status)
    }

    /// Sends `request` to `node` as the operator of the fault at `place`. Returns the response, if
    /// one came in time.
    pub(super) async fn send(
        &self,
        place: usize,
        node: NodeNo,
        request: Request,
        limit: Duration,
    ) -> Option<Response> {
        let (address, operator) = (self.http_address(node), self.operator(place));
        let plan = std::sync::Arc::clone(&self.plan);
        let (answer, answered) = oneshot::channel();
        machine::start(operator, move || async move {
            let mut client = client(&plan, address);
            let deadline = time::now() + limit;
            let heard = client.send(request, deadline).await;
            // An error says that the harness has given up waiting.
            answer.send(heard.ok()).ok();
        });
        answered.await.ok().flatten()
    }

    /// Makes the snapshot of the fault at `place` the data folder of `node`, which must be down.
    pub(super) fn put_snapshot_in_place(&self, place: usize, node: NodeNo) -> Result<(), String> {
        let snapshot = snapshot_folder(self.plan.faults[place].id);
        let done = disk::edit(self.node_machine(node), |disk| put_in_place(disk, &snapshot));
        done.map_err(|error| format!("the snapshot of node {node} cannot be put in place: {error}"))
    }

    /// Copies the disk of `node` to the operator's machine, and checks and opens the snapshot of
    /// the fault at `place` there.
    pub(super) async fn open_snapshot(&self, place: usize, node: NodeNo) -> Result<Opened, String> {
        let operator = self.operator(place);
        disk::restore(operator, &disk::snapshot(self.node_machine(node)));
        let (folder, keys) = (snapshot_folder(self.plan.faults[place].id), self.plan.keys());
        let answered = start_on(operator, async move { open(&folder, &keys).await });
        match time::timeout(Duration::from_millis(budget::READY_MS), answered).await {
            Ok(Ok(opened)) => opened,
            Ok(Err(_)) | Err(_) => Err("it does not open in time".to_owned()),
        }
    }

    /// The id under which `node` runs.
    pub(super) async fn node_id(&self, node: NodeNo) -> Result<NodeId, String> {
        self.ask(node, Question::Id).await.map(NodeId)
    }

    /// The operator's machine for the fault at `place`. Ends what it still did.
    fn operator(&self, place: usize) -> MachineId {
        let operator = self.operator_machine(place);
        machine::kill_process(operator);
        operator
    }
}

fn put_in_place(disk: &mut Disk, snapshot: &Path) -> std::io::Result<()> {
    let data = snapshot.ancestors().nth(2).unwrap_or(snapshot);
    let files = disk.read_dir(snapshot)?;
    for entry in disk.read_dir(data)?.iter().filter(|entry| !entry.is_dir) {
        disk.remove_file(&data.join(&entry.name))?;
    }
    for entry in files {
        disk.rename(&snapshot.join(&entry.name), &data.join(&entry.name))?;
    }
    disk.sync_dir(snapshot)?;
    disk.sync_dir(data).map(drop)
}

async fn open(folder: &Path, keys: &[String]) -> Result<Opened, String> {
    let report =
        fsck::check(folder).await.map_err(|error| format!("fsck cannot read it: {error}"))?;
    let findings: Vec<String> = report.findings.iter().map(|f| f.what.clone()).collect();
    let engine = Engine::open(folder, "sim", Options::default()).await;
    let engine = engine.map_err(|error| format!("it does not open: {error}"))?;
    let copies = process::copies(&engine, keys).await;
    let id = engine.identity().node;
    engine.close().await.map_err(|error| format!("it does not close: {error}"))?;
    Ok(Opened { findings: findings.join("; "), id, copies })
}

/// True if the encoded object `later` has all that `earlier` had.
pub(super) fn covers(later: &[u8], earlier: &[u8]) -> bool {
    let decode = |bytes| Object::decode(&mut Decoder::new(bytes)).ok();
    let (Some(mut later), Some(earlier)) = (decode(later), decode(earlier)) else { return false };
    !later.merge(&earlier)
}
