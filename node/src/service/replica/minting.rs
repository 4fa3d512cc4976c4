//! Clients' writes: each one gets a dot that was never used, and is put under it.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use super::commit::{Change, Origin};
use super::{Intent, Minted, Replica, Stamping, lock, losses, now_s};
use crate::domain::catalog::BucketPolicy;
use crate::domain::causality::{Actor, CausalContext, Dot};
use crate::domain::event;
use crate::domain::key::Key;
use crate::domain::mint::EpochsExhausted;
use crate::domain::object::{Content, Object, Sibling, lww};
use crate::domain::policy::Policy;
use crate::domain::refusal::Refusal;
use crate::runtime::mutant;
use crate::runtime::time::{self, Instant};
use crate::storage::ReserveError;

/// The next block of epochs is reserved when fewer than this are left.
const EPOCHS_LOW: u64 = 1 << 16;

/// The state of a key that a write is minted on.
#[derive(Clone, Copy)]
struct Base<'a> {
    /// All that this node holds of the key.
    state: Option<&'a Object>,
    /// True if damage may have taken acked writes from the state.
    is_unverified: bool,
    /// The first epoch whose actors may be used again.
    reusable_from: u64,
    /// The hints of the key, if the write becomes one of them.
    hinted: Option<&'a Object>,
    /// True if the write replaces those hints, whether or not its client has seen them.
    replaces_hints: bool,
}

/// For a key of which this node holds nothing that counts.
const NOTHING: Base<'static> = Base {
    state: None,
    is_unverified: false,
    reusable_from: 0,
    hinted: None,
    replaces_hints: false,
};

impl Replica {
    /// Mints a dot for `intent` and commits the write. Only a home replica of the key may do this.
    ///
    /// # Errors
    /// [`Refusal`]; nothing was minted.
    pub async fn write(&self, key: &Key, intent: &Intent) -> Result<Minted, Refusal> {
        self.write_at(key, intent, &Stamping::at(time::wall_clock_ms())).await
    }

    /// [`write`](Self::write) by the time of the cluster, not by this node's clock.
    pub(in crate::service) async fn write_at(
        &self,
        key: &Key,
        intent: &Intent,
        stamping: &Stamping,
    ) -> Result<Minted, Refusal> {
        self.check_not_register(key)?;
        let since = time::now();
        self.partitions.writable(key.token()).await;
        self.when_there_is_room(|| self.write_once(key, intent, stamping, since)).await
    }

    async fn write_once(
        &self,
        key: &Key,
        intent: &Intent,
        stamping: &Stamping,
        since: Instant,
    ) -> Result<Minted, Refusal> {
        self.keep_epochs_reserved().await?;
        let reusable_from = self.lock(key).await;
        let queue = time::now().since(since);
        let copy = self.engine.local_copy(key).await?;
        let is_unverified = !copy.is_verified();
        let before = copy.into_unchecked();
        // This may have waited while the bucket was created.
        self.check_not_register(key)?;
        let state = before.clone().map(|held| BucketPolicy::Siblings.fitted(held));
        let mut intent = Cow::Borrowed(intent);
        if self.policy(key.bucket()) == Policy::Siblings {
            // A client that puts a key back after a delete wants the value alone, not a conflict
            // with the delete. Values that it has not seen stay.
            if let Some(state) = state.as_ref().filter(|_| intent.seen.is_empty() && !is_unverified)
            {
                intent.to_mut().seen = state.tombstones();
            }
            self.check_room(state.as_deref(), &intent)?;
        }
        let reusable_from = *reusable_from;
        let base = Base { state: state.as_deref(), is_unverified, reusable_from, ..NOTHING };
        let (dot, object, context) = self.write_on(key, base, &intent, stamping).await?;
        let written_since = is_unverified.then(|| self.alone(&object, dot, &intent.seen));
        // Other replicas do not hear of what an unverified copy held before.
        let for_others = written_since.clone().unwrap_or_else(|| object.clone());
        let change = Change {
            before: before.as_deref(),
            after: &object,
            origin: Origin::Write(time::now()),
            written_since,
        };
        let ticket = self.commit(key, change)?;
        note_minted(key, dot, &intent.content, &object);
        if mutant("key-is-locked-until-its-sync") {
            ticket.clone().ackable().await?;
        }
        Ok(Minted { dot, object: for_others, context, ticket, queue })
    }

    /// Mints a dot for `intent` on a fallback that coordinates, and keeps the write as a hint for
    /// `owner`. The dot always gets a new actor: a hint is no state to mint on.
    ///
    /// # Errors
    /// [`Refusal`]; no other node has seen the dot.
    pub async fn write_hinted(
        &self,
        key: &Key,
        intent: &Intent,
        owner: &str,
    ) -> Result<Minted, Refusal> {
        self.write_hinted_at(key, intent, owner, &Stamping::at(time::wall_clock_ms())).await
    }

    /// [`write_hinted`](Self::write_hinted) by the time of the cluster, not by this node's clock.
    pub(in crate::service) async fn write_hinted_at(
        &self,
        key: &Key,
        intent: &Intent,
        owner: &str,
        stamping: &Stamping,
    ) -> Result<Minted, Refusal> {
        self.check_not_register(key)?;
        self.keep_epochs_reserved().await?;
        // Hints are merged without the policy.
        let hinted = self.hinted(key);
        let is_lww = self.policy(key.bucket()) == Policy::LastWrite;
        let replaces_hints = match self.check_room(hinted.as_deref(), intent) {
            Ok(()) => false,
            // The last write wins, as at a home replica. A refusal's token has no timestamp, so a
            // write with it could replace values with higher ones.
            Err(_) if is_lww && !mutant("lww-fallback-refuses-siblings") => true,
            Err(refusal) => return Err(refusal),
        };
        let state = hinted.as_deref().filter(|_| mutant("fallback-mints-on-its-hint"));
        let base = Base { state, hinted: hinted.as_deref(), replaces_hints, ..NOTHING };
        let (dot, object, context) = self.write_on(key, base, intent, stamping).await?;
        let ticket = self.store_hint(owner, key, object.clone())?;
        note_minted(key, dot, &intent.content, &object);
        event::MintedForHint { key: key.token(), actor: event::Hash(dot.actor.word()) }.note();
        Ok(Minted { dot, object, context, ticket, queue: Duration::ZERO })
    }

    /// Mints a dot, and writes `intent` on a copy of `base`. Returns the dot, the object with the
    /// write in it, and the context for the client. Nothing is committed yet. The caller commits
    /// without another await, or the dot is lost (and never used twice).
    async fn write_on(
        &self,
        key: &Key,
        base: Base<'_>,
        intent: &Intent,
        stamping: &Stamping,
    ) -> Result<(Dot, Arc<Object>, CausalContext), Refusal> {
        let policy = self.policy(key.bucket());
        let seen = lww::Seen { context: &intent.seen, newest_ms: intent.newest_ms };
        if policy == Policy::LastWrite {
            stamping.check(base.state, seen, self.rules.skew_max_ms)?;
        }
        let mut intent = Cow::Borrowed(intent);
        if let Some(hinted) = base.hinted.filter(|_| base.replaces_hints) {
            let intent = intent.to_mut();
            intent.seen.join(hinted.context());
            intent.newest_ms = intent.newest_ms.max(hinted.newest_ms());
        }
        let seen = lww::Seen { context: &intent.seen, newest_ms: intent.newest_ms };
        let dot = loop {
            match self.mint(base, &intent.seen) {
                Ok(dot) => break dot,
                // The block ran out since the check.
                Err(EpochsExhausted) => self.reserve().await?,
            }
        };
        let old_expiry = base.state.and_then(|state| state.siblings().first()?.expires_at_ms);
        let old_expiry = old_expiry.filter(|_| mutant("new-value-keeps-the-old-expiry"));
        let sibling = Sibling {
            dot,
            content: intent.content.clone(),
            written_at_ms: match policy {
                Policy::Siblings => stamping.now_ms,
                Policy::LastWrite => stamping.stamp(base.state, seen, dot),
            },
            expires_at_ms: intent.expires_at_ms.or(old_expiry),
        };
        let mut object = base.state.cloned().unwrap_or_default();
        let mut context = object.write_under(policy, &intent.seen, sibling);
        object.protect_replaced(self.rules.policies.pruning(), base.state, base.hinted);
        let mut object = Arc::new(object);
        if self.prune(key, &mut object) && object.siblings().len() == 1 {
            context = object.context().clone();
        }
        Ok((dot, object, context))
    }

    /// The write `dot` of `object` alone, with what its writer had seen.
    fn alone(&self, object: &Object, dot: Dot, seen: &CausalContext) -> Arc<Object> {
        let mut alone = Object::new();
        if let Some(sibling) = object.sibling(dot) {
            let nothing = CausalContext::new();
            let forgets = mutant("unverified-write-replaces-nothing");
            alone.write(if forgets { &nothing } else { seen }, sibling.clone());
            alone.protect_replaced(self.rules.policies.pruning(), None, None);
        }
        Arc::new(alone)
    }

    /// Checks that the write leaves neither too many values nor too large ones to replicate. A
    /// write that replaces all values is never refused.
    fn check_room(&self, state: Option<&Object>, intent: &Intent) -> Result<(), Refusal> {
        let Some(object) = state else { return Ok(()) };
        let unseen = object.siblings().iter().filter(|s| !intent.seen.contains(s.dot));
        let kept = unseen.clone().count();
        let bytes = unseen.map(Sibling::size_bytes).sum::<usize>() + intent.content.size_bytes();
        if kept < self.rules.siblings_max || mutant("siblings-have-no-limit") {
            let limit = self.rules.object_bytes_max;
            if kept == 0 || bytes <= limit {
                return Ok(());
            }
            event::SiblingsTooLarge { bytes }.note();
            let context = object.context().clone();
            return Err(Refusal::SiblingsTooLarge { context, limit: limit as u64 });
        }
        event::TooManySiblings { siblings: kept }.note();
        let limit = self.rules.siblings_max as u32;
        Err(Refusal::TooManySiblings { context: object.context().clone(), limit })
    }

    /// Mints one dot. After any loss of local state the process goes on with new actors: other
    /// nodes may have seen dots that are missing here, and a second write must not get their names.
    fn mint(&self, base: Base<'_>, seen: &CausalContext) -> Result<Dot, EpochsExhausted> {
        if base.is_unverified {
            event::MintedUnverified { losses: self.engine.damages() }.note();
        }
        let mut minter = lock(&self.minter);
        minter.advance_clock(now_s());
        let losses = losses(&self.engine);
        if std::mem::replace(&mut *lock(&self.losses_seen), losses) != losses
            && !mutant("actor-goes-on-after-a-loss")
        {
            minter.retire();
            event::ActorRetired { losses }.note();
        }
        minter.mint_since(base.reusable_from, base.state, seen)
    }

    /// Looks for dots of this process that `after`, which was not minted here, has and `before` did
    /// not. They come from a client or a replica that remembers what was collected here, and this
    /// process may have minted more of them than `after` knows. So no actor up to now is used again
    /// for the keys of this lock, which holds `reusable_from`.
    pub(super) fn note_own_actors(
        &self,
        key: &Key,
        reusable_from: &mut u64,
        before: Option<&Object>,
        after: &Object,
    ) {
        let minter = lock(&self.minter);
        if minter.has_learned_own_dots(before, after) && !mutant("returned-actor-is-used-again") {
            *reusable_from = minter.next_epoch();
            event::OwnActorLearned { key: key.token(), epoch: *reusable_from }.note();
        }
    }

    async fn keep_epochs_reserved(&self) -> Result<(), Refusal> {
        if lock(&self.minter).left() < EPOCHS_LOW {
            self.reserve().await?;
        }
        Ok(())
    }

    async fn reserve(&self) -> Result<(), ReserveError> {
        let _one_at_a_time = self.reserving.lock().await;
        if lock(&self.minter).left() >= EPOCHS_LOW {
            return Ok(());
        }
        // A clock that was ahead has moved the next epoch beyond the present time.
        let (next, now) = (lock(&self.minter).next_epoch(), Actor::epoch_at(now_s()));
        if event::ARE_READ && next > now + EPOCHS_LOW {
            event::EpochsAheadOfClock { epochs: next - now }.note();
        }
        let block = self.engine.reserve_epochs(next.max(now)).await?;
        lock(&self.minter).extend(block.through);
        Ok(())
    }
}

/// Tells the simulator which dot a write has got, and which value is behind it.
fn note_minted(key: &Key, dot: Dot, content: &Content, object: &Object) {
    if !event::ARE_READ {
        return;
    }
    event::WriteMinted { key: event::Word(key.word()), write: event::Write(dot.word()) }.note();
    event::ValueMinted { write: event::Write(dot.word()), content: event::Hash(content.word()) }
        .note();
    event::MintedUnder { key: key.token(), actor: event::Hash(dot.actor.word()) }.note();
    event::DotMinted { key: key.token(), counter: dot.counter }.note();
    if let Some(sibling) = object.sibling(dot) {
        event::StampedBy { id: event::Hash(dot.actor.node.0), epoch: dot.actor.epoch }.note();
        event::StampedWith { unix_ms: sibling.written_at_ms, counter: dot.counter }.note();
    }
}
