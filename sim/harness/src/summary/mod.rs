//! Writes the summary page of a sweep.

pub(crate) mod checks;
pub(crate) mod findings;
pub(crate) mod overlaps;
pub(crate) mod tolerated;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use self::checks::Checks;
use self::overlaps::Overlaps;
use crate::catalog::Catalog;
use crate::dice::fnv1a;
use crate::report::{INVARIANT, NOT_INJECTED, Outcomes, REQUIRED, Report, SKIPPED, Verdict};

/// How many of the slowest runs are named.
const SLOWEST: usize = 3;

/// The brief page has a table for at most so many invariants. It only names more.
const TABLE_ROWS_MAX: usize = 10;

/// The most lines of a list on the brief page.
const LIST_LINES_MAX: usize = 3;

/// The verdict of a sweep names an invariant that has checked a smaller share of its cases.
const CHECKED_PERCENT_LOW: u16 = 25;

/// It also says so if a smaller share of the requests has succeeded.
const SUCCEEDED_PERCENT_LOW: u64 = 10;

/// Sums up what a system measures in its runs.
pub trait Figures {
    /// Adds the [figures](Report::figures) of one run.
    fn add(&mut self, report: &Report);

    /// The lines for the page of the sweep.
    fn render(&self) -> String;
}

/// The counts of a sweep.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    verdicts: BTreeMap<Verdict, u64>,
    /// The runs with a known failure. They have no verdict here.
    known: u64,
    faults: BTreeMap<String, Counter>,
    events: BTreeMap<String, Counter>,
    required: BTreeSet<String>,
    invariants: Vec<String>,
    /// Titles and checks, each with the number of runs that violated its invariant.
    headlines: Vec<(&'static str, &'static str, u64)>,
    /// The runs of other searches than the main one, by headline and name.
    searches: BTreeMap<(&'static str, &'static str), SearchRuns>,
    /// So many of `runs` are of those searches.
    pub(crate) other_runs: usize,
    checks: Checks,
    overlaps: Overlaps,
    requests: BTreeMap<String, Outcomes>,
    simulated_ms: u64,
    /// The time and digest of each run, by its name.
    runs: BTreeMap<String, (u64, String)>,
}

#[derive(Clone, Debug, Default)]
struct Counter {
    times: u64,
    runs: u64,
    /// The name of the first run that has it; empty: none.
    first: String,
}

#[derive(Clone, Debug, Default)]
struct SearchRuns {
    all: u64,
    failed: u64,
    simulated_ms: u64,
}

impl Summary {
    /// An empty summary that lists all names of `catalog`, so that the page shows what never
    /// happened.
    pub fn expecting(catalog: &Catalog) -> Self {
        let zero = |name: &str| (name.to_owned(), Counter::default());
        Self {
            faults: catalog.faults.iter().copied().map(zero).collect(),
            events: catalog.events.iter().chain(&catalog.required).map(|name| zero(name)).collect(),
            required: catalog.required.iter().cloned().collect(),
            invariants: catalog.invariants.clone(),
            overlaps: Overlaps::expecting(&catalog.faults),
            ..Self::default()
        }
    }

    /// Lets the page begin with these checks, each behind its title.
    #[doc(hidden)]
    #[must_use]
    pub fn led_by(self, headlines: &[(&'static str, &'static str)]) -> Self {
        Self {
            headlines: headlines.iter().map(|(title, check)| (*title, *check, 0)).collect(),
            ..self
        }
    }

    /// The required events that no run had.
    pub(crate) fn unmet(&self) -> impl Iterator<Item = &String> {
        self.required
            .iter()
            .filter(|event| self.events.get(*event).is_none_or(|one| one.times == 0))
    }

    /// The number of requests that succeeded.
    pub(crate) fn succeeded(&self) -> u64 {
        self.requests.values().map(|outcomes| outcomes.ok).sum()
    }

    /// The number of cases that `check` has checked.
    pub(crate) fn checked(&self, check: &str) -> u64 {
        self.checks.0.get(check).map_or(0, |cases| cases.checked)
    }

    /// The most frequent exemption of `check`.
    pub(crate) fn exemption(&self, check: &str) -> Option<&str> {
        Some(self.checks.0.get(check)?.reasons().first()?.0)
    }

    /// A sentence, if `check` has cases and has checked less than this `percent` of them.
    pub(crate) fn thin_check(&self, check: &str, percent: u16) -> Option<String> {
        let cases = self.checks.0.get(check).filter(|cases| cases.percent() < percent.into())?;
        let (reason, _) = *cases.reasons().first()?;
        Some(format!(
            "{check} has checked only {:.1} % of its cases (most are exempt as {reason})",
            cases.percent()
        ))
    }

    /// A sentence for each reason why passing runs show little.
    pub(crate) fn reservations(&self) -> Vec<String> {
        let thin = |name: &String| self.thin_check(name, CHECKED_PERCENT_LOW);
        let mut all: Vec<String> = self.invariants.iter().filter_map(thin).collect();
        let (ok, total) =
            (self.succeeded(), self.requests.values().map(Outcomes::total).sum::<u64>());
        if 100 * ok < SUCCEEDED_PERCENT_LOW * total {
            all.push(format!("only {ok} of {total} requests have succeeded"));
        }
        all
    }

    /// The counts of all checks, for other programs.
    pub(crate) fn checks_json(&self) -> serde_json::Value {
        self.checks.json(&self.invariants)
    }

    /// The pairs of kinds that never overlapped, for other programs.
    pub(crate) fn never_overlapped_json(&self) -> serde_json::Value {
        serde_json::json!(self.overlaps.never())
    }

    /// Adds the `report` of the run `name`.
    pub fn add(&mut self, name: &str, report: &Report) {
        *self.verdicts.entry(report.verdict).or_default() += 1;
        self.add_counts(name, report);
    }

    /// Counts a run of the search `name`, for the line below its `headline`.
    pub(crate) fn add_to_search(
        &mut self,
        headline: &'static str,
        name: &'static str,
        report: &Report,
    ) {
        let runs = self.searches.entry((headline, name)).or_default();
        runs.all += 1;
        runs.failed += u64::from(report.verdict != Verdict::Ok);
        runs.simulated_ms += report.simulated_ms;
    }

    /// Adds a run with a known failure.
    pub(crate) fn add_known(&mut self, name: &str, report: &Report) {
        self.known += 1;
        self.add_counts(name, report);
    }

    fn add_counts(&mut self, name: &str, report: &Report) {
        for (counters, counts) in
            [(&mut self.faults, &report.faults), (&mut self.events, &report.events)]
        {
            let ordinary = counts.iter().filter(|(kind, _)| {
                checks::parse(kind).is_none() && overlaps::parse(kind).is_none()
            });
            for (kind, times) in ordinary.filter(|(_, times)| **times > 0) {
                if let Some(event) = kind.strip_prefix(REQUIRED) {
                    counters.entry(event.to_owned()).or_default();
                    self.required.insert(event.to_owned());
                    continue;
                } else if let Some(name) = kind.strip_prefix(INVARIANT).map(str::to_owned) {
                    self.invariants
                        .extend(Some(name).filter(|name| !self.invariants.contains(name)));
                    continue;
                }
                let counter = counters.entry(kind.clone()).or_default();
                counter.times += times;
                counter.runs += 1;
                let earlier = (name.len(), name) < (counter.first.len(), &counter.first);
                if counter.first.is_empty() || earlier {
                    name.clone_into(&mut counter.first);
                }
            }
        }
        for (asked, outcomes) in &report.requests {
            self.requests.entry(asked.clone()).or_default().add(*outcomes);
        }
        for (_, check, violated) in &mut self.headlines {
            let is_its = |name: &String| check.split('/').next() == Some(name);
            *violated += u64::from(report.violated.values().any(is_its));
        }
        self.checks.add(report);
        self.overlaps.add(report);
        self.simulated_ms += report.simulated_ms;
        self.runs.insert(name.to_owned(), (report.real_ms, report.digest.clone()));
    }

    /// The worst verdict of all runs.
    pub fn verdict(&self) -> Verdict {
        let failures = self.verdicts.keys().copied().filter(|v| *v != Verdict::Ok);
        failures.min().unwrap_or(Verdict::Ok)
    }

    /// A number that stands for the digests of all runs, in any order.
    pub fn digest(&self) -> String {
        format!("{:016x}", fnv1a(&self.digests().join("\n")))
    }

    /// The name and digest of each run, a line each.
    pub fn digests(&self) -> Vec<String> {
        self.runs.iter().map(|(name, (_, digest))| format!("{name} {digest}")).collect()
    }

    /// The page. Its last line is the verdict. Only `took` and the times of runs differ from sweep
    /// to sweep. `figures` are the lines of the system's own [`Figures`].
    pub fn render(&self, figures: &str, took: Duration, jobs: usize) -> String {
        let mut page = self.render_headlines();
        render_counters(&mut page, "faults", &self.faults);
        render_counters(&mut page, "events", &self.events);
        self.render_overlaps(&mut page);
        self.render_requests(&mut page);
        page.push_str(figures);
        self.checks.whole().iter().for_each(|line| put(&mut page, line));
        let mut slowest: Vec<(u64, &str)> =
            self.runs.iter().map(|(name, (ms, _))| (*ms, name.as_str())).collect();
        slowest.sort_unstable_by(|a, b| b.cmp(a));
        let slowest: Vec<String> = slowest
            .iter()
            .take(SLOWEST)
            .map(|(ms, name)| format!("{name} ({:.2} s)", *ms as f64 / 1e3))
            .collect();
        put(&mut page, "");
        self.render_gaps(&mut page);
        put(&mut page, &format!("slowest    {}", slowest.join(", ")));
        put(&mut page, &format!("digest     {}", self.digest()));
        let seconds = took.as_secs_f64().max(1e-3);
        let speed = self.simulated_ms as f64 / 1e3 / seconds;
        let rate = self.runs.len() as f64 / seconds;
        let time = self.time_line(took, jobs);
        put(&mut page, &format!("{time}: {speed:.0} to 1, {rate:.1} runs a second"));
        self.render_verdict(&mut page);
        page.trim_start().to_owned()
    }

    /// The page on one screen: what ran, the faults, the invariants, the verdict.
    pub fn render_brief(&self, took: Duration, jobs: usize) -> String {
        let mut page = self.render_headlines();
        put(&mut page, "");
        let mut all = Outcomes::default();
        self.requests.values().for_each(|outcomes| all.add(*outcomes));
        if all.total() > 0 {
            let (total, Outcomes { ok, refused, unknown }) = (all.total(), all);
            put(
                &mut page,
                &format!("requests   {total}: {ok} ok, {refused} refused, {unknown} unknown"),
            );
        }
        let mut faults: Vec<_> = self.faults.iter().filter(|(_, fault)| fault.times > 0).collect();
        faults.sort_by_key(|(_, fault)| std::cmp::Reverse(fault.times));
        let faults = faults.iter().map(|(name, fault)| format!("{} {name}", fault.times));
        put_short_list(&mut page, "faults", faults);
        // What guests saw of the real machine, so that a replay elsewhere may differ.
        put_short_list(&mut page, "host leaks", self.events_after("leaked_"));
        self.render_invariants(&mut page);
        put(&mut page, &format!("\ndigest     {}", self.digest()));
        put(&mut page, &self.time_line(took, jobs));
        self.render_verdict(&mut page);
        page.trim_start().to_owned()
    }

    /// What the plans had and the runs lacked, and what guests saw of the real machine.
    pub(crate) fn render_caveats(&self) -> String {
        let mut page = String::new();
        put_list(&mut page, "not begun", self.not_injected().into_iter());
        put_short_list(&mut page, "host leaks", self.events_after("leaked_"));
        page
    }

    fn render_invariants(&self, page: &mut String) {
        // Other searches need not have the main check of any invariant.
        if self.other_runs > 0 && self.other_runs == self.runs.len() {
            let checked: u64 = self.checks.0.values().map(|cases| cases.checked).sum();
            let exempt: u64 = self.checks.0.values().map(|cases| cases.exempt()).sum();
            return put(
                page,
                &format!("cases      {checked} checked, {exempt} exempt; -v lists the checks"),
            );
        }
        if self.invariants.len() <= TABLE_ROWS_MAX {
            self.checks.brief(&self.invariants).iter().for_each(|line| put(page, line));
            return;
        }
        let having_cases = |wanted: bool| {
            self.invariants.iter().filter(move |name| (self.checked(name) > 0) == wanted).cloned()
        };
        put_short_list(page, "invariants", having_cases(true));
        put_short_list(page, "unchecked", having_cases(false));
        let (mut checked, mut exempt) = (0, 0);
        for cases in self.invariants.iter().filter_map(|name| self.checks.0.get(name)) {
            checked += cases.checked;
            exempt += cases.exempt();
        }
        put(page, &format!("cases      {checked} checked, {exempt} exempt; -v says why"));
    }

    /// Writes what the plans had and the runs lacked, and the calls that guests did without.
    fn render_gaps(&self, page: &mut String) {
        put_list(page, "not begun", self.not_injected().into_iter());
        let skipped =
            self.events.iter().filter(|(_, event)| event.times > 0).filter_map(|(name, event)| {
                Some(format!("{} {}", event.times, name.strip_prefix(SKIPPED)?))
            });
        put_list(page, "skipped", skipped);
        put_list(page, "probed", self.events_after("probed_"));
        if let (met @ 1.., all) = self.overlaps.counts() {
            put(page, &format!("overlaps   {met} of {all} pairs of kinds"));
        }
    }

    /// The events whose names begin with `prefix`, without it.
    fn events_after(&self, prefix: &str) -> impl Iterator<Item = String> {
        self.events.keys().filter_map(move |kind| kind.strip_prefix(prefix)).map(str::to_owned)
    }

    fn render_headlines(&self) -> String {
        let mut page = String::new();
        for (title, check, violated) in &self.headlines {
            let (checked, runs) = (self.checks.runs_of(check), self.runs.len());
            let mut searches = self.searches.iter().filter(|((own, _), _)| own == title).peekable();
            if runs > self.other_runs || self.searches.is_empty() {
                let counts = format!("checked in {checked} of {runs} runs, violated in {violated}");
                put(&mut page, &format!("{title:<21} {counts}"));
            } else if searches.peek().is_some() {
                put(&mut page, title);
            }
            for ((_, name), runs) in searches {
                let (name, hours) = (format!("  search {name}"), runs.simulated_ms as f64 / 3.6e6);
                let SearchRuns { all, failed, .. } = runs;
                put(
                    &mut page,
                    &format!(
                        "{name:<21} passed {} of {all} runs, {hours:.1} hours simulated",
                        all - failed
                    ),
                );
            }
        }
        page
    }

    /// The faults of plans that did not begin, by reason.
    fn not_injected(&self) -> Vec<String> {
        let mut reasons: BTreeMap<&str, u64> = BTreeMap::new();
        for (event, counter) in &self.events {
            let rest = event.strip_prefix(NOT_INJECTED).and_then(|rest| rest.split_once(':'));
            rest.into_iter().for_each(|(_, why)| *reasons.entry(why).or_default() += counter.times);
        }
        reasons.into_iter().map(|(why, times)| format!("{times} {why}")).collect()
    }

    fn time_line(&self, took: Duration, jobs: usize) -> String {
        let (simulated, seconds) = (self.simulated_ms as f64 / 1e3, took.as_secs_f64());
        format!("time       {simulated:.0} s simulated in {seconds:.1} s with {jobs} at once")
    }

    fn render_verdict(&self, page: &mut String) {
        let verdicts = self.verdicts.iter().map(|(v, count)| format!("{count} {}", v.name()));
        let verdicts: Vec<String> =
            verdicts.chain((self.known > 0).then(|| format!("{} known", self.known))).collect();
        let told = if self.verdict() == Verdict::Ok && self.known == 0 {
            "all ok"
        } else {
            &verdicts.join(", ")
        };
        let reservations =
            if self.verdict() == Verdict::Ok { self.reservations() } else { Vec::new() };
        let but = if reservations.is_empty() { "" } else { ", but " };
        put(
            page,
            &format!("runs       {}: {told}{but}{}", self.runs.len(), reservations.join("; ")),
        );
    }

    fn render_overlaps(&self, page: &mut String) {
        let (met, all) = self.overlaps.counts();
        // One run says nothing about gaps.
        if met == 0 || self.runs.len() < 2 {
            return;
        }
        put(page, &format!("\nnever overlapped: {} of {all} pairs", all - met));
        for (kind, others) in self.overlaps.never() {
            put_list(page, &format!("  {kind} with"), others.into_iter().map(str::to_owned));
        }
    }

    fn render_requests(&self, page: &mut String) {
        if self.requests.is_empty() {
            return;
        }
        let mut all = Outcomes::default();
        put(page, &row("\nrequests", ["all", "ok", "refused", "unknown"]));
        for (asked, outcomes) in &self.requests {
            all.add(*outcomes);
            put(page, &outcomes_row(asked, *outcomes));
        }
        put(page, &outcomes_row("together", all));
    }
}

fn outcomes_row(name: &str, outcomes: Outcomes) -> String {
    let share =
        |part: u64| format!("{:.1} %", 100.0 * part as f64 / outcomes.total().max(1) as f64);
    let cells = [outcomes.ok, outcomes.refused, outcomes.unknown].map(share);
    row(
        &format!("  {name}"),
        [&outcomes.total().to_string(), &cells[0], &cells[1], &cells[2]].map(String::as_str),
    )
}

fn render_counters(page: &mut String, title: &str, counters: &BTreeMap<String, Counter>) {
    if counters.is_empty() {
        return;
    }
    put(page, &row(&format!("\n{title}"), ["times", "in runs", "such as"]));
    for (name, counter) in counters {
        let never = if counter.times == 0 { "   <- never happened" } else { "" };
        let cells = [&counter.times.to_string(), &counter.runs.to_string(), &counter.first];
        let line = row(&format!("  {name}"), cells.map(String::as_str));
        put(page, format!("{line}{never}").trim_end());
    }
}

/// A name and right-aligned cells. A line break at the start stays.
fn row<const N: usize>(name: &str, cells: [&str; N]) -> String {
    let width = 34 + usize::from(name.starts_with('\n'));
    cells.iter().fold(format!("{name:<width$}"), |line, cell| format!("{line} {cell:>11}"))
}

/// Writes `items` behind `title`, in lines that fit a terminal.
fn put_list(page: &mut String, title: &str, items: impl Iterator<Item = String>) {
    const COLUMNS: usize = 100;
    let mut lines: Vec<String> = Vec::new();
    for item in items {
        match lines.last_mut() {
            Some(line) if line.len() + item.len() + 3 <= COLUMNS => *line += &format!(", {item}"),
            Some(_) => lines.push(format!("{:<10} {item}", "")),
            None => lines.push(format!("{title:<10} {item}")),
        }
    }
    if !lines.is_empty() {
        put(page, &lines.join(",\n"));
    }
}

/// Like [`put_list`], in at most [`LIST_LINES_MAX`] lines. It counts the items that do not fit.
fn put_short_list(page: &mut String, title: &str, items: impl Iterator<Item = String>) {
    let items: Vec<String> = items.collect();
    for shown in (0..=items.len()).rev() {
        let rest = (shown < items.len()).then(|| format!("and {} more kinds", items.len() - shown));
        let mut list = String::new();
        put_list(&mut list, title, items[..shown].iter().cloned().chain(rest));
        if list.lines().count() <= LIST_LINES_MAX {
            return page.push_str(&list);
        }
    }
}

fn put(page: &mut String, line: &str) {
    writeln!(page, "{line}").expect("a string takes all that is written to it");
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(verdict: Verdict, digest: &str) -> Report {
        let mut report = Report::new(verdict);
        report.digest = digest.to_owned();
        report.simulated_ms = 60_000;
        report.real_ms = 120;
        report.faults.insert("crash".to_owned(), 3);
        report.events.insert("read_repair".to_owned(), 41);
        report.requests.insert("get".to_owned(), Outcomes { ok: 90, refused: 0, unknown: 10 });
        report.requests.insert("put".to_owned(), Outcomes { ok: 45, refused: 5, unknown: 10 });
        report
    }

    #[test]
    fn the_verdict_is_the_failure_that_matters_most() {
        let verdict = |verdicts: &[Verdict]| {
            let mut summary = Summary::default();
            for (n, v) in verdicts.iter().enumerate() {
                summary.add(&n.to_string(), &report(*v, ""));
            }
            summary.verdict()
        };
        assert_eq!(verdict(&[]), Verdict::Ok);
        assert_eq!(verdict(&[Verdict::Ok, Verdict::Ok]), Verdict::Ok);
        assert_eq!(verdict(&[Verdict::Crash, Verdict::Ok, Verdict::Harness]), Verdict::Crash);
        assert_eq!(verdict(&[Verdict::Liveness, Verdict::Safety]), Verdict::Safety);
    }

    #[test]
    fn the_digest_does_not_depend_on_the_order() {
        let digest = |order: [usize; 2]| {
            let runs = [("1", report(Verdict::Ok, "aa")), ("2", report(Verdict::Ok, "bb"))];
            let mut summary = Summary::default();
            for i in order {
                summary.add(runs[i].0, &runs[i].1);
            }
            summary.digest()
        };
        assert_eq!(digest([0, 1]), digest([1, 0]));
    }
}
