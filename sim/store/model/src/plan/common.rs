//! Starling's plans as the harness sees them.

use starling_harness::plan::{self as common, Cause, Header, Place, Stage};

use super::{Action, ClusterPlan, PlannedFault};

impl common::Plan for ClusterPlan {
    fn header(&self) -> Header {
        let (about, guards) = (self.about.clone(), self.guards.clone());
        let (expect, mutant) = (self.expect.clone(), self.mutant.clone());
        Header { seed: self.seed, about, guards, expect, mutant }
    }

    fn set_header(&mut self, Header { seed, about, guards, expect, mutant }: Header) {
        (self.seed, self.about, self.guards) = (seed, about, guards);
        (self.expect, self.mutant) = (expect, mutant);
    }

    fn stage(&self) -> Stage {
        let nodes = self.node_numbers().into_iter().zip(&self.nodes).map(|(number, node)| Place {
            name: number.to_string(),
            zone: node.zone,
            datacenter: node.datacenter,
            drift_ppm: node.drift_ppm,
        });
        let (clients, links, length) = (self.clients.len(), self.links, self.length);
        Stage { nodes: nodes.collect(), clients, links, length }
    }

    fn faults(&self) -> Vec<common::Fault<Cause>> {
        self.faults.iter().map(for_harness).collect()
    }

    fn outages(&self) -> Vec<common::Fault<Cause>> {
        self.outage_faults().iter().map(for_harness).collect()
    }

    fn reseeds(&self) -> Option<&[common::Reseed]> {
        Some(&self.reseed)
    }

    fn operations(&self) -> Vec<(u64, String)> {
        let kinds = self.operations.iter().map(|op| {
            let kind = match op.action {
                _ if op.is_renewal() => "patch",
                Action::Get => "get",
                Action::List { .. } | Action::ListBucket { .. } => "list",
                Action::Delete { .. } => "delete",
                Action::Put { .. } | Action::Brim { .. } => "put",
                Action::Update { .. } => "update",
            };
            (op.at_ms, kind.to_owned())
        });
        kinds.collect()
    }

    fn to_json(&self) -> String {
        Self::to_json(self)
    }
}

fn for_harness(fault: &PlannedFault) -> common::Fault<Cause> {
    fault.clone().map(|what| what.cause())
}
