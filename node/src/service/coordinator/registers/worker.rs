//! The worker of linearizable buckets: recovers the votes of partitions, and writes the tombstones
//! of expired values.
//!
//! ```text
//! replica that lost data                        each other home replica
//!   ── standing? ─────────────────────────────▶ counts in no round that has begun by now
//!   ◀─ an exchange of anti-entropy ───────────▶
//!   ── standing? ─────────────────────────────▶ the same copy as before? its floor
//!   enough helpers: sync, and vote again
//! ```
//!
//! Verification is not enough for this. It ends with the replicas that are up, and those may all
//! have missed a chosen value.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;

use crate::domain::event;
use crate::domain::knob;
use crate::domain::quorum::Slots;
use crate::domain::recovery::Duty;
use crate::domain::register::tally::{is_recovered, majorities};
use crate::domain::ring::{NodeIndex, PartitionId, ReplicaId, RingNumber};
use crate::rpc::message::register::{GetStanding, Standings};
use crate::runtime::{mutant, time};
use crate::service::base::worker::{Progress, Status, Tasks, Worker};
use crate::service::cluster::View;
use crate::service::cluster::calls;
use crate::service::coordinator::Coordinator;
use crate::service::repair::anti_entropy::AntiEntropy;

/// The first and the longest pause between two recoveries.
const PAUSE: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(1)];
/// Time that a helper may take for a response.
const RESPOND_WITHIN: Duration = Duration::from_secs(1);
/// Partitions that are compared in one request.
const BATCH: usize = 256;

/// The worker.
pub(crate) struct Registers {
    recovery: Arc<Recovery>,
    tasks: Tasks,
}

struct Recovery {
    coordinator: Arc<Coordinator>,
    anti_entropy: Arc<AntiEntropy>,
}

/// One replica from which a partition has copied all votes.
struct Help {
    partition: u32,
    replica: ReplicaId,
    is_voter: bool,
    floor: u64,
}

impl Registers {
    /// Starts the worker.
    pub(crate) fn start(coordinator: Arc<Coordinator>, anti_entropy: Arc<AntiEntropy>) -> Self {
        let (tasks, expiring) = (Tasks::default(), coordinator.clone());
        tasks.spawn(async move {
            loop {
                time::sleep(PAUSE[1]).await;
                expiring.expire(expiring.replica().take_expired()).await;
            }
        });
        let recovery = Arc::new(Recovery { coordinator, anti_entropy });
        tasks.spawn(recovery.clone().run());
        Self { recovery, tasks }
    }
}

impl Recovery {
    async fn run(self: Arc<Self>) {
        let mut pause = PAUSE[0];
        loop {
            let due = self.due();
            if !due.is_empty() {
                self.recover(due).await;
            }
            let changed = time::timeout(pause, self.coordinator.replica().votes_changed()).await;
            pause = if changed.is_ok() { PAUSE[0] } else { (2 * pause).min(PAUSE[1]) };
        }
    }

    /// The home partitions that do not vote.
    fn due(&self) -> Vec<u32> {
        let (replica, view) = (self.coordinator.replica(), self.coordinator.cluster().view());
        if !replica.has_registers() {
            return Vec::new();
        }
        let is_home = |held| view.ring().slot(held).is_some();
        let homes = replica.partitions().having(|holding| holding.served().is_some_and(is_home));
        homes.filter(|partition| replica.lacks_votes(*partition)).collect()
    }

    async fn recover(&self, mut due: Vec<u32>) {
        let (replica, cluster) = (self.coordinator.replica(), self.coordinator.cluster());
        let (began, view) = (replica.moment(), cluster.view());
        let ring = view.ring();
        let majorities = majorities(ring.record(), view.datacenter());
        let slot_of = |replica: ReplicaId| ring.slot(replica);
        let others = |partition: u32| {
            let own = replica.partitions().holding(partition).replica;
            let mut homes = view.homes(PartitionId(partition)).to_vec();
            homes.retain(|home| home.replica != own);
            homes
        };
        let suffice = |partition: u32, copied: Slots, voters: Slots| {
            let all = others(partition).iter().filter_map(|home| slot_of(home.replica)).collect();
            is_recovered(&majorities, all, copied, voters)
        };
        let mut helpers: BTreeMap<NodeIndex, Vec<(u32, ReplicaId)>> = BTreeMap::new();
        due.retain(|partition| {
            let mut live = others(*partition);
            live.retain(|home| view.is_live(home.node));
            let slots = live.iter().filter_map(|home| slot_of(home.replica)).collect();
            let is_intact = replica.state_of(*partition).may(Duty::Serve);
            let may_recover = is_intact && suffice(*partition, slots, slots);
            for home in live.iter().filter(|_| may_recover) {
                helpers.entry(home.node).or_default().push((*partition, home.replica));
            }
            may_recover
        });
        let asked = helpers.iter().map(|(node, replicas)| self.copy(&view, *node, replicas));
        let mut found: BTreeMap<u32, (Slots, Slots)> = BTreeMap::new();
        let mut floor = 0;
        for help in calls::all(asked.collect()).await.into_iter().flatten() {
            let (copied, voters) = found.entry(help.partition).or_default();
            let slot: Slots = slot_of(help.replica).into_iter().collect();
            *copied = copied.or(slot);
            *voters = if help.is_voter { voters.or(slot) } else { *voters };
            if !mutant("recovery-forgets-the-floor") {
                floor = help.floor.max(floor);
            }
        }
        due.retain(|partition| {
            let (copied, voters) = found.get(partition).copied().unwrap_or_default();
            suffice(*partition, copied, voters)
        });
        if due.is_empty() || cluster.view().ring().record().fence() != ring.record().fence() {
            return;
        }
        let count = due.len() as u64;
        let helpers = due.iter().map(|at| found.get(at).map_or(0, |(copied, _)| copied.len()));
        event::HelpersCounted { helpers: helpers.min().unwrap_or(0).into() }.note();
        match replica.start_voting(due, began, floor).await {
            Ok(()) => event::VotesRecovered { partitions: count, missing: self.due().len() }.note(),
            Err(error) => tracing::warn!(%error, "cannot write the file registers: trying again"),
        }
    }

    /// Copies `replicas` from `node`. Returns those for which that has worked.
    async fn copy(&self, view: &View, node: NodeIndex, replicas: &[(u32, ReplicaId)]) -> Vec<Help> {
        let mut helps = Vec::new();
        for batch in replicas.chunks(knob::PARTITIONS.or(BATCH)) {
            let request = GetStanding { replicas: batch.to_vec() };
            let standings = || calls::call_member(view, node, 0, RESPOND_WITHIN, &request);
            let Ok(before) = standings().await else { break };
            let mut held = Vec::new();
            for ((partition, replica), standing) in batch.iter().zip(&before.replicas) {
                match standing {
                    Some(_) => held.push(*partition),
                    None => {
                        let (partition, ring) = (PartitionId(*partition), RingNumber::default());
                        self.coordinator.cluster().note_not_holder(partition, *replica, node, ring);
                    }
                }
            }
            let copied = self.anti_entropy.exchange_with(node, &held).await;
            let Ok(Standings { floor, replicas: after, .. }) = standings().await else { break };
            for (&(partition, replica), both) in batch.iter().zip(before.replicas.iter().zip(after))
            {
                if let (Some(before), Some(after)) = both
                    && (before.since == after.since || mutant("helper-may-restart-meanwhile"))
                    && (copied.contains(&partition) || mutant("failed-copy-helps-a-recovery"))
                {
                    let is_voter = before.is_voter && after.is_voter;
                    helps.push(Help { partition, replica, is_voter, floor });
                }
            }
        }
        helps
    }
}

impl Worker for Registers {
    fn name(&self) -> &'static str {
        "linearizable"
    }

    fn status(&self) -> Status {
        let coordinator = &self.recovery.coordinator;
        let due = self.recovery.due().len() as u64;
        if !coordinator.replica().has_registers() {
            return Status { doing: "idle, no such bucket".to_owned(), ..Status::default() };
        } else if due == 0 {
            return Status { doing: "all partitions vote".to_owned(), ..Status::default() };
        }
        let all = coordinator.replica().partitions().all_held().count() as u64;
        Status {
            doing: "recovers its votes from the other replicas".to_owned(),
            progress: Some(Progress { done: all.saturating_sub(due), all, of: "partitions" }),
            waits_for: coordinator.cluster().absent_members(),
        }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.tasks.stop())
    }
}
