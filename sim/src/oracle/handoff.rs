//! Point 9: a hint is kept until its owner has it, and none is left after healing.
//!
//! **Accuses**
//!
//! 1. a node that still holds a hint after healing, when every owner is up and has had its time;
//! 2. a node that noted a hint as stored, holds it no more, and noted neither a delivery nor an
//!    expiry;
//! 3. a node that dropped a hint before it was as old as `hints.age_s`.
//!
//! **Excuses** for 2, since the note may come before the hint is in the log: an end of the process
//! or a power loss until [`Hints::durable_ns`] after the note, not counting the time for which the
//! machine stood still; under `sync: interval`, any later
//! power loss; a disk in trouble or rolled back at any time since.
//!
//! **Excuses** for 3: a disk that was rolled back, since old hints return with it. Age is the time
//! for which the holder ran, so a clock that jumps excuses nothing. A clock that is wrong may run a
//! tenth too fast.
//!
//! Keys that share a tag share a token, and nodes note only the token. For them, 2 takes the end of
//! one hint for the end of all, and 3 counts the age from the first.
//!
//! [`lost`](super::lost) and [`copies`](super::copies) see whether the write itself survives.

use std::collections::BTreeMap;

use super::Violation;
use super::story::seconds;
use crate::history::{Disturbance, Effect, Fault, HintChange, HintNote, Hints, KeyIndex, Target};
use crate::machine::{Machine, NodeNo};
use crate::observed::Observed;
use crate::oracle::Ledger;

/// One hint: its holder, its owner and its key.
type Place = (NodeNo, NodeNo, KeyIndex);

pub(super) fn check(evidence: &Observed, found: &mut Ledger) {
    let Some(hints) = &evidence.hints else { return };
    for left in hints.left.iter().flatten().filter(|left| left.count > 0) {
        found.push(violation(format!(
            "after healing, {} still holds {} hints for {}, which is up.",
            left.holder, left.count, left.owner
        )));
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

struct Case<'a> {
    evidence: &'a Observed,
    hints: &'a Hints,
}

impl Case<'_> {
    /// Applies rule 2: the last note of a hint must not be that it was stored.
    fn judge_end(&self, steps: &[&HintNote], found: &mut Ledger) {
        let Some(last) = steps.last().filter(|step| step.what == HintChange::Stored) else {
            return;
        };
        // A run that was cut short may hold anything.
        let Some(left) = &self.hints.left else { return };
        let held = left.iter().any(|row| (row.holder, row.owner) == (last.holder, last.owner));
        if held || self.may_have_lost(last) {
            return;
        }
        found.push(violation(format!(
            "{} stored a hint for {} of key {} at {}, and it is gone: it was neither delivered nor \
             expired after that, and is not held.",
            last.holder,
            last.owner,
            self.name(last.key),
            seconds(last.at_ns),
        )));
    }

    /// Applies rule 3: the oldest part of what expired was old enough.
    fn judge_age(&self, steps: &[&HintNote], found: &mut Ledger) {
        let mut since: Option<u64> = None;
        let shared = steps.first().is_some_and(|step| self.name(step.key).contains('{'));
        for step in steps {
            match step.what {
                HintChange::Stored => since = since.or(Some(step.at_ns)),
                HintChange::Delivered | HintChange::Reresolved if shared => {}
                HintChange::Delivered | HintChange::Reresolved => since = None,
                HintChange::Expired => {
                    if let Some(since_ns) = since {
                        self.judge_expiry(since_ns, step, found);
                    }
                    since = since.filter(|_| shared);
                }
            }
        }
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
        if aged_ns >= least_ns || is_older_copy {
            return;
        }
        found.push(violation(format!(
            "{} dropped a hint for {} of key {} at {} for its age of {}; it may become {} old.",
            step.holder,
            step.owner,
            self.name(step.key),
            seconds(step.at_ns),
            seconds(aged_ns),
            seconds(self.hints.age_ns),
        )));
    }

    /// True if a fault may have kept the hint out of the holder's log, or taken it from there.
    fn may_have_lost(&self, stored: &HintNote) -> bool {
        let holder = Machine::Node(stored.holder);
        let written_ns = self.written_ns(stored);
        let rules = &self.evidence.rules;
        let at_holder = |d: &&Disturbance| d.fault.at == Target::Machine(holder);
        self.evidence.disturbances.iter().filter(at_holder).any(|d| {
            let is_before_log = (stored.at_ns..=written_ns).contains(&d.start_ns);
            let is_later = d.end_ns >= stored.at_ns;
            if d.fault.what == Effect::Down {
                is_before_log
            } else if d.fault.what == Effect::PowerLoss {
                is_before_log || (is_later && !rules.sync_always)
            } else {
                // `Damaged` is no excuse: it concerns tables, and hints are in none.
                let loses_log = [Effect::DiskTrouble, Effect::RolledBack, Effect::SilentLoss];
                is_later && loses_log.contains(&d.fault.what)
            }
        })
    }

    /// When the hint is in the log at the latest, if nothing goes wrong.
    fn written_ns(&self, stored: &HintNote) -> u64 {
        let paused = Effect::Paused.on(Machine::Node(stored.holder));
        let mut pauses: Vec<&Disturbance> =
            self.evidence.disturbances.iter().filter(|d| d.fault == paused).collect();
        pauses.sort_unstable_by_key(|pause| pause.start_ns);
        let mut written_ns = stored.at_ns.saturating_add(self.hints.durable_ns);
        let mut counted_ns = stored.at_ns;
        for pause in pauses {
            let start_ns = pause.start_ns.max(counted_ns);
            if start_ns <= written_ns && pause.end_ns > start_ns {
                written_ns = written_ns.saturating_add(pause.end_ns - start_ns);
                counted_ns = pause.end_ns;
            }
        }
        written_ns
    }

    fn name(&self, key: KeyIndex) -> &str {
        self.evidence.history.keys.get(key.0 as usize).map_or("?", |info| &info.name)
    }
}

fn violation(explanation: String) -> Violation {
    Violation { point: 9, key: None, ops: Vec::new(), explanation, story: Vec::new() }
}
