//! Finds a cycle of dependencies that an isolation level forbids, names it, and draws it.

use super::graph::Graph;
use super::{History, Isolation};
use crate::system::describe::check::{Outcome, Violation};

/// The most transactions of a cycle that are shown.
const SHOWN_MAX: usize = 14;

/// Why one transaction comes before another, with the key that shows it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    WriteWrite(u64),
    WriteRead(u64),
    ReadWrite(u64),
    RealTime,
}

/// The first vertices are the places in the history. The others are *junctions*: an edge to one
/// stands for an edge to all behind it, which keeps their number linear.
pub(super) struct Dependencies {
    vertices: usize,
    edges: Vec<(usize, usize, Option<Reason>)>,
}

type Cycle = Vec<(usize, Reason)>;

impl Dependencies {
    pub(super) const fn new(transactions: usize) -> Self {
        Self { vertices: transactions, edges: Vec::new() }
    }

    pub(super) fn add(&mut self, from: usize, to: usize, reason: Reason) {
        self.edges.extend((from != to).then_some((from, to, Some(reason))));
    }

    pub(super) fn junction(&mut self, behind: impl IntoIterator<Item = usize>) -> usize {
        let new = self.vertices;
        self.edges.extend(behind.into_iter().map(|to| (new, to, None)));
        self.vertices += 1;
        new
    }

    fn add_real_time(&mut self, history: &History) {
        let mut starts = Vec::from_iter(history.iter().map(|call| call.from_ns).zip(0..));
        starts.sort_unstable();
        // Each becomes a junction that leads to its transaction and to all later ones.
        let mut later = None;
        for (_, vertex) in starts.iter_mut().rev() {
            *vertex = self.junction(later.into_iter().chain([*vertex]));
            later = Some(*vertex);
        }
        for (place, call) in
            history.iter().enumerate().filter(|(_, call)| matches!(call.outcome, Outcome::Ok(_)))
        {
            let next = starts.get(starts.partition_point(|start| start.0 <= call.to_ns));
            next.inspect(|(_, vertex)| self.add(place, *vertex, Reason::RealTime));
        }
    }

    /// The shortest cycle that `level` forbids.
    ///
    /// Snapshot isolation allows a cycle with two read-write edges in a row. For that level each
    /// transaction is two vertices, its start and its commit. A read-write edge goes from a start
    /// to a commit, and all others from a commit to a start.
    fn cycle(&self, transactions: usize, level: Isolation) -> Option<Cycle> {
        let commit = if level == Isolation::Snapshot { self.vertices } else { 0 };
        let mut edges = Vec::from_iter(
            (0..transactions.min(commit)).map(|start| (start, start + commit, None)),
        );
        for &(from, to, reason) in &self.edges {
            let label = reason.map(|reason| (from, reason));
            match reason {
                None if commit > 0 => {
                    edges.extend([(from, to, None), (from + commit, to + commit, None)])
                }
                Some(Reason::ReadWrite(_)) if level == Isolation::ReadCommitted => {}
                Some(Reason::ReadWrite(_)) => edges.push((from, to + commit, label)),
                Some(_) | None => edges.push((from + commit, to, label)),
            }
        }
        Graph::new(self.vertices + commit, edges).shortest_cycle()
    }
}

/// The shortest cycle of the weakest level that is violated, up to `isolation`.
pub(super) fn find(
    history: &History,
    mut all: Dependencies,
    isolation: Isolation,
) -> Option<Violation> {
    let levels = [
        (Isolation::ReadCommitted, "read committed"),
        (Isolation::Snapshot, "snapshot isolation"),
        (Isolation::Serializable, "serializability"),
        (Isolation::StrictSerializable, "strict serializability"),
    ];
    levels.into_iter().filter(|(level, _)| *level <= isolation).find_map(|(level, words)| {
        if level == Isolation::StrictSerializable {
            all.add_real_time(history);
        }
        let cycle = all.cycle(history.len(), level)?;
        let (name, count) = (name(&cycle), cycle.len());
        let text = format!("{name}: {count} transactions form a cycle, which {words} forbids. Each must come before the next:\n{}", drawing(history, &cycle));
        Some(Violation::new(text, cycle.iter().map(|step| step.0).take(SHOWN_MAX)))
    })
}

fn name(cycle: &Cycle) -> String {
    let reasons = Vec::from_iter(cycle.iter().map(|step| step.1));
    let is_miss = |at: usize| matches!(reasons[at % reasons.len()], Reason::ReadWrite(_));
    let misses = Vec::from_iter((0..reasons.len()).filter(|at| is_miss(*at)));
    let has_read = reasons.iter().any(|reason| matches!(reason, Reason::WriteRead(_)));
    let key = |reason: &Reason| match reason {
        Reason::WriteWrite(key) | Reason::WriteRead(key) | Reason::ReadWrite(key) => Some(*key),
        Reason::RealTime => None,
    };
    let has_one_key = reasons.iter().all(|reason| key(reason) == key(&reasons[0]));
    let (words, code) = match (misses.len(), has_read) {
        (0, false) => ("write cycle", "G0"),
        (0, true) => ("circular information flow", "G1c"),
        (1, false) if has_one_key => ("lost update", "G-single"),
        (1, true) if has_one_key => ("non-repeatable read", "G-single"),
        (1, _) => ("read skew", "G-single"),
        _ if misses.iter().any(|at| is_miss(at + 1)) => ("write skew", "G2-item"),
        _ => ("long fork", "G-nonadjacent"),
    };
    match reasons.contains(&Reason::RealTime) {
        true if misses.is_empty() => format!("write out of order ({code}-realtime)"),
        true => format!("stale read ({code}-realtime)"),
        false => format!("{words} ({code})"),
    }
}

fn drawing(history: &History, cycle: &Cycle) -> String {
    let mut lines = Vec::new();
    for (at, (place, reason)) in cycle.iter().enumerate().take(SHOWN_MAX) {
        let (own, next) = (history[*place].id, history[cycle[(at + 1) % cycle.len()].0].id);
        let why = match reason {
            Reason::WriteWrite(key) => format!("appends to key {key} before #{next} does (ww)"),
            Reason::WriteRead(key) => format!("appends to key {key}, and #{next} reads that (wr)"),
            Reason::ReadWrite(key) => format!("reads key {key} without what #{next} appends (rw)"),
            Reason::RealTime => format!("ends before #{next} begins"),
        };
        lines.extend((at > 0).then(|| "    │    ↓".to_owned()));
        lines.push(format!("    {} #{own} {why}", if at == 0 { "┌─→" } else { "│  " }));
    }
    lines.extend((cycle.len() > SHOWN_MAX).then(|| "    │    …".to_owned()));
    lines.join("\n") + "\n    └────┘"
}
