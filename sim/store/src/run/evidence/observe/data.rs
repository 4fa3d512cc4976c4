//! Reads the evidence about clocks and damaged data.

use std::collections::BTreeMap;

use starling_world::trace::{Event, Trace};

use crate::events::{LastReleaseStarted, LossesAccepted, match_event, node, world};
use crate::evidence::Evidence;
use crate::evidence::data::{Clock, Data, Notes, Spread};
use crate::evidence::{KeyIndex, ValueId, Words};
use crate::machine::NodeNo;
use crate::plan::ClusterPlan;
use crate::run::WALL_START_MS;

pub(super) fn read(plan: &ClusterPlan, trace: &Trace, observed: &mut Evidence) {
    // Nodes are the first machines that a run adds. The harness is number 0.
    let events = || {
        let all = trace.events().map(|event| (NodeNo(event.process.machine.number()), event));
        all.filter(|(node, _)| (1..=plan.nodes.len()).contains(&(node.0 as usize)))
    };
    let factors = plan.changes.iter().filter_map(|change| change.copies).filter(|n| *n > 0);
    let mut data = Data {
        replicas: Some(
            factors.fold(plan.settings.replicas, u32::min).min(plan.owners().len() as u32) as usize,
        ),
        changes_ring: !plan.changes.is_empty(),
        clocks: vec![Clock::default(); plan.nodes.len()],
        has_room_to_salvage: plan.settings.hint_bytes_max.is_none(),
        ..Data::default()
    };
    let acceptance = trace.events().find(|event| event.kind == LossesAccepted::NAME);
    data.losses_accepted_ns = acceptance.map(|event| event.at_ns);
    let words = Words::of(plan, &observed.history.keys);
    let mints = mints(&words, events());
    let values: BTreeMap<u64, Option<ValueId>> = mints
        .iter()
        .zip(&observed.writes)
        .map(|(mint, write)| (mint.content, write.value))
        .collect();
    let (mut fallback_replies, mut renewals) = (Notes::default(), Notes::default());
    let mut corrections = Notes::default();
    for (node, event) in events() {
        let (at_ns, clock) = (event.at_ns, &mut data.clocks[node.index()]);
        match_event!(event.packed(), {
            world::ClockStep { ms } => clock.step(at_ns, ms),
            world::ClockDrift { ppm } => clock.drift(at_ns, ppm),
            world::ProcessStart => {
                let last = data.last_release.get_mut(&node).and_then(|all| all.last_mut());
                if let Some(period) = last {
                    period.end = period.end.min(at_ns);
                }
            },
            LastReleaseStarted => {
                data.last_release.entry(node).or_default().push(at_ns..u64::MAX);
            },
            node::FallbackReplied { key } => {
                let keys = words.sharing.get(&key.0).into_iter().flatten();
                keys.for_each(|key| fallback_replies.add(*key, node, at_ns, ()));
            },
            node::LoneReplyTaken { key, of } => {
                let Some(replica) = words.nodes.get(&of.0) else { continue };
                let keys = words.sharing.get(&key.0).into_iter().flatten();
                keys.for_each(|key| data.lone_replies.add(*key, node, at_ns, *replica));
            },
            node::ClockOverruled { key, by_ms } => {
                let keys = words.sharing.get(&key.0).into_iter().flatten();
                keys.for_each(|key| corrections.add(*key, node, at_ns, by_ms));
            },
            node::RenewalOf { key, content } => {
                let Some(key) = words.own.get(&key.0) else { continue };
                renewals.add(*key, node, at_ns, values.get(&content.0).copied().flatten());
            },
            _ => {},
        });
    }
    // A stand-in for the store notes no steps.
    if !observed.notes.is_empty() {
        data.fallback_replies = Some(fallback_replies);
        data.corrections = Some(corrections);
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
    let (mut mints, mut stored) = (Vec::<(_, Option<Mint>)>::new(), BTreeMap::<_, Vec<_>>::new());
    let mut actor = (0, 0);
    for (node, event) in events {
        let (at_ns, last) = (event.at_ns, mints.last_mut().and_then(|(_, mint)| mint.as_mut()));
        match_event!(event.packed(), {
            node::SiblingHeld { key, write } => {
                stored.entry((key.0, write.0)).or_default().push((node, at_ns));
            },
            node::WriteMinted { key, write } => {
                let mint = |&key| Mint { key, at_ns, content: 0, rank: None, stored: Vec::new() };
                mints.push(((key.0, write.0), words.own.get(&key.0).map(mint)));
            },
            // These follow at once, and tell more of the same write.
            node::StampedBy { id, epoch } => actor = (id.0, epoch),
            node::ValueMinted { content } => last.into_iter().for_each(|m| m.content = content.0),
            node::StampedWith { unix_ms, counter } => {
                last.into_iter().for_each(|m| m.rank = Some([unix_ms, actor.0, actor.1, counter]));
            },
            _ => {},
        });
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
