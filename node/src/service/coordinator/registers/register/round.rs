//! One round with the acceptors of a register: a read, a prepare or an accept.
//!
//! Only home replicas are asked. A read begins with as few as make a majority, and asks the others
//! if one is slow or does not count.

use std::sync::Arc;
use std::task::Poll;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::{Coordinator, lock};
use crate::domain::clocks::LocalTime;
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::object::Object;
use crate::domain::quorum::{ReadAnswer, Slots};
use crate::domain::register::tally::{Progress, Response, Tally, is_quorum, majorities};
use crate::domain::register::{Ballot, Proposal, Register};
use crate::domain::ring::{Home, NodeIndex, PartitionId};
use crate::rpc::message::RequestHead;
use crate::rpc::message::register::{Moment, Vote, Voted};
use crate::rpc::{Peer, local_time};
use crate::runtime::{mutant, task, time};
use crate::service::cluster::{CallKind, View};
use crate::service::coordinator::bulk::floor::LEASE;

/// A round that got its majorities.
pub(super) struct Won {
    /// After a read, the chosen value. After a prepare, the highest proposal.
    pub(super) state: Arc<Object>,
    /// The fence of the ring whose majorities those were.
    pub(super) fence: u32,
}

/// Why a round did not.
pub(super) enum Lost {
    /// An acceptor has promised this round. Or, in a read, no value is known to be chosen.
    Refused(u64),
    /// Too few replicas vote.
    NoMajority,
}

impl Coordinator {
    /// Sends `offer` to the home replicas of `key`. Without one, it reads them.
    pub(super) async fn round(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        offer: Option<&Arc<Object>>,
    ) -> Result<Won, Lost> {
        // After a pause of this process, what it sends may be deleted and collected.
        while time::now() < head.deadline {
            let view = self.cluster.view();
            let fence = view.ring().record().fence();
            let won = self.try_round(&view, head, key, offer).await?;
            match won.filter(|_| self.cluster.view().ring().record().fence() == fence) {
                Some(won) => return Ok(won),
                None => event::RoundRepeated { key: key.token() }.note(),
            }
        }
        Err(Lost::NoMajority)
    }

    /// True if the home replicas of `key` that are likely to respond make the majorities.
    pub(super) fn has_live_majority(&self, key: &Key) -> bool {
        let view = self.cluster.view();
        is_majority(&view, key, |node| view.is_live(node))
    }

    /// True if majorities of the home replicas of `key` are likely to respond, and have lately had
    /// floors below `ballot`.
    pub(super) fn has_lease(&self, key: &Key, ballot: Ballot) -> bool {
        let view = self.cluster.view();
        let grants = |peer: &Peer| {
            peer.recent_floor(LEASE).is_some_and(|floor| floor < ballot.round)
                || mutant("proposer-needs-no-lease")
        };
        is_majority(&view, key, |node| view.is_live(node) && view.peer(node).is_none_or(grants))
    }

    /// `None`: the round has to begin again.
    async fn try_round(
        self: &Arc<Self>,
        view: &View,
        head: RequestHead,
        key: &Key,
        offer: Option<&Arc<Object>>,
    ) -> Result<Option<Won>, Lost> {
        let (record, partition) = (view.ring().record(), view.partition_of(key));
        let majorities = majorities(record, view.datacenter());
        let (mut tally, began) = (Tally::new(&majorities), local_time());
        if event::ARE_READ {
            event::RoundBegun { key: key.token(), request: head.request_id }.note();
        }
        let requests = self.requests(view, key, offer);
        let expected = expected_voters(view, partition, &requests);
        let mut unasked = requests.into_iter();
        let ask = |request| self.clone().ask_acceptor(head, partition, request);
        let (mut asked, mut waiting) = (Slots::default(), FuturesUnordered::new());
        while (offer.is_some() || !is_quorum(&majorities, asked))
            && let Some(request) = unasked.next()
        {
            asked.insert(request.0);
            waiting.push(ask(request));
        }
        if offer.is_some() && mutant("hint-counts-as-a-vote") {
            for home in view.homes(partition).iter().filter(|home| !view.is_live(home.node)) {
                view.ring().slot(home.replica).map(|slot| tally.count(slot, Response::Vote));
            }
        }
        let mut slow = std::pin::pin!(time::sleep(self.timeouts.slow_read));
        let mut found: Option<Arc<Object>> = None;
        let mut repeat_at = None;
        loop {
            let (slot, voted) = tokio::select! {
                biased;
                Some(response) = waiting.next() => response,
                () = &mut slow, if unasked.len() > 0 => {
                    waiting.extend(unasked.by_ref().map(ask));
                    continue;
                }
                () = async { time::sleep_until(repeat_at.unwrap_or_default()).await },
                    if repeat_at.is_some() => return Ok(None),
                else => return Err(Lost::NoMajority),
            };
            // The old majority keeps a change of N safe. New replicas only have to store.
            let is_filling = record.is_filling() && record.is_new(record.replicas[slot].id);
            let voted = voted.map(|(node, voted)| self.note_moment(node, voted));
            let counts =
                |voted: &Voted| (voted.is_voter || is_filling) && voted.fence <= record.fence();
            let response = match voted.filter(counts) {
                None => Response::Absent,
                Some(Voted { state: Err(round), .. }) => return Err(Lost::Refused(round)),
                Some(Voted { is_current: false, .. }) => Response::Stale,
                Some(Voted { state: Ok(state), is_voter, .. }) => {
                    let Register { accepted, promised, .. } = *state.register();
                    let before = found.as_ref().map(|found| found.register().accepted);
                    let agrees =
                        state.register().is_settled() && before.is_none_or(|b| b == accepted);
                    if offer.is_none() && !agrees && !mutant("read-returns-a-half-done-write") {
                        return Err(Lost::Refused(promised.round));
                    } else if (is_voter || offer.is_none()) && before < Some(accepted) {
                        found = Some(state);
                    }
                    Response::Vote
                }
            };
            match tally.count(slot, response) {
                Progress::Won => {
                    let state = found.unwrap_or_default();
                    if event::ARE_READ {
                        note_win(view, head, key, offer.map(Arc::as_ref), &state);
                    }
                    let chosen =
                        offer.filter(|offer| offer.register().accepted != Proposal::default());
                    if let Some(chosen) = chosen {
                        tell_of_own_vote(view, partition, tally.voted());
                        if lacks_live_vote(view, partition, tally.voted()) {
                            let repair = self.repair_on_refusal(head, key, chosen);
                            self.finish_accepts(head, began, waiting.map(repair).count().map(drop));
                        }
                    }
                    return Ok(Some(Won { state, fence: record.fence() }));
                }
                // A stale replica may be quicker than those whose votes would win the round. They
                // are worth as long a wait as one more round would take.
                Progress::Repeat if tally.may_win(expected) && !waiting.is_empty() => {
                    let now = time::now();
                    repeat_at.get_or_insert(now + now.since(began.monotonic));
                }
                Progress::Repeat => return Ok(None),
                Progress::Failed => return Err(Lost::NoMajority),
                Progress::Waiting if response == Response::Absent => {
                    waiting.extend(unasked.by_ref().map(ask));
                }
                Progress::Waiting => {}
            }
        }
    }

    /// Sends `request` to the holder of the replica in `slot`.
    async fn ask_acceptor(
        self: Arc<Self>,
        head: RequestHead,
        partition: PartitionId,
        (slot, request): (usize, Vote),
    ) -> (usize, Option<(NodeIndex, Voted)>) {
        let sent = local_time();
        let view = self.cluster.view();
        let reader = view.holder(partition, request.replica).filter(|_| request.offer.is_none());
        let timer = reader.map(|node| view.time_call(node, CallKind::Read));
        let (node, voted) = self.ask_holder(head, partition, &request).await;
        if let Some(timer) = timer {
            timer.stop(voted.is_ok());
        }
        if let (Some(node), Ok(voted)) = (node, &voted)
            && let Some(peer) = self.cluster.view().peer(node)
            && let Some(wall_ms) = voted.clock
        {
            peer.note_clock(wall_ms, sent);
        }
        (slot, node.zip(voted.ok()))
    }

    /// Returns what to do with each response that comes after `chosen` has its majorities. A
    /// replica with a higher floor or promise refuses all proposals of this ballot, and its
    /// watchers would miss them. It may learn a chosen value all the same, so it gets a repair.
    fn repair_on_refusal(
        self: &Arc<Self>,
        head: RequestHead,
        key: &Key,
        chosen: &Arc<Object>,
    ) -> impl Fn((usize, Option<(NodeIndex, Voted)>)) + use<> {
        let coordinator = self.clone();
        let key = key.clone();
        let chosen = chosen.clone();
        move |(_, response)| {
            if let Some((node, Voted { state: Err(_), .. })) = response
                && !mutant("late-refusal-is-ignored")
            {
                let answer = ReadAnswer { object: Some(chosen.clone()), stale: vec![node] };
                coordinator.repair(head.request_id, &key, &answer);
            }
        }
    }

    /// Lets the `accepts` of a round that is won go on in the background. One may still wait for
    /// its key's lock, a connection or a hand-over. Watchers of that replica would miss the write.
    fn finish_accepts(
        &self,
        head: RequestHead,
        began: LocalTime,
        mut accepts: impl Future<Output = ()> + Unpin + Send + 'static,
    ) {
        if mutant("late-own-accept-is-dropped") {
            return;
        }
        // After a pause or a suspend, the key may be deleted and collected.
        let mut in_time = std::future::poll_fn(move |cx| {
            let now = local_time();
            let is_late = now.monotonic >= head.deadline || now.has_parted_since(began);
            if is_late { Poll::Ready(()) } else { accepts.poll_unpin(cx) }
        });
        if (&mut in_time).now_or_never().is_none()
            && let Some(permit) = self.background_permit()
        {
            task::spawn(async move {
                let _late = time::timeout_at(head.deadline, in_time).await;
                drop(permit);
            });
        }
    }

    /// The request for each home replica, with its slot, the most promising first. All are made
    /// before any is sent: their moments must be older than every vote of the round.
    fn requests(&self, view: &View, key: &Key, offer: Option<&Arc<Object>>) -> Vec<(usize, Vote)> {
        let partition = view.partition_of(key);
        let mut homes = view.homes(partition).to_vec();
        let slow = view.slow_among(homes.iter().map(|home| home.node), CallKind::Read);
        homes.sort_by_key(|Home { node, .. }| {
            let load = view.peer(*node).map(Peer::in_flight);
            (!view.is_live(*node), view.is_far(*node), slow.contains(node), load)
        });
        let (own, moments) = (self.replica.moment(), lock(&self.proposing.moments));
        let moment_of = |node: NodeIndex| match Some(node) == view.me() {
            true => Some(own),
            false => moments.get(&node).copied(),
        };
        let request = |Home { replica, .. }| {
            let slot = view.ring().slot(replica)?;
            let holders = view.ring().record().candidates(partition, slot);
            let known = holders.filter_map(moment_of).collect();
            Some((slot, Vote { replica, key: key.clone(), offer: offer.cloned(), known }))
        };
        homes.into_iter().filter_map(request).collect()
    }

    fn note_moment(&self, node: NodeIndex, voted: Voted) -> Voted {
        let Moment { process, count } = voted.moment;
        let mut moments = lock(&self.proposing.moments);
        let known = moments.entry(node).or_insert(voted.moment);
        if known.process != process || known.count < count {
            *known = voted.moment;
        }
        voted
    }
}

/// True if the home replicas of `key` whose node `counts` make the majorities.
pub(super) fn is_majority(view: &View, key: &Key, counts: impl Fn(NodeIndex) -> bool) -> bool {
    let homes = view.homes(view.partition_of(key));
    let counted = homes.iter().filter(|home| counts(home.node));
    let slots = counted.filter_map(|home| view.ring().slot(home.replica)).collect();
    is_quorum(&majorities(view.ring().record(), view.datacenter()), slots)
}

/// The replicas that are likely to vote on their `requests`. One whose moment this node does not
/// know is always stale.
fn expected_voters(view: &View, partition: PartitionId, requests: &[(usize, Vote)]) -> Slots {
    let mut expected = Slots::default();
    for (slot, request) in requests {
        let holder = view.holder(partition, request.replica);
        let is_live = holder.is_some_and(|node| view.is_live(node));
        if is_live && !request.known.is_empty() && !mutant("repeated-round-ends-early") {
            expected.insert(*slot);
        }
    }
    expected
}

/// True if a home replica that is likely to respond has not `voted`.
fn lacks_live_vote(view: &View, partition: PartitionId, voted: Slots) -> bool {
    let has_voted =
        |home: &Home| view.ring().slot(home.replica).is_some_and(|slot| voted.contains(slot));
    view.homes(partition).iter().any(|home| !has_voted(home) && view.is_live(home.node))
}

/// If this node's own vote has counted, tells the other voters that its log has that vote. The
/// requests left before it was synced, so they could not yet expose a disk image without it.
fn tell_of_own_vote(view: &View, partition: PartitionId, voted: Slots) {
    let homes = view.homes(partition);
    let has_voted =
        |home: &Home| view.ring().slot(home.replica).is_some_and(|slot| voted.contains(slot));
    if !homes.of_node(view.me()).is_some_and(|own| has_voted(&own)) {
        return;
    }
    for home in homes.iter().filter(|home| has_voted(home)) {
        if let Some(peer) = view.peer(home.node) {
            peer.send_notice();
        }
    }
}

/// Tells the simulator that a round has decided for `offer`, or found `state`.
/// A promise has no proposal.
fn note_win(view: &View, head: RequestHead, key: &Key, offer: Option<&Object>, state: &Object) {
    let proposal = offer.unwrap_or(state).register().accepted;
    if proposal != Proposal::default() {
        event::ProposalChosen { key: key.token(), proposal: event::Hash(proposal.word()) }.note();
    }
    let round = event::Hash(key.token().0 ^ head.request_id);
    let ring = event::Hash(view.ring().record().digest());
    match offer {
        Some(_) => event::RoundWon { round, ring }.note(),
        None => event::ReadWon { round, ring }.note(),
    }
}
