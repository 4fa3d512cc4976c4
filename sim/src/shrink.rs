//! What can go from a plan. `cargo sim minimize` tries it, and keeps what a failure does not need.
//!
//! A plan is JSON, and what is left out of it is as in production. So a part of a plan is a place
//! in that text. Whether the rest is still a plan is what [`Plan::from_json`] says.
//!
//! This works because every draw of a run has a stream of its own. What is left behaves as before.

use serde_json::Value;

use crate::plan::{Plan, Scenario, scenario};

/// The most requests of which single fields are taken out.
const DETAILED_MAX: usize = 50;

/// The kinds of parts, in the order in which they are tried.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Faults.
    Faults,
    /// Requests of clients.
    Operations,
    /// Changes of the ring.
    Changes,
    /// Nodes. What is asked of one that goes is asked of the first one.
    Nodes,
    /// Clients. The first one takes over what others asked.
    Clients,
    /// Settings, and what is special about a node, client, or request.
    Details,
    /// The length of faults, and of the run.
    Times,
}

impl Kind {
    /// All of them.
    pub const ALL: [Kind; 7] = [
        Kind::Faults,
        Kind::Operations,
        Kind::Changes,
        Kind::Nodes,
        Kind::Clients,
        Kind::Details,
        Kind::Times,
    ];

    /// The places in `plan` that may go. Each is a JSON pointer, and can go alone.
    pub fn parts(self, plan: &Plan) -> Vec<String> {
        self.parts_of(&plan.clone().into())
    }

    /// As [`parts`](Self::parts), for a whole plan file.
    pub(crate) fn parts_of(self, plan: &Scenario) -> Vec<String> {
        let elements = |list: &str, count: usize| -> Vec<String> {
            (0..count).map(|at| format!("/{list}/{at}")).collect()
        };
        let parts = match self {
            Kind::Faults => elements("faults", plan.faults.len()),
            Kind::Operations => elements("operations", plan.operations.len()),
            Kind::Changes => elements("changes", plan.changes.len()),
            Kind::Nodes => elements("nodes", plan.nodes.len()),
            Kind::Clients => elements("clients", plan.clients.len()),
            Kind::Details => [elements("rare", plan.rare.len()), details(plan)].concat(),
            Kind::Times => {
                [vec!["/length".to_owned()], elements("faults", plan.faults.len())].concat()
            }
        };
        let can_go = |part: &String| self.cut(plan, std::slice::from_ref(part)).is_some();
        match self {
            // There are many, and each can go.
            Kind::Faults | Kind::Operations => parts,
            Kind::Changes | Kind::Nodes | Kind::Clients | Kind::Details | Kind::Times => {
                parts.into_iter().filter(can_go).collect()
            }
        }
    }

    /// `plan` without `parts`, which are in the order of [`parts`](Self::parts). `None`: that is no
    /// plan, or the same one.
    pub fn without(self, plan: &Plan, parts: &[String]) -> Option<Plan> {
        self.cut(&plan.clone().into(), parts).map(|smaller| smaller.plan)
    }

    /// As [`without`](Self::without), for a whole plan file.
    pub(crate) fn cut(self, plan: &Scenario, parts: &[String]) -> Option<Scenario> {
        let mut text: Value = serde_json::from_str(&plan.to_json()).ok()?;
        // From the end, so that the places of the others stay as they are.
        for part in parts.iter().rev() {
            match self {
                Kind::Nodes => remove_machine(&mut text, part, 'n')?,
                Kind::Clients => remove_machine(&mut text, part, 'c')?,
                Kind::Times => shorten(&mut text, part, plan)?,
                Kind::Faults | Kind::Operations | Kind::Changes | Kind::Details => {
                    remove(&mut text, part)?;
                }
            }
        }
        let mut smaller = Scenario::from_json(&text.to_string()).ok()?;
        // A plan with more replicas than nodes fails for that reason alone.
        let owners = smaller.owners().len() as u32;
        if smaller.settings.replicas > owners
            && plan.settings.replicas as usize <= plan.owners().len()
        {
            smaller.settings.replicas = owners;
            smaller.check().ok()?;
        }
        (smaller != *plan).then_some(smaller)
    }
}

/// All fields of settings, links, nodes, clients and of a few requests.
fn details(plan: &Scenario) -> Vec<String> {
    let Ok(text) = serde_json::from_str::<Value>(&plan.to_json()) else { return Vec::new() };
    let mut found = vec!["/founding".to_owned()];
    for (name, value) in scenario::fields_of(&plan.extras) {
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

/// Removes a field or an element.
fn remove(text: &mut Value, part: &str) -> Option<()> {
    let (parent, name) = part.rsplit_once('/')?;
    match text.pointer_mut(parent)? {
        Value::Object(fields) => fields.remove(name).map(drop),
        Value::Array(elements) => {
            let at: usize = name.parse().ok()?;
            (at < elements.len()).then(|| drop(elements.remove(at)))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
    }
}

/// Removes a machine, and all that names it. Those behind it move up. Requests go to the first one.
fn remove_machine(text: &mut Value, part: &str, letter: char) -> Option<()> {
    let at: usize = part.rsplit_once('/')?.1.parse().ok()?;
    remove(text, part)?;
    let gone = Machine { letter, number: at + 1 };
    let mut requests = text["operations"].take();
    gone.rename(text);
    for request in requests.as_array_mut()? {
        for value in request.as_object_mut()?.values_mut() {
            if !gone.rename(value) {
                *value = Value::from(format!("{letter}1"));
            }
        }
    }
    text["operations"] = requests;
    Some(())
}

/// A machine that was removed.
struct Machine {
    letter: char,
    number: usize,
}

impl Machine {
    /// Renames those behind it in `value`. Returns false if the value is about this machine, and
    /// has to go.
    fn rename(&self, value: &mut Value) -> bool {
        match value {
            Value::String(name) => {
                let number = name.strip_prefix(self.letter).and_then(|rest| rest.parse().ok());
                let Some(number): Option<usize> = number else { return true };
                if number > self.number {
                    *name = format!("{}{}", self.letter, number - 1);
                }
                number != self.number
            }
            Value::Array(elements) => {
                elements.retain_mut(|element| self.rename(element));
                true
            }
            Value::Object(fields) => {
                // All are renamed, also if one has to go.
                fields.values_mut().filter_map(|field| (!self.rename(field)).then_some(())).count()
                    == 0
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => true,
        }
    }
}

/// Halves the length of a fault, or ends the run with its last fault and request.
fn shorten(text: &mut Value, part: &str, plan: &Plan) -> Option<()> {
    if part != "/length" {
        let length = text.pointer_mut(&format!("{part}/for_ms"))?;
        *length = Value::from(length.as_u64()? / 2);
        return Some(());
    }
    let faults = plan.faults.iter().map(|fault| match fault.at {
        crate::plan::At::Ms(at_ms) => at_ms + fault.for_ms,
        crate::plan::At::On(_) => plan.length.faults_ms,
    });
    let requests = plan.operations.iter().map(|operation| operation.at_ms);
    let last = faults.chain(requests).max()?.min(plan.length.faults_ms);
    text["length"] = serde_json::json!({ "faults_ms": last, "total_ms": last });
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::NodeNo;
    use crate::plan;

    #[test]
    fn every_part_of_many_plans_can_go_alone() {
        for seed in 0..60 {
            let mut plan = plan::draw(seed);
            plan.operations.truncate(10);
            for kind in Kind::ALL {
                for part in kind.parts(&plan).into_iter().take(20) {
                    let smaller = kind.without(&plan, std::slice::from_ref(&part));
                    assert!(smaller.is_some(), "seed {seed}: {part} of {kind:?}");
                    let fits = |plan: Plan| plan.settings.replicas as usize <= plan.owners().len();
                    assert!(smaller.is_some_and(fits), "seed {seed}: too few nodes without {part}");
                }
            }
        }
    }

    #[test]
    fn node_goes_with_its_faults_and_the_others_move_up() {
        let plan = plan::draw(0);
        let of = |plan: &Plan, node: u32| {
            let is_at = |op: &&plan::Operation| op.node == NodeNo(node);
            plan.operations.iter().filter(is_at).count()
        };
        let smaller = Kind::Nodes.without(&plan, &["/nodes/1".to_owned()]).unwrap();
        assert_eq!(smaller.nodes.len(), plan.nodes.len() - 1);
        assert_eq!(smaller.operations.len(), plan.operations.len());
        assert_eq!(of(&smaller, 1), of(&plan, 1) + of(&plan, 2), "n2 is gone");
        assert_eq!(of(&smaller, 2), of(&plan, 3), "n3 is n2 now");
        let named = |fault: &&plan::Fault| fault.what.nodes() == [NodeNo(2)];
        let alone = plan.faults.iter().filter(named).count();
        assert!(smaller.faults.len() <= plan.faults.len() - alone);
    }
}
