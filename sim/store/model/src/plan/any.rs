//! A plan file of any kind.

use serde::Deserialize;
use serde::de::IgnoredAny;
use starling_harness::plan::{Cause, Fault, Header, Plan, Reseed, Stage};

use super::load::LoadPlan;
use super::protocol::ProtocolPlan;
use super::{ClusterPlan, PlanError};

/// What `cargo sim` can run.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "most plans are of the large kind")]
pub enum AnyPlan {
    Cluster(ClusterPlan),
    Protocol(ProtocolPlan),
    Load(LoadPlan),
}

/// The fields that tell the kinds apart.
#[derive(Deserialize)]
struct Kind {
    protocol: Option<IgnoredAny>,
    load: Option<IgnoredAny>,
}

impl AnyPlan {
    pub fn from_json(text: &str) -> Result<Self, PlanError> {
        let text = text.trim_start_matches('\u{feff}');
        match serde_json::from_str(text) {
            Ok(Kind { load: Some(_), .. }) => LoadPlan::from_json(text).map(Self::Load),
            Ok(Kind { protocol: Some(_), .. }) => ProtocolPlan::from_json(text).map(Self::Protocol),
            Err(error) if error.is_syntax() || error.is_eof() => Err(error.into()),
            Ok(_) | Err(_) => ClusterPlan::from_json(text).map(Self::Cluster),
        }
    }

    pub const fn cluster(&self) -> Option<&ClusterPlan> {
        match self {
            Self::Cluster(plan) => Some(plan),
            Self::Protocol(_) | Self::Load(_) => None,
        }
    }
}

impl Plan for AnyPlan {
    fn header(&self) -> Header {
        match self {
            Self::Cluster(plan) => plan.header(),
            Self::Protocol(plan) => plan.header(),
            Self::Load(plan) => plan.header(),
        }
    }

    fn set_header(&mut self, header: Header) {
        match self {
            Self::Cluster(plan) => plan.set_header(header),
            Self::Protocol(plan) => plan.set_header(header),
            Self::Load(plan) => plan.set_header(header),
        }
    }

    fn stage(&self) -> Stage {
        match self {
            Self::Cluster(plan) => plan.stage(),
            Self::Protocol(plan) => plan.stage(),
            Self::Load(plan) => plan.stage(),
        }
    }

    fn to_json(&self) -> String {
        match self {
            Self::Cluster(plan) => plan.to_json(),
            Self::Protocol(plan) => plan.to_json(),
            Self::Load(plan) => plan.to_json(),
        }
    }

    fn faults(&self) -> Vec<Fault<Cause>> {
        self.cluster().map(Plan::faults).unwrap_or_default()
    }

    fn outages(&self) -> Vec<Fault<Cause>> {
        self.cluster().map(Plan::outages).unwrap_or_default()
    }

    fn operations(&self) -> Vec<(u64, String)> {
        self.cluster().map(Plan::operations).unwrap_or_default()
    }

    fn reseeds(&self) -> Option<&[Reseed]> {
        self.cluster()?.reseeds()
    }
}
