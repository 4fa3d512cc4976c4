//! Last write wins: keeps one of several concurrent values, the one with the highest stamp.
//!
//! Plain clocks are not enough for this. If the clock of one node is behind, a client could read a
//! value, replace it, and see the old value win. So a stamp is a wall clock that is raised above
//! all writes that the new one replaces. This is a hybrid logical clock for each key (Kulkarni et
//! al., "Logical Physical Clocks", 2014):
//!
//! ```text
//! node A, clock 1000:  writes "x" with stamp 1000
//! node B, clock  900:  a client has read "x" and writes "y"  ─▶  stamp 1001, not 900
//! ```
//!
//! # The law
//!
//! The pair (stamp, dot) of a write is higher than that of every write in its context.
//!
//! - So the sibling that an object keeps is the highest of all writes that its context knows.
//! - So merge is (union of the contexts, the higher sibling). It is commutative, associative and
//!   idempotent, and replicas that have seen the same writes are byte-equal.
//! - So a write that a client made after reading another one wins, whatever the clocks say. Clock
//!   skew decides between concurrent writes only.
//!
//! Equal stamps are decided by the dot. An actor's later dot is higher, so a coordinator may write
//! a key many times within a millisecond without running ahead of time.
//!
//! # Stamps from outside
//!
//! - A client's token carries the highest stamp of its context, since the next coordinator may not
//!   know those writes. A forged stamp could be so high that no later one fits. So a coordinator
//!   refuses a stamp that is unknown to it and far ahead of its clock. It does not lower it, which
//!   would break the law.
//! - Stamps from other replicas are always accepted. If one was refused, replicas would never
//!   become equal.
//! - Values from before the bucket got this policy do not follow the law. They compete by the
//!   clocks of their coordinators.

use super::super::causality::{CausalContext, Dot};
use super::super::policy::Policy;
use super::{Object, Sibling};
use starling_runtime::mutant;

/// The stamp of a token lies too far in the future.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the context is {ahead_ms} ms ahead of this node's clock: set the clocks of all nodes")]
pub struct TooFarAhead {
    /// Distance to this node's clock.
    pub ahead_ms: u64,
}

/// Content of a client's token: the writes that the client has seen.
#[derive(Clone, Copy, Debug)]
pub struct Seen<'a> {
    /// The writes.
    pub context: &'a CausalContext,
    /// Highest stamp of these writes; 0 if the bucket keeps siblings.
    pub newest_ms: u64,
}

/// Checks the stamp of a token against the coordinator's clock. `state`: what the coordinator
/// holds.
///
/// # Errors
/// [`TooFarAhead`] if it is more than `skew_max_ms` ahead, and `state` does not know the writes.
pub fn check(
    state: Option<&Object>,
    seen: Seen<'_>,
    now_ms: u64,
    skew_max_ms: u64,
) -> Result<(), TooFarAhead> {
    let ahead_ms = seen.newest_ms.saturating_sub(now_ms);
    if ahead_ms > skew_max_ms && !knows(state, seen.context) {
        return Err(TooFarAhead { ahead_ms });
    }
    Ok(())
}

/// Computes the stamp of the write `dot` on top of `state`, by a client that has seen `seen`.
/// `now_ms`: the coordinator's clock.
pub fn stamp(state: Option<&Object>, seen: Seen<'_>, now_ms: u64, dot: Dot) -> u64 {
    let mut stamp = if mutant("last-write-ignores-its-clock") { 1 } else { now_ms };
    let highest = state.and_then(Object::highest);
    if let Some((ms, top)) = highest.filter(|_| !mutant("last-write-trusts-its-clock")) {
        let wins_a_tie = dot > top || mutant("equal-stamp-ignores-the-dot");
        stamp = stamp.max(if wins_a_tie { ms } else { ms.saturating_add(1) });
    }
    if !knows(state, seen.context) {
        let step_ms = if mutant("stamp-only-equals-its-token") { 0 } else { 1 };
        stamp = stamp.max(seen.newest_ms.saturating_add(step_ms));
    }
    stamp
}

fn knows(state: Option<&Object>, context: &CausalContext) -> bool {
    state.map_or(context.is_empty(), |state| state.context.covers(context))
}

impl Object {
    /// Stamp and dot of the sibling that wins.
    fn highest(&self) -> Option<(u64, Dot)> {
        self.siblings.iter().map(rank).max()
    }

    /// Highest stamp of a sibling, in Unix milliseconds; 0 if there is no sibling.
    pub fn newest_ms(&self) -> u64 {
        self.highest().map_or(0, |(ms, _)| ms)
    }

    /// Adds a write as [`write`](Self::write) does, then keeps one sibling if the last write wins.
    /// That is `new` if its stamp follows [the law](self).
    ///
    /// # Panics
    /// As `write`.
    pub fn write_under(
        &mut self,
        policy: Policy,
        seen: &CausalContext,
        new: Sibling,
    ) -> CausalContext {
        let context = self.write(seen, new);
        match policy {
            Policy::Siblings => context,
            Policy::LastWrite => {
                self.keep_highest();
                self.context.clone()
            }
        }
    }

    /// Merges `other`, of the same key, into `self`. Returns true if `self` changed.
    pub fn merge_under(&mut self, policy: Policy, other: &Object) -> bool {
        match policy {
            Policy::Siblings => self.merge(other),
            Policy::LastWrite if self.is_register() || other.is_register() => self.merge(other),
            Policy::LastWrite => {
                let before = (self.siblings.len(), self.highest());
                let has_new_protected = self.join_protected(other);
                let has_new_dots = !self.context.covers(&other.context);
                if has_new_dots {
                    self.context.join(&other.context);
                }
                other.siblings.iter().for_each(|sibling| self.insert(sibling.clone()));
                self.keep_highest();
                let is_renewed = self.join_renewals(other);
                self.check();
                let after = (self.siblings.len(), self.highest());
                has_new_dots || has_new_protected || is_renewed || before != after
            }
        }
    }

    fn keep_highest(&mut self) {
        let highest = self.highest();
        self.retain(|sibling| Some(rank(sibling)) == highest);
    }
}

fn rank(sibling: &Sibling) -> (u64, Dot) {
    (sibling.written_at_ms, sibling.dot)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::super::causality::{Actor, NodeId};
    use super::super::Content;
    use super::*;

    const LWW: Policy = Policy::LastWrite;

    /// A replica of one key, with a clock of its own.
    #[derive(Clone, Default)]
    struct Replica {
        held: Object,
        minted: u64,
        now_ms: u64,
    }

    /// What a client got from a replica: a context and its highest stamp.
    #[derive(Clone, Default)]
    struct Token(CausalContext, u64);

    impl Replica {
        fn write(&mut self, node: u64, token: &Token) -> (Sibling, Token) {
            self.minted += 1;
            let actor = Actor { node: NodeId(node), epoch: 1 };
            let dot = Dot { actor, counter: self.minted };
            let seen = Seen { context: &token.0, newest_ms: token.1 };
            let written_at_ms = stamp(Some(&self.held), seen, self.now_ms, dot);
            let content = Content::Value(format!("{node}.{}", self.minted).into());
            let new = Sibling { dot, content, written_at_ms, expires_at_ms: None };
            let context = self.held.write_under(LWW, &token.0, new.clone());
            assert_eq!(self.held.siblings(), std::slice::from_ref(&new), "the new write wins here");
            (new, Token(context, written_at_ms))
        }
    }

    /// (replica, what, other replica, ms by which the clock jumps). What: 0 is a write without a
    /// token, 1 a write with the last token, 2 a merge from the other replica, 3 a read.
    type Event = (usize, usize, usize, i64);

    fn histories() -> impl Strategy<Value = Vec<Event>> {
        prop::collection::vec((0..3_usize, 0..4_usize, 0..3_usize, -50..50_i64), 1..60)
    }

    /// Returns the replicas, and all writes with what their replica and client knew.
    fn run(history: &[Event]) -> (Vec<Replica>, Vec<(Sibling, CausalContext)>) {
        let mut replicas = vec![Replica { now_ms: 1_000, ..Replica::default() }; 3];
        let mut token = Token::default();
        let mut writes = Vec::new();
        for &(at, what, other, jump) in history {
            let now_ms = replicas[at].now_ms.saturating_add_signed(jump);
            replicas[at].now_ms = now_ms;
            match what {
                0 | 1 => {
                    let with = if what == 0 { Token::default() } else { token.clone() };
                    let mut seen = replicas[at].held.context().clone();
                    seen.join(&with.0);
                    let (new, got) = replicas[at].write(at as u64, &with);
                    writes.push((new, seen));
                    token = got;
                }
                2 => {
                    let from = replicas[other].held.clone();
                    replicas[at].held.merge_under(LWW, &from);
                }
                _ => {
                    let held = &replicas[at].held;
                    token = Token(held.context().clone(), held.newest_ms());
                }
            }
        }
        (replicas, writes)
    }

    fn merged(objects: &[&Object]) -> Object {
        let mut all = Object::new();
        for object in objects {
            all.merge_under(LWW, object);
        }
        all
    }

    proptest! {
        #[test]
        fn later_write_has_a_higher_stamp_whatever_the_clocks_say(history in histories()) {
            let (_, writes) = run(&history);
            for (later, seen) in &writes {
                let known = writes.iter().filter(|(earlier, _)| seen.contains(earlier.dot));
                for (earlier, _) in known {
                    prop_assert!(rank(later) > rank(earlier), "{later:?} covers {earlier:?}");
                }
            }
        }

        #[test]
        fn merge_obeys_its_laws_and_keeps_the_highest_write(history in histories()) {
            let (replicas, writes) = run(&history);
            let [a, b, c] = [0, 1, 2].map(|at: usize| &replicas[at].held);
            prop_assert_eq!(merged(&[a, b]), merged(&[b, a]));
            prop_assert_eq!(merged(&[&merged(&[a, b]), c]), merged(&[a, &merged(&[b, c])]));
            prop_assert_eq!(&merged(&[a, a]), a);
            let all = merged(&[a, b, c]);
            prop_assert!(all.siblings().len() <= 1);
            // In the end all replicas hold the highest write of all.
            let highest = writes.iter().map(|(new, _)| rank(new)).max();
            prop_assert_eq!(all.highest(), highest);
            // Hints are merged without the policy. The result is the same.
            let mut plain = a.clone();
            plain.merge(b);
            prop_assert_eq!(merged(&[&plain, c]), all);
        }
    }

    #[test]
    fn merge_tells_if_anything_changed() {
        let mut one = Replica::default();
        let mut other = Replica::default();
        one.write(1, &Token::default());
        let mut held = one.held.clone();
        assert!(!held.merge_under(LWW, &one.held));
        other.now_ms = 5;
        other.write(2, &Token::default());
        assert!(held.merge_under(LWW, &other.held));
        assert!(!held.merge_under(LWW, &other.held));
        assert!(!held.merge_under(LWW, &one.held));
        assert_eq!(held.siblings(), other.held.siblings());
    }

    #[test]
    fn stamp_far_in_the_future_is_refused_unless_it_is_known() {
        let mut fast = Replica { now_ms: 9_000, ..Replica::default() };
        let (_, token) = fast.write(1, &Token::default());
        let seen = Seen { context: &token.0, newest_ms: token.1 };
        assert_eq!(check(None, seen, 1_000, 7_999), Err(TooFarAhead { ahead_ms: 8_000 }));
        assert_eq!(check(None, seen, 1_000, 8_000), Ok(()));
        assert_eq!(check(Some(&fast.held), seen, 1_000, 0), Ok(()));
    }
}
