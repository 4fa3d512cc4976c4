//! What can go from a plan. The command `minimize` tries it, and keeps what a failure needs.
//!
//! A plan is JSON, and what is left out of it has its default. So a part of a plan is a place in
//! that text. Whether the rest is still a plan is what [`Subject::read`] says.
//!
//! This works because a run is the same up to the first fault or operation that was removed.

mod focus;
pub(crate) mod search;

use serde_json::Value;

use crate::plan::{At, Plan};
use crate::subject::Subject;

/// A kind of parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The elements of the list with this name.
    List(&'static str),
    /// Nodes. What is asked of one that goes is asked of the first one.
    Nodes,
    /// Clients. The first one takes over what others asked.
    Clients,
    /// The subject's [details](Subject::details).
    Details,
    /// The length of faults, and of the run.
    Times,
}

impl Kind {
    /// All kinds that the plans of `subject` have, in the order in which they are tried.
    pub fn all(subject: &impl Subject) -> Vec<Self> {
        let lists = ["faults", "operations"].into_iter().chain(subject.catalog().lists);
        lists
            .map(Self::List)
            .chain([Self::Nodes, Self::Clients, Self::Details, Self::Times])
            .collect()
    }

    /// The places in `plan` that may go. Each is a JSON pointer, and can go alone.
    pub fn parts<S: Subject>(self, subject: &S, plan: &S::Plan) -> Vec<String> {
        let text: Value = serde_json::from_str(&plan.to_json()).unwrap_or_default();
        let elements = |list: &str| -> Vec<String> {
            let count = text[list].as_array().map_or(0, Vec::len);
            (0..count).map(|at| format!("/{list}/{at}")).collect()
        };
        let mut parts = match self {
            // There are many, and each can go.
            Self::List(list @ ("faults" | "operations")) => return elements(list),
            Self::List(list) => elements(list),
            Self::Nodes => elements("nodes"),
            Self::Clients => elements("clients"),
            Self::Details => subject.details(plan),
            Self::Times => [vec!["/length".to_owned()], elements("faults")].concat(),
        };
        parts.retain(|part| self.without(subject, plan, std::slice::from_ref(part)).is_some());
        parts
    }

    /// `plan` without `parts`, which are in the order of [`parts`](Self::parts). `None`: that is no
    /// plan, or the same one.
    pub fn without<S: Subject>(
        self,
        subject: &S,
        plan: &S::Plan,
        parts: &[String],
    ) -> Option<S::Plan> {
        let mut text: Value = serde_json::from_str(&plan.to_json()).ok()?;
        // From the end, so that the places of the others stay as they are.
        for part in parts.iter().rev() {
            match self {
                Self::Nodes => remove_machine(&mut text, part, 'n')?,
                Self::Clients => remove_machine(&mut text, part, 'c')?,
                Self::Times => shorten(&mut text, part, plan)?,
                Self::List(_) | Self::Details => remove(&mut text, part)?,
            }
        }
        let smaller = subject.fit(plan, subject.read(&text.to_string()).ok()?)?;
        (smaller != *plan).then_some(smaller)
    }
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
    let fields = text.as_object_mut()?;
    // These hold the user's own text, which may look like the name of a machine.
    let has_text = |name: &str| name.ends_with("operations") || ["about", "nodes"].contains(&name);
    fields.retain(|name, value| has_text(name) || gone.rename(value));
    for request in fields.get_mut("operations")?.as_array_mut()? {
        let Some(value) = request.get_mut(if letter == 'n' { "node" } else { "client" }) else {
            continue;
        };
        if !gone.rename(value) {
            *value = Value::from(format!("{letter}1"));
        }
    }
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
fn shorten(text: &mut Value, part: &str, plan: &impl Plan) -> Option<()> {
    if part != "/length" {
        let length = text.pointer_mut(&format!("{part}/for_ms"))?;
        *length = Value::from(length.as_u64()? / 2);
        return Some(());
    }
    let faults_ms = plan.stage().length.faults_ms;
    let faults = plan.faults().into_iter().map(|fault| match fault.at {
        At::Ms(at_ms) => at_ms + fault.for_ms,
        At::On(_) => faults_ms,
    });
    let requests = plan.operations().into_iter().map(|(at_ms, _)| at_ms);
    // An aim may wait for the response to the last request.
    let has_aim = plan.faults().iter().any(|fault| fault.aim.is_some());
    let last = (faults.chain(requests).max()? + if has_aim { 1_000 } else { 0 }).min(faults_ms);
    text["length"] = serde_json::json!({ "faults_ms": last, "total_ms": last });
    Some(())
}
