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
use starling_harness::report::{Report, Verdict};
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

/// What is wrong with a run.
struct Finding {
    /// The place of the service, if one is to blame.
    service: Option<usize>,
    text: String,
}

impl Doctor<'_> {
    fn services(&mut self) {
        let services = &self.file.services;
        let missing = services
            .iter()
            .enumerate()
            .filter_map(|(at, one)| Some((at, self.missing(&one.missing)?)));
        let mut failed: BTreeMap<usize, String> = missing.collect();
        loop {
            self.put_aside(&failed);
            let (findings, story) = self.examine("services", |_| {});
            if findings.is_empty() {
                advice::uncompiled(&story.report)
                    .inspect(|note| output::line(&format!("note       {note}")));
                break;
            }
            let blamed =
                findings.iter().rev().filter_map(|one| Some((one.service?, one.text.clone())));
            failed = blamed.filter(|(at, _)| !self.idle.contains(at)).collect();
            if failed.is_empty() {
                self.idle.extend(0..services.len());
                return self.fail("the services", &findings[0].text);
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
    fn put_aside(&mut self, failed: &BTreeMap<usize, String>) {
        let services = &self.file.services;
        for (at, text) in failed {
            self.idle.insert(*at);
            self.fail(&format!("service {}", services[*at].name), text);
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
        if let Some(text) = self.missing(missing) {
            self.fail(title, &text);
            return false;
        } else if !self.idle.is_empty() {
            output::line(&format!("not run    {title}: it needs the services"));
            return false;
        }
        let (findings, story) = self.examine(title, add);
        let texts: Vec<&str> = findings.iter().map(|one| one.text.as_str()).collect();
        match findings.first() {
            None => {
                let remark = advice::errors(&story.report).filter(|_| title == "workload");
                output::line(&format!("ok         {title}{}", remark.unwrap_or_default()));
            }
            Some(Finding { service: Some(_), .. }) => self.fail(title, &texts.join("\n")),
            Some(_) => self.fail(title, &(texts.join("\n") + &self.outputs(&story))),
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
        let untested = || sim.untested(&summary).map(|text| Finding { service: None, text });
        let findings = match first.report.verdict {
            Verdict::Ok => Vec::from_iter(
                self.crash_loop(&first)
                    .or_else(untested)
                    .or_else(|| self.difference(&first, &run(2))),
            ),
            Verdict::Safety | Verdict::Liveness => self.violations(&first.report),
            Verdict::Crash | Verdict::Harness => {
                let failure = first
                    .timeline
                    .events
                    .iter()
                    .find(|told| told.event.kind == world::Failure::NAME);
                vec![Finding {
                    service: failure.and_then(|told| self.service_of(told)),
                    text: first.report.explanation.clone(),
                }]
            }
        };
        (findings, first)
    }

    /// A finding for each paragraph of the explanation, but those of replicas that only wait.
    fn violations(&self, report: &Report) -> Vec<Finding> {
        let finding = |text: &str| {
            let words: Vec<&str> = text.lines().next().unwrap_or_default().split(' ').collect();
            let named = self.machines().find(|(_, name)| words.contains(&name.as_str()));
            Finding {
                service: named.map(|(at, _)| at),
                text: text.trim_start_matches("[progress] node ").replace("after all faults, ", ""),
            }
        };
        let (waiting, others): (Vec<_>, Vec<_>) = report
            .explanation
            .split("\n\n")
            .partition(|text| text.contains("in time: it waits for "));
        if others.is_empty() { waiting } else { others }.into_iter().map(finding).collect()
    }

    /// A replica that ends again and again. `restart` hides that from the verdict.
    fn crash_loop(&self, story: &Story) -> Option<Finding> {
        (1..).zip(self.machines()).find_map(|(machine, (at, name))| {
            let is_end = |told: &&Told| {
                told.event.machine == machine && told.event.kind == world::ProcessExit::NAME
            };
            let ends = story.timeline.events.iter().filter(is_end).count();
            let text = format!(
                "{name} ends {ends} times without any fault{}",
                last_output(story, machine, &name)
            );
            (ends >= 10).then_some(Finding { service: Some(at), text })
        })
    }

    fn difference(&self, first: &Story, second: &Story) -> Option<Finding> {
        if second.report.digest.is_empty() {
            return Some(Finding { service: None, text: second.report.explanation.clone() });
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
        Some(Finding { service: pair.and_then(|(one, _)| self.service_of(one)), text })
    }

    /// The place of each machine's service, and its own name.
    fn machines(&self) -> impl Iterator<Item = (usize, String)> {
        let services = self.file.services.iter().enumerate();
        services.flat_map(|(at, one)| {
            (1..=one.replicas.len()).map(move |number| (at, format!("{}-{number}", one.name)))
        })
    }

    fn service_of(&self, told: &Told) -> Option<usize> {
        self.machines().nth((told.event.machine as usize).checked_sub(1)?).map(|(at, _)| at)
    }

    /// The last output of the first replica of each service.
    fn outputs(&self, story: &Story) -> String {
        let firsts = (1..).zip(self.machines()).filter(|(_, (_, name))| name.ends_with("-1"));
        firsts.map(|(machine, (_, name))| last_output(story, machine, &name)).collect()
    }

    fn missing(&self, problems: &[Problem]) -> Option<String> {
        let lines: Vec<String> = problems.iter().map(|one| one.in_file(self.path)).collect();
        (!lines.is_empty()).then(|| lines.join("\n"))
    }

    fn fail(&mut self, title: &str, text: &str) {
        self.failures += 1;
        let has_image = self
            .file
            .services
            .iter()
            .any(|one| one.has_image && title.strip_prefix("service ") == Some(&one.name));
        output::line(&format!("FAILED     {title}"));
        text.lines()
            .chain(advice::cause(text, has_image).as_deref())
            .filter(|line| !line.is_empty())
            .for_each(|line| output::line(&format!("  {line}")));
    }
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
