//! All that the oracle is given: the public [`Evidence`], and what else the world recorded.
//!
//! Programs build `Evidence` as a struct literal, so it cannot gain fields. They call
//! [`judge`](crate::oracle::judge) without the parts here. So the default of each part means
//! "unknown", and leads to no violation.

pub(crate) mod calm;
pub(crate) mod contract;
pub(crate) mod core;
pub(crate) mod crowd;
pub(crate) mod data;
pub(crate) mod disaster;
pub(crate) mod engines;
pub(crate) mod network;
pub(crate) mod operator;
pub(crate) mod policies;
pub(crate) mod protocol;
pub(crate) mod registers;
pub(crate) mod removals;
pub(crate) mod witness;

use std::ops::{Deref, DerefMut, Range};

use crate::history::Evidence;
use crate::machine::NodeNo;

/// The evidence of one run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observed {
    pub(crate) evidence: Evidence,
    pub(crate) terms: contract::Terms,
    pub(crate) network: network::Network,
    /// `None`: the plan has no outages.
    pub(crate) core: Option<core::Core>,
    pub(crate) crowd: Vec<crowd::Request>,
    pub(crate) data: data::Data,
    /// From the fault that exceeds the budget to the end of the recovery.
    pub(crate) disaster: Option<Range<u64>>,
    pub(crate) engines: engines::Engines,
    pub(crate) leftovers: Vec<Leftover>,
    pub(crate) protocol: protocol::Protocol,
    pub(crate) operator: operator::Operator,
    pub(crate) policies: policies::Policies,
    pub(crate) registers: registers::Registers,
    pub(crate) removals: removals::Removals,
}

/// The lowest value that a count of work in flight had at the end of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Leftover {
    pub(crate) node: NodeNo,
    pub(crate) what: &'static str,
    pub(crate) count: usize,
}

impl From<Evidence> for Observed {
    fn from(evidence: Evidence) -> Self {
        Self { evidence, ..Self::default() }
    }
}

impl Deref for Observed {
    type Target = Evidence;

    fn deref(&self) -> &Evidence {
        &self.evidence
    }
}

impl DerefMut for Observed {
    fn deref_mut(&mut self) -> &mut Evidence {
        &mut self.evidence
    }
}
