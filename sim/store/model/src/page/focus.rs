//! What a page is about: its title, its key, and the writes whose life explains the failure.

use std::collections::{BTreeMap, BTreeSet};

use starling_harness::page::split;
use starling_harness::report::Finding;

use crate::events::{match_event, node, world};
use crate::evidence::{Concern, KeyIndex, Kind, OpId, Operation, Outcome};
use crate::machine::NodeNo;

use crate::oracle::Invariant;

use super::Event;
use super::copies::{hinted, last_held};
use super::names::{Names, Write, Written, dots, list};

/// The most writes that a page follows.
const WRITES_MAX: usize = 4;

/// The checks whose first request is a write that was lost.
const LOSSES: [&str; 2] = ["lost-write", "durability"];

/// What a page is about.
#[derive(Debug, Default)]
pub(super) struct Focus {
    /// The key; `None`: the failure concerns none.
    pub(super) key: Option<KeyIndex>,
    /// The key's token and the key's own word, as in events.
    pub(super) token: Option<u64>,
    pub(super) word: Option<u64>,
    /// The words of the dots to follow.
    pub(super) dots: BTreeSet<u64>,
    /// Those among them that had replaced the others. Both must never be seen together.
    pub(super) replacing: BTreeSet<u64>,
    /// True if the first of them was lost: then no node had a reason to drop it.
    pub(super) is_lost: bool,
    /// The requests that prove the violation.
    pub(super) ops: BTreeSet<OpId>,
    pub(super) concern: Concern,
    /// When the failure has shown. `None`: at the end of the run.
    pub(super) at_ns: Option<u64>,
    /// True if replicas have not become equal, so that their repair belongs to the story.
    pub(super) is_about_repair: bool,
}

/// What a holder has last put into its hint of one key.
#[derive(Default)]
struct Hint {
    /// `None`: it has dropped the hint.
    since_ns: Option<u64>,
    dots: Vec<u64>,
}

impl Focus {
    pub(super) fn new(names: &Names<'_>, lead: Option<&Finding>) -> Self {
        let mut focus = lead.map(|lead| Self::of(names, lead)).unwrap_or_default();
        if let Some(panic) = names.record.events.iter().find(|one| one.kind == world::Panic::NAME)
            && names.is_node(panic.machine)
        {
            focus.concern = Concern::Node(NodeNo(panic.machine));
            focus.at_ns = Some(panic.at_ns);
        }
        if let Concern::Hints { holder, owner } = focus.concern {
            focus.follow_hint(names, holder, owner);
        }
        let words = &names.words;
        if let Some(key) = focus.key {
            let token = words.sharing.iter().find(|(_, keys)| keys.contains(&key));
            focus.token = token.map(|(token, _)| *token);
            focus.word = words.own.iter().find(|(_, own)| **own == key).map(|(word, _)| *word);
        }
        if focus.dots.is_empty() {
            focus.dots = focus.unequal(names);
        }
        if focus.dots.is_empty() && focus.key.is_some() {
            // All copies are gone, or none was ever made: a hint may tell more.
            let found = names.writes().filter(|(_, write)| write.key == focus.key);
            focus.dots = found.map(|(dot, _)| dot).take(WRITES_MAX).collect();
        }
        focus
    }

    /// True for an event that may be about the key.
    pub(super) fn is_about(&self, names: &Names<'_>, event: &Event) -> bool {
        [self.token, self.word].contains(&Some(event.a))
            && self.key.is_some_and(|key| names.keys_of(event).contains(&key))
    }

    /// True if the failure may come from how nodes store the key, and not from how they spread it.
    pub(super) fn is_about_storage(&self) -> bool {
        self.concern == Concern::General && !self.is_about_repair
    }

    /// The events up to the failure.
    pub(super) fn events_before<'a>(&self, names: &Names<'a>) -> &'a [Event] {
        let events = &names.record.events;
        let until_ns = self.at_ns.unwrap_or(u64::MAX);
        &events[..events.partition_point(|event| event.at_ns <= until_ns)]
    }

    /// Follows the writes in one hint for `owner`: the last hint of the key, or without a key the
    /// oldest one that is left at the failure.
    fn follow_hint(&mut self, names: &Names<'_>, holder: Option<NodeNo>, owner: NodeNo) {
        // Hints for a remote datacenter name no node.
        let is_owner = |word: u64| names.words.nodes.get(&word).is_none_or(|node| *node == owner);
        let mut hints: BTreeMap<KeyIndex, Hint> = BTreeMap::new();
        let events = self.events_before(names);
        for (at, event) in events.iter().enumerate() {
            if holder.is_some_and(|holder| holder.0 != event.machine) {
                continue;
            }
            let Some(key) = names.keys_of(event).first().copied() else { continue };
            match_event!(event.packed(), {
                node::HintGrown { owner } if is_owner(owner.0) => {
                    let hint = hints.entry(key).or_default();
                    hint.since_ns.get_or_insert(event.at_ns);
                    hint.dots = hinted(&events[at..]);
                },
                node::HintDelivered { owner }
                | node::HintExpired { owner }
                | node::HintReresolved { owner } if is_owner(owner.0) => {
                    hints.entry(key).or_default().since_ns = None;
                },
                _ => {},
            });
        }
        let left = hints.iter().filter_map(|(key, hint)| Some((hint.since_ns?, *key)));
        self.key = self.key.or(left.min().map(|(_, key)| key));
        if let Some(hint) = self.key.and_then(|key| hints.get(&key)) {
            self.dots = hint.dots.iter().copied().take(WRITES_MAX).collect();
        }
    }

    fn of(names: &Names<'_>, lead: &Finding) -> Self {
        let mut focus = Self {
            key: key_of(names, lead),
            ops: lead.requests.iter().copied().map(OpId).collect(),
            concern: names.record.concern,
            at_ns: lead.at_ns,
            is_about_repair: lead.invariant.as_deref() == Some(Invariant::Convergence.name()),
            ..Self::default()
        };
        let check = lead.label().unwrap_or_default();
        focus.is_lost = LOSSES.contains(&check.as_str());
        if check == "resurrection" {
            let both = sent(names, lead, 2);
            focus.replacing = both.get(1).cloned().unwrap_or_default();
            focus.dots = both.into_iter().flatten().collect();
        } else if check != "convergence" {
            focus.dots = sent(names, lead, 1).into_iter().flatten().collect();
        }
        focus
    }

    /// The writes that some home replicas hold at the failure and others do not.
    fn unequal(&self, names: &Names<'_>) -> BTreeSet<u64> {
        let finals = &names.record.evidence.finals;
        // A step of a node may fail long before the end.
        let is_at_end = self.at_ns.is_none() || !self.ops.is_empty();
        let state = finals.iter().find(|state| is_at_end && Some(state.key) == self.key);
        let held: Vec<BTreeSet<u64>> = match state {
            Some(state) => {
                let copies = state.copies.iter();
                copies.map(|copy| dots(copy.bytes.as_deref()).into_iter().collect()).collect()
            }
            None => {
                let last = self.word.map(|word| last_held(self.events_before(names), word));
                last.into_iter().flat_map(BTreeMap::into_values).collect()
            }
        };
        let all: BTreeSet<u64> = held.iter().flatten().copied().collect();
        let differ = |dot: &u64| held.iter().any(|held| !held.contains(dot));
        let differing: BTreeSet<u64> = all.iter().copied().filter(differ).collect();
        let wanted = if differing.is_empty() { all } else { differing };
        wanted.into_iter().take(WRITES_MAX).collect()
    }
}

/// The verdict in one sentence, and the rest of the finding.
pub(super) fn headline(names: &Names<'_>, lead: &Finding) -> (String, Vec<String>) {
    match short(names, lead) {
        Some((sentence, details)) => (sentence, vec![details]),
        None if lead.invariant.is_some() => split(&lead.text),
        None => split(&lead.to_string()),
    }
}

/// The same for the checks whose text begins with a long sentence.
fn short(names: &Names<'_>, lead: &Finding) -> Option<(String, String)> {
    let write = |place: usize| {
        let op = proofs(names, lead).nth(place)?;
        match op.kind {
            Kind::Put { value } => Some(format!("write {value}")),
            Kind::Delete => Some(format!("delete {}", op.id)),
            Kind::Get => None,
        }
    };
    let (key, text) = (lead.key.as_ref()?, lead.text.clone());
    Some(match lead.label()?.as_str() {
        check if LOSSES.contains(&check) => {
            (format!("The acked {} of key {key} was lost.", write(0)?), text)
        }
        "resurrection" => {
            let (dead, killer) = (write(1)?, write(2)?);
            let sentence =
                format!("In key {key}, the {dead} came back after the {killer} had replaced it.");
            (sentence, text)
        }
        "convergence" => {
            // The bytes of the copies say little. What they hold says more.
            let ends = ends(names, key_of(names, lead))?;
            (format!("The home replicas of key {key} never became equal."), ends)
        }
        _ => return None,
    })
}

fn key_of(names: &Names<'_>, lead: &Finding) -> Option<KeyIndex> {
    names.key_called(lead.key.as_ref()?)
}

/// The requests that prove the violation.
fn proofs<'a>(names: &Names<'a>, lead: &'a Finding) -> impl Iterator<Item = &'a Operation> {
    let ops = &names.record.evidence.history.ops;
    lead.requests.iter().filter_map(|id| ops.get(*id as usize))
}

/// The dots of the first `count` writes that the violation's requests sent. If they sent none: of
/// the first write that they showed.
fn sent(names: &Names<'_>, lead: &Finding, count: usize) -> Vec<BTreeSet<u64>> {
    let dots = |is_it: &dyn Fn(&Write) -> bool| -> BTreeSet<u64> {
        let found = names.writes().filter(|(_, write)| is_it(write)).map(|(dot, _)| dot);
        found.take(WRITES_MAX).collect()
    };
    let of_request = |op: &Operation| match op.kind {
        Kind::Put { value } => Some(dots(&|write| write.what == Written::Value(value))),
        Kind::Delete => Some(dots(&|write| write.op == Some(op.id))),
        Kind::Get => None,
    };
    let sent: Vec<_> = proofs(names, lead).filter_map(of_request).take(count).collect();
    if !sent.is_empty() {
        return sent;
    }
    let shown = proofs(names, lead).find_map(|op| match &op.outcome {
        Outcome::Got(got) => got.values.first().copied(),
        Outcome::Acked { .. }
        | Outcome::NextPage
        | Outcome::Refused { .. }
        | Outcome::Unknown { .. } => None,
    });
    shown.map(|value| dots(&|write| write.what == Written::Value(value))).into_iter().collect()
}

/// What the home replicas of the key hold in the end: "n1 holds v9; n2 and n3 hold nothing".
pub(super) fn ends(names: &Names<'_>, key: Option<KeyIndex>) -> Option<String> {
    let finals = &names.record.evidence.finals;
    let state = finals.iter().find(|state| Some(state.key) == key)?;
    let mut groups: Vec<(Option<&[u8]>, Vec<String>)> = Vec::new();
    for copy in &state.copies {
        let (bytes, node) = (copy.bytes.as_deref(), copy.node.to_string());
        match groups.iter_mut().find(|(known, _)| *known == bytes) {
            Some((_, nodes)) => nodes.push(node),
            None => groups.push((bytes, vec![node])),
        }
    }
    let held: Vec<String> = groups.iter().map(|(bytes, _)| names.list(dots(*bytes))).collect();
    let told = groups.iter().zip(&held).enumerate().map(|(at, ((_, nodes), what))| {
        let verb = if nodes.len() == 1 { "holds" } else { "hold" };
        let again = held[..at].contains(what);
        let more = if again { " too, but has seen other writes before" } else { "" };
        format!("{} {verb} {what}{more}", list(nodes))
    });
    let told: Vec<String> = told.collect();
    (!told.is_empty()).then(|| format!("In the end, {}.", told.join("; ")))
}
