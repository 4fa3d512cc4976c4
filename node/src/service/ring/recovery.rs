//! The procedure that acts on the evidence that the data directory is old.
//!
//! [`domain::recovery`](crate::domain::recovery) has the states and the steps. The detectors are:
//!
//! | evidence | found by |
//! |---|---|
//! | the marker of a snapshot | the engine, when it opens |
//! | no ring file | [`founding`](super::founding) |
//! | a later generation | gossip before the node serves; afterwards a handshake, or a rival |
//! | a log that had come further | a peer's [notice](crate::rpc::notice), at the start or later |
//! | a replica that has moved | [`ring`](super), with each ring |
//!
//! The node runs the steps before it serves, and then whenever there is new evidence. After them,
//! a ring [admits](super::admission) the directory, anti-entropy verifies what the node holds, and
//! the ring's worker hands the rest off.

use std::future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;

use super::RingKeeper;
use crate::domain::event;
use crate::domain::recovery::{DirectoryState, Evidence, Findings, STEPS, Step};
use crate::domain::ring::admission::Admission;
use crate::rpc::identity::LocalInfo;
use crate::rpc::message::{Ping, RequestHead};
use crate::runtime::{mutant, time};
use crate::service::cluster::calls;
use crate::service::gossip::Gossip;
use crate::storage::Engine;

/// Pause after a failure of the disk.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The first and the longest pause between two looks whether the recovery is over.
const LOOK_EVERY: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(1)];

/// The longest time for which a start waits for the word of other storage nodes.
const WITNESSES_WITHIN: Duration = Duration::from_secs(1);

/// The parts of a node that a recovery concerns.
pub(crate) struct Recovery {
    engine: Engine,
    gossip: Gossip,
    stage: Stage,
}

/// How far the node has started.
pub(crate) enum Stage {
    /// It has minted nothing, and has no ring yet.
    Starting,
    /// It serves.
    Serving(Arc<RingKeeper>, LocalInfo),
}

impl Recovery {
    pub(crate) fn new(engine: &Engine, gossip: &Gossip, stage: Stage) -> Self {
        Self { engine: engine.clone(), gossip: gossip.clone(), stage }
    }

    /// Runs the steps, if they are due.
    pub(crate) async fn run_steps(&self) -> io::Result<()> {
        self.engine.save_directory().await?;
        while let Some(findings) = self.engine.directory().findings() {
            tracing::warn!(
                known = findings.generation,
                "the data folder is an older copy: comparing it with the others"
            );
            for step in STEPS {
                event::RecoveryStep { step: step as u64, other_generation: findings.generation }
                    .note();
                self.run(step, findings).await?;
            }
            self.engine.change_directory(|state| state.after_steps(findings));
            if let Stage::Serving(keeper, _) = &self.stage {
                // The node can ask for its admission now.
                keeper.cluster.note_change();
            }
            self.engine.save_directory().await?;
        }
        Ok(())
    }

    async fn run(&self, step: Step, findings: Findings) -> io::Result<()> {
        let Self { engine, gossip, stage } = self;
        match (step, stage) {
            (Step::Distrust, _) if mutant("older-folder-is-trusted") => {}
            (Step::Distrust, _) => engine.unverify_all().await.map_err(io::Error::other)?,
            (Step::RetireHints, _) => engine.retire_hints(findings.hints_through_ms).await?,
            (Step::Review, _) => {
                engine.set_admission(Admission::AwaitedWithOldId).await?;
                // Each start reviews the replicas before it serves them.
                if let Stage::Serving(keeper, _) = stage {
                    keeper.review_all().await?;
                }
            }
            (Step::Supersede, _) if findings.generation == 0 => {}
            // Under the old id the node would mint dots that exist already.
            (Step::Supersede, Stage::Starting) => {
                let renewed = engine.renew_identity().await.map_err(io::Error::other)?;
                tracing::warn!(id = %renewed.node, "the data folder has a new id");
                gossip.renew(renewed.node, renewed.generation);
            }
            (Step::Supersede, Stage::Serving(_, local)) => {
                let raised = engine.raise_generation(findings.generation).await;
                let generation = raised.map_err(io::Error::other)?;
                event::OtherProcessOutdone { other_generation: findings.generation, generation }
                    .note();
                gossip.raise_generation(generation);
                local.heed_warnings_above(findings.generation);
                local.notices().acknowledge_age();
            }
        }
        Ok(())
    }

    /// Lets each storage node that can be reached say whether this directory's log had come
    /// further. A node that is away says so when it is back.
    pub(crate) async fn ask_witnesses(&self) {
        let Stage::Serving(keeper, local) = &self.stage else { return };
        let view = keeper.view();
        let has_keys = view.is_owner() || keeper.replica().partitions().all_held().next().is_some();
        // No peer knows a directory that this process has made.
        let is_new = local.sighting().generation == 1;
        if !has_keys || is_new || mutant("start-asks-no-witness") {
            return;
        }
        let head = RequestHead { request_id: 0, deadline: time::now() + WITNESSES_WITHIN };
        let mut pings = Vec::new();
        for node in view.owners() {
            if let Some(peer) = view.peer(node)
                && !view.is_down(node)
            {
                pings.push(calls::call(peer, head, &Ping));
            }
        }
        // A peer's notice comes before its pong.
        calls::all(pings).await;
        if let Some(generation) = local.outdated().now_or_never() {
            self.engine.note_evidence(Evidence::Generation(generation));
        }
    }

    /// Collects evidence, acts on it, and ends each recovery. Never returns.
    pub(crate) async fn follow(self) {
        let mut pause = LOOK_EVERY[0];
        loop {
            self.end_if_settled();
            if let Err(error) = self.run_steps().await {
                tracing::warn!(%error, "cannot record the state of the data folder: trying again");
                time::sleep(RETRY_AFTER).await;
                continue;
            }
            let is_recovering = self.engine.directory() != DirectoryState::Current;
            tokio::select! {
                biased;
                () = self.engine.evidence_noted() => pause = LOOK_EVERY[0],
                other = self.later_generation() => {
                    self.engine.note_evidence(Evidence::Generation(other));
                }
                () = time::sleep(pause), if is_recovering => {
                    pause = (2 * pause).min(LOOK_EVERY[1]);
                }
            }
        }
    }

    /// Waits for a rival that may have acked writes under this node's name, or for a handshake that
    /// shows a later generation. Gossip cannot tell of one that no running member has heard of.
    async fn later_generation(&self) -> u64 {
        let warning = async {
            match &self.stage {
                Stage::Serving(_, local) => local.outdated().await,
                Stage::Starting => future::pending().await,
            }
        };
        tokio::select! {
            biased;
            known = warning => known,
            other = self.gossip.rival_generation() => other,
        }
    }

    fn end_if_settled(&self) {
        if let Stage::Serving(keeper, _) = &self.stage
            && self.engine.directory() == DirectoryState::Recovering
            && keeper.replica().is_settled()
        {
            event::RecoveryEnded.note();
            self.engine.change_directory(DirectoryState::settled);
        }
    }
}
