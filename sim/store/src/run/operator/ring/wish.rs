//! What an operator asks for in one attempt: a change of the plan, and what refusals advise.
//!
//! Each attempt begins again from the plan, since another node or a later ring may need no remedy.

use serde_json::{Value, json};
use starling_world::trace;

use super::refusal::{Refusal, Remedy};
use super::{ask, post};
use crate::events;
use crate::machine::NodeNo;
use crate::plan::extras::{Adjustment, ChangeOption};
use crate::plan::{ClusterPlan, RingChange};
use crate::run::cluster::encryption::Caller;

pub(super) struct Wish<'a> {
    plan: &'a ClusterPlan,
    asked: RingChange,
    options: Vec<ChangeOption>,
    /// The nodes that the operator may remove. Any other one may come back.
    gone: &'a [NodeNo],
    /// The nodes that the operator may add.
    idle: Vec<NodeNo>,
    /// Those that it has added.
    added: Vec<NodeNo>,
}

impl<'a> Wish<'a> {
    /// The wish for `change` in a ring that has these `members`.
    pub(super) fn new(plan: &'a ClusterPlan, change: &'a RingChange, members: &[NodeNo]) -> Self {
        let mut idle = plan.idle_spares();
        idle.retain(|node| !members.contains(node));
        Self {
            plan,
            asked: change.clone(),
            options: plan.options_of(change),
            gone: &change.remove,
            idle,
            added: Vec::new(),
        }
    }

    /// Leaves the change out, since the ring has it already. Only remedies are asked for then.
    pub(super) fn only_remedies(self) -> Self {
        Self { asked: RingChange::default(), options: Vec::new(), ..self }
    }

    /// Has the node plan the change, and follows each remedy until it does. Returns its plan.
    pub(super) async fn plan(&mut self, client: &mut Caller) -> Result<Value, Refusal> {
        loop {
            let refusal = match ask(client, post("/v1/cluster/plan", &self.body())).await {
                Ok(planned) => return Ok(planned),
                Err(refusal) => refusal,
            };
            // A remedy can only add nodes, so the loop ends.
            let before = self.asked.clone();
            self.follow(&refusal)?;
            if self.asked == before {
                return Err(refusal);
            }
            trace::add(events::RingAdviceFollowed.pack());
        }
    }

    /// Commits what the node has `planned`. Returns its response.
    pub(super) async fn commit(
        &self,
        client: &mut Caller,
        planned: &Value,
    ) -> Result<Value, Refusal> {
        let mut body = self.body();
        body["after"] = planned["after"].clone();
        body["digest"] = planned["digest"].clone();
        let made = ask(client, post("/v1/cluster/commit", &body)).await;
        for node in &self.added {
            if !made.as_ref().is_err_and(Refusal::is_certain) {
                trace::add(events::RingSpareAsked { node: *node }.pack());
            }
            if made.is_ok() {
                trace::add(events::RingSpareAdded { node: *node }.pack());
            }
        }
        made
    }

    /// Adds the remedy of `refusal`. Fails if the operator cannot follow it, and has to wait.
    pub(super) fn follow(&mut self, refusal: &Refusal) -> Result<(), Refusal> {
        match &refusal.remedy {
            Some(Remedy::Remove { nodes }) if nodes.iter().all(|node| self.gone.contains(node)) => {
                for node in nodes {
                    if !self.asked.remove.contains(node) {
                        self.asked.remove.push(*node);
                    }
                }
            }
            Some(Remedy::Join) if self.asked.leaving().any(|node| self.lacks_successor(*node)) => {
                let Some(place) = self.idle.iter().position(|node| self.lacks_successor(*node))
                else {
                    return Err(refusal.clone().without_spare());
                };
                let spare = self.idle.remove(place);
                self.asked.join.push(spare);
                self.added.push(spare);
            }
            Some(Remedy::Remove { .. } | Remedy::Join) | None => return Err(refusal.clone()),
        }
        Ok(())
    }

    /// True if more nodes go than join in the datacenter of `node`. One for each must be enough.
    fn lacks_successor(&self, node: NodeNo) -> bool {
        let datacenter = |node: &NodeNo| self.plan.nodes[node.index()].datacenter;
        let is_there = |other: &&NodeNo| datacenter(other) == datacenter(&node);
        self.asked.join.iter().filter(is_there).count()
            < self.asked.leaving().filter(is_there).count()
    }

    /// The body of the request that plans it.
    fn body(&self) -> Value {
        let mut body = json!({"fewer_zones": true});
        let mut replaced = Vec::new();
        for ChangeOption { node, what, .. } in &self.options {
            let (field, value) = match what {
                Adjustment::Weight(vnodes) => ("weight", json!(vnodes)),
                Adjustment::Zone(zone) => ("zone", json!(format!("z{zone}"))),
                Adjustment::Replace(new) => {
                    replaced.extend([node, new]);
                    ("replace", json!(new))
                }
            };
            body[field][node.to_string()] = value;
        }
        let RingChange { join, leave, remove, lost, copies, datacenter, .. } = &self.asked;
        for (field, nodes) in [("join", join), ("leave", leave), ("remove", remove), ("lost", lost)]
        {
            let others = nodes.iter().filter(|node| !replaced.contains(node));
            body[field] = others.map(NodeNo::to_string).collect();
        }
        if let Some(copies) = copies {
            body["copies"] = (*copies).into();
            body["datacenter"] = datacenter.map(|number| format!("d{number}")).into();
        }
        body
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::NodePlan;

    const JOIN: &[u8] = br#"{"detail":"no node is free","remedy":{"action":"join"}}"#;

    /// Five storage nodes in the first datacenter, and a spare in each of these `datacenters`.
    fn with_spares(datacenters: &[u32]) -> ClusterPlan {
        let mut plan = ClusterPlan::draw(1);
        let owner = NodePlan { zone: 1, datacenter: 1, drift_ppm: 0, proxy: false, spare: false };
        plan.nodes = vec![owner.clone(); 5];
        for datacenter in datacenters {
            plan.nodes.push(NodePlan { datacenter: *datacenter, spare: true, ..owner });
        }
        plan.changes.clear();
        plan.faults.clear();
        plan.change_options.clear();
        plan
    }

    #[test]
    fn one_new_node_for_each_that_goes_must_be_enough() {
        let plan = with_spares(&[1, 1, 1]);
        let two = vec![NodeNo(4), NodeNo(5)];
        for change in [
            RingChange { leave: two.clone(), ..RingChange::default() },
            RingChange { remove: two.clone(), ..RingChange::default() },
            RingChange { lost: two.clone(), ..RingChange::default() },
        ] {
            let (mut wish, advice) = (Wish::new(&plan, &change, &[]), Refusal::read(JOIN));
            wish.follow(&advice).unwrap();
            wish.follow(&advice).unwrap();
            assert!(!wish.follow(&advice).unwrap_err().lacks_spare);
            assert_eq!(wish.body()["join"], json!(["n6", "n7"]));
        }
    }

    #[test]
    fn only_an_idle_spare_of_the_same_datacenter_joins() {
        let mut plan = with_spares(&[2, 1, 1, 1, 1]);
        plan.changes.push(RingChange { join: vec![NodeNo(7)], ..RingChange::default() });
        let fault = r#"{"id":0,"at":{"ms":1},"for_ms":1,"what":{"wiped_disk":{"node":"n8"}}}"#;
        plan.faults.push(serde_json::from_str(fault).unwrap());
        let change = RingChange { leave: vec![NodeNo(1), NodeNo(2)], ..RingChange::default() };
        let (mut wish, advice) = (Wish::new(&plan, &change, &[NodeNo(9)]), Refusal::read(JOIN));
        wish.follow(&advice).unwrap();
        assert!(wish.follow(&advice).unwrap_err().lacks_spare);
        assert_eq!(wish.body()["join"], json!(["n10"]));
    }

    #[test]
    fn only_a_node_that_is_gone_for_good_is_removed() {
        let plan = with_spares(&[1]);
        let change = RingChange { remove: vec![NodeNo(4)], ..RingChange::default() };
        let advice = |nodes: &[&str]| {
            let body = json!({"detail": "", "remedy": {"action": "remove", "nodes": nodes}});
            Refusal::read(body.to_string().as_bytes())
        };
        let mut wish = Wish::new(&plan, &change, &[]).only_remedies();
        wish.follow(&advice(&["n3", "n4"])).unwrap_err();
        wish.follow(&Refusal::because("wait")).unwrap_err();
        assert_eq!(wish.body()["remove"], json!([]));
        wish.follow(&advice(&["n4"])).unwrap();
        wish.follow(&advice(&["n4"])).unwrap();
        assert_eq!(wish.body()["remove"], json!(["n4"]));
        assert_eq!(wish.body()["join"], json!([]));
    }
}
