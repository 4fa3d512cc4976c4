//! Plans as text: JSON with one operation and one fault on each line, so that a person can read a
//! plan, delete lines from it, and compare two plans.
//!
//! Reading checks what the types cannot, so the run relies on it.

use std::collections::BTreeSet;

use serde::Serialize;
use starling_harness::plan::text::{self, field, lines, object};
use starling_harness::plan::{Fault, Header};

use super::extras::Extras;
use super::{Action, Level, Plan, PlanError, Scenario, Settings};
use crate::events;
use crate::machine::{ClientNo, NodeNo};
use crate::mutants;

impl Plan {
    /// Reads a plan and checks that it can run.
    ///
    /// # Errors
    /// [`PlanError`] says what to correct.
    pub fn from_json(text: &str) -> Result<Self, PlanError> {
        let Scenario { plan, extras, later, aims, guards: _ } = Scenario::from_json(text)?;
        if extras != Extras::default() || !later.is_empty() || !aims.is_empty() {
            let why = "it has parts that a `Plan` lacks: read it with `Scenario::from_json`";
            return Err(PlanError::Contradiction(why.to_owned()));
        }
        Ok(plan)
    }

    /// The plan as text; ends with a newline.
    pub fn to_json(&self) -> String {
        object(&self.fields(&self.header(), [], &self.faults))
    }

    /// The fields of the plan's file as text, with `header`, `extras` and `faults` in their places.
    pub(super) fn fields(
        &self,
        header: &Header,
        extras: impl IntoIterator<Item = String>,
        faults: &[impl Serialize],
    ) -> Vec<String> {
        let mut fields = text::header(self.version, header);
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
        fields.extend(extras);
        fields.push(lines("faults", faults));
        fields.push(lines("operations", &self.operations));
        fields
    }

    /// Says what is impossible in the plan.
    pub(super) fn check(&self) -> Result<(), String> {
        let settings = &self.settings;
        for mutant in self.mutant.iter().flat_map(|names| names.split(',')) {
            mutants::find(mutant)?;
        }
        if let Some(name) = self.rare.iter().find(|name| !events::RARE.contains(&name.as_str())) {
            return Err(format!("the node has no rare path \"{name}\": see sim/src/events.rs"));
        }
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
            if operation.action != Action::Ask && (bucket.is_empty() || name.is_empty()) {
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
        Fault::check_all(&self.causes(), &self.stage())?;
        for fault in &self.faults {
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
