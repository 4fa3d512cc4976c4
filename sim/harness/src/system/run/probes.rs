//! Makes the calls of [`Recovery`], on the observer's machine.

use std::collections::BTreeSet;
use std::sync::Arc;

use starling_world::{event, time};

use super::Shared;
use super::work::{PROGRESS_WITHIN, RETRY_PAUSE};
use crate::dice::Dice;
use crate::plan::Plan as _;
use crate::report::finding::Attempted;
use crate::sync::lock;
use crate::system::describe::check::Outcome;
use crate::system::describe::recovery::{FIRST_PROBE, Kind, Recovery};
use crate::system::describe::stated::{Demand, Stated};

/// For each kind, the targets on which it worked before the faults.
pub(super) type Baseline = Vec<BTreeSet<usize>>;

impl Shared {
    pub(super) fn recovery(&self) -> Option<&Recovery> {
        self.clients.as_ref()?.recovery.as_ref()
    }

    pub(super) async fn baseline(self: Arc<Self>) -> Baseline {
        let Some(recovery) = self.recovery() else { return Vec::new() };
        let (deadline, mut all) = (time::now() + PROGRESS_WITHIN, Vec::new());
        for kind in &recovery.kinds {
            all.push(loop {
                let mut working: BTreeSet<usize> = (0..recovery.targets).collect();
                // Two leaders in a row can both pass one round.
                for _ in 0..recovery.targets.min(2) {
                    for target in working.clone() {
                        // All branches of a start make the same calls.
                        if self.try_once(kind, target, self.plan().seed).await.is_err() {
                            working.remove(&target);
                        }
                    }
                }
                if !working.is_empty() || time::now() >= deadline {
                    break working;
                }
                time::sleep(RETRY_PAUSE).await;
            });
        }
        all
    }

    /// Repeats the reads, or the other kinds, until each has worked on as many targets as before.
    pub(super) async fn recover(&self, baseline: &Baseline, are_reads: bool) -> Attempted {
        let Some(recovery) = self.recovery() else { return Ok(()) };
        for (kind, before) in
            recovery.kinds.iter().zip(baseline).filter(|(kind, _)| kind.is_read == are_reads)
        {
            let mut stated = Stated::new("recovery", Demand::NeverFalse, None, String::new());
            stated.cases = vec![
                (None, before.len() as u32),
                (Some("never-worked".to_owned()), (recovery.targets - before.len()) as u32),
            ];
            event::observe(|| stated);
            let (deadline, mut working) = (time::now() + recovery.within, BTreeSet::new());
            while working.len() < before.len() {
                let (is_late, mut reason) = (time::now() >= deadline, String::new());
                for target in &BTreeSet::from_iter(0..recovery.targets) - &working {
                    match self.try_once(kind, target, self.clients_seed()).await {
                        Ok(()) => working.extend([target]),
                        Err(why) if before.contains(&target) => reason = why,
                        Err(_) => {}
                    }
                }
                let (name, now, then) = (&kind.name, working.len(), before.len());
                if now < then && is_late {
                    return Err(format!(
                        "{name} does not recover within {:?}. It worked on {then} of the targets \
                         before the faults, and now on {now}: {reason}",
                        recovery.within
                    )
                    .into());
                } else if now < then {
                    time::sleep(recovery.within / 30).await;
                }
            }
        }
        Ok(())
    }

    async fn try_once(&self, kind: &Kind, target: usize, seed: u64) -> Result<(), String> {
        let place = lock(&self.calls).len();
        let mut client =
            self.client((self.plan().stage().observer(), FIRST_PROBE + place as u32), 0);
        // What it draws, such as a key, may decide which targets serve it.
        (client.rng, client.seed, client.target) =
            (Dice::new(0).stream("probe", 0, 0), seed, Some(target));
        let reason = self.perform(client.clone(), &(kind.op)(client.operation.into())).await.reason;
        let review = self.recovery().and_then(|recovery| recovery.review.as_ref());
        let (works, next) = review.map_or((true, Vec::new()), |review| review(&lock(&self.calls)));
        for op in &next {
            self.perform(client.clone(), op).await;
        }
        match &lock(&self.calls)[place].outcome {
            Outcome::Ok(_) if works => Ok(()),
            Outcome::Ok(response) => Err(format!("the response is {response:?}")),
            Outcome::Failed | Outcome::Unknown => Err(reason.unwrap_or_default()),
        }
    }
}
