//! Counts the replies to one request, and says when they make an answer.
//!
//! A coordinator asks several replicas, and some of them are slow or down. For each request it
//! keeps a *tally*, which decides whether there are enough replies, what the answer is, and which
//! replicas to repair. The coordinator does the rest: it sends, waits and gives up.
//!
//! ```text
//! write to 3 replicas, W = 2     Waiting ── ack ──▶ Waiting ── ack ──▶ Met
//!                                        ── fail, fail ──▶ Failed: only one ack can still come
//! ```

use std::sync::Arc;

use super::{Need, Slots, counted, required};
use crate::object::Object;
use crate::policy::Policy;
use crate::ring::NodeIndex;
use starling_runtime::mutant;

/// State of a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TallyState {
    /// Too few replies so far, but enough may still come.
    Waiting,
    /// Enough replies have come.
    Met,
    /// Too many replicas have failed: enough replies cannot come any more.
    Failed,
}

/// State of a request with these needs. `received` and `outstanding`: the number of replies that
/// came, and of those that may still come, from some replicas.
fn state_of(
    needs: &[Need],
    received: impl Fn(Slots) -> usize,
    outstanding: impl Fn(Slots) -> usize,
) -> TallyState {
    let mut state = TallyState::Met;
    for Need { of, required } in needs {
        let (received, required) = (received(*of), usize::from(*required));
        if received + outstanding(*of) < required {
            return TallyState::Failed;
        }
        if received < required {
            state = TallyState::Waiting;
        }
    }
    state
}

/// Counts the acks of one write.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct WriteTally {
    needs: Vec<Need>,
    waiting: Slots,
    acked: Slots,
    hinted: Slots,
}

impl WriteTally {
    /// Creates the tally of a write that was sent to the replicas in `asked`.
    pub fn new(needs: Vec<Need>, asked: Slots) -> Self {
        assert!(required(&needs) >= 1, "a write needs at least one ack");
        Self { needs, waiting: asked, acked: Slots::default(), hinted: Slots::default() }
    }

    /// Counts the ack of the replica in `slot`.
    pub fn ack(&mut self, slot: usize) {
        self.fail(slot);
        self.acked.insert(slot);
    }

    /// Counts the ack of a fallback for the replica in `slot`.
    pub fn ack_hinted(&mut self, slot: usize) {
        self.ack(slot);
        self.hinted.insert(slot);
    }

    /// Counts a replica that refused or will not answer.
    pub fn fail(&mut self, slot: usize) {
        assert!(self.waiting.contains(slot), "more replies than requests: {self:?}");
        self.waiting.remove(slot);
    }

    /// Number of acks that the write needs.
    pub fn required(&self) -> u8 {
        required(&self.needs)
    }

    /// The replicas that acked, and that count.
    pub fn received(&self) -> Slots {
        self.acked.and(counted(&self.needs))
    }

    /// Number of acks from fallbacks, which hold the write as a hint.
    pub fn hinted(&self) -> u8 {
        self.hinted.and(self.received()).len()
    }

    /// State of the write.
    pub fn state(&self) -> TallyState {
        let count = |set: Slots| move |of: Slots| usize::from(set.and(of).len());
        let early = usize::from(mutant("write-answers-one-ack-early"));
        state_of(&self.needs, |of| count(self.acked)(of) + early, count(self.waiting))
    }
}

/// Gathers the replies to one read.
#[derive(Debug)]
pub struct ReadTally {
    needs: Vec<Need>,
    /// For each question without an answer, the slot of the replica.
    waiting: Vec<usize>,
    replies: Vec<Reply>,
    /// Replicas with an unverified copy, and the digest of what they hold.
    unverified: Vec<(NodeIndex, Option<u64>)>,
}

/// A reply that counts.
#[derive(Debug)]
struct Reply {
    slot: usize,
    from: NodeIndex,
    /// `None`: the replica does not hold the key.
    object: Option<Arc<Object>>,
}

/// Result of a read.
#[derive(Debug, PartialEq, Eq)]
pub struct ReadAnswer {
    /// Merge of all replies; `None` if no replica holds the key.
    pub object: Option<Arc<Object>>,
    /// Replicas to repair: their object differs from the merge. In the order in which they
    /// answered, unverified copies last.
    pub stale: Vec<NodeIndex>,
}

impl ReadTally {
    /// Creates the tally of a read.
    pub fn new(needs: Vec<Need>) -> Self {
        assert!(required(&needs) >= 1, "a read needs at least one reply");
        Self { needs, waiting: Vec::new(), replies: Vec::new(), unverified: Vec::new() }
    }

    /// The replicas that count.
    pub fn counted(&self) -> Slots {
        counted(&self.needs)
    }

    /// True if a reply of the replica in `slot` would count towards one that is missing.
    pub fn lacks(&self, slot: usize) -> bool {
        let is_short = |need: &Need| self.received_of(need.of) < usize::from(need.required);
        self.needs.iter().any(|need| need.of.contains(slot) && is_short(need))
    }

    /// The same, if no reply that is awaited is lost.
    pub fn wants(&self, slot: usize) -> bool {
        let is_short = |need: &Need| {
            let replies = self.received_of(need.of) + self.outstanding_of(need.of);
            replies < usize::from(need.required)
        };
        self.needs.iter().any(|need| need.of.contains(slot) && is_short(need))
    }

    /// Counts one more question to the replica in `slot`.
    pub fn ask(&mut self, slot: usize) {
        self.waiting.push(slot);
    }

    /// Adds the reply of the replica in `slot`. `None`: it does not hold the key.
    pub fn reply(&mut self, slot: usize, from: NodeIndex, object: Option<Arc<Object>>) {
        self.fail(slot);
        self.replies.push(Reply { slot, from, object });
    }

    /// True if a reply of this node counts already.
    pub fn has_replied(&self, node: NodeIndex) -> bool {
        self.replies.iter().any(|reply| reply.from == node)
    }

    /// The node that has replied, if there is exactly one.
    pub fn lone_reply(&self) -> Option<NodeIndex> {
        match self.replies.as_slice() {
            [reply] => Some(reply.from),
            _ => None,
        }
    }

    /// Counts a replica that refused or will not answer.
    pub fn fail(&mut self, slot: usize) {
        let at = self.waiting.iter().position(|waiting| *waiting == slot);
        self.waiting.swap_remove(at.expect("a replica answers only if it was asked"));
    }

    /// Adds a replica with an unverified copy. `held`: digest of the object that it holds.
    ///
    /// Its reply does not count and is not merged: it may be an old value whose tombstone was
    /// collected. But the replica may be repaired.
    pub fn mark_unverified(&mut self, slot: usize, from: NodeIndex, held: Option<u64>) {
        self.fail(slot);
        self.unverified.push((from, held));
    }

    /// R: number of replies that the read needs.
    pub fn required(&self) -> u8 {
        required(&self.needs)
    }

    /// Number of replies so far.
    pub fn received(&self) -> u8 {
        self.replies.len() as u8
    }

    fn received_of(&self, of: Slots) -> usize {
        self.replies.iter().filter(|reply| of.contains(reply.slot)).count()
    }

    fn outstanding_of(&self, of: Slots) -> usize {
        self.waiting.iter().filter(|slot| of.contains(**slot)).count()
    }

    /// State of the read.
    pub fn state(&self) -> TallyState {
        let early = usize::from(!self.replies.is_empty() && mutant("read-answers-one-reply-early"));
        state_of(&self.needs, |of| self.received_of(of) + early, |of| self.outstanding_of(of))
    }

    /// Merges the replies under the policy of the bucket, and finds the replicas to repair.
    pub fn answer(self, policy: Policy) -> ReadAnswer {
        let replies = self.replies.into_iter().map(|reply| (reply.from, reply.object));
        let mut answer = ReadAnswer::of(policy, &replies.collect::<Vec<_>>());
        if let Some(digest) = answer.object.as_ref().map(|object| object.digest()) {
            let stale = self.unverified.iter().filter(|(_, held)| *held != Some(digest));
            answer.stale.extend(stale.map(|(from, _)| *from));
        }
        answer
    }
}

impl ReadAnswer {
    /// Merges `replies` under the policy of the bucket, and finds the replicas to repair. `None`: a
    /// replica does not hold the key.
    pub fn of(policy: Policy, replies: &[(NodeIndex, Option<Arc<Object>>)]) -> Self {
        let mut merged: Option<Arc<Object>> = None;
        for (_, reply) in replies {
            let Some(object) = reply else { continue };
            match &mut merged {
                None => merged = Some(under_policy(policy, object)),
                Some(all) if Arc::ptr_eq(all, object) || all == object => {}
                Some(all) => {
                    Arc::make_mut(all).merge_under(policy, object);
                }
            }
        }
        let lacks = |reply: &Option<Arc<Object>>| match (&merged, reply) {
            (Some(all), Some(own)) => !Arc::ptr_eq(all, own) && all != own,
            (Some(_), None) => true,
            (None, _) => false,
        };
        let stale = replies.iter().filter(|(_, reply)| lacks(reply)).map(|(from, _)| *from);
        Self { stale: stale.collect(), object: merged }
    }
}

/// Applies the policy of the bucket to `object`. Fallbacks merge hints without it, so that an
/// object may have siblings although the last write wins.
fn under_policy(policy: Policy, object: &Arc<Object>) -> Arc<Object> {
    if policy == Policy::Siblings || object.siblings().len() <= 1 {
        return object.clone();
    }
    let mut result = Object::new();
    result.merge_under(policy, object);
    Arc::new(result)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Actor, CausalContext, Dot, NodeId};
    use crate::object::{Content, Sibling};

    fn object(dots: &[(u64, u64)]) -> Arc<Object> {
        let mut object = Object::new();
        for &(node, counter) in dots {
            let dot = Dot { actor: Actor { node: NodeId(node), epoch: 1 }, counter };
            let content = Content::Value(format!("{node}:{counter}").into());
            let sibling = Sibling { dot, content, written_at_ms: 0, expires_at_ms: None };
            object.write(&CausalContext::new(), sibling);
        }
        Arc::new(object)
    }

    /// `required` replies of the first `replicas`.
    fn first(replicas: usize, required: u8) -> Need {
        Need { of: (0..replicas).collect(), required }
    }

    /// The tally of a read to which all replicas of the need were asked.
    fn read(required: u8, replicas: usize) -> ReadTally {
        let mut tally = ReadTally::new(vec![first(replicas, required)]);
        (0..replicas).for_each(|slot| tally.ask(slot));
        tally
    }

    #[test]
    fn write_fails_when_too_few_replicas_are_left() {
        let mut tally = WriteTally::new(vec![first(3, 2)], (0..3).collect());
        tally.fail(0);
        assert_eq!(tally.state(), TallyState::Waiting);
        tally.ack(1);
        assert_eq!(tally.state(), TallyState::Waiting);
        let mut other = tally.clone();
        tally.ack(2);
        assert_eq!(tally.state(), TallyState::Met);
        other.fail(2);
        assert_eq!(other.state(), TallyState::Failed);
    }

    #[test]
    fn write_needs_both_quorums_while_n_changes() {
        let joint = || WriteTally::new(vec![first(5, 3), first(3, 2)], (0..5).collect());
        let mut tally = joint();
        [0, 3, 4].into_iter().for_each(|slot| tally.ack(slot));
        assert_eq!(tally.state(), TallyState::Waiting, "one of the first three");
        tally.fail(1);
        assert_eq!(tally.state(), TallyState::Waiting);
        let mut other = tally.clone();
        tally.ack_hinted(2);
        assert_eq!((tally.state(), tally.required(), tally.hinted()), (TallyState::Met, 3, 1));
        other.fail(2);
        assert_eq!(other.state(), TallyState::Failed, "three acks, but one of the first three");
        let mut tally = joint();
        [0, 1].into_iter().for_each(|slot| tally.ack(slot));
        assert_eq!(tally.state(), TallyState::Waiting, "two of five");
    }

    #[test]
    fn request_needs_replies_of_each_datacenter_that_its_level_names() {
        let west = Need { of: (3..6).collect(), required: 2 };
        let mut write = WriteTally::new(vec![first(3, 2), west], (0..6).collect());
        [0, 1, 2, 3].into_iter().for_each(|slot| write.ack(slot));
        assert_eq!((write.state(), write.required()), (TallyState::Waiting, 4));
        let mut lost = write.clone();
        write.ack(5);
        assert_eq!((write.state(), write.received().len()), (TallyState::Met, 5));
        [4, 5].into_iter().for_each(|slot| lost.fail(slot));
        assert_eq!(lost.state(), TallyState::Failed, "four acks, but one of the west");

        let mut read = ReadTally::new(vec![first(3, 2), west]);
        for slot in [0, 1, 3] {
            assert!(read.wants(slot), "{slot}");
            read.ask(slot);
        }
        assert!(!read.wants(2) && read.wants(4));
        read.fail(0);
        assert!(read.wants(2), "another one in its place");
    }

    #[test]
    fn unverified_copy_does_not_count_but_is_repaired() {
        let old = object(&[(1, 1)]);
        let new = object(&[(2, 1)]);
        for (held, stale) in [
            (None, vec![NodeIndex(0)]),
            (Some(old.digest()), vec![NodeIndex(0)]),
            (Some(new.digest()), vec![]),
        ] {
            let mut tally = read(1, 2);
            tally.mark_unverified(0, NodeIndex(0), held);
            assert_eq!(tally.state(), TallyState::Waiting);
            tally.reply(1, NodeIndex(1), Some(new.clone()));
            assert_eq!(tally.state(), TallyState::Met);
            assert_eq!(
                tally.answer(Policy::Siblings),
                ReadAnswer { object: Some(new.clone()), stale }
            );
        }
        let mut tally = read(1, 2);
        tally.mark_unverified(0, NodeIndex(0), Some(old.digest()));
        tally.reply(1, NodeIndex(1), None);
        assert_eq!(
            tally.answer(Policy::Siblings),
            ReadAnswer { object: None, stale: vec![] },
            "there is nothing to repair it with"
        );
        let mut tally = read(2, 2);
        tally.mark_unverified(0, NodeIndex(0), None);
        assert_eq!(tally.state(), TallyState::Failed);
    }

    #[test]
    fn answer_is_the_merge_and_names_the_replicas_to_repair() {
        let a = object(&[(1, 1)]);
        let b = object(&[(2, 1)]);
        type Replies = Vec<Option<Arc<Object>>>;
        let cases: [(&str, Replies, Vec<u16>); 5] = [
            ("equal", vec![Some(a.clone()), Some(a.clone())], vec![]),
            ("the second lacks the key", vec![Some(a.clone()), None], vec![1]),
            ("the first lacks the key", vec![None, Some(a.clone())], vec![0]),
            ("both lack a write", vec![Some(a.clone()), Some(b.clone())], vec![0, 1]),
            ("both lack the key", vec![None, None], vec![]),
        ];
        for (name, replies, stale) in cases {
            let mut tally = read(2, 2);
            let mut want = Object::new();
            for (at, reply) in replies.iter().enumerate() {
                assert_eq!(tally.state(), TallyState::Waiting, "{name}");
                tally.reply(at, NodeIndex(at as u16), reply.clone());
                reply.iter().for_each(|o| {
                    want.merge(o);
                });
            }
            assert_eq!(tally.state(), TallyState::Met, "{name}");
            let answer = tally.answer(Policy::Siblings);
            assert_eq!(
                answer.stale,
                stale.into_iter().map(NodeIndex).collect::<Vec<_>>(),
                "{name}"
            );
            assert_eq!(answer.object.is_none(), want.is_empty(), "{name}");
            assert_eq!(*answer.object.unwrap_or_default(), want, "{name}");
        }
    }
}
