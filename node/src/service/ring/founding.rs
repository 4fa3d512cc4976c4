//! Finds the ring that this node serves when it starts.
//!
//! ```text
//! the data folder knows a ring       that one; gossip brings a later one
//! another member has a ring          its ring
//! the file lists founders            the first founder builds the ring, and the others fetch it
//! the file lists none                the node waits until it hears of a member that has a ring
//! ```
//!
//! Founders tell their zones and vnodes themselves, and may tell others later. The ring keeps the
//! first ones; `starling cluster` changes them. A list of `members` names them in the file.

use std::time::Duration;

use super::first_holdings;
use super::following::fetch_ring;
use super::outdated::Outdated;
use crate::config::{self, Config};
use crate::domain::event;
use crate::domain::membership::MemberInfo;
use crate::domain::recovery::Evidence;
use crate::domain::ring::admission::{self, Admission, Seat};
use crate::domain::ring::founding::builds_first_ring;
use crate::domain::ring::handover::Role;
use crate::domain::ring::vote::Acceptor;
use crate::domain::ring::{Member, Ring, RingError, RingNumber, RingRecord};
use crate::rpc::Peers;
use crate::rpc::message::RequestHead;
use crate::runtime::time;
use crate::service::cluster::calls::{self, Distance};
use crate::service::gossip::Gossip;
use crate::storage::ring_file::{self, RingState};
use crate::storage::{Engine, OpenError};

/// Time between two looks at what other members have.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Time for an answer of a member.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// The node has no ring to serve. The data folder did not change.
#[derive(Debug, thiserror::Error)]
pub enum FoundingError {
    /// The configuration belongs to another cluster than the data folder. Restore the old settings,
    /// or use another folder.
    #[error(
        "the data folder {folder} belongs to a cluster that began otherwise, so its keys would not \
         be found. {changes}. Put the old values back: they never change. To add or remove nodes, \
         use `starling cluster`"
    )]
    OtherRing {
        /// The data folder.
        folder: String,
        /// Each changed setting, with both values.
        changes: String,
    },
    /// The recorded ring cannot be read.
    #[error(
        "cannot read the ring of the data folder: {0}. Remove the file `ring` and start again: the \
         node gets the ring from the others, and compares its data with them"
    )]
    Unreadable(OpenError),
    /// The ring cannot be recorded.
    #[error("cannot record the ring in the data folder: {0}")]
    Write(#[source] std::io::Error),
    /// No ring can be built from the members.
    #[error("cannot build a ring of these members: {0}")]
    Ring(#[from] RingError),
}

/// Reads what the data folder knows of the ring; `None` for a new folder.
///
/// # Errors
/// [`FoundingError::OtherRing`] if the configuration belongs to another cluster, or
/// [`FoundingError::Unreadable`].
pub(crate) async fn recorded_ring(config: &Config) -> Result<Option<RingState>, FoundingError> {
    let recorded = ring_file::load(&config.data).await.map_err(FoundingError::Unreadable)?;
    let Some(recorded) = recorded else { return Ok(None) };
    let record = &recorded.record;
    let mut changes = Vec::new();
    let founders = config.founder_names();
    if !founders.is_empty() && founders != record.founders {
        let setting = if config.members.is_empty() { "founders" } else { "members" };
        let (was, is) = (record.founders.join(", "), founders.join(", "));
        changes.push(format!("{setting}: {was}; now: {is}"));
    }
    // A node that joined a cluster has these numbers from there.
    if !founders.is_empty() {
        let (was, is) = (record.partitions, config.ring.partitions);
        if was != is {
            changes.push(format!("ring.partitions: {was}; now: {is}"));
        }
        // A datacenter has no more replicas than nodes.
        let n = usize::from(config.replication.n);
        let founding = record.members.iter().filter(|member| founders.contains(&member.name));
        let inside = |name: &String| founding.clone().filter(|at| at.datacenter == *name).count();
        let copies: usize = record.datacenters.iter().map(|name| n.min(inside(name))).sum();
        let (was, is) = (record.replicas.len(), copies);
        // Operators may have changed it since.
        if was != is && record.resized == 0 {
            changes.push(format!("replication.n: {was}; now: {is}"));
        }
    }
    if changes.is_empty() {
        return Ok(Some(recorded));
    }
    let folder = config.data.display().to_string();
    Err(FoundingError::OtherRing { folder, changes: changes.join(". ") })
}

/// Finds the ring, and what this node holds of it. Records both in the data folder.
///
/// # Errors
/// [`FoundingError`].
pub(crate) async fn find_ring(
    config: &Config,
    engine: &Engine,
    gossip: &Gossip,
    peers: &Peers,
    recorded: Option<RingState>,
) -> Result<RingState, FoundingError> {
    let folder = engine.identity().node;
    let has_data = engine.stats().keys > 0;
    // Data without a ring file may be from a directory that earlier rings name.
    let has_new_id = recorded.is_some() || !has_data;
    let (record, before) = match recorded {
        Some(state) if state.folder == folder => return review(config, engine, state).await,
        // The folder is an older copy. Others may have a later ring, and hold what it held.
        Some(RingState { record, holdings, .. }) => {
            (newer_ring(gossip, peers, record.number).await.unwrap_or(record), holdings)
        }
        None => {
            engine.note_evidence(Evidence::NoRing);
            engine.save_directory().await.map_err(FoundingError::Write)?;
            (first_ring(config, gossip, peers).await?, Vec::new())
        }
    };
    let ring = Ring::new(record);
    let me = ring.index_of(&config.node);
    let mut holdings = first_holdings(&ring, me, has_data.then_some(&before[..]));
    let awaited =
        if has_new_id { Admission::AwaitedWithNewId } else { Admission::AwaitedWithOldId };
    let seat = Seat { node: me, directory: folder, admission: awaited };
    let admission = seat.begin(ring.record(), &mut holdings);
    engine.set_admission(admission).await.map_err(FoundingError::Write)?;
    let acceptor = Acceptor::default();
    let state = RingState { folder, record: ring.record().clone(), acceptor, holdings };
    ring_file::save(&config.data, &state).await.map_err(FoundingError::Write)?;
    for (partition, holding) in (0..).zip(&state.holdings).filter(|_| event::ARE_READ) {
        if holding.role == Role::Released {
            event::ReplicaOutdated { partition }.note();
        }
    }
    if ring.number().era > 0 {
        event::StartedInLaterEra { ring: ring.number() }.note();
    }
    event::RingAdopted { ring: ring.number(), digest: event::Hash(ring.digest()) }.note();
    Ok(state)
}

/// Gives up the replicas of `state` that the folder may no longer serve.
async fn review(
    config: &Config,
    engine: &Engine,
    mut state: RingState,
) -> Result<RingState, FoundingError> {
    let ring = Ring::new(state.record.clone());
    let holdings = (0..).zip(state.holdings.iter().copied());
    let place = (&ring, ring.index_of(&config.node));
    let outdated =
        Outdated::find(engine, place, holdings, false).await.map_err(FoundingError::Write)?;
    if !outdated.is_empty() {
        (0..).zip(&mut state.holdings).for_each(|(at, holding)| outdated.apply(at, holding));
        ring_file::save(&config.data, &state).await.map_err(FoundingError::Write)?;
        outdated.note_released();
    }
    Ok(state)
}

/// Finds the ring of a node whose folder knows none.
async fn first_ring(
    config: &Config,
    gossip: &Gossip,
    peers: &Peers,
) -> Result<RingRecord, FoundingError> {
    let founders = config.founder_names();
    let others: Vec<&str> =
        founders.iter().map(String::as_str).filter(|name| *name != config.node).collect();
    loop {
        if let Some(record) = newer_ring(gossip, peers, RingNumber::default()).await {
            return Ok(record);
        }
        if builds_first_ring(&config.node, &founders, |name| gossip.has_no_ring(name)) {
            return build(config, &gossip.heard(&founders).await);
        }
        if founders.first() == Some(&config.node) {
            gossip.ask_for_ring(&others).await;
        }
        time::sleep(LOOK_EVERY).await;
    }
}

/// Builds the first ring. `founders`: what each tells about itself.
fn build(config: &Config, founders: &[MemberInfo]) -> Result<RingRecord, FoundingError> {
    let members: Vec<Member> = if config.members.is_empty() {
        founders.iter().map(founder).collect()
    } else {
        config.members.iter().map(listed).collect()
    };
    let ring = Ring::build(&members, config.ring.partitions, usize::from(config.replication.n))?;
    let directory = |name: &str| Some(founders.iter().find(|info| *info.name == *name)?.node);
    let voters = admission::present_voters(ring.record(), directory);
    event::FirstRingBuilt.note();
    Ok(RingRecord { voters, ..ring.record().clone() })
}

/// Gets a ring later than `known` from a member that has the newest one, and waits for one that is
/// still starting. `None`: no process is heard that has such a ring.
async fn newer_ring(gossip: &Gossip, peers: &Peers, known: RingNumber) -> Option<RingRecord> {
    let mut turn = 0;
    loop {
        let (number, mut names) = gossip.ring_sources();
        if number <= known {
            return None;
        }
        if names.is_empty() {
            time::sleep(LOOK_EVERY).await;
            continue;
        }
        // Any of them may be down by now.
        turn += 1;
        let name = names.swap_remove(turn % names.len());
        let address = gossip.member(&name).map(|view| view.info.rpc).unwrap_or_default();
        let peer = peers.connect(&name, &address);
        peer.set_address(&address);
        let deadline = calls::peer_deadline(&peer, Distance::Remote, ANSWER_WITHIN);
        match fetch_ring(&peer, RequestHead { request_id: 0, deadline }).await {
            Ok(ring) => return Some(ring),
            Err(error) => {
                tracing::debug!(from = %name, %error, "cannot get the ring: trying again");
                time::sleep(LOOK_EVERY).await;
            }
        }
    }
}

fn founder(info: &MemberInfo) -> Member {
    Member {
        name: info.name.to_string(),
        zone: info.zone.to_string(),
        datacenter: info.datacenter.to_string(),
        vnodes: info.vnodes,
    }
}

fn listed(member: &config::Member) -> Member {
    let config::Member { name, zone, datacenter, vnodes, .. } = member.clone();
    Member { name, zone, datacenter, vnodes }
}
