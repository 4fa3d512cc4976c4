//! The plan of a [`Sim`]'s [trial](crate::explore): a few operations of each kind, and each test.

use std::collections::BTreeMap;

use serde_json::Value;

use super::script::{JobRun, Operation, Script, Testing, kind_of};
use crate::dice::Dice;
use crate::machine::{ClientNo, NodeNo};
use crate::plan::step::Step;
use crate::plan::{Fault, Link, Links};
use crate::subject::Exploring;
use crate::system::describe::clients::Clients;
use crate::system::describe::role::fits;
use crate::system::describe::{LENGTHS, Sim};
use crate::system::draw;
use crate::text::list;

/// The operations of one client. They are more if there are many kinds, since each comes twice.
const OPERATIONS: usize = 6;
/// So many operations are drawn, to choose from.
const DRAWS: u64 = 400;
/// Steps count only after the first instant of a plan.
const BEGIN_MS: u64 = 1;

const LINK: Link = Link {
    delay_min_us: 200,
    delay_max_us: 400,
    loss_ppm: 0,
    duplicate_ppm: 0,
    reorder_ppm: 0,
    bandwidth_bytes_per_s: None,
};

impl Exploring<Script> for Sim {
    fn trial(&self, seed: u64) -> Result<Script, String> {
        let (tests, audits) = (self.job_names(true), self.job_names(false));
        if self.clients.is_none() && tests.is_empty() && self.script.is_none() {
            return Err("there is nothing to explore: add a workload, or a test script".to_owned());
        }
        let mut plan = draw::empty(self, (seed, seed), LENGTHS.end().as_millis() as u64);
        plan.trial = true;
        plan.testing =
            Some(Testing { warm: true, repeats: self.script.is_some(), ..Testing::default() });
        plan.timer_slack_us = if self.has_timer_slack { 1_000 } else { 0 };
        plan.links = Links { within_zone: LINK, across_zones: LINK, clients: LINK, ..plan.links };
        plan.nodes.iter_mut().for_each(|node| node.drift_ppm = 0);
        if let Some(clients) = &self.clients {
            add_operations(&mut plan, clients, Dice::new(seed));
        }
        if !self.jobs.is_empty() || self.script.is_some() {
            plan.clients.push(ClientNo(plan.clients.len() as u32 + 1));
        }
        let mut add = |names: &[String], at_ms| {
            plan.scripts.extend(names.iter().map(|name| JobRun { name: name.clone(), at_ms }));
        };
        add(&tests, Some(BEGIN_MS));
        // A test may delete the data of its last run, so the audits also come before it.
        add(&audits, None);
        if !tests.is_empty() && !self.is_task() {
            add(&tests, None);
            add(&audits, None);
        }
        Ok(plan)
    }

    fn about(&self, trial: &Script) -> String {
        let (mut work, audits) = (self.job_names(true), self.job_names(false));
        if !self.is_task() {
            work.iter_mut().for_each(|name| name.insert_str(0, "the script "));
        }
        work.extend(self.script.is_some().then(|| "the script".to_owned()));
        let operations = trial.operations.iter().filter(|one| !one.overtakes).count();
        if operations > 0 {
            work.insert(0, format!("{operations} operations"));
        }
        if audits.is_empty() {
            list(&work)
        } else {
            format!("{}, checked by {}", list(&work), list(&audits))
        }
    }

    fn nodes_with(&self, plan: &Script, kind: crate::plan::rows::Fault) -> Vec<NodeNo> {
        let has_other_client = plan.operations.iter().any(|one| one.overtakes)
            || plan.scripts.iter().any(|run| run.at_ms.is_some());
        if kind == crate::plan::rows::Fault::Overtaking && !has_other_client {
            return Vec::new();
        }
        let own = self.faults.kinds().filter(|(name, _)| *name == kind.name());
        own.flat_map(|(_, role)| plan.nodes_of(role)).collect()
    }

    fn with_fault(&self, plan: &Script, fault: Fault, step: Step) -> Script {
        let mut plan = plan.clone();
        plan.faults.push(Fault { step: Some(step), ..fault });
        plan
    }

    fn allowed_kinds(&self) -> Vec<crate::plan::rows::Fault> {
        let (all, names) = (crate::plan::rows::Fault::ALL.iter().copied(), self.faults.names());
        all.filter(|kind| names.contains(&kind.name())).collect()
    }

    fn unused_patterns(&self, plan: &Script, requests: &[(NodeNo, &str)]) -> Vec<String> {
        let mut unused = Vec::new();
        for role in &self.roles {
            let nodes = plan.nodes_of(Some(&role.name));
            for pattern in &role.repeatable {
                if !requests
                    .iter()
                    .any(|(to, request)| nodes.contains(to) && fits(pattern, request))
                {
                    unused.push(format!("the `repeatable` {pattern:?} of {}", role.name));
                }
            }
        }
        unused
    }

    fn carried(&self, plan: &Script) -> Script {
        Script { testing: plan.testing.map(|old| Testing { carry: true, ..old }), ..plan.clone() }
    }

    fn first_run(&self, trial: &Script) -> Script {
        let testing = trial.testing.map(|old| Testing { warm: false, start: true, ..old });
        Script { testing, ..trial.clone() }
    }

    fn nodes_with_first_start(&self, plan: &Script) -> Vec<NodeNo> {
        let roles = self.roles.iter().filter(|role| !role.spares_first_start);
        roles.flat_map(|role| plan.nodes_of(Some(&role.name))).collect()
    }

    fn is_task(&self) -> bool {
        self.jobs.iter().any(|job| job.is_task)
    }

    fn weaker(&self, trial: &Script) -> Option<(Script, &'static str)> {
        let testing = Testing { repeats: false, ..trial.testing.filter(|old| old.repeats)? };
        let gap = "a whole second run of the script after an error, since it needs an empty \
                   system: only its first request must get a response";
        Some((Script { testing: Some(testing), ..trial.clone() }, gap))
    }
}

impl Sim {
    /// The names of the tests, or of the audits.
    fn job_names(&self, are_tests: bool) -> Vec<String> {
        let own = self.jobs.iter().filter(|job| job.is_test == are_tests);
        own.map(|job| job.name.clone()).collect()
    }
}

/// Gives the first client its operations, and the second as many with which it can overtake.
fn add_operations(plan: &mut Script, clients: &Clients, dice: Dice) {
    let (mut by_kind, mut key) = (BTreeMap::<String, Vec<Value>>::new(), None);
    for number in 0..DRAWS {
        let op = clients.operations.draw(&mut dice.stream("trial", 0, number));
        // So few operations would hardly meet on several keys.
        let own = &op[kind_of(&op)]["key"];
        let is_on_key = own.is_null() || key.get_or_insert_with(|| own.clone()) == own;
        let alike = by_kind.entry(kind_of(&op).to_owned()).or_default();
        alike.insert(if is_on_key { alike.len() } else { 0 }, op);
    }
    let rounds = OPERATIONS.div_ceil(by_kind.len()).max(2);
    plan.clients = (1..).map(ClientNo).take(2.min(*clients.count.0.end())).collect();
    for client in plan.clients.clone() {
        for round in 0..rounds {
            let mut each = Vec::from_iter(by_kind.values_mut().filter_map(Vec::pop));
            // Else a client that takes its targets in turns could send each kind to only one.
            if round % 2 == 1 {
                each.reverse();
            }
            for op in each {
                let (id, overtakes) = (plan.operations.len() as u32, client.index() > 0);
                plan.operations.push(Operation { id, at_ms: BEGIN_MS, client, overtakes, op });
            }
        }
    }
    draw::add_last_operations(plan, clients, &mut dice.stream("clients", 0, 0), dice);
}
