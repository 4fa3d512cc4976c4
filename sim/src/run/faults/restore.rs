//! Restores the whole cluster from a mix of data directories, and checks what it holds then.
//!
//! An operator writes keys of its own in rounds, with W=all, and takes backups between the rounds.
//! So it knows what each directory holds. After the restore it reads each key with R=all:
//!
//! - **No loss.** A key that was never deleted has its newest value that any of its replicas came
//!   back with. A directory with damaged blocks counts as empty.
//! - **No resurrection.** A deleted key stays deleted if an intact replica can tell the others:
//!   only one replica was replaced, or an intact one starts first and none is a disk image.

use std::collections::BTreeMap;
use std::time::Duration;

use starling::client::Request;
use starling_world::{disk, time, trace};

use super::Faults;
use super::LOOK;
use crate::events;
use crate::history::{Disturbance, Effect};
use crate::machine::NodeNo;
use crate::plan::restore::ROUNDS;
use crate::plan::{Comeback, Damage, Directory, TableDamage};
use crate::run::cluster::Death;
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

impl Faults {
    /// Runs the restore of the fault at `place`, and notes what is wrong.
    pub(super) async fn restore_cluster(&self, place: usize, nodes: &[Comeback]) {
        let lives: Vec<Life> = (0..ROUNDS * KEYS_A_ROUND).map(Life::new).collect();
        let steps = async {
            let images = self.write_and_back_up(place, nodes, &lives).await?;
            self.replace_directories(place, nodes, &images).await?;
            for comeback in nodes {
                time::sleep(Duration::from_millis(comeback.after_ms)).await;
                self.bring_up(place, comeback.node);
            }
            self.check_restored(place, nodes, &lives).await
        };
        match steps.await {
            Ok(()) => trace::add(events::RestoreChecked.pack()),
            Err(wrong) => lock(&self.state).wrong.push(format!("cluster restore: {wrong}")),
        }
    }

    async fn write_and_back_up(
        &self,
        place: usize,
        nodes: &[Comeback],
        lives: &[Life],
    ) -> Result<BTreeMap<NodeNo, disk::Snapshot>, String> {
        let mut images = BTreeMap::new();
        for round in 0..ROUNDS {
            for (at, life) in lives.iter().enumerate() {
                let target = format!("/v1/kv/{}?w=all&sloppy=false", life.key);
                if life.written.contains(&round) {
                    // Long enough to fill tables.
                    let put = Request::put(target, format!("[{round},\"{at:0>150}\"]"));
                    self.insist(place, at, Request { context: Some("*".into()), ..put }).await?;
                } else if life.deleted == Some(round) {
                    self.insist(place, at, Request::new(hyper::Method::DELETE, target)).await?;
                }
            }
            if round == COLLECTED_ROUND {
                time::sleep(Duration::from_millis(budget::collect_ms(&self.plan) / 2)).await;
            }
            for &Comeback { node, directory, .. } in nodes {
                if directory == Directory::Image(round) {
                    images.insert(node, disk::snapshot(self.cluster.node_machine(node)));
                } else if directory == Directory::Snapshot(round)
                    && self.cluster.ask_snapshot(place, node, TIMEOUT).await != Some(201)
                {
                    return Err(format!("{node} makes no snapshot"));
                }
            }
        }
        Ok(images)
    }

    async fn replace_directories(
        &self,
        place: usize,
        nodes: &[Comeback],
        images: &BTreeMap<NodeNo, disk::Snapshot>,
    ) -> Result<(), String> {
        nodes.iter().for_each(|comeback| self.take_down(place, comeback.node, Death::Kill));
        time::sleep(LOOK).await;
        for &Comeback { node, directory, damage, .. } in nodes {
            let machine = self.cluster.node_machine(node);
            match directory {
                Directory::Own => {}
                Directory::Snapshot(_) => self.cluster.put_snapshot_in_place(place, node).await?,
                Directory::Image(_) => disk::restore(machine, &images[&node]),
                Directory::Empty => disk::wipe(machine),
            }
            if directory != Directory::Own {
                let (fault, end_ns) = (Effect::RolledBack.on(node), starling_world::now());
                self.log(Disturbance { fault, start_ns: 0, end_ns });
            }
            match damage {
                None => {}
                Some(TableDamage::Blocks) => self.damage(node.0, node, Damage::Worn),
                Some(TableDamage::Footers) => {
                    for table in self.files(node, |name| name.ends_with(".sst")) {
                        let cut = disk::cut(machine, &table.path, table.durable.len() as u64 - 1);
                        cut.map_err(|error| error.to_string())?;
                    }
                }
            }
        }
        time::sleep(LOOK).await;
        Ok(())
    }

    async fn check_restored(
        &self,
        place: usize,
        nodes: &[Comeback],
        lives: &[Life],
    ) -> Result<(), String> {
        let deadline = time::now() + TIMEOUT;
        // An older image learns of its age from the first connection.
        time::sleep(Duration::from_secs(3)).await;
        for node in self.plan.node_numbers() {
            while self.cluster.has_unverified(node).await != Ok(false) {
                if time::now() >= deadline {
                    return Err(format!("{node} does not verify its copy in time"));
                }
                time::sleep(RETRY_AFTER).await;
            }
        }
        let keys: Vec<String> = lives.iter().map(|life| life.key.clone()).collect();
        let homes = self.cluster.homes(&keys).await?;
        for (at, (life, homes)) in lives.iter().zip(homes).enumerate() {
            let read = Request::get(format!("/v1/kv/{}?r=all&sloppy=false", life.key));
            let shown = self.insist(place, at, read).await?;
            let replicas = nodes.iter().filter(|comeback| homes.contains(&comeback.node));
            life.check(&replicas.copied().collect::<Vec<_>>(), shown)?;
        }
        Ok(())
    }

    /// Sends `request` to the `turn`th node until it succeeds. Returns the newest round among the
    /// values in the response.
    async fn insist(
        &self,
        place: usize,
        turn: usize,
        request: Request,
    ) -> Result<Option<u8>, String> {
        let node = NodeNo::at_index(turn % self.plan.nodes.len());
        let deadline = time::now() + TIMEOUT;
        loop {
            match self.cluster.send(place, node, request.clone(), TIMEOUT).await {
                Some(response) if matches!(response.status, 200 | 204 | 300 | 404) => {
                    let body = String::from_utf8_lossy(&response.body);
                    return Ok((0..ROUNDS).rfind(|round| body.contains(&format!("[{round},\""))));
                }
                other if time::now() >= deadline => {
                    return Err(format!("{} {} fails: {other:?}", request.method, request.target));
                }
                Some(_) | None => time::sleep(RETRY_AFTER).await,
            }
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
