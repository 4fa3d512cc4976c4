//! `starling import`: writes the keys of an export, or the records of a JSON or CSV file.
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
//! Records take effect in the order of the input, so a repeated key keeps its first value. A bad
//! record is named and skipped. Memory holds one chunk of records.
//!
//! The contexts in the lines are not used: another cluster cannot read them. In the cluster that
//! made them they would change nothing, since a value that changed is kept anyway.
//!
//! Known gap: of siblings, a bucket where the last write wins keeps one, and each import writes the
//! others again.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, stdin};
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use hyper::Method;
use serde_json::value::RawValue;
use starling_api::data::{Outcome, Results};

use self::entry::{Entry, Expiry, Value, values_in};
use self::source::{Found, Options, Source};
use super::export::{PATIENCE, PAUSE};
use super::node_url::{NodeUrl, ask, failure};
use super::progress::Progress;
use super::status::counted;
use super::{Exit, Failure, block_on, note, print};
use crate::client::{Request, Response};
use crate::domain::key::{Key, Printable};
use crate::http::batch::{BATCH_BYTES, OPERATIONS_MAX, PATH};
use crate::http::export_line::Item;
use crate::runtime::time;

mod csv;
mod entry;
mod input;
mod json;
mod source;
mod table;
#[cfg(test)]
mod tests;

/// Lines that are imported at a time.
const CHUNK_LINES: usize = 500;
/// Bytes of lines after which fewer are imported at a time.
const CHUNK_BYTES: usize = 1 << 20;
/// Time for the answer to a batch.
const TIMEOUT: Duration = Duration::from_secs(61);

/// Arguments of `starling import`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The bucket. It may be another one than was exported
    bucket: String,
    /// An export, or with --key JSON Lines, a JSON array or CSV [default: stdin]
    file: Option<PathBuf>,
    #[command(flatten)]
    options: Options,
    /// Check the input and print it as export lines. Needs no cluster
    #[arg(long)]
    dry_run: bool,
    /// Any node of the cluster
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8001")]
    node: NodeUrl,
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
    /// An earlier entry of this key is not done yet. Read the key again after it.
    Wait,
}

/// Compares the values to import with those that are there.
fn step(wanted: &[Value], there: &[Value], now_ms: u64) -> Step {
    let has = |values: &[Value], value: &Value| values.iter().any(|other| other.json == value.json);
    let is_alive = |value: &&Value| !matches!(value.expiry, Some(Expiry::At(at)) if at <= now_ms);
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
    // Otherwise the node would refuse each record alone.
    Key::new(&args.bucket, "key").map_err(|error| Failure::usage(error.to_string()))?;
    let path = args.file.as_ref().filter(|path| path.as_os_str() != "-");
    let name = path.map_or("stdin".into(), |path| path.to_string_lossy());
    let unread = |error| Failure::usage(format!("cannot read {}: {error}", Printable(&name)));
    let file: Box<dyn Read> = match path {
        Some(path) => Box::new(File::open(path).map_err(unread)?),
        None => Box::new(stdin().lock()),
    };
    let mut source = Source::open(file, &args.options).map_err(unread)?;

    let progress = Progress::new();
    let mut import = Import { args, written: 0, there: 0, kept: 0, bad: 0, progress };
    let mut chunk = Vec::new();
    let mut bytes = 0;
    let read = loop {
        let Found { entry, error, warning } = match source.next() {
            Ok(Some(found)) => found,
            Ok(None) => break Ok(()),
            Err(error) => break Err(unread(error)),
        };
        if let Some(warning) = warning {
            Progress::aside(|| note(&format!("warning: {warning}")));
        }
        if let Some(error) = error {
            import.skip(&error);
        }
        let Some(entry) = entry else { continue };
        bytes += entry.key.len() + entry.values.iter().map(|value| value.json.len()).sum::<usize>();
        chunk.push(entry);
        if chunk.len() >= CHUNK_LINES || bytes >= CHUNK_BYTES {
            import.write(std::mem::take(&mut chunk)).await?;
            bytes = 0;
        }
    };
    import.write(chunk).await?;
    let exit = import.end();
    read.map(|()| exit)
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
    /// Records that are wrong, or that the cluster refuses.
    bad: usize,
    progress: Progress,
}

impl Import<'_> {
    /// Writes what is missing of `entries`. Tries again while the cluster does not answer.
    async fn write(&mut self, mut entries: Vec<Entry>) -> Result<(), Failure> {
        if self.args.dry_run {
            self.written += entries.len();
            return Progress::aside(|| {
                print(&entries.iter().map(Entry::to_line).collect::<String>())
            });
        }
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
        let steps = steps(entries, found.iter().map(|result| values_of(result)), now_ms);

        let mut puts = Vec::new();
        for (entry, step) in entries.iter().zip(&steps) {
            let Ok(Step::Write(missing)) = step else { continue };
            puts.extend(missing.iter().map(|value| self.put(entry, value, now_ms)));
        }
        let written = self.batch(&puts).await?;

        let mut written = written.iter();
        let mut outcome = Ok(());
        for (entry, step) in std::mem::take(entries).into_iter().zip(steps) {
            match step {
                Ok(Step::Nothing) => self.there += 1,
                Ok(Step::Keep) => self.keep(&entry),
                Ok(Step::Wait) => entries.push(entry),
                Ok(Step::Write(missing)) => {
                    let results = written.by_ref().take(missing.len());
                    let refused: Vec<Response> =
                        results.filter_map(|result| refusal_of(result)).collect();
                    match refused.iter().min_by_key(|answer| is_about_the_record(answer)) {
                        None => self.written += 1,
                        Some(answer) if is_about_the_record(answer) => {
                            self.skip(&self.refused("write", &entry, answer).message);
                        }
                        Some(answer) => {
                            outcome = Err(self.refused("write", &entry, answer));
                            entries.push(entry);
                        }
                    }
                }
                Err(answer) => {
                    outcome = Err(self.refused("read", &entry, &answer));
                    entries.push(entry);
                }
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
        let left = value.expiry.map(|expiry| match expiry {
            // Rounded up, since a lifetime is at least a second.
            Expiry::At(at) => at.saturating_sub(now_ms).div_ceil(1_000).max(1),
            Expiry::After(seconds) => seconds,
        });
        let ttl = left.map(|seconds| format!(r#","ttl":{seconds}"#)).unwrap_or_default();
        format!(r#"{{"put":{{{},"value":{}{ttl}}}}}"#, self.names(entry), value.json)
    }

    /// Runs operations. Returns a result for each.
    async fn batch(&self, operations: &[String]) -> Result<Vec<Box<RawValue>>, Failure> {
        let Args { bucket, node, .. } = self.args;
        let mut all = Vec::new();
        for operations in batches(operations) {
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
        failure(&format!("cannot {doing} {}/{key}, {}", self.args.bucket, entry.place), answer)
    }

    /// Counts and names a key that keeps another value.
    fn keep(&mut self, entry: &Entry) {
        self.kept += 1;
        let Entry { place, key, .. } = entry;
        let text = format!("{}: not written, has another value than {place}", Printable(key));
        Progress::aside(|| note(&text));
    }

    /// Counts and names a bad record.
    fn skip(&mut self, error: &str) {
        self.bad += 1;
        Progress::aside(|| note(error));
    }

    /// Says what was done.
    fn end(self) -> Exit {
        let Self { args, written, there, kept, bad, progress } = self;
        drop(progress);
        let bucket = &args.bucket;
        note(&match args.dry_run {
            true => format!("dry run: {} read, nothing written", counted(written as u64, "record")),
            false => {
                format!("imported {bucket}: {written} keys written, {there} were there or expired")
            }
        });
        if kept > 0 {
            note(&format!(
                "{kept} keys were not written, since they have other values now, from the cluster \
                 or from an earlier line"
            ));
        }
        if bad > 0 {
            let bad = counted(bad as u64, "bad record");
            note(&format!("{bad} skipped: correct the file and import it again"));
            return Exit::Usage;
        }
        if kept > 0 { Exit::Conflict } else { Exit::Ok }
    }
}

/// Decides the step of each entry from what the read of its key `found`.
fn steps<E>(
    entries: &[Entry],
    found: impl Iterator<Item = Result<Vec<Value>, E>>,
    now_ms: u64,
) -> Vec<Result<Step, E>> {
    let mut unfinished = BTreeSet::new();
    let steps = entries.iter().zip(found).map(|(entry, there)| {
        if unfinished.contains(&entry.key) {
            return Ok(Step::Wait);
        }
        let step = there.map(|there| step(&entry.values, &there, now_ms));
        if matches!(step, Ok(Step::Write(_)) | Err(_)) {
            unfinished.insert(&entry.key);
        }
        step
    });
    steps.collect()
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

/// True if a write was refused for its own value, such as its size. Other writes can succeed.
fn is_about_the_record(answer: &Response) -> bool {
    matches!(answer.status, 400 | 409 | 413)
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
