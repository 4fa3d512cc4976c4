//! Point 9: a hint is kept until its owner has it, and none is left after healing.
//!
//! **Accuses**
//!
//! 1. a node that still holds a hint after healing, when every owner is up and has had its time;
//! 2. a node that noted a hint as stored, holds it no more, and noted neither a delivery nor an
//!    expiry;
//! 3. a node that dropped a hint before it was as old as `hints.age_s`.
//!
//! **Excuses** for 3: a disk that was rolled back, since old hints return with it. Age is the time
//! for which the holder ran, so a clock that jumps excuses nothing. A clock that is wrong may run a
//! tenth too fast.
//!
//! Keys that share a tag share a token, and nodes note only the token. For them, 2 takes the end of
//! one hint for the end of all, and 3 counts the age from the first.
//!
//! [`lost`](super::eventual_consistency::lost) and [`copies`](copies) see whether the write itself
//! survives.
//!
//! Exemption `not-synced`: A node died within 200 ms after it stored a hint, or a write under
//! `sync: interval`. Pauses, disk faults and the 10 s after those do not count.
//!
//! Exemption `disk-lost-data`: The holder's disk was rolled back or lost data since it stored or
//! dropped the hint. For a stored one, an earlier rollback counts if a later process reports that
//! it quarantines its hints.

pub(super) mod copies;
pub(super) mod hint_log;
pub(super) mod hints;

use std::collections::{BTreeMap, BTreeSet};

use super::steps::{first_of, recovered_ns};
use super::story::seconds;
use crate::evidence::Concern;
use crate::evidence::Evidence;
use crate::evidence::calm::after_running;
use crate::evidence::{Effect, Fault, HintChange, HintNote, Hints, KeyIndex, Noted, Target};
use crate::machine::{Machine, NodeNo};
use crate::oracle::{Check, Invariant, Ledger};

/// No hint is left after healing.
const DRAINED: Check = Check::liveness(Invariant::HintedHandoff, "hints-drained");
/// Each hint is kept until it is delivered or expires.
const KEPT: Check = Check::safety(Invariant::HintedHandoff, "hint-kept");
/// A hint expires only when it is as old as `hints.age_s`.
const AGE: Check = Check::safety(Invariant::HintedHandoff, "hint-age");

/// One hint: its holder, its owner and its key.
type Place = (NodeNo, NodeNo, KeyIndex);

pub(super) fn check(evidence: &Evidence, found: &mut Ledger) {
    let Some(hints) = &evidence.hints else { return };
    let holders: BTreeSet<_> = hints.steps.iter().map(|step| (step.holder, step.owner)).collect();
    found.count_many(DRAINED, hints.left.is_none().then_some("run-ended"), holders.len() as u64);
    for left in hints.left.iter().flatten().filter(|left| left.count > 0) {
        found
            .report_words(
                DRAINED,
                format!(
                    "after healing, {} still holds {} hints for {}, which is up.",
                    left.holder, left.count, left.owner
                ),
            )
            .concerns(Concern::Hints { holder: Some(left.holder), owner: left.owner });
    }
    let mut places: BTreeMap<Place, Vec<&HintNote>> = BTreeMap::new();
    for step in &hints.steps {
        places.entry((step.holder, step.owner, step.key)).or_default().push(step);
    }
    let case = Case { evidence, hints };
    for steps in places.values() {
        case.judge_end(steps, found);
        case.judge_age(steps, found);
    }
}

const fn concern(step: &HintNote) -> Concern {
    Concern::Hints { holder: Some(step.holder), owner: step.owner }
}

struct Case<'a> {
    evidence: &'a Evidence,
    hints: &'a Hints,
}

impl Case<'_> {
    /// Applies rule 2: the last note of a hint must not be that it was stored.
    fn judge_end(&self, steps: &[&HintNote], found: &mut Ledger) {
        let Some(last) = steps.iter().rfind(|step| step.what == HintChange::Stored) else { return };
        let mut left = self.hints.left.iter().flatten();
        let held = left.any(|row| (row.holder, row.owner) == (last.holder, last.owner));
        let has_ended = steps.last().is_some_and(|step| step.what != HintChange::Stored);
        if !found.count(KEPT, self.may_have_lost(last)) || held || has_ended {
            return;
        }
        found.report_words(KEPT, format!(
            "{} stored a hint for {} of key {} at {}, and it is gone: it was neither delivered nor \
             expired after that, and is not held.",
            last.holder,
            last.owner,
            self.evidence.history.key_name(last.key),
            seconds(last.at_ns),
        )).concerns(concern(last)).about(last.key);
    }

    /// Applies rule 3: the oldest part of what expired was old enough.
    fn judge_age(&self, steps: &[&HintNote], found: &mut Ledger) {
        let Some(last) = steps.iter().rposition(|step| step.what == HintChange::Expired) else {
            return;
        };
        let mut since: Option<u64> = None;
        let shared = self.evidence.history.key_name(steps[last].key).contains('{');
        for step in &steps[..=last] {
            if let (HintChange::Expired, Some(since_ns)) = (step.what, since) {
                self.judge_expiry(since_ns, step, found);
            }
            if step.what == HintChange::Stored {
                since = since.or(Some(step.at_ns));
            } else if !shared && !self.is_undone(step) {
                since = None;
            }
        }
    }

    /// True if the holder's next process found the hint in its log, as it was before this `end`.
    /// The hint then keeps its age. `hint-stays-dropped` checks whether it may come back.
    fn is_undone(&self, end: &HintNote) -> bool {
        let notes = &self.evidence.notes;
        let later = &notes[notes.partition_point(|note| note.at_ns < end.at_ns)..];
        let mut removed_in = BTreeMap::new();
        for note in later.iter().filter(|note| note.node == end.holder) {
            if let Noted::HintUnlogged { hint, batch } = note.what
                && note.at_ns == end.at_ns
            {
                removed_in.insert(hint, batch);
            } else if let Noted::HintRecovered { hint, batch } = note.what
                && removed_in.get(&hint).is_some_and(|removal| batch < *removal)
            {
                return true;
            } else if note.what == Noted::HintsOpened {
                break;
            }
        }
        false
    }

    fn judge_expiry(&self, since_ns: u64, step: &HintNote, found: &mut Ledger) {
        let holder = Machine::Node(step.holder);
        let suffered = |faults: &[Fault]| {
            let mut since = self.evidence.disturbances.iter();
            since.any(|d| faults.contains(&d.fault) && d.overlaps(since_ns, step.at_ns))
        };
        // Clocks drift, and ages are kept in whole milliseconds.
        let slack = if suffered(&[Effect::ClockWrong.on(holder)]) { 8 } else { 500 };
        let least_ns = self.hints.age_ns - self.hints.age_ns / slack;
        let aged_ns = step.at_ns - since_ns;
        // A hint that was delivered after the copy was taken is back, as old as it was.
        let is_older_copy =
            suffered(&[Effect::RolledBack.on(holder), Effect::SilentLoss.on(holder)]);
        if !found.count(AGE, is_older_copy.then_some("disk-lost-data")) || aged_ns >= least_ns {
            return;
        }
        found.report_at(
            AGE,
            step.at_ns,
            format!(
                "{} dropped a hint for {} of key {} at {} for its age of {}; it may become {} old.",
                step.holder,
                step.owner,
                self.evidence.history.key_name(step.key),
                seconds(step.at_ns),
                seconds(aged_ns),
                seconds(self.hints.age_ns),
            ),
        ).concerns(concern(step)).about(step.key);
    }

    /// Says which fault may have kept the hint out of the holder's log, or taken it from there.
    fn may_have_lost(&self, stored: &HintNote) -> Option<&'static str> {
        let HintNote { holder, at_ns, .. } = *stored;
        // `Damaged` is no excuse: it concerns tables, and hints are in none.
        let losses = [Effect::RolledBack.on(holder), Effect::SilentLoss.on(holder)];
        let mut later = self.evidence.disturbances.iter().filter(|d| d.end_ns >= at_ns);
        // After a restart on an older image, it cannot tell this hint from those of the image.
        let notes = self.evidence.notes.iter();
        let mut own = notes.filter(|note| note.node == holder && note.at_ns >= at_ns);
        let is_retired = self.evidence.disturbances.iter().any(|d| losses.contains(&d.fault))
            && own.any(|note| note.what == Noted::Started)
            && own.any(|note| note.what == Noted::HintsRetired);
        first_of([
            (self.hints.left.is_none(), "run-ended"),
            (is_retired || later.any(|d| losses.contains(&d.fault)), "disk-lost-data"),
            (may_be_unsynced(self.evidence, holder, (at_ns, at_ns)), "not-synced"),
        ])
    }
}

/// True if `node` may have died before it had synced what it stored in this time.
pub(super) fn may_be_unsynced(
    evidence: &Evidence,
    node: NodeNo,
    (from_ns, to_ns): (u64, u64),
) -> bool {
    let own =
        || evidence.disturbances.iter().filter(|d| d.fault.at == Target::Machine(node.into()));
    let stalls = own().filter(|d| matches!(d.fault.what, Effect::DiskTrouble | Effect::Paused));
    let stalls = stalls.map(|d| d.start_ns..recovered_ns(evidence, node, d)).collect();
    let durable_ns = evidence.hints.as_ref().map_or(u64::MAX, |hints| hints.durable_ns);
    let synced_ns = after_running(stalls, to_ns, durable_ns);
    let deaths = own().filter(|d| matches!(d.fault.what, Effect::Down | Effect::PowerLoss));
    // A process that was asked to stop counts as down, and stores until it ends.
    let processes = evidence.membership.iter().flat_map(|membership| &membership.processes);
    let ends = processes.filter(|process| process.node == node).filter_map(|process| process.end);
    let mut times = deaths.map(|d| d.start_ns).chain(ends.map(|(end_ns, _)| end_ns));
    times.any(|at_ns| (from_ns..=synced_ns).contains(&at_ns))
}
