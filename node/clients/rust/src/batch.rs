//! Batches: many operations in few requests, each with a result of its own.
//!
//! Each operation is retried like a single request. A read goes to the next node after any failure
//! that may pass. A write does so only if it surely had no effect. One that has a result is not
//! sent again.

use std::collections::VecDeque;
use std::time::Duration;

use hyper::Method;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;

use crate::nodes::{Answer, Nodes, Problem, Request};
use crate::{Error, Quorum, RawEntry, Store, arguments, json};

/// Most operations that a node accepts in one request.
const OPERATIONS_MAX: usize = 1000;

/// Most bytes of operations that a node accepts in one request.
const BYTES_MAX: usize = (8 << 20) - r#"{"ops":[]}"#.len();

/// An operation of a [batch](Store::batch).
#[derive(Clone, Debug)]
pub struct Operation {
    bucket: String,
    key: String,
    /// For a read: what the result must cover.
    context: String,
    kind: Kind,
}

#[derive(Clone, Debug)]
enum Kind {
    Get,
    Put { value: String, ttl: Option<Duration> },
    Delete,
}

/// What an [`Operation`] gave.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Outcome {
    /// The result of a read. A missing key has no values.
    Read(RawEntry),
    /// A put or delete was done. This is the context for the next write.
    Written(String),
}

/// An operation with its latest result.
struct Task<'a> {
    operation: &'a Operation,
    text: String,
    result: Result<Outcome, Error>,
}

impl Store {
    /// Runs any number of operations, in no order. It is not a transaction.
    ///
    /// Returns one result for each, with the error that the single call would return.
    #[must_use = "each operation can fail on its own"]
    pub async fn batch(
        &self,
        operations: &[Operation],
        quorum: Quorum,
    ) -> Vec<Result<Outcome, Error>> {
        let mut tasks: Vec<Task<'_>> = operations.iter().map(Task::new).collect();
        let mut waiting: VecDeque<&mut Task<'_>> =
            tasks.iter_mut().filter(|task| task.may_retry()).collect();
        while !waiting.is_empty() {
            let mut part = take_part(&mut waiting);
            send(&self.nodes, &mut part, quorum).await;
            if part.iter().all(|task| matches!(task.result, Err(Error::Unavailable { .. }))) {
                // Each further part would wait for its own timeout.
                break;
            }
            if !part.iter().all(|task| task.was_left_out()) {
                waiting.extend(part.into_iter().filter(|task| task.was_left_out()));
            }
        }
        tasks.into_iter().map(|task| task.result).collect()
    }
}

impl Operation {
    /// A read. See [`Bucket::get_raw`](crate::Bucket::get_raw).
    pub fn get(bucket: &str, key: &str) -> Self {
        Self::get_after(bucket, key, "")
    }

    /// A read that covers a context. See [`Bucket::get_after`](crate::Bucket::get_after).
    pub fn get_after(bucket: &str, key: &str, after: &str) -> Self {
        Self::new(bucket, key, after, Kind::Get)
    }

    /// A write. See [`Bucket::put`](crate::Bucket::put).
    ///
    /// # Errors
    /// [`Error::Invalid`]: the value could not be read again, such as NaN.
    pub fn put(
        bucket: &str,
        key: &str,
        value: &impl Serialize,
        context: &str,
    ) -> Result<Self, Error> {
        Ok(Self::new(bucket, key, context, Kind::Put { value: json::encode(value)?, ttl: None }))
    }

    /// A write of JSON text. See [`Bucket::put_raw`](crate::Bucket::put_raw).
    pub fn put_raw(bucket: &str, key: &str, value: &RawValue, context: &str) -> Self {
        Self::new(bucket, key, context, Kind::Put { value: value.get().to_owned(), ttl: None })
    }

    /// A delete. See [`Bucket::delete`](crate::Bucket::delete).
    pub fn delete(bucket: &str, key: &str, context: &str) -> Self {
        Self::new(bucket, key, context, Kind::Delete)
    }

    /// Lets the value of a put expire after `time`, in whole seconds. Others stay as they are.
    #[must_use]
    pub fn expiring_after(mut self, time: Duration) -> Self {
        if let Kind::Put { ttl, .. } = &mut self.kind {
            *ttl = Some(time);
        }
        self
    }

    fn new(bucket: &str, key: &str, context: &str, kind: Kind) -> Self {
        Self { bucket: bucket.to_owned(), key: key.to_owned(), context: context.to_owned(), kind }
    }

    fn encode(&self) -> Result<String, Error> {
        let (kind, context_name) = match self.kind {
            Kind::Get => ("get", "after"),
            Kind::Put { .. } => ("put", "context"),
            Kind::Delete => ("delete", "context"),
        };
        let quoted = |text: &str| Value::from(text).to_string();
        let mut fields =
            format!(r#""bucket":{},"key":{}"#, quoted(&self.bucket), quoted(&self.key));
        if !arguments::context(&self.context)?.is_empty() {
            fields += &format!(r#","{context_name}":{}"#, quoted(&self.context));
        }
        if let Kind::Put { value, ttl } = &self.kind {
            let ttl_s = ttl.map(arguments::ttl).transpose()?;
            fields.extend(ttl_s.map(|ttl| format!(r#","ttl":{ttl}"#)));
            fields += &format!(r#","value":{value}"#);
        }
        Ok(format!(r#"{{"{kind}":{{{fields}}}}}"#))
    }
}

impl<'a> Task<'a> {
    fn new(operation: &'a Operation) -> Self {
        let reason = "this operation was not sent, since the store is unavailable".to_owned();
        let (text, error) = match operation.encode() {
            Ok(text) => (text, Error::Unavailable { reason, outcome_unknown: false }),
            Err(refused) => (String::new(), refused),
        };
        Self { operation, text, result: Err(error) }
    }

    fn is_write(&self) -> bool {
        !matches!(self.operation.kind, Kind::Get)
    }

    fn may_retry(&self) -> bool {
        matches!(self.result, Err(Error::Unavailable { outcome_unknown: false, .. }))
    }

    /// True for a read that did not fit in the response.
    fn was_left_out(&self) -> bool {
        !self.is_write()
            && matches!(&self.result, Err(Error::Refused { kind, .. }) if kind == "batch-too-large")
    }

    /// Takes apart this operation's item of a response.
    fn result_of(&self, item: &RawValue) -> Result<Outcome, Error> {
        #[derive(Deserialize)]
        struct Head {
            status: u16,
            #[serde(default)]
            context: String,
        }
        let unexpected = |error| Error::Unavailable {
            reason: format!("unexpected response: {error}"),
            outcome_unknown: self.is_write(),
        };
        let Head { status, context } = serde_json::from_str(item.get()).map_err(unexpected)?;
        Problem::of(status, item).check(status, self.is_write())?;
        if self.is_write() {
            return Ok(Outcome::Written(context));
        }
        let found = RawEntry::of_item(serde_json::from_str(item.get()).map_err(unexpected)?);
        Ok(Outcome::Read(RawEntry { key: self.operation.key.clone(), ..found }))
    }

    /// Returns what the failure of a whole request means for this operation.
    fn share_of(&self, error: &Error) -> Error {
        if let Error::Refused { text, status, kind } = error {
            return Error::Refused { text: text.clone(), status: *status, kind: kind.clone() };
        }
        let is_known = matches!(error, Error::Unavailable { outcome_unknown: false, .. });
        let outcome_unknown = self.is_write() && !is_known;
        Error::Unavailable { reason: error.to_string(), outcome_unknown }
    }
}

/// Removes as many operations as fit in one request, and at least one.
fn take_part<'a, 'b>(waiting: &mut VecDeque<&'a mut Task<'b>>) -> Vec<&'a mut Task<'b>> {
    let mut bytes = 0;
    let fitting = waiting.iter().take(OPERATIONS_MAX).take_while(|task| {
        bytes += task.text.len() + 1;
        bytes <= BYTES_MAX
    });
    let count = fitting.count().max(1);
    waiting.drain(..count).collect()
}

/// Sends one part to one node after the other, until nothing is left to retry.
async fn send(nodes: &Nodes, part: &mut [&mut Task<'_>], quorum: Quorum) {
    let mut tasks: Vec<_> = part.iter_mut().collect();
    let mut turns = nodes.in_turn(nodes.deadline());
    while let Some(turn) = turns.next().await {
        let texts: Vec<&str> = tasks.iter().map(|task| task.text.as_str()).collect();
        let request = Request {
            method: Method::POST,
            value: format!(r#"{{"ops":[{}]}}"#, texts.join(",")).into(),
            may_repeat: !tasks.iter().any(|task| task.is_write()),
            ..Request::get("/v1/batch", quorum.of_batches())
        };
        match turn.ask(&request).await.and_then(|answer| items_of(&answer, tasks.len())) {
            Ok(items) => {
                for (task, item) in tasks.iter_mut().zip(items) {
                    task.result = task.result_of(&item);
                }
            }
            Err(error) => {
                for task in &mut tasks {
                    task.result = Err(task.share_of(&error));
                }
            }
        }
        tasks.retain(|task| task.may_retry());
        if tasks.is_empty() {
            return;
        }
        turn.rest();
    }
}

fn items_of(answer: &Answer, count: usize) -> Result<Vec<Box<RawValue>>, Error> {
    #[derive(Deserialize)]
    struct Body {
        results: Vec<Box<RawValue>>,
    }
    match answer.parse() {
        Ok(Body { results }) if results.len() == count => Ok(results),
        Ok(_) | Err(_) => Err(Error::Unavailable {
            reason: "the response does not have one result for each operation".to_owned(),
            outcome_unknown: true,
        }),
    }
}
