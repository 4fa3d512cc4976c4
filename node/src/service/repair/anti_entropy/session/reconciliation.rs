//! Reconciles keys that this unverified copy holds and the other side of a session does not.
//!
//! [`verification`] decides what is kept. This module gathers the evidence, quarantines what is
//! dropped, and sends what the other side lacks.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::try_join_all;

use super::super::{Shared, scheduler, watermarks};
use super::{Session, SessionError};
use crate::domain::anti_entropy::exchange::ExchangeError;
use crate::domain::anti_entropy::message::{Answer, Ask, KEYS_MAX, OBJECTS_BYTES};
use crate::domain::anti_entropy::verification::{self, PeerCopy, Reconciled};
use crate::domain::causality::Actor;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::knob;
use crate::domain::object::Object;
use crate::domain::ring::{NodeIndex, PartitionId};
use crate::domain::tombstones::watermark::Watermark;
use crate::rpc::Peer;
use crate::runtime::{mutant, time};
use crate::storage::LocalCopy;

/// What another replica holds of the keys, in their order, and what it has collected.
struct Witness {
    copies: Vec<PeerCopy>,
    collected: Watermark,
}

/// When the other side responds to objects.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ack {
    Merged,
    Synced,
}

/// Gives the home replicas of `partition` what they lack of `entries`, which this node holds though
/// it is no home replica. What they have deleted goes to the quarantine.
pub(in super::super) async fn hand_off(
    shared: &Arc<Shared>,
    partition: u32,
    entries: &[(Key, Arc<Object>)],
) -> Result<(), SessionError> {
    let (view, id) = (shared.cluster.view(), PartitionId(partition));
    let given_up = view.homes(id).of_node(view.me());
    let outcome = offer(shared, partition, entries).await;
    // While a replica moves away, the view may still have this node as its holder. The next
    // candidate is not asked at first, since it refuses until it has taken the replica over.
    if outcome.is_err()
        && let Some(home) = given_up
        && !mutant("hand-off-takes-itself-for-the-holder")
    {
        shared.cluster.note_not_holder(id, home.replica, home.node, view.ring().number());
        if shared.cluster.view().holder(id, home.replica) != Some(home.node) {
            return offer(shared, partition, entries).await;
        }
    }
    outcome
}

/// One attempt of [`hand_off`], with the live nodes that are believed to hold the partition.
async fn offer(
    shared: &Arc<Shared>,
    partition: u32,
    entries: &[(Key, Arc<Object>)],
) -> Result<(), SessionError> {
    let resets = Some(shared.schedule().resets());
    let session = |home| Session::new(shared.clone(), home, resets, true);
    let sessions: Vec<Session> = shared.other_homes(partition).into_iter().map(session).collect();
    let first = sessions.first().ok_or(ExchangeError::NotReady)?;
    let keys: Vec<Key> = entries.iter().map(|(key, _)| key.clone()).collect();
    let witnesses = first.witnesses(partition, &keys).await?;
    let (mut dropped, mut to_send) = (Vec::new(), Vec::new());
    for (at, (key, own)) in entries.iter().enumerate() {
        let Reconciled { keep, send } = first.decide(key, own, &witnesses, at);
        let now_ms = shared.cluster.expired_until_ms(key);
        dropped.extend(drops_a_value(own, &keep, now_ms).then(|| (key.clone(), own.clone())));
        to_send.extend((!send.is_empty()).then(|| (key.clone(), Arc::new(send))));
    }
    if to_send.len() > 1 && mutant("hand-off-sends-one-key") {
        to_send.truncate(1);
    }
    // This node removes its copy next.
    let sent = sessions.iter().map(|session| session.send(partition, to_send.clone(), Ack::Synced));
    try_join_all(sent).await?;
    shared.replica.engine().quarantine(dropped).await.map_err(SessionError::Quarantine)
}

impl Session {
    /// Reconciles `keys` with the copies of all other live home replicas.
    pub(super) async fn reconcile(&self, partition: u32, keys: &[Key]) -> Result<(), SessionError> {
        let replica = &self.shared.replica;
        let witnesses = self.witnesses(partition, keys).await?;
        let (mut dropped, mut replaced, mut to_send) = (Vec::new(), Vec::new(), Vec::new());
        replica.engine().salvaged().await;
        let one_at_a_time = self.shared.reconciling.lock().await;
        for (at, key) in keys.iter().enumerate() {
            let LocalCopy::Unverified(Some(own)) = replica.engine().local_copy(key).await? else {
                continue;
            };
            let Reconciled { keep, send } = self.decide(key, &own, &witnesses, at);
            // A replica that moves here drops only what it has copied from its holder.
            if !self.is_copying()
                && drops_a_value(&own, &keep, self.shared.cluster.expired_until_ms(key))
            {
                dropped.push((key.clone(), own.clone()));
            }
            if keep != *own {
                replaced.push((key, own.digest(), Arc::new(keep)));
            }
            if !send.is_empty() {
                self.note_sent(key, &send);
                to_send.push((key.clone(), Arc::new(send)));
            }
        }
        replica.engine().quarantine(dropped).await.map_err(SessionError::Quarantine)?;
        let mut was_written = false;
        for (key, digest, keep) in replaced {
            if replica.replace_unverified(key, digest, keep).await? {
                event::ObjectLetGo { key: key.token(), with: self.with }.note();
            } else {
                was_written = true;
            }
        }
        drop(one_at_a_time);
        if was_written {
            return Err(SessionError::Written);
        }
        self.send(partition, to_send, Ack::Merged).await
    }

    /// Tells the simulator of the values that the peer is about to get.
    fn note_sent(&self, key: &Key, sent: &Object) {
        if !event::ARE_READ || sent.is_register() {
            return;
        }
        let to = event::Member::named(self.shared.cluster.view().name(self.with));
        for sibling in sent.siblings() {
            let sibling = event::Hash(key.word() ^ sibling.dot.word());
            event::UnverifiedValueSent { sibling, to }.note();
        }
    }

    fn is_copying(&self) -> bool {
        self.resets.is_none()
    }

    /// Decides about the key that is at index `at` of what the `witnesses` hold.
    fn decide(&self, key: &Key, own: &Object, witnesses: &[Witness], at: usize) -> Reconciled {
        let replica = &self.shared.replica;
        let policy = replica.policy(key.bucket());
        let copies: Vec<PeerCopy> = witnesses.iter().map(|w| w.copies[at].clone()).collect();
        if self.is_copying() {
            let reconciled = verification::reconcile(policy, own, &copies, None);
            note_old_values(key, &reconciled.send, |_| true);
            return reconciled;
        }
        let mut collected = Watermark::default();
        for witness in witnesses.iter().filter(|witness| !witness.copies[at].unverified) {
            collected.join(&witness.collected);
        }
        let since = replica.engine().written_since(key);
        let since = since.as_deref();
        let reconciled = verification::reconcile_under(&collected, policy, own, &copies, since);
        note_old_values(key, &reconciled.send, |actor| {
            let mut known = copies.iter().filter_map(|copy| copy.object.as_ref()).chain(since);
            collected.covers(actor) && known.all(|object| object.context().highest(actor) == 0)
        });
        reconciled
    }

    async fn witnesses(&self, partition: u32, keys: &[Key]) -> Result<Vec<Witness>, SessionError> {
        let homes = match self.is_copying() {
            true => vec![(self.with, self.peer.clone())],
            false => self.shared.other_homes(partition),
        };
        if !homes.iter().any(|(node, _)| *node == self.with) {
            return Err(ExchangeError::NotReady.into());
        }
        let asked = homes.iter().map(|(node, peer)| self.witness((*node, peer), partition, keys));
        let witnesses = try_join_all(asked).await?;
        let has_no_evidence = witnesses.iter().all(|w| w.copies.iter().any(|copy| copy.unverified));
        // The holder has to verify its copy first, or a replica that may be intact will be there.
        if has_no_evidence && (self.is_copying() || self.expects_more(partition, &homes)) {
            return Err(ExchangeError::NotReady.into());
        }
        Ok(witnesses)
    }

    async fn witness(
        &self,
        (node, peer): (NodeIndex, &Peer),
        partition: u32,
        keys: &[Key],
    ) -> Result<Witness, SessionError> {
        let copies = self.copies((node, peer), partition, keys).await?;
        let mut collected = Watermark::default();
        if !self.is_copying() && copies.iter().any(|copy| !copy.unverified) {
            // After the copies, so that it covers each collection that they show.
            let timeout = self.shared.options.ask_timeout;
            let mark = watermarks::fetch(peer, &[partition], timeout).await?.remove(&partition);
            collected = mark.ok_or(ExchangeError::NotReady)?.watermark;
        }
        Ok(Witness { copies, collected })
    }

    /// True if a home replica of this datacenter may be up and is not among `asked`.
    fn expects_more(&self, partition: u32, asked: &[(NodeIndex, Peer)]) -> bool {
        let view = self.shared.cluster.view();
        view.homes(PartitionId(partition)).iter().map(|home| home.node).any(|node| {
            let is_other = Some(node) != view.me() && asked.iter().all(|(asked, _)| *asked != node);
            is_other
                && !view.is_far(node)
                && scheduler::is_expected(&self.shared, node, time::now())
        })
    }

    async fn send(
        &self,
        partition: u32,
        mut to_send: Vec<(Key, Arc<Object>)>,
        ack: Ack,
    ) -> Result<(), SessionError> {
        while !to_send.is_empty() {
            let mut put = Vec::new();
            let mut bytes = 0;
            while bytes < knob::EXCHANGE_BYTES.or(OBJECTS_BYTES)
                && let Some((key, object)) = to_send.pop()
            {
                bytes += key.size_bytes() + object.size_bytes();
                put.push((key, object));
            }
            // A request that reads its first key back is answered after a sync.
            let read_back = put.first().filter(|_| ack == Ack::Synced);
            let get = read_back.map(|(key, _)| key.clone()).into_iter().collect();
            self.ask(Ask::Objects { partition, put, get }).await?;
        }
        Ok(())
    }

    /// Reads the copies that `holder` holds of `keys`, in their order.
    async fn copies(
        &self,
        holder: (NodeIndex, &Peer),
        partition: u32,
        keys: &[Key],
    ) -> Result<Vec<PeerCopy>, SessionError> {
        let mut copies = Vec::with_capacity(keys.len());
        while copies.len() < keys.len() {
            let left = &keys[copies.len()..];
            let get = left[..left.len().min(knob::EXCHANGE_KEYS.or(KEYS_MAX))].to_vec();
            let ask = Ask::Objects { partition, put: Vec::new(), get };
            let Answer::Objects { objects, looked_at, unverified } =
                self.ask_node(holder, ask).await?
            else {
                return Err(ExchangeError::UnexpectedAnswer.into());
            };
            let looked_at = looked_at as usize;
            if looked_at == 0 || looked_at > left.len() {
                return Err(ExchangeError::UnexpectedAnswer.into());
            }
            let objects: BTreeMap<Key, Arc<Object>> = objects.into_iter().collect();
            let copy = |key: &Key| PeerCopy {
                unverified,
                object: objects.get(key).map(|object| Object::clone(object)),
            };
            copies.extend(left[..looked_at].iter().map(copy));
        }
        Ok(copies)
    }
}

/// True if `own` has a value that `keep` neither holds nor has replaced.
fn drops_a_value(own: &Object, keep: &Object, now_ms: u64) -> bool {
    if keep.is_register() && (!own.is_register() || own.is_adopted()) {
        return own.is_displaced_by(keep);
    } else if own.is_register() && keep.register().accepted >= own.register().accepted {
        return false;
    }
    let mut dropped = own.siblings().iter().filter(|sibling| !keep.context().contains(sibling.dot));
    dropped.any(|sibling| sibling.visible(now_ms).is_some())
}

/// Tells the simulator of values that are sent though they may be deleted.
fn note_old_values(key: &Key, sent: &Object, may_be_deleted: impl Fn(Actor) -> bool) {
    if !event::ARE_READ || sent.is_register() {
        return;
    }
    for sibling in sent.siblings().iter().filter(|sibling| may_be_deleted(sibling.dot.actor)) {
        event::OldValueSent {
            key: event::Word(key.word()),
            write: event::Write(sibling.dot.word()),
        }
        .note();
    }
}
