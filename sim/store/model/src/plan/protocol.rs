//! The plan of a run in which one protocol is alone.

use serde::{Deserialize, Serialize};
use starling_domain::knob;
use starling_harness::plan::text::{self, field, object};
use starling_harness::plan::{self as common, Cause, Guards, Header, Stage};

use super::{Expect, Length, PlanError, VERSION};
use crate::dice::Dice;

const MEMBERS_MAX: usize = 50;
/// The most that `replication.n` allows.
const REPLICAS_MAX: usize = 15;
const EPISODES_MAX: usize = 1_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Protocol {
    Gossip,
    Handoff,
    AntiEntropy,
    Ring,
    Replicas,
}

impl Protocol {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Gossip => "gossip",
            Self::Handoff => "handoff",
            Self::AntiEntropy => "anti-entropy",
            Self::Ring => "ring",
            Self::Replicas => "replicas",
        }
    }
}

/// Its settings follow from the seed, and each episode from the seed and its number.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProtocolPlan {
    version: u32,
    pub seed: u64,
    #[serde(default)]
    about: String,
    #[serde(default)]
    guards: Guards,
    expect: Option<Expect>,
    pub mutant: Option<String>,
    pub protocol: Protocol,
    pub members: usize,
    /// The knobs that are small.
    #[serde(default)]
    pub rare: Vec<String>,
    pub episodes: Vec<u64>,
}

impl ProtocolPlan {
    pub fn draw(protocol: Protocol, seed: u64) -> Self {
        let mut die = Dice::new(seed).stream(protocol.name(), 0, 0);
        // The cost of gossip grows with the square of the members.
        let ((least, most), episodes) = die.weighted(&[
            (85, ((2, 6), 8)),
            (2, ((3, 4), 100)),
            (10, ((7, 20), 3)),
            (3, ((36, MEMBERS_MAX as u64), 1)),
        ]);
        let ((least, most), episodes) = match protocol {
            // The votes on a ring go wrong among few nodes.
            Protocol::Ring => ((3, 5), 6),
            // Each episode is one short history of a key.
            Protocol::Replicas => ((2, 5), 40),
            Protocol::Gossip | Protocol::Handoff | Protocol::AntiEntropy => {
                ((least, most), episodes)
            }
        };
        let knobs = if protocol == Protocol::AntiEntropy { knob::OF_EXCHANGES } else { &[] };
        Self {
            version: VERSION,
            seed,
            about: String::new(),
            guards: Guards::default(),
            expect: None,
            mutant: None,
            protocol,
            members: die.within(least, most) as usize,
            rare: die.subset(knobs).iter().map(|knob| knob.name.to_owned()).collect(),
            episodes: (1..=episodes).collect(),
        }
    }

    /// Reads a plan file and checks that it can run.
    pub(crate) fn from_json(text: &str) -> Result<Self, PlanError> {
        let plan: Self = serde_json::from_str(text)?;
        super::json::check_preamble(plan.version, &plan.rare)?;
        plan.check().map_err(PlanError::Contradiction)?;
        Ok(plan)
    }

    fn check(&self) -> Result<(), String> {
        if !(2..=MEMBERS_MAX).contains(&self.members) {
            return Err(format!("`members` is {}: use 2 to {MEMBERS_MAX}", self.members));
        }
        if self.protocol == Protocol::Replicas && self.members > REPLICAS_MAX {
            return Err(format!("`members` is {}: use 2 to {REPLICAS_MAX} replicas", self.members));
        }
        if self.episodes.len() > EPISODES_MAX {
            return Err(format!("`episodes` takes up to {EPISODES_MAX} numbers"));
        }
        Ok(())
    }
}

impl common::Plan for ProtocolPlan {
    fn header(&self) -> Header {
        let Self { seed, about, guards, expect, mutant, .. } = self.clone();
        Header { seed, about, guards, expect, mutant }
    }

    fn set_header(&mut self, Header { seed, about, guards, expect, mutant }: Header) {
        *self = Self { seed, about, guards, expect, mutant, ..self.clone() };
    }

    /// It has no simulated machines.
    fn stage(&self) -> Stage {
        let links = common::draw::links(Dice::new(self.seed), true);
        Stage { nodes: Vec::new(), clients: 0, links, length: Length { faults_ms: 0, total_ms: 0 } }
    }

    fn faults(&self) -> Vec<common::Fault<Cause>> {
        Vec::new()
    }

    fn operations(&self) -> Vec<(u64, String)> {
        Vec::new()
    }

    fn to_json(&self) -> String {
        let mut fields = text::header(self.version, &self.header());
        fields.push(field("protocol", &self.protocol));
        fields.push(field("members", &self.members));
        if !self.rare.is_empty() {
            fields.push(field("rare", &self.rare));
        }
        fields.push(field("episodes", &self.episodes));
        object(&fields)
    }
}
