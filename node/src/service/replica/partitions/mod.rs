//! The partitions of the ring: which replica of each this node holds, and who may use it.
//!
//! A request is answered only if this node [holds](crate::domain::ring::handover) the replica that
//! it names. That is checked under the lock under which the data changes. So once a replica is
//! given away, no write can reach it here, and none is missing where it went.
//!
//! The next holder of a replica has to copy what clients write meanwhile. Where they write all the
//! time it would never have the last write. So the holder [lets writes
//! wait](Partitions::pause_writes) for a moment.
//!
//! The same lock guards the hash tree of the partition, which `trees` builds and changes.

mod trees;

use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use crate::domain::anti_entropy::PartitionRange;
use crate::domain::anti_entropy::partition_tree::PartitionTree;
use crate::domain::anti_entropy::tree::Tree;
use crate::domain::event;
use crate::domain::key::{Key, Token};
use crate::domain::refusal::Refusal;
use crate::domain::ring::handover::{Holding, Role};
use crate::domain::ring::{PartitionId, ReplicaId, Ring, RingNumber};
use crate::domain::tombstones::backlog::Backlog;
use crate::domain::tombstones::candidates::Candidates;
use crate::runtime::sync::lock;
use crate::runtime::time::Instant;
use crate::runtime::{mutant, time};
use crate::service::replica::watches::Watches;
use crate::storage::Engine;

/// Longest time for which writes of a partition wait until its next holder has the last one.
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// Time from one such pause to the next.
const PAUSE_EVERY: Duration = Duration::from_secs(5);
/// Time between two looks of a write that waits.
const PAUSE_LOOK: Duration = Duration::from_millis(2);

/// Which replicas a request may use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The named one, if this node holds it.
    Replica(ReplicaId),
    /// Any that this node holds.
    Held,
    /// Any that this node holds or copies.
    Copied,
    /// One that this node gave away, to remove its data.
    Released,
}

impl Access {
    fn allows(self, holding: Holding) -> bool {
        match (self, holding.role) {
            (Self::Replica(replica), Role::Receiving { .. })
                if mutant("receiver-answers-early") =>
            {
                holding.replica == replica
            }
            (Self::Replica(replica), _) => holding.serves(replica),
            (Self::Held | Self::Copied, Role::Serving { .. }) => true,
            (Self::Copied, Role::Receiving { .. }) => true,
            (Self::Released, role) => role == Role::Released,
            (Self::Held | Self::Copied, _) => false,
        }
    }
}

/// Notes that this node holds another replica of `partition` than before.
fn note_held(partition: u32, before: Option<ReplicaId>, after: Option<ReplicaId>) {
    if before == after {
        return;
    }
    if let Some(replica) = before {
        event::ReplicaLeft { partition, replica }.note();
    }
    if let Some(replica) = after {
        event::ReplicaHeld { partition, replica }.note();
    }
}

fn replica_ids(ring: &Ring) -> Vec<ReplicaId> {
    ring.record().replicas.iter().map(|replica| replica.id).collect()
}

/// All partitions of the ring, and the keys that may be collected in them.
#[derive(Debug)]
pub struct Partitions {
    by_number: Vec<Mutex<Partition>>,
    /// A token shifted right by this number of bits is its partition.
    shift: u32,
    /// Number of the ring, as a word, for refusals.
    ring: AtomicU64,
    /// The fence of that ring.
    fence: AtomicU32,
    /// The replicas of that ring. A node keeps one that a lower N has retired for a while.
    replicas: Mutex<Vec<ReplicaId>>,
    /// The count of damages at the last [check](Self::check_damage).
    damages: AtomicU64,
    /// Rises with each change of what this node holds.
    holdings_version: AtomicU64,
    /// Some partition may need a scan.
    wanting: AtomicBool,
    candidates: Mutex<Candidates>,
    backlog: Mutex<Backlog>,
    watches: Watches,
}

/// One partition.
#[derive(Debug)]
struct Partition {
    holding: Holding,
    /// The holder of this replica collects the partition's
    /// [tombstones](crate::service::repair::tombstones).
    driver: ReplicaId,
    tree: PartitionTree,
    /// When writes were last asked to wait.
    paused_at: Option<Instant>,
}

impl Partition {
    /// True if the data counts, or will.
    fn has_tree(&self) -> bool {
        match self.holding.role {
            Role::Serving { .. } | Role::Receiving { .. } | Role::HandingOver(_) => true,
            Role::Free | Role::Released | Role::Recovering => false,
        }
    }

    fn is_driver(&self) -> bool {
        self.holding.serves(self.driver)
    }
}

impl Partitions {
    /// No partitions, for a replica without a ring. Every request may use it.
    pub fn none() -> Self {
        Self {
            by_number: Vec::new(),
            shift: 0,
            ring: AtomicU64::new(0),
            fence: AtomicU32::new(0),
            replicas: Mutex::default(),
            damages: AtomicU64::new(0),
            holdings_version: AtomicU64::new(0),
            wanting: AtomicBool::new(false),
            candidates: Mutex::default(),
            backlog: Mutex::default(),
            watches: Watches::default(),
        }
    }

    /// The partitions of `ring`, of which this node holds `holdings`. From now on every write to
    /// `engine` must come with a [`change`](Self::change) of its tree.
    pub fn new(ring: &Ring, holdings: &[Holding], engine: &Engine) -> Self {
        // Read first, so that the next check finds all damage from now on.
        let damages = AtomicU64::new(engine.damages());
        let empty = engine.stats().keys == 0;
        let partition = |(number, holding): (u32, &Holding)| {
            let (first, last) = ring.token_range(PartitionId(number));
            let make = if empty { PartitionTree::empty } else { PartitionTree::new };
            let driver = ring.homes(PartitionId(number))[0].replica;
            let tree = make(PartitionRange::new(first, last));
            // In the first ring each node holds what the table says.
            if ring.number() > RingNumber::FIRST {
                note_held(number, None, holding.served());
            }
            Mutex::new(Partition { holding: *holding, driver, tree, paused_at: None })
        };
        Self {
            by_number: (0..).zip(holdings).map(partition).collect(),
            shift: 64 - ring.partitions().ilog2(),
            ring: AtomicU64::new(ring.number().word()),
            fence: AtomicU32::new(ring.record().fence()),
            replicas: Mutex::new(replica_ids(ring)),
            damages,
            holdings_version: AtomicU64::new(0),
            wanting: AtomicBool::new(!empty),
            candidates: Mutex::default(),
            backlog: Mutex::default(),
            watches: Watches::default(),
        }
    }

    /// The partitions that this node holds, ascending.
    pub fn all_held(&self) -> impl Iterator<Item = u32> + '_ {
        self.having(|holding| matches!(holding.role, Role::Serving { .. }))
    }

    /// The partitions that a new or old directory claims, and does not serve yet.
    pub fn all_claimed(&self) -> impl Iterator<Item = u32> + '_ {
        self.having(|holding| holding.role == Role::Recovering)
    }

    /// The partitions with this kind of holding, ascending.
    pub fn having<'a>(
        &'a self,
        is_wanted: impl Fn(&Holding) -> bool + 'a,
    ) -> impl Iterator<Item = u32> + 'a {
        let all = 0..self.by_number.len() as u32;
        all.filter(move |partition| is_wanted(&self.lock(*partition).holding))
    }

    fn lock(&self, partition: u32) -> MutexGuard<'_, Partition> {
        lock(&self.by_number[partition as usize])
    }

    /// The fence of the ring.
    pub(super) fn fence(&self) -> u32 {
        self.fence.load(Ordering::Acquire)
    }

    pub(super) fn partition_of(&self, token: Token) -> u32 {
        token.0.checked_shr(self.shift).unwrap_or(0) as u32
    }

    /// Number of partitions of the ring.
    pub fn count(&self) -> u32 {
        self.by_number.len() as u32
    }

    /// A number that rises with each change of what this node holds.
    pub(in crate::service) fn holdings_version(&self) -> u64 {
        self.holdings_version.load(Ordering::Acquire)
    }

    /// What this node holds of each partition.
    pub fn holdings(&self) -> Vec<Holding> {
        (0..self.by_number.len() as u32).map(|partition| self.holding(partition)).collect()
    }

    /// What this node holds of `partition`.
    pub fn holding(&self, partition: u32) -> Holding {
        self.lock(partition).holding
    }

    /// Changes what this node holds of `partition`, with a look at its tree. No write comes
    /// between. Returns the result of `change`.
    pub(crate) fn change_holding<T>(
        &self,
        partition: u32,
        change: impl FnOnce(&mut Holding, Option<&Tree>) -> T,
    ) -> T {
        let mut held = self.lock(partition);
        let before = held.holding;
        let Partition { holding, tree, .. } = &mut *held;
        let changed = change(holding, tree.tree());
        let after = *holding;
        if before == after {
            return changed;
        }
        self.holdings_version.fetch_add(1, Ordering::AcqRel);
        note_held(partition, before.served(), after.served());
        self.watches.wake_all(|key| self.partition_of(key.token()) == partition);
        match after.role {
            // All data was removed before.
            Role::Free | Role::Receiving { .. } if before.role == Role::Released => {
                held.tree = PartitionTree::empty(*held.tree.range());
            }
            Role::Released => held.tree.discard(),
            Role::Receiving { .. } if held.tree.needs_build() => {
                self.wanting.store(true, Ordering::Release);
            }
            Role::Serving { .. } if !matches!(before.role, Role::Serving { .. }) => {
                // Its tombstones may be this node's to collect now.
                held.tree.request_rescan();
                self.wanting.store(true, Ordering::Release);
            }
            Role::Free
            | Role::Serving { .. }
            | Role::Receiving { .. }
            | Role::HandingOver(_)
            | Role::Recovering => {}
        }
        changed
    }

    /// Lets writes of `partition` wait for a moment, so that its next holder can copy the last one.
    /// Does nothing if they had to wait a short time ago.
    pub fn pause_writes(&self, partition: u32) {
        let now = time::now();
        let mut held = self.lock(partition);
        if held.paused_at.is_none_or(|at| now.since(at) >= PAUSE_EVERY) {
            held.paused_at = Some(now);
            event::WritesPaused { partition }.note();
        }
    }

    /// Waits until the partition of `token` takes writes, or has moved to its next holder.
    pub async fn writable(&self, token: Token) {
        if self.by_number.is_empty() {
            return;
        }
        loop {
            let (paused_at, role) = {
                let held = self.lock(self.partition_of(token));
                (held.paused_at, held.holding.role)
            };
            let is_paused = paused_at.is_some_and(|at| time::now().since(at) < PAUSE_MAX);
            if !is_paused || !matches!(role, Role::Serving { .. }) {
                return;
            }
            time::sleep(PAUSE_LOOK).await;
        }
    }

    /// Takes a newer ring, for refusals and for the collection of tombstones.
    pub fn set_ring(&self, ring: &Ring) {
        self.ring.store(ring.number().word(), Ordering::Release);
        self.fence.store(ring.record().fence(), Ordering::Release);
        *lock(&self.replicas) = replica_ids(ring);
        for partition in 0..self.by_number.len() as u32 {
            let driver = ring.homes(PartitionId(partition))[0].replica;
            let mut held = self.lock(partition);
            if std::mem::replace(&mut held.driver, driver) != driver && held.is_driver() {
                event::CollectorChanged { partition }.note();
                // Its tombstones are this node's to collect now.
                held.tree.request_rescan();
                self.wanting.store(true, Ordering::Release);
            }
        }
    }

    /// True if this node holds `partition`.
    pub fn is_held(&self, partition: u32) -> bool {
        (partition as usize) < self.by_number.len()
            && matches!(self.holding(partition).role, Role::Serving { .. })
    }

    /// The replica that this node holds of the partition of `token`.
    pub fn held(&self, token: Token) -> Option<ReplicaId> {
        if self.by_number.is_empty() {
            return None;
        }
        let holding = self.lock(self.partition_of(token)).holding;
        holding.served()
    }

    /// True if this node has no part in the partition of `token`, and has removed its data.
    pub(in crate::service) fn is_free(&self, token: Token) -> bool {
        !self.by_number.is_empty() && self.holding(self.partition_of(token)).role == Role::Free
    }

    /// Checks that a request with `access` may read the partition of `token`. It must ask before it
    /// reads and after that.
    ///
    /// # Errors
    /// [`Refusal::NotHolder`].
    pub(crate) fn check_access(&self, token: Token, access: Access) -> Result<(), Refusal> {
        if self.by_number.is_empty() || access.allows(self.lock(self.partition_of(token)).holding) {
            return Ok(());
        }
        Err(self.not_holder())
    }

    /// Checks that a write of `token` stays in this node's replica, or goes wherever that goes.
    /// Only then may its hint be removed. A retired replica is deleted with all that it has.
    pub(in crate::service) fn check_lasting(&self, token: Token) -> Result<(), Refusal> {
        let is_lasting = |held: ReplicaId| {
            lock(&self.replicas).contains(&held) || mutant("hint-ends-at-a-retired-replica")
        };
        if self.by_number.is_empty() || self.held(token).is_some_and(is_lasting) {
            return Ok(());
        }
        Err(self.not_holder())
    }

    /// Refuses a request for a replica that this node does not hold.
    pub(crate) fn not_holder(&self) -> Refusal {
        Refusal::NotHolder { ring: RingNumber::of_word(self.ring.load(Ordering::Acquire)) }
    }

    /// The requests that wait for a write.
    pub fn watches(&self) -> &Watches {
        &self.watches
    }

    /// How the collection keeps up.
    pub(crate) fn backlog(&self) -> MutexGuard<'_, Backlog> {
        lock(&self.backlog)
    }

    /// The keys that this node may have to collect.
    pub fn candidates(&self) -> MutexGuard<'_, Candidates> {
        lock(&self.candidates)
    }
}

/// The upper bound of all keys with the token `last` or a lower one.
pub(in crate::service) fn up_to(last: Token) -> Bound<Key> {
    last.0.checked_add(1).map_or(Bound::Unbounded, |next| Bound::Excluded(Key::lowest(Token(next))))
}
