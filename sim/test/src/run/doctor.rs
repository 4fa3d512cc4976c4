//! The command `doctor`: runs all parts of a file without faults, and says what is in the way.
//!
//! Services may need each other to start, so they run together. A failure ends the run. The next
//! one goes without that service, until the rest works.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use starling_events::world;
use starling_guest::internal::UNKNOWN_HOST;
use starling_harness::page::{Story, Told};
use starling_harness::plan::Plan as _;
use starling_harness::report::{Finding, Report, Verdict};
use starling_harness::subject::Subject as _;
use starling_harness::sweep::{self, Summary};
use starling_harness::{Fault, Faults, Sim, output};

use super::test_commands::{self, Choice};
use super::{advice, models, script, service, task};
use crate::file::script::When;
use crate::file::{File, Problem};

/// The lines of each service that are shown beside a failure of a client.
const OUTPUT_LINES: usize = 10;

/// Returns the exit code: 0 if nothing is in the way, else 1.
pub(crate) fn doctor(file: &'static File, path: &Path, name: &str, limit: Duration) -> u8 {
    starling_harness::internal::hide_values(&file.secrets);
    super::confinement::arrange(file, false);
    let (idle, unknown_hosts) = Default::default();
    let mut doctor =
        Doctor { file, path, idle, unknown_hosts, failures: 0, limit, longest: Duration::ZERO };
    doctor.services();
    if let Some(workload) = &file.workload {
        // With one client, no race hides what is wrong with the file.
        doctor.clients("workload", &workload.missing, |sim| {
            models::add(sim, file, workload, Some(1), Some(2))
        });
    }
    if file.services.iter().any(|one| one.next.is_some()) {
        doctor.clients("upgrade", &[], |sim| {
            let upgraded = file.services.iter().filter(|one| one.next.is_some());
            sim.faults(upgraded.fold(Faults::none(), |all, one| all.on(&one.name, Fault::Upgrade)));
        });
    }
    // A script after the faults may check what the workload and other scripts have done.
    let mut scripts: Vec<_> = file.scripts.iter().collect();
    scripts.sort_by_key(|one| one.when == When::AfterHealing);
    let (workload, mut earlier) =
        (file.workload.as_ref().filter(|_| doctor.failures == 0), Vec::new());
    for one in scripts {
        earlier.push(one);
        let works = doctor.clients(&format!("script {}", one.name), &one.missing, |sim| {
            workload.inspect(|workload| models::add(sim, file, workload, Some(1), Some(2)));
            earlier.iter().for_each(|one| script::add(sim, file, one, When::AfterHealing));
            // Sweeps need it to pass twice in a row.
            if matches!(one.when, When::DuringAndAfter { .. }) {
                script::add(sim, file, one, When::AfterHealing);
            }
        });
        earlier.pop_if(|_| !works);
    }
    if file.has_task() {
        doctor.clients("task", &[], |sim| task::add(sim, file));
    }
    doctor.test_commands();
    super::check_host();
    for host in &doctor.unknown_hosts {
        output::line(&format!("note       {}", advice::unknown_host(host)));
    }
    advice::notes(file).for_each(|note| output::line(&format!("note       {note}")));
    if doctor.failures == 0
        && let Some(cost) = advice::cost(file, doctor.longest, limit)
    {
        output::line(&format!("cost       {cost}"));
    }
    let next = if file.has_task() { "explore" } else { "sweep" };
    match doctor.failures {
        0 => output::line(&format!("\nNothing is in the way. Next: {name} {next}")),
        count => output::line(&format!("\n{count} to fix. Then again: {name} doctor")),
    }
    (doctor.failures > 0).into()
}

struct Doctor<'a> {
    file: &'static File,
    path: &'a Path,
    /// The places of the services that cannot run.
    idle: BTreeSet<usize>,
    /// The names that some program has looked up in vain.
    unknown_hosts: BTreeSet<String>,
    failures: usize,
    /// The real time that a run may take, and the most that one has taken.
    limit: Duration,
    longest: Duration,
}

impl Doctor<'_> {
    fn services(&mut self) {
        let services = &self.file.services;
        let missing = services
            .iter()
            .enumerate()
            .filter_map(|(at, one)| Some((at, self.missing(&one.missing)?)));
        let mut failed: BTreeMap<usize, Finding> = missing.collect();
        loop {
            self.put_aside(&failed);
            let (findings, story) = self.examine("services", |_| {});
            if findings.is_empty() {
                advice::uncompiled(&story.report)
                    .inspect(|note| output::line(&format!("note       {note}")));
                break;
            }
            let blamed =
                findings.iter().rev().filter_map(|one| Some((self.service_of(one)?, one.clone())));
            failed = blamed.filter(|(at, _)| !self.idle.contains(at)).collect();
            if failed.is_empty() {
                self.idle.extend(0..services.len());
                return self.fail("the services", &findings[0], false);
            }
        }
        for (_, one) in services.iter().enumerate().filter(|(at, _)| !self.idle.contains(at)) {
            let ends = one.runs_once || one.task.is_some();
            let has_check = ends || !one.ports.is_empty() || one.replicas[0].ready.is_some();
            let remark = if has_check { "" } else { ", but it has no `ready`" };
            let trust = if one.has_image && one.is_trusted() { " (trusted)" } else { "" };
            output::line(&format!("ok         service {}{trust}{remark}", one.name));
        }
    }

    /// Runs each test command of Antithesis.
    fn test_commands(&mut self) {
        let file = self.file;
        if file.templates.as_ref().is_some_and(Vec::is_empty) {
            self.clients("setup_complete", &[], |sim| test_commands::add(sim, file, Choice::Drawn));
        }
        for (place, template) in file.templates.iter().flatten().enumerate() {
            let count = test_commands::variants(template);
            for variant in 0..count {
                let part =
                    if count > 1 { format!(", {} of {count}", variant + 1) } else { String::new() };
                let choice = Choice::Fixed { template: place, variant };
                let title = format!("test commands {}{part}", template.name);
                if !self.clients(&title, &[], |sim| test_commands::add(sim, file, choice)) {
                    break;
                }
            }
        }
    }

    /// Reports these services, and leaves them and all that depend on them out of later runs.
    fn put_aside(&mut self, failed: &BTreeMap<usize, Finding>) {
        let services = &self.file.services;
        for (at, finding) in failed {
            self.idle.insert(*at);
            self.fail(&format!("service {}", services[*at].name), finding, services[*at].has_image);
        }
        let needs = services
            .iter()
            .enumerate()
            .flat_map(|(at, one)| one.needs.iter().map(move |need| (at, need.0)));
        while let Some((at, other)) =
            needs.clone().find(|(at, other)| !self.idle.contains(at) && self.idle.contains(other))
        {
            self.idle.insert(at);
            output::line(&format!(
                "not run    service {}: it depends on {}",
                services[at].name, services[other].name
            ));
        }
    }

    /// Examines the workload or a script. True if it works.
    fn clients(&mut self, title: &str, missing: &[Problem], add: impl FnOnce(&mut Sim)) -> bool {
        if let Some(finding) = self.missing(missing) {
            self.fail(title, &finding, false);
            return false;
        } else if !self.idle.is_empty() {
            output::line(&format!("not run    {title}: it needs the services"));
            return false;
        }
        let (findings, story) = self.examine(title, add);
        match findings.first() {
            None => {
                let remark = advice::errors(&story.report).filter(|_| title == "workload");
                output::line(&format!("ok         {title}{}", remark.unwrap_or_default()));
            }
            Some(first) => {
                let texts = Vec::from_iter(findings.iter().map(Finding::to_string));
                let mut all = Finding::new(texts.join("\n"));
                all.exit_code = findings.iter().find_map(|one| one.exit_code);
                if self.service_of(first).is_none() {
                    all.text += &self.outputs(&story);
                }
                self.fail(title, &all, false);
            }
        }
        findings.is_empty()
    }

    /// Runs the services and what `add` adds, twice. Also returns the first run.
    fn examine(&mut self, title: &str, add: impl FnOnce(&mut Sim)) -> (Vec<Finding>, Story) {
        let sim = Sim::described(|sim| {
            service::add_all(sim, self.file, &self.idle);
            sim.faults(Faults::none());
            sim.length(Duration::from_secs(20));
            add(sim);
        });
        let is_calm = sim.catalog().faults.is_empty();
        let mut plans = (1..).map(|seed| sim.draw(seed));
        let plan = plans
            .find(|plan| is_calm || plan.faults().len() == 1)
            .expect("some seeds have a single incident");
        let (limit, started) = (self.limit, Instant::now());
        let run = |number: u8| {
            let mut status = output::Status::default();
            let progress = |at: Duration| {
                status.update(|| format!("running    {title}, {number} of 2: {at:.1?} simulated"))
            };
            let story = sweep::watched(limit, || sim.story(&plan), progress);
            status.clear();
            story.unwrap_or_else(|report| Story::new(&plan, *report, Vec::new()))
        };
        let (first, mut summary) = (run(1), Summary::default());
        self.longest = self.longest.max(started.elapsed());
        summary.add("1", &first.report);
        let hosts = first.report.events.keys().filter_map(|name| name.strip_prefix(UNKNOWN_HOST));
        self.unknown_hosts.extend(hosts.map(str::to_owned));
        let untested = || sim.untested(&summary).map(Finding::new);
        let findings = match first.report.verdict {
            Verdict::Ok => Vec::from_iter(
                self.crash_loop(&first)
                    .or_else(untested)
                    .or_else(|| self.difference(&first, &run(2))),
            ),
            Verdict::Safety | Verdict::Liveness => violations(&first.report),
            Verdict::Crash | Verdict::Harness => {
                let failure = first
                    .timeline
                    .events
                    .iter()
                    .find(|told| told.event.kind == world::Failure::NAME);
                let mut finding = Finding::new(first.report.explanation());
                finding.machine = failure.and_then(|told| self.machine_of(told));
                finding.exit_code = first.report.findings().first().and_then(|lead| lead.exit_code);
                vec![finding]
            }
        };
        (findings, first)
    }

    /// A replica that ends again and again. `restart` hides that from the verdict.
    fn crash_loop(&self, story: &Story) -> Option<Finding> {
        (1..).zip(self.machines()).find_map(|(machine, (_, name))| {
            let is_end = |told: &&Told| {
                told.event.machine == machine && told.event.kind == world::ProcessExit::NAME
            };
            let ends = story.timeline.events.iter().filter(is_end).count();
            let text = format!(
                "{name} ends {ends} times without any fault{}",
                last_output(story, machine, &name)
            );
            let mut finding = Finding::new(text);
            finding.machine = Some(name);
            (ends >= 10).then_some(finding)
        })
    }

    fn difference(&self, first: &Story, second: &Story) -> Option<Finding> {
        if second.report.digest.is_empty() {
            return Some(Finding::new(second.report.explanation()));
        }
        let pair = first
            .timeline
            .events
            .iter()
            .zip(&second.timeline.events)
            .find(|(one, other)| one != other);
        let place = match pair {
            Some((one, other)) => format!("first here:\n    {}\n    {}", one.words, other.words),
            None if first.report.digest == second.report.digest => return None,
            None => "in the bytes that they send or store.".to_owned(),
        };
        let text = format!(
            "two runs of one seed differ, {place}\nSo a failure may not replay. The usual causes are \
             real files that change, and the instruction rdrand."
        );
        let mut finding = Finding::new(text);
        finding.machine = pair.and_then(|(one, _)| self.machine_of(one));
        Some(finding)
    }

    /// The place of each machine's service, and its own name.
    fn machines(&self) -> impl Iterator<Item = (usize, String)> {
        let services = self.file.services.iter().enumerate();
        services.flat_map(|(at, one)| {
            (1..=one.replicas.len()).map(move |number| (at, format!("{}-{number}", one.name)))
        })
    }

    fn machine_of(&self, told: &Told) -> Option<String> {
        self.machines().nth((told.event.machine as usize).checked_sub(1)?).map(|(_, name)| name)
    }

    /// The place of the service that is to blame, if one is.
    fn service_of(&self, finding: &Finding) -> Option<usize> {
        self.machines().find(|(_, name)| Some(name) == finding.machine.as_ref()).map(|(at, _)| at)
    }

    /// The last output of the first replica of each service.
    fn outputs(&self, story: &Story) -> String {
        let firsts = (1..).zip(self.machines()).filter(|(_, (_, name))| name.ends_with("-1"));
        firsts.map(|(machine, (_, name))| last_output(story, machine, &name)).collect()
    }

    fn missing(&self, problems: &[Problem]) -> Option<Finding> {
        let lines: Vec<String> = problems.iter().map(|one| one.in_file(self.path)).collect();
        (!lines.is_empty()).then(|| Finding::new(lines.join("\n")))
    }

    fn fail(&mut self, title: &str, finding: &Finding, has_image: bool) {
        self.failures += 1;
        output::line(&format!("FAILED     {title}"));
        finding
            .to_string()
            .lines()
            .chain(advice::cause(finding, has_image).as_deref())
            .filter(|line| !line.is_empty())
            .for_each(|line| output::line(&format!("  {line}")));
    }
}

/// The findings of a run without faults, but those of replicas that only wait.
fn violations(report: &Report) -> Vec<Finding> {
    let mut findings = report.findings().to_vec();
    if findings.iter().any(|finding| !finding.is_waiting) {
        findings.retain(|finding| !finding.is_waiting);
    }
    for finding in &mut findings {
        finding.is_after_faults = false;
        if finding.machine.is_some() && report.verdict == Verdict::Liveness {
            finding.invariant = None;
        }
    }
    findings
}

/// A paragraph that begins with a line break. Empty if the machine has printed nothing.
fn last_output(story: &Story, machine: u32, name: &str) -> String {
    let is_line = |told: &&Told| {
        told.event.machine == machine
            && [world::Stdout::NAME, world::Stderr::NAME].contains(&told.event.kind.as_str())
    };
    let last = story.timeline.events.iter().rev().filter(is_line).take(OUTPUT_LINES);
    let lines = last.fold(String::new(), |later, told| format!("\n    {}{later}", told.words));
    if lines.is_empty() { lines } else { format!("\nthe last output of {name}:{lines}") }
}
