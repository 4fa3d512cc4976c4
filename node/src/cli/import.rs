//! `starling import`: writes the keys that an export printed.
//!
//! It writes the values that are missing, as siblings of each other, and nothing else. So it can be
//! repeated, and an import that failed goes on when it is started again. A key that has another
//! value by then keeps it, and is named:
//!
//! | exported | there now | written |
//! |---|---|---|
//! | 1, 2 | nothing | 1, 2 |
//! | 1, 2 | 1 | 2 |
//! | 1, 2 | 1, 2 | nothing |
//! | 1 | 3 | nothing |
//!
//! The contexts in the lines are not used: another cluster cannot read them. In the cluster that
//! made them they would change nothing, since a value that changed is kept anyway.
//!
//! Known gap: of siblings, a bucket where the last write wins keeps one, and each import writes the
//! others again.

use std::io::{BufRead, Read, stdin};
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use serde_json::value::RawValue;
use starling_api::data::{Outcome, Results};

use super::export::{PATIENCE, PAUSE};
use super::node_url::{NodeUrl, ask, failure};
use super::progress::Progress;
use super::{Exit, Failure, block_on, note};
use crate::client::{Request, Response};
use crate::domain::key::Printable;
use crate::http::batch::{BATCH_BYTES, OPERATIONS_MAX, PATH};
use crate::http::date::parse_rfc3339;
use crate::http::export_line::Item;
use crate::runtime::time;

#[cfg(test)]
mod tests;

/// Lines that are imported at a time.
const CHUNK_LINES: usize = 500;
/// Bytes of lines after which fewer are imported at a time.
const CHUNK_BYTES: usize = 1 << 20;
/// Longest line. A batch takes no more.
const LINE_BYTES_MAX: usize = BATCH_BYTES;
/// Time for the answer to a batch.
const TIMEOUT: Duration = Duration::from_secs(61);
/// Keys that are named because they have another value.
const NAMED_MAX: usize = 20;

/// Arguments of `starling import`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The bucket. It may be another one than was exported
    bucket: String,
    /// Any node of the cluster
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
}

/// A key to import.
#[derive(Debug, PartialEq, Eq)]
struct Entry {
    line: usize,
    key: String,
    values: Vec<Value>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Value {
    /// On one line, like in an export.
    json: String,
    /// Unix milliseconds.
    expires_at_ms: Option<u64>,
}

/// What to do with a key.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// All its values are there, or have expired.
    Nothing,
    /// Write these.
    Write(Vec<Value>),
    /// It has another value. Keep that.
    Keep,
}

/// Returns all values of a line, or of what a batch has read, that are not deleted.
///
/// # Errors
/// The text that is no time.
fn values_in(item: &Item<'_>) -> Result<Vec<Value>, String> {
    let values = item.versions().filter_map(|one| Some((one.json()?, one.expires_at.as_deref())));
    let values = values.map(|(json, expires_at)| {
        let time = |text| parse_rfc3339(text).ok_or_else(|| text.to_owned());
        let json = json.trim_ascii().replace(['\n', '\r'], " ");
        Ok(Value { json, expires_at_ms: expires_at.map(time).transpose()? })
    });
    values.collect()
}

/// Reads one line of an export.
fn entry_of(text: &[u8], line: usize) -> Result<Entry, Failure> {
    let wrong = |what: String| {
        let rest = "the lines before it are imported: correct it and import the file again";
        Failure::usage(format!("line {line} {what}\n  {rest}"))
    };
    let item: Item<'_> = serde_json::from_slice(text)
        .map_err(|error| wrong(format!("is not {{\"key\":…,\"value\":…}}: {error}")))?;
    if item.key.is_empty() || item.versions().next().is_none() {
        return Err(wrong("needs a key, and a value or siblings".to_owned()));
    }
    let values = values_in(&item).map_err(|text| {
        let text = Printable(&text);
        wrong(format!("expires at {text}: use the form 2030-01-01T00:00:00.000Z"))
    })?;
    Ok(Entry { line, key: item.key, values })
}

/// Compares the values to import with those that are there.
fn step(wanted: &[Value], there: &[Value], now_ms: u64) -> Step {
    let has = |values: &[Value], value: &Value| values.iter().any(|other| other.json == value.json);
    let is_alive = |value: &&Value| value.expires_at_ms.is_none_or(|at| now_ms < at);
    let missing = wanted.iter().filter(is_alive).filter(|value| !has(there, value));
    let missing: Vec<Value> = missing.cloned().collect();
    if missing.is_empty() {
        return Step::Nothing;
    }
    match there.iter().all(|value| has(wanted, value)) {
        true => Step::Write(missing),
        false => Step::Keep,
    }
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    block_on(import(args))
}

async fn import(args: &Args) -> Result<Exit, Failure> {
    let mut import = Import { args, written: 0, there: 0, kept: 0, progress: Progress::new() };
    let mut input = stdin().lock();
    let mut chunk = Vec::new();
    let mut bytes = 0;
    let mut text = Vec::new();
    for line in 1.. {
        text.clear();
        let read = (&mut input).take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut text);
        let length = read.map_err(|error| Failure::usage(format!("cannot read stdin: {error}")))?;
        if !text.trim_ascii().is_empty() {
            match entry_of(&text, line) {
                Ok(entry) => chunk.push(entry),
                Err(wrong) => {
                    import.write(chunk).await?;
                    return Err(wrong);
                }
            }
        }
        bytes += length;
        if length == 0 || chunk.len() >= CHUNK_LINES || bytes >= CHUNK_BYTES {
            import.write(std::mem::take(&mut chunk)).await?;
            bytes = 0;
        }
        if length == 0 {
            break;
        }
    }
    Ok(import.end())
}

/// An import under way.
struct Import<'a> {
    args: &'a Args,
    /// Keys that were written.
    written: usize,
    /// Keys whose values were there, or have expired.
    there: usize,
    /// Keys that keep another value.
    kept: usize,
    progress: Progress,
}

impl Import<'_> {
    /// Writes what is missing of `entries`. Tries again while the cluster does not answer.
    async fn write(&mut self, mut entries: Vec<Entry>) -> Result<(), Failure> {
        let mut advanced_at = time::now();
        while !entries.is_empty() {
            let before = entries.len();
            let outcome = self.write_once(&mut entries).await;
            if entries.len() < before {
                advanced_at = time::now();
                self.progress.show(&format!("{} keys", self.written + self.there + self.kept));
                continue;
            }
            match outcome {
                Err(failed) if failed.exit != Exit::Unavailable => return Err(failed),
                Err(failed) if time::now().since(advanced_at) >= PATIENCE => {
                    let rest = "import the file again to go on: only what is missing is written";
                    let message = format!("{}\n  {rest}", failed.message);
                    return Err(Failure { message, ..failed });
                }
                Err(_) | Ok(()) => time::sleep(PAUSE).await,
            }
        }
        Ok(())
    }

    /// Reads the keys of `entries`, writes the values that are missing, and removes the entries
    /// that are done. Returns the failure of one that is left.
    async fn write_once(&mut self, entries: &mut Vec<Entry>) -> Result<(), Failure> {
        let now_ms = time::wall_clock_ms();
        let gets = entries.iter().map(|entry| format!(r#"{{"get":{{{}}}}}"#, self.names(entry)));
        let found = self.batch(&gets.collect::<Vec<_>>()).await?;
        let steps = entries.iter().zip(&found).map(|(entry, result)| {
            let there = values_of(result).map_err(|answer| self.refused("read", entry, &answer))?;
            Ok(step(&entry.values, &there, now_ms))
        });
        let steps: Vec<Result<Step, Failure>> = steps.collect();

        let mut puts = Vec::new();
        for (entry, step) in entries.iter().zip(&steps) {
            let Ok(Step::Write(missing)) = step else { continue };
            puts.extend(missing.iter().map(|value| self.put(entry, value, now_ms)));
        }
        let written = self.batch(&puts).await?;

        let mut written = written.iter();
        let mut outcome = Ok(());
        for (entry, step) in std::mem::take(entries).into_iter().zip(steps) {
            let done = step.and_then(|step| match step {
                Step::Nothing => {
                    self.there += 1;
                    Ok(())
                }
                Step::Keep => {
                    self.keep(&entry);
                    Ok(())
                }
                Step::Write(missing) => {
                    let results = written.by_ref().take(missing.len());
                    let refused: Vec<Response> =
                        results.filter_map(|result| refusal_of(result)).collect();
                    self.written += usize::from(refused.is_empty());
                    let first = refused.first();
                    first.map_or(Ok(()), |answer| Err(self.refused("write", &entry, answer)))
                }
            });
            if let Err(failed) = done {
                outcome = Err(failed);
                entries.push(entry);
            }
        }
        outcome
    }

    /// Names the key of `entry` in an operation of a batch.
    fn names(&self, entry: &Entry) -> String {
        let text = |text: &str| serde_json::Value::from(text).to_string();
        format!(r#""bucket":{},"key":{}"#, text(&self.args.bucket), text(&entry.key))
    }

    fn put(&self, entry: &Entry, value: &Value, now_ms: u64) -> String {
        // Rounded up, since a lifetime is at least a second.
        let left = value.expires_at_ms.map(|at| at.saturating_sub(now_ms).div_ceil(1_000).max(1));
        let ttl = left.map(|seconds| format!(r#","ttl":{seconds}"#)).unwrap_or_default();
        format!(r#"{{"put":{{{},"value":{}{ttl}}}}}"#, self.names(entry), value.json)
    }

    /// Runs operations. Returns a result for each.
    async fn batch(&self, operations: &[String]) -> Result<Vec<Box<RawValue>>, Failure> {
        let Args { bucket, node } = self.args;
        let mut all = Vec::new();
        for operations in operations.chunks(OPERATIONS_MAX) {
            let body = format!(r#"{{"ops":[{}]}}"#, operations.join(","));
            let request = Request { body: body.into(), ..Request::new(Method::POST, PATH) };
            let answer = ask(node, request, TIMEOUT).await?;
            if answer.status != 200 {
                return Err(failure(&format!("cannot import {bucket}"), &answer));
            }
            let results = serde_json::from_slice(&answer.body);
            let Results::<Box<RawValue>> { results } = results.map_err(|error| {
                Failure::unavailable(format!("unexpected answer of {node}: {error}"))
            })?;
            all.extend(results);
        }
        if all.len() == operations.len() {
            return Ok(all);
        }
        Err(Failure::unavailable(format!("unexpected answer of {node}: results are missing")))
    }

    fn refused(&self, doing: &str, entry: &Entry, answer: &Response) -> Failure {
        let key = Printable(&entry.key);
        failure(&format!("cannot {doing} {}/{key}, line {}", self.args.bucket, entry.line), answer)
    }

    /// Counts a key that keeps another value, and names the first ones.
    fn keep(&mut self, entry: &Entry) {
        self.kept += 1;
        if self.kept <= NAMED_MAX {
            let Entry { line, key, .. } = entry;
            let text =
                format!("{}: not written, has another value than line {line}", Printable(key));
            Progress::aside(|| note(&text));
        }
    }

    /// Says what was done.
    fn end(self) -> Exit {
        let Self { args, written, there, kept, progress } = self;
        drop(progress);
        let bucket = &args.bucket;
        note(&format!("imported {bucket}: {written} keys written, {there} were there or expired"));
        if kept == 0 {
            return Exit::Ok;
        }
        note(&format!("{kept} keys were not written, since they have other values now"));
        Exit::Conflict
    }
}

/// Returns the values that a read found.
///
/// # Errors
/// The answer that a single read would have got, if it failed.
fn values_of(result: &RawValue) -> Result<Vec<Value>, Box<Response>> {
    match refusal_of(result) {
        Some(answer) if answer.status == 404 => Ok(Vec::new()),
        Some(answer) => Err(Box::new(answer)),
        None => {
            let item: Option<Item<'_>> = serde_json::from_str(result.get()).ok();
            item.and_then(|item| values_in(&item).ok())
                .ok_or_else(|| Box::new(answer_of(500, result)))
        }
    }
}

/// Returns the answer that a single request would have got, if the operation failed.
fn refusal_of(result: &RawValue) -> Option<Response> {
    let status = serde_json::from_str(result.get()).map_or(500, |result: Outcome| result.status);
    (!matches!(status, 200 | 300)).then(|| answer_of(status, result))
}

fn answer_of(status: u16, result: &RawValue) -> Response {
    let body = Bytes::copy_from_slice(result.get().as_bytes());
    Response {
        status,
        context: None,
        expires_at: None,
        retry_after: None,
        content_type: None,
        body,
    }
}
