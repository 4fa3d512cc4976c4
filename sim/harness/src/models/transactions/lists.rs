//! What the reads of each list show: anomalies that need no cycle, and dependencies.

use std::collections::{BTreeMap, BTreeSet};

use super::cycles::{Dependencies, Reason};
use super::{History, Isolation, Op, Response, Step};
use crate::system::describe::check::{Outcome, Violation};

/// All that the history has of one key. Transactions are places in the history.
#[derive(Default)]
struct List<'a> {
    key: u64,
    appends: BTreeMap<u64, Append>,
    reads: Vec<Read<'a>>,
    has_repeated_value: bool,
}

struct Append {
    by: usize,
    /// The value that the same transaction has appended before.
    previous: Option<u64>,
    is_its_last: bool,
}

struct Read<'a> {
    by: usize,
    values: &'a [u64],
    /// What the same transaction has appended before.
    own: Vec<u64>,
}

pub(super) fn dependencies(
    history: &History,
    isolation: Isolation,
    exempt: &mut BTreeMap<&'static str, u64>,
) -> Result<Dependencies, Violation> {
    let (repeated, lists): (Vec<_>, Vec<_>) =
        lists(history)?.into_values().partition(|list| list.has_repeated_value);
    let unchecked = repeated.iter().filter(|list| !list.reads.is_empty()).count();
    exempt.extend((unchecked > 0).then_some(("repeated-value", unchecked as u64)));
    let mut committed =
        Vec::from_iter(history.iter().map(|call| matches!(call.outcome, Outcome::Ok(_))));
    for list in &lists {
        let Some(longest) = list.longest() else { continue };
        list.check_values(history, longest)?;
        list.reads.iter().try_for_each(|read| list.check_read(history, read, longest))?;
        longest.values.iter().for_each(|value| committed[list.appends[value].by] = true);
    }
    let mut all = Dependencies::new(history.len());
    lists.iter().for_each(|list| list.add_dependencies(&committed, isolation, &mut all));
    Ok(all)
}

fn lists(history: &History) -> Result<BTreeMap<u64, List<'_>>, Violation> {
    let mut lists: BTreeMap<u64, List<'_>> = BTreeMap::new();
    for (by, call) in history.iter().enumerate() {
        let (steps, mut results) = (call.op.steps(), [].iter());
        if let Outcome::Ok(Response::Committed(all)) = &call.outcome {
            results = all.iter();
            if all.len() != steps.iter().filter(|step| matches!(step, Step::Read(_))).count() {
                return Err(Violation::new("a response must have one list for each read", [by]));
            }
        }
        let mut appended: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for step @ (Step::Read(key) | Step::Append { key, .. }) in steps {
            let list = lists.entry(key).or_insert_with(|| List { key, ..List::default() });
            let own = appended.entry(key).or_default();
            let Step::Append { value, .. } = step else {
                list.reads.extend(results.next().map(|values| Read {
                    by,
                    values,
                    own: own.clone(),
                }));
                continue;
            };
            if list
                .appends
                .get(&value)
                .is_some_and(|one| history[one.by].outcome != Outcome::Failed)
            {
                list.has_repeated_value |= call.outcome != Outcome::Failed;
                continue;
            }
            let previous = own.last().copied();
            if let Some(earlier) = previous.and_then(|value| list.appends.get_mut(&value)) {
                earlier.is_its_last = false;
            }
            list.appends.insert(value, Append { by, previous, is_its_last: true });
            own.push(value);
        }
    }
    Ok(lists)
}

impl List<'_> {
    /// The read that shows the order of the values.
    fn longest(&self) -> Option<&Read<'_>> {
        self.reads.iter().rev().max_by_key(|read| read.values.len())
    }

    /// Checks that each value of `read` has a reason to be where it is.
    fn check_values(&self, history: &History, read: &Read<'_>) -> Result<(), Violation> {
        let (key, mut seen) = (self.key, BTreeSet::new());
        for value in read.values {
            let append = self.appends.get(value);
            let text = match append {
                None => format!("invented value: key {key} has {value}, which nobody appended"),
                Some(one) if history[one.by].outcome == Outcome::Failed => {
                    format!("aborted read (G1a): key {key} has {value}, whose transaction failed")
                }
                Some(_) if !seen.insert(*value) => {
                    format!("duplicate append: key {key} has {value} twice")
                }
                Some(Append { previous: Some(previous), .. }) if !seen.contains(previous) => {
                    format!("torn transaction: key {key} has {value}, but not {previous} before it")
                }
                Some(_) => continue,
            };
            return Err(Violation::new(
                text,
                append.map(|one| one.by).into_iter().chain([read.by]),
            ));
        }
        Ok(())
    }

    fn check_read(
        &self,
        history: &History,
        read: &Read<'_>,
        longest: &Read<'_>,
    ) -> Result<(), Violation> {
        let (key, call) = (self.key, &history[read.by]);
        let fail = |text: String, other: usize| {
            Err(Violation::new(text, BTreeSet::from([other, read.by])))
        };
        if let Op::LastRead(_) = call.op {
            let is_acked = |by: usize| {
                matches!(history[by].outcome, Outcome::Ok(_)) && history[by].to_ns < call.from_ns
            };
            let kept = BTreeSet::from_iter(read.values);
            if let Some((value, lost)) =
                self.appends.iter().find(|(value, one)| is_acked(one.by) && !kept.contains(value))
            {
                return fail(
                    format!("lost append: in the end, key {key} lacks the acked {value}"),
                    lost.by,
                );
            }
        }
        if !longest.values.starts_with(read.values) {
            self.check_values(history, read)?;
            return fail(
                format!(
                    "incompatible order: of two reads of key {key}, neither continues the other"
                ),
                longest.by,
            );
        }
        let Some(others) = read.values.strip_suffix(&read.own[..]) else {
            return fail(
                format!(
                    "internal inconsistency: a read of key {key} does not end with its own appends"
                ),
                read.by,
            );
        };
        match others.last().map(|value| (value, &self.appends[value])) {
            Some((value, one)) if one.by == read.by => fail(
                format!("internal inconsistency: key {key} has {value} before its append"),
                read.by,
            ),
            Some((value, one)) if !one.is_its_last => fail(
                format!(
                    "intermediate read (G1b): key {key} has {value}, but not the next append of its transaction"
                ),
                one.by,
            ),
            Some(_) | None => Ok(()),
        }
    }

    fn add_dependencies(&self, committed: &[bool], isolation: Isolation, all: &mut Dependencies) {
        let (key, order) = (self.key, self.longest().map_or(&[][..], |read| read.values));
        let mut writers = Vec::from_iter(order.iter().map(|value| self.appends[value].by));
        // The committed appends that no read has come after all others, in an unknown order.
        let seen = BTreeSet::from_iter(order);
        let unseen =
            self.appends.iter().filter(|(value, one)| committed[one.by] && !seen.contains(value));
        let mut later = BTreeSet::from_iter(unseen.map(|(_, one)| one.by));
        later.retain(|by| Some(by) != writers.last());
        // With snapshots, one that has read the whole list must be the next to write it.
        let next = self
            .reads
            .iter()
            .find(|read| read.values.len() == order.len() && later.contains(&read.by));
        writers.extend(
            next.filter(|_| isolation >= Isolation::Snapshot).and_then(|read| later.take(&read.by)),
        );
        writers.push(all.junction(later));
        writers.windows(2).for_each(|pair| all.add(pair[0], pair[1], Reason::WriteWrite(key)));
        for read in &self.reads {
            let len = read.values.len() - read.own.len();
            len.checked_sub(1)
                .inspect(|last| all.add(writers[*last], read.by, Reason::WriteRead(key)));
            all.add(read.by, writers[len], Reason::ReadWrite(key));
        }
    }
}
