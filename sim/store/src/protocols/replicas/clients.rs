//! The requests of clients, and the checks of what they are shown.

use std::collections::BTreeSet;

use starling::domain::causality::CausalContext;
use starling::domain::object::lifetime::{self, NoSuchValue};
use starling::domain::object::{Content, Sibling, lww, renewal};
use starling::domain::policy::Policy;

use super::super::name;
use super::clocks::RequestTime;
use super::cluster::{Cluster, KEY, Stall, Version};
use super::promises::{Expiry, Renewal, Write};
use crate::dice::Die;
use crate::oracle::{Check, Invariant};

/// A copy has exactly the writes that none of its writes has seen.
///
/// Where the last write wins, it has one of them, and no other one is clearly later.
const VERSIONS: Check = Check::safety(Invariant::Causality, "versions");

/// A value has the expiry of its latest renewal, or else its own.
const RENEWALS: Check = Check::safety(Invariant::LostWrite, "latest-renewal");

/// A value is shown until its TTL has passed, and no longer.
///
/// The error is 100 ms and a round trip. Wrong clocks add only what the manual says.
const LIFETIME: Check = Check::safety(Invariant::Resurrection, "lifetime");

/// A PATCH succeeds exactly if one value is shown, and its client has seen that.
const PATCH: Check = Check::safety(Invariant::Availability, "patch-refusal");

/// No copy gets a write again that a collected object had replaced.
const STAYS_DELETED: Check = Check::safety(Invariant::Resurrection, "stays-deleted");

/// Some values outlast the quiet time of a collection.
const TTL_MAX_MS: u64 = 60_000;

/// The causal context that a client has received.
#[derive(Clone, Default)]
pub(super) struct Token {
    context: CausalContext,
    newest_ms: u64,
    writes: BTreeSet<usize>,
}

impl Token {
    fn of(version: &Version) -> Self {
        Self {
            context: version.object.context().clone(),
            newest_ms: version.object.newest_ms(),
            writes: version.known.writes.clone(),
        }
    }
}

impl Cluster {
    pub(super) fn put(&mut self, node: usize, die: &mut Die) {
        let last = self.promises.writes.last().and_then(|write| write.value);
        let is_retry = die.chance(10);
        let value = if is_retry { last } else { None };
        let value = value.unwrap_or(self.promises.writes.len());
        self.write(node, Some(value), self.any_token(die), die);
    }

    pub(super) fn delete(&mut self, node: usize, die: &mut Die) {
        self.write(node, None, self.any_token(die), die);
    }

    /// Deletes all that the replicas have, and begins to collect it while old copies are under way.
    pub(super) fn delete_all(&mut self, node: usize, die: &mut Die) {
        self.exchange();
        self.send_copy(node, die);
        let token = Token::of(&self.read(node, die));
        self.write(node, None, Some(token), die);
        self.exchange();
        self.begin_round();
        let other = die.index(self.nodes.len());
        if self.nodes[other].stalled.is_none() && die.chance(40) {
            self.stall(other, die.pick(&[Stall::Pause, Stall::Suspend]), die);
        }
    }

    /// The last token, an older one, or none.
    fn any_token(&self, die: &mut Die) -> Option<Token> {
        let last = self.tokens.last()?.clone();
        let any = die.pick(&self.tokens);
        die.pick(&[Some(last), Some(any), None])
    }

    fn write(&mut self, asked: usize, value: Option<usize>, token: Option<Token>, die: &mut Die) {
        // A proxy works out the expiry, and forwards the write.
        let number = if asked == self.proxy() { die.index(self.proxy()) } else { asked };
        if !self.reaches(asked, number) {
            return;
        }
        let has_ttl = value.is_some() && die.chance(self.ttl_percent);
        let ttl_ms = has_ttl.then(|| die.magnitude(200, TTL_MAX_MS));
        let expiry = ttl_ms.map(|ttl_ms| expiry(self.request_time(asked), ttl_ms));
        let token = token.unwrap_or_default();
        let RequestTime { time, order, .. } = self.request_time(number);
        let now_s = self.local_time(number).wall_ms / 1_000;

        let node = &mut self.nodes[number];
        let state = if node.copy.object.is_empty() { None } else { Some(&node.copy.object) };
        node.minter.advance_clock(now_s);
        let minted = node.minter.mint_since(node.reusable_from, state, &token.context);
        let dot = minted.expect("all epochs are reserved");
        let mut seen = token.writes.clone();
        let mut written_at_ms = time.stamp_ms;
        if self.policy == Policy::LastWrite {
            let of_client = lww::Seen { context: &token.context, newest_ms: token.newest_ms };
            written_at_ms = lww::stamp(state, of_client, time.stamp_ms, dot);
            seen.extend(&node.copy.known.writes);
        }
        let content = match value {
            Some(value) => Content::Value(value.to_string().into()),
            None => Content::Tombstone,
        };
        let expires_at_ms = expiry.map(|expiry| expiry.at_ms);
        let sibling = Sibling { dot, content, written_at_ms, expires_at_ms };
        let context = node.copy.object.write_under(self.policy, &token.context, sibling);

        let id = self.promises.writes.len();
        let order = order.after(seen.iter().map(|write| self.promises.writes[*write].order));
        let lifetime = ttl_ms.map(|ms| format!(" for {ms} ms")).unwrap_or_default();
        let what = value.map_or("a delete".to_owned(), |value| format!("v{value}{lifetime}"));
        let words = format!("{} takes w{id}: {what}, with {:?}", name(number), token.writes);
        node.copy.known.writes.extend(seen.iter().chain([&id]));
        let version = node.copy.clone();
        let mut writes = seen.clone();
        writes.insert(id);
        self.promises.writes.push(Write { dot, value, seen, order, expiry });
        // If its write is the only sibling, a client has missed nothing.
        if self.policy == Policy::LastWrite || self.promises.siblings(&version.known).len() == 1 {
            writes.clone_from(&version.known.writes);
        }
        self.tokens.push(Token { context, newest_ms: version.object.newest_ms(), writes });
        self.journal.note(KEY, words);
        self.check_version(&version, number);
        self.replicate(number, &version, die);
    }

    /// Merges the copies of `node` and of some replicas that it reaches.
    fn read(&mut self, node: usize, die: &mut Die) -> Version {
        let mut version = self.nodes[node].copy.clone();
        for replica in self.replicas() {
            if self.reaches(node, replica) && die.chance(50) {
                let copy = &self.nodes[replica].copy;
                version.object.merge_under(self.policy, &copy.object);
                version.known.join(&copy.known);
            }
        }
        self.check_version(&version, node);
        version
    }

    pub(super) fn get(&mut self, node: usize, die: &mut Die) {
        let version = self.read(node, die);
        self.check_lifetimes(&version, node, self.request_time(node));
        self.tokens.push(Token::of(&version));
    }

    pub(super) fn patch(&mut self, node: usize, die: &mut Die) {
        let mut version = self.read(node, die);
        let at = self.request_time(node);
        let now_ms = at.time.now_ms;
        self.check_lifetimes(&version, node, at);
        let token = self.any_token(die);
        let is_visible = |sibling: &&Sibling| sibling.visible(now_ms).is_some();
        let visible = version.object.siblings().iter().filter(is_visible);
        let of: BTreeSet<usize> =
            visible.filter_map(|sibling| self.promises.write_with(sibling.dot)).collect();
        let context = token.as_ref().map(|token| &token.context);
        let found = lifetime::value_of(&version.object, context, now_ms).map(drop);
        let expected = self.renewable(&version, &of, token.as_ref());
        self.journal.check(PATCH, KEY, found == expected, || {
            format!("a PATCH at {} ends with {found:?}, and not with {expected:?}", name(node))
        });
        if found.is_err() {
            return;
        }
        let ttl_ms = die.magnitude(200, TTL_MAX_MS);
        let expiry = expiry(at, ttl_ms);
        let tiebreak = die.within(0, u16::MAX.into()) as u16;
        version.object.renew(renewal::Renewal { expires_at_ms: expiry.at_ms, now_ms, tiebreak });
        // A token tells of renewals too, so any earlier one may have raised this one.
        let order = at.order.after(self.promises.renewals.iter().map(|earlier| earlier.order));
        let seen = version.known.renewals.clone();
        self.journal.note(KEY, format!("{} renews {of:?} for {ttl_ms} ms", name(node)));
        version.known.renewals.insert(self.promises.renewals.len());
        self.promises.renewals.push(Renewal { of, seen, order, expiry });
        self.check_version(&version, node);
        self.tokens.push(Token::of(&version));
        if node != self.proxy() {
            self.store(node, &version);
        }
        self.replicate(node, &version, die);
    }

    /// How a PATCH with `token` must end, if the values of these writes are `visible`.
    fn renewable(
        &self,
        version: &Version,
        visible: &BTreeSet<usize>,
        token: Option<&Token>,
    ) -> Result<(), NoSuchValue> {
        let values: BTreeSet<_> =
            visible.iter().map(|at| self.promises.writes[*at].value).collect();
        let has_delete = !version.object.tombstones().is_empty();
        let shown = values.len() + usize::from(has_delete);
        if values.is_empty() {
            Err(NoSuchValue::Gone)
        } else if shown > 1 {
            Err(NoSuchValue::Siblings(shown))
        } else if token.is_some_and(|token| token.writes.is_disjoint(visible)) {
            Err(NoSuchValue::Replaced)
        } else {
            Ok(())
        }
    }

    /// The writes that are the siblings of `version`.
    pub(super) fn held(&self, version: &Version) -> BTreeSet<usize> {
        let siblings = version.object.siblings().iter();
        siblings.filter_map(|sibling| self.promises.write_with(sibling.dot)).collect()
    }

    pub(super) fn describe(&self, version: &Version) -> String {
        format!("the writes {:?} of {:?}", self.held(version), version.known.writes)
    }

    /// Checks the siblings of a `version` at `node`, and their expiries.
    pub(super) fn check_version(&mut self, version: &Version, node: usize) {
        let held = self.held(version);
        let Self { promises, journal, .. } = self;
        let known = &version.known;
        let (promised, is_right) = if self.policy == Policy::LastWrite {
            let winners = promises.winners(known);
            let is_right = held.is_subset(&winners) && held.len() == known.writes.len().min(1);
            (winners, is_right)
        } else {
            let siblings = promises.siblings(known);
            let is_right = held == siblings;
            (siblings, is_right)
        };
        journal.check(VERSIONS, KEY, is_right, || {
            let all = &known.writes;
            format!("of the writes {all:?}, {} has {held:?}, and not {promised:?}", name(node))
        });
        journal.check(STAYS_DELETED, KEY, held.is_disjoint(&promises.buried), || {
            format!("{} has {held:?}, though {:?} were collected", name(node), promises.buried)
        });
        for sibling in version.object.siblings() {
            let Some(write) = promises.write_with(sibling.dot) else { continue };
            let is_stored =
                |expiry: &Option<Expiry>| expiry.map(|one| one.at_ms) == sibling.expires_at_ms;
            journal.check(
                RENEWALS,
                KEY,
                promises.expiries(write, known).iter().any(is_stored),
                || format!("at {}, w{write} lacks the expiry of its latest request", name(node)),
            );
        }
    }

    /// Checks which values of `version` a request at `node` is shown.
    fn check_lifetimes(&mut self, version: &Version, node: usize, at: RequestTime) {
        let shown = version.object.shown(at.time.now_ms);
        let mut may_show = BTreeSet::new();
        let mut must_show = BTreeSet::new();
        for sibling in version.object.siblings() {
            let Some(write) = self.promises.write_with(sibling.dot) else { continue };
            let value = self.promises.writes[write].value;
            let end =
                sibling.expires_at_ms.map(|ms| self.promises.end_of(write, &version.known, ms));
            if end.is_none_or(|end| !end.is_before(at.end)) {
                may_show.insert(value);
            }
            if end.is_none_or(|end| at.end.is_before(end)) {
                must_show.insert(value);
            }
        }
        let writes = shown.iter().filter_map(|(sibling, _)| self.promises.write_with(sibling.dot));
        let values: BTreeSet<_> = writes.map(|write| self.promises.writes[write].value).collect();
        let is_right = values.len() == shown.len()
            && values.is_subset(&may_show)
            && values.is_superset(&must_show);
        self.journal.check(LIFETIME, KEY, is_right, || {
            let [values, must, may] = [&values, &must_show, &may_show].map(list);
            format!("{} shows {values}. It must show {must}, and may show {may}", name(node))
        });
    }
}

/// The expiry of a request with this TTL.
const fn expiry(at: RequestTime, ttl_ms: u64) -> Expiry {
    Expiry { at_ms: at.time.latest_ms + ttl_ms, window: at.start.later_by(ttl_ms) }
}

fn list(values: &BTreeSet<Option<usize>>) -> String {
    let word = |value: &Option<usize>| value.map_or("deleted".to_owned(), |at| format!("v{at}"));
    format!("[{}]", Vec::from_iter(values.iter().map(word)).join(", "))
}
