//! The search for an order: just-in-time linearization (Lowe, 2017).
//!
//! It goes through starts and ends by their times, and keeps every state that the service can be
//! in. A call takes effect as late as possible: at an end that needs it. If no state is left after
//! the end of a call, the history up to there is a counterexample.
//!
//! Calls with an unknown outcome never end, so two rules keep their orders few. Of two ways to the
//! same state, the one that has used a subset of those calls is enough. And of equal such calls,
//! the earliest is used first.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use super::{History, Model};
use crate::system::describe::check::Outcome;

/// The most operations that one search applies to a model: about a second. The problem is
/// NP-complete, and a bound in steps gives each machine the same verdict.
const STEPS_MAX: u64 = 2_000_000;

/// What a search found.
pub(super) enum Verdict {
    Linearizable,
    /// It gave up.
    TooManyOrders,
    Stuck(Stuck),
}

/// The first call whose response no order explains. All numbers are places in the history.
pub(super) struct Stuck {
    pub(super) call: usize,
    /// An order of the calls that ended before it.
    pub(super) order: Vec<usize>,
    /// The calls that had begun and not ended when it ended.
    pub(super) pending: Vec<usize>,
}

/// One way in which the calls so far can have taken effect.
#[derive(Clone)]
struct Way<M> {
    state: M,
    /// The calls that have taken effect and will end later.
    early: BTreeSet<usize>,
    /// The calls with an unknown outcome that have taken effect.
    used: BTreeSet<usize>,
    /// A bit for each of those, modulo 128. It settles most comparisons of two ways.
    used_bits: u128,
    order: Option<Rc<Step>>,
}

/// A call that took effect, after the one before.
struct Step {
    call: usize,
    before: Option<Rc<Step>>,
}

/// Ways of which none is worse than another.
struct Ways<M>(BTreeMap<(M, BTreeSet<usize>), Vec<Way<M>>>);

/// Searches for an order of the calls at the places `part`. Also returns the number of responses
/// that it has judged.
pub(super) fn search<M: Model>(
    initial: &M,
    history: &History<M>,
    part: &[usize],
) -> (u64, Verdict) {
    // At one moment, starts come first: such calls count as concurrent.
    let mut moments: Vec<(u64, bool, usize)> = Vec::new();
    for (place, call) in part.iter().map(|place| (*place, &history[*place])) {
        moments.extend((call.outcome != Outcome::Failed).then_some((call.from_ns, false, place)));
        moments.extend(matches!(call.outcome, Outcome::Ok(_)).then_some((call.to_ns, true, place)));
    }
    moments.sort_unstable();
    let (early, used) = (BTreeSet::new(), BTreeSet::new());
    let mut ways = vec![Way { state: initial.clone(), early, used, used_bits: 0, order: None }];
    let mut search = Search::<M> { history, pending: BTreeMap::new(), steps: 0 };
    let mut judged = 0;
    for (_, is_end, call) in moments {
        if !is_end {
            search.begin(call);
            continue;
        }
        let Some(next) = search.end(&ways, call) else { return (judged, Verdict::TooManyOrders) };
        judged += 1;
        if next.is_empty() {
            let steps =
                std::iter::successors(ways[0].order.as_deref(), |step| step.before.as_deref());
            let mut order: Vec<usize> = steps.map(|step| step.call).collect();
            order.reverse();
            let pending = search.pending.into_keys().collect();
            return (judged, Verdict::Stuck(Stuck { call, order, pending }));
        }
        search.pending.remove(&call);
        ways = next;
    }
    (judged, Verdict::Linearizable)
}

struct Search<'a, M: Model> {
    history: &'a History<M>,
    /// The calls that have begun and not ended. An unknown one has the last equal one before it.
    pending: BTreeMap<usize, Option<usize>>,
    steps: u64,
}

impl<M: Model> Search<'_, M> {
    fn begin(&mut self, call: usize) {
        let is_equal = |other: &usize| {
            let [one, other] = [call, *other].map(|place| &self.history[place]);
            one.outcome == Outcome::Unknown && one.outcome == other.outcome && one.op == other.op
        };
        let equal = self.pending.keys().copied().rfind(is_equal);
        self.pending.insert(call, equal);
    }

    /// The ways in which `call` has taken effect too. `None`: there are too many.
    fn end(&mut self, ways: &[Way<M>], call: usize) -> Option<Vec<Way<M>>> {
        let (mut tried, mut found) = (Ways(BTreeMap::new()), Ways(BTreeMap::new()));
        // Breadth first, so that a way with fewer calls comes before those that it makes needless.
        let mut queue: VecDeque<Way<M>> = ways.iter().cloned().collect();
        while let Some(mut way) = queue.pop_front() {
            if way.early.remove(&call) {
                found.add(&way, &mut self.steps);
            } else if tried.add(&way, &mut self.steps) {
                self.steps += self.pending.len() as u64;
                queue.extend(
                    self.pending.iter().filter_map(|(next, equal)| self.apply(&way, *next, *equal)),
                );
            }
            if self.steps > STEPS_MAX {
                return None;
            }
        }
        Some(found.0.into_values().flatten().collect())
    }

    /// `way`, and then `call`. `None`: that is impossible, or needless.
    fn apply(&self, way: &Way<M>, call: usize, equal: Option<usize>) -> Option<Way<M>> {
        let waits = equal.is_some_and(|equal| !way.used.contains(&equal));
        if waits || way.early.contains(&call) || way.used.contains(&call) {
            return None;
        }
        let mut state = way.state.clone();
        let response = state.apply(&self.history[call].op);
        let is_known = match &self.history[call].outcome {
            Outcome::Ok(seen) if *seen == response => true,
            Outcome::Unknown if state != way.state => false,
            Outcome::Ok(_) | Outcome::Unknown | Outcome::Failed => return None,
        };
        let (mut early, mut used) = (way.early.clone(), way.used.clone());
        if is_known { &mut early } else { &mut used }.insert(call);
        let order = Some(Rc::new(Step { call, before: way.order.clone() }));
        let used_bits = way.used_bits | u128::from(!is_known) << (call % 128);
        Some(Way { state, early, used, used_bits, order })
    }
}

impl<M> Way<M> {
    fn uses_subset_of(&self, other: &Self) -> bool {
        self.used_bits & !other.used_bits == 0 && self.used.is_subset(&other.used)
    }
}

impl<M: Model> Ways<M> {
    /// Adds `way`, unless one that is as good is there. Counts the comparisons in `steps`.
    fn add(&mut self, way: &Way<M>, steps: &mut u64) -> bool {
        let alike = self.0.entry((way.state.clone(), way.early.clone())).or_default();
        *steps += alike.len() as u64 / 8;
        if alike.iter().any(|other| other.uses_subset_of(way)) {
            return false;
        }
        alike.retain(|other| !way.uses_subset_of(other));
        alike.push(way.clone());
        true
    }
}

impl Drop for Step {
    /// Frees a long order without recursion.
    fn drop(&mut self) {
        let mut before = self.before.take();
        while let Some(mut step) = before.and_then(Rc::into_inner) {
            before = step.before.take();
        }
    }
}
