//! The members that hold data or may get some, in the file `members.json` of the data folder. In a
//! very small cluster it has proxies too. It always has this node, so that a restart needs no DNS.
//!
//! It holds their last addresses, so nodes can restart in any order and while others are down. The
//! file is replaced as a whole: written under another name, synced, renamed. This is repeated when
//! a member has moved or the ring has changed (`follow`). Else a node that was down while all
//! others moved would find none.
//!
//! It also holds the newest [generation](super::generation) of each data folder that the members
//! have had, and [how far](crate::rpc::notice) its log had come. So an older copy of a folder is
//! recognized even after all nodes were stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Value, json};

use super::Gossip;
use super::generation::LEAP;
use crate::domain::causality::NodeId;
use crate::domain::event;
use crate::domain::formats::FormatLevel;
use crate::domain::membership::{Health, MemberInfo};
use crate::domain::ring::RingNumber;
use crate::rpc::identity::{LocalInfo, Sighting};
use crate::rpc::notice::{Notices, Reached};
use crate::runtime::fs::{self, File, OpenMode};
use crate::runtime::{mutant, time};
use crate::service::cluster::Cluster;

const NAME: &str = "members.json";
const NEW_NAME: &str = "members.json.new";
const VERSION: u64 = 1;

/// Shortest time between two replacements of the file, unless a new member can hold data.
const SAVE_EVERY: Duration = Duration::from_secs(1);

/// The same if only generations or logs have risen. Well below the quiet time of a tombstone.
const SAVE_GENERATIONS_EVERY: Duration = Duration::from_secs(3);

/// The same for each member while replicas move. A disk image from before a hand-over would serve
/// the replica again, if all nodes lost the generation that followed.
const SAVE_HAND_OVERS_EVERY: Duration = Duration::from_millis(20);

/// The most data folders whose generations are saved.
const SEEN_MAX: usize = 2048;

/// The newest process of each data folder.
type Seen = BTreeMap<NodeId, Sighting>;

/// What this node knows about the age of the data folders of others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Ages {
    seen: Seen,
    logs: BTreeMap<NodeId, Reached>,
}

/// The file has at least so many members, if there are any: proxies fill it up. A node that starts
/// alone, and knows of one other member only, takes that one for down without asking a third
/// (`seeds/restarted-alone-with-one-member-known.json`).
const MEMBERS_MIN: usize = 3;

/// The file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum RosterError {
    /// The disk failed.
    #[error("{0}")]
    Disk(#[from] io::Error),
    /// The file has another content than expected.
    #[error(
        "{NAME} in the data folder is damaged ({0}): remove it, and the node asks the others again"
    )]
    Damaged(String),
}

/// Path of the file in a data folder.
pub fn path(folder: &Path) -> PathBuf {
    folder.join(NAME)
}

/// Reads the members. Empty if there is no file yet.
///
/// # Errors
/// [`RosterError`].
pub async fn load(folder: &Path) -> Result<Vec<MemberInfo>, RosterError> {
    Ok(load_all(folder).await?.0)
}

/// Tells `local` the generations and logs that were saved, so that it warns older copies.
pub(crate) async fn recall(folder: &Path, local: &LocalInfo) -> Result<(), RosterError> {
    let (_, ages) = load_all(folder).await?;
    for seen in ages.seen.into_values() {
        local.remember(seen);
    }
    local.notices().recall(ages.logs);
    Ok(())
}

/// Saves how far the logs of peers have come by now. Nothing else may write the file meanwhile.
pub(crate) async fn save_logs(folder: &Path, notices: &Notices) -> Result<(), RosterError> {
    let (members, saved) = load_all(folder).await?;
    let logs = notices.of_peers();
    if logs != saved.logs {
        save_all(folder, &members, &Ages { logs, ..saved }).await?;
    }
    Ok(())
}

async fn load_all(folder: &Path) -> Result<(Vec<MemberInfo>, Ages), RosterError> {
    let file = match File::open(&folder.join(NAME), OpenMode::Read).await {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Default::default()),
        Err(error) => return Err(error.into()),
    };
    let length = usize::try_from(file.len().await?).unwrap_or(usize::MAX);
    let bytes = file.read_at(0, length.min(16 << 20)).await?;
    let value: Value =
        serde_json::from_slice(&bytes).map_err(|error| RosterError::Damaged(error.to_string()))?;
    read(&value)
        .zip(read_ages(&value))
        .ok_or_else(|| RosterError::Damaged("a field is missing or has a wrong type".to_owned()))
}

/// Writes `members`, durably when this returns.
///
/// # Errors
/// The disk's error. The old file is still there then.
pub async fn save(folder: &Path, members: &[MemberInfo]) -> io::Result<()> {
    save_all(folder, members, &Ages::default()).await
}

async fn save_all(folder: &Path, members: &[MemberInfo], ages: &Ages) -> io::Result<()> {
    let path = folder.join(NAME);
    let new = folder.join(NEW_NAME);
    match fs::remove_file(&new).await {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let text = serde_json::to_vec_pretty(&write(members, ages))?;
    let file = File::open(&new, OpenMode::CreateNew).await?;
    file.write_all_at_and_sync(0, Bytes::from(text)).await?;
    drop(file);
    fs::rename(&new, &path).await?;
    fs::sync_dir(folder).await?;
    starling_storage::witness::trust(crate::domain::event::Promise::STATE, &path);
    Ok(())
}

/// Saves the members of the ring again when one has moved, or the ring has changed. Never returns.
/// Dropping it leaves the old file or the new one. Tells `local` the newest process of each data
/// folder.
pub(crate) async fn follow(
    folder: PathBuf,
    cluster: Arc<Cluster>,
    gossip: Gossip,
    local: LocalInfo,
) {
    let (mut saved, mut ages) = load_all(&folder).await.unwrap_or_default();
    let mut saved_ages = ages.clone();
    let mut saved_at = time::now();
    loop {
        let view = cluster.view();
        let heard = gossip.members();
        for view in heard.iter().filter(|view| !view.is_self && view.health == Health::Up) {
            note_seen(&mut ages.seen, &saved, &view.info);
        }
        for seen in ages.seen.values() {
            local.remember(*seen);
        }
        if !mutant("logs-of-peers-are-not-saved") {
            ages.logs = local.notices().of_peers();
        }
        let owners: Vec<&str> = view.owners().into_iter().map(|node| view.name(node)).collect();
        let known = heard.iter().filter(|view| view.health != Health::Unknown);
        let mut members = members_to_save(&owners, known.map(|view| &view.info).collect(), &saved);
        let own = heard.iter().find(|view| view.is_self && !mutant("proxy-forgets-its-address"));
        members.extend(own.map(|view| (&*view.info.name, &view.info)));
        let listed: BTreeSet<String> = members.keys().map(|name| (*name).to_owned()).collect();
        let members: Vec<MemberInfo> = members.into_values().cloned().collect();
        let mut every = SAVE_GENERATIONS_EVERY;
        let has_generations = ages.seen != saved_ages.seen;
        if !view.ring().record().is_closed() && !mutant("hand-over-is-remembered-late") {
            every = every.min(SAVE_HAND_OVERS_EVERY * members.len().max(1) as u32);
        }
        let unsaved_for = time::now().since(saved_at);
        let is_due = has_generations && unsaved_for >= every
            || ages.logs != saved_ages.logs && unsaved_for >= SAVE_GENERATIONS_EVERY;
        if is_due || members.iter().map(place).ne(saved.iter().map(place)) {
            match save_all(&folder, &members, &ages).await {
                Ok(()) => (saved, saved_ages, saved_at) = (members, ages.clone(), time::now()),
                Err(error) => {
                    tracing::warn!(%error, "cannot save the addresses of members: trying again");
                    every = SAVE_EVERY;
                }
            }
        }
        // A node can be ready while it knows only its seeds. If it crashed before it had saved the
        // other owners and the spare nodes, it would depend on those seeds at its next start.
        let is_new = |name: &str| {
            !listed.contains(name)
                && (owners.contains(&name) || !mutant("spare-nodes-are-saved-late"))
        };
        tokio::select! {
            biased;
            name = gossip.new_storing_member(is_new) => {
                if owners.contains(&&*name) {
                    let unknown = owners.iter().filter(|owner| is_new(owner)).count();
                    event::OwnerSavedEarly { unknown }.note();
                }
            }
            () = ring_after(&cluster, view.ring().number()) => {}
            () = time::sleep(SAVE_EVERY.min(every)) => {}
        }
    }
}

/// Waits until the node has another ring than `known`.
async fn ring_after(cluster: &Cluster, known: RingNumber) {
    while cluster.view().ring().number() == known {
        cluster.changed().await;
    }
}

/// The members for the file, by name. A `saved` one stays while gossip has not `heard` it: after
/// the next restart, it may be the only one that runs.
fn members_to_save<'a>(
    owners: &[&str],
    heard: Vec<&'a MemberInfo>,
    saved: &'a [MemberInfo],
) -> BTreeMap<&'a str, &'a MemberInfo> {
    let heard_names: BTreeSet<&str> = heard.iter().map(|member| &*member.name).collect();
    let mut members = BTreeMap::new();
    let mut candidates = heard;
    for member in saved {
        if owners.contains(&&*member.name) {
            members.insert(&*member.name, member);
        } else if !heard_names.contains(&*member.name) && !mutant("unheard-members-are-not-saved") {
            candidates.push(member);
        }
    }
    let (spares, proxies): (Vec<_>, Vec<_>) =
        candidates.into_iter().partition(|member| member.vnodes > 0);
    members.extend(spares.into_iter().map(|member| (&*member.name, member)));
    let missing = MEMBERS_MIN.saturating_sub(members.len());
    members.extend(proxies.into_iter().take(missing).map(|member| (&*member.name, member)));
    members
}

/// Notes the generation of a `live` member. If it had another folder in `before`, that folder is
/// outdated from now on, even in its last state.
fn note_seen(seen: &mut Seen, before: &[MemberInfo], live: &MemberInfo) {
    if live.vnodes == 0 || mutant("generations-are-not-saved") {
        return;
    }
    let MemberInfo { node, generation, process, .. } = *live;
    if seen.get(&node).is_none_or(|known| known.generation < generation) {
        seen.insert(node, Sighting { node, generation, process });
    }
    let replaced = before.iter().find(|old| old.name == live.name && old.node != node);
    if let Some(old) = replaced.and_then(|old| seen.get_mut(&old.node)) {
        old.generation = old.generation.saturating_add(2 * LEAP);
    }
    if seen.len() > SEEN_MAX {
        seen.retain(|id, _| *id == node || before.iter().any(|member| member.node == *id));
    }
}

/// Where to find a member.
fn place(member: &MemberInfo) -> (&str, NodeId, SocketAddr, &str, &str, FormatLevel) {
    // A new level is saved too: it must be known while the member is down.
    let level = FormatLevel::of_nonce(member.process);
    (&member.name, member.node, member.gossip, &member.rpc, &member.http, level)
}

fn write(members: &[MemberInfo], ages: &Ages) -> Value {
    let one = |member: &MemberInfo| {
        json!({
            "name": &*member.name,
            "id": member.node.0.to_string(),
            "generation": member.generation,
            "gossip": member.gossip.to_string(),
            "rpc": &*member.rpc,
            "http": &*member.http,
            "zone": &*member.zone,
            "datacenter": &*member.datacenter,
            "vnodes": member.vnodes,
            "format_level": FormatLevel::of_nonce(member.process).0,
        })
    };
    let folder = |Sighting { node, generation, process }: &Sighting| json!({"id": node.0.to_string(), "generation": generation, "process": process.to_string()});
    let log = |(node, reached): (&NodeId, &Reached)| {
        let process = reached.process.to_string();
        json!({"id": node.0.to_string(), "process": process, "batch": reached.batch})
    };
    json!({
        "version": VERSION,
        "members": members.iter().map(one).collect::<Vec<_>>(),
        "seen": ages.seen.values().map(folder).collect::<Vec<_>>(),
        "logs": ages.logs.iter().map(log).collect::<Vec<_>>(),
    })
}

/// Reads the generations and the logs. Files of earlier releases lack them.
fn read_ages(value: &Value) -> Option<Ages> {
    let one = |seen: &Value| {
        let node = NodeId(seen["id"].as_str()?.parse().ok()?);
        let process = seen["process"].as_str()?.parse().ok()?;
        Some((node, Sighting { node, generation: seen["generation"].as_u64()?, process }))
    };
    let log = |log: &Value| {
        let node = NodeId(log["id"].as_str()?.parse().ok()?);
        let process = log["process"].as_str()?.parse().ok()?;
        Some((node, Reached { process, batch: log["batch"].as_u64()? }))
    };
    let seen = value["seen"].as_array().into_iter().flatten().map(one).collect::<Option<_>>()?;
    let logs = value["logs"].as_array().into_iter().flatten().map(log).collect::<Option<_>>()?;
    Some(Ages { seen, logs })
}

fn read(value: &Value) -> Option<Vec<MemberInfo>> {
    if value["version"].as_u64()? != VERSION {
        return None;
    }
    let one = |member: &Value| {
        Some(MemberInfo {
            name: member["name"].as_str()?.into(),
            node: NodeId(member["id"].as_str()?.parse().ok()?),
            generation: member["generation"].as_u64()?,
            process: FormatLevel(member["format_level"].as_u64().unwrap_or(0)).nonce(0),
            gossip: member["gossip"].as_str()?.parse().ok()?,
            rpc: member["rpc"].as_str()?.into(),
            http: member["http"].as_str()?.into(),
            zone: member["zone"].as_str()?.into(),
            datacenter: member["datacenter"].as_str()?.into(),
            vnodes: u32::try_from(member["vnodes"].as_u64()?).ok()?,
            load: 0,
        })
    };
    value["members"].as_array()?.iter().map(one).collect()
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;
    use crate::runtime::task;

    fn member(name: &str, vnodes: u32) -> MemberInfo {
        MemberInfo {
            name: name.into(),
            node: NodeId(u64::MAX),
            generation: 3,
            process: FormatLevel::CURRENT.nonce(0),
            gossip: "[::1]:7001".parse().unwrap(),
            rpc: "db-1.internal:7001".into(),
            http: "db-1.internal:8001".into(),
            zone: "z".into(),
            datacenter: "d".into(),
            vnodes,
            load: 0,
        }
    }

    #[test]
    fn generations_never_fall_and_a_replaced_folder_is_outdated() {
        let first = MemberInfo { process: 7, ..member("a", 1) };
        let before = [first.clone()];
        let mut seen = Seen::new();
        note_seen(&mut seen, &before, &first);
        note_seen(&mut seen, &before, &MemberInfo { generation: 2, process: 8, ..first.clone() });
        assert_eq!(seen[&first.node], Sighting { node: first.node, generation: 3, process: 7 });
        note_seen(&mut seen, &before, &MemberInfo { node: NodeId(1), ..first.clone() });
        assert!(seen[&first.node].generation > first.generation + LEAP);
        let logs = [(first.node, Reached { process: u64::MAX, batch: 9 })].into();
        let ages = Ages { seen, logs };
        assert_eq!(read_ages(&write(&before, &ages)), Some(ages));
    }

    #[test]
    fn saved_members_are_loaded_and_damage_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path();
        task::block_on(1, async {
            assert!(load(path).await.unwrap().is_empty());
            for members in [vec![member("a", 1), member("b", 0)], vec![member("c", 4096)]] {
                save(path, &members).await.unwrap();
                assert_eq!(load(path).await.unwrap(), members);
            }
            for damage in
                ["", "{", "{}", r#"{"version":2,"members":[]}"#, r#"{"version":1,"members":[{}]}"#]
            {
                std::fs::write(path.join(NAME), damage).unwrap();
                let error = load(path).await.unwrap_err().to_string();
                assert!(error.contains("remove it"), "{error}");
            }
        })
        .unwrap();
    }

    #[test]
    fn a_saved_member_stays_until_it_is_heard_or_a_heard_proxy_takes_its_place() {
        let saved = [member("owner", 1), member("proxy", 0), member("spare", 1)];
        let after_hearing = |heard: &[MemberInfo]| -> Vec<MemberInfo> {
            let members = members_to_save(&["owner"], heard.iter().collect(), &saved);
            members.into_values().cloned().collect()
        };
        assert_eq!(after_hearing(&[]), saved);
        let newer = [member("owner", 2), member("second-proxy", 0), member("spare", 2)];
        assert_eq!(after_hearing(&newer), newer);
    }
}
