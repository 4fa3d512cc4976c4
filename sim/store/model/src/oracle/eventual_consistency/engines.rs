//! `lost-write/engine-model`: each engine returns what it was given.
//!
//! The model is a map. Each repair reads the copy first, so it cannot hide a wrong one.
//!
//! **Violation:** a read or a scan finds another object than the last one written before it began.
//! After a restart, that is the last durable one or a later one, and the first read decides.
//!
//! Exemption `disk-replaced`: This is the first read of the key after the world has replaced the
//! directory, or damaged its log, manifest or identity.
//!
//! Exemption `damaged`: The node has found injected damage in the key's range, and the key was not
//! written since. A copy that counts as verified before it was compared is not exempt.

use std::collections::BTreeMap;

use crate::evidence::Effect;
use crate::evidence::Evidence;
use crate::evidence::KeyIndex;
use crate::evidence::engines::{Entry, Step};
use crate::machine::NodeNo;
use crate::oracle::steps::{Moment, report};
use crate::oracle::{Check, Invariant, Ledger};

/// Each storage engine returns what was last written to it.
const MODEL: Check = Check::safety(Invariant::LostWrite, "engine-model");

/// What the engine may hold of one key.
#[derive(Default)]
struct Slot {
    /// The digests that it may have had at the start of the process. `None`: any.
    initial: Option<Vec<u64>>,
    writes: Vec<Write>,
    /// Damage may have taken the first so many writes of the engine, and what it started with.
    damaged_through: Option<u64>,
    /// It was compared with other replicas since that damage.
    is_compared: bool,
}

struct Write {
    /// From 1, among all writes of the process.
    number: u64,
    batch: u64,
    digest: u64,
}

impl Slot {
    fn restart(&mut self, logged: u64) {
        let durable = self.writes.iter().rposition(|write| write.batch <= logged);
        let number = durable.map_or(0, |at| self.writes[at].number);
        self.damaged_through = (Some(number) <= self.damaged_through).then_some(0);
        if durable.is_some() {
            self.initial = Some(Vec::new());
        }
        if let Some(initial) = &mut self.initial {
            initial.extend(self.writes[durable.unwrap_or(0)..].iter().map(|write| write.digest));
        }
        self.writes.clear();
    }

    /// Whether a read may find `digest`, or its exemption.
    fn read(&mut self, digest: u64, after: u64, is_verified: bool) -> Result<bool, &'static str> {
        let last = self.writes.iter().rfind(|write| write.number <= after);
        let is_damaged = Some(last.map_or(0, |write| write.number)) <= self.damaged_through;
        if is_damaged && (self.is_compared || !is_verified) {
            return Err("damaged");
        }
        match last {
            Some(write) => Ok(write.digest == digest),
            None => {
                Ok(self.initial.replace(vec![digest]).ok_or("disk-replaced")?.contains(&digest))
            }
        }
    }
}

#[derive(Default)]
struct Model {
    /// By token and word.
    slots: BTreeMap<(u64, u64), Slot>,
    is_replaced: bool,
    has_rot: bool,
    writes: u64,
    logged: u64,
}

impl Model {
    fn slot(&mut self, entry: Entry) -> &mut Slot {
        let new = || Slot { initial: (!self.is_replaced).then(|| vec![0]), ..Slot::default() };
        self.slots.entry((entry.token, entry.word)).or_insert_with(new)
    }

    fn range(&mut self, first: u64, last: u64) -> impl Iterator<Item = &mut Slot> {
        self.slots.range_mut((first, 0)..=(last, u64::MAX)).map(|(_, slot)| slot)
    }

    /// Takes a step that is no read.
    fn apply(&mut self, step: Step) {
        let Self { writes, logged, .. } = *self;
        match step {
            Step::Started => {
                self.slots.values_mut().for_each(|slot| slot.restart(logged));
                (self.writes, self.logged) = (0, 0);
            }
            Step::Replaced => (self.slots, self.is_replaced) = (BTreeMap::new(), true),
            Step::Rotted => self.has_rot = true,
            Step::Damaged(first, last) if self.has_rot => {
                for slot in self.range(first, last) {
                    (slot.damaged_through, slot.is_compared) = (Some(writes), false);
                }
            }
            Step::Compared(first, last) => {
                self.range(first, last).for_each(|slot| slot.is_compared = true)
            }
            Step::Written { entry, batch } => {
                self.writes += 1;
                self.slot(entry).writes.push(Write {
                    number: writes + 1,
                    batch,
                    digest: entry.digest,
                });
            }
            Step::Logged(batch) => self.logged = batch,
            Step::Damaged(..)
            | Step::Read { .. }
            | Step::Scanned { .. }
            | Step::FileTrusted { .. }
            | Step::LogTrusted { .. }
            | Step::Lasts(_)
            | Step::Collected
            | Step::Vouched { .. }
            | Step::TicketTaken { .. } => {}
        }
    }
}

pub(crate) fn check(evidence: &Evidence, node: NodeNo, steps: &[(u64, Step)], found: &mut Ledger) {
    let (mut model, mut cases, mut first) = (Model::default(), BTreeMap::new(), None);
    // Damage at the end of a log looks like a torn write.
    let is_silent = |at_ns| {
        evidence
            .disturbances
            .iter()
            .any(|d| d.fault == Effect::SilentLoss.on(node) && d.end_ns == at_ns)
    };
    for (place, &(at_ns, step)) in steps.iter().enumerate() {
        let mut judge = |slot: &mut Slot, entry: Entry, after, is_verified| {
            let verdict = slot.read(entry.digest, after, is_verified);
            *cases.entry(verdict.err()).or_default() += 1;
            if verdict == Ok(false) {
                first.get_or_insert((at_ns, entry));
            }
        };
        if let Step::Read { entry, after, is_verified } = step {
            judge(model.slot(entry), entry, after, is_verified);
        } else if let Step::Scanned { between: (low, high), entries, after } = step
            && low < high
        {
            let seen = &steps[place - entries..place];
            for (&(token, word), slot) in model.slots.range_mut((low + 1, 0)..(high, 0)) {
                if !seen
                    .iter()
                    .any(|(_, step)| matches!(step, Step::Read { entry, .. } if entry.word == word))
                {
                    judge(slot, Entry { token, word, digest: 0 }, after, false);
                }
            }
        } else if matches!(step, Step::Rotted) && is_silent(at_ns) {
            model.apply(Step::Replaced);
        }
        model.apply(step);
    }
    cases.into_iter().for_each(|(why, cases)| found.count_many(MODEL, why, cases));
    if let Some((at_ns, Entry { token, digest, .. })) = first {
        let place = evidence.protocol.tokens.iter().position(|known| *known == token);
        let key = place.map(|at| KeyIndex(at as u32));
        let name =
            key.map_or(format!("the token {token}"), |key| evidence.history.key_name(key).into());
        let what = if digest == 0 { "nothing" } else { "an object" };
        let words =
            format!("finds {what} under {name} in its engine, which is not what it wrote last");
        report(found, MODEL, Moment(node, at_ns), &words).about(key);
    }
}
