//! `starling restore`: writes the keys of a backup that have no value in the cluster.
//!
//! It verifies the whole backup first. Then it [imports](crate::http::import) several files in
//! parallel, in batches. A job holds one batch in memory. Before the first key, it creates the
//! bucket [`policies`], and raises the ETags above all that the backup's cluster had given out.
//!
//! It keeps no checkpoint, which would skip keys if the cluster had lost them meanwhile. A second
//! run finds what is there, and writes the rest.

mod policies;
mod report;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Mutex;

use super::backup::files::DataFile;
use super::backup::jobs::Jobs;
use super::backup::manifest::Manifest;
use super::backup::nodes::{self, Nodes, Options};
use super::backup::policies::Policy;
use super::backup::{Defects, not_whole, with_advice};
use super::bulk::{Line, Sender};
use super::{Exit, Failure, note};
use crate::domain::key::{Key, Printable};
use crate::http::batch::OPERATIONS_MAX;
use crate::http::import::PATH;
use crate::runtime::sync::lock;
use report::{Mode, Report};

/// Bytes of a batch. A longer line is sent alone.
const BATCH_BYTES: usize = 1 << 20;

/// Arguments of `starling restore`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The directory of a backup. It is only read
    dir: PathBuf,
    /// Only keys of this bucket. May be given several times
    #[arg(long)]
    bucket: Vec<String>,
    /// Only keys that begin with this text
    #[arg(long)]
    prefix: Option<String>,
    /// Write nothing: list the keys that would be written, and those that keep another value
    #[arg(long)]
    dry_run: bool,
    /// Write nothing: check that the cluster has all keys as they are in the backup
    #[arg(long, conflicts_with_all = ["dry_run", "start"])]
    verify: bool,
    /// Restore the intact files of an incomplete or damaged backup. The exit code is still 1
    #[arg(long)]
    partial: bool,
    /// Create no bucket policies, and write the keys under those that the cluster has
    #[arg(long)]
    ignore_policies: bool,
    /// Skip the files before this one. A restore that failed prints its name
    #[arg(long, value_name = "FILE")]
    start: Option<String>,
    #[command(flatten)]
    options: Options,
    /// Write level: one, quorum, all, each, global or a number
    #[arg(long, value_name = "W", default_value = "quorum", value_parser = nodes::level)]
    w: String,
}

/// A restore in progress.
struct Restore<'a> {
    args: &'a Args,
    sender: Sender<'a>,
    report: Mutex<Report>,
    /// The buckets of `--bucket` in which no key has matched yet.
    unmatched: Mutex<BTreeSet<&'a str>>,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    let manifest = Manifest::load(&args.dir)?;
    let is_skipped = |file: &&DataFile| args.start.as_ref().is_some_and(|name| *name != file.name);
    let mut files: Vec<&DataFile> = manifest.files().skip_while(is_skipped).collect();
    if let (Some(start), []) = (&args.start, &*files) {
        return Err(Failure::usage(format!("the backup has no file {}", Printable(start))));
    }
    let defects = Defects::find(&args.dir, &manifest, args.options.jobs)?;
    if !args.partial {
        let advice = "nothing was written; --partial restores the intact files";
        defects.refuse(&args.dir).map_err(|failure| with_advice(failure, advice))?;
    }
    files.retain(|file| !defects.files.contains_key(&file.name));
    note(&format!("backup: {}", manifest.summary()));

    let nodes = Nodes::new(&args.options);
    let restore = Restore {
        args,
        sender: Sender::new(&nodes, args.target()),
        report: Mutex::new(Report::new(args.mode())),
        unmatched: Mutex::new(args.bucket.iter().map(String::as_str).collect()),
    };
    nodes.identify(&restore.sender.probe())?;
    let saved = manifest.policies.as_deref().filter(|_| !args.ignore_policies);
    let missing = saved.map_or(Ok(0), |saved| policies::restore(args, &nodes, (saved, &files)))?;
    if manifest.policies.is_none() {
        note("the backup holds no bucket policies: its keys get those that the cluster has");
    }
    let is_linearizable =
        |one: &Policy| one.conflicts == "linearizable" && args.selects_bucket(&one.bucket);
    let needs_floor = saved.is_none_or(|saved| saved.iter().any(is_linearizable));
    if let (Mode::Write, true, floor @ 1..) = (args.mode(), needs_floor, manifest.etag_floor) {
        let raised = restore.sender.raise_etags(floor);
        raised
            .map_err(|failure| with_advice(failure, "no key was written: run the command again"))?;
    }
    restore.files(&files)?;
    let exit = lock(&restore.report).finish();
    defects.refuse(&args.dir)?;
    restore.check_filters()?;
    if args.verify && missing > 0 {
        note(&format!("buckets that lack their policy: {missing}"));
        return Ok(if exit == Exit::Usage { exit } else { Exit::NotFound });
    }
    Ok(exit)
}

impl Args {
    fn mode(&self) -> Mode {
        match (self.verify, self.dry_run) {
            (true, _) => Mode::Verify,
            (false, true) => Mode::DryRun,
            (false, false) => Mode::Write,
        }
    }

    fn target(&self) -> String {
        let Self { options: Options { r, .. }, w, .. } = self;
        format!("{PATH}?r={r}&w={w}&dry_run={}", self.mode() != Mode::Write)
    }

    fn selects_bucket(&self, name: &str) -> bool {
        self.bucket.is_empty() || self.bucket.iter().any(|bucket| bucket == name)
    }

    fn selects(&self, key: &Key) -> bool {
        self.selects_bucket(key.bucket())
            && self.prefix.as_ref().is_none_or(|prefix| key.name().starts_with(prefix))
    }
}

impl Restore<'_> {
    /// Restores `files`. A failure says how to resume.
    fn files(&self, files: &[&DataFile]) -> Result<(), Failure> {
        let open = Mutex::new(files.iter().map(|file| &file.name).collect::<BTreeSet<_>>());
        let restored = Jobs::run(self.args.options.jobs, "files done", files, |file, jobs| {
            self.file(file, jobs)?;
            // A file that may hold a refused key must not be skipped next time.
            if !lock(&self.report).has_refusals() {
                lock(&open).remove(&file.name);
            }
            Ok(())
        });
        restored.map_err(|failure| match lock(&open).first() {
            Some(name) if self.args.mode() == Mode::Write => {
                let advice = format!(
                    "the restore is incomplete: run the command again; --start {name} skips the \
                     finished files"
                );
                with_advice(failure, &advice)
            }
            Some(_) | None => failure,
        })
    }

    fn file(&self, file: &DataFile, jobs: &Jobs) -> Result<(), Failure> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        file.read(&self.args.dir, |text| {
            jobs.count(text)?;
            let damaged = || not_whole(format!("{} is damaged: a line has no key", file.name));
            let key = key_of(text).ok_or_else(damaged)?;
            if !self.args.selects(&key) {
                return Ok(());
            }
            lock(&self.unmatched).remove(key.bucket());
            if batch.len() == OPERATIONS_MAX || bytes + text.len() > BATCH_BYTES {
                self.import(&std::mem::take(&mut batch))?;
                bytes = 0;
            }
            bytes += text.len();
            batch.push(Line { key, text: text.to_vec() });
            Ok(())
        })?;
        self.import(&batch)
    }

    fn import(&self, batch: &[Line]) -> Result<(), Failure> {
        // The floor of the manifest covers the ETags of all lines.
        self.sender.write(batch, |at, result| match result {
            Ok(outcome) => lock(&self.report).add(&batch[at].key, outcome),
            Err(refused) => {
                lock(&self.report).refuse(&batch[at].key, &refused.detail);
                Ok(())
            }
        })
    }

    /// Fails if a filter matched no key, since it is probably misspelled.
    fn check_filters(&self) -> Result<(), Failure> {
        let bucket = lock(&self.unmatched).first().map(|name| format!(" in bucket {name:?}"));
        let prefix = self.args.prefix.as_ref().map(|text| format!(" that begins with {text:?}"));
        let is_unmatched = bucket.is_some() || (prefix.is_some() && lock(&self.report).is_empty());
        if !is_unmatched || self.args.start.is_some() {
            return Ok(());
        }
        let filters: String = bucket.into_iter().chain(prefix).collect();
        Err(Failure { exit: Exit::NotFound, message: format!("the backup has no key{filters}") })
    }
}

fn key_of(line: &[u8]) -> Option<Key> {
    #[derive(serde::Deserialize)]
    struct Names {
        bucket: String,
        key: String,
    }
    let Names { bucket, key } = serde_json::from_slice(line).ok()?;
    Key::new(&bucket, &key).ok()
}
