//! Gives the buckets of a backup their policies, before any key is written.
//!
//! A bucket with keys keeps its policy. So a restore that wrote first would leave a linearizable
//! bucket without compare-and-set for good.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use serde_json::json;

use super::{Args, Mode, key_of};
use crate::cli::backup::files::DataFile;
use crate::cli::backup::jobs::Jobs;
use crate::cli::backup::nodes::{self, Nodes};
use crate::cli::backup::policies::{self, DEFAULT, Policy};
use crate::cli::list::Page;
use crate::cli::{Exit, Failure, note, print};
use crate::client::{Request, bucket_target};
use crate::domain::key::Printable;
use crate::runtime::sync::lock;

/// Checks the cluster's policies against those of the backup, `saved`, and creates the missing ones
/// unless the command writes nothing. Returns how many were missing.
pub(super) fn restore(
    args: &Args,
    nodes: &Nodes<'_>,
    (saved, files): (&[Policy], &[&DataFile]),
) -> Result<usize, Failure> {
    let wanted: Vec<&Policy> =
        saved.iter().filter(|one| args.selects_bucket(&one.bucket)).collect();
    let present = policies::fetch(nodes)?;
    let mut present: BTreeMap<String, String> =
        present.into_iter().map(|one| (one.bucket, one.conflicts)).collect();
    let (mut missing, mut conflicts) = (Vec::new(), Vec::new());
    for policy in wanted {
        let Policy { bucket, conflicts: theirs } = policy;
        match present.remove(bucket) {
            Some(ours) if ours != *theirs => conflicts.push(conflict(bucket, theirs, &ours, "")),
            Some(_) => {}
            None if theirs == DEFAULT => {}
            None if has_keys(nodes, bucket)? => {
                conflicts.push(conflict(bucket, theirs, DEFAULT, ", where it has keys"));
            }
            None => missing.push(policy),
        }
    }
    // The backup has the default policy for all other buckets.
    present.retain(|bucket, ours| ours != DEFAULT && args.selects_bucket(bucket));
    for bucket in with_keys(args, files, &present)? {
        conflicts.push(conflict(&bucket, DEFAULT, &present[&bucket], ""));
    }
    refuse(&conflicts)?;
    for Policy { bucket, conflicts } in &missing {
        let (name, policy) = (Printable(bucket), Printable(conflicts));
        match args.mode() {
            Mode::Write => {
                create(nodes, bucket, conflicts)?;
                note(&format!("created bucket {name} with the policy {policy}"));
            }
            Mode::DryRun => print(&format!("create\t{name}\t{policy}\n"))?,
            Mode::Verify => print(&format!("missing\t{name}\t{policy}\n"))?,
        }
    }
    Ok(missing.len())
}

fn create(nodes: &Nodes<'_>, bucket: &str, conflicts: &str) -> Result<(), Failure> {
    let target = bucket_target(bucket, &[]).replacen("/v1/kv/", "/v1/buckets/", 1);
    let request = Request::put(target, json!({"conflicts": conflicts}).to_string());
    nodes.send(&request).map(drop).map_err(|Failure { exit, message }| {
        let (bucket, conflicts) = (Printable(bucket), Printable(conflicts));
        let message = format!(
            "cannot give bucket {bucket} the policy {conflicts}: {message}\n  no key was written"
        );
        // The exit code of a conflict would say that all other keys are restored.
        Failure { exit: if exit == Exit::Unavailable { exit } else { Exit::Usage }, message }
    })
}

/// True if a listing shows a key. The creation of a policy also looks at what the token cannot
/// list.
fn has_keys(nodes: &Nodes<'_>, bucket: &str) -> Result<bool, Failure> {
    let mut start: Option<String> = None;
    loop {
        let mut parameters = vec![("limit", "1"), ("keys_only", "true")];
        parameters.extend(start.as_deref().map(|start| ("start", start)));
        let body = match nodes.send(&Request::get(bucket_target(bucket, &parameters))) {
            Err(failure) if failure.exit == Exit::Usage => return Ok(false),
            body => body?,
        };
        let Page { items, next } = nodes::parse(&body)?;
        if !items.is_empty() || next.is_none() {
            return Ok(!items.is_empty());
        }
        start = next;
    }
}

/// Those of `buckets` of which `files` have a key to restore.
fn with_keys(
    args: &Args,
    files: &[&DataFile],
    buckets: &BTreeMap<String, String>,
) -> Result<BTreeSet<String>, Failure> {
    let found = Mutex::new(BTreeSet::new());
    let files = if buckets.is_empty() { &[] } else { files };
    Jobs::run(args.options.jobs, "files searched", files, |file, jobs| {
        file.read(&args.dir, |line| {
            let key =
                key_of(line).filter(|key| args.selects(key) && buckets.contains_key(key.bucket()));
            if let Some(key) = key {
                lock(&found).insert(key.bucket().to_owned());
            }
            jobs.count(line)
        })
    })?;
    Ok(std::mem::take(&mut lock(&found)))
}

fn conflict(bucket: &str, theirs: &str, ours: &str, more: &str) -> String {
    let text = format!(
        "bucket {bucket} has the policy {theirs} in the backup, and {ours} in the cluster{more}"
    );
    Printable(&text).to_string()
}

fn refuse(conflicts: &[String]) -> Result<(), Failure> {
    if conflicts.is_empty() {
        return Ok(());
    }
    Err(Failure::usage(format!(
        "{}\n  nothing was written: choose other buckets with --bucket, or restore under the \
         cluster's policies with --ignore-policies",
        conflicts.join("\n")
    )))
}
