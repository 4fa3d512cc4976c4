//! A new node that asks for data by itself, once the ring is quiet.
//!
//! Several new nodes join one after the other: the first one changes the ring, and the others wait
//! until it is closed again. A node that held data before stays out. An operator took it out.

use std::sync::Arc;
use std::time::Duration;

use rand::Rng as _;

use super::RingKeeper;
use super::commit::Asked;
use crate::runtime::{mutant, rng, time};

/// Longest time between two looks at the ring.
const LOOK_MS: u64 = 1_000;

impl RingKeeper {
    /// Joins the ring after it was closed for `quiet`. Returns when this node is in it.
    pub(super) async fn join_when_quiet(self: Arc<Self>, quiet: Duration) {
        let mut dice = rng::fork("autojoin");
        let name = self.cluster.name().to_owned();
        let (mut number, mut since) = (self.view().ring().number(), time::now());
        loop {
            // At random: nodes that started together should not ask together.
            time::sleep(Duration::from_millis(dice.random_range(1..=LOOK_MS))).await;
            let view = self.view();
            if view.ring().index_of(&name).is_some() {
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
                Ok(()) => tracing::info!("joined the ring: data moves here"),
                Err(error) => {
                    tracing::warn!(%error, "cannot join the ring: trying again");
                    since = time::now();
                }
            }
        }
    }
}
