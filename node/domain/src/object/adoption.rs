//! Carries values over between plain objects and [registers](crate::register).
//!
//! Nodes on old directories can ack plain writes for a bucket that has become linearizable. Such a
//! value is *adopted*: it counts as a proposal below all real ones, which was accepted and is not
//! settled. So Paxos itself decides about it. The next proposer makes it the register's value if
//! the register has no history, and any real proposal outranks it.
//!
//! What an adoption or a proposal [displaces](Object::is_displaced_by) goes to the quarantine.

use super::register::actor_of;
use super::{Content, Object, Sibling};
use crate::causality::Dot;
use crate::register::{Ballot, Proposal, Register};

/// The round in which values are adopted. No proposer has it.
const ROUND: u64 = 0;
/// The version of an adopted value.
const ADOPTED: u64 = 1;

impl Object {
    /// This plain object as a register. Of several values it has the one that was written last.
    #[must_use]
    pub fn adopted(&self) -> Self {
        let rank = |one: &&Sibling| (one.content != Content::Tombstone, one.written_at_ms, one.dot);
        let Some(last) = self.siblings.iter().max_by_key(rank) else { return Self::new() };
        let ballot = Ballot { round: ROUND, id: last.written_at_ms.min(u64::MAX - 1) };
        // One proposal must name one value, with one expiry.
        let number = last.dot.word() ^ last.expires_at_ms.unwrap_or(0);
        let promised = Ballot { round: ROUND, id: u64::MAX };
        let mut register =
            Register { promised, accepted: Proposal { ballot, number }, writers: Vec::new() };
        register.note_adoption(last.content.word(), ADOPTED);
        let dot = Dot { actor: actor_of(ADOPTED), counter: 1 };
        Self {
            context: std::iter::once(dot).collect(),
            siblings: vec![Sibling { dot, ..last.clone() }],
            register: Some(Box::new(register)),
            ..Self::new()
        }
    }

    /// True for a register whose value was adopted, and has no ETag of its own yet.
    pub fn is_adopted(&self) -> bool {
        self.is_register()
            && self.register().accepted.ballot.round == ROUND
            && !self.siblings.is_empty()
    }

    /// This register as a plain object. Its value is concurrent with all plain writes.
    #[must_use]
    pub fn without_register(&self) -> Self {
        Self { register: None, ..self.clone() }
    }

    /// True if this has a plain or adopted value that the register `next` neither holds nor was
    /// built on.
    pub fn is_displaced_by(&self, next: &Self) -> bool {
        let is_lost = |one: &Sibling| {
            one.content != Content::Tombstone
                && !next.register().has_adopted(one.content.word(), ADOPTED)
        };
        next.is_register()
            && (!self.is_register() || self.is_adopted())
            && self.siblings.iter().any(is_lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::{Actor, CausalContext, NodeId};
    use crate::register::command::{Action, Command, Condition, apply};

    /// Concurrent writes, each a millisecond after the one before.
    fn plain(values: &[Option<&'static str>]) -> Object {
        let mut object = Object::new();
        for (at, value) in (10..).zip(values) {
            let dot = Dot { actor: Actor { node: NodeId(at), epoch: 1 }, counter: 1 };
            let content = value.map_or(Content::Tombstone, |value| Content::Value(value.into()));
            let new = Sibling { dot, content, written_at_ms: at, expires_at_ms: Some(99) };
            object.write(&CausalContext::new(), new);
        }
        object
    }

    fn after(base: &Object, action: Action) -> Object {
        let proposal = Proposal { ballot: Ballot { round: 500, id: 7 }, number: 0 };
        let command = Command { condition: Condition::default(), action };
        apply(base, proposal, [Some(&command)].into_iter(), 0).0
    }

    #[test]
    fn the_first_proposal_gives_an_adopted_value_an_etag() {
        let adopted = plain(&[Some("1"), None]).adopted();
        assert!(adopted.is_adopted() && !adopted.register().is_settled());
        assert_eq!(Object::from_bytes(&adopted.to_bytes()).as_ref(), Ok(&adopted));
        let read = after(&adopted, Action::Read);
        let value = read.register_value().unwrap();
        assert_eq!((&value.content, value.expires_at_ms), (&Content::Value("1".into()), Some(99)));
        assert_eq!((read.version(), read.is_adopted()), (500, false));
    }

    #[test]
    fn a_value_is_displaced_unless_the_register_was_built_on_it() {
        let (one, two) = (plain(&[Some("1")]), plain(&[Some("1"), Some("2")]));
        let other = after(&Object::new(), Action::Put("3".into(), None));
        for (old, next, expected) in [
            (&one, one.adopted(), false),
            (&one, after(&one.adopted(), Action::Delete), false),
            (&one, other.clone(), true),
            (&one.adopted(), other.clone(), true),
            (&one.adopted(), two.adopted(), true),
            (&two, two.adopted(), true),
            (&plain(&[None]), other.clone(), false),
            (&other, after(&other, Action::Delete), false),
        ] {
            assert_eq!(old.is_displaced_by(&next), expected, "{old:?} {next:?}");
        }
        assert!(!other.clone().merge(&two.adopted()), "any real proposal outranks it");
    }

    #[test]
    fn a_register_in_a_plain_bucket_becomes_a_sibling() {
        let mut object = after(&Object::new(), Action::Put("3".into(), None)).without_register();
        object.merge(&plain(&[Some("1")]));
        assert_eq!(object.shown(0).len(), 2);
    }
}
