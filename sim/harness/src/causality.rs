//! `report --causality`: finds the moments at which a failure became likely.
//!
//! A *future* is the failing run up to a moment. From there on it has another seed, and lacks some
//! of the faults. Where the share of failing futures rises, the time between is bisected.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use starling_events::world::{FaultBegins, FaultId};

use crate::dice::Dice;
use crate::output::Status;
use crate::page::causality::{Causality, Rise};
use crate::page::{Story, seconds};
use crate::plan::{Plan, Reseed};
use crate::runner::{Runner, SearchError};
use crate::subject::Subject;
use crate::sweep::trunk::Trunk;
use crate::text::shorten;

/// From each moment.
const FUTURES: u32 = 30;
/// So many of them lack each later fault. They are the same ones at each moment.
const WITHOUT_FAULT: usize = 10;
const MOMENTS_MAX: usize = 32;
const TIME_BUDGET: Duration = Duration::from_secs(300);
/// The most events that are listed for a rise.
const EVENTS_MAX: usize = 6;
const MS: u64 = 1_000_000;

/// A bit for each future that has failed.
type Failed = u32;

impl<S: Subject> Runner<'_, S> {
    /// Measures the failing run of `plan`, which `story` tells.
    pub(crate) fn causality(
        &self,
        plan: &S::Plan,
        story: &Story,
        budget: Option<Duration>,
        jobs: usize,
    ) -> Result<Causality, SearchError> {
        let Some(start_ns) = story.report.start_ns.filter(|_| plan.reseeds().is_some()) else {
            let about = "No other futures were run. That needs a trace in which all nodes get \
                         ready, and a kind of plan that has `reseed`.";
            return Ok(Causality { about: about.to_owned(), ..Causality::default() });
        };
        let run = Original::new(plan, story, start_ns);
        let (began, mut status) = (Instant::now(), Status::default());
        let mut moments = BTreeMap::from([(run.end_ns, (1 << FUTURES) - 1)]);
        let mut about = format!(
            "The share of {FUTURES} other futures that fail in the same way, from each moment \
             on. They have other timing, and lack a third of the later faults."
        );
        while let Some(at_ns) = run.next_moment(&moments) {
            if moments.len() >= MOMENTS_MAX || began.elapsed() > budget.unwrap_or(TIME_BUDGET) {
                about += &format!(
                    " The search has ended at its limit, after {} moments.",
                    moments.len()
                );
                break;
            }
            status.update(|| format!("causality: moment {}, at {}", moments.len(), seconds(at_ns)));
            let plans = (0..FUTURES).map(|number| self.future(plan, &run, at_ns, number));
            let mut trunk = Trunk::new(plan.clone(), run.plan_ms(at_ns));
            let reports = self.run_from(
                &mut trunk,
                story.report.verdict,
                plans.collect::<Result<_, _>>()?,
                jobs,
            )?;
            let alike = reports.iter().map(|report| self.is_same_failure(report, &story.report));
            moments.insert(at_ns, alike.fold(0, |bits, is_alike| bits << 1 | u32::from(is_alike)));
        }
        status.clear();
        if moments.len() > 1 && rises(&moments).is_empty() {
            about += " No moment stands out: the requests and settings are enough.";
        }
        let percent = |at_ns: u64| 100 * moments[&at_ns].count_ones() / FUTURES;
        let rise = |(from_ns, to_ns)| Rise {
            from_ns,
            to_ns,
            title: format!(
                "From {} to {}, it rises from {} % to {} %:",
                seconds(from_ns),
                seconds(to_ns),
                percent(from_ns),
                percent(to_ns)
            ),
            events: run.events(from_ns, to_ns),
        };
        let shares = moments.keys().map(|at_ns| (*at_ns, percent(*at_ns))).collect();
        Ok(Causality { about, shares, rises: rises(&moments).into_iter().map(rise).collect() })
    }

    /// The plan of one future from `at_ns` on.
    fn future(
        &self,
        plan: &S::Plan,
        run: &Original<'_>,
        at_ns: u64,
        number: u32,
    ) -> Result<S::Plan, SearchError> {
        let mut text: Value = serde_json::from_str(&plan.to_json()).unwrap_or_default();
        let all: Vec<u32> = (0..FUTURES).collect();
        let mut stays = (0..).zip(&run.begun_ns).map(|(place, begun_ns)| {
            let without = Dice::new(0).stream("futures", place, 0).sample(&all, WITHOUT_FAULT);
            *begun_ns < at_ns || !without.contains(&number)
        });
        if let Some(faults) = text["faults"].as_array_mut() {
            faults.retain(|_| stays.next().unwrap_or(true));
        }
        let mut reseeds = plan.reseeds().unwrap_or_default().to_vec();
        // Before the plan's times begin, only its first seed counts.
        let at_ms = run.plan_ms(at_ns);
        let seed = Dice::new(plan.header().seed)
            .stream("future", number.into(), 0)
            .within(0, u32::MAX.into());
        reseeds.extend(at_ms.map(|at_ms| Reseed { at_ms, seed }));
        text["reseed"] = json!(reseeds);
        let future = self.subject.read(&text.to_string());
        let future = future.map_err(|error| SearchError::Plan("another future".into(), error))?;
        Ok(if at_ms.is_some() { future } else { future.reseeded(seed) })
    }
}

/// The failing run.
struct Original<'a> {
    story: &'a Story,
    start_ns: u64,
    end_ns: u64,
    /// When each fault began; `u64::MAX`: never.
    begun_ns: Vec<u64>,
}

impl<'a> Original<'a> {
    fn new(plan: &impl Plan, story: &'a Story, start_ns: u64) -> Self {
        let begun_ns = plan.faults().into_iter().map(|fault| {
            let begins = FaultBegins { fault: FaultId(fault.id) }.pack();
            let told = story.timeline.events.iter().find(|told| told.event.packed() == begins);
            told.map_or(u64::MAX, |told| told.event.at_ns)
        });
        Self {
            story,
            start_ns,
            end_ns: (story.report.simulated_ms + 1) * MS,
            begun_ns: begun_ns.collect(),
        }
    }

    /// `None`: the plan's times have not begun.
    fn plan_ms(&self, at_ns: u64) -> Option<u64> {
        at_ns.checked_sub(self.start_ns).filter(|_| at_ns > 0).map(|ns| ns / MS)
    }

    /// A moment in the longest gap in which the share rises.
    fn next_moment(&self, moments: &BTreeMap<u64, Failed>) -> Option<u64> {
        let first = [0, self.start_ns].into_iter().find(|at_ns| !moments.contains_key(at_ns));
        let mut gaps: Vec<_> =
            neighbours(moments).filter(|(from, to)| is_rise(moments[from], moments[to])).collect();
        gaps.sort_by_key(|(from_ns, to_ns)| to_ns - from_ns);
        first.or_else(|| gaps.into_iter().rev().find_map(|gap| self.middle(gap)))
    }

    /// A whole millisecond of the plan in the gap: beside a fault, or else a step or an event.
    fn middle(&self, (from_ns, to_ns): (u64, u64)) -> Option<u64> {
        let steps = self.story.steps.iter().map(|step| step.at_ns).collect();
        let events = self.story.timeline.events.iter().map(|told| told.event.at_ns).collect();
        [&self.begun_ns, &steps, &events].into_iter().find_map(|times| {
            let inside =
                times.iter().filter(|at_ns| (from_ns.max(self.start_ns)..to_ns).contains(at_ns));
            let floors = inside.map(|at_ns| at_ns - (at_ns - self.start_ns) % MS);
            let mut all: Vec<u64> = floors.flat_map(|at_ns| [at_ns, at_ns + MS]).collect();
            all.retain(|at_ns| from_ns < *at_ns && *at_ns < to_ns);
            all.sort_unstable();
            all.get(all.len() / 2).copied()
        })
    }

    /// The faults that began in this time and the steps of the story, or else any events.
    fn events(&self, from_ns: u64, to_ns: u64) -> Vec<String> {
        let (Story { faults, steps, timeline, .. }, time) = (self.story, from_ns..to_ns);
        let begun = faults.iter().zip(&self.begun_ns).filter(|(_, at_ns)| time.contains(at_ns));
        let mut all: Vec<String> = begun.map(|((what, ..), _)| format!("fault: {what}")).collect();
        let steps = steps.iter().filter(|step| time.contains(&step.at_ns) && !step.who.is_empty());
        all.extend(steps.map(|step| format!("{}: {}", step.who, step.text)));
        if all.is_empty() {
            let events = timeline.events.iter().filter(|told| time.contains(&told.event.at_ns));
            all.extend(
                events.map(|told| {
                    format!("{}: {}", timeline.machine(told.event.machine), told.words)
                }),
            );
        }
        let more = (all.len() > EVENTS_MAX).then(|| format!("and {} more", all.len() - EVENTS_MAX));
        all.iter().take(EVENTS_MAX).map(|text| shorten(text, 200)).chain(more).collect()
    }
}

fn neighbours(moments: &BTreeMap<u64, Failed>) -> impl Iterator<Item = (u64, u64)> {
    moments.keys().copied().zip(moments.keys().copied().skip(1))
}

/// A sign test on the futures whose outcomes differ, at two standard deviations.
fn is_rise(before: Failed, after: Failed) -> bool {
    let (up, down) = ((after & !before).count_ones(), (before & !after).count_ones());
    up.saturating_sub(down).pow(2) > 4 * (up + down)
}

/// The shortest times in which the share rises. One may span several moments.
fn rises(moments: &BTreeMap<u64, Failed>) -> Vec<(u64, u64)> {
    let (mut found, mut first_ns) = (Vec::new(), 0);
    for (to_ns, after) in moments {
        let from = moments.range(first_ns..*to_ns).rfind(|(_, before)| is_rise(**before, *after));
        if let Some((from_ns, _)) = from {
            found.push((*from_ns, *to_ns));
            first_ns = *to_ns;
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rise_is_more_than_noise_and_may_be_slow() {
        assert!(is_rise(0, 0x1f) && !is_rise(0, 0xf) && !is_rise(0x1f, 0));
        assert!(!is_rise(0x1f, 0x3ff << 5), "five more, but fifteen differ");
        let moments = (0..).zip([0, 0, 0x7, 0x3f, 0x3f, 0xffff]).collect();
        assert_eq!(rises(&moments), [(1, 3), (4, 5)]);
    }
}
