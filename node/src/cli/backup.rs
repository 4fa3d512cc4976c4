//! `starling backup`: copies all buckets of a serving cluster into a directory.
//!
//! It [exports](crate::http::export) the token ranges in parallel, each into a series of files.
//! Each finished file is a checkpoint in the manifest, from which an interrupted backup resumes. A
//! job holds one page in memory.
//!
//! It is no snapshot: each key is as a read saw it between the start and the end of the backup.

pub(super) mod files;
pub(super) mod jobs;
pub(super) mod manifest;
pub(super) mod nodes;
pub(super) mod policies;

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::{Exit, Failure, note};
use crate::client::Request;
use crate::http::export::{ClusterIdentity, PATH, RANGES};
use crate::runtime::sync::lock;
use files::{DataFile, Writer, write_failed};
use jobs::Jobs;
use manifest::{Manifest, Range};
use nodes::{Nodes, Options};

/// Arguments of `starling backup`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// A new or empty directory, or that of an interrupted backup, which then resumes
    dir: PathBuf,
    /// Only check that the backup in DIR is complete and undamaged. Needs no cluster
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    options: Options,
    /// Size after which a new file begins. A backup resumes after its last finished files
    #[arg(long, value_name = "BYTES", default_value_t = 64_000_000)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..))]
    file_bytes: u64,
}

/// A page of an export, whose lines are passed on as they are.
#[derive(Deserialize)]
struct Page<'a> {
    cluster: ClusterIdentity,
    /// It must be there: its absence does not end a range.
    #[serde(deserialize_with = "Option::deserialize")]
    next: Option<String>,
    etag_floor: Option<String>,
    #[serde(borrow)]
    items: Vec<&'a RawValue>,
}

pub(super) fn run(args: &Args) -> Result<Exit, Failure> {
    let dir = &args.dir;
    if args.verify {
        let manifest = Manifest::load(dir)?;
        Defects::find(dir, &manifest, args.options.jobs)?.refuse(dir)?;
        note(&format!("backup is complete and undamaged: {}", manifest.summary()));
        return Ok(Exit::Ok);
    }
    let nodes = Nodes::new(&args.options);
    // One replica will do: this request only says which cluster it is.
    let cluster = nodes.identify(&Request::get(format!("{PATH}?r=one")))?;
    let _locked = lock_directory(dir)?;
    let manifest = match dir.join(manifest::NAME).exists() {
        true => resume(args, &cluster)?,
        false => begin(args, cluster)?,
    };
    manifest.save(dir)?;
    let open: Vec<usize> = (0..RANGES).filter(|at| !manifest.ranges[*at].is_complete()).collect();
    let manifest = Mutex::new(manifest);
    let copy = |range: &usize, jobs: &Jobs| copy_range(args, &nodes, &manifest, *range, jobs);
    Jobs::run(args.options.jobs, "ranges copied", &open, copy).map_err(|failure| {
        with_advice(failure, "the backup is incomplete: run the command again to resume it")
    })?;
    let manifest = lock(&manifest);
    note(&format!("backup is complete: {}", manifest.summary()));
    Ok(Exit::Ok)
}

/// Creates `dir`, and keeps other backups out of it until the result is dropped.
fn lock_directory(dir: &Path) -> Result<File, Failure> {
    let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(dir);
    let handle = created.and_then(|()| File::open(dir)).map_err(|error| {
        Failure::usage(format!("cannot use {} as a directory: {error}", dir.display()))
    })?;
    match handle.try_lock() {
        Err(TryLockError::WouldBlock) => {
            Err(Failure::unavailable(format!("another backup is writing to {}", dir.display())))
        }
        // Some network file systems cannot lock a directory.
        Err(TryLockError::Error(_)) | Ok(()) => Ok(handle),
    }
}

/// Returns the manifest of a new backup.
fn begin(args: &Args, cluster: ClusterIdentity) -> Result<Manifest, Failure> {
    let entries = fs::read_dir(&args.dir).map_err(|error| write_failed(&args.dir, &error))?;
    let mut names = entries.flatten().map(|entry| entry.file_name());
    if names.any(|name| name != manifest::TEMPORARY && name != "lost+found") {
        let dir = args.dir.display();
        return Err(Failure::usage(format!("{dir} holds other files: name a new directory")));
    }
    Ok(Manifest::new(cluster, args.options.r.clone()))
}

/// Returns the manifest of an interrupted backup, without the ranges that have a damaged file.
fn resume(args: &Args, cluster: &ClusterIdentity) -> Result<Manifest, Failure> {
    let mut manifest = Manifest::load(&args.dir)?;
    let refuse = |what: &str| {
        Err(Failure::usage(format!("{} holds {what}: name a new directory", args.dir.display())))
    };
    if manifest.is_complete() {
        return refuse("a finished backup, which is never overwritten");
    }
    if manifest.files().next().is_none() {
        return Ok(Manifest::new(cluster.clone(), args.options.r.clone()));
    }
    if !manifest.cluster.matches(cluster) {
        return refuse("part of a backup of another cluster");
    }
    if manifest.r != args.options.r {
        return refuse(&format!("part of a backup with --r {}", manifest.r.escape_debug()));
    }
    let defects = Defects::find(&args.dir, &manifest, args.options.jobs)?;
    for range in &mut manifest.ranges {
        if let Some(why) = range.files.iter().find_map(|file| defects.files.get(&file.name)) {
            note(&format!("{why}; its range is copied again"));
            *range = Range::default();
        }
    }
    note(&format!("resuming after {}", manifest.summary()));
    Ok(manifest)
}

/// Copies the rest of a token range.
fn copy_range(
    args: &Args,
    nodes: &Nodes<'_>,
    manifest: &Mutex<Manifest>,
    range: usize,
    jobs: &Jobs,
) -> Result<(), Failure> {
    let Range { files, mut next } = lock(manifest).ranges[range].clone();
    let mut etag_floor = 0;
    for index in files.len().. {
        let mut file = Writer::create(&args.dir, DataFile::name(range, index))?;
        loop {
            let start = next.map(|next| format!("&start={next}")).unwrap_or_default();
            let target = format!("{PATH}?range={range}&r={}{start}", args.options.r);
            let body = nodes.send(&Request::get(target))?;
            let page: Page<'_> = nodes::parse(&body)?;
            nodes.check(&page.cluster)?;
            let floor = page.etag_floor.map_or(Ok(0), |digits| digits.parse());
            let unexpected = |_| Failure::unavailable("unexpected response of a node: etag_floor");
            etag_floor = floor.map_err(unexpected)?.max(etag_floor);
            for line in page.items {
                file.add_line(line.get())?;
                jobs.count(line.get().as_bytes())?;
            }
            next = page.next;
            if next.is_none() || file.bytes() >= args.file_bytes {
                break;
            }
        }
        let file = file.finish()?;
        let mut manifest = lock(manifest);
        // Asked after each file, since a bucket may be created while the backup runs.
        manifest.add_policies(policies::fetch(nodes)?);
        manifest.etag_floor = manifest.etag_floor.max(etag_floor);
        manifest.add(range, file, next.clone());
        manifest.save(&args.dir)?;
        if next.is_none() {
            break;
        }
    }
    Ok(())
}

/// What keeps a backup from being whole.
pub(super) struct Defects {
    unfinished_ranges: usize,
    /// What is wrong with each missing or damaged file, by its name.
    pub(super) files: BTreeMap<String, String>,
}

impl Defects {
    /// Reads all files of the backup in `dir`.
    pub(super) fn find(dir: &Path, manifest: &Manifest, threads: u8) -> Result<Self, Failure> {
        let found = Mutex::new(BTreeMap::new());
        let files: Vec<&DataFile> = manifest.files().collect();
        Jobs::run(threads, "files verified", &files, |file, jobs| {
            if let Err(failure) = file.read(dir, |line| jobs.count(line)) {
                lock(&found).insert(file.name.clone(), failure.message);
            }
            Ok(())
        })?;
        let files = std::mem::take(&mut *lock(&found));
        Ok(Self { unfinished_ranges: RANGES - manifest.complete_ranges(), files })
    }

    /// Fails with a list of the defects, if there are any.
    pub(super) fn refuse(&self, dir: &Path) -> Result<(), Failure> {
        let count = self.unfinished_ranges;
        let unfinished = (count > 0).then(|| {
            format!("it is incomplete: {count} of {RANGES} ranges are not copied to their end")
        });
        let lines = unfinished.iter().chain(self.files.values());
        let list: String = lines.map(|line| format!("\n  {line}")).collect();
        if list.is_empty() {
            return Ok(());
        }
        Err(not_whole(format!("the backup in {} is not whole:{list}", dir.display())))
    }
}

pub(super) fn not_whole(message: String) -> Failure {
    Failure { exit: Exit::NOT_WHOLE, message }
}

/// Adds a line that says what to do.
pub(super) fn with_advice(failure: Failure, advice: &str) -> Failure {
    Failure { message: format!("{}\n  {advice}", failure.message), ..failure }
}
