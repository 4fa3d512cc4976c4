//! Applies the checks of a [`Sim`] to a run that has ended.

use std::any::Any;

use starling_events::world;
use starling_world::trace;

use crate::page::TraceLine;
use crate::page::{Interval, seconds};
use crate::report::steps::Doubt;
use crate::report::{Finding, Report, Verdict};
use crate::run::Run;
use crate::subject::Keeping;
use crate::system::describe::check::{Call, Outcome, Violation};
use crate::system::describe::clients::{AnyCall, Clients};
use crate::system::describe::job::Job;
use crate::system::describe::stated::Stated;
use crate::system::describe::{PROGRESS, Sim};
use crate::system::draw::script::kind_of;

/// The observations that are shown before one that violates an assertion.
const OBSERVATIONS_SHOWN: usize = 8;

/// A run that was checked.
pub(crate) struct Checked {
    pub(crate) run: Run<()>,
    /// The calls, with the `Debug` texts of their operations and outcomes.
    pub(crate) calls: Vec<Call<String, String>>,
    pub(crate) found: Vec<Found>,
}

/// A violation of one invariant.
pub(crate) struct Found {
    /// The number and the name of the invariant.
    pub(crate) invariant: (u8, String),
    pub(crate) finding: Finding,
    /// The calls that prove it.
    pub(crate) violation: Violation,
    /// The place of the observation after which an assertion was false.
    pub(crate) observation: Option<usize>,
}

impl Found {
    fn new(invariant: (u8, String), finding: Finding) -> Self {
        let finding = Finding { invariant: Some(invariant.1.clone()), ..finding };
        Self { invariant, finding, violation: Violation::default(), observation: None }
    }

    /// True if it names `call`, which is at `place` in the history.
    fn names(&self, place: usize, call: &Call<String, String>) -> bool {
        let is_call = |row: &Interval| {
            row.from_ns == call.from_ns && row.to_ns.is_none_or(|to_ns| to_ns == call.to_ns)
        };
        self.violation.calls.contains(&place) || self.violation.counterexample.iter().any(is_call)
    }
}

impl Checked {
    pub(crate) fn report_and_lines(self, keeping: Keeping) -> (Report, Vec<TraceLine>) {
        let describe = |event: &trace::Event| {
            let call = self.calls.get(event.a as usize);
            match event.kind {
                world::ClientCalled::NAME => call.map(|call| format!("#{} {}", call.id, call.op)),
                world::ClientReturned::NAME => {
                    call.map(|call| format!("#{} {}", call.id, outcome(call)))
                }
                _ => None,
            }
        };
        let has_lines = matches!(keeping, Keeping::Trace | Keeping::TraceAndLogs);
        let lines = if has_lines { self.run.trace_lines(describe) } else { Vec::new() };
        (self.run.report, lines)
    }

    pub(super) fn check_history(&mut self, sim: &Sim, clients: &Clients, calls: Vec<AnyCall>) {
        for call in &calls {
            let counts = self.run.report.requests.entry(kind_of(&call.op).to_owned()).or_default();
            let (count, outcome) = match &call.outcome {
                Outcome::Ok(response) => (&mut counts.ok, Outcome::Ok(format!("{response:?}"))),
                Outcome::Failed => (&mut counts.refused, Outcome::Failed),
                Outcome::Unknown => (&mut counts.unknown, Outcome::Unknown),
            };
            *count += 1;
            let op = clients.operations.describe(&call.op).unwrap_or_default();
            let Call { id, client, from_ns, to_ns, .. } = *call;
            self.calls.push(Call { id, client, op, outcome, from_ns, to_ns });
        }
        let history = clients.operations.history(calls);
        for check in &sim.checks {
            self.add(sim, &check.name, (check.check)(&*history));
        }
    }

    pub(super) fn add(
        &mut self,
        sim: &Sim,
        name: &str,
        checked: crate::system::describe::check::Checked,
    ) {
        let exempt = checked.exempt.into_iter().map(|(reason, cases)| (Some(reason), cases));
        for (reason, cases) in exempt.chain([(None, checked.cases)]).filter(|one| one.1 > 0) {
            self.run.report.count(name, reason, cases);
        }
        let Some(violation) = checked.violation else { return };
        let proof = if violation.counterexample.is_empty() {
            violation.calls.iter().filter_map(|at| self.calls.get(*at)).map(line).collect()
        } else {
            violation.counterexample.iter().map(|row| row.line()).collect()
        };
        let finding = Finding { proof, ..Finding::new(&violation.text) };
        let mut found = Found { violation, ..Found::new(number(sim, name), finding) };
        for (place, call) in self.calls.iter().enumerate() {
            if found.names(place, call) {
                found.finding.requests.push(call.id);
                found.finding.clients.push(call.client);
                found.finding.at_ns = found.finding.at_ns.max(Some(call.to_ns));
            }
        }
        self.found.push(found);
    }

    pub(super) fn check_observations(&mut self, sim: &Sim) {
        let observations = self.run.trace.observations();
        let values: Vec<&dyn Any> =
            observations.iter().map(|seen| &*seen.value as &dyn Any).collect();
        for assertion in &sim.sometimes {
            if (assertion.search)(&values, true).1.is_some() {
                self.run.report.events.insert(assertion.event(), 1);
            }
        }
        for assertion in &sim.always {
            let (cases, place) = (assertion.search)(&values, false);
            self.run.report.count(&assertion.name, None, cases);
            let Some(place) = place else { continue };
            let who =
                |seen: &trace::Observation| self.run.machine_name(seen.process.machine.number());
            let alike = observations[..=place].iter().rev().zip(values[..=place].iter().rev());
            let alike = alike.filter(|(_, value)| (**value).type_id() == values[place].type_id());
            let shown = alike.take(OBSERVATIONS_SHOWN).map(|(seen, _)| seen);
            let mut proof: Vec<String> = shown
                .map(|seen| format!("{:>10}  {} {}", seconds(seen.at_ns), who(seen), seen.text))
                .collect();
            proof.reverse();
            let last = &observations[place];
            let text = format!("it is false after {} observed {}", who(last), last.text);
            let (machine, at_ns) = (Some(who(last)), Some(last.at_ns));
            let finding = Finding { machine, at_ns, proof, ..Finding::new(text) };
            let found = Found::new(number(sim, &assertion.name), finding);
            self.found.push(Found { observation: Some(place), ..found });
        }
    }

    pub(super) fn check_stated(&mut self, sim: &Sim) {
        let mut names = sim.invariants();
        let known = names.len();
        for (place, seen) in self.run.trace.observations().iter().enumerate() {
            let Some(stated) = seen.value.downcast_ref::<Stated>() else { continue };
            stated.count(&mut self.run.report);
            if stated.needs_check {
                self.run.report.tests.doubt = Some(Doubt::OtherContents);
            }
            if stated.is_violation() && !names[known..].contains(&stated.name) {
                names.push(stated.name.clone());
                let who = self.run.machine_name(seen.process.machine.number());
                let mut finding = Finding {
                    text: format!("it fails on {who} at {}", seconds(seen.at_ns)),
                    variant: Some(String::new()),
                    machine: Some(who),
                    at_ns: Some(seen.at_ns),
                    exit_code: stated.details.exit_code,
                    error: stated.details.error.clone(),
                    proof: stated.details.to_string().trim().lines().map(str::to_owned).collect(),
                    ..Finding::default()
                };
                if let Some(damage) = &stated.damage {
                    finding.text.clone_from(&damage.sentence);
                    finding.proof.extend(damage.real_lines());
                    self.run.report.damage.get_or_insert_with(|| (**damage).clone());
                }
                let number = u8::try_from(names.len()).unwrap_or(u8::MAX);
                let found = Found::new((number, stated.name.clone()), finding);
                self.found.push(Found { observation: Some(place), ..found });
            }
        }
    }

    /// Exempts the violations of all checks but the `tests`. A request that the harness has resent
    /// may have caused them, and only the tests have a control run that would tell.
    pub(super) fn keep_only_tests(&mut self, tests: &[&Job]) {
        let is_other = |found: &mut Found| tests.iter().all(|test| test.name != found.invariant.1);
        for found in self.found.extract_if(.., is_other) {
            self.run.report.count(&found.invariant.1, Some(Doubt::Resent.name()), 1);
        }
    }

    /// Adds the violated checks to the digest. The trace has no exit code and no observed value, so
    /// a run that fails by one of those could have the digest of a run that passes.
    pub(super) fn digest_violations(&mut self) {
        let names = Vec::from_iter(self.run.report.violated.values().map(String::as_str));
        let violations = u128::from(crc32fast::hash(names.join("\n").as_bytes()));
        // An odd factor spreads them over all digits, and keeps the digest of a run without any.
        let spread = violations.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
        self.run.report.digest = format!("{:032x}", self.run.trace.digest() ^ spread);
    }

    /// Writes the verdict and the findings into the report.
    pub(super) fn conclude(&mut self, sim: &Sim) {
        let is_safe = self.found.is_empty();
        let late = self.run.late.iter().map(|late| Found::new(number(sim, PROGRESS), late.clone()));
        self.found.extend(late);
        let report = &mut self.run.report;
        report.count(PROGRESS, None, 1);
        report.violated = self.found.iter().map(|found| found.invariant.clone()).collect();
        report.set_findings(self.found.iter().map(|found| found.finding.clone()).collect());
        if report.verdict == Verdict::Ok && !self.found.is_empty() {
            report.verdict = if is_safe { Verdict::Liveness } else { Verdict::Safety };
        }
    }
}

/// The number and the name of an invariant.
fn number(sim: &Sim, name: &str) -> (u8, String) {
    let place = sim.invariants().iter().position(|known| known == name);
    (place.map_or(0, |place| place as u8 + 1), name.to_owned())
}

/// The outcome of a call in words.
pub(crate) fn outcome(call: &Call<String, String>) -> &str {
    match &call.outcome {
        Outcome::Ok(response) => response,
        Outcome::Failed => "failed",
        Outcome::Unknown => "unknown",
    }
}

fn line(call: &Call<String, String>) -> String {
    let (from, to) = (seconds(call.from_ns), seconds(call.to_ns));
    format!("{from:>10} to {to:>9}  {} #{} {} => {}", call.client, call.id, call.op, outcome(call))
}
