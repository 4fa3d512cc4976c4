//! What a page is about: the broken promise, the key, and the writes whose life explains it.

use std::collections::{BTreeMap, BTreeSet};

use starling_harness::page::split;
use starling_harness::report::Finding;

use crate::history::{KeyIndex, Kind, OpId, Operation, Outcome};
use crate::oracle::{Violation, promise};
use crate::report::Verdict;

use super::Event;
use super::copies::last_held;
use super::names::{Names, Write, dots, list};
use super::record::check_of;

/// The most writes that a page follows.
const WRITES_MAX: usize = 4;

/// What a page is about.
#[derive(Debug, Default)]
pub(super) struct Focus {
    /// The verdict in one sentence.
    pub(super) sentence: String,
    /// The rest of the finding.
    pub(super) details: Vec<String>,
    /// The point of the oracle and what it promises; `None`: no promise was judged.
    pub(super) point: Option<(u8, &'static str)>,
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
}

impl Focus {
    pub(super) fn new(names: &Names<'_>, findings: &[Finding]) -> Self {
        let record = names.record;
        let mut focus = match (record.leading_complaint(findings), record.lead_among(findings)) {
            (Some(complaint), _) => Self::of_text(names, complaint),
            (None, Some(violation)) => {
                Self::of_violation(names, violation, &check_of(findings, violation))
            }
            (None, None) if record.report.verdict == Verdict::Ok => {
                Self { sentence: "No invariant was violated.".to_owned(), ..Self::default() }
            }
            (None, None) => Self::of_text(names, &record.report.explanation),
        };
        let words = &names.words;
        if let Some(key) = focus.key {
            let token = words.sharing.iter().find(|(_, keys)| keys.contains(&key));
            focus.token = token.map(|(token, _)| *token);
            focus.word = words.own.iter().find(|(_, own)| **own == key).map(|(word, _)| *word);
        }
        if focus.dots.is_empty() {
            focus.dots = focus.unequal(names);
        }
        if focus.dots.is_empty() {
            // All copies are gone, or none was ever made: a hint may tell more.
            let ops = &names.record.evidence.history.ops;
            let is_of_key = |write: &Write| {
                write.op.is_some_and(|id| Some(ops[id.0 as usize].key) == focus.key)
            };
            let found = names.writes().filter(|(_, write)| is_of_key(write));
            focus.dots = found.map(|(dot, _)| dot).take(WRITES_MAX).collect();
        }
        focus
    }

    /// True for an event of the key.
    pub(super) fn is_about(&self, event: &Event) -> bool {
        [self.token, self.word].contains(&Some(event.a))
    }

    /// A page about a sentence of the harness. The sentence may name a key.
    fn of_text(names: &Names<'_>, text: &str) -> Self {
        let (sentence, rest) = split(text);
        Self { sentence, details: rest, key: named(names, text), ..Self::default() }
    }

    fn of_violation(names: &Names<'_>, violation: &Violation, check: &str) -> Self {
        let prefix = violation.key.map(|key| format!("key {}: ", names.key(key)));
        let text = prefix
            .as_deref()
            .and_then(|prefix| violation.explanation.strip_prefix(prefix))
            .unwrap_or(&violation.explanation);
        let (mut sentence, mut details) = split(text);
        if let Some(key) = violation.key {
            let mut letters = sentence.chars();
            let initial: String = letters.next().into_iter().flat_map(char::to_lowercase).collect();
            sentence = format!("Key {}: {initial}{}", names.key(key), letters.as_str());
        }
        let ops: BTreeSet<OpId> = violation.ops.iter().copied().collect();
        let mut focus = Self {
            point: Some((violation.point, promise(violation.point))),
            key: violation.key.or_else(|| named(names, &violation.explanation)),
            ops,
            is_lost: matches!(check, "lost-write" | "durability"),
            ..Self::default()
        };
        if let Some(short) = short(names, violation, check) {
            sentence = short;
            details = vec![violation.explanation.clone()];
        }
        if check == "convergence" {
            // The bytes of the copies say little. What they hold says more.
            if let Some(ends) = ends(names, violation.key) {
                let key = violation.key.map_or("?", |key| names.key(key));
                sentence = format!("The home replicas of key {key} never became equal.");
                details = vec![ends];
            }
        } else if check == "resurrection" {
            let both = sent(names, violation, 2);
            focus.replacing = both.get(1).cloned().unwrap_or_default();
            focus.dots = both.into_iter().flatten().collect();
        } else {
            focus.dots = sent(names, violation, 1).into_iter().flatten().collect();
        }
        Self { sentence, details, ..focus }
    }

    /// The writes that some home replicas hold in the end and others do not.
    fn unequal(&self, names: &Names<'_>) -> BTreeSet<u64> {
        let finals = &names.record.evidence.finals;
        let held: Vec<BTreeSet<u64>> = match finals.iter().find(|state| Some(state.key) == self.key)
        {
            Some(state) => {
                let copies = state.copies.iter();
                copies.map(|copy| dots(copy.bytes.as_deref()).into_iter().collect()).collect()
            }
            // The run was cut short.
            None => {
                let last = self.word.map(|word| last_held(&names.record.events, word));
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

/// The first key that a sentence names.
fn named(names: &Names<'_>, text: &str) -> Option<KeyIndex> {
    let mut words = text.split(|c: char| c.is_whitespace() || c == ',');
    let keys = &names.record.evidence.history.keys;
    let place = words.find_map(|word| keys.iter().position(|info| info.name == word));
    place.map(|place| KeyIndex(place as u32))
}

/// The sentence for the findings whose explanation begins with a long one.
fn short(names: &Names<'_>, violation: &Violation, check: &str) -> Option<String> {
    let ops = &names.record.evidence.history.ops;
    let write = |place: usize| {
        let op = ops.get(violation.ops.get(place)?.0 as usize)?;
        match op.kind {
            Kind::Put { value } => Some(format!("write {value}")),
            Kind::Delete => Some(format!("delete {}", op.id)),
            Kind::Get => None,
        }
    };
    let key = names.key(violation.key?);
    match check {
        "lost-write" | "durability" => {
            Some(format!("The acked {} of key {key} was lost.", write(0)?))
        }
        "resurrection" => {
            let (dead, killer) = (write(1)?, write(2)?);
            Some(format!("In key {key}, the {dead} came back after the {killer} had replaced it."))
        }
        _ => None,
    }
}

/// The dots of the first `count` writes that the violation's requests sent. If they sent none: of
/// the first write that they showed.
fn sent(names: &Names<'_>, violation: &Violation, count: usize) -> Vec<BTreeSet<u64>> {
    let ops = &names.record.evidence.history.ops;
    let proofs = || violation.ops.iter().filter_map(|id| ops.get(id.0 as usize));
    let dots = |is_it: &dyn Fn(&Write) -> bool| -> BTreeSet<u64> {
        let found = names.writes().filter(|(_, write)| is_it(write)).map(|(dot, _)| dot);
        found.take(WRITES_MAX).collect()
    };
    let of_request = |op: &Operation| match op.kind {
        Kind::Put { value } => Some(dots(&|write| write.value == Some(value))),
        Kind::Delete => Some(dots(&|write| write.op == Some(op.id))),
        Kind::Get => None,
    };
    let sent: Vec<_> = proofs().filter_map(of_request).take(count).collect();
    if !sent.is_empty() {
        return sent;
    }
    let shown = proofs().find_map(|op| match &op.outcome {
        Outcome::Got(got) => got.values.first().copied(),
        Outcome::Acked { .. }
        | Outcome::NextPage
        | Outcome::Refused { .. }
        | Outcome::Unknown { .. } => None,
    });
    shown.map(|value| dots(&|write| write.value == Some(value))).into_iter().collect()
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
