//! The plan of a [`Sim`]: its machines, faults and typed operations, as plain data.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::host::Host;
use crate::host::inputs::Digests;
use crate::machine::{ClientNo, NodeNo};
use crate::plan::date::Date;
use crate::plan::text::{self, field, lines};
use crate::plan::{
    Cause, DECODERS, Expect, Fault, Guards, Header, Length, Links, Place, Plan, PlanError,
    RemovedSwitch, Reseed, Stage, VERSION, check_version, is_default,
};
use crate::system::describe::role::FileSystem;
use crate::system::describe::{LENGTHS, Sim};

/// The most operations of which single fields are taken out.
const DETAILED_MAX: usize = 50;

/// The plan of a [`Sim`].
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Script {
    pub(crate) version: u32,
    pub(crate) seed: u64,
    /// The seed of what clients draw, such as the sizes of values. `None`: `seed`.
    pub(crate) clients_seed: Option<u64>,
    #[serde(default)]
    pub(crate) reseed: Vec<Reseed>,
    #[serde(default)]
    pub(crate) about: String,
    #[serde(default)]
    pub(crate) guards: Guards,
    pub(crate) expect: Option<Expect>,
    pub(crate) mutant: Option<String>,
    pub(crate) date: Option<Date>,
    #[serde(default)]
    pub(crate) awaits_ready: RemovedSwitch,
    /// The run ends only when each node [stays up](crate::Role::stays_up).
    #[serde(default)]
    pub(crate) awaits_uptime: bool,
    #[serde(default)]
    pub(crate) linux_tcp: RemovedSwitch,
    #[serde(default)]
    pub(crate) wide_last_links: RemovedSwitch,
    #[serde(default)]
    pub(crate) digests_verdict: RemovedSwitch,
    /// The edition of the decoders that name its steps.
    #[serde(default)]
    pub(crate) decoders: u8,
    /// Nodes begin with the disks that all seeds share. Else each prepares its own.
    #[serde(default)]
    pub(crate) shared_start: bool,
    /// The sleeps of guests on nodes end at ticks of this length.
    #[serde(default)]
    pub(crate) timer_slack_us: u16,
    /// See [`Plan::is_trial`]. Its scripts run [as tests and audits](super::trial).
    #[serde(default)]
    pub(crate) trial: bool,
    /// `None`: each failure of a test that has met a fault is exempt.
    pub(crate) testing: Option<Testing>,
    pub(crate) length: Length,
    pub(crate) nodes: Vec<Node>,
    pub(crate) links: Links,
    pub(crate) clients: Vec<ClientNo>,
    pub(crate) faults: Vec<Fault>,
    pub(crate) operations: Vec<Operation>,
    pub(crate) last_operations: Vec<LastOperation>,
    #[serde(default)]
    pub(crate) scripts: Vec<JobRun>,
    #[serde(default)]
    pub(crate) real_files: Digests,
    pub(crate) host: Option<Host>,
    /// The digests of the images that it runs with, by their names.
    #[serde(default)]
    pub(crate) images: Digests,
    /// The names of the variables that its run had from the shell. Their values may be secret.
    #[serde(default)]
    pub(crate) variables: Vec<String>,
}

/// How a trial runs its tests or its script. Their failures need evidence to be exempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Testing {
    /// Before the plan's times begin, the tests run once and all disks become durable.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) warm: bool,
    /// The tests are held during an outage, and their broken requests are resent.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) carry: bool,
    /// The script passes again, wherever its last run has stopped.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) repeats: bool,
    /// See [`Plan::has_steps_in_start`].
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) start: bool,
}

/// One run of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct JobRun {
    pub(crate) name: String,
    /// `None`: after the last operations.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) at_ms: Option<u64>,
}

/// One machine of a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Node {
    pub(crate) role: String,
    pub(crate) zone: u32,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) drift_ppm: i64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) disk: Option<FileSystem>,
}

/// An operation while faults go on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Operation {
    pub(crate) id: u32,
    pub(crate) at_ms: u64,
    pub(crate) client: ClientNo,
    /// In a trial: it runs only while a step waits for another client.
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) overtakes: bool,
    pub(crate) op: Value,
}

/// An operation that must succeed after the faults.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct LastOperation {
    pub(crate) id: u32,
    pub(crate) op: Value,
}

impl Script {
    /// Reads a plan file, and checks that `sim` can run it.
    pub(crate) fn read(sim: &Sim, text: &str) -> Result<Self, PlanError> {
        let mut script: Self = serde_json::from_str(text.trim_start_matches('\u{feff}'))?;
        check_version(script.version)?;
        script.version = VERSION;
        script.check(sim).map_err(PlanError::Contradiction)?;
        Ok(Self { images: sim.images.clone(), ..script })
    }

    fn check(&self, sim: &Sim) -> Result<(), String> {
        let Length { faults_ms, total_ms } = self.length;
        if total_ms < faults_ms || u128::from(total_ms) > LENGTHS.end().as_millis() {
            return Err("it must end after its faults do, and within an hour".to_owned());
        }
        let is_list = |text: &&String| sim.mutants.iter().all(|one| one.name != *text);
        let planted = self.mutant.iter().filter(is_list).flat_map(|names| names.split(','));
        let mut mutants = planted.chain(self.guards.mutant.as_deref());
        if let Some(name) = mutants.find(|name| sim.mutants.iter().all(|one| one.name != *name)) {
            return Err(format!("there is no mutant {name:?}"));
        }
        if let Some(node) = self.nodes.iter().find(|node| sim.role_called(&node.role).is_none()) {
            return Err(format!("there is no role {:?}", node.role));
        }
        if let Some(node) = self.nodes.iter().find(|node| node.drift_ppm.unsigned_abs() > 100_000) {
            return Err(format!("a drift of {} ppm: use at most 100000", node.drift_ppm));
        }
        for role in &sim.roles {
            let (count, allowed) = (self.count(&role.name), &role.count.0);
            if !allowed.contains(&count) {
                return Err(format!("{count} machines of the role {}: use {allowed:?}", role.name));
            }
        }
        let stage = self.stage();
        if self.clients != stage.client_numbers() {
            return Err("the clients must be c1, c2 and so on".to_owned());
        }
        for op in &self.operations {
            if !self.clients.contains(&op.client) {
                return Err(format!("there is no client {}", op.client));
            } else if op.overtakes && !self.trial {
                return Err(format!("operation {} `overtakes`, which needs a `trial`", op.id));
            }
        }
        if self.decoders > DECODERS {
            return Err(format!("`decoders` is {}, and this build has {DECODERS}", self.decoders));
        }
        if self.testing.is_some() && !self.trial && sim.script.is_none() {
            return Err("`testing` needs a `trial`, or a test with a script".to_owned());
        }
        if self.testing.is_some_and(|testing| testing.start && testing.warm) {
            return Err("`testing` has both `start` and `warm`: remove one".to_owned());
        }
        let is_free = |client: &ClientNo| self.operations.iter().all(|op| op.client != *client);
        if sim.script.is_some() && !self.clients.last().is_some_and(is_free) {
            return Err("the script needs a last client without operations".to_owned());
        }
        for JobRun { name, .. } in &self.scripts {
            if sim.jobs.iter().all(|job| job.name != *name) {
                return Err(format!("there is no script {name:?}"));
            } else if self.clients.is_empty() {
                return Err(format!("the script {name:?} needs a client"));
            }
        }
        let mut ids = BTreeSet::new();
        for (id, op) in self.all_operations() {
            let clients =
                sim.clients.as_ref().ok_or("it has operations, but there are no clients")?;
            clients.operations.describe(op).map_err(|error| format!("operation {id}: {error}"))?;
            if !ids.insert(id) {
                return Err(format!("two operations with id {id}"));
            }
        }
        for Fault { id, at, aim, step, what, .. } in &self.faults {
            if aim.is_some() && step.is_some() {
                return Err(format!("fault {id} has both an `aim` and a `step`: remove one"));
            } else if let Some(step) = step {
                step.check(at, what, &stage).map_err(|why| format!("fault {id} {why}"))?;
            }
            aim.map_or(Ok(()), |aim| aim.check(*id, at, self.nodes.len()))?;
        }
        Fault::check_all(&self.faults(), &stage)
    }

    /// The number of machines of `role`.
    pub(crate) fn count(&self, role: &str) -> usize {
        self.nodes.iter().filter(|node| node.role == role).count()
    }

    /// The machines of `role`, or all.
    pub(crate) fn nodes_of(&self, role: Option<&str>) -> Vec<NodeNo> {
        let is_own = |node: &NodeNo| role.is_none_or(|role| self.nodes[node.index()].role == role);
        NodeNo::first(self.nodes.len()).filter(is_own).collect()
    }

    /// The place of the node at `index` among those of its role.
    pub(crate) fn index_in_role(&self, index: usize) -> usize {
        self.nodes[..index].iter().filter(|node| node.role == self.nodes[index].role).count()
    }

    fn all_operations(&self) -> impl Iterator<Item = (u32, &Value)> {
        let last = self.last_operations.iter().map(|last| (last.id, &last.op));
        self.operations.iter().map(|operation| (operation.id, &operation.op)).chain(last)
    }

    /// Pointers to the drifts, the flaws of links, aims, and the parts of the first operations.
    pub(crate) fn details(&self) -> Vec<String> {
        let mut found: Vec<String> =
            (0..self.nodes.len()).map(|at| format!("/nodes/{at}/drift_ppm")).collect();
        for link in ["within_zone", "across_zones", "clients"] {
            let flaws = ["loss_ppm", "duplicate_ppm", "reorder_ppm", "bandwidth_bytes_per_s"];
            found.extend(flaws.map(|flaw| format!("/links/{link}/{flaw}")));
        }
        for part in ["aim", "aim/from", "aim/pick"] {
            found.extend((0..self.faults.len()).map(|at| format!("/faults/{at}/{part}")));
        }
        for (at, operation) in self.operations.iter().enumerate().take(DETAILED_MAX) {
            add_parts(&format!("/operations/{at}/op"), &operation.op, &mut found);
        }
        found
    }
}

/// Adds pointers to the fields and elements in `value`. Those that its type does not need can go.
fn add_parts(pointer: &str, value: &Value, found: &mut Vec<String>) {
    let fields = value.as_object().into_iter().flatten().map(|(name, part)| (name.clone(), part));
    let elements = value.as_array().into_iter().flatten().enumerate().take(DETAILED_MAX);
    for (name, part) in fields.chain(elements.map(|(at, part)| (at.to_string(), part))) {
        let pointer = format!("{pointer}/{name}");
        found.push(pointer.clone());
        add_parts(&pointer, part, found);
    }
}

/// The name of an enum's variant, as serde writes it.
pub(crate) fn kind_of(op: &Value) -> &str {
    let variant =
        op.as_object().filter(|fields| fields.len() == 1).and_then(|one| one.keys().next());
    let name = variant.map(String::as_str).or(op.as_str());
    name.filter(|name| name.chars().all(|c| c.is_alphabetic() || c == '_')).unwrap_or("operation")
}

impl Plan for Script {
    fn header(&self) -> Header {
        Header {
            seed: self.seed,
            about: self.about.clone(),
            guards: self.guards.clone(),
            expect: self.expect.clone(),
            mutant: self.mutant.clone(),
        }
    }

    fn set_header(&mut self, Header { seed, about, guards, expect, mutant }: Header) {
        (self.seed, self.about, self.guards) = (seed, about, guards);
        if self.expect != expect {
            self.real_files.clear();
            self.host = None;
        }
        (self.expect, self.mutant) = (expect, mutant);
    }

    fn real_files(&mut self) -> Option<&mut Digests> {
        Some(&mut self.real_files)
    }

    fn host(&mut self) -> Option<&mut Option<Host>> {
        Some(&mut self.host)
    }

    fn stage(&self) -> Stage {
        let nodes = self.nodes.iter().enumerate().map(|(at, node)| Place {
            name: format!("{}-{}", node.role, self.index_in_role(at) + 1),
            zone: node.zone,
            datacenter: 1,
            drift_ppm: node.drift_ppm,
        });
        let (clients, links, length) = (self.clients.len(), self.links, self.length);
        Stage { nodes: nodes.collect(), clients, links, length }
    }

    fn faults(&self) -> Vec<Fault<Cause>> {
        self.faults.iter().map(|fault| fault.clone().map(Cause::Common)).collect()
    }

    fn reseeded(self, seed: u64) -> Self {
        Self { seed, clients_seed: self.clients_seed.or(Some(self.seed)), ..self }
    }

    fn drawn_by(&self) -> u64 {
        self.clients_seed.unwrap_or(self.seed)
    }

    fn date_ms(&self) -> Option<u64> {
        self.date.map(Date::ms)
    }

    fn reseeds(&self) -> Option<&[Reseed]> {
        Some(&self.reseed)
    }

    fn is_trial(&self) -> bool {
        self.trial
    }

    fn has_steps_in_start(&self) -> bool {
        self.testing.is_some_and(|testing| testing.start)
    }

    fn operations(&self) -> Vec<(u64, String)> {
        let scripts = self.scripts.iter().filter_map(|one| Some((one.at_ms?, one.name.clone())));
        let all = self.operations.iter().map(|one| (one.at_ms, kind_of(&one.op).to_owned()));
        all.chain(scripts).collect()
    }

    fn to_json(&self) -> String {
        let mut fields = text::header(self.version, &self.header());
        fields.extend(self.clients_seed.map(|seed| field("clients_seed", &seed)));
        fields.extend((!self.reseed.is_empty()).then(|| lines("reseed", &self.reseed)));
        fields.extend(self.date.map(|date| field("date", &date.to_string())));
        fields.extend(self.awaits_uptime.then(|| field("awaits_uptime", &true)));
        fields.extend((self.decoders > 0).then(|| field("decoders", &self.decoders)));
        fields.extend(self.shared_start.then(|| field("shared_start", &true)));
        fields.extend(
            (self.timer_slack_us > 0).then(|| field("timer_slack_us", &self.timer_slack_us)),
        );
        fields.extend(self.trial.then(|| field("trial", &true)));
        fields.extend(self.testing.map(|testing| field("testing", &testing)));
        fields.extend([
            field("length", &self.length),
            lines("nodes", &self.nodes),
            field("links", &self.links),
            field("clients", &self.clients),
            lines("faults", &self.faults),
            lines("operations", &self.operations),
            lines("last_operations", &self.last_operations),
        ]);
        fields.extend((!self.scripts.is_empty()).then(|| lines("scripts", &self.scripts)));
        fields.extend((!self.variables.is_empty()).then(|| field("variables", &self.variables)));
        fields.extend(self.host.iter().map(|host| field("host", host)));
        for (name, digests) in [("images", &self.images), ("real_files", &self.real_files)] {
            let text = format!("{:#}", serde_json::json!(digests)).replace('\n', "\n  ");
            fields.extend((!digests.is_empty()).then(|| format!("  \"{name}\": {text}")));
        }
        text::object(&fields)
    }
}
