//! Restores the whole cluster from a mix of data directories, and checks what it holds then.
//!
//! An operator writes keys of its own in rounds, with W=all, and takes backups between the rounds.
//! So it knows what each directory holds. After the restore it reads each key with R=all:
//!
//! - **No loss.** A key that was never deleted has its newest value that any of its replicas came
//!   back with. A directory with damaged blocks counts as empty. So does a copy that a lower N had
//!   given up by then.
//! - **No resurrection.** A deleted key stays deleted if an intact replica can tell the others:
//!   only one replica was replaced, or an intact one starts first and none is a disk image.
//!
//! Other faults may come between. The operator waits for their end. It checks no key if they took
//! data or replicas moved before the stop, and no deleted key if they hid an intact node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use starling::client::Request;
use starling_world::{disk, time, trace};

use super::{Faults, LOOK, Skipped};
use crate::events;
use crate::evidence::{Disturbance, Effect};
use crate::machine::NodeNo;
use crate::plan::restore::ROUNDS;
use crate::plan::{Comeback, Damage, Directory, TableDamage};
use crate::run::cluster::Death;
use crate::run::evidence::observe::dns_awaited_until;
use crate::run::{budget, lock};

/// New keys in each round.
const KEYS_A_ROUND: u8 = 12;
/// The round whose tombstones are collected before the next backup.
const COLLECTED_ROUND: u8 = 2;
/// Time for one request with its retries, and for all copies to be verified.
const TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_AFTER: Duration = Duration::from_millis(200);

/// The writes of one key. Each value begins with the number of its round.
#[derive(Debug)]
struct Life {
    key: String,
    written: Vec<u8>,
    deleted: Option<u8>,
}

/// Why a restore did not come to its end.
enum Failure {
    /// Another fault took what it needs.
    Skipped,
    /// A sentence about what the cluster did wrong.
    Wrong(String),
}

impl From<String> for Failure {
    fn from(wrong: String) -> Self {
        Self::Wrong(wrong)
    }
}

/// What the operator has when it stops the cluster.
#[derive(Default)]
struct Backups {
    /// The disk images, and when they were taken.
    images: BTreeMap<NodeNo, (disk::Snapshot, u64)>,
    /// When it asked each node for its snapshot.
    asked_ns: BTreeMap<NodeNo, u64>,
    /// The keys of which a write has failed. That may still take effect at any time.
    unsure: BTreeSet<usize>,
    /// The home replicas of each key at the end of each round, in plans that change N.
    homes: BTreeMap<u8, Vec<Vec<NodeNo>>>,
}

impl Backups {
    /// True if its node was no longer a replica of the key at place `at` when the directory was
    /// saved. N has fallen in its datacenter then: no run in which a replica moves is checked.
    fn is_given_up(&self, comeback: &Comeback, at: usize) -> bool {
        let homes = last_round(comeback).and_then(|round| self.homes.get(&round)?.get(at));
        homes.is_some_and(|homes| !homes.contains(&comeback.node))
    }
}

impl Faults {
    /// Runs the restore of the fault at `place`, and notes what is wrong.
    pub(super) async fn restore_cluster(
        &self,
        place: usize,
        nodes: &[Comeback],
    ) -> Result<(), Skipped> {
        match self.restore_and_check(place, nodes).await {
            Ok(()) => {}
            Err(Failure::Skipped) => return Err(Skipped),
            Err(Failure::Wrong(wrong)) => {
                lock(&self.state).wrong.push(format!("cluster restore: {wrong}").into());
            }
        }
        Ok(())
    }

    async fn restore_and_check(&self, place: usize, nodes: &[Comeback]) -> Result<(), Failure> {
        let lives: Vec<Life> = (0..ROUNDS * KEYS_A_ROUND).map(Life::new).collect();
        let keys: Vec<String> = lives.iter().map(|life| life.key.clone()).collect();
        let homes = self.until_done(|| self.cluster.homes(&keys)).await?;
        let backups = self.write_and_back_up(place, nodes, &lives).await?;
        // Otherwise it is unknown what each directory holds.
        let is_known =
            self.plan.settings.sync_always && trace::count(events::node::ReplicaTaken::NAME) == 0;
        let stopped_ns = starling_world::now();
        let own_losses = self.replace_directories(place, nodes, &backups).await?;
        for comeback in nodes {
            time::sleep(Duration::from_millis(comeback.after_ms)).await;
            self.bring_up(place, comeback.node);
        }
        let shown = self.read_restored(place, &lives).await?;
        let removals = trace::count(events::node::RemovedFromRing::NAME);
        if !is_known || removals > 0 || self.losses_since(0).len() > own_losses {
            trace::add(events::SkippedRestoreCheck.pack());
            return Ok(());
        }
        let witnesses_speak = self.were_intact_nodes_reachable(nodes, stopped_ns);
        for (at, ((life, homes), shown)) in lives.iter().zip(homes).zip(shown).enumerate() {
            let replicas = nodes.iter().filter(|comeback| homes.contains(&comeback.node));
            if backups.unsure.contains(&at) || life.deleted.is_some() && !witnesses_speak {
                trace::add(events::SkippedRestoredKey { place: at }.pack());
            } else {
                let mut replicas: Vec<Comeback> = replicas.copied().collect();
                for one in replicas.iter_mut().filter(|one| backups.is_given_up(one, at)) {
                    trace::add(events::SkippedGivenUpCopy { node: one.node }.pack());
                    one.directory = Directory::Empty;
                }
                life.check(&replicas, shown)?;
            }
        }
        trace::add(events::RestoreChecked.pack());
        Ok(())
    }

    /// True if only this restore, which stopped them at `stopped_ns`, has kept the nodes with their
    /// own directories from the others since.
    fn were_intact_nodes_reachable(&self, nodes: &[Comeback], stopped_ns: u64) -> bool {
        let intact = nodes.iter().filter(|comeback| comeback.directory == Directory::Own);
        !self.effects_since(stopped_ns).iter().any(|d| {
            let hits = |one: &Comeback| d.fault.hits(one.node.into());
            d.fault.broken_link().is_some()
                || d.fault.isolated().is_some()
                || d.start_ns != stopped_ns && intact.clone().any(hits)
        })
    }

    async fn write_and_back_up(
        &self,
        place: usize,
        nodes: &[Comeback],
        lives: &[Life],
    ) -> Result<Backups, String> {
        let mut backups = Backups::default();
        for round in 0..ROUNDS {
            for (at, life) in lives.iter().enumerate() {
                let target = format!("/v1/kv/{}?w=all&sloppy=false", life.key);
                let write = if life.written.contains(&round) {
                    // Long enough to fill tables.
                    let put = Request::put(target, format!("[{round},\"{at:0>150}\"]"));
                    Request { context: Some("*".into()), ..put }
                } else if life.deleted == Some(round) {
                    Request::new(hyper::Method::DELETE, target)
                } else {
                    continue;
                };
                if self.request(place, at, &write).await.is_err() {
                    backups.unsure.insert(at);
                    self.until_done(|| self.request(place, at, &write)).await?;
                }
            }
            // W=all waits only for the replicas of one datacenter.
            for (at, life) in lives.iter().enumerate().filter(|_| self.has_remote_replicas()) {
                if !backups.unsure.contains(&at)
                    && self.until_done(|| self.is_spread(&life.key)).await.is_err()
                {
                    backups.unsure.insert(at);
                }
            }
            if round == COLLECTED_ROUND {
                time::sleep(Duration::from_millis(budget::collect_ms(&self.plan) / 2)).await;
            }
            for &Comeback { node, directory, .. } in nodes {
                if directory == Directory::Image(round) {
                    let image = disk::snapshot(self.cluster.node_machine(node));
                    backups.images.insert(node, (image, starling_world::now()));
                } else if directory == Directory::Snapshot(round) {
                    backups.asked_ns.insert(node, starling_world::now());
                    self.until_done(|| self.snapshot(place, node)).await?;
                }
            }
            if self.plan.changes.iter().any(|change| change.copies.is_some()) {
                let keys: Vec<String> = lives.iter().map(|life| life.key.clone()).collect();
                backups.homes.extend(self.cluster.homes(&keys).await.map(|homes| (round, homes)));
            }
        }
        Ok(backups)
    }

    /// True if several datacenters have storage nodes, or spare ones that may join.
    fn has_remote_replicas(&self) -> bool {
        let nodes = self.plan.nodes.iter().filter(|node| !node.proxy);
        nodes.map(|node| node.datacenter).collect::<BTreeSet<_>>().len() > 1
    }

    /// Fails unless all replicas of `key` are equal, and durable.
    async fn is_spread(&self, key: &str) -> Result<(), String> {
        let (keys, mut copies) = (vec![key.to_owned()], BTreeSet::new());
        for node in self.cluster.homes(&keys).await?.concat() {
            copies.extend(self.cluster.copies(node, keys.clone()).await?);
            // A copy that anti-entropy has just brought may be only in memory.
            if !self.cluster.syncs(node, RETRY_AFTER).await? {
                return Err(format!("{node} does not sync its copy of {key}"));
            }
        }
        if copies.len() == 1 { Ok(()) } else { Err(format!("the replicas of {key} differ")) }
    }

    async fn snapshot(&self, place: usize, node: NodeNo) -> Result<(), String> {
        match self.cluster.ask_snapshot(place, node, TIMEOUT).await {
            // 409: an earlier attempt has made it.
            Some(201 | 409) => Ok(()),
            Some(_) | None => Err(format!("{node} makes no snapshot")),
        }
    }

    /// Stops the nodes, and gives them their directories. Returns how many losses that makes.
    async fn replace_directories(
        &self,
        place: usize,
        nodes: &[Comeback],
        backups: &Backups,
    ) -> Result<usize, Failure> {
        let is_gone = |(node, at_ns): (&NodeNo, &u64)| self.replaced_since(*at_ns).contains(node);
        if backups.asked_ns.iter().any(is_gone) {
            return Err(Failure::Skipped);
        }
        nodes.iter().for_each(|comeback| self.take_down(place, comeback.node, Death::Kill));
        let mut losses = 0;
        for &Comeback { node, directory, damage, .. } in nodes {
            let machine = self.cluster.node_machine(node);
            match directory {
                Directory::Own => {}
                Directory::Snapshot(_) => self.cluster.put_snapshot_in_place(place, node)?,
                Directory::Image(_) => disk::restore(machine, &backups.images[&node].0),
                Directory::Empty => disk::wipe(machine),
            }
            if directory != Directory::Own {
                let (fault, end_ns) = (Effect::RolledBack.on(node), starling_world::now());
                let start_ns = backups.images.get(&node).map_or(0, |(_, taken_ns)| *taken_ns);
                self.log(Disturbance { fault, start_ns, end_ns });
                losses += 1;
            }
            match damage {
                None => {}
                Some(TableDamage::Blocks) => losses += self.damage(node.0, node, Damage::Worn),
                Some(TableDamage::Footers) => {
                    for table in self.files(node, |name| name.ends_with(".sst")) {
                        let cut = disk::cut(machine, &table.path, table.durable.len() as u64 - 1);
                        cut.map_err(|error| error.to_string())?;
                    }
                }
            }
        }
        time::sleep(LOOK).await;
        Ok(losses)
    }

    /// Fails unless all copies are verified and handed off.
    pub(in crate::run) async fn have_recovered(&self) -> Result<(), String> {
        for node in self.plan.node_numbers() {
            if self.cluster.has_unverified(node).await != Ok(false) {
                return Err(format!("{node} does not verify its copy in time"));
            } else if !self.files(node, |name| name == "recovery").is_empty() {
                return Err(format!("{node} does not end its recovery in time"));
            }
        }
        Ok(())
    }

    /// Waits until all copies are verified and handed off.
    /// Returns the round that a read of each key shows.
    async fn read_restored(&self, place: usize, lives: &[Life]) -> Result<Vec<Option<u8>>, String> {
        // An older image learns of its age from the first connection.
        time::sleep(Duration::from_secs(3)).await;
        self.until_done(|| self.have_recovered()).await?;
        let mut shown = Vec::new();
        for (at, life) in lives.iter().enumerate() {
            if self.has_remote_replicas() {
                // The read asks one datacenter. If the others' data does not come, it shows that.
                self.until_done(|| self.is_spread(&life.key)).await.ok();
            }
            let read = Request::get(format!("/v1/kv/{}?r=all&sloppy=false", life.key));
            shown.push(self.until_done(|| self.request(place, at, &read)).await?);
        }
        Ok(shown)
    }

    /// Repeats `step` until it succeeds, or has had [`TIMEOUT`] since the end of the last fault.
    async fn until_done<T, F>(&self, step: impl Fn() -> F) -> Result<T, String>
    where
        F: Future<Output = Result<T, String>>,
    {
        let is_over = |from_ns: u64| {
            Duration::from_nanos(starling_world::now().saturating_sub(from_ns)) >= TIMEOUT
        };
        let mut calm_ns = starling_world::now();
        loop {
            let outcome = step().await;
            if outcome.is_ok() {
                return outcome;
            }
            for effect in self.effects_since(calm_ns) {
                if effect.fault.what != Effect::ClockWrong {
                    calm_ns = calm_ns.max(effect.end_ns);
                }
            }
            if is_over(calm_ns) {
                // A DNS fault has no effect of its own. The trace shows whether it held a node up.
                let effects = self.effects_so_far();
                match trace::so_far(|trace| dns_awaited_until(&self.plan, trace, effects)) {
                    Some(until_ns) if !is_over(until_ns) => calm_ns = until_ns,
                    Some(_) | None => return outcome,
                }
                trace::add(events::SkippedRestoreTimeout.pack());
            }
            time::sleep(RETRY_AFTER).await;
        }
    }

    /// True if `node` cannot read a key and then write it within any timeout that it allows. Its
    /// datacenter has no replicas, so each of the two crosses the WAN and comes back.
    fn is_too_far(&self, node: NodeNo) -> bool {
        let plan = &self.plan;
        let Some(wan) = plan.links.across_datacenters else { return false };
        let datacenter = |node: &NodeNo| plan.nodes[node.index()].datacenter;
        let has_replicas = plan.owners().iter().any(|owner| datacenter(owner) == datacenter(&node));
        !has_replicas && 4 * wan.delay_max_us >= plan.settings.request_timeout_ms * 1_000
    }

    /// Sends `request` to the `turn`th node that is not too far. Returns the newest round among the
    /// values in the response.
    async fn request(
        &self,
        place: usize,
        turn: usize,
        request: &Request,
    ) -> Result<Option<u8>, String> {
        let mut nodes = self.plan.node_numbers();
        nodes.retain(|node| !self.is_too_far(*node));
        let node = nodes[turn % nodes.len()];
        match self.cluster.send(place, node, request.clone(), TIMEOUT).await {
            Some(response) if matches!(response.status, 200 | 204 | 300 | 404) => {
                let body = String::from_utf8_lossy(&response.body);
                Ok((0..ROUNDS).rfind(|round| body.contains(&format!("[{round},\""))))
            }
            other => Err(format!("{} {} fails: {other:?}", request.method, request.target)),
        }
    }
}

impl Life {
    /// A third of the keys is written once, a third in every round, and a third is deleted. Half of
    /// them share a partition, so that collections and live keys meet.
    fn new(number: u8) -> Self {
        let first = number / KEYS_A_ROUND;
        let (written, deleted) = match number % 3 {
            0 => (vec![first], None),
            1 => ((first..ROUNDS).collect(), None),
            _ => (vec![first], Some(COLLECTED_ROUND.max(first + 1)).filter(|at| *at < ROUNDS)),
        };
        let tag = if number.is_multiple_of(2) { "{one}" } else { "" };
        Self { key: format!("restored/{tag}k{number}"), written, deleted }
    }

    /// Checks the round that is `shown` after the restore. `replicas` are in the order of starts.
    fn check(&self, replicas: &[Comeback], shown: Option<u8>) -> Result<(), String> {
        let key = &self.key;
        if self.deleted.is_some() {
            return match shown.is_some() && has_witness(replicas) {
                true => Err(format!("the deleted key {key} is back. Its replicas: {replicas:?}")),
                false => Ok(()),
            };
        }
        let newest = replicas.iter().filter_map(last_round).max();
        match self.written.iter().rfind(|round| Some(**round) <= newest) {
            Some(held) if shown < Some(*held) => Err(format!(
                "the write of key {key} in round {held} is lost, though a directory held it. Its \
                 replicas: {replicas:?}"
            )),
            Some(_) | None => Ok(()),
        }
    }
}

/// The last round of which the directory surely holds all writes.
fn last_round(comeback: &Comeback) -> Option<u8> {
    match comeback.directory {
        _ if comeback.damage == Some(TableDamage::Blocks) => None,
        Directory::Empty => None,
        Directory::Own => Some(ROUNDS - 1),
        Directory::Snapshot(round) | Directory::Image(round) => Some(round),
    }
}

/// True if each replaced replica meets an intact one before it trusts its data.
fn has_witness(replicas: &[Comeback]) -> bool {
    let is_intact = |one: &Comeback| one.directory == Directory::Own && last_round(one).is_some();
    let is_image = |one: &Comeback| matches!(one.directory, Directory::Image(_));
    let intact = replicas.iter().filter(|one| is_intact(one)).count();
    let starts_first = replicas.first().is_some_and(is_intact) && !replicas.iter().any(is_image);
    starts_first || (intact > 0 && intact + 1 == replicas.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use Directory::{Empty, Image, Own, Snapshot};

    #[test]
    fn a_copy_counts_until_a_lower_n_gives_it_up() {
        let rounds = [(0, vec![1, 2]), (1, vec![1, 3]), (ROUNDS - 1, vec![1])];
        let homes =
            rounds.map(|(round, nodes)| (round, vec![nodes.into_iter().map(NodeNo).collect()]));
        let backups = Backups { homes: homes.into(), ..Backups::default() };
        for (node, directory, expected) in [
            (2, Own, true),
            (1, Own, false),
            (2, Snapshot(0), false),
            (2, Image(1), true),
            (2, Image(2), false),
        ] {
            let comeback = Comeback { node: NodeNo(node), directory, damage: None, after_ms: 0 };
            assert_eq!(backups.is_given_up(&comeback, 0), expected, "{comeback:?}");
        }
    }

    #[test]
    fn checks_end_where_the_directories_prove_nothing() {
        let (updated, deleted) = (Life::new(1), Life::new(2));
        for (life, directories, shown, is_right) in [
            (&updated, [Empty, Snapshot(2), Image(0)], Some(2), true),
            (&updated, [Empty, Snapshot(2), Image(0)], Some(1), false),
            (&updated, [Empty, Empty, Image(0)], None, false),
            (&updated, [Empty, Empty, Empty], None, true),
            (&deleted, [Image(0), Own, Own], Some(0), false),
            (&deleted, [Own, Snapshot(0), Empty], Some(0), false),
            (&deleted, [Snapshot(0), Empty, Own], Some(0), true),
            (&deleted, [Own, Image(0), Empty], Some(0), true),
        ] {
            let replicas = directories.map(|directory| Comeback {
                node: NodeNo(1),
                directory,
                damage: None,
                after_ms: 0,
            });
            assert_eq!(life.check(&replicas, shown).is_ok(), is_right, "{directories:?} {shown:?}");
        }
    }
}
