//! What can go from a plan of Starling. The [harness](starling_harness::shrink) does the cutting.

use serde_json::Value;

use crate::plan::ClusterPlan;

/// The most requests of which single fields are taken out.
const DETAILED_MAX: usize = 50;

/// `smaller` with no more replicas than nodes. With more it would fail for that reason alone.
pub(crate) fn fit(larger: &ClusterPlan, mut smaller: ClusterPlan) -> Option<ClusterPlan> {
    let owners = smaller.owners().len() as u32;
    if smaller.settings.replicas > owners
        && larger.settings.replicas as usize <= larger.owners().len()
    {
        smaller.settings.replicas = owners;
        smaller.check().ok()?;
    }
    Some(smaller)
}

/// The rare paths, and all fields of settings, links, nodes, clients and of a few requests.
pub(crate) fn details(plan: &ClusterPlan) -> Vec<String> {
    let Ok(text) = serde_json::from_str::<Value>(&plan.to_json()) else { return Vec::new() };
    let mut found: Vec<String> = (0..plan.rare.len()).map(|at| format!("/rare/{at}")).collect();
    found.push("/founding".to_owned());
    found.extend((0..plan.faults.len()).map(|at| format!("/faults/{at}/aim")));
    // Another contract would promise other things.
    for (name, value) in plan.options().iter().filter(|field| field.0 != "contract") {
        match value.as_array() {
            Some(list) => found.extend((0..list.len()).map(|at| format!("/{name}/{at}"))),
            None => found.push(format!("/{name}")),
        }
    }
    let mut objects = vec!["/settings".to_owned(), "/links".to_owned()];
    for list in ["nodes", "clients", "operations"] {
        let count = text[list].as_array().map_or(0, Vec::len);
        objects.extend((0..count).take(DETAILED_MAX).map(|at| format!("/{list}/{at}")));
    }
    for object in objects {
        let fields = text.pointer(&object).and_then(Value::as_object).into_iter().flatten();
        found.extend(fields.map(|(name, _)| format!("{object}/{name}")));
    }
    found
}

#[cfg(test)]
mod tests {
    use starling_harness::shrink::Kind;

    use super::*;
    use crate::machine::NodeNo;
    use crate::plan::any::AnyPlan;
    use crate::plan::{Operation, PlannedFault};
    use crate::subject::Store;

    const KINDS: [Kind; 7] = [
        Kind::List("faults"),
        Kind::List("operations"),
        Kind::List("changes"),
        Kind::Nodes,
        Kind::Clients,
        Kind::Details,
        Kind::Times,
    ];

    fn without(plan: &ClusterPlan, kind: Kind, part: &str) -> Option<ClusterPlan> {
        let plan = AnyPlan::Cluster(plan.clone());
        kind.without(&Store::default(), &plan, &[part.to_owned()])?.cluster().cloned()
    }

    #[test]
    fn every_part_of_many_plans_can_go_alone() {
        for seed in 0..60 {
            let mut plan = ClusterPlan::draw(seed);
            plan.operations.truncate(10);
            for kind in KINDS {
                let parts = kind.parts(&Store::default(), &AnyPlan::Cluster(plan.clone()));
                for part in parts.into_iter().take(20) {
                    let smaller = without(&plan, kind, &part);
                    assert!(smaller.is_some(), "seed {seed}: {part} of {kind:?}");
                    let fits =
                        |plan: ClusterPlan| plan.settings.replicas as usize <= plan.owners().len();
                    assert!(smaller.is_some_and(fits), "seed {seed}: too few nodes without {part}");
                }
            }
        }
    }

    #[test]
    fn node_goes_with_its_faults_and_the_others_move_up() {
        let has_room = |plan: &ClusterPlan| {
            plan.datacenters() == 1
                && plan.changes.is_empty()
                && plan.owners().len() > plan.settings.replicas as usize
        };
        let plan =
            ClusterPlan { founding: None, ..(0..).map(ClusterPlan::draw).find(has_room).unwrap() };
        let of = |plan: &ClusterPlan, node: u32| {
            let is_at = |op: &&Operation| op.node == NodeNo(node);
            plan.operations.iter().filter(is_at).count()
        };
        let smaller = without(&plan, Kind::Nodes, "/nodes/1").unwrap();
        assert_eq!(smaller.nodes.len(), plan.nodes.len() - 1);
        assert_eq!(smaller.operations.len(), plan.operations.len());
        assert_eq!(of(&smaller, 1), of(&plan, 1) + of(&plan, 2), "n2 is gone");
        assert_eq!(of(&smaller, 2), of(&plan, 3), "n3 is n2 now");
        let named = |fault: &&PlannedFault| fault.what.nodes() == [NodeNo(2)];
        let alone = plan.faults.iter().filter(named).count();
        assert!(smaller.faults.len() <= plan.faults.len() - alone);
    }
}
