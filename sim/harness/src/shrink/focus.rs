//! The first cuts of a failing plan: what its violation does not name.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::plan::Plan;
use crate::report::Report;
use crate::subject::Subject;

/// A way to cut much at once.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Focus {
    /// Ends the plan at the time by which the violation has shown.
    Time,
    /// Moves aimed faults to the times at which they began, so that they need no earlier request.
    Aims,
    /// Does the same with requests that waited for their clients. Drops those that never began.
    Backlog,
    /// Keeps what the [subject](Subject::focus) takes for its core, such as one key.
    Subject,
    /// Keeps the requests of the clients that it names.
    Clients,
    /// Lets each aim wait from the request before it, so that it also hits with other delays.
    Requests,
}

impl Focus {
    /// All of them. Time comes first: it changes nothing before the violation, and makes each
    /// later run shorter.
    pub(crate) const ALL: [Self; 6] =
        [Self::Time, Self::Aims, Self::Backlog, Self::Subject, Self::Clients, Self::Requests];

    /// The smaller plan; `None`: there is none.
    pub(crate) fn of<S: Subject>(
        self,
        subject: &S,
        plan: &S::Plan,
        failure: &Report,
    ) -> Option<S::Plan> {
        let first = failure.findings().first()?;
        let mut text: Value = serde_json::from_str(&plan.to_json()).ok()?;
        match self {
            Self::Subject => return subject.focus(plan, failure).filter(|smaller| smaller != plan),
            // It counts from the start of the run, so it is later than that moment in the plan.
            Self::Time => {
                end_at(&mut text, first.at_ns?.div_ceil(1_000_000), &subject.catalog().lists)
            }
            Self::Aims => {
                for fault in text.get_mut("faults")?.as_array_mut()? {
                    let Some((_, ms)) = failure.aimed_ms.iter().find(|(id, _)| fault["id"] == *id)
                    else {
                        continue;
                    };
                    // A millisecond has many calls on a disk, and only a pick tells them apart.
                    let is_sent =
                        ["response", "message"].iter().any(|step| fault["aim"]["step"] == *step);
                    if is_sent || fault["aim"]["pick"].is_u64() {
                        (fault["at"]["ms"], fault["aim"]["count"]) = ((*ms).into(), 1.into());
                    }
                    if is_sent {
                        fault["aim"]["pick"] = Value::Null;
                    }
                }
            }
            Self::Backlog => {
                failure.called_ms.first()?;
                let times: BTreeMap<u64, u64> =
                    failure.called_ms.iter().map(|(id, ms)| (u64::from(*id), *ms)).collect();
                text.get_mut("operations")?.as_array_mut()?.retain_mut(|op| {
                    let began = op["id"].as_u64().and_then(|id| times.get(&id));
                    op["at_ms"] = began.copied().into();
                    began.is_some()
                });
            }
            Self::Requests => {
                let faults = text.get_mut("faults")?.as_array_mut()?.iter_mut();
                for fault in faults.filter(|fault| fault["aim"].is_object()) {
                    let (at_ms, times) =
                        (fault["at"]["ms"].as_u64()?, plan.operations().into_iter().map(|op| op.0));
                    fault["at"]["ms"] =
                        times.filter(|ms| *ms <= at_ms).max().unwrap_or(at_ms).into();
                }
            }
            Self::Clients => {
                let is_named =
                    |op: &Value| first.clients.iter().any(|client| op["client"] == json!(client));
                let operations = text.get_mut("operations")?.as_array_mut()?;
                operations.retain(is_named);
                operations.first()?;
            }
        }
        subject.fit(plan, subject.read(&text.to_string()).ok()?).filter(|smaller| smaller != plan)
    }
}

/// Drops all that begins after `end_ms`, and ends the faults there.
fn end_at(text: &mut Value, end_ms: u64, lists: &[&str]) {
    let end_ms = text["length"]["faults_ms"].as_u64().map_or(end_ms, |ms| ms.min(end_ms));
    let start_ms = |part: &Value| part["at_ms"].as_u64().or(part["at"]["ms"].as_u64());
    for list in ["operations", "faults"].iter().chain(lists) {
        let Some(parts) = text.get_mut(list).and_then(Value::as_array_mut) else { continue };
        parts.retain(|part| start_ms(part).is_none_or(|at_ms| at_ms < end_ms));
        for part in parts {
            let left_ms = end_ms - start_ms(part).unwrap_or(0);
            if part["for_ms"].as_u64().is_some_and(|for_ms| for_ms > left_ms) {
                part["for_ms"] = left_ms.into();
            }
        }
    }
    text["length"] = json!({"faults_ms": end_ms, "total_ms": end_ms});
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_ends_with_the_last_time_of_the_violation() {
        let mut plan = json!({
            "length": {"faults_ms": 9_000, "total_ms": 20_000},
            "operations": [{"at_ms": 10}, {"at_ms": 4_000}],
            "faults": [{"at": {"ms": 3_000}, "for_ms": 900}, {"at": {"ms": 5_000}, "for_ms": 1}],
        });
        end_at(&mut plan, 3_201, &["changes"]);
        let expected = json!({
            "length": {"faults_ms": 3_201, "total_ms": 3_201},
            "operations": [{"at_ms": 10}],
            "faults": [{"at": {"ms": 3_000}, "for_ms": 201}],
        });
        assert_eq!(plan, expected);
    }
}
