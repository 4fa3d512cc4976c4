//! The worker that moves replicas: copies those that the ring wants here, takes them over, and
//! removes the data of those that went.
//!
//! ```text
//! Receiving      copy from the holder ─ sync ─ ask to take over ─ given: verified, Serving
//! Serving        tell the holder before that the replica was taken
//! HandingOver    no word from the receiver for a second: ask it
//! Released       remove the data (removing)
//! ```
//!
//! [`domain::ring::handover`](crate::domain::ring::handover) has the rules. Copying is an exchange
//! of [anti-entropy](crate::service::repair::anti_entropy), at the pace that the governor allows.
//! So it goes on where it was after a restart, and costs nothing where both sides are equal.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::future::{self, BoxFuture};
use rand::Rng as _;

use super::fencing::Fencing;
use super::{ANSWER_WITHIN, RingKeeper, range_of};
use crate::domain::event;
use crate::domain::knob;
use crate::domain::ring::handover::{Holding, Outcome, Role, Verdict};
use crate::domain::ring::{NodeIndex, PartitionId, RingNumber};
use crate::rpc::CallError;
use crate::rpc::message::Call;
use crate::rpc::message::register::GetStanding;
use crate::rpc::message::ring::{PARTITIONS_MAX, TakeOver, Taken, TakenBy, Want, WasTaken};
use crate::runtime::sync::lock;
use crate::runtime::time::Instant;
use crate::runtime::{mutant, rng, time};
use crate::service::base::governor::Governor;
use crate::service::base::worker::{Progress, Status, Tasks, Worker, listed};
use crate::service::cluster::calls;

/// Time between two looks while something moves.
pub(super) const LOOK_EVERY: Duration = Duration::from_millis(50);
/// Longest time between two looks while nothing does.
const LOOK_MAX: Duration = Duration::from_secs(1);
/// After this time without a word, a receiver is asked whether it took a replica.
const SILENCE_MAX: Duration = Duration::from_secs(1);
/// Partitions that are copied from one node before they are taken over.
pub(super) const BATCH: usize = 64;
/// Number of partitions whose writes wait at the same time, until the last ones are copied.
const BUSY_BATCH: usize = 8;

/// The worker that moves replicas.
pub struct Transfer {
    keeper: Arc<RingKeeper>,
    tasks: Tasks,
}

/// State of the tasks.
pub(super) struct Mover {
    pub(super) keeper: Arc<RingKeeper>,
    pub(super) governor: Arc<Governor>,
    tokens: std::sync::Mutex<rng::Rng>,
    request_ids: AtomicU64,
    fencing: Fencing,
}

/// Nodes that said that they do not hold a partition's replica, under this ring.
#[derive(Default)]
struct NotHolders {
    ring: RingNumber,
    nodes: BTreeMap<u32, BTreeSet<NodeIndex>>,
}

impl NotHolders {
    /// Forgets what nodes have said under another ring than `ring`.
    fn follow(&mut self, ring: RingNumber) {
        if self.ring != ring {
            *self = Self { ring, nodes: BTreeMap::new() };
        }
    }
}

/// Whether clients' writes of a partition wait while its last writes are copied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pause {
    None,
    /// The holder is asked for it, if the copies differ.
    Asked,
    On,
}

impl Transfer {
    /// Starts to move what the ring of `keeper` wants to be elsewhere. `autojoin`: a node that
    /// holds no data joins the ring after it was quiet for this time.
    pub fn start(
        keeper: Arc<RingKeeper>,
        governor: Arc<Governor>,
        autojoin: Option<Duration>,
    ) -> Self {
        let tasks = Tasks::default();
        let mover = Arc::new(Mover {
            keeper: keeper.clone(),
            governor,
            tokens: std::sync::Mutex::new(rng::fork("take-over-token")),
            request_ids: AtomicU64::new(rng::fork("transfer-request-id").next_u64()),
            fencing: Fencing::default(),
        });
        tasks.spawn(keeper.clone().follow_rings());
        tasks.spawn(keeper.clone().close_rings());
        tasks.spawn(keeper.clone().seek_admission());
        if let Some(quiet) = autojoin {
            tasks.spawn(keeper.clone().join_when_quiet(quiet));
        }
        tasks.spawn(mover.clone().receive());
        tasks.spawn(mover.clone().finish());
        tasks.spawn(mover.clone().give_up_unwanted());
        tasks.spawn(mover.clone().reclaim());
        tasks.spawn(mover.remove());
        Self { keeper, tasks }
    }
}

impl Worker for Transfer {
    fn name(&self) -> &'static str {
        "ring"
    }

    fn status(&self) -> Status {
        let moves = self.keeper.moves();
        let view = self.keeper.view();
        let is_open = !view.ring().record().is_closed();
        let doing = match (moves.to_receive, moves.to_give) {
            (0, 0) if is_open => "rebalancing: waits for other nodes",
            (0, 0) => "no rebalancing in progress",
            (0, _) => "rebalancing: sends partitions",
            (_, _) => "rebalancing: receives partitions",
        };
        let owners = view.owners().into_iter();
        let away: Vec<&str> =
            owners.filter(|node| !view.is_live(*node)).map(|node| view.name(node)).collect();
        let waits_for = (is_open && !away.is_empty()).then(|| listed(&away));
        let all = u64::from(moves.held + moves.to_receive);
        let progress = Progress { done: u64::from(moves.held), all, of: "partitions" };
        let progress = (moves.to_receive > 0).then_some(progress);
        Status { doing: doing.to_owned(), progress, waits_for }
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.tasks.stop())
    }
}

impl Mover {
    async fn call<C: Call>(&self, node: NodeIndex, request: &C) -> Result<C::Reply, CallError> {
        let request_id = self.request_ids.fetch_add(1, Ordering::Relaxed);
        calls::call_member(&self.keeper.view(), node, request_id, ANSWER_WITHIN, request).await
    }

    fn token(&self) -> u64 {
        let mut tokens = lock(&self.tokens);
        tokens.next_u64()
    }

    /// Waits until there may be something to do.
    pub(super) async fn pause(&self, is_busy: bool) {
        let limit = if is_busy { LOOK_EVERY } else { LOOK_MAX };
        // Late or not: the next look tells.
        let _changed = time::timeout(limit, self.keeper.cluster.changed()).await;
        if is_busy {
            time::sleep(LOOK_EVERY / 5).await;
        }
    }

    /// Copies and takes over what the ring wants here. Never returns.
    async fn receive(self: Arc<Self>) {
        let mut not_holders = NotHolders::default();
        loop {
            let sources = self.sources(&mut not_holders).await;
            let is_busy = !sources.is_empty();
            if !is_busy {
                self.keeper.received_bytes.store(0, Ordering::Relaxed);
            }
            for (from, partitions) in sources {
                for batch in partitions.chunks(knob::PARTITIONS.or(BATCH)) {
                    self.take_over(from, batch, &mut not_holders).await;
                }
            }
            let is_recovering = self.recover(&mut not_holders).await;
            self.pause(is_busy || is_recovering).await;
        }
    }

    /// Asks whether other nodes hold what this one claims from an empty or old directory. Goes on
    /// to hold what none does. False: there is no such partition, or the directory has to wait.
    async fn recover(&self, not_holders: &mut NotHolders) -> bool {
        let keeper = &self.keeper;
        if keeper.awaits_admission() {
            return false;
        }
        let view = keeper.view();
        let ring = view.ring();
        not_holders.follow(ring.number());
        let partitions = keeper.replica.partitions();
        let recovering: Vec<u32> = partitions.all_claimed().collect();
        let mut questions: BTreeMap<NodeIndex, Vec<Want>> = BTreeMap::new();
        let mut orphans = Vec::new();
        for partition in &recovering {
            let replica = partitions.holding(*partition).replica;
            let refused = not_holders.nodes.get(partition);
            let mut others = ring.candidates(PartitionId(*partition), replica).into_iter();
            // The first candidate comes last: the replica may move there meanwhile.
            let other = others.rfind(|node| {
                Some(*node) != view.me() && refused.is_none_or(|refused| !refused.contains(node))
            });
            match other {
                Some(other) => {
                    let want = Want { partition: *partition, replica, root: 0 };
                    questions.entry(other).or_default().push(want);
                }
                None => orphans.push(*partition),
            }
        }
        if !orphans.is_empty() {
            self.take_orphans(&orphans, ring.number()).await;
        }
        let folder = keeper.replica.engine().id_for_givers();
        for (other, wants) in questions {
            for wants in wants.chunks(PARTITIONS_MAX) {
                let wants = wants.to_vec();
                let request =
                    TakeOver { ring: ring.number(), folder, token: 0, pause_writes: false, wants };
                let Ok(verdicts) = self.call(other, &request).await else { continue };
                event::OlderCopyAsked { at: other }.note();
                let mut held = Vec::new();
                for (want, verdict) in request.wants.iter().zip(verdicts) {
                    match verdict {
                        Verdict::Held => held.push(want.partition),
                        Verdict::NotHolder => {
                            not_holders.nodes.entry(want.partition).or_default().insert(other);
                        }
                        Verdict::Given | Verdict::Differs | Verdict::Busy => {}
                    }
                }
                if let Err(error) = keeper.change(&held, |_, holding| holding.void()).await {
                    tracing::warn!(%error, "cannot write the ring file: trying again");
                }
            }
        }
        !recovering.is_empty()
    }

    /// Finds the nodes to copy from, each with its partitions. Takes partitions that no node holds.
    async fn sources(&self, not_holders: &mut NotHolders) -> BTreeMap<NodeIndex, Vec<u32>> {
        let view = self.keeper.view();
        let ring = view.ring();
        self.fencing.observe(ring.record());
        not_holders.follow(ring.number());
        if self.keeper.awaits_admission() && !mutant("unadmitted-directory-takes-over") {
            return BTreeMap::new();
        }
        let partitions = self.keeper.replica.partitions();
        let receiving = partitions.having(|holding| matches!(holding.role, Role::Receiving { .. }));
        let mut sources: BTreeMap<NodeIndex, Vec<u32>> = BTreeMap::new();
        let mut orphans = Vec::new();
        for partition in receiving {
            let replica = partitions.holding(partition).replica;
            let refused = not_holders.nodes.get(&partition);
            let mut others = ring.candidates(PartitionId(partition), replica);
            others.retain(|node| Some(*node) != view.me());
            others.retain(|node| refused.is_none_or(|refused| !refused.contains(node)));
            let believed = view.holder(PartitionId(partition), replica);
            let from = others.iter().find(|node| Some(**node) == believed).or(others.first());
            match from {
                Some(from) if view.is_live(*from) => {
                    sources.entry(*from).or_default().push(partition);
                }
                Some(_) => {}
                None => orphans.push(partition),
            }
        }
        if !orphans.is_empty() && self.take_orphans(&orphans, ring.number()).await {
            let count = orphans.len();
            if ring.record().is_filling() {
                tracing::info!(count, "holds new copies of partitions, and fills them");
            } else {
                tracing::warn!(
                    count,
                    "took partitions that no node held: their node lost its disk"
                );
            }
        }
        sources
    }

    /// Becomes the holder of partitions that no other node holds: their holder has lost its disk.
    /// The copies are unverified, and anti-entropy compares them with the other replicas.
    /// That is known under `ring`. False: it has taken none.
    async fn take_orphans(&self, partitions: &[u32], ring: RingNumber) -> bool {
        let keeper = &self.keeper;
        if keeper.awaits_admission() || !self.fencing.is_complete(keeper).await {
            return false;
        }
        let acceptor = keeper.acceptor.lock().await;
        if keeper.view().ring().number() != ring || keeper.awaits_admission() {
            return false;
        }
        let take = |_, holding: &mut Holding| holding.take_orphan();
        if let Err(error) = keeper.change_locked(&acceptor, partitions, take).await {
            tracing::warn!(%error, "cannot write the ring file: trying again");
            return false;
        }
        event::OrphansTaken { partitions: partitions.len() }.note();
        self.note_held(partitions);
        true
    }

    /// Copies `partitions` from the node `from`, and takes them over. Where clients wrote
    /// meanwhile, their writes wait until the last ones are copied.
    async fn take_over(&self, from: NodeIndex, partitions: &[u32], not_holders: &mut NotHolders) {
        let busy = self.attempt(from, partitions, Pause::None, not_holders).await;
        for partitions in busy.chunks(knob::PARTITIONS.or(BUSY_BATCH)) {
            let busy = self.attempt(from, partitions, Pause::Asked, not_holders).await;
            if !busy.is_empty() {
                self.attempt(from, &busy, Pause::On, not_holders).await;
            }
        }
    }

    /// Copies `partitions` from the node `from`, and takes over those that are equal then. Returns
    /// those that are not.
    async fn attempt(
        &self,
        from: NodeIndex,
        partitions: &[u32],
        pause: Pause,
        not_holders: &mut NotHolders,
    ) -> Vec<u32> {
        let keeper = &self.keeper;
        let view = keeper.view();
        let own = keeper.replica.partitions();
        let engine = keeper.replica.engine();
        let mut differing = Vec::new();
        let Some(peer) = view.peer(from) else { return differing };
        let damages = engine.damages();
        let moved = keeper.anti_entropy.copy(from, partitions, pause == Pause::On).await;
        keeper.received_bytes.fetch_add(moved, Ordering::Relaxed);
        if !keeper.anti_entropy.copy_watermarks(peer, partitions).await {
            return differing;
        }
        // What is taken over must survive a loss of power here: the holder removes it.
        // The log gives exchanged objects time, unless a caller waits.
        let trust = engine.promise(event::Promise::TAKE_OVER);
        let _waits = engine.barrier();
        let is_synced = mutant("take-over-is-not-synced") || engine.synced().await.is_ok();
        if !is_synced || keeper.view().ring().number() != view.ring().number() {
            return differing;
        }
        trust();
        let token = self.token();
        let mut wants = Vec::with_capacity(partitions.len().min(PARTITIONS_MAX));
        for partition in partitions {
            own.change_holding(*partition, |holding, tree| {
                holding.attempt(Some(token));
                if let Some(tree) = tree.filter(|_| matches!(holding.role, Role::Receiving { .. }))
                {
                    let (partition, replica) = (*partition, holding.replica);
                    event::RootWanted { partition, root: event::Hash(tree.root()) }.note();
                    wants.push(Want { partition, replica, root: tree.root() });
                }
            });
        }
        let (ring, folder) = (view.ring().number(), engine.id_for_givers());
        let pause_writes = pause == Pause::Asked;
        let request = TakeOver { ring, folder, token, pause_writes, wants: wants.clone() };
        let mut given = Vec::new();
        if !wants.is_empty()
            && let Ok(verdicts) = self.call(from, &request).await
        {
            for (want, verdict) in wants.iter().zip(verdicts) {
                match verdict {
                    Verdict::Given => given.push(want.partition),
                    Verdict::NotHolder => {
                        not_holders.nodes.entry(want.partition).or_default().insert(from);
                    }
                    Verdict::Differs => differing.push(want.partition),
                    Verdict::Busy | Verdict::Held => {}
                }
            }
        }
        wants.retain(|want| given.contains(&want.partition));
        if !given.is_empty() && self.take_standings(from, &wants).await {
            self.take(&given, (token, from), damages).await;
        }
        // Whatever was given to this attempt and not taken is declined from now on.
        for partition in partitions {
            own.change_holding(*partition, |holding, _| holding.attempt(None));
        }
        differing
    }

    /// Lets the replicas that were `given` vote and prove absences here, if they did at `from`.
    /// False: that is unknown.
    async fn take_standings(&self, from: NodeIndex, given: &[Want]) -> bool {
        let replica = &self.keeper.replica;
        let voters = given.iter().filter(|_| replica.has_registers());
        let replicas = voters.map(|want| (want.partition, want.replica)).collect();
        let Ok(standings) = self.call(from, &GetStanding { replicas }).await else { return false };
        let flag = |want: &Want| (want.partition, standings.incomplete.contains(&want.partition));
        if replica.engine().set_incomplete(given.iter().map(flag).collect()).await.is_err() {
            return false;
        }
        let votes =
            |at: usize| standings.replicas.get(at).copied().flatten().is_some_and(|s| s.is_voter);
        let partitions = given.iter().enumerate().map(|(at, want)| (want.partition, votes(at)));
        replica.reset_votes(partitions.collect(), standings.floor).await.is_ok()
    }

    /// Becomes the holder of what was given.
    async fn take(&self, given: &[u32], (token, from): (u64, NodeIndex), damages: u64) {
        let keeper = &self.keeper;
        let view = keeper.view();
        let engine = keeper.replica.engine();
        let ranges = given.iter().map(|partition| range_of(view.ring(), *partition));
        // A range with damage stays unverified: then anti-entropy heals it.
        let marked = ranges.map(|range| engine.mark_verified(range, damages));
        let _some_are_unverified = future::join_all(marked).await;
        let taken = keeper
            .change(given, |_, holding| {
                holding.take(token, from);
            })
            .await;
        match taken {
            Ok(()) => {
                given.iter().for_each(|p| {
                    event::ReplicaTaken { partition: *p, transfer: event::Hash(token) }.note()
                });
                self.note_held(given);
            }
            Err(error) => tracing::warn!(%error, "cannot write the ring file: trying again"),
        }
        // Only what this node holds is verified.
        let is_lost = |partition: &&u32| !keeper.replica.partitions().is_held(**partition);
        for partition in given.iter().filter(is_lost) {
            let range = range_of(view.ring(), *partition);
            let _closed = engine.unverify(range, false).await;
        }
    }

    fn note_held(&self, partitions: &[u32]) {
        let Some(me) = self.keeper.view().me() else { return };
        for partition in partitions {
            let holding = self.keeper.replica.partitions().holding(*partition);
            if holding.serves(holding.replica) {
                self.keeper.cluster.note_holder(PartitionId(*partition), holding.replica, me);
            }
        }
    }

    /// Tells the nodes before that their replicas were taken, and asks silent receivers. Never
    /// returns.
    async fn finish(self: Arc<Self>) {
        let mut given_since: BTreeMap<u32, Instant> = BTreeMap::new();
        loop {
            let mut taken: BTreeMap<(NodeIndex, u64), Vec<u32>> = BTreeMap::new();
            let mut given = BTreeMap::new();
            for (partition, holding) in (0..).zip(self.keeper.replica.partitions().holdings()) {
                match holding.role {
                    Role::Serving { from: Some(before) } => {
                        taken.entry(before).or_default().push(partition);
                    }
                    Role::HandingOver(to) => {
                        given.insert(partition, to);
                    }
                    Role::Free
                    | Role::Released
                    | Role::Receiving { .. }
                    | Role::Recovering
                    | Role::Serving { from: None } => {}
                }
            }
            for ((before, token), partitions) in &taken {
                for partitions in partitions.chunks(PARTITIONS_MAX) {
                    self.tell_taken(*before, *token, partitions).await;
                }
            }
            let now = time::now();
            given_since.retain(|partition, _| given.contains_key(partition));
            for (partition, to) in &given {
                let since = *given_since.entry(*partition).or_insert(now);
                if now.since(since) >= SILENCE_MAX {
                    self.ask_receiver(*partition, *to).await;
                }
            }
            self.pause(!taken.is_empty() || !given.is_empty()).await;
        }
    }

    async fn tell_taken(&self, before: NodeIndex, token: u64, partitions: &[u32]) {
        let request = Taken { token, partitions: partitions.to_vec() };
        if self.call(before, &request).await.is_ok() {
            // If this is not written, the node is told once more.
            let noted = self
                .keeper
                .change_unless_outdated(partitions, |holding| holding.noted(token))
                .await;
            if let Err(error) = noted {
                tracing::debug!(%error, "cannot write the ring file: trying again");
            }
        }
    }

    /// Asks the node to which a partition was given whether it took it.
    async fn ask_receiver(&self, partition: u32, to: crate::domain::ring::handover::Receiver) {
        let keeper = &self.keeper;
        let view = keeper.view();
        let request = WasTaken { token: to.token, partition };
        let Ok(TakenBy { folder, outcome }) = self.call(to.node, &request).await else {
            return;
        };
        event::ReceiverAsked { partition, outcome: outcome as u64 }.note();
        let changed = match outcome {
            Outcome::Open => return,
            Outcome::Taken => keeper.end_hand_over(&[partition], to.token).await,
            Outcome::Declined => {
                if folder != to.folder {
                    // It has lost its disk, and may have acked writes before.
                    let range = range_of(view.ring(), partition);
                    if keeper.replica.engine().unverify(range, true).await.is_err() {
                        return;
                    }
                }
                keeper
                    .change_unless_outdated(&[partition], |holding| holding.resume(to.token))
                    .await
            }
        };
        match changed {
            Ok(()) => self.note_held(&[partition]),
            Err(error) => tracing::debug!(%error, "cannot write the ring file: trying again"),
        }
    }
}
