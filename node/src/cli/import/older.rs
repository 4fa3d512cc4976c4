//! Imports through a node whose release has no import route: reads the keys in one batch, and
//! writes what is missing in the next.
//!
//! In a linearizable bucket each write has a condition. Beside a concurrent write, a value becomes
//! a sibling. Where the last write wins, values go to the route of restores. If the release or the
//! token does not allow that, they may replace a concurrent write, and the command warns of that.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use hyper::Method;
use serde::Deserialize;
use serde_json::value::RawValue;
use starling_api::data::Results;

use super::entry::{Entry, Expiry, SIBLINGS_MAX, Value, values_in};
use crate::cli::backup::nodes::{self, Nodes};
use crate::cli::bulk::{Line, Refused, Sender};
use crate::cli::node_url::{NodeUrl, ask, failure};
use crate::cli::progress::Progress;
use crate::cli::{Exit, Failure, block_on, note};
use crate::client::Request;
use crate::domain::key::{Key, Printable};
use crate::domain::restore::Outcome;
use crate::http::batch::{BATCH_BYTES, OPERATIONS_MAX, PATH};
use crate::http::export_line::Item;
use crate::http::import;
use crate::runtime::time;

/// Time for the answer to a batch.
const TIMEOUT: Duration = Duration::from_secs(61);

/// One bucket of such a node.
pub(super) struct Older<'a> {
    nodes: &'a Nodes<'a>,
    node: &'a NodeUrl,
    bucket: String,
    /// `None`: it keeps siblings, or the release does not tell.
    policy: Option<String>,
    /// The route of restores, if the last write wins and the token may use it.
    restores: Option<Sender<'a>>,
}

/// The result of one operation.
#[derive(Deserialize)]
struct Status {
    status: u16,
    #[serde(default)]
    detail: String,
}

/// What became of an entry.
type Verdict = Result<Outcome, Refused>;

impl<'a> Older<'a> {
    /// Prepares the import into the bucket of `key`, which the token may read.
    pub(super) fn new(nodes: &'a Nodes<'a>, node: &'a NodeUrl, key: &Key) -> Result<Self, Failure> {
        let policy = match nodes.policy_of(key) {
            // The reads of the import fail too, and their responses say why.
            Err(failure) if failure.exit == Exit::Usage => None,
            policy => policy?,
        };
        let is_usable =
            |sender: &Sender<'_>| matches!(nodes.send_if_known(&sender.probe()), Ok(Some(_)));
        let is_lww = policy.as_deref() == Some("lww");
        let restores =
            is_lww.then(|| Sender::new(nodes, import::PATH.to_owned())).filter(is_usable);
        if policy.as_deref() != Some("linearizable") && restores.is_none() {
            let bucket = if policy.is_some() { "this" } else { "an" };
            Progress::aside(|| {
                note(&format!(
                    "warning: {node} runs an earlier release: in {bucket} lww bucket, the import \
                     may replace a value that a client writes at the same moment"
                ));
            });
        }
        Ok(Self { nodes, node, bucket: key.bucket().to_owned(), policy, restores })
    }

    pub(super) fn is_linearizable(&self) -> bool {
        self.policy.as_deref() == Some("linearizable")
    }

    /// Writes `entries`, and passes the place and the result of each to `report`.
    pub(super) fn write(
        &self,
        entries: &[Entry],
        mut report: impl FnMut(usize, Verdict) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut open: Vec<usize> = (0..entries.len()).collect();
        let (mut advanced_at, mut written) = (Instant::now(), BTreeSet::new());
        while !open.is_empty() {
            let before = (open.len(), written.len());
            let mut trouble = Failure::unavailable("other clients keep writing these keys");
            let verdicts = match self.write_once(entries, &open, &mut written, &mut trouble) {
                Err(failure) if failure.exit == Exit::Unavailable => {
                    trouble = failure;
                    Vec::new()
                }
                verdicts => verdicts?,
            };
            for (at, verdict) in verdicts {
                open.retain(|other| *other != at);
                report(at, verdict)?;
            }
            match (open.len(), written.len()) == before {
                true => self.nodes.pause(advanced_at, trouble)?,
                false => advanced_at = Instant::now(),
            }
        }
        Ok(())
    }

    /// Reads the `open` entries and writes what is missing. Returns those that are done, and leaves
    /// the failure of another one in `trouble`. Siblings are read again once they are `written`.
    fn write_once(
        &self,
        entries: &[Entry],
        open: &[usize],
        written: &mut BTreeSet<usize>,
        trouble: &mut Failure,
    ) -> Result<Vec<(usize, Verdict)>, Failure> {
        let now_ms = time::wall_clock_ms();
        let gets = open.iter().map(|at| format!(r#"{{"get":{{{}}}}}"#, self.names(&entries[*at])));
        let found = self.batch(&gets.collect::<Vec<_>>())?;
        let (mut done, mut puts, mut owners) = (Vec::new(), Vec::new(), Vec::new());
        let (mut lines, mut restored) = (Vec::new(), Vec::new());
        let mut refuse = |done: &mut Vec<_>, at: usize, Status { status, detail }| match status {
            400..500 if status != 412 => done.push((at, Err(Refused { status, detail }))),
            _ => {
                let (key, detail) = (Printable(&entries[at].key), Printable(&detail));
                *trouble = Failure::unavailable(format!("cannot import {key}: {detail}"));
            }
        };
        for (&at, result) in open.iter().zip(&found) {
            let entry = &entries[at];
            let there = match values_of(result) {
                Ok(there) => there,
                Err(status) => {
                    refuse(&mut done, at, status);
                    continue;
                }
            };
            match missing(&entry.values, &there, self.policy.is_none(), now_ms) {
                Err(Outcome::Unchanged) if written.contains(&at) => {
                    done.push((at, Ok(Outcome::Written)))
                }
                Err(outcome) => done.push((at, Ok(outcome))),
                Ok(_) if written.contains(&at) => done.push((at, Ok(Outcome::NeedsSiblings))),
                Ok(values) if self.restores.is_some() => {
                    lines.push(self.line(entry, &values, now_ms)?);
                    restored.push(at);
                }
                Ok(values) => {
                    puts.extend(values.iter().map(|value| self.put(entry, value, now_ms)));
                    owners.push((at, values.len(), there.len() + values.len() > 1));
                }
            }
        }
        if let Some(sender) = &self.restores {
            sender.write((&lines, 0), |line, verdict| {
                done.push((restored[line], verdict));
                Ok(())
            })?;
        }
        let results = self.batch(&puts)?;
        let mut results = results.iter().map(|result| status_of(result));
        for (at, count, has_siblings) in owners {
            let failed = results.by_ref().take(count).filter(|one| one.status != 200);
            match failed.max_by_key(|one| one.status) {
                Some(status) => refuse(&mut done, at, status),
                None if has_siblings => drop(written.insert(at)),
                None => done.push((at, Ok(Outcome::Written))),
            }
        }
        Ok(done)
    }

    /// Names the key of `entry` in an operation of a batch.
    fn names(&self, entry: &Entry) -> String {
        let text = |text: &str| serde_json::Value::from(text).to_string();
        format!(r#""bucket":{},"key":{}"#, text(&self.bucket), text(&entry.key))
    }

    /// The line of `values` for a restore, which takes no `ttl`.
    fn line(&self, entry: &Entry, values: &[&Value], now_ms: u64) -> Result<Line, Failure> {
        let dated = |value: &&Value| {
            let expiry = value.expiry.map(|expiry| match expiry {
                Expiry::At(at) => Expiry::At(at),
                Expiry::After(seconds) => Expiry::At(now_ms + seconds * 1_000),
            });
            Value { json: value.json.clone(), expiry }
        };
        let values = values.iter().map(dated).collect();
        super::line(&self.bucket, &Entry { key: entry.key.clone(), values, ..*entry })
    }

    fn put(&self, entry: &Entry, value: &Value, now_ms: u64) -> String {
        let left = value.expiry.map(|expiry| match expiry {
            // Rounded up, since a lifetime is at least a second.
            Expiry::At(at) => at.saturating_sub(now_ms).div_ceil(1_000).max(1),
            Expiry::After(seconds) => seconds,
        });
        let mut more = left.map(|seconds| format!(r#","ttl":{seconds}"#)).unwrap_or_default();
        if self.is_linearizable() {
            more += r#","if_none_match":"*""#;
        }
        format!(r#"{{"put":{{{},"value":{}{more}}}}}"#, self.names(entry), value.json)
    }

    /// Runs operations, once. Returns a result for each.
    fn batch(&self, operations: &[String]) -> Result<Vec<Box<RawValue>>, Failure> {
        let mut all = Vec::new();
        for operations in batches(operations) {
            let body = format!(r#"{{"ops":[{}]}}"#, operations.join(","));
            let request = Request { body: body.into(), ..Request::new(Method::POST, PATH) };
            let answer = block_on(ask(self.node, request, TIMEOUT))?;
            if answer.status != 200 {
                return Err(failure(&format!("cannot import {}", self.bucket), &answer));
            }
            all.extend(nodes::parse::<Results<Box<RawValue>>>(&answer.body)?.results);
        }
        if all.len() == operations.len() {
            return Ok(all);
        }
        Err(Failure::unavailable(format!(
            "unexpected answer of {}: results are missing",
            self.node
        )))
    }
}

/// Returns the values to write to a key that has the values `there`.
///
/// # Errors
/// The outcome, if there is nothing to write.
fn missing<'v>(
    wanted: &'v [Value],
    there: &[Value],
    keeps_siblings: bool,
    now_ms: u64,
) -> Result<Vec<&'v Value>, Outcome> {
    let has = |values: &[Value], value: &Value| values.iter().any(|other| other.json == value.json);
    let is_alive = |value: &&Value| !matches!(value.expiry, Some(Expiry::At(at)) if at <= now_ms);
    let mut missing: Vec<&Value> = wanted.iter().filter(is_alive).collect();
    let mut seen = BTreeSet::new();
    missing.retain(|value| !has(there, value) && seen.insert(&value.json));
    if !wanted.iter().any(|value| is_alive(&value)) {
        Err(Outcome::Expired)
    } else if missing.is_empty() {
        Err(Outcome::Unchanged)
    } else if !there.iter().all(|value| keeps_siblings && has(wanted, value)) {
        Err(Outcome::Kept)
    } else if missing.len() > 1 && !keeps_siblings {
        Err(Outcome::NeedsSiblings)
    } else {
        Ok(missing)
    }
}

/// Splits operations into batches that a node accepts.
fn batches(mut operations: &[String]) -> impl Iterator<Item = &[String]> {
    std::iter::from_fn(move || {
        let mut bytes = r#"{"ops":[]}"#.len();
        let fitting = operations.iter().take(OPERATIONS_MAX).take_while(|operation| {
            bytes += operation.len() + 1;
            bytes <= BATCH_BYTES
        });
        let batch;
        (batch, operations) = operations.split_at_checked(fitting.count().max(1))?;
        Some(batch)
    })
}

/// Returns the values that a read found.
fn values_of(result: &RawValue) -> Result<Vec<Value>, Status> {
    match status_of(result) {
        Status { status: 404, .. } => Ok(Vec::new()),
        Status { status: 200 | 300, .. } => {
            let item = Item::parse(result.get(), SIBLINGS_MAX).map_err(|_| unexpected())?;
            values_in(&item).map_err(|_| unexpected())
        }
        // The values before it have filled the response.
        Status { status: 413, detail } => Err(Status { status: 503, detail }),
        refused => Err(refused),
    }
}

fn status_of(result: &RawValue) -> Status {
    serde_json::from_str(result.get()).unwrap_or_else(|_| unexpected())
}

fn unexpected() -> Status {
    Status { status: 500, detail: "unexpected response".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(texts: &[&str]) -> Vec<Value> {
        let value = |text: &&str| Value { json: (*text).to_owned(), expiry: None };
        texts.iter().map(value).collect()
    }

    #[test]
    fn only_what_is_missing_is_written() {
        for (wanted, there, with_siblings, without) in [
            (&["1", "2"][..], &[][..], Ok(2), Err(Outcome::NeedsSiblings)),
            (&["1", "1"], &[], Ok(1), Ok(1)),
            (&["1", "2"], &["1"], Ok(1), Err(Outcome::Kept)),
            (&["1"], &["1", "2"], Err(Outcome::Unchanged), Err(Outcome::Unchanged)),
            (&["1", "2"], &["2", "3"], Err(Outcome::Kept), Err(Outcome::Kept)),
        ] {
            let (wanted, there) = (values(wanted), values(there));
            let count = |keeps| missing(&wanted, &there, keeps, 10).map(|values| values.len());
            assert_eq!(
                (count(true), count(false)),
                (with_siblings, without),
                "{wanted:?} {there:?}"
            );
        }
        let expired = [Value { expiry: Some(Expiry::At(10)), ..values(&["1"]).remove(0) }];
        assert_eq!(missing(&expired, &[], true, 10), Err(Outcome::Expired));
        assert_eq!(missing(&expired, &[], true, 9), Ok(vec![&expired[0]]));
    }

    #[test]
    fn results_of_reads_are_told_apart() {
        let read = |text: &str| {
            values_of(&RawValue::from_string(text.to_owned()).unwrap()).map_err(|one| one.status)
        };
        let siblings = r#"{"status":300,"siblings":[{"value":1},{"deleted":true}],"context":"c"}"#;
        assert_eq!(read(siblings), Ok(values(&["1"])));
        assert_eq!(read(r#"{"status":404,"type":"no-such-key"}"#), Ok(Vec::new()));
        assert_eq!(read(r#"{"status":503,"type":"quorum-unmet"}"#), Err(503));
    }

    #[test]
    fn batches_stay_within_both_limits() {
        let sizes = |operations: &[String]| batches(operations).map(<[_]>::len).collect::<Vec<_>>();
        assert_eq!(sizes(&vec![String::new(); OPERATIONS_MAX + 1]), [OPERATIONS_MAX, 1]);
        assert_eq!(sizes(&vec!["x".repeat(BATCH_BYTES / 3); 3]), [2, 1]);
        assert!(sizes(&[]).is_empty());
    }
}
