//! GET: asks R replicas, one more each time they are slow, merges their replies, and repairs stale
//! replicas afterwards.
//!
//! The own copy comes first, since it costs no message. Then come the live home replicas, starting
//! after this node in the preference list. A node that is no home replica asks the one with the
//! fewest open calls first: so a proxy spreads its load. Slow replicas come later, then those whose
//! copy was unverified a moment ago, and last those that are not live. A sloppy read asks a
//! fallback for each home that is not live, before those, since it may hold writes that the home
//! missed, as hints. A hint counts as a reply; a fallback without a hint does not.
//!
//! A home replica with an unverified copy does not count, but the answer is sent to it as a repair.
//! Its copy stays unverified all the same. R replies hold every write that was acked with a W that
//! meets this R, and no more: a write that failed its quorum, or had a smaller one, may be on
//! replicas that this read did not ask. Only exchanges with all other live home replicas verify a
//! copy.

use std::sync::Arc;
use std::time::Duration;

use super::write::Wanted;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::quorum::{Level, ReadAnswer, ReadTally, Slots, TallyState};
use crate::domain::refusal::Refusal;
use crate::domain::ring::{Home, NodeIndex, PartitionId, ReplicaId};
use crate::rpc::message::{Fetch, Fetched, Replicate, RequestHead};
use crate::rpc::{CallError, local_time};
use crate::runtime::{mutant, rare, task, time};
use crate::service::cluster::CallKind;
use crate::service::coordinator::Coordinator;
use crate::service::coordinator::few::Few;
use crate::service::coordinator::timeline::{Answer, Timeline};
use crate::service::replica::requests::AnsweredHere;
use crate::storage::LocalCopy;

/// Largest object that is compared by its Merkle leaf. If another key of the leaf differs, a
/// replica sends its object although that is equal.
const BY_LEAF_BYTES_MAX: usize = 16 << 10;

/// A replica that a read may ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::service::coordinator) struct Source {
    /// The slot of the replica.
    pub(in crate::service::coordinator) slot: usize,
    /// The replica, and the node to ask.
    pub(in crate::service::coordinator) home: Home,
    /// The node is a fallback, and asked for its hints.
    pub(in crate::service::coordinator) is_fallback: bool,
}

/// The read that replicas are asked for.
pub(super) struct Question<'a> {
    pub(in crate::service::coordinator) head: RequestHead,
    pub(in crate::service::coordinator) key: &'a Key,
    /// This node's own copy, if it is a home replica.
    pub(in crate::service::coordinator) own: Option<Arc<Object>>,
    /// The hash of the Merkle leaf that has `own`. It is sent in place of the digest of `own`.
    pub(super) leaf: Option<u64>,
}

impl Coordinator {
    /// Reads `key` from R replicas and merges their replies. Stale home replicas among them are
    /// repaired afterwards.
    ///
    /// # Errors
    /// [`Refusal::QuorumUnmet`] and [`Refusal::DeadlineExceeded`].
    pub async fn read(
        &self,
        head: RequestHead,
        key: &Key,
        wanted: Wanted,
    ) -> Result<Option<Arc<Object>>, Refusal> {
        self.metrics.reads.increment();
        self.hot_keys.note(key, true);
        let policy = self.replica.policies().enter_plain(key.bucket())?;
        let read = self.fenced(|| self.read_once(head, key, wanted)).await;
        self.replica.policies().confirm(key.bucket(), policy).and(read)
    }

    async fn read_once(
        &self,
        head: RequestHead,
        key: &Key,
        wanted: Wanted,
    ) -> Result<Option<Arc<Object>>, Refusal> {
        let mut times = Timeline::begin();
        let read = self.read_timed(head, key, wanted, &mut times);
        let read = if wanted.sloppy {
            read.await
        } else {
            self.confirmed(head, Some(key.token()), wanted.level, read).await
        };
        self.note_end("read", head, key, &times);
        read
    }

    async fn read_timed(
        &self,
        head: RequestHead,
        key: &Key,
        wanted: Wanted,
        times: &mut Timeline,
    ) -> Result<Option<Arc<Object>>, Refusal> {
        let (view, began) = (self.cluster.view(), local_time());
        let is_hasty = wanted.sloppy && mutant("sloppy-read-asks-one-replica");
        let level = if is_hasty { Level::One } else { wanted.level };
        let needs = view.ring().record().read_needs(level, view.datacenter());
        let mut tally = ReadTally::new(needs);
        let mut own = None;
        // `all` reads each copy from its disk, and the leaves of remote replicas lag behind.
        let is_by_leaf = matches!(level, Level::Quorum | Level::Count(2..));
        let leaf = is_by_leaf.then(|| self.replica.leaf_hash(key.token())).flatten();
        let fence = view.ring().record().fence();
        let held = self.replica.partitions().held(key.token());
        let slot = held.and_then(|held| view.ring().slot(held)).filter(|slot| tally.wants(*slot));
        let held = held.filter(|_| slot.is_some());
        if let (Some(held), Some(slot), Some(me)) = (held, slot, view.me()) {
            tally.ask(slot);
            let copy = self.replica.read_as(held, key).await;
            times.has_read(times.began, Duration::ZERO);
            match copy {
                Ok(LocalCopy::Unverified(object)) => {
                    count_unverified(
                        &mut tally,
                        key,
                        (slot, me),
                        object.map(|object| object.digest()),
                    );
                }
                Ok(LocalCopy::Verified(object)) => {
                    own.clone_from(&object);
                    tally.reply(slot, me, object);
                }
                Err(error) => {
                    let request_id = head.request_id;
                    tracing::warn!(request_id, %key, %error, "own copy is unreadable");
                    tally.fail(slot);
                }
            }
        }
        if tally.state() != TallyState::Met {
            let sources =
                self.sources(view.partition_of(key), tally.counted(), held, wanted.sloppy);
            // A leaf that changed during the read may stand for another object than `own`.
            let leaf = leaf.filter(|before| {
                own.as_ref().is_some_and(|own| own.size_bytes() <= BY_LEAF_BYTES_MAX)
                    && self.replica.leaf_hash(key.token()) == Some(*before)
            });
            let question = Question { head, key, own, leaf };
            self.gather_replies(&question, sources, &mut tally, times).await?;
        }
        let view = self.cluster.view();
        if event::ARE_READ
            && let Some(node) = tally.lone_reply()
        {
            let of = event::Member::named(view.name(node));
            event::LoneReplyTaken { key: key.token(), of }.note();
        }
        let answer = tally.answer(self.replica.policy(key.bucket()));
        if event::ARE_READ && time::now() >= head.deadline {
            event::ReadOverdue { key: key.token() }.note();
        }
        // After a pause of this process the replies may be old, and hold values whose tombstones
        // were collected since. So may those of a removed node. A repair would bring them back.
        let now = local_time();
        let is_recent = now.monotonic < head.deadline && !now.may_have_slept_since(began);
        if is_recent && view.ring().record().fence() == fence || mutant("old-reads-repair") {
            self.repair(head.request_id, key, &answer);
        }
        Ok(answer.object)
    }

    /// Returns the replicas of `partition` among `counted` to ask, other than this node's own copy,
    /// which is `held`. The last is the first to ask.
    pub(in crate::service::coordinator) fn sources(
        &self,
        partition: PartitionId,
        counted: Slots,
        held: Option<ReplicaId>,
        sloppy: bool,
    ) -> Vec<Source> {
        let view = self.cluster.view();
        let homes = view.homes(partition);
        let own = homes.iter().position(|home| Some(home.replica) == held);
        let order = homes.iter().cycle().skip(own.map_or(0, |at| at + 1)).take(homes.len());
        let others = order.copied().filter(|home| Some(home.replica) != held);
        let others = others.filter_map(|home| {
            let slot = view.ring().slot(home.replica).filter(|slot| counted.contains(*slot))?;
            Some(Source { slot, home, is_fallback: false })
        });
        let (mut live, away): (Vec<Source>, Vec<Source>) =
            others.partition(|source| view.is_live(source.home.node));
        if own.is_none() {
            live.sort_by_key(|source| view.open_reads(source.home.node));
        }
        let now = time::now();
        let slow = view.slow_among(live.iter().map(|source| source.home.node), CallKind::Read);
        live.sort_by_key(|Source { home, .. }| {
            (self.was_unverified(home.node, now), slow.contains(&home.node))
        });
        let mut sources = live;
        if sloppy {
            // Each stands in for one home replica of its datacenter.
            let mut used: Vec<NodeIndex> = Vec::new();
            for source in &away {
                let Some(at) = view.ring().datacenter_of(source.home.replica) else { continue };
                let fits = |node: &NodeIndex| view.is_live(*node) && !used.contains(node);
                if let Some(node) = view.fallbacks(partition, at).into_iter().find(fits) {
                    used.push(node);
                    let home = Home { node, ..source.home };
                    sources.push(Source { home, is_fallback: true, ..*source });
                }
            }
        }
        sources.extend(away);
        sources.reverse();
        sources
    }

    /// Asks `sources` until there are enough replies.
    async fn gather_replies(
        &self,
        question: &Question<'_>,
        mut sources: Vec<Source>,
        tally: &mut ReadTally,
        times: &mut Timeline,
    ) -> Result<(), Refusal> {
        let mut waiting = Few::default();
        let mut ask_more_at = time::now() + self.timeouts.slow_read;
        if rare::path(event::RareEarlyReread::NAME) {
            ask_more_at = time::now();
        }
        let waits = mutant("slow-replica-holds-up-a-read");
        loop {
            while let Some(at) = sources.iter().rposition(|source| tally.wants(source.slot)) {
                let source = sources.remove(at);
                tally.ask(source.slot);
                times.ask(Some(source.slot), source.home.node);
                waiting.push(Box::pin(self.ask_source(source, question)));
            }
            match tally.state() {
                TallyState::Met => return Ok(()),
                TallyState::Failed => {
                    let (required, received) = (tally.required(), tally.received());
                    return Err(self.unmet(question.head.deadline, required, received, 0));
                }
                TallyState::Waiting => {}
            }
            tokio::select! {
                biased;
                Some((source, reply)) = waiting.next(), if !waiting.is_empty() => {
                    let answer = if reply.is_ok() { Answer::Done } else { Answer::Failed };
                    times.answered(Some(source.slot), Some(source.home.node), answer);
                    self.count_reply(tally, question, source, reply);
                }
                () = time::sleep_until(ask_more_at), if !sources.is_empty() && !waits => {
                    ask_more_at = time::now() + self.timeouts.slow_read;
                    if let Some(at) = sources.iter().rposition(|source| tally.lacks(source.slot)) {
                        let source = sources.remove(at);
                        self.metrics.hedged_reads.increment();
                        event::SlowRead { key: question.key.token() }.note();
                        tally.ask(source.slot);
                        times.ask(Some(source.slot), source.home.node);
                        waiting.push(Box::pin(self.ask_source(source, question)));
                    }
                }
            }
        }
    }

    /// Asks one replica. `Ok(None)`: a home replica holds nothing.
    pub(super) async fn ask_source(
        &self,
        source: Source,
        question: &Question<'_>,
    ) -> (Source, Result<Option<Arc<Object>>, NoReply>) {
        let Question { head, key, own, leaf } = question;
        let view = self.cluster.view();
        let Source { home, is_fallback, .. } = source;
        if is_fallback {
            let hint = match view.peer(home.node) {
                Some(peer) => self.fetch_hinted(peer, *head, key).await,
                None => Ok(self.replica.hinted(key)),
            };
            let reply = match hint {
                Ok(None) if mutant("fallback-without-hint-counts") => Ok(None),
                Ok(hint) => hint.map(Some).ok_or(NoReply::NoHint),
                Err(error) => Err(error.into()),
            };
            return (source, reply);
        }
        let known = leaf.or_else(|| own.as_ref().map(|object| object.digest()));
        let request = Fetch { replica: home.replica, key: (*key).clone(), known };
        let timer = view.time_call(home.node, CallKind::Read);
        let (node, answer) = self.ask_holder(*head, view.partition_of(key), &request).await;
        timer.stop(answer.is_ok());
        let reply = match answer {
            Ok(Fetched::Object(object)) => Ok(Some(object)),
            Ok(Fetched::Same) => Ok(own.clone()),
            Ok(Fetched::Absent) => Ok(None),
            Err(error) => Err(error.into()),
        };
        (Source { home: Home { node: node.unwrap_or(home.node), ..home }, ..source }, reply)
    }

    fn count_reply(
        &self,
        tally: &mut ReadTally,
        question: &Question<'_>,
        source: Source,
        reply: Result<Option<Arc<Object>>, NoReply>,
    ) {
        let Source { slot, home: Home { node, .. }, .. } = source;
        match reply {
            // A node counts once: it may hold a replica that it kept hints for a moment ago.
            Ok(_) if tally.has_replied(node) => tally.fail(slot),
            Ok(object) => {
                if source.is_fallback {
                    event::FallbackReplied { key: question.key.token(), at: node }.note();
                }
                tally.reply(slot, node, object);
            }
            Err(NoReply::Failed(CallError::Refused(Refusal::Unverified { held }))) => {
                self.note_unverified(node);
                count_unverified(tally, question.key, (slot, node), held);
            }
            Err(error) => {
                let (request_id, key) = (question.head.request_id, question.key);
                tracing::debug!(request_id, %key, ?source, %error, "no reply that counts");
                tally.fail(slot);
            }
        }
    }

    /// Sends the merged answer to the home replicas that lack part of it, in the background.
    pub(in crate::service::coordinator) fn repair(
        &self,
        request_id: u64,
        key: &Key,
        answer: &ReadAnswer,
    ) {
        let Some(object) = &answer.object else { return };
        let view = self.cluster.view();
        let homes = view.homes(view.partition_of(key));
        for home in answer.stale.iter().filter_map(|node| homes.of_node(Some(*node))) {
            let Some(permit) = self.background_permit() else { continue };
            let member = event::Member::named(view.name(home.node));
            event::CopyBehind { key: key.token(), home: member }.note();
            if mutant("no-read-repair") {
                continue;
            }
            self.metrics.read_repairs.increment();
            event::ReadRepair { key: key.token(), to: home.node }.note();
            let (key, object) = (key.clone(), object.clone());
            let request = Replicate { replica: home.replica, key, object, forwarded: None };
            let retry = self.timeouts.retry();
            let head = RequestHead { request_id, deadline: retry.give_up_at };
            let token = request.key.token();
            let peer = view.peer(home.node).cloned();
            let replica = self.replica.clone();
            task::spawn(async move {
                rare::pause(event::RareLateRepair::NAME).await;
                // If the replica has moved since, its new holder has got what the old one had.
                let stored = match peer {
                    None => request.answer(replica, head).await.map_err(CallError::from),
                    Some(peer) => peer.call_with_retry(head, &request, retry).await,
                };
                if let Err(CallError::Refused(Refusal::NotHolder { .. })) = stored {
                    event::RepairNotHeld { key: token, home: member }.note();
                }
                if let Err(error) = stored {
                    let node = home.node.0;
                    tracing::debug!(request_id, node, %error, "read repair failed");
                }
                drop(permit);
            });
        }
    }
}

/// Why a replica that was asked does not count.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoReply {
    #[error("the fallback has no hint for the key")]
    NoHint,
    #[error(transparent)]
    Failed(#[from] CallError),
}

/// Counts a home replica whose copy is unverified.
fn count_unverified(
    tally: &mut ReadTally,
    key: &Key,
    (slot, node): (usize, NodeIndex),
    held: Option<u64>,
) {
    event::ReadUnverified { key: key.token(), of: node }.note();
    tally.mark_unverified(slot, node, held);
}
