//! The plan of a run under steady load. It has rates in place of a list of requests.

use std::fmt;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};
use starling_domain::{event, knob};
use starling_harness::plan::text::{self, field, object};
use starling_harness::plan::{self as common, Cause, Guards, Header, Place, Stage};

use super::{Expect, Length, PlanError, VERSION};
use crate::dice::{Dice, Die};
use crate::machine::NodeNo;

/// A cluster of storage nodes and one proxy, its clients, and what is to be checked.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoadPlan {
    version: u32,
    pub seed: u64,
    #[serde(default)]
    about: String,
    #[serde(default)]
    guards: Guards,
    expect: Option<Expect>,
    pub(crate) mutant: Option<String>,
    pub(crate) storage_nodes: u32,
    /// The knobs that are small, and the rare paths that are taken.
    #[serde(default)]
    pub rare: Vec<String>,
    pub load: Load,
    pub experiment: Experiment,
}

/// What the clients do. Each writes a new key, reads it, perhaps deletes it, and goes on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Load {
    pub clients: u32,
    /// The pause of a client after each response.
    pub pause_ms: u64,
    pub bucket: BucketKind,
    pub value_bytes: u64,
    pub ttl_s: u64,
    /// The share of the keys that have no TTL, and are deleted.
    pub deleted_percent: u64,
    /// The acks that a write needs, of three.
    pub w: u64,
}

/// How the bucket of the load resolves conflicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BucketKind {
    Siblings,
    Lww,
    Linearizable,
}

/// What a run finds out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Experiment {
    /// Whether backlogs level off, after a setback at the start.
    Backlog { setback: Setback },
    /// Whether a sick node is worse than a dead one.
    Sickness { node: NodeNo, sickness: Sickness },
}

/// What builds up a backlog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Setback {
    None,
    /// A storage node is down.
    Outage {
        node: NodeNo,
    },
    /// Clients write more than fits on the disks, which have this size.
    Flood {
        disk_bytes: u64,
    },
}

/// How a node that still runs is impaired: a gray failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Sickness {
    SlowDisk {
        factor: u64,
    },
    HungDisk,
    SlowLinks {
        extra_ms: u64,
        /// True if the link to the proxy stays quick, so that its own pings show nothing.
        #[serde(default)]
        spares_proxy: bool,
    },
    NarrowLinks {
        bytes_per_s: u64,
    },
    LossyLinks {
        loss_percent: u64,
    },
    /// The process runs for a share of each period, as under a CPU quota.
    SlowCpu {
        percent: u64,
        period_ms: u64,
    },
    /// Another program takes the commit log and the manifest for ordinary log files.
    LostLogs {
        how: Loss,
    },
}

/// What another program does to a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Loss {
    Removed,
    ReplacedByCopy,
    Truncated,
}

impl LoadPlan {
    pub fn draw_backlog(seed: u64) -> Self {
        let mut die = Dice::new(seed).stream("backlog", 0, 0);
        let mut plan = Self::draw(seed, &mut die);
        let outage = Setback::Outage { node: plan.draw_node(&mut die) };
        let flood = Setback::Flood { disk_bytes: die.within(4 << 20, 6 << 20) };
        plan.experiment =
            Experiment::Backlog { setback: die.pick(&[Setback::None, outage, flood]) };
        plan.load.pause_ms = die.within(60, 120);
        // Code takes no simulated time. These let flushes and compactions overtake each other.
        for delay in [event::RareSlowFlush::NAME, event::RareLateInstall::NAME] {
            if die.chance(50) {
                plan.rare.push(delay.to_owned());
            }
        }
        plan
    }

    pub fn draw_sickness(seed: u64) -> Self {
        let mut die = Dice::new(seed).stream("sickness", 0, 0);
        let mut plan = Self::draw(seed, &mut die);
        let sicknesses = [
            Sickness::SlowDisk { factor: die.magnitude(20, 10_000) },
            Sickness::HungDisk,
            Sickness::SlowLinks { extra_ms: die.magnitude(5, 1_000), spares_proxy: die.chance(50) },
            Sickness::NarrowLinks { bytes_per_s: die.magnitude(4 << 10, 128 << 10) },
            Sickness::LossyLinks { loss_percent: die.magnitude(2, 40) },
            Sickness::SlowCpu {
                percent: die.magnitude(1, 30),
                period_ms: die.magnitude(20, 1_000),
            },
            Sickness::LostLogs {
                how: die.pick(&[Loss::Removed, Loss::ReplacedByCopy, Loss::Truncated]),
            },
        ];
        let node = plan.draw_node(&mut die);
        plan.experiment = Experiment::Sickness { node, sickness: die.pick(&sicknesses) };
        plan
    }

    fn draw(seed: u64, die: &mut Die) -> Self {
        let storage_nodes = die.pick(&[3, 3, 4, 5]);
        let has_fallback = storage_nodes > 3;
        let buckets =
            [(2, BucketKind::Siblings), (1, BucketKind::Lww), (1, BucketKind::Linearizable)];
        let load = Load {
            clients: die.within(3, 4) as u32,
            pause_ms: die.within(8, 20),
            bucket: die.weighted(&buckets),
            value_bytes: die.magnitude(100, 1_000),
            ttl_s: die.within(1, 10),
            deleted_percent: die.pick(&[0, 30, 100]),
            w: if has_fallback && die.chance(30) { 3 } else { 2 },
        };
        let knobs = knob::OF_BACKLOGS.iter().filter(|_| die.chance(75));
        Self {
            version: VERSION,
            seed,
            about: String::new(),
            guards: Guards::default(),
            expect: None,
            mutant: None,
            storage_nodes,
            rare: knobs.map(|knob| knob.name.to_owned()).collect(),
            load,
            experiment: Experiment::Backlog { setback: Setback::None },
        }
    }

    fn draw_node(&self, die: &mut Die) -> NodeNo {
        NodeNo::at_index(die.index(self.storage_nodes as usize))
    }

    /// The last node.
    pub const fn proxy(&self) -> NodeNo {
        NodeNo(self.storage_nodes + 1)
    }

    /// Reads a plan file and checks that it can run.
    pub(crate) fn from_json(text: &str) -> Result<Self, PlanError> {
        let plan: Self = serde_json::from_str(text)?;
        super::json::check_preamble(plan.version, &plan.rare)?;
        plan.check().map_err(PlanError::Contradiction)?;
        Ok(plan)
    }

    fn check(&self) -> Result<(), String> {
        check_range("storage_nodes", self.storage_nodes.into(), 3..=9)?;
        check_range("clients", self.load.clients.into(), 1..=16)?;
        check_range("pause_ms", self.load.pause_ms, 1..=1_000)?;
        check_range("value_bytes", self.load.value_bytes, 1..=9_000)?;
        check_range("ttl_s", self.load.ttl_s, 1..=20)?;
        check_range("deleted_percent", self.load.deleted_percent, 0..=100)?;
        check_range("w", self.load.w, 1..=3)?;
        let check_node =
            |node: NodeNo| check_range("node", node.0.into(), 1..=self.storage_nodes.into());
        match self.experiment {
            Experiment::Backlog { setback: Setback::None } => Ok(()),
            Experiment::Backlog { setback: Setback::Outage { node } } => check_node(node),
            Experiment::Backlog { setback: Setback::Flood { disk_bytes } } => {
                check_range("disk_bytes", disk_bytes, 1 << 20..=64 << 20)
            }
            Experiment::Sickness { node, sickness } => check_node(node).and(sickness.check()),
        }
    }
}

impl Sickness {
    fn check(self) -> Result<(), String> {
        match self {
            Self::SlowDisk { factor } => check_range("factor", factor, 1..=1_000_000),
            Self::HungDisk | Self::LostLogs { .. } => Ok(()),
            Self::SlowLinks { extra_ms, .. } => check_range("extra_ms", extra_ms, 0..=60_000),
            Self::NarrowLinks { bytes_per_s } => {
                check_range("bytes_per_s", bytes_per_s, 100..=1 << 30)
            }
            Self::LossyLinks { loss_percent } => check_range("loss_percent", loss_percent, 0..=100),
            Self::SlowCpu { percent, period_ms } => {
                check_range("percent", percent, 1..=99)?;
                check_range("period_ms", period_ms, 1..=60_000)
            }
        }
    }
}

impl fmt::Display for Sickness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::SlowDisk { factor } => write!(f, "has a disk that is {factor} times slower"),
            Self::HungDisk => write!(f, "has a disk that hangs"),
            Self::SlowLinks { extra_ms, spares_proxy } => {
                let links = if *spares_proxy { "links to storage nodes" } else { "links" };
                write!(f, "has {links} that take {extra_ms} ms longer")
            }
            Self::NarrowLinks { bytes_per_s } => {
                write!(f, "has links that carry {bytes_per_s} bytes a second")
            }
            Self::LossyLinks { loss_percent } => write!(f, "loses {loss_percent} % of its packets"),
            Self::SlowCpu { percent, period_ms } => {
                write!(f, "runs for {percent} % of every {period_ms} ms")
            }
            Self::LostLogs { how: Loss::Removed } => write!(f, "has had its logs removed"),
            Self::LostLogs { how: Loss::ReplacedByCopy } => {
                write!(f, "has had its logs replaced by copies")
            }
            Self::LostLogs { how: Loss::Truncated } => write!(f, "has had its logs truncated"),
        }
    }
}

impl common::Plan for LoadPlan {
    fn header(&self) -> Header {
        let Self { seed, about, guards, expect, mutant, .. } = self.clone();
        Header { seed, about, guards, expect, mutant }
    }

    fn set_header(&mut self, Header { seed, about, guards, expect, mutant }: Header) {
        *self = Self { seed, about, guards, expect, mutant, ..self.clone() };
    }

    /// All machines are in one zone. The experiment decides how long the run takes.
    fn stage(&self) -> Stage {
        let mut links = common::draw::links(Dice::new(self.seed), true);
        links.clients.clone_from(&links.within_zone);
        let place =
            |node| Place { name: NodeNo(node).to_string(), zone: 1, datacenter: 1, drift_ppm: 0 };
        Stage {
            nodes: (1..=self.proxy().0).map(place).collect(),
            clients: self.load.clients as usize,
            links,
            length: Length { faults_ms: 0, total_ms: 0 },
        }
    }

    fn faults(&self) -> Vec<common::Fault<Cause>> {
        Vec::new()
    }

    fn operations(&self) -> Vec<(u64, String)> {
        Vec::new()
    }

    fn to_json(&self) -> String {
        let mut fields = text::header(self.version, &self.header());
        fields.push(field("storage_nodes", &self.storage_nodes));
        if !self.rare.is_empty() {
            fields.push(field("rare", &self.rare));
        }
        fields.push(field("load", &self.load));
        fields.push(field("experiment", &self.experiment));
        object(&fields)
    }
}

fn check_range(name: &str, value: u64, allowed: RangeInclusive<u64>) -> Result<(), String> {
    if allowed.contains(&value) {
        return Ok(());
    }
    Err(format!("`{name}` is {value}: use {} to {}", allowed.start(), allowed.end()))
}
