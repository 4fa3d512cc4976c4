//! A new node that asks for data by itself, once the ring is quiet.
//!
//! Several new nodes join one after the other: the first one changes the ring, and the others wait
//! until it is closed again.
//!
//! A process that holds data, or was told to leave, does not ask. A later process of that name
//! does, since orchestrators use names again. A node that was removed for good never does.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand::RngExt as _;

use super::RingKeeper;
use super::commit::Asked;
use crate::runtime::{mutant, rng, time};

/// Longest time between two looks at the ring.
const LOOK_MS: u64 = 1_000;

impl RingKeeper {
    /// Keeps this process from joining by itself. If it is joining now, this waits for the result.
    pub(crate) async fn stay_out(&self) {
        *self.may_join.lock().await = false;
    }

    /// Joins the ring after it was closed for `quiet`. Returns when this node is in it, or must
    /// stay out.
    pub(super) async fn join_when_quiet(self: Arc<Self>, quiet: Duration) {
        let mut dice = rng::fork("autojoin");
        let name = self.cluster.name().to_owned();
        // It may have given all away by the first look.
        if self.view().me().is_some_and(|me| self.view().owners().contains(&me)) {
            return;
        }
        let (mut number, mut since) = (self.view().ring().number(), time::now());
        loop {
            // At random: nodes that started together should not ask together.
            time::sleep(Duration::from_millis(dice.random_range(1..=LOOK_MS))).await;
            let may_join = self.may_join.lock().await;
            let view = self.view();
            let is_settled = view.ring().index_of(&name).is_some_and(|node| {
                let is_removed = view.ring().record().removed.iter().any(|gone| gone.node == node);
                let has_left = mutant("former-member-never-joins-again");
                is_removed
                    || has_left
                    || view.ring().member(node).vnodes > 0
                    || view.owners().contains(&node)
            });
            if is_settled || !*may_join || self.is_stopping.load(Ordering::Relaxed) {
                return;
            }
            if !view.ring().record().is_closed() || view.ring().number() != number {
                (number, since) = (view.ring().number(), time::now());
            }
            if time::now().since(since) < quiet || mutant("autojoin-never-asks") {
                continue;
            }
            let asked = Asked { join: vec![name.clone()], ..Asked::default() };
            let joined = match self.plan(&asked) {
                Ok(plan) => self.commit(plan).await,
                Err(refused) => Err(refused),
            };
            match joined {
                Ok(()) => return tracing::info!("joined the ring: data moves here"),
                Err(error) => {
                    tracing::warn!(%error, "cannot join the ring: trying again");
                    since = time::now();
                }
            }
        }
    }
}
