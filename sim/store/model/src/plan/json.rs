//! Plans as text: JSON with one operation and one fault on each line, so that a person can read a
//! plan, delete lines from it, and compare two plans.
//!
//! Reading checks what the types cannot, so the run relies on it.

use std::collections::BTreeSet;

use serde_json::{Map, Value};
use starling_harness::plan::text::{self, field, lines, object};
use starling_harness::plan::{Fault, Plan as _};

use super::{At, ClusterPlan, Level, Moment, PlanError, Settings};
use crate::events;
use crate::machine::{ClientNo, NodeNo};

/// The fields that have fixed places in a plan file. All others are options.
const MAIN_FIELDS: [&str; 16] = [
    "version",
    "seed",
    "about",
    "guards",
    "expect",
    "mutant",
    "rare",
    "length",
    "nodes",
    "settings",
    "founding",
    "links",
    "clients",
    "changes",
    "faults",
    "operations",
];

/// Says what is impossible in the fields that all kinds of plan have.
pub(super) fn check_preamble(version: u32, rare: &[String]) -> Result<(), PlanError> {
    starling_harness::plan::check_version(version)?;
    match rare.iter().find(|name| !events::RARE.contains(&name.as_str())) {
        Some(name) => Err(PlanError::Contradiction(format!(
            "the node has no rare path or knob {name:?}: see node/domain/src/event/rare.rs"
        ))),
        None => Ok(()),
    }
}

impl ClusterPlan {
    /// Reads a plan file and checks that it can run.
    ///
    /// # Errors
    /// [`PlanError`] says what to correct.
    pub fn from_json(text: &str) -> Result<Self, PlanError> {
        let mut plan: Self = serde_json::from_str(text.trim_start_matches('\u{feff}'))?;
        plan.guards.events = plan.guards.events.into_iter().map(events::present_name).collect();
        plan.check()?;
        plan.version = super::VERSION;
        Ok(plan)
    }

    /// The plan file; ends with a newline.
    pub fn to_json(&self) -> String {
        let mut fields = text::header(self.version, &self.header());
        if !self.rare.is_empty() {
            fields.push(field("rare", &self.rare));
        }
        fields.push(field("length", &self.length));
        fields.push(lines("nodes", &self.nodes));
        if self.settings != Settings::default() {
            fields.push(field("settings", &self.settings));
        }
        if let Some(founding) = &self.founding {
            fields.push(field("founding", founding));
        }
        fields.push(field("links", &self.links));
        fields.push(lines("clients", &self.clients));
        if !self.changes.is_empty() {
            fields.push(lines("changes", &self.changes));
        }
        for (name, value) in self.options() {
            fields.push(match value.as_array() {
                Some(list) if list.iter().all(Value::is_object) => lines(&name, list),
                Some(_) | None => field(&name, &value),
            });
        }
        fields.push(lines("faults", &self.faults));
        fields.push(lines("operations", &self.operations));
        object(&fields)
    }

    /// The options that the plan uses, by name.
    pub fn options(&self) -> Map<String, Value> {
        let fields_of = |plan: &Self| -> Map<String, Value> {
            let fields = serde_json::to_value(plan).and_then(serde_json::from_value);
            fields.expect("a plan is a struct with string keys alone")
        };
        let (mut options, unused) = (fields_of(self), fields_of(&Self::default()));
        options.retain(|name, value| !MAIN_FIELDS.contains(&&**name) && unused[name] != *value);
        options
    }

    /// Says what is impossible in the plan.
    pub fn check(&self) -> Result<(), PlanError> {
        check_preamble(self.version, &self.rare)?;
        let checked = self.check_main_fields().and_then(|()| self.check_options());
        checked.map_err(PlanError::Contradiction)
    }

    fn check_main_fields(&self) -> Result<(), String> {
        let settings = &self.settings;
        if self.nodes.is_empty() || self.clients.is_empty() {
            return Err("it needs a node and a client".to_owned());
        }
        if self.owners().is_empty() {
            return Err("it needs a node that keeps data".to_owned());
        }
        if !settings.partitions.is_power_of_two() {
            return Err(format!("{} partitions: use a power of two", settings.partitions));
        }
        if settings.replicas == 0 {
            return Err("0 replicas: use at least 1".to_owned());
        }
        if self.length.total_ms < self.length.faults_ms {
            return Err("it ends before its faults do".to_owned());
        }
        for datacenter in 1..=self.nodes.len() as u32 {
            let is_there = |node: &&NodeNo| self.nodes[node.index()].datacenter == datacenter;
            let inside = self.owners().iter().filter(is_there).count();
            if self.datacenters() > 1 && inside > 0 && inside < settings.replicas as usize {
                return Err(format!("datacenter {datacenter} has too few nodes for its replicas"));
            }
        }
        let levels = self.operations.iter().filter_map(|op| op.level);
        for level in levels.chain([settings.read_quorum, settings.write_quorum]) {
            if matches!(level, Level::Count(n) if n == 0 || n > settings.replicas) {
                return Err(format!("a quorum of {level} of {} replicas", settings.replicas));
            }
        }
        let mut ids = BTreeSet::new();
        for operation in &self.operations {
            let (bucket, name) = operation.key.split_once('/').unwrap_or_default();
            if bucket.is_empty() || name.is_empty() {
                return Err(format!("key \"{}\" is not of the form bucket/key", operation.key));
            }
            self.check_node(operation.node)?;
            self.check_client(operation.client)?;
            if !ids.insert(operation.id) {
                return Err(format!("two operations with id {}", operation.id));
            }
        }
        self.check_founding()?;
        self.check_changes()?;
        self.check_faults()
    }

    fn check_founding(&self) -> Result<(), String> {
        let Some(founding) = &self.founding else { return Ok(()) };
        if founding.seeds.is_empty() {
            return Err("a cluster that is founded needs a seed".to_owned());
        }
        let losses = &founding.power_losses;
        for node in founding.seeds.iter().chain(losses.iter().map(|loss| &loss.node)) {
            self.check_node(*node)?;
        }
        match losses.iter().find(|loss| loss.count == 0) {
            Some(loss) => Err(format!("{} waits for the event 0: the first is 1", loss.node)),
            None => Ok(()),
        }
    }

    fn check_faults(&self) -> Result<(), String> {
        let causes = self.faults();
        Fault::check_all(&causes, &self.stage())?;
        for (fault, cause) in self.faults.iter().zip(&causes) {
            if let At::On(trigger) = &fault.at {
                Moment::try_from(trigger.event.clone())?;
            }
            if fault.step.is_some() || fault.instead_of.is_some() {
                let id = fault.id;
                return Err(format!(
                    "fault {id}: the store's plans have no `step` or `instead_of`"
                ));
            }
            if let Some(aim) = fault.aim {
                aim.check(fault.id, &cause.at, self.nodes.len())?;
            }
            fault.what.check().map_err(|why| format!("fault {}: {why}", fault.id))?;
            for node in fault.what.nodes() {
                self.check_node(node)?;
            }
        }
        Ok(())
    }

    pub(super) fn check_client(&self, client: ClientNo) -> Result<(), String> {
        let known = client.0 as usize <= self.clients.len();
        known.then_some(()).ok_or_else(|| format!("there is no client {client}"))
    }

    pub(super) fn check_node(&self, node: NodeNo) -> Result<(), String> {
        let known = node.0 as usize <= self.nodes.len();
        known.then_some(()).ok_or_else(|| format!("there is no node {node}"))
    }
}
