//! Identities of this process and of its peers, and what each has seen of the other.
//!
//! A node's id and generation are in its data folder. The generation rises at every start, and now
//! and then while the process runs. If a folder is replaced by an older copy, the node starts with
//! a generation that other nodes know already, from another process. So each side of a handshake
//! sends the newest generation that it has seen of the other, and `LocalInfo::is_outdated_by`
//! compares.
//!
//! A node that learns so that it is outdated completes no handshake until it has marked its data as
//! unverified. The sightings are bounded: a node that lacks one cannot warn, but nothing breaks.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::atomic::AtomicU32;
use std::sync::{Arc, Mutex};

use rand::Rng as _;
use tokio::sync::Notify;

use super::changes::Changes;
use super::introduction::NAME_BYTES_MAX;
use super::lock;
use crate::notice::Notices;
use crate::terms::PolicyTerms;
use crate::tls::Tls;
use starling_domain::causality::NodeId;
use starling_domain::formats::FormatLevel;
use starling_domain::membership::ClusterId;
use starling_domain::ring::RingNumber;
use starling_runtime::rng;

/// Limit of the names, and of the ids, that are remembered.
pub(super) const REMEMBERED_MAX: usize = 4096;

/// A process of a node, as other nodes have seen it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sighting {
    /// The id of its data folder.
    pub node: NodeId,
    /// The folder's generation when the process began to serve.
    pub generation: u64,
    /// The process's own random number.
    pub process: u64,
}

impl Sighting {
    /// True if `other` began on an older copy of this process's data folder.
    pub(super) fn outdates(&self, other: &Self) -> bool {
        self.node == other.node
            && self.generation >= other.generation
            && self.process != other.process
    }
}

/// What gossip knows of the members.
pub trait Directory: Send + Sync {
    /// The last address of the member `name`.
    fn address(&self, name: &str) -> Option<SocketAddr>;

    /// The id of this node's cluster; `None`: it has none yet.
    fn cluster_id(&self) -> Option<ClusterId>;

    /// True if a connection with this process may go on, although only one side has an id.
    fn vouches_for(&self, name: &str, seen: &Sighting) -> bool;

    /// Takes note that the member `name` has the ring `number`, and its `digest` if that is known.
    fn note_ring(&self, name: &str, number: RingNumber, digest: Option<u64>);
}

/// The identity of this process, and the peers that it has met. Clones share the latter.
#[derive(Clone)]
pub struct LocalInfo {
    cluster: Arc<str>,
    name: Arc<str>,
    sighting: Sighting,
    policies: u64,
    terms: Arc<PolicyTerms>,
    met: Arc<Mutex<Met>>,
    /// Wakes the task that waits in [`outdated`](Self::outdated).
    warned: Arc<Notify>,
    /// Counts the connections that peers made to this node.
    arrivals: Arc<Changes>,
    /// The fence of this node's ring.
    fence: Arc<AtomicU32>,
    notices: Arc<Notices>,
    /// Encrypts connections. `None`: they are not encrypted.
    tls: Option<Tls>,
    pub(super) directory: Option<Arc<dyn Directory>>,
}

impl fmt::Debug for LocalInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { cluster, name, sighting, .. } = self;
        write!(f, "{name} of {cluster}: {sighting:?}")
    }
}

impl LocalInfo {
    /// Makes the identity of member `name` of `cluster`, whose data folder holds `node` and
    /// `generation`. Draws the process's random number.
    ///
    /// # Panics
    /// If a name is longer than [`NAME_BYTES_MAX`], which no peer would accept.
    pub fn new(cluster: &str, name: &str, node: NodeId, generation: u64) -> Self {
        assert!(cluster.len() <= NAME_BYTES_MAX, "cluster name is too long: {cluster}");
        assert!(name.len() <= NAME_BYTES_MAX, "member name is too long: {name}");
        let process = FormatLevel::CURRENT.nonce(rng::fork("rpc process nonce").next_u64());
        let sighting = Sighting { node, generation, process };
        let (met, warned, arrivals, fence, terms) = Default::default();
        let (cluster, name) = (cluster.into(), name.into());
        Self {
            cluster,
            name,
            sighting,
            policies: 0,
            terms,
            met,
            warned,
            arrivals,
            fence,
            notices: Arc::default(),
            tls: None,
            directory: None,
        }
    }

    /// Encrypts all connections. Callers without the secret of the cluster are refused.
    pub fn with_tls(self, tls: Option<Tls>) -> Self {
        Self { tls, ..self }
    }

    /// Lets connections ask gossip.
    pub fn with_directory(self, directory: Arc<dyn Directory>) -> Self {
        Self { directory: Some(directory), ..self }
    }

    /// Sets what connections tell about this node's log.
    pub fn with_notices(self, notices: Notices) -> Self {
        Self { notices: Arc::new(notices), ..self }
    }

    /// What connections tell about this node, and what they have heard about its peers.
    pub fn notices(&self) -> &Arc<Notices> {
        &self.notices
    }

    /// What encrypts connections. `None`: they are not encrypted.
    pub fn tls(&self) -> Option<&Tls> {
        self.tls.as_ref()
    }

    /// Sets the [digest](starling_domain::policy::Policies::digest) of the conflict policies. Nodes
    /// with another digest get no data.
    pub fn with_policies(self, digest: u64) -> Self {
        Self { policies: digest, ..self }
    }

    /// Sets what handshakes do about peers with other policies.
    pub fn with_terms(self, terms: Arc<PolicyTerms>) -> Self {
        Self { terms, ..self }
    }

    pub(super) fn terms(&self) -> &PolicyTerms {
        &self.terms
    }

    /// Sets the process's random number, if gossip has sent one to other nodes already.
    pub fn with_process(mut self, process: u64) -> Self {
        self.sighting.process = process;
        self
    }

    /// The [fence](starling_domain::ring::RingRecord::fence) of this node's ring, which each
    /// request tells.
    pub fn fence(&self) -> Arc<AtomicU32> {
        self.fence.clone()
    }

    /// The digest of the conflict policies.
    pub fn policies(&self) -> u64 {
        self.policies
    }

    /// The cluster's name. Nodes of other clusters are refused.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The member's configured name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Id, generation and random number.
    pub fn sighting(&self) -> Sighting {
        self.sighting
    }

    /// True if `seen` proves that another process has run with this node's id and the same
    /// generation, or a newer one. The data folder is then an older copy, or is used twice.
    pub(crate) fn is_outdated_by(&self, seen: &Sighting) -> bool {
        seen.outdates(&self.sighting)
    }

    /// The process that was last seen as member `name`; `None`: none since this start.
    pub(crate) fn last_seen(&self, name: &str) -> Option<Sighting> {
        lock(&self.met).by_name.get(name).map(|member| member.last)
    }

    /// The process with the newest generation that was seen of `node`.
    pub(crate) fn newest_of(&self, node: NodeId) -> Option<Sighting> {
        lock(&self.met).by_node.get(&node).copied()
    }

    /// Remembers a process that gossip told of, now or before this start.
    pub fn remember(&self, seen: Sighting) {
        lock(&self.met).remember(seen);
    }

    /// From now on, a handshake fails if it shows a generation above `generation` that outdates
    /// this process.
    pub fn heed_warnings_above(&self, generation: u64) {
        let heeded = &mut lock(&self.met).heeded;
        *heeded = Some(generation).max(*heeded);
    }

    /// Waits until a handshake has failed for that, or a notice has said that the log is too short.
    /// Returns the generation that is outdated.
    pub async fn outdated(&self) -> u64 {
        self.warned.notified().await;
        lock(&self.met).warning
    }

    /// Passes on which ring the member `name` has. The caller holds no lock of a connection.
    pub(super) fn note_ring(&self, name: &str, number: RingNumber, digest: Option<u64>) {
        if let Some(directory) = &self.directory {
            directory.note_ring(name, number, digest);
        }
    }

    /// Takes a peer's word that this process began on an older copy of its directory.
    pub(super) fn take_warning(&self) {
        let mut met = lock(&self.met);
        if self.sighting.generation > met.warning {
            met.warning = self.sighting.generation;
            self.warned.notify_one();
        }
    }

    /// Takes what a peer has seen of this node. True if the handshake must fail.
    pub(super) fn is_warned(&self, seen: Option<Sighting>) -> bool {
        let mut met = lock(&self.met);
        let Some(heeded) = met.heeded else { return false };
        if let Some(seen) = seen.filter(|seen| self.is_outdated_by(seen))
            && seen.generation > met.warning
        {
            met.warning = seen.generation;
            self.warned.notify_one();
        }
        met.warning > heeded
    }

    /// Remembers that member `name` was seen.
    pub(super) fn meet(&self, name: &str, seen: Sighting) {
        let mut met = lock(&self.met);
        met.by_name.entry(name.to_owned()).or_insert(Member { last: seen, arrivals: 0 }).last =
            seen;
        met.remember(seen);
        if met.by_name.len() > REMEMBERED_MAX {
            met.by_name.pop_first();
        }
    }

    /// Counts a connection that member `name` made to this node: the member is up.
    pub(super) fn note_arrival(&self, name: &str) {
        if let Some(member) = lock(&self.met).by_name.get_mut(name) {
            member.arrivals += 1;
        }
        self.arrivals.add();
    }

    /// Number of connections that member `name` made to this node.
    pub(super) fn arrivals(&self, name: &str) -> u64 {
        lock(&self.met).by_name.get(name).map_or(0, |member| member.arrivals)
    }

    /// Waits until [`arrivals`](Self::arrivals) of member `name` is no longer `seen`.
    pub(super) async fn arrival(&self, name: &str, seen: u64) {
        let mut total = self.arrivals.count();
        while self.arrivals(name) == seen {
            total = self.arrivals.after(total).await;
        }
    }
}

#[derive(Default)]
struct Met {
    by_name: BTreeMap<String, Member>,
    by_node: BTreeMap<NodeId, Sighting>,
    /// The highest generation by which a peer has outdated this process; 0: none has.
    warning: u64,
    /// The highest such generation that the node has acted on; `None`: it acts on none.
    heeded: Option<u64>,
}

impl Met {
    fn remember(&mut self, seen: Sighting) {
        let newest = self.by_node.entry(seen.node).or_insert(seen);
        // Of two processes with one generation the first is kept, so that the second is warned.
        if newest.generation < seen.generation {
            *newest = seen;
        }
        if self.by_node.len() > REMEMBERED_MAX {
            self.by_node.pop_first();
        }
    }
}

struct Member {
    last: Sighting,
    /// Number of connections that it made to this node.
    arrivals: u64,
}

/// The other side of a handshake that succeeded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerInfo {
    /// Its configured member name.
    pub name: Arc<str>,
    /// Its id, generation and random number.
    pub sighting: Sighting,
    /// Where its end of the connection is.
    pub addr: SocketAddr,
    /// The newest process of this node that it had seen before this connection; `None`: none. See
    /// `LocalInfo::is_outdated_by`.
    pub saw_us: Option<Sighting>,
}

#[cfg(test)]
#[cfg(not(madsim))]
mod tests {
    use super::*;

    fn seen(node: u64, generation: u64, process: u64) -> Sighting {
        Sighting { node: NodeId(node), generation, process }
    }

    #[test]
    fn newest_generation_and_its_first_process_are_kept() {
        let local = LocalInfo::new("c", "n1", NodeId(1), 5);
        local.meet("n2", seen(2, 4, 40));
        local.meet("n2", seen(2, 7, 70));
        local.meet("n2", seen(2, 7, 71));
        local.meet("n2", seen(2, 3, 30));
        assert_eq!(local.newest_of(NodeId(2)), Some(seen(2, 7, 70)));
        assert_eq!(local.last_seen("n2"), Some(seen(2, 3, 30)));
        assert_eq!(local.last_seen("n3"), None);
    }

    #[test]
    fn older_copy_of_a_folder_is_detected() {
        let local = LocalInfo::new("c", "n1", NodeId(1), 5);
        let own = local.sighting();
        assert!(!local.is_outdated_by(&own), "that is this very process");
        assert!(!local.is_outdated_by(&seen(1, 4, 9)), "an earlier start of this folder");
        assert!(local.is_outdated_by(&seen(1, 5, own.process ^ 1)), "the same start twice");
        assert!(
            local.is_outdated_by(&seen(1, 6, own.process ^ 1)),
            "a start that this folder does not know"
        );
        assert!(!local.is_outdated_by(&seen(2, 9, 9)), "the folder that was here before");
    }

    #[test]
    fn remembered_names_and_ids_are_bounded() {
        let local = LocalInfo::new("c", "n1", NodeId(1), 5);
        for i in 0..REMEMBERED_MAX as u64 + 10 {
            local.meet(&format!("n{i}"), seen(i, 1, 1));
        }
        assert_eq!(lock(&local.met).by_name.len(), REMEMBERED_MAX);
        assert_eq!(lock(&local.met).by_node.len(), REMEMBERED_MAX);
    }
}
