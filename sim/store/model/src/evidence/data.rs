//! Evidence about clocks and damaged data.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::evidence::{KeyIndex, Operation, ValueId};
use crate::machine::NodeNo;

/// What is known of clocks and damaged data.
#[derive(Clone, Debug, Default)]
pub struct Data {
    /// The wall clock of each node, as the world has set it. Empty: unknown.
    pub clocks: Vec<Clock>,
    /// The fewest replicas that a key has in one datacenter; `None`: unknown.
    pub replicas: Option<usize>,
    /// True if the plan changes the ring.
    pub changes_ring: bool,
    /// When each node ran the last release, in a run with two versions.
    pub last_release: BTreeMap<NodeNo, Vec<Range<u64>>>,
    /// True if the room for hints is far above all data of the run.
    pub has_room_to_salvage: bool,
    /// When the operator began to accept the losses of last copies; `None`: never.
    pub losses_accepted_ns: Option<u64>,
    /// When a read counted the reply of a fallback; `None`: unknown.
    pub fallback_replies: Option<Notes>,
    /// When a read ended with one reply, and whose that was.
    pub lone_replies: Notes<NodeNo>,
    /// When a node corrected its clock for a key, by how many milliseconds; `None`: unknown.
    pub corrections: Option<Notes<i64>>,
    /// When a node renewed which value; `None`: unknown.
    pub renewals: Option<Notes<Option<ValueId>>>,
    /// The writes of each key, in the order of their minting. Empty: unknown.
    pub spread: BTreeMap<KeyIndex, Vec<Spread>>,
}

impl Data {
    /// True if `node` ran the last release at some time from `from_ns` to `to_ns`.
    pub(crate) fn ran_last_release(&self, node: NodeNo, from_ns: u64, to_ns: u64) -> bool {
        let mut periods = self.last_release.get(&node).into_iter().flatten();
        periods.any(|period| period.start <= to_ns && from_ns < period.end)
    }
}

/// One write, and the replicas that it has reached, whether or not its response counted them.
#[derive(Clone, Debug)]
pub struct Spread {
    pub minted_ns: u64,
    /// The timestamp that its node reports, on the scale of [`Clock`]. The nanoseconds order the
    /// writes of one millisecond by their dots. `None`: unknown.
    pub stamp_ns: Option<i128>,
    /// Each node, and when it stored the write. It syncs that later.
    pub stored: Vec<(NodeNo, u64)>,
}

/// The events of one kind with their times, in order, by key and node.
#[derive(Clone, Debug)]
pub struct Notes<T = ()>(BTreeMap<(KeyIndex, NodeNo), Vec<(u64, T)>>);

impl<T> Default for Notes<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T> Notes<T> {
    /// Adds the next event.
    pub fn add(&mut self, key: KeyIndex, node: NodeNo, at_ns: u64, what: T) {
        self.0.entry((key, node)).or_default().push((at_ns, what));
    }

    /// The events with the key and node of `op`, from its start until `until_ns`.
    pub(crate) fn during(&self, op: &Operation, until_ns: u64) -> &[(u64, T)] {
        self.between((op.key, op.node), op.start_ns, until_ns)
    }

    /// The events of a key at a node, between these times.
    pub(crate) fn between(
        &self,
        of: (KeyIndex, NodeNo),
        from_ns: u64,
        until_ns: u64,
    ) -> &[(u64, T)] {
        let notes = self.0.get(&of).map_or(&[][..], Vec::as_slice);
        let notes = &notes[notes.partition_point(|note| note.0 < from_ns)..];
        &notes[..notes.partition_point(|note| note.0 <= until_ns)]
    }
}

const MILLION: i128 = 1_000_000;

/// A wall clock as a piecewise linear function of true time. A correct one reads the true time.
#[derive(Clone, Debug)]
pub struct Clock {
    past: Vec<Piece>,
    present: Piece,
}

/// A stretch of time in which a clock has no step and one drift.
#[derive(Clone, Copy, Debug)]
struct Piece {
    from_ns: u64,
    to_ns: u64,
    /// The reading at `from_ns`.
    wall_ns: i128,
    ppm: i128,
}

impl Piece {
    fn at(self, at_ns: u64) -> i128 {
        self.wall_ns + i128::from(at_ns - self.from_ns) * (MILLION + self.ppm) / MILLION
    }
}

impl Default for Clock {
    fn default() -> Self {
        Self {
            past: Vec::new(),
            present: Piece { from_ns: 0, to_ns: u64::MAX, wall_ns: 0, ppm: 0 },
        }
    }
}

impl Clock {
    /// Records a step. Changes come in order of time.
    pub fn step(&mut self, at_ns: u64, by_ms: i64) {
        self.split(at_ns).wall_ns += i128::from(by_ms) * MILLION;
    }

    /// Records a new drift.
    pub fn drift(&mut self, at_ns: u64, ppm: i64) {
        self.split(at_ns).ppm = ppm.into();
    }

    /// The lowest and highest reading of each piece between these times.
    pub(crate) fn readings(&self, from_ns: u64, to_ns: u64) -> impl Iterator<Item = (i128, i128)> {
        self.pieces(from_ns, to_ns).map(|piece| (piece.wall_ns, piece.at(piece.to_ns)))
    }

    /// Its lowest and highest lead over the true time between these times.
    pub(crate) fn offsets(&self, from_ns: u64, to_ns: u64) -> (i128, i128) {
        let ends =
            |piece: Piece| [piece.from_ns, piece.to_ns].map(|at| piece.at(at) - i128::from(at));
        let all = self.pieces(from_ns, to_ns).flat_map(ends);
        all.fold((i128::MAX, i128::MIN), |(min, max), one| (min.min(one), max.max(one)))
    }

    /// The most that it gains or loses by drift within `length_ns`, between these times.
    pub(crate) fn drift_ns(&self, from_ns: u64, to_ns: u64, length_ns: u64) -> i128 {
        let ppm = self.pieces(from_ns, to_ns).map(|piece| piece.ppm.abs()).max();
        ppm.unwrap_or(0) * i128::from(length_ns) / MILLION
    }

    /// The first time from `from_ns` on at which it reads `wall_ns` or more.
    pub(crate) fn reaches(&self, wall_ns: i128, from_ns: u64) -> Option<u64> {
        self.pieces(from_ns, u64::MAX).find_map(|piece| {
            let wait_ns = (wall_ns - piece.wall_ns).max(0) * MILLION / (MILLION + piece.ppm);
            let at_ns = piece.from_ns.checked_add(u64::try_from(wait_ns).ok()?)?;
            (at_ns <= piece.to_ns).then_some(at_ns)
        })
    }

    fn pieces(&self, from_ns: u64, to_ns: u64) -> impl Iterator<Item = Piece> {
        self.past.iter().chain([&self.present]).filter_map(move |piece| {
            let (from_ns, to_ns) = (from_ns.max(piece.from_ns), to_ns.min(piece.to_ns));
            (from_ns <= to_ns).then(|| Piece {
                from_ns,
                to_ns,
                wall_ns: piece.at(from_ns),
                ..*piece
            })
        })
    }

    fn split(&mut self, at_ns: u64) -> &mut Piece {
        self.past.push(Piece { to_ns: at_ns, ..self.present });
        self.present = Piece { from_ns: at_ns, wall_ns: self.present.at(at_ns), ..self.present };
        &mut self.present
    }
}
