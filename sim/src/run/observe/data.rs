//! Reads the evidence about clocks and damaged data.

use std::collections::BTreeMap;

use starling_world::trace::{Event, Trace};

use crate::events::Words;
use crate::history::{KeyIndex, ValueId};
use crate::machine::NodeNo;
use crate::observed::Observed;
use crate::observed::data::{Clock, Data, Notes, Spread};
use crate::plan::Scenario;
use crate::run::WALL_START_MS;

/// The kinds of events that [`read`] needs.
pub(super) const KINDS: &[&str] = &[
    "clock_step",
    "clock_drift",
    "fallback_replied",
    "renewal_of",
    "write_minted",
    "value_minted",
    "stamped_by",
    "stamped_with",
    "sibling_held",
];

pub(super) fn read(plan: &Scenario, trace: &Trace, observed: &mut Observed) {
    // Nodes are the first machines that a run adds. The harness is number 0.
    let events = || {
        let all = trace.events().map(|event| (NodeNo(event.process.machine.number()), event));
        all.filter(|(node, _)| (1..=plan.nodes.len()).contains(&(node.0 as usize)))
    };
    let mut data = Data {
        clocks: vec![Clock::default(); plan.nodes.len()],
        has_room_to_salvage: plan.settings.hint_bytes_max.is_none(),
        ..Data::default()
    };
    let words = Words::new(plan, &observed.history.keys);
    let mints = mints(&words, events());
    let values: BTreeMap<u64, Option<ValueId>> = mints
        .iter()
        .zip(&observed.writes)
        .map(|(mint, write)| (mint.content, write.value))
        .collect();
    let (mut fallback_replies, mut renewals) = (Notes::default(), Notes::default());
    for (node, event) in events() {
        let (at_ns, clock) = (event.at_ns, &mut data.clocks[node.index()]);
        match event.kind {
            "clock_step" => clock.step(at_ns, event.a.cast_signed()),
            "clock_drift" => clock.drift(at_ns, event.a.cast_signed()),
            "fallback_replied" => {
                let keys = words.sharing.get(&event.a).into_iter().flatten();
                keys.for_each(|key| fallback_replies.add(*key, node, at_ns, ()));
            }
            "renewal_of" => {
                let Some(key) = words.own.get(&event.a) else { continue };
                renewals.add(*key, node, at_ns, values.get(&event.b).copied().flatten());
            }
            _ => {}
        }
    }
    // A run has steps only if all its nodes emit the events of this release.
    if !observed.steps.is_empty() {
        data.fallback_replies = Some(fallback_replies);
        data.renewals = Some(renewals);
        data.spread = spread(mints);
    }
    observed.data = data;
}

/// What the events tell of one write.
struct Mint {
    key: KeyIndex,
    at_ns: u64,
    /// The word of its value.
    content: u64,
    /// Its timestamp in Unix milliseconds, then the node id, epoch and counter of its dot.
    rank: Option<[u64; 4]>,
    stored: Vec<(NodeNo, u64)>,
}

/// The writes of the plan's keys, in order of time.
fn mints<'a>(words: &Words, events: impl Iterator<Item = (NodeNo, &'a Event)>) -> Vec<Mint> {
    // Both have the words of the key and the dot.
    let (mut mints, mut stored) = (Vec::new(), BTreeMap::<_, Vec<_>>::new());
    let mut actor = (0, 0);
    for (node, event) in events {
        let (at_ns, a, b) = (event.at_ns, event.a, event.b);
        match event.kind {
            "sibling_held" => stored.entry((a, b)).or_default().push((node, at_ns)),
            "write_minted" => {
                let mint = |&key| Mint { key, at_ns, content: 0, rank: None, stored: Vec::new() };
                mints.push(((a, b), words.own.get(&a).map(mint)));
            }
            // These follow at once, and tell more of the same write.
            "stamped_by" => actor = (a, b),
            kind @ ("value_minted" | "stamped_with") => match mints.last_mut() {
                Some((_, Some(mint))) if kind == "value_minted" => mint.content = b,
                Some((_, Some(mint))) => mint.rank = Some([a, actor.0, actor.1, b]),
                Some((_, None)) | None => {}
            },
            _ => {}
        }
    }
    mints
        .into_iter()
        .filter_map(|(write, mint)| {
            Some(Mint { stored: stored.remove(&write).unwrap_or_default(), ..mint? })
        })
        .collect()
}

fn spread(mints: Vec<Mint>) -> BTreeMap<KeyIndex, Vec<Spread>> {
    let mut ranks: Vec<[u64; 4]> = mints.iter().filter_map(|mint| mint.rank).collect();
    ranks.sort_unstable();
    let stamp_ns = |rank: [u64; 4]| {
        let lower = ranks.partition_point(|other| *other < rank);
        let ties = lower - ranks.partition_point(|other| other[0] < rank[0]);
        (i128::from(rank[0]) - i128::from(WALL_START_MS)) * 1_000_000 + ties as i128
    };
    let mut spread: BTreeMap<_, Vec<Spread>> = BTreeMap::new();
    for Mint { key, at_ns, rank, stored, .. } in mints {
        let write = Spread { minted_ns: at_ns, stamp_ns: rank.map(stamp_ns), stored };
        spread.entry(key).or_default().push(write);
    }
    spread
}
